//! Finds out which built-in application each consensus group runs.
//!
//! Status reports do not carry a group's kind. A built-in group answers a read for its own kind,
//! and answers every other read with `WrongKind`, so one stale read per kind identifies it. The
//! kind of a halted group, and of a custom application's group, stays unknown.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use chronon_client::{Connector, Reader};
use chronon_core::codec;
use chronon_core::kernel::SideEffectId;
use chronon_core::node::{About, Freshness, Query, QueryAnswer};
use chronon_core::types::{Blob, GroupId, Hash};
use chronon_db::builtin::{BuiltinQuery, BuiltinView};
use chronon_db::catalog::CatalogQuery;
use chronon_db::events::EventsQuery;

use super::survey::Survey;

/// The known kinds, by group.
pub(crate) type Kinds = BTreeMap<u32, &'static str>;

/// Asks one holder of each group for its kind, preferably a ready one.
pub(crate) fn of(survey: &Survey) -> Kinds {
    let mut kinds = Kinds::new();
    let mut nodes = Vec::from_iter(survey.own());
    let mut asked = BTreeSet::new();
    nodes.sort_by_key(|(_, report)| !report.ready);
    for (address, report) in nodes {
        let groups: Vec<u32> =
            report.groups.iter().map(|group| group.group).filter(|id| asked.insert(*id)).collect();
        if !groups.is_empty()
            && let Err(error) = probe(&survey.connector, address, groups, &mut kinds)
        {
            tracing::debug!(
                "cannot find out which application each consensus group at {address} runs: {error:#}"
            );
        }
    }
    kinds
}

fn probe(
    connector: &Connector,
    address: SocketAddr,
    groups: Vec<u32>,
    kinds: &mut Kinds,
) -> anyhow::Result<()> {
    let start = Instant::now();
    let reads = reads();
    let mut reader = Reader::connect_over(connector.clone(), address, TIMEOUT)?;
    for group in groups {
        for (number, (_, read)) in (0..).zip(&reads) {
            let group = GroupId::new(group);
            let body = Blob::from(codec::encode(read));
            reader.ask(&Query { number, group, about: About::State, body, freshness: Freshness::Stale })?;
        }
        let mut answers = BTreeMap::new();
        while answers.len() < reads.len() {
            anyhow::ensure!(start.elapsed() < TIMEOUT, "no answer within {TIMEOUT:?}");
            answers.extend(reader.poll()?.into_iter().map(|answered| (answered.number, answered.answer)));
        }
        let is_wrong_kind = |answer: &QueryAnswer| match answer {
            QueryAnswer::State { body, .. } => {
                matches!(codec::decode(body.as_slice()), Ok(BuiltinView::WrongKind))
            }
            _ => false,
        };
        let accepted = reads.iter().zip(answers.values()).filter(|(_, answer)| !is_wrong_kind(answer));
        if let [((kind, _), QueryAnswer::State { .. })] = accepted.collect::<Vec<_>>()[..] {
            kinds.insert(group, kind);
        }
    }
    Ok(())
}

/// Returns one cheap read for each built-in kind.
fn reads() -> [(&'static str, BuiltinQuery); 5] {
    [
        ("events", BuiltinQuery::events(EventsQuery::Partition { topic: "".into() })),
        ("catalog", BuiltinQuery::Catalog(CatalogQuery::Topic(String::new()))),
        ("bank", BuiltinQuery::Balance { account: 0 }),
        ("register", BuiltinQuery::Value { key: Blob::default() }),
        ("post", BuiltinQuery::Letter { letter: SideEffectId(Hash::ZERO) }),
    ]
}

/// The time allowed for all groups of one node.
const TIMEOUT: Duration = Duration::from_secs(2);

//! Finds topics by the ids that Metadata has given them.

use std::collections::BTreeMap;
use std::time::Duration;

use chronon_broker::api::internal::{DescribeLogs, Refused};
use tokio::time::Instant;
use uuid::Uuid;

use crate::ids;
use crate::session::{Session, TopicNames};

/// Lists the topics that the caller may see.
pub(super) async fn names_by_id(session: &Session) -> Result<BTreeMap<Uuid, String>, Refused> {
    look_up(session, None).await
}

/// Returns the name of each topic that exists. The connection remembers them, so that a Fetch needs no lookup.
pub(super) async fn recent_names(session: &Session, wanted: &[Uuid]) -> Result<Vec<Option<String>>, Refused> {
    let TopicNames { mut by_id, mut checked_at } = session.topic_names.take();
    let knows_all = wanted.iter().all(|id| by_id.contains_key(id));
    if !knows_all || checked_at.is_none_or(|at| at.elapsed() >= CHECK_INTERVAL) {
        let selection = knows_all.then(|| by_id.values().cloned().collect());
        let mut current = look_up(session, selection).await?;
        let asked = wanted.iter().chain(by_id.keys());
        by_id = asked.filter_map(|id| current.remove_entry(id)).collect();
        checked_at = Some(Instant::now());
    }
    let names = wanted.iter().map(|id| by_id.get(id).cloned()).collect();
    session.topic_names.set(TopicNames { by_id, checked_at });
    Ok(names)
}

async fn look_up(session: &Session, names: Option<Vec<String>>) -> Result<BTreeMap<Uuid, String>, Refused> {
    let directory = session.call(DescribeLogs { topics: names, creates: false }).await?;
    let found = directory.topics.into_iter().filter_map(|(name, routes)| Some((name, routes.ok()?)));
    Ok(found.map(|(name, routes)| (ids::topic(session.node.cluster, &routes.topic), name)).collect())
}

/// The time for which a connection takes an id to stand for its name. A new topic may have the name by then.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

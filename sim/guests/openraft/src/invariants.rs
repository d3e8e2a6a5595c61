//! General properties of Raft. They read the storage and the public metrics, and no internal state.
//!
//! Election safety is not among them, because openraft allows several leaders in one term by design.

use std::collections::{BTreeMap, BTreeSet};

use chronon_testbed::process::Invariant;

use crate::store::{Event, Machine, Store};
use crate::traits::{Raft, with_metrics};
use crate::types::{LogId, StoredMembership};

/// The parts of a node that the invariants read.
pub struct Observed<'a> {
    pub id: u64,
    pub raft: &'a Raft,
    pub store: &'a Store,
}

/// The cluster's past, as far as it decides whether an entry may be committed.
#[derive(Default)]
struct Replication {
    /// The nodes on which each entry has ever been durable.
    holders: BTreeMap<LogId, BTreeSet<u64>>,
    memberships: BTreeMap<Option<LogId>, StoredMembership>,
}

pub fn all<N: 'static>(observe: fn(&N) -> Observed<'_>) -> Vec<Invariant<N>> {
    let mut replication = Replication::default();
    let mut machines = BTreeMap::new();
    vec![
        Invariant::new("KeepsRunning", "openraft does not stop with a fatal error", move |node, _| {
            with_metrics(observe(node).raft, |metrics| {
                metrics.running_state.clone().map_err(|error| error.to_string())
            })
        }),
        Invariant::new("StateMachineSafety", "all nodes have the same state at an index", move |node, _| {
            check_agreement(&mut machines, &observe(node).store.state().machine)
        }),
        Invariant::new(
            "CommittedOnQuorum",
            "an entry is applied only once a quorum has synced it",
            move |node, _| replication.check(&observe(node)),
        ),
    ]
}

fn check_agreement(machines: &mut BTreeMap<u64, Machine>, machine: &Machine) -> Result<(), String> {
    let Some(applied) = machine.applied else { return Ok(()) };
    let first = machines.entry(applied.index).or_insert_with(|| machine.clone());
    if first == machine { Ok(()) } else { Err(format!("it has {machine:?}, but a node had {first:?}")) }
}

impl Replication {
    fn check(&mut self, node: &Observed<'_>) -> Result<(), String> {
        for event in node.store.state().events.drain(..) {
            match event {
                Event::Configured(membership) => {
                    self.memberships.insert(*membership.log_id(), membership);
                }
                Event::Durable(entry) => {
                    self.holders.entry(entry).or_default().insert(node.id);
                }
                Event::Applied(entry, membership) => self.check_quorum(entry, &membership)?,
            }
        }
        Ok(())
    }

    fn check_quorum(&mut self, entry: LogId, membership: &StoredMembership) -> Result<(), String> {
        let holders = &*self.holders.entry(entry).or_default();
        let is_majority = |voters: &BTreeSet<u64>| 2 * voters.intersection(holders).count() > voters.len();
        // A leader counts by the newest membership in its log, which may come after the entry.
        let later = self.memberships.range(Some(entry)..).map(|(_, later)| later);
        if later
            .chain([membership])
            .any(|stored| stored.membership().get_joint_config().iter().all(is_majority))
        {
            return Ok(());
        }
        let voters = membership.membership().get_joint_config();
        Err(format!(
            "it applied entry {entry}, which only the nodes {holders:?} have synced; the voters are {voters:?}"
        ))
    }
}

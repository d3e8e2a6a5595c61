//! Follows the catalog's log for the numbers from which restored and rebuilt topics count their fencing tokens.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::kernel::Executor;
use chronon_core::types::{Entry, GroupId, GroupInit, NoMarks, Op};
use chronon_db::builtin::Builtin;
use chronon_db::catalog::PARTITIONS_MAX;

use crate::oracle::decode::catalog::read_topics;

/// Every base above 0 that a topic has had, after the topic's number.
#[derive(Clone, Debug, Default)]
pub(super) struct TokenBases(pub SortedSet<(u32, u64)>);

/// The re-executed catalogs. A run may have several, but only that of the brokers gives bases.
#[derive(Clone, Default)]
pub(super) struct Catalogs {
    pub token_bases: TokenBases,
    executors: SortedMap<GroupId, Executor<Builtin>>,
}

impl TokenBases {
    /// Returns the tokens that an op of a partition may stand for. A broker may still use an earlier base.
    pub(super) fn tokens(&self, partition_id: u32, op: Op) -> impl Iterator<Item = u64> {
        let bases = self.0.iter().filter(move |(number, _)| *number == partition_id / PARTITIONS_MAX);
        bases.map(|(_, base)| *base).chain([0]).map(move |base| base + op.get())
    }
}

impl Catalogs {
    pub(super) fn follow(&mut self, groups: &[GroupInit]) {
        for init in groups.iter().filter(|init| init.kind == "catalog") {
            self.executors.entry(init.group).or_insert_with(|| Executor::new(Builtin, init.clone()));
        }
    }

    /// Executes the next entry of a group, if that is a catalog. Returns true if it has given a topic a new base.
    pub(super) fn apply(&mut self, group: GroupId, entry: &Entry) -> bool {
        let Some(executor) = self.executors.get_mut(&group) else { return false };
        // Other oracles report an entry that is lost, or that halts the catalog.
        let is_next = entry.op() == executor.applied().next();
        if !is_next || executor.apply(entry, &mut Vec::new(), &mut NoMarks).is_err() {
            return false;
        }
        let count_before = self.token_bases.0.len();
        let topics = read_topics(executor.state());
        let with_base = topics.values().filter(|entry| entry.token_base > 0);
        self.token_bases.0.extend(with_base.map(|entry| (entry.topic.number, entry.token_base)));
        self.token_bases.0.len() > count_before
    }
}

//! The end of each group's log. Its timestamp is the cluster's time, which `TimeBounded` checks.

use chronon_core::codec;
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::kernel::{ChrApplication, Schema};
use chronon_core::types::{Entry, EntryKind, GroupId, Op};
use chronon_db::builtin::Builtin;
use chronon_db::placement::Map;

use super::findings::Findings;
use crate::time::MILLISECOND;

/// The last committed op of each of the brokers' groups, and its time in milliseconds.
#[derive(Clone)]
pub(super) struct LogTimes {
    ends: SortedMap<GroupId, (Op, i64)>,
    /// For each group whose time an operator has reset, the latest time that it had reached before.
    abandoned_ms: SortedMap<GroupId, i64>,
    /// The groups that have activated the newest schema, or were retired without it.
    upgraded: SortedSet<GroupId>,
    /// The groups that have left the placement map. Their logs are deleted, so nobody can reset their time.
    retired: SortedSet<GroupId>,
}

impl LogTimes {
    pub(super) fn new(groups: &[GroupId]) -> Self {
        Self {
            ends: groups.iter().map(|group| (*group, (Op::GENESIS, 0))).collect(),
            abandoned_ms: SortedMap::new(),
            upgraded: SortedSet::new(),
            retired: SortedSet::new(),
        }
    }

    pub(super) fn note(&mut self, group: GroupId, entry: &Entry) {
        if group >= FIRST_FOUNDED {
            self.ends.entry(group).or_default();
        }
        if let Some(end) = self.ends.get_mut(&group) {
            if entry.header().resets_time() {
                let abandoned_ms = self.abandoned_ms.entry(group).or_default();
                *abandoned_ms = end.1.max(*abandoned_ms);
            }
            *end = (entry.op(), (entry.header().timestamp().as_nanos() / MILLISECOND) as i64);
            if entry.header().kind() == EntryKind::Activation
                && codec::decode::<Schema>(entry.payload()).is_ok_and(|schema| schema == Builtin::SCHEMA)
            {
                self.upgraded.insert(group);
            }
        }
    }

    pub(super) fn note_retired(&mut self, map: &Map) {
        let retired =
            self.ends.keys().filter(|group| **group >= FIRST_FOUNDED && !map.groups.contains_key(group));
        self.retired = retired.copied().collect();
        self.upgraded.extend(self.retired.iter().copied());
    }

    pub(super) fn has_newest_schema(&self, group: GroupId) -> bool {
        self.upgraded.contains(&group)
    }

    pub(super) fn have_all_newest_schema(&self) -> bool {
        self.upgraded.len() == self.ends.len()
    }

    pub(super) fn ms(&self, group: GroupId) -> i64 {
        self.ends.get(&group).map_or(0, |(_, ms)| *ms)
    }

    fn latest_ms(&self) -> i64 {
        self.ends.values().map(|(_, ms)| *ms).max().unwrap_or_default()
    }

    /// Like [`Self::latest_ms`], among the groups that still exist.
    pub(super) fn latest_live_ms(&self) -> i64 {
        let live = self.ends.iter().filter(|(group, _)| !self.retired.contains(*group));
        live.map(|(_, (_, ms))| *ms).max().unwrap_or_default()
    }

    /// Checks that an event from the group `source`, or from any, has not arrived early.
    ///
    /// An event that fell due under a wrong time stays due after the reset. `NeverEarly` checks the entry that fires it.
    pub(super) fn check_due(&self, id: &str, due_ms: i64, source: Option<GroupId>, findings: &mut Findings) {
        let now_ms = source.map_or(self.latest_ms(), |group| self.ms(group));
        let was_due = self
            .abandoned_ms
            .iter()
            .any(|(group, reached_ms)| source.is_none_or(|source| source == *group) && due_ms <= *reached_ms);
        findings.check("NotBeforeDue", due_ms <= now_ms || was_due, || {
            format!(
                "expected event {id} no earlier than it is due, but it arrived {} ms before",
                due_ms - now_ms
            )
        });
    }
}

/// The lowest id of a group that placement founds. All of those hold events of the brokers.
const FIRST_FOUNDED: GroupId = GroupId::new(100);

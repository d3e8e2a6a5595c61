//! The steps of a transaction after its decision: its groups apply that, and then its offsets take effect.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;

use super::commands::{CommittedOffset, TopicPartition, TransactionKey};
use super::error::{IDLE_MAX, OUTCOMES_MAX, Phase};
use super::records::Transaction;
use super::views::{Decisions, TransactionView};
use super::{Cluster, Coordinator};
use chronon_core::types::{GroupId, Timestamp};

impl Coordinator {
    pub(super) fn note_resolved(
        &mut self,
        groups: &[(GroupId, Vec<u64>)],
        cluster: &dyn Cluster,
        now: Timestamp,
    ) {
        let resolved: BTreeSet<_> = groups
            .iter()
            .flat_map(|(group, numbers)| numbers.iter().map(|number| (*group, *number)))
            .collect();
        for key in self.decided.clone().values() {
            let Some(Transaction { number, groups, .. }) = self.transactions.get(key) else { continue };
            let is_left =
                |group: &GroupId| cluster.has_group(*group) && !resolved.contains(&(*group, *number));
            if !groups.iter().all(is_left) {
                let groups = groups.iter().copied().filter(is_left).collect();
                let known = self.take_transaction(key).unwrap_or_default();
                self.store_transaction(key.clone(), Transaction { groups, ..known }, now);
            }
        }
    }

    /// Puts a changed transaction back, and completes it if it is decided and no group is left.
    pub(super) fn store_transaction(
        &mut self,
        key: TransactionKey,
        mut known: Transaction,
        now: Timestamp,
    ) -> Transaction {
        if let Some(revision) = known.decided.take_if(|_| known.groups.is_empty()) {
            self.release_offsets(&mut known, revision, now);
        }
        if !known.is_unfinished() {
            known.wakes_at = Some(now.after(IDLE_MAX));
        }
        if known.is_unfinished() || !matches!(key, TransactionKey::Unnamed(_)) {
            self.put_transaction(key, known.clone());
        }
        if self.outcomes.len() > OUTCOMES_MAX
            && let Some((_, oldest)) = self.outcomes.pop_first()
        {
            self.take_transaction(&oldest);
        }
        known
    }

    pub(super) fn describe_transaction(&self, known: &Transaction, cluster: &dyn Cluster) -> TransactionView {
        let groups: BTreeSet<GroupId> =
            known.groups.iter().copied().filter(|group| cluster.has_group(*group)).collect();
        let decisions = known.decided.map(|last| self.decisions(last, |group| groups.contains(&group)));
        let Transaction { number, phase, producer, .. } = *known;
        TransactionView { number, phase, owner: known.owner.clone(), producer, groups, decisions }
    }

    /// Returns the pending decisions of some groups, up to the one at revision `last`.
    pub(super) fn decisions(&self, last: u64, is_wanted: impl Fn(GroupId) -> bool) -> Decisions {
        let earlier = self.decided.iter().take_while(|(revision, _)| **revision <= last);
        let pairs = earlier.filter_map(|(_, key)| self.transactions.get(key)).flat_map(|known| {
            known.groups.iter().map(|group| (*group, (known.number, known.phase == Phase::Committed)))
        });
        let mut groups = BTreeMap::<GroupId, Vec<_>>::new();
        for (group, decision) in pairs.filter(|(group, _)| is_wanted(*group)).take(DECISIONS_MAX) {
            groups.entry(group).or_default().push(decision);
        }
        Decisions { floor: self.unfinished.first().map_or(0, |(number, _)| *number), groups }
    }

    /// Returns the next Kafka group, with the offsets that it has once the decided transactions are complete.
    pub(super) fn decided_offsets_after(
        &self,
        after: &String,
    ) -> Option<(String, Vec<(TopicPartition, CommittedOffset)>)> {
        let stored = self.groups.range(Bound::Excluded(after)).next().map(|(name, _)| name.clone());
        // A group's first offsets may be those of a transaction.
        let last_holder = (after.clone(), u64::MAX);
        let held =
            self.holders.range(Bound::Excluded(&last_holder)).next().map(|((name, _), _)| name.clone());
        let name = stored.into_iter().chain(held).min()?;
        let mut offsets = self.groups.get(&name).map(|group| group.offsets.clone()).unwrap_or_default();
        for known in self.holders_of(&name).filter_map(|key| self.transactions.get(key)) {
            let Some(revision) = known.decided.filter(|_| known.phase == Phase::Committed) else { continue };
            for (at, offset) in known.offsets.get(&name).into_iter().flatten() {
                if offsets.get(at).is_none_or(|(_, stored_at)| *stored_at < revision) {
                    offsets.insert(at.clone(), (offset.clone(), revision));
                }
            }
        }
        let offsets = offsets.into_iter().map(|(at, (offset, _))| (at, offset)).collect();
        Some((name, offsets))
    }

    fn release_offsets(&mut self, known: &mut Transaction, revision: u64, now: Timestamp) {
        assert!(!known.is_unfinished(), "only a complete transaction releases its offsets");
        for (name, offsets) in core::mem::take(&mut known.offsets) {
            let mut group = self.take_group(&name).unwrap_or_default();
            for (at, offset) in offsets.into_iter().filter(|_| known.phase == Phase::Committed) {
                if group.offsets.get(&at).is_none_or(|(_, other)| *other < revision) {
                    group.store_offset(at, offset, revision);
                }
            }
            group.notes.stagers.remove(&known.number);
            group.used_at = now;
            self.advance_group(name, group, now);
        }
    }
}

impl Decisions {
    /// Returns true if later decisions may be missing, because the answer has reached its limit.
    pub fn may_be_partial(&self) -> bool {
        self.groups.values().map(Vec::len).sum::<usize>() >= DECISIONS_MAX
    }
}

/// The decisions in one answer, counted once for each group.
const DECISIONS_MAX: usize = 200_000;

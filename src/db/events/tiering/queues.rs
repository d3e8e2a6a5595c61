//! Lists the events in the queues of consumer groups that one entry may take.
//!
//! A cancel, an expiry or an operator's command does not name the keys and flows that it frees. It therefore admits
//! a group's queues whole, up to a limit. A larger queue takes a further wake-up.

use alloc::vec::Vec;

use super::backlogs::BacklogUse;
use crate::events::BATCH_MAX;
use crate::events::group::Group;
use crate::events::partition::Partition;
use chronon_core::types::{Timestamp, usize_of};

impl Partition {
    /// Returns a list of the events on disk for each queue, in the order in which the entry needs them.
    /// It finishes up to `finished` events.
    pub(super) fn cold_fronts(&self, effect: &BacklogUse, finished: u64, now: Timestamp) -> Vec<Vec<u64>> {
        let mut fronts = Vec::new();
        for group in self.groups.values() {
            if effect.releases(group) {
                fronts.push(group.earlier_seqs().take(usize_of(BATCH_MAX + finished)).collect());
            }
            if group.cold_count() == 0 {
                continue;
            }
            if group.cold_count() <= WHOLE_QUEUES_MAX && self.is_irregular(effect, group, now) {
                fronts.push(group.cold_seqs().collect());
            }
            if self.may_grant(effect, group) {
                let credits = group.gain(effect.new_credits(&group.head.name), finished);
                fronts.extend(self.grant_fronts(group, credits, self.may_sort(effect), &effect.endings));
            }
            let dead_count = group.counts().dead + effect.endings.deliveries.len();
            let excess = dead_count.saturating_sub(usize_of(self.config.dead_max.into()));
            fronts.push(group.dead_seqs(0).take(excess.min(usize_of(BATCH_MAX))).collect());
        }
        for front in &mut fronts {
            front.retain(|seq| self.backlog.cold.contains(*seq));
        }
        fronts.retain(|front| !front.is_empty());
        fronts
    }

    /// Returns the events whose attempts have timed out, and that the entry may acknowledge late.
    pub(super) fn late_seqs(&self, effect: &BacklogUse) -> impl Iterator<Item = u64> {
        let seqs = effect.endings.deliveries.iter().copied();
        seqs.filter(|seq| self.groups.values().any(|group| group.is_overdue(*seq)))
    }

    /// Returns true if the entry may free keys, wake flows or shorten queues in ways that it does not name.
    fn is_irregular(&self, effect: &BacklogUse, group: &Group, now: Timestamp) -> bool {
        let first = self.backlog.first().filter(|_| self.config.expires_unsettled || self.has_share_group());
        let bounds = self.retention_bounds(now);
        effect.is_irregular()
            || first.is_some_and(|(seq, ready)| self.backlog.exceeds(&bounds, seq, &ready))
            || effect.endings.deliveries.iter().any(|seq| group.is_overdue(*seq) && !effect.is_wakeup)
    }
}

/// An irregular entry admits all of a group's waiting events if there are no more than this. With more, its grants may
/// stop at an event on disk, and a wake-up continues them.
const WHOLE_QUEUES_MAX: usize = 2048;

//! Tells which consensus groups have stopped answering, as one without a quorum does.
//!
//! Only answers to commands and linearizable queries count, because a lone replica answers the others.
//! The verdict lapses soon after the last request has timed out, since nothing would then show a recovery.
//!
//! Claims and Kafka fetches pass over the partitions of a stalled group. A subscription keeps trying to join them,
//! and fails only if it can join none. After a longer silence, settlements and Kafka batches for the group fail at
//! once, because their streams answer in order. The broker still sends such a settlement.

use std::time::Duration;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::GroupId;

use crate::config::Timeouts;

/// The groups that have been asked since their last answer.
#[derive(Clone, Debug)]
pub(crate) struct Stalls {
    timeouts: Timeouts,
    unanswered: SortedMap<GroupId, Unanswered>,
}

/// The starts of a group's first and last unanswered requests.
#[derive(Clone, Copy, Debug)]
struct Unanswered {
    first: Duration,
    last: Duration,
}

impl Stalls {
    pub(super) fn new(timeouts: Timeouts) -> Self {
        Self { timeouts, unanswered: SortedMap::new() }
    }

    /// Returns the silence after which a group is stalled. It allows for one node that does not answer.
    pub(crate) fn threshold(&self) -> Duration {
        self.timeouts.attempt * 5 / 4
    }

    pub(crate) fn is_stalled(&self, now: Duration, group: GroupId) -> bool {
        self.current(now, group).is_some_and(|unanswered| now >= unanswered.first + self.threshold())
    }

    /// Returns true if the group has been silent for so long that a request to it has timed out.
    pub(crate) fn is_down(&self, now: Duration, group: GroupId) -> bool {
        self.current(now, group).is_some_and(|unanswered| now >= unanswered.first + self.timeouts.request)
    }

    /// Returns true unless a recent request is still being retried, which would show a recovery.
    pub(crate) fn needs_probe(&self, now: Duration, group: GroupId) -> bool {
        self.current(now, group).is_none_or(|unanswered| now >= unanswered.last + self.timeouts.request / 2)
    }

    /// Returns the bytes that one queue of a stalled group may hold. A group has two, in the publisher
    /// and in the router, so the stalled groups together get half of `budget`.
    pub(crate) fn queue_bytes_max(&self, now: Duration, group: GroupId, budget: usize) -> Option<usize> {
        let stalled = self.unanswered.keys().filter(|group| self.is_stalled(now, **group));
        self.is_stalled(now, group).then(|| budget / 4 / stalled.count())
    }

    pub(super) fn note_request(&mut self, now: Duration, group: GroupId) {
        let first = self.current(now, group).map_or(now, |unanswered| unanswered.first);
        self.unanswered.insert(group, Unanswered { first, last: now });
    }

    /// Records that no replica has answered another kind of query for a whole request timeout.
    pub(super) fn note_timeout(&mut self, now: Duration, group: GroupId) {
        let began = now.saturating_sub(self.timeouts.request);
        self.widen(now, group, Unanswered { first: began, last: began });
    }

    /// Records that an attempt of a request that started at `began` has timed out. The late answer to an earlier
    /// request may have erased that request, and its caller would then wait for the group a second time.
    pub(super) fn note_lost_attempt(&mut self, now: Duration, group: GroupId, began: Duration) {
        self.widen(now, group, Unanswered { first: now.saturating_sub(self.timeouts.attempt), last: began });
    }

    pub(super) fn note_answer(&mut self, group: GroupId) {
        self.unanswered.remove(&group);
    }

    fn widen(&mut self, now: Duration, group: GroupId, seen: Unanswered) {
        let Unanswered { first, last } = self.current(now, group).copied().unwrap_or(seen);
        self.unanswered.insert(group, Unanswered { first: first.min(seen.first), last: last.max(seen.last) });
    }

    fn current(&self, now: Duration, group: GroupId) -> Option<&Unanswered> {
        let lifetime = self.timeouts.request + self.threshold();
        self.unanswered.get(&group).filter(|unanswered| now < unanswered.last + lifetime)
    }
}

/// Returns the reason for not sending a request to a stalled group.
pub(crate) fn stall_reason(group: GroupId) -> String {
    format!(
        "group {group} does not answer, and may have no quorum; see `chronon cluster status`, and try again"
    )
}

#[cfg(test)]
mod tests {
    use super::{Duration, GroupId, Stalls, Timeouts};

    #[test]
    fn a_stall_ends_with_an_answer_or_when_nobody_asks() {
        let at = Duration::from_secs;
        let [first, second] = [4, 5].map(GroupId::new);
        let mut stalls = Stalls::new(Timeouts::default());
        stalls.note_request(at(0), first);
        stalls.note_request(at(2), first);
        stalls.note_request(at(2), second);
        assert_eq!(stalls.queue_bytes_max(at(2), first, 80), None);
        assert_eq!(stalls.queue_bytes_max(at(3), first, 80), Some(20));
        assert_eq!(stalls.queue_bytes_max(at(5), first, 80), Some(10));
        assert!(!stalls.needs_probe(at(5), first));
        assert!(stalls.needs_probe(at(6), first));
        assert!(stalls.is_down(at(8), first));
        assert!(!stalls.is_down(at(8), second));
        stalls.note_answer(second);
        assert!(!stalls.is_stalled(at(6), second));
        stalls.note_request(at(60), first);
        assert!(!stalls.is_stalled(at(61), first));
    }

    #[test]
    fn a_late_answer_does_not_postpone_a_stall() {
        let group = GroupId::new(4);
        let timeouts = Timeouts::default();
        let mut stalls = Stalls::new(timeouts);
        stalls.note_request(Duration::ZERO, group);
        stalls.note_answer(group);
        stalls.note_request(timeouts.attempt / 2, group);
        stalls.note_lost_attempt(timeouts.attempt, group, Duration::ZERO);
        assert!(!stalls.is_stalled(timeouts.attempt, group));
        assert!(stalls.is_stalled(stalls.threshold(), group));
    }
}

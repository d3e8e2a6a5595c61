//! Counts acknowledgements of the primary's uncommitted entries and advances the commit index.

use alloc::collections::VecDeque;

use crate::types::{Majority, Op, ReplicaSet, usize_of};

/// For each op above the commit index, the set of replicas that acknowledged it.
#[derive(Clone, Debug)]
pub struct QuorumTracker {
    commit: Op,
    acks: VecDeque<ReplicaSet>,
}

impl QuorumTracker {
    /// Creates a tracker in which the ops after `commit`, up to `head`, are unacknowledged.
    pub(in crate::consensus::replica) fn new(commit: Op, head: Op) -> Self {
        let waiting = usize_of(head.above(commit));
        Self { commit, acks: core::iter::repeat_n(ReplicaSet::default(), waiting).collect() }
    }

    /// Starts tracking the next op.
    pub(in crate::consensus::replica) fn push(&mut self) {
        self.acks.push_back(ReplicaSet::default());
    }

    /// Returns the number of uncommitted ops.
    pub fn waiting(&self) -> usize {
        self.acks.len()
    }

    /// Records that `replica` holds the ops `from..=to` durably.
    pub(in crate::consensus::replica) fn acknowledge(&mut self, replica: usize, from: Op, to: Op) {
        let first = usize_of(from.above(self.commit.next()));
        let count = usize_of(to.above(self.commit)).saturating_sub(first);
        for acks in self.acks.iter_mut().skip(first).take(count) {
            acks.insert(replica);
        }
    }

    /// Commits, in order, the ops that a majority holds, and returns the new commit index. If the
    /// last op changes the membership, `next` is the new voters' majority, which must hold that op
    /// too.
    pub(in crate::consensus::replica) fn advance(
        &mut self,
        majority: Majority,
        next: Option<Majority>,
    ) -> Op {
        while let Some(acks) = self.acks.front() {
            let is_last = self.acks.len() == 1;
            let may_go = next.is_none_or(|next| !is_last || next.is_in(*acks));
            if !(majority.is_in(*acks) && may_go) {
                break;
            }
            self.acks.pop_front();
            self.commit = self.commit.next();
        }
        self.commit
    }
}

#[cfg(test)]
mod tests {
    use super::QuorumTracker;
    use crate::types::{Majority, Op};

    #[test]
    fn commits_in_order_and_on_a_quorum_alone() {
        let three = Majority::of(0..3);
        let mut tracker = QuorumTracker::new(Op::new(4), Op::new(7));
        tracker.acknowledge(1, Op::new(6), Op::new(7));
        tracker.acknowledge(0, Op::new(5), Op::new(7));
        assert_eq!(tracker.advance(three, None), Op::new(4), "op 5 is held by one");
        tracker.acknowledge(1, Op::new(1), Op::new(5));
        assert_eq!(tracker.advance(three, None), Op::new(7));
        assert_eq!(tracker.waiting(), 0);
    }

    #[test]
    fn only_the_membership_entry_needs_both_majorities() {
        let old = Majority::of(0..3);
        let new = Majority::of([0, 3]);
        let mut tracker = QuorumTracker::new(Op::new(4), Op::new(6));
        tracker.acknowledge(0, Op::new(5), Op::new(6));
        tracker.acknowledge(3, Op::new(5), Op::new(6));
        assert_eq!(tracker.advance(old, Some(new)), Op::new(4), "a learner does not count");
        tracker.acknowledge(1, Op::new(5), Op::new(6));
        assert_eq!(tracker.advance(old, Some(new)), Op::new(6));
        let mut tracker = QuorumTracker::new(Op::new(4), Op::new(6));
        tracker.acknowledge(0, Op::new(5), Op::new(6));
        tracker.acknowledge(1, Op::new(5), Op::new(6));
        assert_eq!(tracker.advance(old, Some(new)), Op::new(5));
        tracker.acknowledge(3, Op::new(6), Op::new(6));
        assert_eq!(tracker.advance(old, Some(new)), Op::new(6));
    }

    #[test]
    fn acknowledgements_outside_the_pending_range_are_ignored() {
        let mut tracker = QuorumTracker::new(Op::new(4), Op::new(5));
        tracker.acknowledge(1, Op::new(1), Op::new(4));
        tracker.acknowledge(1, Op::new(9), Op::new(12));
        tracker.acknowledge(1, Op::new(9), Op::new(3));
        assert_eq!(tracker.advance(Majority::of([0]), None), Op::new(4));
    }
}

//! Maps a group's members to the indexes that a replica uses for its per-member state.

use alloc::vec::Vec;

use crate::types::{Epoch, Majority, Membership, NodeId, Quorums, View};

/// The indexed nodes, in this order: voters, learners, recently removed members, and this node if
/// it is none of those. Only voters and learners participate.
#[derive(Clone, Debug)]
pub(super) struct Members {
    membership: Membership,
    list: Vec<NodeId>,
    me: usize,
    /// In earlier epochs this node is no member, even if the membership names it.
    from_epoch: Epoch,
    /// True during a forced reconfiguration: see [`super::forced_reconfiguration`].
    is_alone: bool,
}

impl Members {
    /// Indexes `membership` for the node `me`.
    pub(super) fn new(membership: Membership, me: NodeId, from_epoch: Epoch) -> Self {
        let mut list: Vec<NodeId> = membership.members().chain(membership.former.iter().copied()).collect();
        let named = list.iter().position(|node| *node == me).filter(|_| membership.epoch >= from_epoch);
        let me = named.unwrap_or_else(|| {
            list.push(me);
            list.len() - 1
        });
        Self { membership, list, me, from_epoch, is_alone: false }
    }

    /// Indexes a later membership for the same node.
    pub(super) fn succeeded_by(&self, membership: Membership) -> Self {
        Self::new(membership, self.node(self.me), self.from_epoch)
    }

    pub(super) fn membership(&self) -> &Membership {
        &self.membership
    }

    pub(super) fn voters(&self) -> &[NodeId] {
        &self.membership.voters
    }

    /// Makes this voter a quorum by itself.
    pub(super) fn become_sole_quorum(&mut self) {
        self.is_alone = true;
    }

    /// Returns the voters of which a quorum needs a majority.
    pub(super) fn quorum_voters(&self) -> &[NodeId] {
        if self.is_alone { &self.list[self.me..=self.me] } else { self.voters() }
    }

    pub(super) fn quorums(&self) -> Quorums {
        Quorums::of(if self.is_alone { 1 } else { self.voters().len() })
    }

    /// Returns the majority of the current voters.
    pub(super) fn majority(&self) -> Majority {
        if self.is_alone { Majority::of([self.me]) } else { Majority::of(0..self.voters().len()) }
    }

    /// Returns the majority of the voters of `next`, all of which participate in the current
    /// membership.
    pub(super) fn majority_of(&self, next: &Membership) -> Majority {
        if next.voters == self.voters() {
            return self.majority();
        }
        Majority::of(next.voters.iter().filter_map(|voter| self.index(*voter)))
    }

    /// Returns the number of indexed nodes.
    pub(super) fn len(&self) -> usize {
        self.list.len()
    }

    pub(super) fn index(&self, node: NodeId) -> Option<usize> {
        // Before `from_epoch` this node may be listed twice, and is the last.
        self.list.iter().rposition(|member| *member == node)
    }

    pub(super) fn node(&self, index: usize) -> NodeId {
        self.list[index]
    }

    pub(super) fn me(&self) -> usize {
        self.me
    }

    pub(super) fn is_voter(&self, index: usize) -> bool {
        index < self.voters().len()
    }

    /// Returns the indexes of all voters and learners except this node.
    pub(super) fn others(&self) -> impl Iterator<Item = usize> + Clone + use<> {
        let me = self.me;
        let count = self.taking_part();
        (0..count).filter(move |index| *index != me)
    }

    /// Returns true if the index belongs to a voter or a learner.
    pub(super) fn takes_part(&self, index: usize) -> bool {
        index < self.taking_part()
    }

    /// Returns the number of voters and learners.
    pub(super) fn taking_part(&self) -> usize {
        self.voters().len() + self.membership.learners.len()
    }

    /// Returns the index of the primary of a view in this epoch.
    pub(super) fn primary_of(&self, view: View) -> usize {
        let primary = self.membership.primary_of(view);
        self.voters().iter().position(|voter| *voter == primary).unwrap_or(self.me)
    }
}

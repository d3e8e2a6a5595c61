//! Read-only access to a node's state, for drivers and oracles.

use alloc::vec::Vec;

use super::{Discard, Group, GroupStatus, Lifecycle, Node, NodeStatus, Phase};
use crate::engine::Amnesia;
use crate::kernel::{ChrApplication, Halt, runs};
use crate::types::{Entry, GroupId, Incarnation, Marks, Membership, NodeId, Op, Protocol};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Returns the node's status.
    pub fn status(&self) -> NodeStatus {
        let (phase, incarnation) = match &self.lifecycle {
            Lifecycle::NotStarted | Lifecycle::Recovering => (Phase::Recovering, Incarnation::default()),
            Lifecycle::Running(running) => (Phase::Running, running.heartbeats.boot().incarnation),
            Lifecycle::Halted(incarnation) => (Phase::Halted, *incarnation),
        };
        let full = self.engine.is_full();
        let groups = self.groups();
        let amnesia = self.amnesia().cloned();
        let waiting = match &self.lifecycle {
            Lifecycle::Running(running) => {
                running.waiting.iter().map(|(id, waiting)| (*id, waiting.at_least)).collect()
            }
            Lifecycle::NotStarted | Lifecycle::Recovering | Lifecycle::Halted(_) => Vec::new(),
        };
        let left_behind = |group: &Group<A>| {
            let id = group.id();
            group.replica.left_behind().map(|voter| (id, voter)).collect::<Vec<_>>()
        };
        let left_behind = groups.iter().flat_map(left_behind).collect();
        let halted = |group: &Group<A>| group.halted().map(|halt| (group.id(), halt.clone()));
        let halted = groups.iter().filter_map(halted).collect();
        let groups = groups.iter().map(|group| self.status_of(group)).collect();
        let clock_leaps = self.clock.leaps();
        NodeStatus { phase, incarnation, full, clock_leaps, groups, waiting, left_behind, halted, amnesia }
    }

    /// Returns the evidence that this node's disk was wiped or rolled back, if a peer has supplied
    /// any. Such a node is mute.
    pub fn amnesia(&self) -> Option<&Amnesia> {
        match &self.lifecycle {
            Lifecycle::Running(running) => running.amnesia.as_ref(),
            Lifecycle::NotStarted | Lifecycle::Recovering | Lifecycle::Halted(_) => None,
        }
    }

    /// Returns the status of one group, if it is running on this node.
    pub fn group_status(&self, group: GroupId) -> Option<GroupStatus> {
        self.group(group).map(|group| self.status_of(group))
    }

    fn status_of(&self, group: &Group<A>) -> GroupStatus {
        group.status(&self.engine)
    }

    /// Returns a group's application state, if the group is running and not halted.
    pub fn state(&self, group: GroupId) -> Option<&A::State> {
        self.group(group).filter(|group| group.halted().is_none()).map(|group| group.executor().state())
    }

    /// Returns a running group's membership as this node knows it.
    pub fn membership(&self, group: GroupId) -> Option<&Membership> {
        self.group(group).map(|group| group.replica.membership())
    }

    /// Returns the consensus protocol of a group that runs here or waits for a peer's snapshot.
    pub fn protocol(&self, group: GroupId) -> Option<Protocol> {
        let waits =
            matches!(&self.lifecycle, Lifecycle::Running(running) if running.waiting.contains_key(&group));
        self.engine.protocol(group).filter(|_| waits || self.group(group).is_some())
    }

    /// Returns a running group's leader. Under VSR that is the primary of the current view, which
    /// may not have started. Under Raft it is `None` during an election.
    pub fn leader(&self, group: GroupId) -> Option<NodeId> {
        self.group(group)?.replica.leader()
    }

    /// Returns the op up to which `member` is known to hold the group's log durably. Returns `None`
    /// unless this node is the primary.
    pub fn acknowledged(&self, group: GroupId, member: NodeId) -> Option<Op> {
        self.group(group)?.replica.acknowledged_by(member)
    }

    /// Returns a group's entry at `op` if it is known to be committed and is still in memory.
    pub fn committed_entry(&self, group: GroupId, op: Op) -> Option<Entry> {
        self.group(group)?.replica.committed_entry(op)
    }

    /// Returns the reason a group is halted on this node, if it is.
    pub fn halted(&self, group: GroupId) -> Option<&Halt> {
        self.group(group)?.halted()
    }

    /// Returns the size of the state that this node's replicas keep [on disk](runs).
    pub fn bytes_in_runs(&self) -> u64 {
        self.groups().iter().filter_map(|group| group.executor().tiered()).map(runs::bytes_in_runs).sum()
    }

    /// Returns the number of messages that this node's replicas dropped, by group and reason.
    pub fn discards(&self) -> impl Iterator<Item = (GroupId, Discard, u64)> {
        let of = |group: &Group<A>| {
            let id = group.id();
            group.discards().iter().map(move |(discard, count)| (id, *discard, *count)).collect::<Vec<_>>()
        };
        self.groups().iter().flat_map(of)
    }
}

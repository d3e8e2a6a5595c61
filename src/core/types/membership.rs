//! A group's membership (its voters and learners), and the rules for changing it.
//!
//! A group starts in epoch 0 with its bootstrap voters. Each membership entry is the last entry of
//! its epoch, and the next epoch starts when it commits (Viewstamped Replication Revisited, VRR,
//! section 7).
//!
//! Learners replicate the log but count toward no quorum. A node must be a learner before it
//! becomes a voter, so that it already holds the log when the quorum changes (Raft thesis, 4.2.1).

use alloc::string::String;
use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::sorted::Order as _;
use crate::types::{Epoch, GroupInit, NodeId, Op, VOTERS_MAX, View, u64_of, usize_of};

/// Maximum number of learners in a group.
pub const LEARNERS_MAX: usize = 8;
/// Number of removed members that a membership remembers.
const FORMER_MAX: usize = 4;
/// Maximum length of a node's address in bytes.
pub const ADDRESS_BYTES_MAX: usize = 255;

/// The members of a group in one epoch.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Membership {
    /// Number of membership changes so far.
    pub epoch: Epoch,
    /// The op of the entry that created this membership, or the genesis for the initial one.
    pub at: Op,
    /// The epoch's first view.
    pub first_view: View,
    /// The voters, ascending. A replica's index is its position in this list.
    pub voters: Vec<NodeId>,
    /// Nodes that replicate the log but do not vote, ascending.
    pub learners: Vec<NodeId>,
    /// The most recently removed members, oldest first. They still get heartbeats and may fetch
    /// entries, so that they learn of their removal.
    pub former: Vec<NodeId>,
    /// Addresses of the members that joined after bootstrap, ascending by node.
    pub addresses: Vec<(NodeId, String)>,
}

/// A single-step membership change that an operator requests.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum MembershipChange {
    /// Add a node as a learner.
    AddLearner {
        /// The node.
        node: NodeId,
        /// The address at which the other nodes reach it.
        address: String,
    },
    /// Promote a learner to voter.
    Promote {
        /// The learner.
        node: NodeId,
    },
    /// Remove a voter or a learner.
    Remove {
        /// The member.
        node: NodeId,
    },
    /// Promote a learner and remove a voter in one step.
    Replace {
        /// The voter to remove.
        node: NodeId,
        /// The learner to promote.
        by: NodeId,
    },
    /// Forced reconfiguration: one of two voters is lost, and the other continues alone.
    Outlive {
        /// The lost voter.
        node: NodeId,
    },
}

notation_enum!(MembershipChange {
    "add-learner" => AddLearner { node, address },
    "promote" => Promote { node },
    "remove" => Remove { node },
    "replace" => Replace { node, by },
    "outlive" => Outlive { node },
});

/// The reason a membership change is invalid.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum MembershipError {
    /// The node to add is already a member.
    #[error("node {node} is a member already: {members}")]
    Member {
        /// The node.
        node: u64,
        /// The current members, as text.
        members: String,
    },
    /// The node to promote is not a learner.
    #[error("node {node} is no learner: {members}; a node is added as one first")]
    NoLearner {
        /// The node.
        node: u64,
        /// The current members, as text.
        members: String,
    },
    /// The node to remove is not a member, or is not a voter although the change requires one.
    #[error("node {node} is not one that could leave: {members}")]
    NoMember {
        /// The node.
        node: u64,
        /// The current members, as text.
        members: String,
    },
    /// A forced reconfiguration requires exactly two voters. With more, either a majority remains
    /// or no survivor is certain to hold every committed entry.
    #[error(
        "only the other one of two voters is sure to hold all that is committed, and goes on alone: {members}; of more \
         than two, those that are left must be a majority"
    )]
    NotTwo {
        /// The current members, as text.
        members: String,
    },
    /// The change would leave no voters, or too many.
    #[error("{voters} voters would be left; 1 to {VOTERS_MAX} are allowed")]
    Voters {
        /// The resulting number of voters.
        voters: usize,
    },
    /// The change would exceed the limit on learners.
    #[error("{learners} learners would be there; {LEARNERS_MAX} are allowed")]
    Learners {
        /// The resulting number of learners.
        learners: usize,
    },
    /// The address is too long.
    #[error("an address of {bytes} bytes; {ADDRESS_BYTES_MAX} are allowed")]
    Address {
        /// Its length in bytes.
        bytes: usize,
    },
}

impl MembershipChange {
    /// Returns true if the change names `node`.
    pub fn concerns(&self, node: NodeId) -> bool {
        match self {
            Self::AddLearner { node: one, .. }
            | Self::Promote { node: one }
            | Self::Remove { node: one }
            | Self::Outlive { node: one } => *one == node,
            Self::Replace { node: one, by } => *one == node || *by == node,
        }
    }
}

impl Membership {
    /// Returns a group's initial membership.
    pub fn founding(init: &GroupInit) -> Self {
        Self {
            epoch: Epoch::default(),
            at: Op::GENESIS,
            first_view: init.first_view(),
            voters: init.voters.clone(),
            learners: Vec::new(),
            former: Vec::new(),
            addresses: Vec::new(),
        }
    }

    /// Returns the membership that results from applying `change` in the entry at `at`. The primary
    /// of its first view is `lead`, or the first voter if `lead` is no longer one.
    ///
    /// # Errors
    /// [`MembershipError`] if the change is invalid.
    pub fn changed(&self, change: &MembershipChange, at: Op, lead: NodeId) -> Result<Self, MembershipError> {
        let mut next = Self { epoch: self.epoch.next(), at, ..self.clone() };
        match change {
            MembershipChange::AddLearner { node, address } => {
                if self.is_member(*node) {
                    return Err(MembershipError::Member { node: node.get(), members: self.named() });
                }
                if address.len() > ADDRESS_BYTES_MAX {
                    return Err(MembershipError::Address { bytes: address.len() });
                }
                put(&mut next.learners, *node);
                next.former.retain(|former| former != node);
                next.addresses.push((*node, address.clone()));
                next.addresses.order();
            }
            MembershipChange::Promote { node } => {
                self.take_learner(*node, &mut next)?;
                put(&mut next.voters, *node);
            }
            MembershipChange::Remove { node } => {
                if !self.is_member(*node) {
                    return Err(MembershipError::NoMember { node: node.get(), members: self.named() });
                }
                next.leave(*node);
            }
            MembershipChange::Replace { node, by } => {
                if !self.voters.contains(node) {
                    return Err(MembershipError::NoMember { node: node.get(), members: self.named() });
                }
                self.take_learner(*by, &mut next)?;
                put(&mut next.voters, *by);
                next.leave(*node);
            }
            MembershipChange::Outlive { node } => {
                if !self.voters.contains(node) {
                    return Err(MembershipError::NoMember { node: node.get(), members: self.named() });
                }
                if self.voters.len() != 2 {
                    return Err(MembershipError::NotTwo { members: self.named() });
                }
                next.leave(*node);
            }
        }
        if !(1..=VOTERS_MAX).contains(&next.voters.len()) {
            return Err(MembershipError::Voters { voters: next.voters.len() });
        }
        if next.learners.len() > LEARNERS_MAX {
            return Err(MembershipError::Learners { learners: next.learners.len() });
        }
        let leads = next.voters.iter().position(|voter| *voter == lead).unwrap_or_default();
        next.first_view = View::of(next.epoch, 1 + u64_of(leads));
        Ok(next)
    }

    /// Returns the membership of a rebuild, in the entry at `at`. It has no learners, because they may have applied
    /// entries that `survivor` lacks. It has no former members either, because those may fetch entries.
    pub(crate) fn rebuilt(&self, lost: &[NodeId], at: Op, survivor: NodeId) -> Self {
        let epoch = self.epoch.next();
        let voters: Vec<NodeId> = self.voters.iter().copied().filter(|voter| !lost.contains(voter)).collect();
        let position = voters.iter().position(|voter| *voter == survivor).expect("the survivor is a voter");
        Self {
            epoch,
            at,
            first_view: View::of(epoch, 1 + u64_of(position)),
            addresses: self.addresses.iter().filter(|(node, _)| voters.contains(node)).cloned().collect(),
            voters,
            learners: Vec::new(),
            former: Vec::new(),
        }
    }

    /// Returns true if [`Self::rebuilt`] has made this membership from `previous`. Every other change adds a learner
    /// or a voter, or remembers a former member.
    pub(crate) fn is_rebuild_of(&self, previous: &Self) -> bool {
        self.learners.is_empty()
            && self.former.is_empty()
            && self.voters.iter().all(|voter| previous.voters.contains(voter))
    }

    /// Returns the primary of a view in this epoch: voter (v - 1) mod N (VRR section 4).
    pub fn primary_of(&self, view: View) -> NodeId {
        let index = view.in_epoch().saturating_sub(1) % u64_of(self.voters.len());
        self.voters[usize_of(index)]
    }

    /// Returns the voters, then the learners.
    pub fn members(&self) -> impl Iterator<Item = NodeId> {
        self.voters.iter().chain(&self.learners).copied()
    }

    /// Returns true if the node is a voter or a learner.
    pub fn is_member(&self, node: NodeId) -> bool {
        self.members().any(|member| member == node)
    }

    /// Returns true if the node is a member or was removed recently. The group exchanges messages
    /// with such nodes.
    pub fn concerns(&self, node: NodeId) -> bool {
        self.is_member(node) || self.former.contains(&node)
    }

    /// Returns true if `node` has left a group that `founders` began, or may have. Only the last removals are
    /// remembered, so after those, every free id below one of them counts.
    pub(crate) fn has_left(&self, node: NodeId, founders: &[NodeId]) -> bool {
        let may_be_forgotten =
            self.former.len() == FORMER_MAX && self.former.iter().any(|former| node < *former);
        !self.is_member(node) && (self.former.contains(&node) || founders.contains(&node) || may_be_forgotten)
    }

    /// Returns true if this is a well-formed membership for the entry at `at`.
    pub fn is_sound(&self, at: Op) -> bool {
        let sorted = |nodes: &[NodeId]| nodes.is_sorted_by(|a, b| a < b);
        let is_apart = self.learners.iter().chain(&self.former).all(|node| !self.voters.contains(node));
        self.at == at
            && (1..=VOTERS_MAX).contains(&self.voters.len())
            && self.learners.len() <= LEARNERS_MAX
            && self.former.len() <= FORMER_MAX
            && sorted(&self.voters)
            && sorted(&self.learners)
            && is_apart
            && self.first_view.epoch() == self.epoch
            && self.first_view.in_epoch() > 0
    }

    fn take_learner(&self, node: NodeId, next: &mut Self) -> Result<(), MembershipError> {
        if !self.learners.contains(&node) {
            return Err(MembershipError::NoLearner { node: node.get(), members: self.named() });
        }
        next.learners.retain(|learner| *learner != node);
        Ok(())
    }

    fn leave(&mut self, node: NodeId) {
        self.voters.retain(|voter| *voter != node);
        self.learners.retain(|learner| *learner != node);
        self.addresses.retain(|(at, _)| *at != node);
        self.former.push(node);
        if self.former.len() > FORMER_MAX {
            self.former.remove(0);
        }
    }

    fn named(&self) -> String {
        let list = |nodes: &[NodeId]| {
            let texts: Vec<String> = nodes.iter().map(|node| alloc::format!("{node}")).collect();
            if texts.is_empty() { "none".into() } else { texts.join(", ") }
        };
        alloc::format!("voters {}, learners {}", list(&self.voters), list(&self.learners))
    }
}

fn put(nodes: &mut Vec<NodeId>, node: NodeId) {
    nodes.push(node);
    nodes.order();
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;
    use alloc::vec::Vec;

    use super::{LEARNERS_MAX, Membership, MembershipChange, MembershipError};
    use crate::types::{ClusterId, Epoch, GroupId, GroupInit, NodeId, Op, View, u64_of};

    fn nodes(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId::new).collect()
    }

    fn founding(ids: &[u64]) -> Membership {
        Membership::founding(&GroupInit {
            cluster: ClusterId::new(7),
            group: GroupId::new(1),
            kind: "register".into(),
            voters: nodes(ids),
            sessions_max: 1,
            archive: None,
        })
    }

    fn add(node: u64) -> MembershipChange {
        MembershipChange::AddLearner { node: NodeId::new(node), address: "there".into() }
    }

    fn promote(node: u64) -> MembershipChange {
        MembershipChange::Promote { node: NodeId::new(node) }
    }

    fn remove(node: u64) -> MembershipChange {
        MembershipChange::Remove { node: NodeId::new(node) }
    }

    fn apply(of: &Membership, change: &MembershipChange) -> Result<Membership, MembershipError> {
        of.changed(change, of.at.next(), NodeId::new(2))
    }

    #[test]
    fn a_node_joins_as_a_learner_and_the_primary_keeps_leading() {
        let three = founding(&[1, 2, 3]);
        assert_eq!(three.primary_of(three.first_view), NodeId::new(2), "spread by group");
        let learns = apply(&three, &add(9)).expect("room");
        assert_eq!((learns.epoch, learns.at), (Epoch::new(1), Op::new(1)));
        assert_eq!((&learns.voters, &learns.learners), (&nodes(&[1, 2, 3]), &nodes(&[9])));
        assert_eq!(learns.first_view, View::of(Epoch::new(1), 2));
        assert_eq!(learns.primary_of(learns.first_view), NodeId::new(2));
        let votes = apply(&learns, &promote(9)).expect("a learner");
        assert_eq!((&votes.voters, &votes.learners), (&nodes(&[1, 2, 3, 9]), &nodes(&[])));
        assert_eq!(votes.addresses, [(NodeId::new(9), "there".to_string())]);
        assert!(votes.first_view > learns.first_view);
    }

    #[test]
    fn a_removed_member_is_remembered_and_does_not_lead() {
        let gone = apply(&founding(&[1, 2, 3]), &remove(2)).expect("two are left");
        assert_eq!((&gone.voters, &gone.former), (&nodes(&[1, 3]), &nodes(&[2])));
        assert_eq!(gone.primary_of(gone.first_view), NodeId::new(1));
        assert!(gone.concerns(NodeId::new(2)) && !gone.is_member(NodeId::new(2)));
        let mut next = apply(&gone, &add(2)).expect("a removed node can rejoin");
        assert!(next.is_member(NodeId::new(2)) && next.former.is_empty());
        for node in [2, 3, 4, 5, 6] {
            next = apply(&next, &add(node + 10)).expect("room");
            next = apply(&next, &remove(node + 10)).expect("it is there");
        }
        assert_eq!(
            next.former,
            nodes(&[13, 14, 15, 16]),
            "only the most recently removed nodes are remembered"
        );
    }

    #[test]
    fn an_id_that_has_left_stays_used_after_later_removals() {
        let founders = nodes(&[1, 2, 3]);
        let mut members = apply(&founding(&[1, 2, 3]), &remove(3)).expect("two are left");
        assert!(members.has_left(NodeId::new(3), &founders));
        for node in 4..10 {
            assert!(!members.has_left(NodeId::new(node), &founders));
            members = apply(&members, &add(node)).expect("room");
            members = apply(&members, &remove(node)).expect("it is there");
        }
        let used: Vec<u64> = (1..12).filter(|node| members.has_left(NodeId::new(*node), &founders)).collect();
        assert_eq!(used, [3, 4, 5, 6, 7, 8, 9]);
    }

    #[test]
    fn a_learner_takes_the_place_of_a_voter_in_one_step() {
        let learns = apply(&founding(&[1, 2, 3]), &add(4)).expect("room");
        let change = MembershipChange::Replace { node: NodeId::new(1), by: NodeId::new(4) };
        let replaced = apply(&learns, &change).expect("a learner for a voter");
        assert_eq!((&replaced.voters, &replaced.former), (&nodes(&[2, 3, 4]), &nodes(&[1])));
    }

    #[test]
    fn an_invalid_change_gives_the_reason() {
        let three = founding(&[1, 2, 3]);
        let told = |of: &Membership, change: &MembershipChange| {
            apply(of, change).map(|_| ()).map_err(|error| error.to_string())
        };
        let says = |what: &str| Err(what.to_string());
        let members = "voters 1, 2, 3, learners none";
        assert_eq!(told(&three, &add(3)), says(&alloc::format!("node 3 is a member already: {members}")));
        let no_learner = alloc::format!("node 3 is no learner: {members}; a node is added as one first");
        assert_eq!(told(&three, &promote(3)), says(&no_learner));
        let no_member = alloc::format!("node 4 is not one that could leave: {members}");
        assert_eq!(told(&three, &remove(4)), says(&no_member));
        let voters = "0 voters would be left; 1 to 7 are allowed";
        assert_eq!(told(&founding(&[1]), &remove(1)), says(voters));
        let mut full = founding(&[1]);
        for node in 2..2 + u64_of(LEARNERS_MAX) {
            full = apply(&full, &add(node)).expect("room");
        }
        let learners = "9 learners would be there; 8 are allowed";
        assert_eq!(told(&full, &add(99)), says(learners));
        let far = MembershipChange::AddLearner { node: NodeId::new(9), address: "a".repeat(256) };
        assert_eq!(told(&three, &far), says("an address of 256 bytes; 255 are allowed"));
    }
}

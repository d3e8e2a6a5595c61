//! Plans the membership changes that add, remove or replace a node in a group. Completed steps are
//! left out, so an interrupted operation can be run again.

use chronon_core::types::{MembershipChange, NodeId};

use crate::{GroupReport, MemberReport};

/// Returns the changes that add `node` as a learner and, if `votes` is set, promote it to voter.
pub fn to_join(group: &GroupReport, node: NodeId, address: &str, votes: bool) -> Vec<MembershipChange> {
    let known = member(group, node);
    let learns = known.is_none().then(|| MembershipChange::AddLearner { node, address: address.to_owned() });
    let is_to_vote = votes && known.is_none_or(|known| !known.votes);
    let promoted = is_to_vote.then_some(MembershipChange::Promote { node });
    learns.into_iter().chain(promoted).collect()
}

/// Returns the changes that remove `node`.
pub fn to_leave(group: &GroupReport, node: NodeId) -> Vec<MembershipChange> {
    member(group, node).map(|_| MembershipChange::Remove { node }).into_iter().collect()
}

/// Returns the changes that replace the voter `node` with `by`; none if `node` does not vote in the
/// group.
pub fn to_replace(group: &GroupReport, node: NodeId, by: NodeId, address: &str) -> Vec<MembershipChange> {
    if member(group, node).is_none_or(|known| !known.votes) {
        return Vec::new();
    }
    let mut changes = to_join(group, by, address, false);
    changes.push(MembershipChange::Replace { node, by });
    changes
}

/// Returns true if the change has taken effect.
pub fn is_done(group: &GroupReport, change: &MembershipChange) -> bool {
    let votes = |node| votes(group, node);
    match change {
        MembershipChange::AddLearner { node, .. } => member(group, *node).is_some(),
        MembershipChange::Promote { node } => votes(*node),
        MembershipChange::Remove { node } | MembershipChange::Outlive { node } => {
            member(group, *node).is_none()
        }
        MembershipChange::Replace { node, by } => votes(*by) && !votes(*node),
    }
}

/// Returns true if `node` is a voter of the group.
pub fn votes(group: &GroupReport, node: NodeId) -> bool {
    member(group, node).is_some_and(|member| member.votes)
}

fn member(group: &GroupReport, node: NodeId) -> Option<&MemberReport> {
    group.members.iter().find(|member| member.node == node.get())
}

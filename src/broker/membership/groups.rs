//! Plans the changes of consensus groups from the newest report of each.

use chronon_core::node::{AdminOp, AdminRequest};
use chronon_core::types::{GroupId, MembershipChange, NodeId};
use chronon_status::{GroupReport, members};

use super::PlanError;
use crate::api::NodeChange;

/// One step of a plan. It starts once the step before it is done.
#[derive(Debug)]
pub struct GroupChange {
    pub group: GroupId,
    pub change: MembershipChange,
    /// The earliest epoch that can have all steps before this one.
    epoch: u32,
    /// The node that takes a forced step. Any other step goes to the primary.
    pub(super) survivor: Option<NodeId>,
}

/// Plans a change in a cluster without placement. If any group stands in the way, no group is changed.
pub fn plan(change: &NodeChange, groups: &[&GroupReport]) -> Result<Vec<GroupChange>, PlanError> {
    let is_gone = |node| !groups.iter().any(|group| is_member(group, node));
    match *change {
        NodeChange::Join { node, ref address, votes } => {
            Ok(steps(groups, &|group| members::to_join(group, node, address, votes)))
        }
        NodeChange::Leave { node } if is_gone(node) => Err(PlanError::AlreadyGone(node)),
        NodeChange::Leave { node } => Ok(steps(groups, &|group| members::to_leave(group, node))),
        NodeChange::Replace { node, by, .. } if node == by => Err(PlanError::ReplacesItself),
        NodeChange::Replace { node, by, ref address } => {
            // An interrupted run has replaced the node in some groups.
            let is_replaced = |group| !is_member(group, node) && members::votes(group, by);
            match groups.iter().copied().find(|&group| !members::votes(group, node) && !is_replaced(group)) {
                Some(_) if is_gone(node) => Err(PlanError::NotAMember(node)),
                Some(group) => Err(PlanError::NotAVoter { node, by, group: group.group }),
                None if is_gone(node) => Err(PlanError::AlreadyGone(node)),
                None => Ok(steps(groups, &|group| members::to_replace(group, node, by, address))),
            }
        }
    }
}

/// Returns true if the group cannot remove `node` without that node's vote.
pub fn needs_force(group: &GroupReport, node: NodeId) -> bool {
    voters(group).count() == 2 && members::votes(group, node)
}

/// Plans the steps that force a lost voter out of its groups. If any group has no survivor, no group is changed.
pub fn plan_forced(
    lost: NodeId,
    answering: &[NodeId],
    groups: &[&GroupReport],
) -> Result<Vec<GroupChange>, PlanError> {
    let mut steps = Vec::new();
    for report in groups.iter().filter(|report| members::votes(report, lost)) {
        let survivor = voters(report).find(|voter| *voter != lost && answering.contains(voter));
        steps.push(GroupChange {
            group: GroupId::new(report.group),
            change: MembershipChange::Outlive { node: lost },
            epoch: report.epoch,
            survivor: Some(survivor.ok_or(PlanError::NoSurvivor(report.group))?),
        });
    }
    Ok(steps)
}

/// Plans the rest of a replacement, once `lost` has been forced out of the groups in which it voted.
pub fn plan_after_loss(lost: NodeId, by: NodeId, address: &str, groups: &[&GroupReport]) -> Vec<GroupChange> {
    steps(groups, &|group| {
        let mut changes = members::to_join(group, by, address, true);
        // No force was needed in a group in which it is a learner.
        if !members::votes(group, lost) {
            changes.extend(members::to_leave(group, lost));
        }
        changes
    })
}

impl GroupChange {
    pub(super) fn request(&self) -> AdminRequest {
        AdminRequest { group: self.group, deed: AdminOp::Change(self.change.clone()) }
    }

    /// Returns the learner that must catch up before the step can commit.
    pub fn awaited_learner(&self) -> Option<NodeId> {
        match self.change {
            MembershipChange::Promote { node } | MembershipChange::Replace { by: node, .. } => Some(node),
            _ => None,
        }
    }

    /// Returns false for the report of a replica that lags. It says nothing about this step, but may
    /// show a member that has left since, or lack one that has joined.
    pub(super) fn is_recent(&self, report: &GroupReport) -> bool {
        report.epoch >= self.epoch
    }
}

fn steps(
    groups: &[&GroupReport],
    changes: &dyn Fn(&GroupReport) -> Vec<MembershipChange>,
) -> Vec<GroupChange> {
    let mut steps = Vec::new();
    for report in groups {
        let group = GroupId::new(report.group);
        let changes = changes(report).into_iter().zip(report.epoch..);
        steps.extend(changes.map(|(change, epoch)| GroupChange { group, change, epoch, survivor: None }));
    }
    steps
}

fn is_member(group: &GroupReport, node: NodeId) -> bool {
    group.members.iter().any(|member| member.node == node.get())
}

fn voters(group: &GroupReport) -> impl Iterator<Item = NodeId> {
    group.members.iter().filter(|member| member.votes).map(|member| NodeId::new(member.node))
}

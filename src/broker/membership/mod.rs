//! The rules for adding, replacing and removing a node.
//!
//! They have two drivers: the broker's job, and the command line, which needs no broker and for a lost
//! node no quorum. A plan leaves out the steps that are done, so an interrupted change can be repeated.

mod attempt;
mod enrolment;
mod groups;
mod map;
mod rebuild;
#[cfg(test)]
mod tests;

use chronon_core::types::{GroupId, NodeId};
use chronon_db::placement::PlacementError;

use crate::api::Refused;
pub use attempt::{Attempt, Nodes};
pub(crate) use enrolment::JOIN_IDENTITY;
pub use enrolment::{Applicant, founding_access, founding_placement, join_token_command};
pub use groups::{GroupChange, needs_force, plan, plan_after_loss, plan_forced};
pub use map::{check_activation, map_command, plan_map};
pub(crate) use map::{check_known, has_taken_effect};
pub use rebuild::{GroupRebuild, plan_rebuild};

/// The reason why a change has no plan.
#[derive(Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum PlanError {
    /// The cluster is as the change would leave it. That is a success for the command line, and
    /// "not found" for the API.
    #[error("node {0} is a member of no group; `chronon cluster status` lists the members")]
    AlreadyGone(NodeId),
    #[error("node {0} is a member of no group; `chronon cluster status` lists the members")]
    NotAMember(NodeId),
    #[error(
        "node {node} is not a voter in group {group}, so node {by} cannot replace it; use `chronon cluster \
         add {by} --address HOST:PORT` and `chronon cluster remove {node}`"
    )]
    NotAVoter { node: NodeId, by: NodeId, group: u32 },
    #[error("a node cannot replace itself; give the new node another id")]
    ReplacesItself,
    #[error("a cluster with placement has no lasting learners; add the node as a voter, without --learner")]
    LastingLearner,
    #[error("group {0}: none of the other voters answers; check --nodes")]
    NoSurvivor(u32),
    #[error("placement can be turned on only while every group's primary answers; see `chronon status`")]
    SilentPrimary,
    #[error(
        "node {0} is running at that address; stop it first, or give this machine's own with --advertise"
    )]
    HolderIsUp(NodeId),
    #[error("node {node} is a voter of group {group} and does not answer; start it, or name it as lost too")]
    SilentVoter { node: NodeId, group: GroupId },
    #[error("no surviving voter has the log of group {0}; restore a backup into a new cluster")]
    NoLog(GroupId),
    #[error(transparent)]
    Placement(#[from] PlacementError),
}

impl From<PlanError> for Refused {
    fn from(error: PlanError) -> Self {
        match error {
            PlanError::AlreadyGone(_)
            | PlanError::NotAMember(_)
            | PlanError::Placement(PlacementError::UnknownNode(_)) => Self::NotFound(error.to_string()),
            _ => Self::invalid(error.to_string()),
        }
    }
}

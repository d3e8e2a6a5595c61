//! Membership changes and leadership transfers. All are calls on the leader, and `info` shows when
//! they have taken effect.

use chronon_core::consensus::{NoHandOver, NotNow};
use chronon_core::types::{MembershipChange, NodeId};

use super::{PartitionReplica, busy};
use crate::error::RaftError;
use crate::storage::RaftLogStorage;

impl<S: RaftLogStorage> PartitionReplica<S> {
    /// Proposes to add the replica on `node` as a learner. `address` is where it serves
    /// `RaftService`.
    ///
    /// # Errors
    /// [`RaftError::NotLeader`], [`RaftError::Busy`] or [`RaftError::Invalid`].
    pub fn add_learner(&mut self, node: u64, address: impl Into<String>) -> Result<(), RaftError> {
        if node == 0 {
            return Err(RaftError::Invalid("node ids start at 1".to_owned()));
        }
        self.change(&MembershipChange::AddLearner { node: NodeId::new(node), address: address.into() })
    }

    /// Proposes to make a learner a voter.
    ///
    /// # Errors
    /// As for [`Self::add_learner`]. The leader is busy until the learner has caught up.
    pub fn promote(&mut self, node: u64) -> Result<(), RaftError> {
        self.change(&MembershipChange::Promote { node: NodeId::new(node) })
    }

    /// Proposes to remove a member, which may be the leader. Keep it running until `info` shows
    /// the change on a remaining voter, which may have no other source for it.
    ///
    /// # Errors
    /// As for [`Self::add_learner`].
    pub fn remove(&mut self, node: u64) -> Result<(), RaftError> {
        self.change(&MembershipChange::Remove { node: NodeId::new(node) })
    }

    /// Starts to transfer leadership to a voter. The leader resumes if that takes longer than an
    /// election timeout.
    ///
    /// # Errors
    /// As for [`Self::add_learner`].
    pub fn transfer_leadership(&mut self, node: u64) -> Result<(), RaftError> {
        self.check_leader()?;
        let cause = match self.with_core(|core, ctx| core.transfer_leadership(ctx, NodeId::new(node))) {
            Ok(()) | Err(NoHandOver::Leads) => return Ok(()),
            Err(NoHandOver::NoVoter) => {
                return Err(RaftError::Invalid(format!("node {node} is not a voter")));
            }
            Err(NoHandOver::Changing) => "a membership change is in progress".to_owned(),
            Err(NoHandOver::Silent) => format!("node {node} is unreachable"),
            Err(NoHandOver::Lags { ops }) => format!("node {node} lacks {ops} entries"),
            Err(NoHandOver::Rests) => "the previous transfer timed out".to_owned(),
        };
        Err(RaftError::Busy(cause))
    }

    fn change(&mut self, change: &MembershipChange) -> Result<(), RaftError> {
        self.check_leader()?;
        let time = self.next_timestamp();
        let cause = match self.with_core(|core, ctx| core.change_membership(ctx, time, change)) {
            Ok(_) => return Ok(()),
            Err(NotNow::Refused(error)) => return Err(RaftError::Invalid(error.to_string())),
            Err(NotNow::Busy) => return Err(busy()),
            Err(NotNow::Lags { ops }) => format!("the learner lacks {ops} entries"),
            Err(NotNow::Lacks { .. }) => "the future voters have not reported the whole log yet".to_owned(),
            Err(NotNow::Silent { .. }) => "no majority of the future voters is reachable".to_owned(),
        };
        Err(RaftError::Busy(cause))
    }
}

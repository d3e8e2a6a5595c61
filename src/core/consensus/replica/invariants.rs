//! The invariants that a replica asserts in every build, each in constant time.
//!
//! They hold whatever peers send and whatever the disk has lost, so a failure is a bug in the
//! replica. Properties that need honest peers, such as agreement, belong to the simulator's oracles.

use super::{Replica, Status};

impl Replica {
    pub(super) fn check_invariants(&self) {
        assert!(self.log.covered_to() <= self.applied, "a snapshot covers only applied entries");
        assert!(self.applied <= self.commit, "only committed entries are applied");
        assert!(self.hard_state_commit <= self.commit, "the commit is not below the stored one");
        assert!(self.log_view <= self.view, "the log belongs to no future view");
        match &self.status {
            Status::Primary(primary) => {
                assert!(self.log_view == self.view, "a primary holds its view's log");
                assert!(primary.acknowledged.len() == self.members.len(), "a primary tracks each member");
            }
            Status::Backup(_) => assert!(self.log_view == self.view, "a backup holds its view's log"),
            Status::ViewChange(change) => {
                assert!(!self.is_raft(), "only VSR has view changes");
                assert!(change.message.view == self.view, "a DoViewChange is for the current view");
            }
            Status::Election(_) => assert!(self.is_raft(), "only Raft has elections"),
            Status::Outside => {}
        }
    }
}

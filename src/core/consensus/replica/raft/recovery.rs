//! Raft's part of a restart and of entering an epoch.

use super::{Election, Term};
use crate::consensus::Context;
use crate::consensus::replica::{Replica, Status};
use crate::types::{Monotonic, NodeId, Op, RaftMark};

impl Replica {
    /// Restores the vote and chooses the status. A leader never resumes its term (Raft rule 7), unless
    /// it has no hard state and so never sent a message.
    pub(in crate::consensus::replica) fn restart_raft(
        &mut self,
        vote: Option<NodeId>,
        is_fresh: bool,
    ) -> Status {
        let is_first = self.view == self.membership().first_view;
        let leader = is_first.then(|| self.members.primary_of(self.view));
        self.term = Term { vote, leader, ..Term::default() };
        if !self.members.takes_part(self.members.me()) {
            Status::Outside
        } else if is_fresh {
            self.status_in_first_view(Monotonic::default())
        } else {
            Status::Election(Election::Waiting)
        }
    }

    /// Stands for election at once if this replica led or campaigned before its restart.
    pub(in crate::consensus::replica) fn begin_raft(&mut self, ctx: &mut Context<'_>) {
        self.adopt_last_term(ctx);
        if matches!(self.status, Status::Election(_)) && self.likely_leader() == Some(self.members.me()) {
            self.start_pre_vote(ctx);
        }
    }

    /// Drops the no-ops that leaders of the previous epoch put after its last entry (Raft rule 4).
    /// Returns the op above which the journal must be truncated with the next hard state.
    pub(in crate::consensus::replica) fn drop_stale_noops(&mut self, ctx: &mut Context<'_>) -> Option<Op> {
        // Entries in a snapshot stay, even if a faulty peer gave them a term of the previous epoch.
        let at = Some(self.membership().at).filter(|at| *at >= self.log.covered_to())?;
        self.log.header(at.next()).filter(|header| header.view().epoch() < self.view.epoch())?;
        ctx.marks.hit_raft(RaftMark::NoopTruncated);
        self.log.truncate_above(at);
        Some(at)
    }
}

//! Answers requests for votes and pre-votes (Raft rules 1 and 6).

use super::LogEnd;
use crate::consensus::Context;
use crate::consensus::raft::RaftMessage;
use crate::consensus::replica::{Replica, Status};
use crate::types::{RaftMark, View};

impl Replica {
    pub(super) fn on_pre_vote(&mut self, ctx: &mut Context<'_>, from: usize, term: View, log: LogEnd) {
        // A voter whose disk is still busy with one election could not vote in the next either.
        let is_ready = term > self.view && self.is_term_durable(ctx);
        let granted = is_ready && !self.stays_with_leader(ctx, from) && self.is_up_to_date(ctx, log);
        let term = if granted { term } else { self.durable.0 };
        self.send_raft(ctx, from, RaftMessage::PreVoteReply { term, granted });
        if self.leads() {
            self.probe(ctx, from);
        }
    }

    pub(super) fn on_request_vote(
        &mut self,
        ctx: &mut Context<'_>,
        from: usize,
        term: View,
        log: LogEnd,
        transfer: bool,
    ) {
        let is_refused =
            term < self.view || (term > self.view && !transfer && self.stays_with_leader(ctx, from));
        let granted = !is_refused && self.vote(ctx, from, term, log);
        self.answer(ctx, from, RaftMessage::VoteReply { term: self.view, granted });
    }

    /// Enters `term`, and returns true if the candidate has this replica's vote in it.
    fn vote(&mut self, ctx: &mut Context<'_>, from: usize, term: View, log: LogEnd) -> bool {
        let candidate = Some(self.members.node(from));
        if term == self.view && (self.term.vote.is_some() || self.term.leader.is_some()) {
            if self.term.vote != candidate {
                ctx.marks.hit_raft(RaftMark::VoteAlreadyCast);
            }
            return self.term.vote == candidate;
        }
        let granted = self.is_up_to_date(ctx, log);
        if term > self.view {
            self.enter_term(ctx, term, candidate.filter(|_| granted));
        } else if granted {
            self.write_vote(ctx, candidate);
        }
        if granted {
            self.term.pre_votes = None;
            self.arm_progress_timer(ctx);
        }
        granted
    }

    /// Compares a candidate's log with the headers here, which include corrupt entries (Raft rule 9).
    fn is_up_to_date(&self, ctx: &mut Context<'_>, log: LogEnd) -> bool {
        let is_up_to_date = log >= self.log_end();
        if !is_up_to_date {
            ctx.marks.hit_raft(RaftMark::VoteRefusedForLog);
        }
        is_up_to_date
    }

    /// Returns true if a request from `from` for a later term must not disturb the current leader.
    /// A leader that makes such a request has itself stopped leading.
    fn stays_with_leader(&mut self, ctx: &mut Context<'_>, from: usize) -> bool {
        self.on_not_leading(ctx, from);
        let stays = self.hears_leader(ctx);
        if stays {
            ctx.marks.hit_raft(RaftMark::VoteRefusedForLeader);
        }
        stays
    }

    /// Returns true on the leader, and on a follower that does not suspect it.
    pub(super) fn hears_leader(&self, ctx: &Context<'_>) -> bool {
        match &self.status {
            Status::Primary(_) => true,
            Status::Backup(backup) => self.hears_primary(backup, ctx),
            Status::Election(_) | Status::ViewChange(_) | Status::Outside => false,
        }
    }
}

//! Standing for election: the pre-vote (thesis, 9.6), then the vote (3.4).

use super::Election;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::consensus::raft::{RaftMessage, Tally, tally};
use crate::consensus::replica::{Replica, Status};
use crate::consensus::{Context, Discard};
use crate::types::{RaftMark, View};

impl Replica {
    /// Asks the voters if they would elect this replica. It keeps its status meanwhile, so a leader
    /// that is heard again, or a late vote, still counts.
    pub(in crate::consensus::replica) fn start_pre_vote(&mut self, ctx: &mut Context<'_>) {
        if !self.votes() {
            return;
        }
        ctx.marks.hit_raft(RaftMark::PreVoteStarted);
        self.term.pre_votes = Some(SortedSet::from([self.members.me()]));
        self.request_pre_votes(ctx);
    }

    pub(super) fn request_pre_votes(&mut self, ctx: &mut Context<'_>) {
        self.count_pre_votes(ctx);
        let Some(granted) = self.term.pre_votes.clone() else { return };
        if !self.is_term_durable(ctx) {
            return self.schedule_resend(ctx);
        }
        let (last_term, last_op) = self.log_end();
        let request = RaftMessage::PreVote { term: self.view.next(), last_op, last_term };
        self.ask_voters(ctx, request, |voter| !granted.contains(&voter));
    }

    pub(super) fn on_pre_vote_granted(
        &mut self,
        ctx: &mut Context<'_>,
        from: usize,
        term: View,
    ) -> Result<(), Discard> {
        // A late grant answers the pre-vote of an earlier term.
        if term != self.view.next() {
            return Err(Discard::OutOfPlace);
        }
        self.term.pre_votes.as_mut().ok_or(Discard::OutOfPlace)?.insert(from);
        self.count_pre_votes(ctx);
        Ok(())
    }

    fn count_pre_votes(&mut self, ctx: &mut Context<'_>) {
        let Some(granted) = &self.term.pre_votes else { return };
        let has_quorum = self.count(|voter| granted.contains(&voter).then_some(true)) == Tally::Won;
        // The leader may have been heard again while the grants were on their way.
        if self.hears_leader(ctx) {
            ctx.marks.hit_raft(RaftMark::PreVoteWithdrawn);
            self.term.pre_votes = None;
        } else if has_quorum && self.is_term_durable(ctx) {
            self.campaign(ctx, false);
        }
    }

    /// Enters the next term as a candidate. The requests follow once its own vote is durable.
    pub(in crate::consensus::replica) fn campaign(&mut self, ctx: &mut Context<'_>, transfer: bool) {
        assert!(self.votes(), "only a voter stands for election");
        assert!(!self.is_outside(), "a waiting voter stands for no election");
        self.enter_term(ctx, self.view.next(), Some(self.members.node(self.members.me())));
        self.status = Status::Election(Election::Candidate { votes: SortedMap::new(), transfer });
        self.arm_progress_timer(ctx);
    }

    pub(super) fn on_candidate_durable(&mut self, ctx: &mut Context<'_>) {
        let Status::Election(Election::Candidate { votes, .. }) = &mut self.status else { return };
        if votes.insert(self.members.me(), true).is_none() {
            // The time that the own disk took does not count against the voters.
            self.term.pre_votes = None;
            self.arm_progress_timer(ctx);
            self.count_votes(ctx);
            self.request_votes(ctx);
        }
    }

    pub(super) fn request_votes(&mut self, ctx: &mut Context<'_>) {
        let Status::Election(Election::Candidate { votes, transfer }) = &self.status else { return };
        if !votes.is_empty() {
            assert!(self.is_term_durable(ctx), "a candidate asks only after its own vote is durable");
            let (last_term, last_op) = self.log_end();
            let votes = votes.clone();
            let request =
                RaftMessage::RequestVote { term: self.view, last_op, last_term, transfer: *transfer };
            self.ask_voters(ctx, request, |voter| !votes.contains_key(&voter));
        }
    }

    pub(super) fn on_vote(
        &mut self,
        ctx: &mut Context<'_>,
        from: usize,
        granted: bool,
    ) -> Result<(), Discard> {
        match &mut self.status {
            Status::Election(Election::Candidate { votes, .. }) if !votes.is_empty() => {
                *votes.entry(from).or_default() |= granted;
            }
            _ => return Err(Discard::OutOfPlace),
        }
        self.count_votes(ctx);
        Ok(())
    }

    pub(in crate::consensus::replica) fn count_votes(&mut self, ctx: &mut Context<'_>) {
        let Status::Election(Election::Candidate { votes, .. }) = &self.status else { return };
        let is_hopeful = |voter: usize| {
            votes.get(&voter).copied().unwrap_or_else(|| self.may_answer(self.members.node(voter), ctx))
        };
        match self.count(|voter| votes.get(&voter).copied()) {
            Tally::Won => self.win(ctx),
            Tally::Lost => {
                ctx.marks.hit_raft(RaftMark::ElectionLost);
                self.status = Status::Election(Election::Waiting);
            }
            // The live voters have split their votes. Waiting for the silent ones would double the
            // time of a failover.
            Tally::Pending
                if votes.len() > 1 && self.count(|voter| Some(is_hopeful(voter))) == Tally::Lost =>
            {
                self.hasten_election(ctx);
            }
            Tally::Pending => {}
        }
    }

    /// Shortens the election timeout, because no leader is to be expected.
    pub(super) fn hasten_election(&mut self, ctx: &mut Context<'_>) {
        let span = ctx.timeouts.resend;
        self.timers.progress = self.votes().then(|| ctx.jittered(span));
    }

    /// Counts the answers of the current voters, which `answer` takes by index.
    pub(super) fn count(&self, answer: impl Fn(usize) -> Option<bool>) -> Tally {
        tally(&[self.members.quorum_voters()], |voter| answer(self.members.index(voter)?))
    }
}

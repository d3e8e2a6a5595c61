//! Raft (Ongaro, 2014). Comments cite the Raft rules of `docs/internals/consensus.md`.
//!
//! Invariants:
//! * The log view equals the term, and the term is at least that of the last entry.
//! * Only the answer to a pre-vote is sent before the term and the vote are durable.
//! * An entry that a quorum acknowledged in its own term is never truncated. The exception is a
//!   no-op after a committed membership, which belongs to no epoch's log.
//!
//! A leader answers a pre-vote with an empty append, and a replica rejects an append of an old term with its own
//! term. A node that ran ahead thus rejoins an idle group. A voter that knows no leader says so in every heartbeat,
//! in case a late append has misled a peer.
//!
//! The first term of an epoch has a named leader, no election and no no-op, because its log is all committed. The
//! genesis hash differs from that of VSR, so the logs of the two protocols cannot mix.

mod election;
mod follower;
mod leader;
mod progress;
mod recovery;
mod voter;
mod winner;

use alloc::vec::Vec;

use bytes::Bytes;
use follower::Predecessor;
use progress::Progress;

use super::{Replica, Status};
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::consensus::raft::{HardState, RaftMessage};
use crate::consensus::{Context, Discard};
use crate::engine::Record;
use crate::types::{EntryHeader, Hash, Monotonic, NodeId, Op, Ordinal, RaftMark, View};

/// The state of a Raft replica that lasts for one term.
#[derive(Clone, Debug, Default)]
pub(super) struct Term {
    vote: Option<NodeId>,
    /// The ordinal of the record that holds the vote.
    vote_record: Ordinal,
    /// The term's leader, once it is known. It may have stopped leading.
    leader: Option<usize>,
    /// On a follower, the op up to which its log is known to equal the leader's.
    matched: Op,
    /// The voters that granted the running pre-vote.
    pre_votes: Option<SortedSet<usize>>,
    /// The latest answer to each member that waits for the term and the vote to be durable.
    answers: SortedMap<usize, RaftMessage>,
    /// On the leader, the replication state of each member.
    progress: Vec<Progress>,
    /// On the leader, the time since which it has heard no quorum.
    no_quorum_since: Option<Monotonic>,
}

/// The state of a member that knows of no current leader.
#[derive(Clone, Debug)]
pub(super) enum Election {
    Waiting,
    Candidate {
        /// Empty until the own vote is durable.
        votes: SortedMap<usize, bool>,
        transfer: bool,
    },
    /// Has won, but cannot lead until its corrupt entries are repaired.
    Winner {
        /// The last entry that each voter reported as absent from its log.
        absent: SortedMap<usize, Hash>,
    },
}

/// The term and the op of a log's last entry. The greater pair is the more up-to-date log.
type LogEnd = (View, Op);

impl Term {
    /// Creates the state for the first term of an epoch, whose leader is named.
    pub(super) fn led_by(leader: usize) -> Self {
        Self { leader: Some(leader), ..Self::default() }
    }

    pub(super) fn matched(&self) -> Op {
        self.matched
    }

    /// Notes that the entries above `op` were replaced.
    pub(super) fn unmatch_above(&mut self, op: Op) {
        self.matched = self.matched.min(op);
    }
}

impl Replica {
    pub(super) fn on_raft_message(
        &mut self,
        ctx: &mut Context<'_>,
        node: NodeId,
        message: RaftMessage,
    ) -> Result<(), Discard> {
        let term = message.term();
        if term.epoch() > self.view.epoch() {
            self.on_later_epoch(ctx, node, term, None);
            return Ok(());
        }
        let from = self.check_sender(node, &message)?;
        match message {
            RaftMessage::AppendEntries { prev_op, prev_term, prev_hash, commit, entries, .. } => {
                let previous = Predecessor { op: prev_op, term: prev_term, hash: prev_hash };
                self.check_append(term, prev_op, prev_hash, &entries)?;
                self.hear_leader(ctx, from, term)?;
                self.on_append(ctx, from, previous, commit, entries)
            }
            RaftMessage::AppendAccepted { op, hash, .. } => {
                self.check_led_here(term)?;
                self.on_accepted(ctx, from, op, hash)
            }
            RaftMessage::AppendRejected { prev_op, hint_op, hint_term, .. } => {
                self.observe_term(ctx, term)?;
                self.check_led_here(term)?;
                self.on_rejected(ctx, from, prev_op, hint_term, hint_op)
            }
            RaftMessage::PreVote { last_op, last_term, .. } => {
                self.on_pre_vote(ctx, from, term, (last_term, last_op));
                Ok(())
            }
            RaftMessage::PreVoteReply { granted: true, .. } => self.on_pre_vote_granted(ctx, from, term),
            RaftMessage::PreVoteReply { granted: false, .. } => self.observe_term(ctx, term),
            RaftMessage::RequestVote { last_op, last_term, transfer, .. } => {
                self.on_request_vote(ctx, from, term, (last_term, last_op), transfer);
                Ok(())
            }
            RaftMessage::VoteReply { granted, .. } => {
                self.observe_term(ctx, term)?;
                self.on_vote(ctx, from, granted)
            }
            RaftMessage::TimeoutNow { .. } => {
                self.hear_leader(ctx, from, term)?;
                self.campaign(ctx, true);
                Ok(())
            }
            RaftMessage::CatchUp { to, .. } => {
                self.hear_leader(ctx, from, term)?;
                self.on_catch_up(ctx, to);
                Ok(())
            }
            RaftMessage::QueryEntry { op, hash, .. } => {
                self.observe_term(ctx, term)?;
                self.on_query_entry(ctx, from, op, hash);
                Ok(())
            }
            RaftMessage::EntryAbsent { hash, .. } => {
                self.observe_term(ctx, term)?;
                self.on_entry_absent(ctx, from, hash)
            }
        }
    }

    /// Returns the sender's index, if the roles of both replicas allow the message.
    fn check_sender(&self, node: NodeId, message: &RaftMessage) -> Result<usize, Discard> {
        if message.term().epoch() < self.view.epoch() {
            return Err(Discard::OldView);
        }
        let is_peer = |index: &usize| self.members.takes_part(*index) && *index != self.members.me();
        let from = self.members.index(node).filter(is_peer).ok_or(Discard::Stranger)?;
        let is_allowed = match message {
            RaftMessage::AppendEntries { .. } | RaftMessage::CatchUp { .. } => self.members.is_voter(from),
            RaftMessage::AppendAccepted { .. } | RaftMessage::AppendRejected { .. } => self.votes(),
            _ => self.members.is_voter(from) && self.votes(),
        };
        if is_allowed && !self.is_outside() { Ok(from) } else { Err(Discard::OutOfPlace) }
    }

    /// Enters `term` if it is later than the current one, and fails if it is earlier.
    fn observe_term(&mut self, ctx: &mut Context<'_>, term: View) -> Result<(), Discard> {
        if term > self.view {
            self.enter_term(ctx, term, None);
        }
        if term < self.view { Err(Discard::OldView) } else { Ok(()) }
    }

    /// Leaves all earlier terms. The election timer of a follower keeps running, so that candidates
    /// which cannot win do not hold back one that can.
    fn enter_term(&mut self, ctx: &mut Context<'_>, term: View, vote: Option<NodeId>) {
        assert!(term > self.view, "terms only grow");
        assert!(term.epoch() == self.view.epoch(), "an epoch is entered by its membership alone");
        ctx.marks.hit_raft(RaftMark::TermEntered);
        let has_led = matches!(self.status, Status::Primary(_));
        self.view = term;
        self.log_view = term;
        self.term = Term::default();
        if !self.is_outside() {
            self.status = Status::Election(Election::Waiting);
        }
        self.write_vote(ctx, vote);
        if has_led {
            self.arm_progress_timer(ctx);
        }
    }

    fn write_vote(&mut self, ctx: &mut Context<'_>, vote: Option<NodeId>) {
        assert!(self.term.vote.is_none(), "a replica votes once in a term");
        assert!(self.term.leader.is_none(), "no vote is cast in a term that has a leader");
        assert!(vote.is_none() || self.votes(), "only a voter votes");
        self.term.vote = vote;
        self.write_hard_state(ctx, None);
        self.term.vote_record = ctx.journal.last();
    }

    pub(super) fn raft_hard_state(&self) -> Bytes {
        let membership = self.membership().clone();
        let state = HardState { term: self.view, vote: self.term.vote, commit: self.commit, membership };
        Bytes::from(state.to_bytes())
    }

    /// Returns true if a restart would recover the term and the vote.
    fn is_term_durable(&self, ctx: &Context<'_>) -> bool {
        self.durable.0 == self.view && ctx.journal.durable() >= self.term.vote_record
    }

    /// Sends an answer as soon as the term and the vote are durable (Raft rule 1).
    fn answer(&mut self, ctx: &mut Context<'_>, to: usize, message: RaftMessage) {
        if self.is_term_durable(ctx) {
            self.send_raft(ctx, to, message);
        } else {
            self.term.answers.insert(to, message);
        }
    }

    /// Sends the messages that waited for the disk.
    pub(super) fn on_raft_durable(&mut self, ctx: &mut Context<'_>) {
        if !self.is_term_durable(ctx) {
            return;
        }
        for (to, message) in core::mem::take(&mut self.term.answers) {
            self.send_raft(ctx, to, message);
        }
        match &self.status {
            Status::Primary(_) => self.on_leader_durable(ctx),
            Status::Backup(_) => self.acknowledge_new(ctx),
            Status::Election(_) => self.on_candidate_durable(ctx),
            Status::ViewChange(_) | Status::Outside => {}
        }
    }

    /// Follows up on changes that repair or a snapshot made to the log.
    pub(super) fn settle_raft(&mut self, ctx: &mut Context<'_>) {
        self.adopt_last_term(ctx);
        self.lead_if_repaired(ctx);
        assert!(self.log_view == self.view, "the log view is the term");
        match self.status {
            Status::Primary(_) => {
                assert!(self.term.leader == Some(self.members.me()), "a term has one leader")
            }
            Status::Backup(_) => assert!(self.term.leader.is_some(), "a follower knows its leader"),
            Status::Election(_) | Status::ViewChange(_) | Status::Outside => {}
        }
    }

    /// Enters the term of the last entry, if it is later than the current one (Raft rule 10).
    pub(super) fn adopt_last_term(&mut self, ctx: &mut Context<'_>) {
        let (last_term, _) = self.log_end();
        if last_term > self.view && last_term.epoch() == self.view.epoch() {
            ctx.marks.hit_raft(RaftMark::TermFromLog);
            self.enter_term(ctx, last_term, None);
        }
    }

    /// Retransmits the requests that are still unanswered.
    pub(super) fn resend_raft(&mut self, ctx: &mut Context<'_>) {
        self.request_missing(ctx);
        self.probe_silent_followers(ctx);
        self.request_votes(ctx);
        self.query_corrupt_entry(ctx);
        self.request_pre_votes(ctx);
    }

    /// Returns the leader of the term, or else the candidate that has this replica's vote.
    pub(super) fn likely_leader(&self) -> Option<usize> {
        self.term.leader.or_else(|| self.members.index(self.term.vote?))
    }

    fn log_end(&self) -> LogEnd {
        let head = self.log.head_op();
        (self.term_at(head), head)
    }

    /// Returns the term of the entry at `op`, or 0 if the log does not have its header.
    fn term_at(&self, op: Op) -> View {
        self.log.header(op).map(EntryHeader::view).unwrap_or_default()
    }

    /// Returns the highest op from `op` down to `least` whose term is at most `term`. Entries of
    /// later terms cannot match a log that has `term` at or above `op`.
    fn skip_later_terms(&self, term: View, op: Op, least: Op) -> Op {
        let mut ops = (least.get()..=op.min(self.log.head_op()).get()).rev().map(Op::new);
        ops.find(|op| self.term_at(*op) <= term).unwrap_or(least)
    }

    fn truncate_above(&mut self, ctx: &mut Context<'_>, above: Op) {
        assert!(above >= self.commit, "term {} drops the commit at {}", self.view, self.commit);
        assert!(!matches!(self.status, Status::Primary(_)), "a leader never truncates its own log");
        self.log.truncate_above(above);
        ctx.journal.append(Record::Truncation { group: self.init.group, above });
    }

    /// Sends `message` to the other voters for which `is_wanted` holds, and arms the resend timer.
    fn ask_voters(&mut self, ctx: &mut Context<'_>, message: RaftMessage, is_wanted: impl Fn(usize) -> bool) {
        for to in self.members.others().filter(|to| self.members.is_voter(*to) && is_wanted(*to)) {
            self.send_raft(ctx, to, message.clone());
        }
        self.schedule_resend(ctx);
    }
}

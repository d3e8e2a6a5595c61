//! Linearizable reads without a log entry, using a read index (Raft thesis, 6.4).
//!
//! The primary picks an op as the index, and a quorum of voters confirms that it is still the
//! primary.
//!
//! ```text
//! any replica                     primary                          voters
//!    | RequestReadIndex(token) ---> | index := max(commit,           |
//!    |                              |   head at start of view)       |
//!    |                              | ConfirmView(round) ----------> |
//!    |                              | <-------- ViewConfirmed(round) |
//!    | <--------------- ReadIndex - | at a quorum                    |
//!    | reads once applied >= index
//! ```
//!
//! The index covers everything committed before the request. A later view that had committed more
//! would already have a quorum, so this view could not be confirmed. Both sides batch: reads that
//! arrive while a request or round is in flight share the next one.

use alloc::vec::Vec;

use super::{Replica, Status};
use crate::collections::sorted::SortedSet;
use crate::consensus::{Context, Discard, VsrMessage};
use crate::types::{Mark, Monotonic, Op, RaftMark, View, u64_of};

/// Identifies the read index request that a read waits for.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub struct ReadTicket(u64);

/// The state of a replica's own read index requests.
#[derive(Clone, Debug, Default)]
pub(super) struct ReadRequests {
    /// Number of requests so far.
    asks: u64,
    /// Random token of the request in flight, which also distinguishes it from those of earlier
    /// boots. `None` once it is answered.
    token: Option<u64>,
    /// True if a read arrived after the request in flight was sent.
    is_wanted_again: bool,
    resend: Option<Monotonic>,
    /// The number of the last answered request, and its index.
    answered: (u64, Op),
}

/// The state of a primary's view confirmation rounds.
#[derive(Clone, Debug)]
pub(super) struct ReadRounds {
    /// The head of the log when the view started. Earlier views committed nothing above it.
    began_with: Op,
    /// Number of the latest round.
    round: u64,
    /// The read index of the round in flight.
    index: Op,
    waiting: Vec<ReadRequest>,
    confirmed: SortedSet<usize>,
    /// Requests that arrived after the round started and must wait for the next one.
    late: Vec<ReadRequest>,
}

/// A read index request that the primary received.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct ReadRequest {
    from: usize,
    token: u64,
}

impl Replica {
    /// Returns true if the replica leads a durable view and has applied the entire log with which
    /// that view started.
    pub fn has_applied_the_views_log(&self) -> bool {
        let Status::Primary(primary) = &self.status else { return false };
        self.leads() && self.applied >= primary.read_rounds.began_with
    }

    /// Requests a read index that covers everything committed so far.
    pub fn start_read(&mut self, ctx: &mut Context<'_>) -> ReadTicket {
        if self.read_requests.token.is_some() {
            ctx.marks.hit(Mark::ReadsShareAnAsk);
            self.read_requests.is_wanted_again = true;
            return ReadTicket(self.read_requests.asks + 1);
        }
        self.start_read_request(ctx);
        ReadTicket(self.read_requests.asks)
    }

    /// Returns the read index for `ticket` once a quorum has confirmed it. The read may run when
    /// the state has applied that op.
    pub fn read_index(&self, ticket: ReadTicket) -> Option<Op> {
        let (ask, index) = self.read_requests.answered;
        (ticket.0 <= ask).then_some(index)
    }

    fn start_read_request(&mut self, ctx: &mut Context<'_>) {
        self.read_requests.asks += 1;
        self.read_requests.is_wanted_again = false;
        self.read_requests.token = Some(ctx.prng.next_u64());
        self.send_read_request(ctx);
    }

    fn send_read_request(&mut self, ctx: &mut Context<'_>) {
        let Some(token) = self.read_requests.token else { return };
        let span = ctx.timeouts.resend;
        self.read_requests.resend = Some(ctx.jittered(span));
        let primary = self.primary_index();
        if primary == self.members.me() {
            // This replica may not lead yet. The resend timer then retries.
            let _ = self.on_request_read_index(ctx, primary, token);
        } else {
            self.send(ctx, primary, VsrMessage::RequestReadIndex { token });
        }
    }

    /// Returns the time at which the read index request is resent.
    pub(super) fn read_deadline(&self) -> Option<Monotonic> {
        self.read_requests.resend
    }

    /// Resends an overdue read index request. The message may be lost, or the primary may have
    /// changed.
    pub(super) fn resend_read_request(&mut self, ctx: &mut Context<'_>) {
        if self.read_requests.resend.is_some_and(|at| at <= ctx.now.monotonic) {
            ctx.marks.hit(Mark::ReadAskedAgain);
            self.send_read_request(ctx);
        }
    }

    pub(super) fn on_request_read_index(
        &mut self,
        ctx: &mut Context<'_>,
        from: usize,
        token: u64,
    ) -> Result<(), Discard> {
        if !self.leads() {
            return Err(Discard::OutOfPlace);
        }
        let Status::Primary(primary) = &mut self.status else { return Err(Discard::OutOfPlace) };
        let read_rounds = &mut primary.read_rounds;
        let asked = ReadRequest { from, token };
        if read_rounds.waiting.contains(&asked) || read_rounds.late.contains(&asked) {
            // The round's messages may be lost, and the replica that triggered it may have stopped
            // retrying.
            self.send_confirm_view(ctx);
            return Ok(());
        }
        // A new request supersedes the same replica's earlier one.
        read_rounds.late.retain(|late| late.from != from);
        read_rounds.late.push(asked);
        if read_rounds.waiting.is_empty() {
            self.begin_round(ctx);
        }
        Ok(())
    }

    /// Starts a round for the requests that waited for the leader's first commit.
    pub(super) fn resume_reads(&mut self, ctx: &mut Context<'_>) {
        if matches!(&self.status, Status::Primary(primary) if primary.read_rounds.waiting.is_empty()) {
            self.begin_round(ctx);
        }
    }

    /// Returns true for a Raft leader that has not committed its no-op. It may not know the latest
    /// commit.
    fn awaits_first_commit(&self) -> bool {
        self.is_raft()
            && matches!(&self.status, Status::Primary(primary) if self.commit < primary.read_rounds.began_with)
    }

    /// Returns true if an earlier view prepared the end of this epoch. That view may have committed
    /// it, and a quorum of the next epoch need not meet the one that confirms this view.
    fn may_be_in_old_epoch(&self) -> bool {
        let membership = self.pending_membership().and_then(|op| self.log.header(op));
        membership.is_some_and(|header| header.view() < self.view)
    }

    fn begin_round(&mut self, ctx: &mut Context<'_>) {
        if self.awaits_first_commit() {
            return ctx.marks.hit_raft(RaftMark::ReadWaitsForNoop);
        }
        if self.may_be_in_old_epoch() {
            return;
        }
        let commit = self.commit;
        let me = self.members.me();
        let Status::Primary(primary) = &mut self.status else { return };
        let read_rounds = &mut primary.read_rounds;
        read_rounds.waiting = core::mem::take(&mut read_rounds.late);
        if read_rounds.waiting.is_empty() {
            return;
        }
        if commit < read_rounds.began_with {
            ctx.marks.hit(Mark::ReadWaitsForTheViewsLog);
        }
        read_rounds.round += 1;
        read_rounds.index = commit.max(read_rounds.began_with);
        read_rounds.confirmed = SortedSet::from([me]);
        self.send_confirm_view(ctx);
        self.end_round(ctx);
    }

    fn send_confirm_view(&self, ctx: &mut Context<'_>) {
        if let Status::Primary(primary) = &self.status
            && primary.read_rounds.round > 0
        {
            let message = VsrMessage::ConfirmView { view: self.view, round: primary.read_rounds.round };
            self.send_to_others(ctx, &message);
        }
    }

    pub(super) fn on_confirm_view(
        &mut self,
        ctx: &mut Context<'_>,
        from: usize,
        (view, round): (View, u64),
    ) -> Result<(), Discard> {
        self.check_from_primary(from, view)?;
        if view > self.view || self.durable.0 < view {
            // The primary's heartbeat will bring this replica into the view, and the round is
            // retried.
            return Err(Discard::OutOfPlace);
        }
        self.send(ctx, from, VsrMessage::ViewConfirmed { view, round });
        Ok(())
    }

    pub(super) fn on_view_confirmed(
        &mut self,
        ctx: &mut Context<'_>,
        from: usize,
        (view, round): (View, u64),
    ) -> Result<(), Discard> {
        self.check_led_here(view)?;
        let is_voter = self.members.is_voter(from);
        let Status::Primary(primary) = &mut self.status else { return Err(Discard::OutOfPlace) };
        if primary.read_rounds.round == round && is_voter {
            primary.read_rounds.confirmed.insert(from);
            self.end_round(ctx);
        }
        Ok(())
    }

    /// Answers the round's requests once a quorum has confirmed it, then starts the next round.
    fn end_round(&mut self, ctx: &mut Context<'_>) {
        let quorum = u64::from(self.members.quorums().replication());
        let Status::Primary(primary) = &mut self.status else { return };
        let read_rounds = &mut primary.read_rounds;
        if u64_of(read_rounds.confirmed.len()) < quorum {
            return;
        }
        let index = read_rounds.index;
        let waiting = core::mem::take(&mut read_rounds.waiting);
        if waiting.is_empty() {
            return;
        }
        for ReadRequest { from, token } in waiting {
            if from == self.members.me() {
                // No read waits for a response with an outdated token.
                let _ = self.on_read_index(ctx, token, index);
            } else {
                self.send(ctx, from, VsrMessage::ReadIndex { token, index });
            }
        }
        if let Status::Primary(primary) = &self.status
            && primary.read_rounds.waiting.is_empty()
        {
            self.begin_round(ctx);
        }
    }

    pub(super) fn on_read_index(
        &mut self,
        ctx: &mut Context<'_>,
        token: u64,
        index: Op,
    ) -> Result<(), Discard> {
        if self.read_requests.token != Some(token) {
            return Err(Discard::OutOfPlace);
        }
        self.read_requests.token = None;
        self.read_requests.resend = None;
        self.read_requests.answered = (self.read_requests.asks, index);
        if self.read_requests.is_wanted_again {
            self.start_read_request(ctx);
        }
        Ok(())
    }
}

impl ReadRounds {
    /// Returns the head of the log when the view started.
    pub(super) fn began_with(&self) -> Op {
        self.began_with
    }

    pub(super) fn new(began_with: Op) -> Self {
        Self {
            began_with,
            round: 0,
            index: Op::GENESIS,
            waiting: Vec::new(),
            confirmed: SortedSet::new(),
            late: Vec::new(),
        }
    }
}

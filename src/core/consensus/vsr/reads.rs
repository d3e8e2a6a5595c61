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

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::{Status, VsrNode};
use crate::consensus::{Discard, StepContext, VsrMessage};
use crate::types::{Mark, Monotonic, Op, View, u64_of};

/// Identifies the read index request that a read waits for.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub struct ReadTicket(u64);

/// The state of a replica's own read index requests.
#[derive(Clone, Debug, Default)]
pub(super) struct Asking {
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
pub(super) struct Confirming {
    /// The head of the log when the view started. Earlier views committed nothing above it.
    began_with: Op,
    /// Number of the latest round.
    round: u64,
    /// The read index of the round in flight.
    index: Op,
    waiting: Vec<Asked>,
    confirmed: BTreeSet<usize>,
    /// Requests that arrived after the round started and must wait for the next one.
    late: Vec<Asked>,
}

/// A read index request that the primary received.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Asked {
    from: usize,
    token: u64,
}

impl VsrNode {
    /// Returns true if the replica leads a durable view and has applied the entire log with which
    /// that view started.
    pub fn has_applied_the_views_log(&self) -> bool {
        let Status::Primary(primary) = &self.status else { return false };
        self.leads() && self.applied >= primary.confirming.began_with
    }

    /// Requests a read index that covers everything committed so far.
    pub fn ask_read_index(&mut self, turn: &mut StepContext<'_>) -> ReadTicket {
        if self.asking.token.is_some() {
            turn.marks.hit(Mark::ReadsShareAnAsk);
            self.asking.is_wanted_again = true;
            return ReadTicket(self.asking.asks + 1);
        }
        self.ask_anew(turn);
        ReadTicket(self.asking.asks)
    }

    /// Returns the read index for `ticket` once a quorum has confirmed it. The read may run when
    /// the state has applied that op.
    pub fn read_index(&self, ticket: ReadTicket) -> Option<Op> {
        let (ask, index) = self.asking.answered;
        (ticket.0 <= ask).then_some(index)
    }

    fn ask_anew(&mut self, turn: &mut StepContext<'_>) {
        self.asking.asks += 1;
        self.asking.is_wanted_again = false;
        self.asking.token = Some(turn.prng.next_u64());
        self.send_ask(turn);
    }

    fn send_ask(&mut self, turn: &mut StepContext<'_>) {
        let Some(token) = self.asking.token else { return };
        let span = turn.timeouts.resend;
        self.asking.resend = Some(turn.jittered(span));
        let primary = self.primary_of(self.view);
        if primary == self.members.me() {
            // This replica may not lead yet. The resend timer then retries.
            let _ = self.on_request_read_index(turn, primary, token);
        } else {
            self.send(turn, primary, VsrMessage::RequestReadIndex { token });
        }
    }

    /// Returns the time at which the read index request is resent.
    pub(super) fn read_deadline(&self) -> Option<Monotonic> {
        self.asking.resend
    }

    /// Resends an overdue read index request. The message may be lost, or the primary may have
    /// changed.
    pub(super) fn repeat_ask(&mut self, turn: &mut StepContext<'_>) {
        if self.asking.resend.is_some_and(|at| at <= turn.now.monotonic) {
            turn.marks.hit(Mark::ReadAskedAgain);
            self.send_ask(turn);
        }
    }

    pub(super) fn on_request_read_index(
        &mut self,
        turn: &mut StepContext<'_>,
        from: usize,
        token: u64,
    ) -> Result<(), Discard> {
        if !self.leads() {
            return Err(Discard::OutOfPlace);
        }
        let Status::Primary(primary) = &mut self.status else { return Err(Discard::OutOfPlace) };
        let (confirming, asked) = (&mut primary.confirming, Asked { from, token });
        if confirming.waiting.contains(&asked) || confirming.late.contains(&asked) {
            // The round's messages may be lost, and the replica that triggered it may have stopped
            // retrying.
            self.ask_voters(turn);
            return Ok(());
        }
        // A new request supersedes the same replica's earlier one.
        confirming.late.retain(|late| late.from != from);
        confirming.late.push(asked);
        if confirming.waiting.is_empty() {
            self.begin_round(turn);
        }
        Ok(())
    }

    fn begin_round(&mut self, turn: &mut StepContext<'_>) {
        let (commit, me) = (self.commit, self.members.me());
        let Status::Primary(primary) = &mut self.status else { return };
        let confirming = &mut primary.confirming;
        confirming.waiting = core::mem::take(&mut confirming.late);
        if confirming.waiting.is_empty() {
            return;
        }
        if commit < confirming.began_with {
            turn.marks.hit(Mark::ReadWaitsForTheViewsLog);
        }
        confirming.round += 1;
        confirming.index = commit.max(confirming.began_with);
        confirming.confirmed = BTreeSet::from([me]);
        self.ask_voters(turn);
        self.end_round(turn);
    }

    fn ask_voters(&self, turn: &mut StepContext<'_>) {
        if let Status::Primary(primary) = &self.status {
            let message = VsrMessage::ConfirmView { view: self.view, round: primary.confirming.round };
            self.send_to_others(turn, &message);
        }
    }

    pub(super) fn on_confirm_view(
        &mut self,
        turn: &mut StepContext<'_>,
        from: usize,
        (view, round): (View, u64),
    ) -> Result<(), Discard> {
        self.check_from_primary(from, view)?;
        if view > self.view || self.durable.0 < view {
            // The primary's heartbeat will bring this replica into the view, and the round is
            // retried.
            return Err(Discard::OutOfPlace);
        }
        self.send(turn, from, VsrMessage::ViewConfirmed { view, round });
        Ok(())
    }

    pub(super) fn on_view_confirmed(
        &mut self,
        turn: &mut StepContext<'_>,
        from: usize,
        (view, round): (View, u64),
    ) -> Result<(), Discard> {
        self.check_led_here(view)?;
        let is_voter = self.members.is_voter(from);
        let Status::Primary(primary) = &mut self.status else { return Err(Discard::OutOfPlace) };
        if primary.confirming.round == round && is_voter {
            primary.confirming.confirmed.insert(from);
            self.end_round(turn);
        }
        Ok(())
    }

    /// Answers the round's requests once a quorum has confirmed it, then starts the next round.
    fn end_round(&mut self, turn: &mut StepContext<'_>) {
        let quorum = u64::from(self.members.quorums().replication());
        let Status::Primary(primary) = &mut self.status else { return };
        let confirming = &mut primary.confirming;
        if u64_of(confirming.confirmed.len()) < quorum {
            return;
        }
        let (index, waiting) = (confirming.index, core::mem::take(&mut confirming.waiting));
        if waiting.is_empty() {
            return;
        }
        for Asked { from, token } in waiting {
            if from == self.members.me() {
                // No read waits for a response with an outdated token.
                let _ = self.on_read_index(turn, token, index);
            } else {
                self.send(turn, from, VsrMessage::ReadIndex { token, index });
            }
        }
        if let Status::Primary(primary) = &self.status
            && primary.confirming.waiting.is_empty()
        {
            self.begin_round(turn);
        }
    }

    pub(super) fn on_read_index(
        &mut self,
        turn: &mut StepContext<'_>,
        token: u64,
        index: Op,
    ) -> Result<(), Discard> {
        if self.asking.token != Some(token) {
            return Err(Discard::OutOfPlace);
        }
        self.asking.token = None;
        self.asking.resend = None;
        self.asking.answered = (self.asking.asks, index);
        if self.asking.is_wanted_again {
            self.ask_anew(turn);
        }
        Ok(())
    }
}

impl Confirming {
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
            confirmed: BTreeSet::new(),
            late: Vec::new(),
        }
    }
}

//! The leader's flow control for one follower.

use alloc::collections::VecDeque;

use crate::types::{Monotonic, Op};

/// The appends that are on their way to a follower.
///
/// Invariant: `sent` is at least the follower's match index.
#[derive(Clone, Debug)]
pub(super) struct Progress {
    /// The last op sent. The next append follows it.
    pub sent: Op,
    /// Time of the last probe or acknowledgement, or of the first append after a pause.
    pub waiting_since: Monotonic,
    /// The last op of each unacknowledged append, ascending.
    in_flight: VecDeque<Op>,
    /// The op at which the leader guesses that the logs agree, while that is unconfirmed.
    guess: Option<Op>,
}

impl Progress {
    /// Assumes that the follower holds the log up to `head`.
    pub(super) fn new(head: Op, now: Monotonic) -> Self {
        Self { sent: head, waiting_since: now, in_flight: VecDeque::new(), guess: None }
    }

    /// Returns true if another append fits. A guess is tested with a single one.
    pub(super) fn has_room(&self, window: usize) -> bool {
        self.in_flight.len() < if self.guess.is_some() { 1 } else { window }
    }

    pub(super) fn on_sent(&mut self, last: Op, now: Monotonic) {
        if self.in_flight.is_empty() {
            self.waiting_since = now;
        }
        self.sent = last;
        self.in_flight.push_back(last);
    }

    /// Sends no more entries until the follower has fetched those up to `to` by itself.
    pub(super) fn await_catch_up(&mut self, to: Op, now: Monotonic) {
        self.rewind(to);
        self.on_sent(to, now);
    }

    pub(super) fn on_accepted(&mut self, op: Op, now: Monotonic) {
        self.sent = self.sent.max(op);
        self.guess.take_if(|guess| *guess <= op);
        while self.in_flight.pop_front_if(|last| *last <= op).is_some() {
            self.waiting_since = now;
        }
    }

    /// Returns false for a rejection of an append that was sent before the last rewind.
    pub(super) fn expects_rejection_at(&self, prev: Op) -> bool {
        prev <= self.sent && self.guess.is_none_or(|guess| prev <= guess)
    }

    /// Returns true if entries after `op` have been sent, and no rejection has stopped them.
    pub(super) fn streams_after(&self, op: Op) -> bool {
        self.guess.is_none() && op < self.sent
    }

    pub(super) fn guesses(&self, op: Op) -> bool {
        self.guess == Some(op)
    }

    /// Notes an empty append after `sent`. It replaces the test of an earlier guess.
    pub(super) fn on_probe(&mut self, now: Monotonic) {
        self.waiting_since = now;
        self.guess = self.guess.map(|_| self.sent);
    }

    /// Guesses that the logs agree up to `op`, and continues from there.
    pub(super) fn rewind(&mut self, op: Op) {
        (self.sent, self.guess) = (op, Some(op));
        self.in_flight.clear();
    }
}

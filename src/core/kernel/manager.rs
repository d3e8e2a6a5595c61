//! Schedules attempts at side effects on the primary.
//!
//! The manager pushes most side effects to executors. Those with a `worker:QUEUE` target wait until
//! a worker claims them (`leases.rs`).
//!
//! This is soft state, discarded when the primary loses its fencing token. The replicated outbox
//! still holds every pending side effect, so the next primary retries it with the same idempotency
//! key and a higher token.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::codec;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::kernel::authority::FencingToken;
use crate::kernel::leases::{Caller, Held, LEASE_MAX, LEASE_MIN, Leases};
use crate::kernel::outbox::{Intent, Outbox};
use crate::kernel::side_effect::{
    AttemptResult, Place, Report, SIDE_EFFECT_ANSWER_BYTES_MAX, SideEffect, SideEffectId,
};
use crate::kernel::turns::{Receiver, Turns};
use crate::types::{Blob, GroupInit, Mark, Marks, Monotonic, Nanos, Op, u64_of, usize_of};

/// One attempt at a side effect, as passed to an executor.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Attempt {
    /// The idempotency key, shared by all attempts at the side effect.
    pub id: SideEffectId,
    /// The log position that identifies the side effect.
    pub place: Place,
    /// The attempt number, from 1.
    pub number: u32,
    /// The primary's fencing token. A receiver that has seen a higher one for the group rejects the
    /// attempt.
    pub token: FencingToken,
    /// The side effect to execute.
    pub side_effect: SideEffect,
}

notation_struct!("attempt" => Attempt { id, place, number, token, side_effect });

impl Attempt {
    fn next(init: &GroupInit, place: Place, intent: &Intent, token: FencingToken) -> Self {
        let number = intent.failures + 1;
        let id = SideEffectId::of(init, place);
        let side_effect = intent.side_effect.clone();
        Self { id, place, number, token, side_effect }
    }
}

/// An executor's result for an attempt.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct AttemptDone {
    /// The log position that identifies the side effect.
    pub place: Place,
    /// The attempt number.
    pub number: u32,
    /// The attempt's fencing token.
    pub token: FencingToken,
    /// The result.
    pub result: AttemptResult,
}

notation_struct!("attempt-done" => AttemptDone { place, number, token, result });

/// The primary's limits on executing side effects.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Maximum number of pushed attempts in flight.
    pub in_flight_max: u32,
    /// Timeout after which an attempt counts as failed.
    pub attempt: Nanos,
    /// Maximum size of a log entry of attempt results, in bytes.
    pub entry_bytes_max: u32,
}

impl Pace {
    /// Returns the maximum size of an executor's response whose report still fits an entry.
    fn answer_bytes_max(self) -> usize {
        let room = self.entry_bytes_max.saturating_sub(REPORT_OVERHEAD_BYTES);
        usize_of(u64::from(room)).min(SIDE_EFFECT_ANSWER_BYTES_MAX)
    }
}

/// The primary's scheduler for side effects. It tracks backoffs, attempts in flight and leases.
#[derive(Clone, Debug, Default)]
pub struct SideEffectManager {
    /// The current fencing token, or `None` if this replica may not execute side effects.
    token: Option<FencingToken>,
    /// The last op scanned. Side effects of later ops are not scheduled yet.
    seen: Op,
    /// Side effects that wait for a push attempt, ordered by the earliest start time.
    backing_off: SortedSet<(Monotonic, Place)>,
    turns: Turns,
    in_flight: SortedMap<Place, InFlight>,
    leases: Leases,
    /// Pending replies to workers that reported a result.
    replies: Vec<(Caller, Recorded)>,
    /// Results that are not in a log entry yet.
    reports: Vec<Report>,
}

/// The status of a result that a worker reported.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Recorded {
    /// The result is committed and applied.
    Yes,
    /// The status is unknown, because this node is no longer the group's primary.
    Unknown,
}

#[derive(Clone, Copy, Debug)]
struct InFlight {
    number: u32,
    receiver: Receiver,
    state: State,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum State {
    /// An executor has had the attempt since this time.
    Tried(Monotonic),
    /// The attempt has ended, but its result is not applied yet.
    Ended,
}

impl SideEffectManager {
    /// Schedules new side effects, handles timeouts, and appends the attempts that start now to
    /// `attempts`. A change of `token` resets the manager.
    pub fn attend(
        &mut self,
        (now, pace): (Monotonic, Pace),
        token: Option<FencingToken>,
        (init, outbox): (&GroupInit, &Outbox),
        attempts: &mut Vec<Attempt>,
        marks: &mut dyn Marks,
    ) {
        // Fast path: this runs after every step, and usually there is nothing to do.
        if self.token == token && outbox.is_empty() && self.is_idle() {
            return;
        }
        if self.token != token {
            if !self.in_flight.is_empty() {
                marks.hit(Mark::SideEffectsForsaken);
            }
            let mut replies = core::mem::take(&mut self.replies);
            replies.extend(self.leases.waiting().map(|caller| (caller, Recorded::Unknown)));
            *self = Self { token, replies, ..Self::default() };
        }
        let Some(token) = token else { return };
        self.scan_outbox(now, outbox);
        self.expire_attempts(now, pace.attempt, marks);
        self.leases.expire(now, &mut self.reports, marks);
        while self.has_capacity(pace)
            && let Some((at, place)) = self.backing_off.first().copied()
            && at <= now
        {
            self.backing_off.pop_first();
            if let Some(intent) = outbox.get(place) {
                self.turns.push(Receiver::of(intent.side_effect.target()), (at, place));
            }
        }
        while self.has_capacity(pace)
            && let Some((receiver, (at, place))) = self.turns.pop(|receiver| load(&self.in_flight, receiver))
        {
            assert!(at <= now, "only due side effects wait for a slot");
            let Some(intent) = outbox.get(place) else { continue };
            let attempt = Attempt::next(init, place, intent, token);
            let in_flight = InFlight { number: attempt.number, receiver, state: State::Tried(now) };
            self.in_flight.insert(place, in_flight);
            attempts.push(attempt);
        }
    }

    fn is_idle(&self) -> bool {
        self.backing_off.is_empty()
            && self.turns.is_empty()
            && self.in_flight.is_empty()
            && self.leases.is_empty()
    }

    /// Schedules the side effects that were emitted, failed or redriven since the last call.
    fn scan_outbox(&mut self, now: Monotonic, outbox: &Outbox) {
        let seen = self.seen;
        for place in outbox.above(seen) {
            self.seen = place.op;
            // A backoff from an earlier primary restarts, because the elapsed time is unknown.
            if let Some(intent) = outbox.get(place) {
                self.schedule(now, place, intent);
            }
        }
        for (at, place) in outbox.redriven_above(seen) {
            self.seen = self.seen.max(at);
            // An attempt that is still tracked here has a result by now. The code below handles it.
            if self.in_flight.contains_key(&place) || self.leases.is_leased(place) {
                continue;
            }
            if let Some(intent) = outbox.get(place) {
                self.schedule(now, place, intent);
            }
        }
        let mut recorded = Vec::new();
        let mut again = Vec::new();
        self.leases.settle(outbox, &mut recorded, &mut again);
        self.replies.extend(recorded.into_iter().map(|caller| (caller, Recorded::Yes)));
        for place in again {
            if let Some(intent) = outbox.get(place) {
                self.schedule(now, place, intent);
            }
        }
        let Self { in_flight, backing_off, .. } = self;
        in_flight.retain(|place, in_flight| match outbox.get(*place) {
            Some(intent) if intent.failures < in_flight.number => true,
            Some(intent) => {
                backing_off.insert((now.after(intent.rest), *place));
                false
            }
            None => false,
        });
    }

    /// Schedules the next attempt for the end of the intent's backoff.
    fn schedule(&mut self, now: Monotonic, place: Place, intent: &Intent) {
        let at = now.after(intent.rest);
        match intent.side_effect.queue() {
            Some(queue) => self.leases.offer(queue, at, place),
            None => {
                self.backing_off.insert((at, place));
            }
        }
    }

    /// Leases up to `most` side effects from `queue` to a worker, each for the duration `lease`.
    pub fn claim(
        &mut self,
        (now, lease): (Monotonic, Nanos),
        (queue, most): (&str, u32),
        (init, outbox): (&GroupInit, &Outbox),
    ) -> Vec<Attempt> {
        let mut attempts = Vec::new();
        let Some(token) = self.token else { return attempts };
        while u64_of(attempts.len()) < u64::from(most.min(CLAIM_MAX))
            && let Some(place) = self.leases.claim(now, queue)
        {
            let Some(intent) = outbox.get(place) else { continue };
            let attempt = Attempt::next(init, place, intent, token);
            self.leases.hold(place, attempt.number, now.after(bounded(lease)));
            attempts.push(attempt);
        }
        attempts
    }

    /// Extends a worker's lease to `lease` from now.
    ///
    /// # Errors
    /// The reason that the worker does not hold this lease.
    pub fn renew(&mut self, (now, lease): (Monotonic, Nanos), held: Held) -> Result<(), String> {
        self.check_token(held.token)?;
        self.leases.renew(held, now.after(bounded(lease)))
    }

    /// Accepts a worker's result. [`Self::take_told`] yields `caller` once the result is applied or
    /// this node stops being primary.
    ///
    /// # Errors
    /// The reason that the worker does not hold this lease.
    pub fn end(
        &mut self,
        held: Held,
        result: AttemptResult,
        caller: Caller,
        pace: Pace,
    ) -> Result<(), String> {
        self.check_token(held.token)?;
        let report = self.leases.end(held, result.bounded(pace.answer_bytes_max()), caller)?;
        self.reports.push(report);
        Ok(())
    }

    /// Returns the token from the last call to [`Self::attend`], or `None` if this replica may not
    /// execute side effects.
    pub fn token(&self) -> Option<FencingToken> {
        self.token
    }

    fn check_token(&self, token: FencingToken) -> Result<(), String> {
        match self.token {
            Some(own) if own == token => Ok(()),
            Some(own) => Err(format!("token {token} is out of force: the group is led under token {own}")),
            None => Err(format!("token {token} is out of force: this node does not lead the group")),
        }
    }

    /// Drains the pending replies to workers that reported a result.
    pub fn take_told(&mut self) -> impl Iterator<Item = (Caller, Recorded)> + use<'_> {
        self.replies.drain(..)
    }

    fn has_capacity(&self, pace: Pace) -> bool {
        u64_of(self.in_flight.len()) < u64::from(pace.in_flight_max)
    }

    fn expire_attempts(&mut self, now: Monotonic, timeout: Nanos, marks: &mut dyn Marks) {
        for (place, in_flight) in &mut self.in_flight {
            let State::Tried(since) = in_flight.state else { continue };
            if now.since(since) >= timeout {
                marks.hit(Mark::AttemptTimedOut);
                in_flight.state = State::Ended;
                let result =
                    AttemptResult::Failed { why: Blob::from(TIMED_OUT.to_vec()), rest: Nanos::default() };
                self.reports.push(Report { place: *place, attempt: in_flight.number, result });
            }
        }
    }

    /// Accepts an executor's result. Ignores one that is late or carries another token.
    pub fn ended(&mut self, done: AttemptDone, pace: Pace, marks: &mut dyn Marks) {
        let AttemptDone { place, number, token, result } = done;
        let in_flight = self.in_flight.get_mut(&place);
        let is_awaited = |in_flight: &&mut InFlight| {
            in_flight.number == number && matches!(in_flight.state, State::Tried(_))
        };
        match in_flight.filter(is_awaited) {
            Some(in_flight) if self.token == Some(token) => {
                in_flight.state = State::Ended;
                self.reports.push(Report {
                    place,
                    attempt: number,
                    result: result.bounded(pace.answer_bytes_max()),
                });
            }
            _ => marks.hit(Mark::AttemptEndedTooLate),
        }
    }

    /// Returns true if results are waiting to be written to the log.
    pub fn wants_to_report(&self) -> bool {
        !self.reports.is_empty()
    }

    /// Removes as many waiting results as fit one entry, but at least one, and returns the entry's
    /// payload.
    pub fn report(&mut self, pace: Pace) -> Bytes {
        let mut bytes = codec::encode(&Vec::<Report>::new()).len();
        let mut fits = |report: &Report| {
            bytes += codec::encode(report).len();
            bytes <= usize_of(u64::from(pace.entry_bytes_max))
        };
        let count = self.reports.iter().map_while(|report| fits(report).then_some(())).count();
        let first: Vec<Report> = self.reports.drain(..count.max(1)).collect();
        Bytes::from(codec::encode(&first))
    }

    /// Returns the time at which [`Self::attend`] must next run if no input arrives earlier.
    pub fn deadline(&self, pace: Pace) -> Option<Monotonic> {
        let tried = |in_flight: &InFlight| match in_flight.state {
            State::Tried(since) => Some(since.after(pace.attempt)),
            State::Ended => None,
        };
        let next = self.backing_off.first().map(|(at, _)| *at).filter(|_| self.has_capacity(pace));
        self.in_flight.values().filter_map(tried).chain(next).chain(self.leases.deadline()).min()
    }
}

/// Counts a receiver's attempts in flight.
fn load(in_flight: &SortedMap<Place, InFlight>, receiver: Receiver) -> usize {
    in_flight.values().filter(|attempt| attempt.receiver == receiver).count()
}

/// Clamps a lease to the allowed range.
fn bounded(lease: Nanos) -> Nanos {
    lease.clamp(LEASE_MIN, LEASE_MAX)
}

/// Maximum number of side effects granted in one claim.
const CLAIM_MAX: u32 = 16;
/// Upper bound on the size of an entry with one report, excluding the executor's response.
const REPORT_OVERHEAD_BYTES: u32 = 64;
const TIMED_OUT: &[u8] = b"no answer in time";

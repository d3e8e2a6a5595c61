//! The transactional outbox: the replicated set of a group's pending side effects (intents).
//!
//! ```text
//! emit -> intent -> attempt -> done                       -> Event::SideEffect
//!           ^         |------> refused or out of attempts -> Event::SideEffect, dead letter
//!           |---------'------> failed: backoff                                       |
//!           '------------------------- redrive by an operator -----------------------'
//! ```
//!
//! The failure count and the length of the backoff are replicated. The primary decides when a
//! backoff has elapsed, using its monotonic clock. Attempt numbers keep increasing across a
//! redrive, so a late result of an old attempt never matches a new one.
//!
//! Backoffs are not in consensus time, where a clock that jumped back an hour would delay every retry by an hour.
//!
//! No two primaries report one attempt. A result for an attempt that is not pending thus fails an assertion,
//! because the replica must have lost state.

use alloc::vec::Vec;
use core::ops::Bound;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::codec::{self, CodecError};
use crate::collections::PersistentMap;
use crate::kernel::dead::{Dead, DeadSideEffects};
use crate::kernel::side_effect::{AttemptResult, Place, Report, SideEffect, SideEffectId, SideEffectOutcome};
use crate::types::{Mark, Marks, Nanos, Op, u64_of};

/// A group's pending and dead-lettered side effects.
#[derive(Clone, Debug, Default)]
pub struct Outbox {
    intents: PersistentMap<Place, Intent>,
    /// Total size of the targets and bodies of pending side effects.
    bytes: u64,
    /// Index of the redriven intents, by the op of the redrive.
    redriven: PersistentMap<(Op, Place), SideEffectId>,
    dead: DeadSideEffects,
}

/// A pending side effect. Snapshots store this encoding.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Intent {
    /// The side effect to execute.
    pub side_effect: SideEffect,
    /// Number of failed attempts.
    pub failures: u32,
    /// Set if an operator redrove the side effect from the dead-letter queue.
    pub redriven: Option<Redriven>,
    /// Backoff between the last failure and the next attempt.
    pub rest: Nanos,
}

/// The record of a redrive.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Redriven {
    /// The op of the redrive.
    pub at: Op,
    /// The side effect's idempotency key.
    pub id: SideEffectId,
    /// Number of attempts before the redrive. They no longer count towards the limit.
    pub forgiven: u32,
}

impl Intent {
    /// Returns the number of failures that count towards the limit once `attempt` has failed.
    fn failures_after(&self, attempt: u32) -> u32 {
        attempt - self.redriven.map_or(0, |redriven| redriven.forgiven)
    }
}

impl Outbox {
    /// Returns the number of pending side effects.
    pub fn len(&self) -> usize {
        self.intents.len()
    }

    /// Returns the op that emitted the oldest pending side effect.
    pub fn oldest(&self) -> Option<Op> {
        self.intents.first().map(|(place, _)| place.op)
    }

    /// Returns the total size of the pending side effects' targets and bodies, in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns true if the pending side effects have reached either limit.
    pub fn is_full(&self, count: u32, bytes: u32) -> bool {
        u64_of(self.len()) >= u64::from(count) || self.bytes >= u64::from(bytes)
    }

    /// Returns true if no side effect is pending.
    pub fn is_empty(&self) -> bool {
        self.intents.is_empty()
    }

    /// Returns the side effect emitted at `place`, if it is still pending.
    pub fn get(&self, place: Place) -> Option<&Intent> {
        self.intents.get(&place)
    }

    /// Returns the positions of the pending side effects emitted after `op`.
    pub fn above(&self, op: Op) -> impl Iterator<Item = Place> {
        self.intents.range(Bound::Included(&Place { op: op.next(), index: 0 })).map(|(place, _)| *place)
    }

    /// Returns the pending side effects redriven after `op`, each with the op of its redrive.
    pub fn redriven_above(&self, op: Op) -> impl Iterator<Item = (Op, Place)> {
        let from = (op.next(), Place { op: Op::GENESIS, index: 0 });
        self.redriven.range(Bound::Included(&from)).map(|(at, _)| *at)
    }

    /// Returns the dead-letter queue.
    pub fn dead(&self) -> &DeadSideEffects {
        &self.dead
    }

    /// Returns true if the side effect was redriven and is still pending.
    pub fn is_redriven(&self, id: SideEffectId) -> bool {
        self.redriven.values().any(|redriven| *redriven == id)
    }

    /// Returns the number of side effects that `op` has emitted so far. All are still pending,
    /// because only a later op can end them.
    pub(in crate::kernel) fn emitted_at(&self, op: Op) -> u32 {
        let last = self.intents.last().filter(|(place, _)| place.op == op);
        last.map_or(0, |(place, _)| place.index + 1)
    }

    /// Adds a newly emitted side effect.
    pub(in crate::kernel) fn put(&mut self, place: Place, side_effect: SideEffect) {
        self.insert(place, Intent { side_effect, failures: 0, redriven: None, rest: Nanos::default() });
    }

    /// Makes a dead letter pending again at op `at`. Returns false if no dead letter has this id.
    pub(in crate::kernel) fn redrive(&mut self, at: Op, id: SideEffectId) -> bool {
        let Some(Dead { place, side_effect, attempts, .. }) = self.dead.take(id) else { return false };
        let redriven = Some(Redriven { at, id, forgiven: attempts });
        self.insert(place, Intent { side_effect, failures: attempts, redriven, rest: Nanos::default() });
        true
    }

    /// Deletes a dead letter. Returns false if no dead letter has this id.
    pub(in crate::kernel) fn discard(&mut self, id: SideEffectId) -> bool {
        self.dead.take(id).is_some()
    }

    fn insert(&mut self, place: Place, intent: Intent) {
        self.bytes += intent.side_effect.bytes();
        if let Some(Redriven { at, id, .. }) = intent.redriven {
            self.redriven.insert((at, place), id);
        }
        self.intents.insert(place, intent);
    }

    /// Applies the result of an attempt at side effect `id`, logged at `op`. Returns the outcome
    /// for the application if the result is final.
    ///
    /// # Panics
    /// If the report is not for the next attempt at a pending side effect. A reporting primary
    /// holds a fencing token, so it has applied all reports of earlier primaries.
    pub(in crate::kernel) fn settle(
        &mut self,
        (op, id): (Op, SideEffectId),
        report: Report,
        marks: &mut dyn Marks,
    ) -> Option<SideEffectOutcome> {
        let Report { place, attempt, result } = report;
        let Some(intent) = self.intents.get_mut(&place).filter(|intent| attempt == intent.failures + 1)
        else {
            panic!(
                "{place} has not failed {} times, and attempt {attempt} is said to have ended",
                attempt - 1
            );
        };
        let retry = intent.side_effect.retry();
        let counted = intent.failures_after(attempt);
        let outcome = match result {
            AttemptResult::Done(answer) => SideEffectOutcome::Done(answer),
            AttemptResult::Refused(why) => {
                marks.hit(Mark::SideEffectRefused);
                SideEffectOutcome::GivenUp { attempts: attempt, why }
            }
            AttemptResult::Failed { why, .. } if counted >= retry.attempts_max => {
                marks.hit(Mark::SideEffectGivenUp);
                SideEffectOutcome::GivenUp { attempts: attempt, why }
            }
            AttemptResult::Failed { rest, .. } => {
                marks.hit(Mark::SideEffectRests);
                (intent.failures, intent.rest) = (attempt, retry.rest(counted).max(rest));
                return None;
            }
        };
        self.end(op, place, id, &outcome, marks);
        Some(outcome)
    }

    fn end(
        &mut self,
        op: Op,
        place: Place,
        id: SideEffectId,
        outcome: &SideEffectOutcome,
        marks: &mut dyn Marks,
    ) {
        let Some(Intent { side_effect, redriven, .. }) = self.intents.remove(&place) else { return };
        self.bytes -= side_effect.bytes();
        if let Some(Redriven { at, .. }) = redriven {
            self.redriven.remove(&(at, place));
        }
        match outcome {
            SideEffectOutcome::Done(_) if redriven.is_some() => marks.hit(Mark::RedrivenDone),
            SideEffectOutcome::Done(_) => {}
            SideEffectOutcome::GivenUp { attempts, why } => {
                let attempts = *attempts;
                let why = why.clone();
                self.dead.put(Dead { id, place, since: op, side_effect, attempts, why }, marks);
            }
        }
    }

    /// Encodes the intents that follow `after` for a snapshot, in log order.
    pub(in crate::kernel) fn saved(&self, after: Option<Place>) -> impl Iterator<Item = (Place, Vec<u8>)> {
        let from = after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let saved = |place: &Place, intent: &Intent| codec::encode(&(*place, intent.clone()));
        self.intents.range(from).map(move |(place, intent)| (*place, saved(place, intent)))
    }

    pub(in crate::kernel) fn dead_mut(&mut self) -> &mut DeadSideEffects {
        &mut self.dead
    }

    /// Adds an intent from a snapshot.
    pub(in crate::kernel) fn restore(&mut self, saved: &[u8]) -> Result<(), CodecError> {
        let (place, intent) = codec::decode(saved)?;
        self.insert(place, intent);
        Ok(())
    }
}

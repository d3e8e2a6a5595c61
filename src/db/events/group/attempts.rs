//! The history of delivery attempts, which schema 2 records.
//!
//! Invariants:
//! * A delivery keeps its last [`ATTEMPTS_KEPT`] attempts, until its event leaves the backlog.
//! * A delivery is in at most one of the two maps. Most succeed at once, and need no allocation.
//! * Nothing is decided by the history.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::Group;
use crate::events::api::trail::{AttemptOutcome, DeliveryAttempt};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::NumberRun;
use chronon_core::types::Timestamp;

/// The history of a delivery whose only attempt succeeded.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Success {
    number: u32,
    at: Timestamp,
    status: Option<u16>,
}

impl Group {
    /// Returns the last `count` attempts of a delivery, oldest first.
    pub(in crate::events) fn attempts(&self, seq: u64, count: usize) -> Vec<DeliveryAttempt> {
        match self.histories.get(&seq) {
            Some(all) => all.iter().skip(all.len().saturating_sub(count)).cloned().collect(),
            None => self.successes.get(&seq).map(|success| success.attempt()).into_iter().collect(),
        }
    }

    /// Adds an attempt to the history of a delivery. Does nothing under schema 1.
    pub(in crate::events) fn note_attempt(
        &mut self,
        seq: u64,
        (number, outcome): (u32, AttemptOutcome),
        reason: &str,
        at: Timestamp,
    ) {
        if !self.records_attempts {
            return;
        }
        if outcome == AttemptOutcome::Succeeded
            && !self.histories.contains_key(&seq)
            && !self.successes.contains_key(&seq)
        {
            self.successes.insert(seq, Success { number, at, status: None });
            return;
        }
        let reason = reason.get(..reason.floor_char_boundary(ATTEMPT_REASON_BYTES_MAX)).unwrap_or_default();
        let attempt = DeliveryAttempt { number, at, outcome, status: None, reason: reason.to_string() };
        if let Some(history) = self.histories.get_mut(&seq) {
            if history.len() >= ATTEMPTS_KEPT {
                history.remove(0);
            }
            history.push(attempt);
        } else {
            let earlier = self.successes.remove(&seq).map(Success::attempt);
            self.histories.insert(seq, earlier.into_iter().chain([attempt]).collect());
        }
    }

    /// Adds the same successful attempt to each event of a run.
    pub(super) fn note_successes(&mut self, seqs: NumberRun, number: u32, at: Timestamp) {
        let has_history =
            self.histories.ceiling(&seqs.first()).is_some_and(|(seq, _)| seqs.numbers().contains(seq));
        if self.records_attempts
            && (has_history || !self.successes.insert_run(seqs, Success { number, at, status: None }))
        {
            seqs.numbers()
                .for_each(|seq| self.note_attempt(seq, (number, AttemptOutcome::Succeeded), "", at));
        }
    }

    /// Sets the HTTP status of the attempt that was added last.
    pub(in crate::events) fn note_status(&mut self, seq: u64, status: u16) {
        if let Some(last) = self.histories.get_mut(&seq).and_then(|history| history.last_mut()) {
            last.status = Some(status);
        } else if let Some(success) = self.successes.get(&seq) {
            self.successes.insert(seq, Success { status: Some(status), ..*success });
        }
    }
}

impl Success {
    fn attempt(self) -> DeliveryAttempt {
        let Self { number, at, status } = self;
        DeliveryAttempt { number, at, outcome: AttemptOutcome::Succeeded, status, reason: String::new() }
    }
}

/// The number of attempts that a delivery keeps.
pub const ATTEMPTS_KEPT: usize = 10;
/// The length to which the reason of an attempt is cut, in bytes.
pub const ATTEMPT_REASON_BYTES_MAX: usize = 160;

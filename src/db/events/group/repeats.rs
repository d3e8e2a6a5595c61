//! The queue of events that have failed more than once, which schema 3 keeps.
//!
//! Other retries go before new events. Each event has only one of those, so they delay new events by a
//! bounded amount. Events that fail again and again could take every credit for ever.
//!
//! Invariants:
//! * Repeats are granted in the order in which their backoffs ended.
//! * While a new event can be granted, no two repeats are granted in a row.
//! * A member that has missed a deadline gets no repeat while another with credits has not.

use chronon_core::collections::PersistentMap;
use chronon_core::types::Timestamp;

/// The end of a repeat's backoff in nanoseconds, and its sequence number.
pub(super) type RepeatKey = (u64, u64);

/// The repeats whose backoffs have ended.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Repeats {
    /// The attempts so far of each repeat, in grant order.
    queue: PersistentMap<RepeatKey, u32>,
    /// The end of each repeat's backoff, by sequence number.
    backoff_ends: PersistentMap<u64, u64>,
    /// True from the grant of a repeat until the grant of a first attempt.
    pub(super) yields: bool,
}

impl Repeats {
    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn contains(&self, seq: u64) -> bool {
        self.backoff_ends.contains_key(&seq)
    }

    /// Returns the end of a repeat's backoff, and its attempts so far.
    pub(super) fn get(&self, seq: u64) -> Option<(Timestamp, u32)> {
        let backoff_end = *self.backoff_ends.get(&seq)?;
        Some((Timestamp::from_nanos(backoff_end), *self.queue.get(&(backoff_end, seq))?))
    }

    pub(super) fn queue(&self) -> &PersistentMap<RepeatKey, u32> {
        &self.queue
    }

    pub(super) fn push(&mut self, seq: u64, attempts: u32, backoff_end: Timestamp) {
        let replaced = self.backoff_ends.insert(seq, backoff_end.as_nanos());
        assert!(replaced.is_none(), "event {seq} waits for one retry");
        self.queue.insert((backoff_end.as_nanos(), seq), attempts);
    }

    /// Takes the repeat that has waited longest. Returns its sequence number and its attempts so far.
    pub(super) fn pop(&mut self) -> Option<(u64, u32)> {
        let ((_, seq), attempts) = self.queue.pop_first()?;
        self.backoff_ends.remove(&seq);
        Some((seq, attempts))
    }

    /// Removes an event. Returns its attempts so far.
    pub(super) fn remove(&mut self, seq: u64) -> Option<u32> {
        let backoff_end = self.backoff_ends.remove(&seq)?;
        self.queue.remove(&(backoff_end, seq))
    }
}

/// The number of failed attempts from which an event is a repeat.
pub(super) const REPEAT_ATTEMPTS: u32 = 2;

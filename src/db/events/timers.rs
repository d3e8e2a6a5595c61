//! A standalone timer store, for benchmarking the schedule without a partition.

use crate::events::api::values::Stored;
use crate::events::ids::PREFETCH_MAX;
use crate::events::name::NameTag;
use crate::events::schedule::{Record, Schedule, Slot};
use chronon_core::types::{Op, Timestamp};

/// A set of timers. Each takes the same memory as a scheduled event, without its message id.
#[derive(Clone, Debug, Default)]
pub struct Timers(Schedule);

impl Timers {
    /// Returns the number of pending timers.
    pub fn pending(&self) -> u64 {
        self.0.len()
    }

    /// Sets a timer. `due_ms` is in milliseconds since the Unix epoch and must be positive.
    pub fn set(&mut self, due_ms: i64, offset: u64) {
        let stored = Stored { op: Op::new(offset), index: 0, item: 0 };
        let record = Record { offset, due_ms, stored, name: NameTag::default(), key: offset, bytes: 0 };
        let due = self.0.accept(record, Timestamp::default());
        assert!(due.is_none(), "due_ms must be positive, but is {due_ms}");
    }

    /// Sets timers from `(due_ms, offset)` pairs, with the prefetching that a batch publish uses.
    pub fn set_all(&mut self, timers: &[(i64, u64)]) {
        for some in timers.chunks(PREFETCH_MAX) {
            self.0.prefetch(some.iter().map(|&(due_ms, offset)| Slot { due_ms, offset }));
            some.iter().for_each(|&(due_ms, offset)| self.set(due_ms, offset));
        }
    }

    /// Cancels a timer. Returns false if there is none.
    pub fn cancel(&mut self, due_ms: i64, offset: u64) -> bool {
        self.0.remove(Slot { due_ms, offset }).is_some()
    }

    /// Removes the earliest timer if it is due, and returns its offset.
    pub fn expire(&mut self, now: Timestamp) -> Option<u64> {
        self.0.take_due(now).map(|due| due.record().offset)
    }
}

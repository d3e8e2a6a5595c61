//! Reference counts for the log entries that hold a partition's payloads. The archive retains the
//! log from the oldest referenced entry on.
//!
//! ```text
//! log      |....|..x.|....|x.x.|xxxx|    x: an entry with a scheduled or retained event
//! spans            1         2    4      references to each span of 8 ops
//!               ^ the archive retains everything from here on
//! ```

use crate::collections::PersistentMap;
use crate::types::Op;

/// The number of references to each span of the log.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct References(PersistentMap<u64, u64>);

impl References {
    pub(in crate::events) fn add(&mut self, op: Op) {
        let span = op.get() / SPAN_OPS;
        match self.0.get_mut(&span) {
            Some(count) => *count += 1,
            None => {
                self.0.insert(span, 1);
            }
        }
    }

    /// Removes a reference.
    ///
    /// # Panics
    /// If the span has none, which means that an event was removed twice.
    pub(in crate::events) fn remove(&mut self, op: Op) {
        let span = op.get() / SPAN_OPS;
        match self.0.get_mut(&span) {
            Some(1) => {
                self.0.remove(&span);
            }
            Some(count) => *count -= 1,
            None => panic!("op {op} has no reference to remove"),
        }
    }

    /// Returns an op below which nothing is referenced.
    pub(in crate::events) fn first(&self) -> Option<Op> {
        self.0.first().map(|(span, _)| Op::new(span * SPAN_OPS))
    }
}

/// Ops of a span. A longer span saves memory, but keeps more unreferenced entries on disk, and an
/// entry may hold megabytes.
const SPAN_OPS: u64 = 8;

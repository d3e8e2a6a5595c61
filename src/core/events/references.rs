//! Which part of the log a partition refers to: payloads lie there, and stay in the archive for as long.
//!
//! ```text
//! log      |....|..x.|....|x.x.|xxxx|      x: an entry with an event that waits, is ready or is kept
//! spans         1         2    4           how many events refer to each span of 8 ops
//!               ^ the archive keeps everything from here on
//! ```

use crate::collections::PersistentMap;
use crate::types::Op;

/// How many events refer to each span of the log.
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

    /// # Panics
    /// When nothing refers to it: an event has ended twice.
    pub(in crate::events) fn remove(&mut self, op: Op) {
        let span = op.get() / SPAN_OPS;
        match self.0.get_mut(&span) {
            Some(1) => {
                self.0.remove(&span);
            }
            Some(count) => *count -= 1,
            None => panic!("nothing refers to op {op}, and it is let go"),
        }
    }

    /// Nothing below this op is referred to.
    pub(in crate::events) fn first(&self) -> Option<Op> {
        self.0.first().map(|(span, _)| Op::new(span * SPAN_OPS))
    }
}

/// Ops of a span. A longer span saves memory, but keeps more unreferenced entries on disk, and an
/// entry may hold megabytes.
const SPAN_OPS: u64 = 8;

//! Reference counts for the log entries that hold a partition's payloads. The archive retains the
//! log from the oldest referenced entry on.
//!
//! ```text
//! log      |....|..x.|....|x.x.|xxxx|    x: an entry with a scheduled or retained event
//! spans            1         2    4      references to each span of 8 ops
//!               ^ the archive retains everything from here on
//! ```

use core::ops::Bound;

use crate::events::api::view::Payloads;
use chronon_core::collections::PersistentMap;
use chronon_core::types::Op;

/// The number of references to each span of the log.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct References(PersistentMap<u64, u64>);

/// The references of the events on disk. They cannot be derived from the rows in memory, so snapshots have them.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct ColdReferences(PersistentMap<u64, Payloads>);

impl ColdReferences {
    pub(in crate::events) fn add(&mut self, op: Op, bytes: u32) {
        let span = op.get() / SPAN_OPS;
        let before = self.0.get(&span).copied().unwrap_or_default();
        self.0.insert(span, Payloads { events: before.events + 1, bytes: before.bytes + u64::from(bytes) });
    }

    pub(in crate::events) fn remove(&mut self, op: Op, bytes: u32) {
        let span = op.get() / SPAN_OPS;
        let payloads = self.0.get_mut(&span).expect("an event on disk has a reference");
        payloads.events -= 1;
        payloads.bytes -= u64::from(bytes);
        if payloads.events == 0 {
            self.0.remove(&span);
        }
    }

    /// Returns an op below which nothing is referenced.
    pub(in crate::events) fn first(&self) -> Option<Op> {
        self.0.first().map(|(span, _)| Op::new(span * SPAN_OPS))
    }

    pub(in crate::events) fn first_from(&self, from: Op) -> Option<Op> {
        first_from(&self.0, from)
    }

    /// Returns the op after each span that begins at `from` or later, and the payloads in it.
    pub(in crate::events) fn spans_from(&self, from: Op) -> impl Iterator<Item = (Op, Payloads)> {
        self.0
            .range(Bound::Included(&from.get().div_ceil(SPAN_OPS)))
            .map(|(span, payloads)| (Op::new((span + 1) * SPAN_OPS), *payloads))
    }

    pub(in crate::events) fn saved(&self, after: Option<u64>) -> impl Iterator<Item = (u64, Payloads)> {
        let from = after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        self.0.range(from).map(|(span, payloads)| (*span, *payloads))
    }

    pub(in crate::events) fn restore(&mut self, span: u64, payloads: Payloads) {
        self.0.insert(span, payloads);
    }
}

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

    pub(in crate::events) fn first_from(&self, from: Op) -> Option<Op> {
        first_from(&self.0, from)
    }
}

/// Returns the op after the span of this one.
pub(in crate::events) fn span_end(op: Op) -> Op {
    Op::new((op.get() / SPAN_OPS + 1) * SPAN_OPS)
}

/// Returns the first op from `from` on that may be referenced.
fn first_from<V: Clone>(spans: &PersistentMap<u64, V>, from: Op) -> Option<Op> {
    let (span, _) = spans.range(Bound::Included(&(from.get() / SPAN_OPS))).next()?;
    Some(Op::new(span * SPAN_OPS).max(from))
}

/// Ops of a span. A longer span saves memory, but keeps more unreferenced entries on disk, and an
/// entry may hold megabytes.
const SPAN_OPS: u64 = 8;

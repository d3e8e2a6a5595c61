//! Groups unanswered (lost) operations into kinds, and computes how long their effects can matter.
//!
//! Two equal lost operations are interchangeable once both have been invoked. The search therefore
//! counts how many of a kind took effect, and never tracks which.

use std::collections::BTreeMap;

use crate::checker::model::{Model, Timed, Wants};

/// One event that the search processes.
#[derive(Clone, Copy, Debug)]
pub struct Event {
    at: u64,
    /// The type of the event.
    pub kind: EventKind,
    /// The index of the operation.
    pub operation: usize,
}

/// The type of an event. At equal positions, events sort in this order, so responses precede
/// invocations.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub enum EventKind {
    /// The operation returned.
    Returned,
    /// No operation can depend on this lost operation, or on another of its kind, any more.
    Forgotten,
    /// The operation was invoked and will return.
    Invoked,
    /// The operation was invoked and will never return.
    Lost,
}

/// Returns the events in order. Lost operations that nothing can depend on are omitted.
pub fn events<M: Model>(model: &M, operations: &[Timed<M::Op>], uses: &LastUses) -> Vec<Event> {
    let mut events = Vec::with_capacity(2 * operations.len());
    for (operation, timed) in operations.iter().enumerate() {
        let at = timed.invoked;
        match timed.returned {
            Some(end) => {
                events.push(Event { at, kind: EventKind::Invoked, operation });
                events.push(Event { at: end, kind: EventKind::Returned, operation });
            }
            None if uses.want(model, timed) => {
                let end = uses.of(model, &timed.op);
                events.push(Event { at, kind: EventKind::Lost, operation });
                events.push(Event { at: end, kind: EventKind::Forgotten, operation });
            }
            None => {}
        }
    }
    events.sort_by_key(|event| (event.at, event.kind, event.operation));
    events
}

/// For each effect, the last response of an operation that may depend on it.
#[derive(Debug)]
pub struct LastUses {
    of_value: BTreeMap<u32, u64>,
    of_anything: u64,
    of_any_value: u64,
}

impl LastUses {
    /// Computes the table for `operations`.
    pub fn new<M: Model>(model: &M, operations: &[Timed<M::Op>]) -> Self {
        let mut uses = Self { of_value: BTreeMap::new(), of_anything: 0, of_any_value: 0 };
        for timed in operations {
            // An unanswered operation may observe the state at any later time.
            let end = timed.returned.unwrap_or(u64::MAX);
            match model.wants(&timed.op) {
                Wants::Nothing => {}
                Wants::Anything => uses.of_anything = uses.of_anything.max(end),
                Wants::Value(value) => {
                    uses.of_any_value = uses.of_any_value.max(end);
                    let last = uses.of_value.entry(value).or_default();
                    *last = end.max(*last);
                }
            }
        }
        uses
    }

    /// Returns the last response of an operation that may depend on `op`, or 0 if there is none.
    /// Equal operations give equal results.
    pub fn of<M: Model>(&self, model: &M, op: &M::Op) -> u64 {
        let of_value = match model.leaves(op) {
            Some(value) => self.of_value.get(&value).copied().unwrap_or(0),
            None => self.of_any_value,
        };
        of_value.max(self.of_anything)
    }

    /// Returns true if some operation may depend on the effect of the unanswered operation `lost`.
    pub fn want<M: Model>(&self, model: &M, lost: &Timed<M::Op>) -> bool {
        !model.is_pure(&lost.op) && self.of(model, &lost.op) > lost.invoked
    }
}

/// The distinct unanswered operations, numbered in order of appearance.
#[derive(Debug)]
pub struct Kinds<'a, O> {
    by_op: BTreeMap<&'a O, u32>,
    all: Vec<&'a O>,
}

impl<'a, O: Ord> Kinds<'a, O> {
    /// Collects the kinds in `operations`.
    pub fn new(operations: &'a [Timed<O>]) -> Self {
        let mut by_op = BTreeMap::new();
        let mut all = Vec::new();
        for timed in operations.iter().filter(|timed| timed.returned.is_none()) {
            by_op.entry(&timed.op).or_insert_with(|| {
                all.push(&timed.op);
                all.len() as u32 - 1
            });
        }
        Self { by_op, all }
    }

    /// Returns the number of kinds.
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Returns the kind of `op`, if it has one.
    pub fn of(&self, op: &O) -> Option<u32> {
        self.by_op.get(op).copied()
    }

    /// Returns the operation that all members of `kind` perform.
    pub fn op(&self, kind: u32) -> &'a O {
        self.all[kind as usize]
    }
}

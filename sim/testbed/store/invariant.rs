//! The invariants that every store must keep.

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Invariant {
    pub(super) name: &'static str,
    pub(super) promise: &'static str,
}

pub(super) const OPENS: Invariant = Invariant { name: "Opens", promise: "the store opens after any fault" };
pub(super) const DURABLE: Invariant =
    Invariant { name: "Durable", promise: "every acknowledged transaction survives" };
pub(super) const ATOMIC: Invariant =
    Invariant { name: "Atomic", promise: "the store holds the result of whole transactions, in their order" };
pub(super) const INTACT: Invariant =
    Invariant { name: "Intact", promise: "every value is one that a transaction wrote to its key" };
pub(super) const CURRENT: Invariant =
    Invariant { name: "Current", promise: "an open store returns its latest values" };
pub(super) const WORKS: Invariant =
    Invariant { name: "Works", promise: "an operation fails only after an injected error" };
pub(super) const HANDLES_ERRORS: Invariant =
    Invariant { name: "HandlesErrors", promise: "an I/O error causes no panic" };

pub(super) const NAMES: [&str; 7] =
    [OPENS.name, DURABLE.name, ATOMIC.name, INTACT.name, CURRENT.name, WORKS.name, HANDLES_ERRORS.name];

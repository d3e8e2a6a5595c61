//! One anomaly, with the operations and the dependency cycles that show it.

use std::fmt;

/// A behaviour that the workload forbids.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Anomaly {
    /// The class of the anomaly.
    pub kind: AnomalyKind,
    /// One sentence about this occurrence. `T1` is the first operation of the history.
    pub summary: String,
    /// The operations involved, as ascending indexes into the history's operations.
    pub operations: Vec<usize>,
    /// The dependency cycle, if there is one. A [`AnomalyKind::WriteConflict`] has one for each case.
    pub cycles: Vec<Vec<Edge>>,
}

/// A class of anomalies. The names of transactional anomalies follow Adya and Elle.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
#[non_exhaustive]
pub enum AnomalyKind {
    /// A read has an element that no client wrote.
    UnwrittenElement,
    /// A list has an element twice.
    DuplicateElements,
    /// Of two reads of a list, neither is a prefix of the other.
    IncompatibleOrder,
    /// A list has an append of a transaction, but that transaction's previous append is not before it.
    AppendOrder,
    /// A transaction read an element that it appended only later.
    FutureRead,
    /// A read contradicts the earlier reads or appends of its own transaction.
    Internal,
    /// A cycle of write-write dependencies.
    G0,
    /// A read has an element from a failed transaction.
    G1a,
    /// A read saw an intermediate state of another transaction.
    G1b,
    /// A cycle of write-write and write-read dependencies.
    G1c,
    /// Two transactions read the same list, and both appended to it.
    LostUpdate,
    /// A cycle with one read-write dependency.
    GSingle,
    /// A cycle with several read-write dependencies, of which no two are adjacent.
    GNonadjacent,
    /// Every order of the appends that nobody read gives a cycle that snapshot isolation forbids.
    WriteConflict,
    /// A cycle with adjacent read-write dependencies, such as write skew.
    G2Item,
    /// A final read of a set lacks an acknowledged element.
    Lost,
    /// A read of a counter is below or above every possible sum.
    OutOfBounds,
    /// Two operations got the same id.
    DuplicateId,
}

/// A reason why one transaction must precede another.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Edge {
    /// The earlier transaction, as an index into the history's operations.
    pub from: usize,
    /// The later transaction.
    pub to: usize,
    /// The kind of the edge.
    pub dependency: Dependency,
    /// One sentence with the facts of the history that imply the edge.
    pub explanation: String,
}

/// The kind of an [`Edge`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Dependency {
    /// The later transaction appended after the earlier one.
    WriteWrite,
    /// The later transaction read an append of the earlier one.
    WriteRead,
    /// The earlier transaction did not see an append of the later one.
    ReadWrite,
    /// One process ran both, in this order.
    Process,
    /// The earlier transaction completed before the later one began.
    RealTime,
}

impl Anomaly {
    /// Returns the kind's name, with Elle's suffix if the cycle needs an order in time:
    /// `G-single-realtime`.
    pub fn name(&self) -> String {
        let is_used = |order: &Dependency| self.cycles.iter().flatten().any(|edge| edge.dependency == *order);
        match [Dependency::RealTime, Dependency::Process].into_iter().find(is_used) {
            Some(order) => format!("{}-{order}", self.kind),
            None => self.kind.to_string(),
        }
    }
}

impl fmt::Display for AnomalyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::UnwrittenElement => "unwritten-element",
            Self::DuplicateElements => "duplicate-elements",
            Self::IncompatibleOrder => "incompatible-order",
            Self::AppendOrder => "append-order",
            Self::FutureRead => "future-read",
            Self::Internal => "internal",
            Self::G0 => "G0",
            Self::G1a => "G1a",
            Self::G1b => "G1b",
            Self::G1c => "G1c",
            Self::LostUpdate => "lost-update",
            Self::GSingle => "G-single",
            Self::GNonadjacent => "G-nonadjacent",
            Self::WriteConflict => "write-conflict",
            Self::G2Item => "G2-item",
            Self::Lost => "lost",
            Self::OutOfBounds => "out-of-bounds",
            Self::DuplicateId => "duplicate-id",
        })
    }
}

impl fmt::Display for Dependency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::WriteWrite => "ww",
            Self::WriteRead => "wr",
            Self::ReadWrite => "rw",
            Self::Process => "process",
            Self::RealTime => "realtime",
        })
    }
}

/// Returns the name under which explanations refer to the operation at `index`.
pub(crate) fn transaction_name(index: usize) -> String {
    format!("T{}", index + 1)
}

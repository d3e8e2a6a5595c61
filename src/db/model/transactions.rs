//! The limit on transactions, which the coordinator enforces and the partitions rely on.

/// Transactions that have begun and are not complete.
pub(crate) const UNFINISHED_MAX: usize = 10_000;

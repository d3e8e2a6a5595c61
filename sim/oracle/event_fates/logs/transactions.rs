//! The transactions that one consensus group takes part in.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_db::events::LogId;

#[derive(Clone, Debug, Default)]
pub(super) struct Transactions {
    /// Every transaction below this number is complete.
    floor: u64,
    resolved: SortedSet<u64>,
    open: SortedMap<u64, Transaction>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Transaction {
    /// The topics in which it has tried to stage work.
    pub logs: Vec<LogId>,
    pub is_sealed: bool,
    pub has_refusal: bool,
}

impl Transactions {
    /// Returns a transaction, which begins here if it is new, or `None` if it is resolved.
    pub(super) fn join(&mut self, number: u64) -> Option<&mut Transaction> {
        let is_over = number < self.floor || self.resolved.contains(&number);
        (!is_over).then(|| self.open.entry(number).or_default())
    }

    /// Records that a transaction tries to stage work in these topics. Returns false if it may not.
    pub(super) fn enrol<'a>(&mut self, number: u64, logs: impl IntoIterator<Item = &'a LogId>) -> bool {
        let Some(transaction) = self.join(number).filter(|known| !known.is_sealed) else { return false };
        for log in logs {
            if !transaction.logs.contains(log) {
                transaction.logs.push(log.clone());
            }
        }
        true
    }

    /// Ends a transaction. Returns the topics that may hold its work.
    pub(super) fn resolve(&mut self, number: u64) -> Vec<LogId> {
        self.resolved.insert(number);
        self.open.remove(&number).unwrap_or_default().logs
    }

    pub(super) fn raise_floor(&mut self, floor: u64) {
        self.floor = self.floor.max(floor);
        self.resolved = self.resolved.split_off(&self.floor);
    }
}

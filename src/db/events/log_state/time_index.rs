//! A sparse index of timestamps, which may rise and fall along the ready sequence.

use core::ops::Bound;

use chronon_core::collections::PersistentMap;

/// An upper bound on the timestamps in each page of sequence numbers.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct TimeIndex {
    earlier: PersistentMap<u64, i64>,
    /// The last page, which every event updates.
    last: Option<(u64, i64)>,
}

impl TimeIndex {
    /// Records the timestamp of the newest event.
    pub(in crate::events) fn note(&mut self, seq: u64, timestamp: i64) {
        self.note_page(seq / PAGE, timestamp);
    }

    pub(super) fn note_page(&mut self, page: u64, timestamp: i64) {
        if let Some((_, max)) = self.last.as_mut().filter(|(last, _)| *last == page) {
            *max = timestamp.max(*max);
        } else if let Some((page, max)) = self.last.replace((page, timestamp)) {
            self.earlier.insert(page, max);
        }
    }

    /// Drops the page of a removed event if it is empty. `next` finds the first event from a number on.
    pub(in crate::events) fn prune(&mut self, seq: u64, next: impl FnOnce(u64) -> Option<u64>) {
        let page = seq / PAGE;
        if next(page * PAGE).is_none_or(|next| next / PAGE != page) {
            self.earlier.remove(&page);
        }
    }

    /// Returns the first sequence number from `from` on that may have `timestamp` or a later one.
    pub(in crate::events) fn first_since(&self, from: u64, timestamp: i64) -> Option<u64> {
        self.pages(from / PAGE).find(|(_, max)| *max >= timestamp).map(|(page, _)| from.max(page * PAGE))
    }

    pub(in crate::events) fn pages(&self, from: u64) -> impl Iterator<Item = (u64, i64)> {
        let earlier = self.earlier.range(Bound::Included(&from)).map(|(page, max)| (*page, *max));
        earlier.chain(self.last.filter(|(page, _)| *page >= from))
    }
}

/// The sequence numbers of a page.
pub(in crate::events) const PAGE: u64 = 1024;

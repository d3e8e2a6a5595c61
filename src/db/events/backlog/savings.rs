//! The bytes that the compression of Kafka's batches saves, so that retention counts the stored size of a log.
//!
//! The records of a page share its saving in proportion to their sizes.

use core::ops::Bound;

use crate::events::api::log_values::{RecordBatch, Saving};
use chronon_core::collections::PersistentMap;
use chronon_core::types::{u64_of, usize_of};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Savings {
    pages: PersistentMap<u64, Saving>,
    total_bytes: u64,
}

impl Savings {
    pub(super) fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    pub(in crate::events) fn from(&self, page: u64) -> impl Iterator<Item = Saving> {
        self.pages.range(Bound::Included(&page)).map(|(_, saving)| *saving)
    }

    /// Adds a batch whose records have the sequence numbers from `first` on.
    pub(in crate::events) fn add(&mut self, first: u64, batch: &RecordBatch) {
        let size_of =
            |records: &[(u64, u32)]| records.iter().map(|(_, bytes)| u64::from(*bytes)).sum::<u64>();
        let expanded_bytes = size_of(&batch.records);
        let saved_bytes = expanded_bytes.saturating_sub(u64_of(batch.bytes.0.len()));
        if saved_bytes == 0 {
            return;
        }
        let (head, rest) = batch.records.split_at(usize_of(PAGE - first % PAGE).min(batch.records.len()));
        for (page, records) in (first / PAGE..).zip([head].into_iter().chain(rest.chunks(usize_of(PAGE)))) {
            let mut saving = self.pages.get(&page).copied().unwrap_or(Saving { page, ..Saving::default() });
            let bytes = size_of(records);
            saving.expanded_bytes += bytes;
            saving.saved_bytes += share(saved_bytes, bytes, expanded_bytes);
            self.set(saving);
        }
    }

    /// Spares a restored record some bytes, such as those beside its value. They take more as an event's fields than they
    /// did in its batch.
    pub(in crate::events) fn add_restored(&mut self, seq: u64, bytes: u64) {
        let page = seq / PAGE;
        let mut saving = self.pages.get(&page).copied().unwrap_or(Saving { page, ..Saving::default() });
        saving.expanded_bytes += bytes;
        saving.saved_bytes += bytes;
        self.set(saving);
    }

    /// Takes the share of an event that leaves the backlog.
    #[inline]
    pub(super) fn remove(&mut self, seq: u64, bytes: u32) {
        if self.total_bytes > 0
            && let Some(mut saving) = self.pages.get(&(seq / PAGE)).copied()
        {
            let bytes = saving.expanded_bytes.min(bytes.into());
            saving.saved_bytes -= share(saving.saved_bytes, bytes, saving.expanded_bytes);
            saving.expanded_bytes -= bytes;
            self.set(saving);
        }
    }

    pub(in crate::events) fn set(&mut self, saving: Saving) {
        assert!(saving.saved_bytes <= saving.expanded_bytes, "compression saves no more than there is");
        let earlier = match saving.saved_bytes {
            0 => self.pages.remove(&saving.page),
            _ => self.pages.insert(saving.page, saving),
        };
        self.total_bytes =
            self.total_bytes + saving.saved_bytes - earlier.map_or(0, |earlier| earlier.saved_bytes);
    }

    /// Drops the rests of earlier pages, which a restore leaves if its backup lacks some of their records.
    pub(super) fn drop_below(&mut self, seq: u64) {
        while let Some((&page, _)) = self.pages.first().filter(|(page, _)| **page < seq / PAGE) {
            self.set(Saving { page, ..Saving::default() });
        }
    }
}

/// Rounds up, so that a saving never exceeds the rest of its records.
fn share(amount: u64, part: u64, whole: u64) -> u64 {
    let share = (u128::from(amount) * u128::from(part)).div_ceil(whole.into());
    share.try_into().expect("a part is no more than the whole")
}

const PAGE: u64 = 1024;

//! Begins and ends the deduplication windows of a partition's message ids.

use super::Partition;
use crate::events::OCCURRENCES_MAX;
use crate::events::ids::{Fate, Named};
use crate::events::name::NameHash;
use crate::events::schedule::Record;
use crate::model::Feature;
use chronon_core::types::{Timestamp, usize_of};

impl Partition {
    /// Returns the event that holds this name. One that has ended gives up its name once the window has passed.
    pub(super) fn holder_of(&mut self, name: NameHash, now: Timestamp) -> Option<Named> {
        let named = *self.ids.get(name)?;
        // Earlier schemas forget the name of a removed event only in the order of offsets.
        let may_give_up = matches!(named.fate, Fate::Ready { .. }) || self.counts_from_end();
        if may_give_up && named.is_over(now, self.config.dedup_window) && self.has_ended(&named) {
            self.ids.free(name);
            return None;
        }
        Some(named)
    }

    /// Returns true if a replacement may treat an event as if it had never been.
    pub(in crate::events) fn is_beyond_window(&self, named: &Named, now: Timestamp) -> bool {
        named.is_over(now, self.config.dedup_window) && (!self.counts_from_end() || self.has_ended(named))
    }

    /// Gives an event its next fate. A final one begins its window.
    pub(super) fn set_fate(&mut self, record: &Record, fate: Fate, now: Timestamp) {
        self.ids.moved(record.name, record.offset, fate);
        if fate.is_end() {
            self.begin_window(record, now);
        }
    }

    /// Begins the window of a retained event that has just ended.
    #[inline]
    pub(super) fn note_end(&mut self, seq: u64, now: Timestamp) {
        if let Some(ready) = self.backlog.get(seq) {
            self.begin_window(&ready.record, now);
        }
    }

    /// Keeps the id of an occurrence until a window after it is due, even if a user cancels it long before.
    /// A later plan would otherwise publish it again.
    pub(super) fn protect_occurrence(&mut self, name: NameHash, due: Timestamp) {
        if self.counts_from_end()
            && let Some(offset) = self.ids.get(name).map(|named| named.offset)
        {
            self.ids.delay_window(name.tag(), offset, due);
        }
    }

    /// Forgets up to `most` of the oldest ids whose window has passed, and as many behind one whose window has not.
    pub(super) fn forget_old_ids(&mut self, now: Timestamp, most: usize) {
        self.ids.forget_old(now, self.config.dedup_window, most);
        if self.counts_from_end() {
            self.ids.sweep_further(now, self.config.dedup_window, most);
        }
    }

    /// Forgets the ids that a strict topic has counted as room for a plan.
    pub(super) fn free_ids_for_plan(&mut self, now: Timestamp) {
        if self.config.strict && self.counts_from_end() {
            for name in self.ids.over_among_first(now, self.config.dedup_window, usize_of(OCCURRENCES_MAX)) {
                self.ids.free(name);
            }
        }
    }

    /// Returns true if a window begins at the end of its event, and not at its acceptance.
    pub(in crate::events) fn counts_from_end(&self) -> bool {
        self.schema.has(Feature::SafeDefaults)
    }

    #[inline]
    pub(super) fn begin_window(&mut self, record: &Record, now: Timestamp) {
        if self.counts_from_end() {
            self.ids.delay_window(record.name, record.offset, now);
        }
    }

    fn has_ended(&self, named: &Named) -> bool {
        match named.fate {
            Fate::Scheduled { .. } => false,
            Fate::Ready { seq } => self.backlog.get(seq).is_some_and(|ready| ready.ended),
            Fate::Settled | Fate::Cancelled | Fate::Expired { .. } | Fate::Unprocessed(_) => true,
        }
    }
}

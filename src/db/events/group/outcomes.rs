//! Delivery outcomes that a consumer group's other state cannot express.
//!
//! A group treats a filtered delivery and a dropped dead letter as settled, like an acknowledged
//! one. An outcome tells them apart. It lasts until the event is granted again or leaves the
//! backlog.

use super::{Group, Retirement};
use crate::events::status::EventStatus;

impl Group {
    pub(in crate::events) fn outcome(&self, seq: u64) -> Option<EventStatus> {
        self.outcomes.get(&seq).copied()
    }

    pub(in crate::events) fn note_outcome(&mut self, seq: u64, status: EventStatus) {
        self.outcomes.insert(seq, status);
    }

    /// Records that this group acknowledged an event before a seek, unless it has had the event
    /// again since.
    pub(in crate::events) fn note_earlier_acknowledgement(&mut self, seq: u64, key: u64) {
        let is_untouched = !self.is_for(seq)
            || seq >= self.head.next && !self.is_settled(seq, key)
            || self.jobs.flows.places.get(&seq).is_some_and(|place| place.attempts == 0);
        if is_untouched {
            self.note_outcome(seq, EventStatus::Processed);
        }
    }

    /// Returns true if the group acknowledged an event that every group has finished with.
    pub(in crate::events) fn has_only_acknowledged(&self, seq: u64) -> bool {
        !self.retiring()
            && self.is_for(seq)
            && !self.outcomes.contains_key(&seq)
            && !self.unsettled.contains_key(&seq)
            && (seq < self.head.floor || self.settled.contains(seq))
    }

    /// Returns true if a seek has replaced this group by another one of the same name.
    pub(in crate::events) fn was_moved(&self) -> bool {
        self.head.retiring == Some(Retirement::Sought)
    }
}

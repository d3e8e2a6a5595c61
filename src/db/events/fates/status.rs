//! Derives statuses from the state of a partition, and records what that state would forget.

use super::EventStatus;
use crate::events::backlog::Ready;
use crate::events::group::{Group, delivery_status};
use crate::events::ids::Fate;
use crate::events::partition::Partition;
use crate::model::Feature;

impl Partition {
    /// Returns the status of an event, given the fate that its name has.
    pub(in crate::events) fn status(&self, fate: Fate) -> EventStatus {
        match fate {
            Fate::Scheduled { .. } => EventStatus::Scheduled,
            Fate::Ready { seq } => {
                self.backlog.get(seq).map_or(EventStatus::Ready, |ready| self.status_of_ready(seq, &ready))
            }
            Fate::Settled => EventStatus::Processed,
            Fate::Cancelled => EventStatus::Cancelled,
            Fate::Expired { .. } => EventStatus::Expired,
            Fate::Unprocessed(status) => status,
        }
    }

    /// Returns the status of a retained event from its deliveries.
    pub(in crate::events) fn status_of_ready(&self, seq: u64, ready: &Ready) -> EventStatus {
        let deliveries = self.present().map(|(_, group)| delivery_status(group, seq, ready));
        let leaving = self.groups.values().filter(|group| group.retiring());
        let was_acknowledged = self.acknowledged_earlier.contains(seq)
            || leaving.into_iter().any(|group| group.is_for(seq) && has_acknowledged(group, seq, ready));
        let all: alloc::vec::Vec<EventStatus> =
            deliveries.chain(was_acknowledged.then_some(EventStatus::Processed)).collect();
        EventStatus::of_deliveries(&all)
    }

    /// Returns the fate that a name keeps once its event has left the backlog.
    pub(in crate::events) fn last_fate(&self, seq: u64, ready: &Ready) -> Fate {
        if !self.schema.has(Feature::Fates) {
            return Fate::Settled;
        }
        // The usual case needs no allocation: every group acknowledged the event.
        let mut groups = self.groups.values();
        if !self.groups.is_empty() && groups.all(|group| group.has_only_acknowledged(seq)) {
            return Fate::Settled;
        }
        match self.status_of_ready(seq, ready) {
            EventStatus::Processed => Fate::Settled,
            // Every group that the event was for has been deleted.
            EventStatus::Ready => Fate::Unprocessed(EventStatus::Skipped),
            status => Fate::Unprocessed(status),
        }
    }

    /// Records why a group is done with an event, where its other state would suggest an
    /// acknowledgement.
    pub(in crate::events) fn note_outcome(&mut self, group: u32, seq: u64, status: EventStatus) {
        if self.schema.has(Feature::Fates)
            && let Some(group) = self.groups.get_mut(&group)
        {
            group.note_outcome(seq, status);
        }
    }

    /// Preserves the acknowledgement of a group that was deleted or moved, before the group
    /// releases the event.
    pub(in crate::events) fn keep_acknowledgement(&mut self, number: u32, seq: u64) {
        let (Some(group), Some(ready)) = (self.groups.get(&number), self.backlog.get(seq)) else { return };
        if !self.schema.has(Feature::Fates) || !has_acknowledged(group, seq, &ready) {
            return;
        }
        self.acknowledged_earlier.insert(seq);
        let successor = self.present().find(|(_, other)| other.head.name == group.head.name);
        let successor = successor.filter(|_| group.was_moved()).map(|(number, _)| number);
        if let Some(successor) = successor.and_then(|number| self.groups.get_mut(&number)) {
            successor.note_earlier_acknowledgement(seq, ready.record.key);
        }
    }
}

/// Returns true if a consumer of the group acknowledged an event that was meant for the group.
fn has_acknowledged(group: &Group, seq: u64, ready: &Ready) -> bool {
    group.had_settled(seq, ready.record.key)
        && group.unsettled(seq).is_none()
        && group.outcome(seq).is_none_or(|status| status == EventStatus::Processed)
}

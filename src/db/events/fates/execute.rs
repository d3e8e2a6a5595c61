//! Activation of schemas, and the changes of events by their names.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Bound;

use super::EventStatus;
use crate::events::agenda::Agenda;
use crate::events::api::answer::Published;
use crate::events::api::error::{EventsError, Refusal};
use crate::events::api::values::{Due, Expires, NewEvent, PastEnd, PastName, Stored};
use crate::events::event::FieldTable;
use crate::events::group::Moment;
use crate::events::ids::{Fate, Named};
use crate::events::in_place::EventInPlace;
use crate::events::name::{EventName, NameHash};
use crate::events::partition::{Partition, due_ms, expires_ms};
use crate::events::schedule::{Slot, at_ms};
use crate::events::{BATCH_MAX, EventsState};
use crate::model::{Feature, PartitionName};
use chronon_core::kernel::Schema;
use chronon_core::types::{Timestamp, usize_of};

impl EventsState {
    /// Switches to a later schema, and builds the state that its features need.
    pub(in crate::events) fn activate(&mut self, schema: Schema) {
        let before = core::mem::replace(&mut self.schema, schema);
        let gains = |feature| schema.has(feature) && !before.has(feature);
        let numbers: Vec<u32> = self.partitions.range(Bound::Unbounded).map(|(number, _)| *number).collect();
        for number in numbers {
            let Some(partition) = self.partitions.get_mut(&number) else { continue };
            partition.schema = schema;
            if gains(Feature::Fates) {
                partition.groups.values_mut().for_each(|group| group.records_attempts = true);
                partition.adopt_duplicates();
            }
            if gains(Feature::SafeDefaults) {
                let next_seq = partition.backlog.next_seq();
                partition.jobs.attempts.hold_earlier_pages(next_seq);
                partition.jobs.results.hold_earlier_pages(next_seq);
            }
            if gains(Feature::Logs) {
                for (seq, ready) in partition.backlog.in_memory(None) {
                    partition.log.times.note(seq, ready.record.due_ms);
                }
            }
        }
    }

    pub(in crate::events) fn partition_with_id(
        &mut self,
        topic: PartitionName,
        id: u32,
    ) -> Result<&mut Partition, EventsError> {
        let (partition, _) = self.partition(&topic)?;
        if partition.id == id {
            Ok(partition)
        } else {
            Err(EventsError::OtherTopic { topic, id: partition.id })
        }
    }
}

impl Partition {
    /// Starts to track the unfinished duplicates that schema 1 accepted without a record.
    fn adopt_duplicates(&mut self) {
        let scheduled =
            self.schedule.saved(None).map(|record| (record, Fate::Scheduled { due_ms: record.due_ms }));
        let ready = self.backlog.in_memory(None).filter(|(_, ready)| !ready.ended && !ready.expired);
        for (record, fate) in scheduled.chain(ready.map(|(seq, ready)| (ready.record, Fate::Ready { seq }))) {
            if self.ids.event(record.name, record.offset).is_none() {
                // Schema 1 did not keep the time. The holder of the name was accepted earlier.
                let accepted_at =
                    self.ids.holder(record.name).map_or(Timestamp::default(), |holder| holder.accepted_at);
                self.ids.duplicates.put(record.name, Named::new(record.offset, accepted_at, fate));
            }
        }
    }

    /// Cancels the scheduled events of a name, except the one at offset `spared`. Returns their
    /// offsets.
    pub(in crate::events) fn cancel_named(
        &mut self,
        name: NameHash,
        spared: Option<u64>,
        now: Timestamp,
        agenda: &mut Agenda,
    ) -> Vec<u64> {
        let slots = self.ids.scheduled(name).filter(|slot| Some(slot.offset) != spared);
        let slots: Vec<Slot> = slots.take(usize_of(BATCH_MAX)).collect();
        slots.into_iter().filter_map(|slot| self.cancel_slot(slot, now, agenda).ok()).collect()
    }

    pub(in crate::events) fn reschedule_one(
        &mut self,
        (event, offset): (&EventName, u64),
        (due, ttl_ms): (Due, Option<u64>),
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<i64, EventsError> {
        let named = self.ids.event(NameHash::of(event).tag(), offset);
        let slot = named.ok_or_else(|| EventsError::UnknownEvent(event.message_id.clone()))?.slot()?;
        let due_ms = due_ms(due, moment);
        let moved = expires_ms(ttl_ms.map(Expires::After), at_ms(due_ms).max(moment.now));
        let expires = self.expiries.get(&offset).map(|expires| moved.unwrap_or(*expires));
        if let Some(expires) = expires {
            if expires <= due_ms {
                return Err(EventsError::ExpiresEarlier(expires));
            }
            self.expiries.insert(offset, expires);
        }
        self.move_slot(slot, due_ms, moment, agenda).map(|(_, due_ms)| due_ms)
    }

    pub(in crate::events) fn replace(
        &mut self,
        (event, rearms): (&NewEvent, bool),
        fields: &FieldTable,
        stored: Stored,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> (Published, Vec<u64>) {
        let mut event = EventInPlace { allow_duplicate: true, ..fields.in_place(event, stored.item) };
        let name = event.name();
        let has_fired =
            |newest: &&Named| newest.fate != Fate::Cancelled && !self.is_beyond_window(newest, moment.now);
        if !rearms
            && self.ids.scheduled(name).next().is_none()
            && let Some(fired) = self.ids.newest(name).filter(has_fired)
        {
            return (Published::Duplicate { offset: fired.offset }, Vec::new());
        }
        // The replacement of a moved key stays beside the events of its id, so that it is atomic.
        let has_moved = self.has_moved(&event);
        let is_over = |named: &Named| self.is_beyond_window(named, moment.now);
        if has_moved && self.ids.scheduled(name).next().is_none() && self.ids.newest(name).is_none_or(is_over)
        {
            let is_staged = self.schema.has(Feature::StagedIdsStay) && self.log.staged_as(name).is_some();
            let outcome =
                if is_staged { Published::Refused(Refusal::IdInTransaction) } else { Published::KeyMoved };
            return (outcome, Vec::new());
        }
        let debounced_since = self.limit_wait(&mut event, name, moment);
        // Publishing comes first: a refused event must leave the scheduled one in place.
        let published = self.publish((&event, event.hashes()), stored, moment, agenda);
        let Published::Accepted { offset, .. } = published else { return (published, Vec::new()) };
        self.ids.give_name_to(name, offset);
        if let Some((job, since)) = self.jobs.pending.get_mut(&offset).zip(debounced_since) {
            job.set_debounced_since(since);
        }
        if has_moved {
            self.note_moved_ids(moment.now);
        }
        (published, self.cancel_named(name, Some(offset), moment.now, agenda))
    }

    pub(in crate::events) fn remember_as(
        &mut self,
        past: &PastName,
        status: EventStatus,
        moment: Moment,
    ) -> Option<u64> {
        let offset = self.remember(past, moment.now)?;
        if past.end == PastEnd::Settled && status != EventStatus::Processed {
            self.ids.moved(past.name.tag(), offset, Fate::Unprocessed(status));
        }
        Some(offset)
    }
}

/// Refuses a backup that gives a finished event or delivery an unfinished status.
pub(in crate::events) fn check_final(
    mut statuses: impl Iterator<Item = EventStatus>,
) -> Result<(), EventsError> {
    if statuses.all(EventStatus::is_final) {
        return Ok(());
    }
    Err(EventsError::OutOfRange { what: String::from("a status in a backup"), allowed: "final".to_string() })
}

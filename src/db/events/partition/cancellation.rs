//! Cancels events in any unfinished state.
//!
//! A cancelled event leaves the partition at once, with its deliveries and dead letters. Its id stays, and for a
//! while a record of the cancel.
//!
//! The sequence numbers of open deliveries are kept, so that a renewal can tell a cancel from a lost lease.

use alloc::vec::Vec;

use super::Partition;
use crate::events::BATCH_MAX;
use crate::events::agenda::{Agenda, Alarm};
use crate::events::api::job_values::{CancelledEvent, CancelledStage, EventPlace};
use crate::events::api::values::GrantId;
use crate::events::backlog::Ready;
use crate::events::group::GroupKey;
use crate::events::ids::{Fate, Named};
use crate::events::name::NameHash;
use crate::events::schedule::Slot;
use crate::model::Feature;
use chronon_core::types::{Timestamp, usize_of};

impl Partition {
    /// Returns the places of a name's unfinished events, as many as one command may cancel.
    pub(in crate::events) fn unfinished_places(&self, name: NameHash) -> Vec<EventPlace> {
        let place = |named: &Named| match named.fate {
            Fate::Scheduled { due_ms } => Some(EventPlace::Scheduled { due_ms, offset: named.offset }),
            Fate::Ready { seq } => self.is_unfinished(seq).then_some(EventPlace::Ready(seq)),
            Fate::Settled | Fate::Cancelled | Fate::Expired { .. } | Fate::Unprocessed(_) => None,
        };
        let events = self.ids.get(name).into_iter().chain(self.ids.duplicates.of(name.tag()));
        events.filter_map(place).take(usize_of(BATCH_MAX)).collect()
    }

    /// Returns `None` unless an unfinished event is at this place.
    pub(in crate::events) fn cancel_at(
        &mut self,
        place: EventPlace,
        now: Timestamp,
        agenda: &mut Agenda,
    ) -> Option<CancelledEvent> {
        match place {
            EventPlace::Scheduled { due_ms, offset } => {
                self.cancel_slot(Slot { due_ms, offset }, now, agenda).ok()?;
                Some(CancelledEvent { offset, stage: CancelledStage::Scheduled })
            }
            EventPlace::Ready(seq) => self.cancel_ready(seq, now, agenda),
        }
    }

    /// Returns true if a consumer group has yet to finish with a retained event, or none has had it.
    pub(super) fn is_unfinished(&self, seq: u64) -> bool {
        let ready = self.backlog.get(seq).filter(|ready| !ready.expired);
        ready.is_some_and(|ready| !self.status_of_ready(seq, &ready).is_final())
    }

    fn cancel_ready(&mut self, seq: u64, now: Timestamp, agenda: &mut Agenda) -> Option<CancelledEvent> {
        let ready = self.backlog.get(seq).filter(|_| self.is_unfinished(seq))?;
        self.note_cancel(&ready.record, Some(seq), now);
        Some(CancelledEvent {
            offset: ready.record.offset,
            stage: self.remove_ready(seq, &ready, now, agenda),
        })
    }

    /// Removes a retained event from all consumer groups, and from the partition.
    pub(super) fn remove_ready(
        &mut self,
        seq: u64,
        ready: &Ready,
        now: Timestamp,
        agenda: &mut Agenda,
    ) -> CancelledStage {
        let topic = self.number;
        let mut stage = CancelledStage::Waiting;
        let mut ended_count = 0;
        for (number, group) in
            self.groups.iter_mut().filter(|(_, group)| group.is_for(seq) && !group.retiring())
        {
            if let Some(open) = group.open(seq) {
                stage = CancelledStage::Running;
                self.jobs.note_revoked(GrantId { op: open.granted, seq });
            }
            let place = GroupKey { topic, group: *number };
            let stopping = if self.schema.has(Feature::SafeDefaults) { group.stopping_of(seq) } else { None };
            let ended = group.cancel(place, seq, ready.record.key, agenda);
            if let Some(stopping) = stopping {
                group.hold_place(place, seq, stopping, agenda);
            }
            ended_count += u32::from(ended.is_some());
        }
        if let Some(at) = ready.expires {
            agenda.clear(at, Alarm::Expires { topic, seq });
        }
        self.set_fate(&ready.record, Fate::Cancelled, now);
        self.backlog.expire(seq, ended_count);
        self.backlog.end_settled_by(seq, self.groups_that_hold(seq));
        // A Kafka consumer at the old start would be out of range, and skip to the end. It reads queues too.
        self.pin_start();
        self.evict_ended(seq, agenda);
        assert!(self.backlog.get(seq).is_none(), "no consumer group holds the cancelled event {seq}");
        stage
    }
}

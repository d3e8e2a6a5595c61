//! A partition's part in transactions: it holds events and acknowledgements until their decision.

use alloc::format;

use crate::events::agenda::Agenda;
use crate::events::api::answer::{Published, Settled};
use crate::events::api::error::Refusal;
use crate::events::api::log_values::{STAGED_MAX, StagedAck};
use crate::events::api::values::Stored;
use crate::events::group::Moment;
use crate::events::ids::{Fate, Named};
use crate::events::in_place::EventInPlace;
use crate::events::log_state::Incoming;
use crate::events::name::NameHash;
use crate::events::partition::{IDS_FORGOTTEN_AT_ONCE, Partition, due_ms, expires_ms};
use crate::events::schedule::{Record, at_ms};
use chronon_core::types::{Op, Timestamp, u64_of};

impl Partition {
    /// Like [`Self::publish_routed`], but the event waits for the transaction's decision.
    pub(in crate::events) fn stage_event(
        &mut self,
        transaction: u64,
        event: &EventInPlace<'_>,
        stored: Stored,
        moment: Moment,
    ) -> Published {
        self.try_stage(transaction, event, stored, moment).unwrap_or_else(Published::Refused)
    }

    pub(in crate::events) fn stage_ack(
        &mut self,
        transaction: u64,
        ack: &StagedAck,
        agenda: &mut Agenda,
    ) -> Settled {
        let number = self.group_named(&ack.group).unwrap_or_default();
        let place = self.place(number);
        if !self.groups.get_mut(&number).is_some_and(|group| group.stage(place, transaction, ack, agenda)) {
            let why =
                format!("attempt {} of event {} is not open with this member", ack.attempt, ack.grant.seq);
            return Settled::Stale { why };
        }
        self.log.acks.insert((transaction, number, ack.grant.seq), ());
        Settled::Done
    }

    /// Commits or aborts the work that a transaction has staged.
    pub(in crate::events) fn resolve(
        &mut self,
        (transaction, commits): (u64, bool),
        moment: Moment,
        agenda: &mut Agenda,
    ) {
        self.resolve_records(transaction, commits, moment.now, agenda);
        while let Some(event) = self.log.take_staged(transaction) {
            if commits {
                self.admit(event, moment, agenda);
            } else {
                self.references.remove(event.record.stored.op);
                self.jobs.take_pending(event.record.offset);
            }
        }
        while let Some((number, seq)) = self.log.take_ack(transaction) {
            let place = self.place(number);
            let group = self.groups.get_mut(&number).filter(|group| !group.retiring());
            if let Some(ended) =
                group.and_then(|group| group.resolve(place, (transaction, commits), seq, moment, agenda))
            {
                self.settled(&ended, moment.now);
            }
        }
        self.grant(None, moment, agenda);
    }

    /// Makes a checked event scheduled or ready.
    pub(super) fn admit(&mut self, event: Incoming, moment: Moment, agenda: &mut Agenda) {
        let Incoming { record, name, bare_id, expires_ms, timestamp } = event;
        assert!(record.offset < self.next_offset, "an admitted event has an offset of this partition");
        if let Some(expires) = expires_ms {
            self.expiries.insert(record.offset, expires);
        }
        let fate = match timestamp {
            Some(timestamp) => {
                let due =
                    self.schedule.accept(record, moment.now).expect("a record without a due time is due");
                let seq = self.backlog.open(&due, moment.now, None);
                self.log.times.note(seq, timestamp);
                if self.retains_as_kafka() {
                    self.backlog.stamps.note(seq, timestamp, moment.now);
                }
                Fate::Ready { seq }
            }
            None => self.wait(record, moment, agenda),
        };
        let Some(name) = name else { return };
        let named = Named::new(record.offset, moment.now, fate);
        if self.ids.get(name).is_some() {
            self.ids.duplicates.put(name.tag(), named);
        } else {
            // Publishers may have filled the table since the check. It then exceeds its limit.
            self.ids.make_room(self.id_limits(), moment.now);
            self.ids.add(name, named);
        }
        if let (Some(id), Fate::Scheduled { .. }) = (bare_id, fate) {
            self.ids.keyed.add(id, record.slot());
        }
        // The event was staged before a fence, so its key may have moved.
        if self.ids.older.covers(record.offset) {
            self.note_moved_ids(moment.now);
        }
    }

    /// Returns the offset of the event that makes one of this name a duplicate. Another transaction's
    /// event may still be aborted, so it causes a refusal.
    pub(super) fn original_of(
        &mut self,
        name: NameHash,
        transaction: Option<u64>,
        now: Timestamp,
    ) -> Result<Option<u64>, Refusal> {
        match (self.holder_of(name, now), self.log.staged_as(name)) {
            (Some(named), _) => Ok(Some(named.offset)),
            (None, Some((other, _))) if Some(other) != transaction => Err(Refusal::IdInTransaction),
            (None, own) => Ok(own.map(|(_, offset)| offset)),
        }
    }

    /// Checks that further names and scheduled events fit. Each staged event counts as both.
    pub(super) fn check_room(&self, names: u64, scheduled: u64) -> Result<(), Refusal> {
        let staged = u64_of(self.log.staged_count());
        if names > 0 && !self.ids.has_room_for(names + staged, self.id_limits()) {
            return Err(Refusal::TooManyIds { max: self.config.dedup_ids_max });
        }
        if scheduled > 0 && self.schedule.len() + scheduled + staged > self.config.pending_max {
            return Err(Refusal::TooManyPending { max: self.config.pending_max });
        }
        Ok(())
    }

    /// Returns the offset for a new event, and retains its payload at `op`.
    pub(super) fn take_offset(&mut self, op: Op) -> u64 {
        self.references.add(op);
        self.next_offset += 1;
        self.next_offset - 1
    }

    fn try_stage(
        &mut self,
        transaction: u64,
        event: &EventInPlace<'_>,
        stored: Stored,
        moment: Moment,
    ) -> Result<Published, Refusal> {
        self.refusal(event).map_or(Ok(()), Err)?;
        self.forget_old_ids(moment.now, IDS_FORGOTTEN_AT_ONCE);
        self.ids.duplicates.forget_old(moment.now, &self.config, IDS_FORGOTTEN_AT_ONCE);
        let name = event.name();
        if let Some(offset) =
            self.original_of(name, Some(transaction), moment.now)?.filter(|_| !event.allow_duplicate)
        {
            return Ok(Published::Duplicate { offset });
        }
        if self.has_moved(event) {
            return Ok(Published::KeyMoved);
        }
        let due_ms = due_ms(event.due, moment);
        let due = at_ms(due_ms).max(moment.now);
        let expires_ms = expires_ms(event.expires, due);
        if expires_ms.is_some_and(|expires| at_ms(expires) <= due) {
            return Err(Refusal::ExpiresTooEarly);
        }
        if self.log.staged_count() >= STAGED_MAX {
            return Err(Refusal::TooManyStaged);
        }
        self.check_room(1, u64::from(due > moment.now))?;
        let offset = self.take_offset(stored.op);
        let bytes = u32::try_from(event.bytes()).unwrap_or(u32::MAX);
        let record = Record { offset, due_ms, stored, name: name.tag(), key: event.key_hash(), bytes };
        self.keep_job(offset, event);
        let bare_id = (!event.partition_key.is_empty()).then(|| NameHash::new("", event.message_id).tag());
        self.log
            .stage(transaction, Incoming { record, name: Some(name), bare_id, expires_ms, timestamp: None });
        Ok(Published::Accepted { offset, due_ms })
    }
}

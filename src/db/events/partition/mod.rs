//! One partition of a topic: its message ids, scheduled events, ready events and consumer groups.

pub(super) mod administration;
mod as_log;
mod batches;
mod cancellation;
pub(super) mod cold;
pub(super) mod compaction;
pub(super) mod deletion;
pub(super) mod expiry;
pub(super) mod forwarding;
mod id_windows;
pub(super) mod jobs;
pub(super) mod planning;
pub(super) mod retention;
mod settlement;
mod singletons;
pub(super) mod splitting;
mod stability;
mod staging;
pub(super) mod table;
mod trails;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;

use crate::events::agenda::{Agenda, Alarm};
use crate::events::api::answer::{Deliveries, Published};
use crate::events::api::error::{EventsError, Refusal, check_name};
use crate::events::api::values::{
    Due, Ending, Expires, GroupOptions, MemberId, Mode, PastName, RestoredEvent, Start, Stored,
};
use crate::events::backlog::Backlog;
use crate::events::event::{FIELDS_BYTES_MAX, FieldTable};
use crate::events::forwarding_dedup::ForwardDedup;
use crate::events::gaps::Gaps;
use crate::events::group::{Candidate, Group, GroupKey, Moment, Sorting};
use crate::events::ids::{Fate, IdLimits, Ids, Named, PREFETCH_MAX};
use crate::events::in_place::EventInPlace;
use crate::events::job_state::JobState;
use crate::events::log_state::LogState;
use crate::events::name::{EventHashes, EventName, NameHash};
use crate::events::recurring::Schedules;
use crate::events::references::References;
use crate::events::schedule::{self, Record, Schedule, Slot, at_ms};
use crate::events::status::EventStatus;
use crate::events::topic::{KEY_BYTES_MAX, MESSAGE_ID_BYTES_MAX, META_BYTES_MAX, TopicConfig};
use crate::model::{Feature, PartitionName};
pub(in crate::events) use batches::Changes;
use chronon_core::collections::{IntervalSet, PersistentMap};
use chronon_core::kernel::Schema;
use chronon_core::types::{Nanos, Timestamp, u64_of};
use singletons::Overlap;

/// A partition. Its consumer groups are numbered in order of creation.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::events) struct Partition {
    pub(in crate::events) number: u32,
    pub(in crate::events) name: PartitionName,
    /// The topic's id, which tells apart topics that have had the same name.
    pub(in crate::events) id: u32,
    /// Set once the topic is deleted: the time at which the next batch of state is freed.
    pub(in crate::events) closes: Option<Timestamp>,
    pub(in crate::events) config: TopicConfig,
    pub(in crate::events) next_offset: u64,
    pub(in crate::events) ids: Ids,
    pub(in crate::events) schedule: Schedule,
    pub(in crate::events) backlog: Backlog,
    pub(in crate::events) gaps: Gaps,
    pub(in crate::events) groups: BTreeMap<u32, Group>,
    /// The expiry times of scheduled events, by offset.
    pub(in crate::events) expiries: PersistentMap<u64, i64>,
    pub(in crate::events) recurring: Schedules,
    /// Sources of forwarded events, numbered in order of arrival.
    pub(in crate::events) sources: BTreeMap<u32, ForwardDedup>,
    /// The time of the next check of the retention age.
    pub(in crate::events) retain_at: Option<Timestamp>,
    /// The parts of the log that hold payloads. Derived from the other fields.
    pub(in crate::events) references: References,
    pub(in crate::events) schema: Schema,
    /// Retained events that a group acknowledged before it was deleted or moved.
    pub(in crate::events) acknowledged_earlier: IntervalSet,
    pub(in crate::events) splits: splitting::Splits,
    pub(in crate::events) log: LogState,
    pub(in crate::events) jobs: JobState,
    pub(in crate::events) cold: cold::Cold,
}

/// Tells whether a command has counted the ids of all its events beforehand.
#[derive(Clone, Copy, Eq, PartialEq)]
enum IdRoom {
    Unchecked,
    /// The command forgets at least as many ids as it adds beyond the limit, so a table above its limit does not grow.
    Checked,
}

impl Partition {
    pub(in crate::events) fn new(
        number: u32,
        (name, id): (PartitionName, u32),
        config: TopicConfig,
        schema: Schema,
    ) -> Self {
        Self {
            number,
            name,
            id,
            closes: None,
            config,
            next_offset: 0,
            ids: Ids::default(),
            schedule: Schedule::default(),
            backlog: Backlog::default(),
            gaps: Gaps::default(),
            groups: BTreeMap::new(),
            expiries: PersistentMap::default(),
            recurring: Schedules::default(),
            sources: BTreeMap::new(),
            retain_at: None,
            references: References::default(),
            schema,
            acknowledged_earlier: IntervalSet::default(),
            splits: splitting::Splits::default(),
            log: LogState::default(),
            jobs: JobState::default(),
            cold: cold::Cold::default(),
        }
    }

    pub(in crate::events) fn id_limits(&self) -> IdLimits {
        let TopicConfig { dedup_ids_max, dedup_window, strict, .. } = self.config;
        let are_apart = self.schema.has(Feature::ScheduledIdsApart);
        let scheduled = if are_apart && !strict { self.schedule.len() } else { 0 };
        IdLimits {
            ids_max: dedup_ids_max.saturating_add(scheduled),
            window: dedup_window,
            is_strict: strict,
            counts_evictions: are_apart,
            counts_from_end: self.counts_from_end(),
        }
    }

    /// Prefetches the memory that publishing these events will touch.
    pub(in crate::events) fn prefetch(
        &self,
        events: &[EventInPlace<'_>],
        names: &[NameHash],
        moment: Moment,
    ) {
        self.ids.prefetch(names, moment.now, self.id_limits());
        let slots = events
            .iter()
            .zip(self.next_offset..)
            .map(|(event, offset)| Slot { due_ms: due_ms(event.due, moment), offset });
        self.schedule.prefetch(slots.filter(|slot| at_ms(slot.due_ms) > moment.now));
    }

    /// Accepts an event, or returns the reason for not accepting it.
    pub(in crate::events) fn publish(
        &mut self,
        event: (&EventInPlace<'_>, EventHashes),
        stored: Stored,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Published {
        let outcome = self.publish_with(IdRoom::Unchecked, event, stored, moment, agenda);
        // A trigger and a backfill publish their occurrences like any other event.
        if self.recurring.len() > 0
            && matches!(outcome, Published::Accepted { due_ms, .. } if at_ms(due_ms) <= moment.now)
        {
            self.note_run(event.0.message_id);
        }
        outcome
    }

    fn publish_with(
        &mut self,
        id_room: IdRoom,
        (event, EventHashes { name, key }): (&EventInPlace<'_>, EventHashes),
        stored: Stored,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Published {
        if let Some(refusal) = self.refusal(event) {
            return Published::Refused(refusal);
        }
        self.forget_old_ids(moment.now, IDS_FORGOTTEN_AT_ONCE);
        self.ids.duplicates.forget_old(moment.now, &self.config, IDS_FORGOTTEN_AT_ONCE);
        let known = self.holder_of(name, moment.now).map(|named| named.offset);
        if let Some(offset) = known.filter(|_| !event.allow_duplicate) {
            return Published::Duplicate { offset };
        }
        if known.is_none() && self.log.staged_as(name).is_some() {
            return Published::Refused(Refusal::IdInTransaction);
        }
        let lacks_room = known.is_none() && !self.ids.make_room(self.id_limits(), moment.now);
        if lacks_room && id_room == IdRoom::Unchecked {
            return Published::Refused(Refusal::TooManyIds { max: self.config.dedup_ids_max });
        }
        let due_ms = due_ms(event.due, moment);
        let offset = self.next_offset;
        let bytes = u32::try_from(event.bytes()).unwrap_or(u32::MAX);
        let record = Record { offset, due_ms, stored, name: name.tag(), key, bytes };
        let expires = expires_ms(event.expires, record.due().max(moment.now));
        if expires.is_some_and(|expires| at_ms(expires) <= record.due().max(moment.now)) {
            return Published::Refused(Refusal::ExpiresTooEarly);
        }
        if record.due() > moment.now && self.schedule.len() >= self.config.pending_max {
            return Published::Refused(Refusal::TooManyPending { max: self.config.pending_max });
        }
        self.next_offset += 1;
        self.references.add(stored.op);
        if let Some(expires) = expires {
            let earlier = self.expiries.insert(record.offset, expires);
            assert!(earlier.is_none(), "the new offset {offset} has no expiry yet");
        }
        self.keep_job(offset, event);
        let fate = self.wait(record, moment, agenda);
        let named = Named::new(offset, moment.now, fate);
        if known.is_none() {
            self.ids.add(name, named);
        } else if self.schema.has(Feature::Fates) {
            self.ids.duplicates.put(name.tag(), named);
        }
        if self.schema.has(Feature::Fates)
            && !event.partition_key.is_empty()
            && matches!(fate, Fate::Scheduled { .. })
        {
            self.ids.keyed.add(NameHash::new("", event.message_id).tag(), record.slot());
        }
        Published::Accepted { offset: record.offset, due_ms }
    }

    /// Accepts an event from a backup. Consumer groups that had finished with it do not receive it.
    ///
    /// # Errors
    /// [`EventsError::UnknownGroup`], if the event is already due and names such a group.
    pub(in crate::events) fn restore(
        &mut self,
        (restored, statuses): (&RestoredEvent, &[EventStatus]),
        fields: &FieldTable,
        stored: Stored,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<Published, EventsError> {
        let seq = self.backlog.next_seq();
        let event = fields.in_place(&restored.event, stored.item);
        self.spare_restored(&event, moment);
        let published = self.publish((&event, event.hashes()), stored, moment, agenda);
        self.note_moved_ids(moment.now);
        // An event that is still scheduled, or was not accepted, has no deliveries.
        if self.backlog.next_seq() > seq {
            let mut statuses = statuses.iter().copied();
            for Ending { group, dead } in &restored.endings {
                let number = self.group_named(group)?;
                let status = statuses.next();
                let group = self.groups.get_mut(&number);
                if let Some(ended) = group.and_then(|group| group.restore_ending(seq, dead.clone())) {
                    if let Some(status) = status.filter(|status| *status != EventStatus::Processed) {
                        self.note_outcome(number, seq, status);
                    }
                    self.settled(&ended, moment.now);
                }
            }
        }
        Ok(published)
    }

    /// Adds a message id from a backup. Returns the offset that it assigned, if any.
    pub(in crate::events) fn remember(&mut self, past: &PastName, now: Timestamp) -> Option<u64> {
        let offset = self.next_offset;
        let is_taken = self.ids.remember(past, offset, now, self.id_limits());
        self.next_offset += u64::from(is_taken);
        self.note_moved_ids(now);
        is_taken.then_some(offset)
    }

    /// Makes up to `most` events ready that are due at `at`, after their alarm has fired. Returns
    /// their number.
    pub(in crate::events) fn fire(
        &mut self,
        at: Timestamp,
        most: u32,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> u32 {
        assert!(at <= moment.now, "an alarm does not fire early");
        assert!(most > 0, "a wake-up that has no work left takes no alarm");
        let fired: Vec<_> = (0..most).map_while(|_| self.schedule.take_due(at)).collect();
        for some in fired.chunks(PREFETCH_MAX) {
            self.ids.prefetch_fates(some.iter().map(|due| due.record().name));
            some.iter().for_each(|due| self.open(due, moment, agenda));
        }
        self.update_due_alarm(None, agenda);
        u32::try_from(fired.len()).unwrap_or(most)
    }

    /// Cancels a scheduled event. Returns its offset.
    ///
    /// # Errors
    /// [`EventsError::UnknownEvent`], [`EventsError::NotScheduled`].
    pub(in crate::events) fn cancel(
        &mut self,
        event: &EventName,
        now: Timestamp,
        agenda: &mut Agenda,
    ) -> Result<u64, EventsError> {
        self.cancel_slot(self.slot_of(event)?, now, agenda)
    }

    /// Cancels the event in a slot of the schedule. Returns its offset.
    ///
    /// # Errors
    /// [`EventsError::NotScheduled`].
    pub(in crate::events) fn cancel_slot(
        &mut self,
        slot: Slot,
        now: Timestamp,
        agenda: &mut Agenda,
    ) -> Result<u64, EventsError> {
        let record = self.take_scheduled(slot, agenda)?;
        self.note_cancel(&record, None, now);
        self.references.remove(record.stored.op);
        self.set_fate(&record, Fate::Cancelled, now);
        self.jobs.take_pending(record.offset);
        self.expiries.remove(&record.offset);
        Ok(record.offset)
    }

    /// Moves a scheduled event to another time. Returns its offset and that time.
    ///
    /// # Errors
    /// [`EventsError::UnknownEvent`], [`EventsError::NotScheduled`],
    /// [`EventsError::ExpiresEarlier`].
    pub(in crate::events) fn reschedule(
        &mut self,
        event: &EventName,
        due: Due,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<(u64, i64), EventsError> {
        let due_ms = due_ms(due, moment);
        let named = self.ids.get(NameHash::of(event));
        if let Some(expires) = named.and_then(|named| self.expiries.get(&named.offset))
            && *expires <= due_ms
        {
            return Err(EventsError::ExpiresEarlier(*expires));
        }
        self.move_slot(self.slot_of(event)?, due_ms, moment, agenda)
    }

    /// Moves the event in a slot of the schedule to another time. Returns its offset and that time.
    ///
    /// # Errors
    /// [`EventsError::NotScheduled`].
    pub(in crate::events) fn move_slot(
        &mut self,
        slot: Slot,
        due_ms: i64,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<(u64, i64), EventsError> {
        let mut record = self.take_scheduled(slot, agenda)?;
        record.due_ms = due_ms;
        let fate = self.wait(record, moment, agenda);
        self.set_fate(&record, fate, moment.now);
        Ok((record.offset, record.due_ms))
    }

    /// Returns the number of a consumer group, creating the group if necessary. With `insists`, an
    /// existing group must have these options.
    ///
    /// # Errors
    /// The options differ, the name or options are invalid, or there are too many groups.
    pub(in crate::events) fn group_or_new(
        &mut self,
        name: &str,
        options: &GroupOptions,
        insists: bool,
        moment: Moment,
    ) -> Result<u32, EventsError> {
        if let Some((number, group)) = self.present().find(|(_, group)| group.head.name == name) {
            return if insists { group.check_options(options).map(|()| number) } else { Ok(number) };
        }
        check_name("a consumer group's name", name)?;
        check_options(options)?;
        if u64_of(self.present().count()) >= u64::from(GROUPS_MAX) {
            return Err(EventsError::TooMany {
                what: "consumer groups of the topic".into(),
                max: GROUPS_MAX,
            });
        }
        let number = self.next_group();
        let start = self.place_of(options.start);
        let mut group = Group::new(name.to_string(), options.clone(), start, moment.op);
        group.records_attempts = self.schema.has(Feature::Fates);
        group.follow_gaps(&self.gaps);
        let earlier = self.groups.insert(number, group);
        assert!(earlier.is_none(), "a new consumer group takes no number of a retiring one");
        Ok(number)
    }

    /// Returns a group number above all existing ones, including those of retiring groups.
    pub(in crate::events) fn next_group(&self) -> u32 {
        self.groups.last_key_value().map_or(1, |(last, _)| last + 1)
    }

    /// Resolves a starting position to a sequence number.
    pub(in crate::events) fn place_of(&self, start: Start) -> u64 {
        match start {
            Start::Earliest => self.backlog.first_seq(),
            Start::Latest => self.stable_end().max(self.backlog.first_seq()),
            Start::At(seq) => seq.clamp(self.backlog.first_seq(), self.backlog.next_seq()),
            Start::Since(at) => self.backlog.since(at),
        }
    }

    /// Returns the consumer groups that are not retiring.
    pub(in crate::events) fn present(&self) -> impl Iterator<Item = (u32, &Group)> {
        let groups = self.groups.iter().filter(|(_, group)| !group.retiring());
        groups.map(|(number, group)| (*number, group))
    }

    /// Returns the number of the consumer group with this name.
    ///
    /// # Errors
    /// [`EventsError::UnknownGroup`].
    pub(in crate::events) fn group_named(&self, name: &str) -> Result<u32, EventsError> {
        let found = self.present().find(|(_, group)| group.head.name == name);
        found.map(|(number, _)| number).ok_or_else(|| EventsError::UnknownGroup(name.to_string()))
    }

    /// Returns a group's key in the agenda.
    pub(in crate::events) fn place(&self, group: u32) -> GroupKey {
        GroupKey { topic: self.number, group }
    }

    /// Grants buffered events in one group or in all, then applies the dead letter limit and
    /// retention.
    pub(in crate::events) fn grant(&mut self, group: Option<u32>, moment: Moment, agenda: &mut Agenda) {
        self.grant_in_turns(group, moment, agenda);
    }

    /// Like [`Self::grant`]. Returns what [`Group::grant`] returns for the last group.
    fn grant_in_turns(&mut self, group: Option<u32>, moment: Moment, agenda: &mut Agenda) -> Vec<u64> {
        let mut turns = Vec::new();
        if let Some(number) = group {
            self.record_news(number, moment);
        }
        if self.closes.is_some() {
            return turns;
        }
        let numbers: Vec<u32> = match group {
            Some(number) => alloc::vec![number],
            None => self.present().map(|(number, _)| number).collect(),
        };
        let sorting = Sorting::among(self.present().count());
        for number in numbers {
            self.record_news(number, moment);
            if self.groups.get(&number).is_some_and(Group::retiring) {
                self.continue_retirement(number, moment, agenda);
                continue;
            }
            let place = self.place(number);
            let stable_end = self.stable_end();
            let Some(group) = self.groups.get_mut(&number) else { continue };
            let end = stable_end.max(group.head.next);
            let backlog = &self.backlog;
            // Without their keys, the grants of one entry are equal, and the group stores them as a run.
            let needs_keys = group.head.options.mode == Mode::Ordered || !self.schema.has(Feature::GrantRuns);
            let edge = backlog.cold.next(group.head.next).map_or(end, |edge| edge.min(end));
            let candidate = |seq| match backlog.get(seq) {
                None => Candidate::Gone,
                Some(ready) if ready.expired => Candidate::Expired,
                Some(ready) if ready.expires.is_some_and(|expires| expires <= moment.now) => {
                    Candidate::Expires(ready.record.key)
                }
                Some(ready) => Candidate::Key(if needs_keys { ready.record.key } else { 0 }),
            };
            if !self.config.is_paused {
                if let Some(from) = group.reviews_from() {
                    group.review_lanes(place, backlog.cold.next(from), (&self.jobs, sorting), moment, agenda);
                }
                turns = group.grant(place, (edge, end), candidate, (&self.jobs, sorting), moment, agenda);
            }
            while let Some(ended) =
                self.groups.get_mut(&number).and_then(|group| group.drop_oldest_letter(self.config.dead_max))
            {
                self.note_outcome(number, ended.seq(), EventStatus::Dropped);
                self.settled(&ended, moment.now);
            }
            if let Some(group) = self.groups.get_mut(&number)
                && group.awaits_oldest_letter(self.config.dead_max)
            {
                group.defer_work(place, moment, agenda);
            }
        }
        self.apply_retention(moment, agenda);
        turns
    }

    /// Grants up to `count` buffered events to a pulling member. Jobs are listed in the order of their turns, because
    /// a broker releases the last ones if its answer has no room for all.
    ///
    /// # Errors
    /// [`EventsError::TooMany`] if the consumer group is full.
    pub(in crate::events) fn claim(
        &mut self,
        number: u32,
        (member, count, lease): (MemberId, u32, Nanos),
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<Deliveries, EventsError> {
        let place = self.place(number);
        let Some(group) = self.groups.get_mut(&number) else { return Ok(Deliveries::default()) };
        let before = group.begin_claim(place, (member, count, lease), moment, agenda)?;
        if self.schema.has(Feature::FairRetries) {
            // A member that asks for work is not hung.
            group.set_late(member, false);
        }
        let turns = self.grant_in_turns(Some(number), moment, agenda);
        let claimer = self.groups.get_mut(&number);
        let mut granted = claimer.map(|group| group.end_claim(member, &before)).unwrap_or_default();
        if !turns.is_empty() {
            let ranks: BTreeMap<u64, usize> = turns.into_iter().zip(0..).collect();
            granted.sort_by_key(|seq| ranks.get(seq));
        }
        if self.groups.get(&number).is_some_and(Group::has_repeats) {
            // They may have waited for the credits that have just ended.
            self.grant(Some(number), moment, agenda);
        }
        let Some(group) = self.groups.get(&number) else { return Ok(Deliveries::default()) };
        let deliveries = granted.into_iter().filter_map(|seq| self.delivery(group, seq)).collect();
        Ok(Deliveries { deliveries, more: false })
    }

    /// Redrives the given dead letters, except expired ones. Returns their number.
    pub(in crate::events) fn redrive(&mut self, number: u32, letters: &[u64], now: Timestamp) -> u32 {
        let mut count = 0;
        for &seq in letters {
            let ready = self.backlog.get_in_memory(seq).filter(|ready| !ready.expired);
            if let Some(offset) = ready.map(|ready| ready.record.offset)
                && self.groups.get_mut(&number).is_some_and(|group| group.redrive(&[seq]) > 0)
            {
                self.note_redrive(number, offset, now);
                count += 1;
            }
        }
        count
    }

    /// Makes a scheduled event ready.
    fn open(&mut self, due: &schedule::Due, moment: Moment, agenda: &mut Agenda) {
        let fate = self.make_ready(due, moment, agenda);
        self.set_fate(due.record(), fate, moment.now);
    }

    fn make_ready(&mut self, due: &schedule::Due, moment: Moment, agenda: &mut Agenda) -> Fate {
        let record = due.record();
        assert!(record.due() <= moment.now, "event {} does not become ready early", record.offset);
        let expires = self.expiries.remove(&record.offset).map(at_ms);
        let job = self.jobs.take_pending(record.offset);
        let overlap = job.as_ref().map_or(Overlap::None, |job| self.overlap_of(job));
        if matches!(overlap, Overlap::Whole) {
            self.references.remove(record.stored.op);
            return Fate::Unprocessed(EventStatus::Skipped);
        }
        let seq = self.backlog.open(due, moment.now, expires);
        if let Some(job) = job {
            self.begin_job(seq, job, overlap, moment);
        }
        if self.schema.has(Feature::Logs) {
            self.log.times.note(seq, record.due_ms);
        }
        if let Some(expires) = expires {
            agenda.set(expires, Alarm::Expires { topic: self.number, seq });
        }
        Fate::Ready { seq }
    }

    /// Schedules an event, or makes it ready if it is already due.
    fn wait(&mut self, record: Record, moment: Moment, agenda: &mut Agenda) -> Fate {
        assert!(record.offset < self.next_offset, "a waiting event has an offset of this partition");
        let before = self.schedule.next();
        match self.schedule.accept(record, moment.now) {
            Some(due) => self.make_ready(&due, moment, agenda),
            None => {
                self.update_due_alarm(before, agenda);
                Fate::Scheduled { due_ms: record.due_ms }
            }
        }
    }

    /// Moves the `Due` alarm from `before` to the earliest scheduled event.
    pub(in crate::events) fn update_due_alarm(&self, before: Option<Timestamp>, agenda: &mut Agenda) {
        let next = self.schedule.next();
        let alarm = Alarm::Due { topic: self.number };
        if before == next || self.closes.is_some() {
            return;
        }
        if let Some(at) = before {
            agenda.clear(at, alarm);
        }
        if let Some(at) = next {
            agenda.set(at, alarm);
        }
    }

    fn slot_of(&self, event: &EventName) -> Result<Slot, EventsError> {
        let named = self.ids.get(NameHash::of(event));
        named.ok_or_else(|| EventsError::UnknownEvent(event.message_id.clone()))?.slot()
    }

    fn take_scheduled(&mut self, slot: Slot, agenda: &mut Agenda) -> Result<Record, EventsError> {
        let before = self.schedule.next();
        let record = self.schedule.remove(slot);
        let record = record.ok_or_else(|| EventsError::NotScheduled("scheduled".to_string()))?;
        self.update_due_alarm(before, agenda);
        Ok(record)
    }

    fn refusal(&self, event: &EventInPlace<'_>) -> Option<Refusal> {
        let EventInPlace { partition_key, message_id, ordering_key, .. } = event;
        if message_id.is_empty() {
            return Some(Refusal::NoMessageId);
        }
        let names = [
            ("message_id", message_id, MESSAGE_ID_BYTES_MAX),
            ("partition_key", partition_key, KEY_BYTES_MAX),
            ("ordering_key", ordering_key, KEY_BYTES_MAX),
        ];
        for (what, name, max) in names {
            if u64_of(name.len()) > u64::from(max) {
                return Some(Refusal::NameTooLong { what: what.to_string(), max });
            }
        }
        let max = self.config.payload_bytes_max;
        if u64_of(event.payload.len()) > u64::from(max) {
            return Some(Refusal::PayloadTooLong { max });
        }
        if event.field_bytes.0 > FIELDS_BYTES_MAX {
            return Some(Refusal::MetaTooLong { max: FIELDS_BYTES_MAX });
        }
        let exempt = if self.schema.has(Feature::Logs) { event.folded_record_bytes() } else { 0 };
        (u64_of(event.meta_bytes() - exempt) > u64::from(META_BYTES_MAX))
            .then_some(Refusal::MetaTooLong { max: META_BYTES_MAX })
    }
}

/// Returns the expiry time of an event that is due at `due`, in milliseconds since the Unix epoch.
pub(in crate::events) fn expires_ms(expires: Option<Expires>, due: Timestamp) -> Option<i64> {
    match expires? {
        Expires::At(at) => Some(at),
        Expires::After(useful) => {
            let due_ms = due.as_nanos().div_ceil(NANOS_PER_MS);
            Some(i64::try_from(due_ms.saturating_add(useful)).unwrap_or(i64::MAX))
        }
    }
}

/// Resolves a due time to milliseconds since the Unix epoch.
pub(in crate::events) fn due_ms(due: Due, moment: Moment) -> i64 {
    due_ms_from(due, moment.now)
}

/// Like [`due_ms`], for a command that has no op yet.
pub(in crate::events) fn due_ms_from(due: Due, now: Timestamp) -> i64 {
    match due {
        Due::At(at) => at,
        Due::In(delay) => {
            let at = (now.as_nanos() / NANOS_PER_MS).saturating_add(delay);
            // Round up, so that the event is never early: the current millisecond has already
            // begun.
            i64::try_from(at.saturating_add(u64::from(delay > 0))).unwrap_or(i64::MAX)
        }
    }
}

pub(in crate::events) fn check_options(options: &GroupOptions) -> Result<(), EventsError> {
    let is_allowed = ACK_TIMEOUT_MS.contains(&(options.ack_timeout.as_nanos() / NANOS_PER_MS));
    if !is_allowed {
        let least = ACK_TIMEOUT_MS.start();
        let most = ACK_TIMEOUT_MS.end();
        return Err(EventsError::OutOfRange {
            what: "ack_timeout".into(),
            allowed: format!("{least} to {most} ms"),
        });
    }
    let bytes: usize = options.filter.iter().map(|(key, value)| key.len() + value.len()).sum();
    if bytes > FILTER_BYTES_MAX {
        return Err(EventsError::OutOfRange {
            what: "filter".into(),
            allowed: format!("up to {FILTER_BYTES_MAX} bytes"),
        });
    }
    Ok(())
}

/// The maximum size of a consumer group's filter, in bytes.
const FILTER_BYTES_MAX: usize = 4096;
/// The maximum number of consumer groups in a partition.
pub(in crate::events) const GROUPS_MAX: u32 = 256;
/// The allowed ack timeouts, in milliseconds.
const ACK_TIMEOUT_MS: core::ops::RangeInclusive<u64> = 10..=12 * 3600 * 1000;
/// Old names forgotten for each published event, so that they are dropped faster than they are
/// added.
pub(in crate::events) const IDS_FORGOTTEN_AT_ONCE: usize = 4;
const NANOS_PER_MS: u64 = 1_000_000;

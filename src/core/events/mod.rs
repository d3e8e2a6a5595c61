//! The event database: a replicated state machine that stores events and delivers each at its due
//! time.
//!
//! A consensus group of kind `events` holds at most one partition of each topic. Every decision is
//! made by a log entry, in consensus time: publishing, becoming due, granting a delivery to a
//! consumer, settling it, and every timeout. The primary has no private state, so a failover loses
//! nothing.
//!
//! ```text
//!            ids              schedule           backlog            group
//! publish -----> accepted -----> scheduled -----> ready -----> open -----> settled or dead
//!    |                              |                           |
//!    '-> refused, duplicate         '-> cancelled               '-> backoff, then open again
//! ```
//!
//! An event has two numbers in its partition. Its *offset* counts events in the order in which they
//! were accepted. Its *sequence number* (`seq`) counts them in the order in which they became due,
//! the *ready sequence*. Every consumer group receives each ready event. See
//! `docs/internals/events.md`.
//!
//! Invariants:
//! * An accepted event is scheduled, ready or finished. Only `schedule.rs` creates a
//!   `schedule::Due`, and no event becomes ready without one. Only `group/settle.rs` creates a
//!   `group::Ended`, and no group finishes an event without one.
//! * No event is ready before its due time, by the consensus time of that moment.
//! * The agenda of timers is derived from the rest of the state.
//! * A consumer group's floor never passes an event that is neither settled nor dead.

mod agenda;
mod api;
mod backlog;
mod bounds;
mod continuity;
mod event;
mod fates;
mod format;
mod forwarding_dedup;
mod gaps;
mod group;
mod ids;
mod in_place;
mod job_state;
mod log;
mod log_state;
mod model;
mod name;
mod partition;
mod query;
mod rebuild;
mod recurring;
mod references;
mod released;
mod schedule;
mod snapshot;
mod split;
mod status;
#[cfg(test)]
mod tests;
mod timers;
mod topic;

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::collections::PersistentMap;
use crate::kernel::{ApplyContext, ChrApplication, Chunk, Cursor, Event, QueryContext, Schema};
use crate::model::{Feature, Form, PublishOutcome};
use crate::types::{GroupInit, Nanos, Op, Timestamp, u64_of};
use agenda::{Agenda, Alarm};
pub use api::answer::{Deliveries, Delivery, EventsAnswer, Published, Settled};
pub use api::command::{
    Carried, DeadLetter, Disposition, Due, Ending, EventsCommand, Expires, Forwarded, GrantId, GroupChange,
    GroupOptions, Holder, MemberId, Mode, NewEvent, PastEnd, PastName, RestoredEvent, Rule, Settlement,
    Source, Start, Stored,
};
pub use api::error::{EventsError, Refusal, check_name};
pub use api::log_command::{
    AppendError, Grace, LogAnswer, LogCommand, LogId, MarkedRecord, PlacedEvent, ProducerSequence,
    RECORDS_MAX, RecordBatch, STAGED_MAX, StagedAck, StagedPart,
};
pub use api::log_view::{Cleaning, LogPage, LogRead, LogRun};
pub use api::view::{
    DeadView, DeliveryState, EventState, EventView, EventsQuery, EventsView, GroupView, Held, HeldPlace,
    KeptFrom, KeptView, PartitionView, RecurringView, ScheduledView,
};
use bounds::Bounds;
use event::FieldTable;
pub use fates::{
    Activity, ExtendedAnswer, ExtendedCommand, FateQuery, FateReport, FateView, GroupActivity, NamedEvents,
    Statuses,
};
pub use format::PublishedEvents;
use group::Moment;
pub use group::{ATTEMPT_REASON_BYTES_MAX, ATTEMPTS_KEPT, AttemptOutcome, DeliveryAttempt};
use ids::PREFETCH_MAX;
use in_place::{EventInPlace, PublishInPlace};
use log_state::Participants;
use model::Command;
use name::EventHashes;
pub use name::{EventName, NameHash, ordering_hash};
use partition::Partition;
use partition::table::Partitions;
use rebuild::Rebuilds;
use recurring::Plan;
pub use recurring::RECURRING_PAYLOAD_BYTES_MAX;
pub use released::{FATES_SCHEMA, LOG_KEPT_MAX, RECORD_META_BYTES_MAX, RECORD_META_KEY};
pub use split::{InheritedGroup, KeyHalf, MovedEvent, SPLIT_DEPTH_MAX, SplitKey};
pub use status::EventStatus;
pub use timers::Timers;
pub use topic::{
    KEY_BYTES_MAX, MESSAGE_ID_BYTES_MAX, META_BYTES_MAX, NAME_BYTES_MAX, TopicConfig, WHY_BYTES_MAX,
};

/// Unstable items for the other crates of Chronon. They may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use super::api::job_calls::{
        AttemptDetail, CancelledEvent, CancelledStage, EventOutcome, EventPlace, GroupJobs, JobAnswer,
        JobCommand, JobQuery, JobView, Notice, NoticePage, NoticeSubject, StagedAckRow,
    };
    pub use super::api::jobs::{
        AttemptReport, BadOption, GroupLimits, JobOptions, PRIORITY_LOWEST, RESULT_BYTES_MAX, Rate, Share,
        TRACE_BYTES_MAX, WORKER_BYTES_MAX,
    };
    pub use super::api::planning::{
        CatchUp, Declaration, PlanCursor, Room, ScheduleGuard, ScheduleOptions, ScheduleRole, ScheduleTerms,
        Transfer, UnplannedPage,
    };
    pub use super::event::{
        EventData, EventOrigin, EventRef, FieldRow, FieldTable, OptionalFields, RecordParts, WebhookTerms,
    };
    pub use super::fates::{StagedPage, StagedRow};
    pub use super::format::{
        Carriers, Compressed, Encoding, Envelope, ExcerptContent, Family, FamilyAnswer, PackedEvent,
        PackedEvents,
    };
    pub use super::model::{AppendOutcome, Command, CommandAnswer};
    pub use super::rebuild::{Inventory, PartitionFacts};
}

/// The former name of [`GrantId`].
pub use self::GrantId as GrantPlace;

/// The events application. All of its state is in [`EventsState`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Events;

/// The partitions of one consensus group.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct EventsState {
    numbers: PersistentMap<String, u32>,
    partitions: Partitions,
    /// The most recently deleted topic ids, with the op of each deletion. They keep a gateway with
    /// a stale catalog from reopening a topic.
    closed: BTreeMap<u32, Op>,
    agenda: Agenda,
    schema: Schema,
    transactions: Participants,
    rebuilds: Rebuilds,
}

impl ChrApplication for Events {
    const SCHEMA: Schema = Schema::introducing(Feature::NEWEST);
    type State = EventsState;
    type QueryRequest = EventsQuery;
    type QueryResponse = EventsView;
    type Error = EventsError;

    fn genesis(&self, _group: &GroupInit) -> EventsState {
        EventsState::default()
    }

    fn apply(
        &self,
        state: &mut EventsState,
        event: Event<'_>,
        ctx: &mut ApplyContext<'_>,
    ) -> Result<Bytes, EventsError> {
        let moment = Moment { now: ctx.timestamp(), op: ctx.op() };
        state.partitions.begin_entry(moment.op);
        match event {
            Event::Command(body) => match state.apply(body, ctx.index(), moment) {
                Ok(answer) => Ok(Bytes::from(answer)),
                Err(error) => Err(Form::of(body).refusal(error)),
            },
            Event::Wakeup => {
                state.run_alarms(moment);
                Ok(Bytes::new())
            }
            Event::SideEffect { .. } => Err(EventsError::Malformed),
        }
    }

    fn query(&self, state: &EventsState, request: EventsQuery, _ctx: &mut QueryContext) -> EventsView {
        state.view(&request)
    }

    fn is_query_ready(&self, state: &EventsState, request: &EventsQuery) -> bool {
        state.is_query_ready(request)
    }

    fn has_news(&self, state: &Self::State, request: &Self::QueryRequest) -> bool {
        self.is_query_ready(state, request)
    }

    fn snapshot(&self, state: &EventsState, from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        snapshot::write(state, &from, out)
    }

    fn restore(&self, state: &mut EventsState, from: Schema, chunk: &[u8]) -> Result<(), EventsError> {
        snapshot::read(state, from, chunk)
    }

    fn migrate(&self, state: &mut EventsState, _from: Schema, to: Schema) {
        state.partitions.forget_touches();
        state.activate(to);
    }

    /// Allows the commands that let consumers progress or that free space.
    fn allowed_when_disk_full(&self, _state: &EventsState, command: &[u8]) -> bool {
        Command::decode(command).is_ok_and(|command| command.frees_space())
    }

    fn relieves(&self, state: &Self::State, command: &[u8]) -> bool {
        self.allowed_when_disk_full(state, command)
    }

    fn oldest_referenced_op(&self, state: &EventsState) -> Option<Op> {
        state.oldest_referenced_op()
    }

    fn refers_from(&self, state: &Self::State) -> Option<Op> {
        self.oldest_referenced_op(state)
    }

    fn keeps_history(&self, _state: &EventsState) -> bool {
        false
    }

    fn next_wakeup(&self, state: &EventsState) -> Option<Timestamp> {
        state.agenda.next()
    }
}

impl EventsState {
    /// Executes a command body, and returns the encoded answer.
    fn apply(&mut self, body: &[u8], index: u32, moment: Moment) -> Result<Vec<u8>, EventsError> {
        let (mut command, envelope) =
            Command::decode_with_envelope(body).map_err(|_| EventsError::Malformed)?;
        let form = Form::of(body);
        if form == Form::Tagged && !self.schema.has(Feature::TaggedForm) {
            return Err(EventsError::Malformed);
        }
        if command.feature().is_some_and(|feature| !self.schema.has(feature)) {
            return Err(EventsError::Malformed);
        }
        if let Some(id) = envelope.topic_id {
            self.require_topic_id(command.partition_name().ok_or(EventsError::Malformed)?, id)?;
        }
        if let Some(guard) = envelope.guard {
            self.require_schedule(command.partition_name().ok_or(EventsError::Malformed)?, guard)?;
        }
        if let Some(revision) = envelope.revision_max {
            self.require_revision(command.partition_name().ok_or(EventsError::Malformed)?, revision)?;
        }
        if envelope.worker.is_some() || !envelope.reports.is_empty() {
            return match (command, envelope.worker) {
                (Command::Base(command), Some(worker)) if envelope.reports.is_empty() => {
                    Ok(form.answer(self.execute_for_worker(command, &worker, moment)?))
                }
                (Command::Extended(command), None) => {
                    Ok(form.answer(self.execute_with_reports(command, envelope.reports, moment)?))
                }
                _ => Err(EventsError::Malformed),
            };
        }
        let fields = envelope.events;
        Ok(match command {
            Command::Publish(PublishInPlace { topic, events }) => {
                form.published(self.publish(&topic, &events, envelope.hashes, index, moment)?)
            }
            Command::Base(command) => {
                if self.schema.has(Feature::ScheduleContinuity) {
                    self.protect_occurrences(&command, moment)?;
                }
                form.answer(self.execute(command, &fields, index, moment)?)
            }
            Command::Extended(command) => {
                form.answer(self.execute_extended(command, &fields, index, moment)?)
            }
            Command::Log(command) => form.answer(self.execute_log(command, &fields, index, moment)?),
        })
    }

    fn execute(
        &mut self,
        command: EventsCommand,
        fields: &FieldTable,
        index: u32,
        moment: Moment,
    ) -> Result<EventsAnswer, EventsError> {
        match command {
            EventsCommand::Open { topic, config, id } => self.open((topic, id), config, moment),
            EventsCommand::Close { topic, id } => Ok(self.close(&topic, id, moment)),
            // `apply` decodes `Publish` in place and does not come here.
            EventsCommand::Publish { topic, events } => {
                let events: Vec<EventInPlace<'_>> =
                    (0..).zip(&events).map(|(item, event)| fields.in_place(event, item)).collect();
                let outcomes = self.publish(&topic, &events, Vec::new(), index, moment)?;
                Ok(EventsAnswer::Published(outcomes.into_iter().map(Published::from).collect()))
            }
            EventsCommand::Forward { topic, source, settled, events } => {
                check_range("events", u64_of(events.len()), 1, BATCH_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let source = partition.advance_source(&source, settled, events.len());
                let mut results = Vec::with_capacity(events.len());
                for (item, event) in (0..).zip(&events) {
                    let stored = Stored { op: moment.op, index, item };
                    results.push(
                        partition.forward(source, event, fields, stored, moment, agenda).map(Published::from),
                    );
                }
                partition.grant(None, moment, agenda);
                Ok(EventsAnswer::Forwarded(results))
            }
            EventsCommand::Restore { topic, events } => {
                let events: Vec<_> = events.into_iter().map(|event| (event, Vec::new())).collect();
                self.restore(&topic, &events, fields, index, moment)
            }
            EventsCommand::Remember { topic, names } => {
                check_range("names", u64_of(names.len()), 1, BATCH_MAX)?;
                let (partition, _) = self.partition(&topic)?;
                let taken = names.iter().map(|past| partition.remember(past, moment.now));
                Ok(EventsAnswer::Remembered(taken.collect()))
            }
            EventsCommand::Carry { topic, id, events, ended } => {
                check_range("events", u64_of(events.len()), 0, BATCH_MAX)?;
                check_range("events that have ended", u64_of(ended.len()), 0, BATCH_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                if partition.id != id {
                    return Err(EventsError::OtherTopic { topic, id: partition.id });
                }
                let stored = |item| Stored { op: moment.op, index, item };
                let moved =
                    (0..).zip(&events).map(|(item, carried)| partition.relocate(carried, stored(item)));
                let moved = moved.collect();
                ended.into_iter().for_each(|seq| partition.evict_ended(seq, agenda));
                Ok(EventsAnswer::Carried(moved))
            }
            EventsCommand::Cancel { topic, event } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.cancel(&event, agenda).map(|offset| EventsAnswer::Cancelled { offset })
            }
            EventsCommand::Reschedule { topic, event, due } => {
                let (partition, agenda) = self.partition(&topic)?;
                let (offset, due_ms) = partition.reschedule(&event, due, moment, agenda)?;
                partition.grant(None, moment, agenda);
                Ok(EventsAnswer::Rescheduled { offset, due_ms })
            }
            EventsCommand::Recur { topic, schedule, rule, event } => {
                let (partition, agenda) = self.partition(&topic)?;
                let made = Stored { op: moment.op, index, item: 0 };
                partition.recur(schedule, rule, (&event, made), moment, agenda)
            }
            EventsCommand::Occur { topic, schedule, revision, after_ms, until_ms, events } => {
                check_range("occurrences", u64_of(events.len()), 0, OCCURRENCES_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let stored = |item| Stored { op: moment.op, index, item };
                let plan = Plan { revision, after_ms, until_ms };
                partition.occur(&schedule, plan, (&events, stored), fields, moment, agenda)
            }
            EventsCommand::Pause { topic, schedule, pauses } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.pause(&schedule, pauses, moment, agenda)
            }
            EventsCommand::Forget { topic, schedule } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.forget_schedule(&schedule, agenda)
            }
            EventsCommand::MakeGroup { topic, group, options } => {
                let (partition, _) = self.partition(&topic)?;
                partition.group_or_new(&group, &options, true, moment).map(|_| EventsAnswer::GroupMade)
            }
            EventsCommand::Attach { topic, group, options, insists, member, credits, lease } => {
                check_range("credits", u64::from(credits), 0, u64::from(CREDITS_MAX))?;
                check_range("a member's lease in ms", ms(lease), LEASE_MS_MIN, LEASE_MS_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let number = partition.group_or_new(&group, &options, insists, moment)?;
                let place = partition.place(number);
                let mut options = options;
                if let Some(group) = partition.groups.get_mut(&number) {
                    group.attach(place, (member, credits, lease), moment, agenda)?;
                    options.clone_from(&group.head.options);
                }
                partition.grant(Some(number), moment, agenda);
                let open = partition.deliveries(number, member, GrantId::default());
                Ok(EventsAnswer::Attached { options, open })
            }
            EventsCommand::Claim { topic, group, options, insists, member, count, lease } => {
                check_range("count", u64::from(count), 1, u64::from(CLAIM_MAX))?;
                check_range("a member's lease in ms", ms(lease), LEASE_MS_MIN, LEASE_MS_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let number = partition.group_or_new(&group, &options, insists, moment)?;
                let granted = partition.claim(number, (member, count, lease), moment, agenda)?;
                let made_with = partition.groups.get(&number).map(|group| group.head.options.clone());
                Ok(EventsAnswer::Claimed { options: made_with.unwrap_or(options), granted })
            }
            EventsCommand::Settle { topic, group, member, settlements, after } => {
                let settlements = settlements.into_iter().map(|settlement| (settlement, false)).collect();
                self.settle((&topic, &group), member, (settlements, &[]), after, moment)
            }
            EventsCommand::Detach { topic, group, member, begun } => {
                let (partition, agenda) = self.partition(&topic)?;
                let number = partition.group_named(&group)?;
                let place = partition.place(number);
                if let Some(group) = partition.groups.get_mut(&number) {
                    group.detach(place, (member, begun), moment, agenda)?;
                }
                partition.grant(Some(number), moment, agenda);
                Ok(EventsAnswer::Detached)
            }
            EventsCommand::Redrive { topic, group, letters } => {
                check_range("letters", u64_of(letters.len()), 1, BATCH_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let number = partition.group_named(&group)?;
                let count = partition.redrive(number, letters);
                partition.grant(Some(number), moment, agenda);
                Ok(EventsAnswer::Revived(count))
            }
            EventsCommand::Retain { topic, age, bytes, below } => {
                let (partition, agenda) = self.partition(&topic)?;
                let bounds = Bounds::ordered(moment.now, age, bytes, below);
                let (events, bytes) = partition.evict(&bounds, BATCH_MAX, agenda);
                partition.apply_retention(moment, agenda);
                Ok(EventsAnswer::Retained { events, bytes })
            }
            EventsCommand::PauseGroup { topic, group, pauses } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.pause_group(&group, pauses, moment, agenda)
            }
            EventsCommand::Seek { topic, group, to } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.seek(&group, to, moment, agenda)
            }
            EventsCommand::AlterGroup { topic, group, change } => {
                let (partition, _) = self.partition(&topic)?;
                partition.alter_group(&group, &change)
            }
            EventsCommand::DeleteGroup { topic, group, force } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.delete_group(&group, force, moment, agenda)
            }
            EventsCommand::Discard { topic, group, letters } => {
                check_range("letters", u64_of(letters.len()), 1, BATCH_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let number = partition.group_named(&group)?;
                let mut count = 0;
                for seq in letters {
                    let group = partition.groups.get_mut(&number);
                    if let Some(ended) = group.and_then(|group| group.discard(seq)) {
                        partition.settled(&ended);
                        count += 1;
                    }
                }
                partition.apply_retention(moment, agenda);
                Ok(EventsAnswer::Revived(count))
            }
        }
    }

    fn open(
        &mut self,
        (topic, id): (String, u32),
        config: TopicConfig,
        moment: Moment,
    ) -> Result<EventsAnswer, EventsError> {
        check_name("a topic's name", &topic)?;
        if self.closed.contains_key(&id) {
            return Err(EventsError::TopicDeleted(topic));
        }
        if let Some(number) = self.numbers.get(&topic) {
            let partition = self.partitions.get_mut(number);
            if let Some(other) = partition.as_ref().filter(|known| known.id != id) {
                return Err(EventsError::OtherTopic { topic, id: other.id });
            }
            if let Some(partition) = partition.filter(|known| known.config.revision < config.revision) {
                partition.config = config;
                partition.clear_retain_alarm(&mut self.agenda);
                partition.grant(None, moment, &mut self.agenda);
            }
            return Ok(EventsAnswer::Opened);
        }
        if u64_of(self.partitions.len()) >= u64::from(TOPICS_MAX) {
            return Err(EventsError::TooMany { what: "topics".into(), max: TOPICS_MAX });
        }
        let number = self.partitions.last().map_or(1, |(last, _)| last + 1);
        self.numbers.insert(topic.clone(), number);
        let mut partition = Partition::new(number, (topic, id), config, self.schema);
        if let first_seq @ 1.. = self.rebuilds.first_seq_of(id) {
            partition.leave_gap(first_seq);
        }
        self.partitions.insert(number, partition);
        Ok(EventsAnswer::Opened)
    }

    /// Deletes a topic, even if it was never opened in this group.
    fn close(&mut self, topic: &str, id: u32, moment: Moment) -> EventsAnswer {
        self.closed.insert(id, moment.op);
        if u64_of(self.closed.len()) > u64::from(TOPICS_MAX)
            && let Some(oldest) = self.closed.iter().min_by_key(|(_, op)| **op).map(|(id, _)| *id)
        {
            self.closed.remove(&oldest);
        }
        let number = self.number_of(topic);
        let partition = number.and_then(|number| self.partitions.get_mut(&number));
        let Some(partition) = partition.filter(|known| known.id == id) else {
            return EventsAnswer::Closed { scheduled: 0, ready: 0, dead: 0 };
        };
        self.numbers.remove(&String::from(topic));
        partition.close(moment, &mut self.agenda)
    }

    fn publish(
        &mut self,
        topic: &str,
        events: &[EventInPlace<'_>],
        mut hashes: Vec<EventHashes>,
        index: u32,
        moment: Moment,
    ) -> Result<Vec<PublishOutcome>, EventsError> {
        check_range("events", u64_of(events.len()), 1, BATCH_MAX)?;
        let (partition, agenda) = self.partition(topic)?;
        if hashes.is_empty() {
            hashes.extend(events.iter().map(EventInPlace::hashes));
        }
        let names: Vec<NameHash> = hashes.iter().map(|hashes| hashes.name).collect();
        let mut results = Vec::with_capacity(events.len());
        for ((item, event), hashes) in (0..).zip(events).zip(hashes) {
            if results.len().is_multiple_of(PREFETCH_MAX) {
                let next = results.len()..events.len().min(results.len() + PREFETCH_MAX);
                partition.prefetch(&events[next.clone()], &names[next], moment);
            }
            let stored = Stored { op: moment.op, index, item };
            results.push(partition.publish_routed((event, hashes), stored, moment, agenda));
        }
        partition.grant(None, moment, agenda);
        Ok(results)
    }

    fn restore(
        &mut self,
        topic: &str,
        events: &[(RestoredEvent, Vec<EventStatus>)],
        fields: &FieldTable,
        index: u32,
        moment: Moment,
    ) -> Result<EventsAnswer, EventsError> {
        check_range("events", u64_of(events.len()), 1, BATCH_MAX)?;
        let (partition, agenda) = self.partition(topic)?;
        for ending in events.iter().flat_map(|(restored, _)| &restored.endings) {
            partition.group_named(&ending.group)?;
        }
        let mut results = Vec::with_capacity(events.len());
        for (item, (restored, statuses)) in (0..).zip(events) {
            let stored = Stored { op: moment.op, index, item };
            results.push(partition.restore((restored, statuses), fields, stored, moment, agenda)?.into());
        }
        partition.grant(None, moment, agenda);
        Ok(EventsAnswer::Published(results))
    }

    fn settle(
        &mut self,
        (topic, group): (&str, &str),
        member: MemberId,
        (settlements, statuses): (Vec<(Settlement, bool)>, &[Option<u16>]),
        after: Option<GrantId>,
        moment: Moment,
    ) -> Result<EventsAnswer, EventsError> {
        check_range("settlements", u64_of(settlements.len()), 0, BATCH_MAX)?;
        let (partition, agenda) = self.partition(topic)?;
        partition.settle((group, member), (settlements, statuses), after, moment, agenda)
    }

    /// Handles the alarms that are due, up to [`ALARMS_MAX`]. The next log entry handles the rest.
    fn run_alarms(&mut self, moment: Moment) {
        let mut touched = Vec::new();
        let mut left = ALARMS_MAX;
        while left > 0
            && let Some((at, alarm)) = self.agenda.take_due(moment.now)
        {
            let mut handled = 1;
            let (topic, group) = match alarm {
                Alarm::Due { topic }
                | Alarm::Expires { topic, .. }
                | Alarm::Retain { topic }
                | Alarm::Close { topic }
                | Alarm::Plan { topic, .. } => (topic, None),
                Alarm::BackoffEnded { topic, group, .. }
                | Alarm::Unsettled { topic, group, .. }
                | Alarm::LeaseExpired { topic, group, .. }
                | Alarm::Paced { topic, group, .. }
                | Alarm::Grant { topic, group } => (topic, Some(group)),
            };
            let Some(partition) = self.partitions.get_mut(&topic) else { continue };
            let agenda = &mut self.agenda;
            match (alarm, group.and_then(|number| partition.groups.get_mut(&number))) {
                (Alarm::Due { .. }, _) => handled = partition.fire(at, left, moment, agenda),
                (Alarm::Expires { seq, .. }, _) => partition.expire(seq, agenda),
                (Alarm::Close { .. }, _) => {
                    partition.close_further(moment, agenda);
                    if partition.closes.is_none() {
                        self.partitions.remove(&topic);
                    }
                }
                (Alarm::Retain { .. }, _) => partition.retain_alarm_was_taken(),
                (Alarm::Plan { schedule, .. }, _) => partition.wants_plan(schedule, agenda),
                (_, None) => {}
                (Alarm::BackoffEnded { seq, .. }, Some(group)) => group.end_backoff(seq, self.schema),
                (Alarm::Unsettled { topic, group: number, seq }, Some(group)) => {
                    let place = group::GroupKey { topic, group: number };
                    group.time_out(place, seq, self.schema.has(Feature::LateAcks), moment, agenda);
                }
                (Alarm::LeaseExpired { topic, group: number, member }, Some(group)) => {
                    let place = group::GroupKey { topic, group: number };
                    group.expire_member(place, member, self.schema.has(Feature::LateAcks), moment, agenda);
                }
                (Alarm::Grant { .. }, Some(group)) => group.clear_deferred(),
                (Alarm::Paced { flow, .. }, Some(group)) => _ = group.end_pace(flow),
            }
            touched.push((topic, group));
            left -= handled;
        }
        touched.sort_unstable();
        touched.dedup();
        for (topic, group) in touched {
            if let Some(partition) = self.partitions.get_mut(&topic) {
                partition.grant(group, moment, &mut self.agenda);
            }
        }
    }

    fn partition(&mut self, topic: &str) -> Result<(&mut Partition, &mut Agenda), EventsError> {
        let unknown = || EventsError::UnknownTopic(String::from(topic));
        let number = self.number_of(topic).ok_or_else(unknown)?;
        let partition = self.partitions.get_mut(&number).ok_or_else(unknown)?;
        assert!(partition.closes.is_none(), "no command reaches a deleted partition");
        Ok((partition, &mut self.agenda))
    }

    /// Refuses the command of a broker that has missed the deletion of a topic and the creation of another.
    fn require_topic_id(&self, name: &String, id: u32) -> Result<(), EventsError> {
        match self.numbers.get(name).and_then(|number| self.partitions.get(number)) {
            Some(other) if other.id != id => {
                Err(EventsError::OtherTopic { topic: name.clone(), id: other.id })
            }
            _ => Ok(()),
        }
    }

    /// Refuses the late command of a restore that another one has taken over.
    fn require_revision(&self, name: &str, revision: u64) -> Result<(), EventsError> {
        let current = self.partition_of(name).map_or(0, |partition| partition.config.revision);
        check_range("the revision of the topic", current, 0, revision)
    }

    fn number_of(&self, topic: &str) -> Option<u32> {
        self.numbers.get(&String::from(topic)).copied()
    }
}

fn check_range(what: &str, value: u64, least: u64, most: u64) -> Result<(), EventsError> {
    if (least..=most).contains(&value) {
        return Ok(());
    }
    Err(EventsError::OutOfRange { what: what.into(), allowed: alloc::format!("{least} to {most}") })
}

fn ms(span: Nanos) -> u64 {
    span.as_nanos() / 1_000_000
}

/// The maximum number of topics in a consensus group.
const TOPICS_MAX: u32 = 10_000;
/// The maximum number of events, settlements or dead letters in one command.
pub const BATCH_MAX: u64 = 4096;
/// The maximum number of occurrences in one plan.
pub const OCCURRENCES_MAX: u64 = 64;
/// The maximum number of open deliveries of one member.
pub const CREDITS_MAX: u32 = 10_000;
/// The maximum number of deliveries in one claim, which is as many as a reply holds.
pub const CLAIM_MAX: u32 = 1000;
/// The shortest lease of a member, in milliseconds.
const LEASE_MS_MIN: u64 = 100;
/// The longest lease of a member, in milliseconds.
const LEASE_MS_MAX: u64 = 3_600_000;
/// The maximum number of timer actions in one log entry: due events, ack timeouts, ended backoffs
/// and expired leases.
pub const ALARMS_MAX: u32 = 4096;

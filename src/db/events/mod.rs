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
mod answering;
mod api;
mod backlog;
mod bounds;
mod continuity;
mod dispatch;
mod event;
mod fates;
mod format;
mod forwarding_dedup;
mod gaps;
mod group;
mod history;
mod ids;
mod in_place;
mod job_state;
mod log;
mod log_state;
mod name;
mod partition;
mod reading;
mod rebuild;
mod recurring;
mod references;
mod schedule;
mod seqs;
mod snapshot;
mod status;
#[cfg(test)]
mod tests;
mod tiering;
mod timers;
mod topic;

use alloc::collections::BTreeMap;

use bytes::Bytes;

use crate::model::{Feature, Form, PartitionName};
use agenda::Agenda;
pub use api::answer::{Deliveries, Delivery, EventsAnswer, Published, Settled, answer};
pub use api::command::{EventsCommand, SettleNotes, Succession, command};
pub use api::error::{EventsError, Refusal, check_name};
pub use api::fate_view::{Activity, FateReport, GroupActivity, NamedEvents, StagedPage, StagedRow, Statuses};
pub use api::history::{HistoryCommand, HistoryObject, HistoryView, UnusedObjects};
pub use api::job_values::{
    AttemptDetail, CancelledEvent, CancelledStage, EventOutcome, EventPlace, GroupJobs, Notice, NoticePage,
    NoticeSubject, StagedAckRow, WrittenNotice,
};
pub use api::jobs::{
    AttemptReport, BadOption, DeclaredTask, GroupLimits, JobOptions, NamedLimit, PRIORITY_LOWEST,
    RESULT_BYTES_MAX, Rate, Share, TRACE_BYTES_MAX, WORKER_BYTES_MAX,
};
pub use api::log_values::{
    AppendError, Grace, HoldChange, LogId, MarkedRecord, PlacedEvent, ProducerSequence, RECORDS_MAX,
    RecordBatch, RecordChange, STAGED_MAX, Saving, StagedAck, StagedPart,
};
pub use api::log_view::{Cleaning, Hold, LogPage, LogRead, LogRun, ProducerView, StablePage};
pub use api::planning::{
    CatchUp, Declaration, EarlyDue, PlanCursor, Room, ScheduleGuard, ScheduleOptions, SchedulePage,
    ScheduleRole, ScheduleTerms, Transfer, UnplannedPage,
};
pub use api::portions::{
    Amount, Direction, Holding, Holdings, LOANS_PAGE, Moved, MovedPortion, Portion, PortionChange,
    SCOPES_MAX, Scope,
};
pub use api::query::{EventsQuery, query};
pub use api::query_answer::{EventsView, view};
pub use api::split::{InheritedGroup, KeyHalf, MovedEvent, SPLIT_DEPTH_MAX, SplitKey};
pub use api::tasks::{RUN_TIME_BOUNDS, Step, TASK_KEY, TaskRuns, WORKLOAD_PARTITIONS_MAX, Workload};
pub use api::trail::{AttemptOutcome, Cancellation, DeliveryAttempt, EventTrail, Redrive};
pub use api::typed::{Request, Variant};
pub use api::values::{
    Carried, DeadLetter, Disposition, Due, Ending, Expires, Forwarded, GrantId, GroupChange, GroupOptions,
    Holder, MemberId, Mode, NewEvent, PastEnd, PastName, RestoredEvent, Rule, Settlement, Source, Start,
    Stored,
};
pub use api::view::{
    DeadView, DeliveryState, EventState, EventView, GroupView, Held, HeldPlace, Inventory, KeptFrom,
    KeptView, PartitionFacts, PartitionView, Payloads, RecurringView, ScheduledView,
};
use chronon_core::collections::PersistentMap;
use chronon_core::kernel::runs::{Needs, Tiered, Upcoming};
use chronon_core::kernel::{ApplyContext, ChrApplication, Chunk, Cursor, Event, QueryContext, Schema};
use chronon_core::types::{GroupInit, Nanos, Op, Timestamp};
pub use event::{
    EventData, EventOrigin, EventRef, FieldRow, FieldTable, OptionalFields, RecordParts, WebhookTerms,
};
pub(crate) use format::Later;
pub use format::RECORD_META_KEY;
use format::{Body, Content};
pub use format::{
    Compressed, Encoding, Envelope, ExcerptContent, First, PackedEvent, PackedEvents, PublishedEvents,
};
use group::Moment;
pub use group::{ATTEMPT_REASON_BYTES_MAX, ATTEMPTS_KEPT};
use history::History;
pub use job_state::flow_hash;
use log_state::Participants;
pub use name::{EventName, NameHash, ordering_hash};
use partition::Partition;
use partition::table::Partitions;
use rebuild::Rebuilds;
pub use recurring::RECURRING_PAYLOAD_BYTES_MAX;
pub use status::EventStatus;
pub use timers::Timers;
pub use topic::{
    KEY_BYTES_MAX, MESSAGE_ID_BYTES_MAX, META_BYTES_MAX, NAME_BYTES_MAX, TopicConfig, WHY_BYTES_MAX,
};

/// The events application. All of its state is in [`EventsState`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Events;

/// The partitions of one consensus group.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct EventsState {
    numbers: PersistentMap<PartitionName, u32>,
    partitions: Partitions,
    /// The most recently deleted topic ids, with the op of each deletion. They keep a gateway with
    /// a stale catalog from reopening a topic.
    closed: BTreeMap<u32, Op>,
    agenda: Agenda,
    schema: Schema,
    transactions: Participants,
    rebuilds: Rebuilds,
    history: History,
}

impl ChrApplication for Events {
    const SCHEMA: Schema = Feature::NEWEST.first_schema();
    type State = EventsState;
    type QueryRequest = First<EventsQuery>;
    type QueryResponse = First<EventsView>;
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

    fn query(
        &self,
        state: &EventsState,
        request: First<EventsQuery>,
        _ctx: &mut QueryContext,
    ) -> First<EventsView> {
        First(state.view(&request.0))
    }

    fn is_query_ready(&self, state: &EventsState, request: &First<EventsQuery>) -> bool {
        state.is_query_ready(&request.0)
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

    fn least_schema(&self, _state: &EventsState) -> Schema {
        Feature::LEAST.first_schema()
    }

    /// Allows the commands that let consumers progress or that free space.
    fn allowed_when_disk_full(&self, _state: &EventsState, command: &[u8]) -> bool {
        matches!(Body::decode(command), Ok(Body { content: Content::Other(command), .. }) if command.frees_space())
    }

    fn oldest_referenced_op(&self, state: &EventsState) -> Option<Op> {
        state.oldest_referenced_op()
    }

    fn tiered<'a>(&self, state: &'a EventsState) -> Option<&'a dyn Tiered> {
        if state.schema.has(Feature::Runs) { Some(state) } else { None }
    }

    fn tiered_mut<'a>(&self, state: &'a mut EventsState) -> Option<&'a mut dyn Tiered> {
        if state.schema.has(Feature::Runs) { Some(state) } else { None }
    }

    fn declare_for_entry(
        &self,
        state: &EventsState,
        events: &[Upcoming<'_>],
        now: Timestamp,
        needs: &mut Needs,
    ) {
        state.declare_for_entry(events, now, needs);
    }

    fn declare_for_query(&self, state: &EventsState, request: &First<EventsQuery>, needs: &mut Needs) {
        state.declare_for_query(&request.0, needs);
    }

    fn keeps_history(&self, _state: &EventsState) -> bool {
        false
    }

    fn next_wakeup(&self, state: &EventsState) -> Option<Timestamp> {
        state.agenda.next()
    }
}

impl EventsState {
    fn partition(&mut self, topic: &PartitionName) -> Result<(&mut Partition, &mut Agenda), EventsError> {
        let unknown = || EventsError::UnknownTopic(topic.clone());
        let number = self.number_of(topic).ok_or_else(unknown)?;
        let partition = self.partitions.get_mut(&number).ok_or_else(unknown)?;
        assert!(partition.closes.is_none(), "no command reaches a deleted partition");
        Ok((partition, &mut self.agenda))
    }

    /// Refuses the command of a broker that has missed the deletion of a topic and the creation of another.
    fn require_topic_id(&self, name: &PartitionName, id: u32) -> Result<(), EventsError> {
        match self.numbers.get(name).and_then(|number| self.partitions.get(number)) {
            Some(other) if other.id != id => {
                Err(EventsError::OtherTopic { topic: name.clone(), id: other.id })
            }
            _ => Ok(()),
        }
    }

    /// Refuses the late command of a restore that another one has taken over.
    fn require_revision(&self, name: &PartitionName, revision: u64) -> Result<(), EventsError> {
        let current = self.partition_of(name).map_or(0, |partition| partition.config.revision);
        check_range("the revision of the topic", current, 0, revision)
    }

    fn number_of(&self, topic: &PartitionName) -> Option<u32> {
        self.numbers.get(topic).copied()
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

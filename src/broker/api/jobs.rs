//! Calls about events as jobs: cancelling them in any state, limiting their consumer groups, and reading their outcomes.

use std::time::Duration;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Blob, Timestamp};
pub use chronon_db::events::{
    AttemptDetail, AttemptReport, Cancellation, DeclaredTask, EventOutcome, GroupJobs, GroupLimits,
    JobOptions, NamedLimit, RUN_TIME_BOUNDS, Rate, TaskRuns,
};
use chronon_db::events::{BadOption, CancelledEvent, CancelledStage, EventData, EventName, EventStatus};

use super::error::Refused;
use super::events::{Fate, ListEvents};
use crate::validate::Field;

/// Cancels every unfinished event of an id: scheduled, waiting for an attempt, or held by a consumer.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CancelUnfinished {
    pub topic: String,
    pub event: EventName,
}

/// The events that a call has cancelled, by the state that they had.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Cancelled {
    pub scheduled: u64,
    pub waiting: u64,
    /// Their consumers learn of it at their next renewal, and may finish the work before that.
    pub running: u64,
    /// The offset of the first.
    pub offset: Option<u64>,
}

/// Cancels the unfinished events that match a filter, and streams its progress. It leaves out the events that are
/// accepted after its start, and the occurrences that a recurring schedule has planned ahead.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CancelMatching {
    pub topic: String,
    pub filter: EventFilter,
    /// An empty filter needs this, so that a forgotten one cancels nothing.
    pub all: bool,
    /// True to count the events without cancelling them.
    pub dry_run: bool,
}

/// The progress of a [`CancelMatching`], and its reply.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CancelProgress {
    /// The unfinished events that it has looked at.
    pub scanned: u64,
    pub matched: u64,
    pub cancelled: Cancelled,
}

/// Conditions that an event must all meet. An empty one is no condition.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct EventFilter {
    /// Its ordering key or its partition key.
    pub key: String,
    pub flow: String,
    /// Pairs that its meta must have.
    pub meta: Vec<(String, String)>,
    /// The earliest due time, in milliseconds since the Unix epoch.
    pub due_from_ms: Option<i64>,
    pub due_before_ms: Option<i64>,
}

/// Like [`ListEvents`], for the events that match a filter. A page that is not the last may be short or empty.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SearchEvents {
    pub listing: ListEvents,
    pub filter: EventFilter,
}

/// Replaces the limits of a consumer group, which may be that of an endpoint.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SetGroupLimits {
    pub topic: String,
    pub group: String,
    pub limits: GroupLimits,
}

/// Reads the limits of a consumer group, and its workers by name.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DescribeGroupJobs {
    pub topic: String,
    pub group: String,
}

/// Replaces the priorities and flows that a consumer group gives to the calls of its tasks.
///
/// Neither a split nor a backup copies them, so workers repeat this call.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DeclareTasks {
    pub topic: String,
    pub group: String,
    pub tasks: Vec<DeclaredTask>,
}

/// Reads the runs of a consumer group's tasks.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DescribeTasks {
    pub topic: String,
    pub group: String,
}

/// The answer to a [`DescribeTasks`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GroupTasks {
    /// The time at which the oldest event fell due that waits for a consumer or a limit.
    pub waiting_since: Option<Timestamp>,
    /// By name.
    pub tasks: Vec<(String, TaskRuns)>,
}

/// Compares a publish that was a duplicate with the event that holds its id.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CompareEvent {
    pub topic: String,
    pub event: EventName,
    pub payload: Blob,
    /// The meta `task`.
    pub task: Option<String>,
}

/// The answer to a [`CompareEvent`].
#[derive(Clone, Copy, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Comparison {
    pub status: EventStatus,
    /// True if the event has another payload or task. `None` once it is no longer retained.
    pub differs: Option<bool>,
}

/// Reads the outcome of the first event of an id, in the order of a `Described`. It waits up to `wait` for the event
/// to finish, and then answers with the state that it has.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct AwaitOutcome {
    pub topic: String,
    pub event: EventName,
    /// The consumer group to wait for, or empty for all.
    pub group: String,
    pub wait: Duration,
}

/// The answer to an [`AwaitOutcome`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Outcome {
    pub fate: Fate,
    /// True if the awaited consumer groups have finished with the event.
    pub is_finished: bool,
    pub details: EventOutcome,
    /// The record of its cancel, which has the attempts that `fate` no longer has.
    pub cancellation: Option<Cancellation>,
}

impl Cancelled {
    pub fn count(&self) -> u64 {
        self.scheduled + self.waiting + self.running
    }

    pub(crate) fn add(&mut self, events: &[CancelledEvent]) {
        for event in events {
            self.offset.get_or_insert(event.offset);
            *match event.stage {
                CancelledStage::Scheduled => &mut self.scheduled,
                CancelledStage::Waiting => &mut self.waiting,
                CancelledStage::Running => &mut self.running,
            } += 1;
        }
    }
}

impl EventFilter {
    pub(crate) fn check(&self) -> Result<(), Refused> {
        let meta_bytes: usize = self.meta.iter().map(|(key, value)| key.len() + value.len()).sum();
        let why = if self.key.len() + self.flow.len() + meta_bytes > FILTER_BYTES_MAX
            || self.meta.len() > FILTER_PAIRS_MAX
        {
            format!("a filter has at most {FILTER_PAIRS_MAX} pairs of meta, and {FILTER_BYTES_MAX} bytes")
        } else if self.due_from_ms.zip(self.due_before_ms).is_some_and(|(from, before)| from >= before) {
            "the filter's earliest due time must precede its end".to_owned()
        } else {
            return Ok(());
        };
        Err(Refused::invalid_field(Field::Filter, why))
    }

    pub(crate) fn admits_due(&self, due_ms: i64) -> bool {
        self.due_from_ms.is_none_or(|from| from <= due_ms)
            && self.due_before_ms.is_none_or(|before| due_ms < before)
    }

    /// Returns true if [`Self::admits`] can refuse an event.
    pub(crate) fn needs_content(&self) -> bool {
        !(self.key.is_empty() && self.flow.is_empty() && self.meta.is_empty())
    }

    pub(crate) fn admits(&self, event: &EventData) -> bool {
        (self.key.is_empty() || self.key == event.ordering_key || self.key == event.name.partition_key)
            && (self.flow.is_empty() || self.flow == event.flow())
            && event.matches(&self.meta)
    }
}

impl From<BadOption> for Refused {
    fn from(BadOption { name, allowed }: BadOption) -> Self {
        Self::invalid_field(Field::Named(name), format!("{name} must be {allowed}"))
    }
}

const FILTER_BYTES_MAX: usize = 4096;
const FILTER_PAIRS_MAX: usize = 64;

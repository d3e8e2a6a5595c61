//! Calls about recurring schedules.

use super::events::Fate;
use super::topics::KnownTopic;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Blob;
pub use chronon_db::events::{CatchUp, ScheduleOptions};
use chronon_db::events::{EventData, JobOptions, Rule};

/// Creates or changes a schedule. An unchanged declaration changes nothing, and a pause stays.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SetSchedule {
    pub topic: String,
    pub name: String,
    /// A cron expression, or empty.
    pub cron: String,
    /// The time zone of the expression. Empty means UTC.
    pub zone: String,
    /// A fixed interval, or 0.
    pub every_ms: u64,
    /// The template of the occurrences. Each gets its own message id and due time.
    pub event: EventData,
    pub options: ScheduleOptions,
}

/// Changes the given parts of an existing schedule, and keeps the others.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct UpdateSchedule {
    pub topic: String,
    pub name: String,
    pub cron: Option<String>,
    pub zone: Option<String>,
    pub every_ms: Option<u64>,
    /// The payload, with its content type if the request implies one.
    pub payload: Option<(Blob, Option<String>)>,
    pub ordering_key: Option<String>,
    /// It replaces all pairs but the content type.
    pub meta: Option<Vec<(String, String)>>,
    pub ttl_ms: Option<u64>,
    /// Boxed, because every request is as large as the largest.
    pub options: Box<OptionChanges>,
    /// It replaces all options that the occurrences have as jobs.
    pub job: Option<Box<JobOptions>>,
    /// The stored options from which the caller has derived `job`. The call is refused if they have changed since.
    pub job_before: Option<Box<JobOptions>>,
}

/// The [`ScheduleOptions`] that an update gives.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct OptionChanges {
    pub start_ms: Option<i64>,
    pub end_ms: Option<i64>,
    pub count: Option<u32>,
    pub jitter_ms: Option<u64>,
    pub catch_up: Option<CatchUp>,
    pub grace_ms: Option<u64>,
}

/// Reads a schedule with the template of its occurrences.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GetSchedule {
    pub topic: String,
    pub name: String,
}

/// Lists the fates of a schedule's last occurrences, newest first. It leaves out those whose ids are forgotten.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListRuns {
    pub topic: String,
    pub name: String,
}

/// An occurrence of a schedule.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Run {
    pub message_id: String,
    /// Its instant, in milliseconds since the Unix epoch.
    pub at_ms: i64,
    pub fate: Fate,
}

/// A recurring schedule.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Schedule {
    pub topic: String,
    pub name: String,
    pub rule: Rule,
    pub options: ScheduleOptions,
    pub is_paused: bool,
    /// Its next few due times, in milliseconds since the Unix epoch. Empty once it has ended.
    pub next_ms: Vec<i64>,
}

/// A row of a [`ListSchedules`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListedSchedule {
    pub schedule: Schedule,
    /// The options of its occurrences.
    pub job: Option<JobOptions>,
    /// Their meta, unless it has more than 512 bytes.
    pub meta: Option<Vec<(String, String)>>,
}

/// Lists the schedules of a topic by name.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListSchedules {
    pub topic: String,
    /// The list has only the names that follow this one. Empty for the start.
    pub after: String,
    /// The most rows. Fewer mean that the list has ended.
    pub count: u32,
}

/// Pauses a schedule, or resumes it from now.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PauseSchedule {
    pub topic: String,
    pub name: String,
    pub pauses: bool,
}

/// Deletes a schedule, and cancels its planned occurrences.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DeleteSchedule {
    pub topic: String,
    pub name: String,
}

/// Publishes one occurrence now, named after the current instant.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct TriggerSchedule {
    pub topic: String,
    pub name: String,
}

/// Publishes the occurrences of a past period, including both of its ends.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Backfill {
    pub topic: String,
    pub name: String,
    pub from_ms: i64,
    pub to_ms: i64,
    /// True to stream its progress, and to stop if it is cancelled. Otherwise it runs to its end.
    pub is_job: bool,
    /// True to publish even instants whose ids the topic may have forgotten, which may have occurred before.
    pub allows_repeats: bool,
}

/// The result of a [`Backfill`].
#[derive(Clone, Copy, Debug, Default, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Backfilled {
    pub published: u32,
    pub duplicates: u32,
}

/// Starts the name of each hidden topic that records an unfinished edit of a schedule.
pub const INTENT_TOPIC_PREFIX: &str = "__chronon_edit.";

impl KnownTopic {
    /// Returns false for a topic that is hidden or being deleted.
    pub(crate) fn is_listed(&self) -> bool {
        !self.topic.is_going && !self.name.starts_with(INTENT_TOPIC_PREFIX)
    }
}

//! Calls about recurring schedules.

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::events::{NewEvent, Rule};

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
    pub event: NewEvent,
}

/// A recurring schedule.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Schedule {
    pub topic: String,
    pub name: String,
    pub rule: Rule,
    pub is_paused: bool,
    /// Its next few instants, in milliseconds since the Unix epoch.
    pub next_ms: Vec<i64>,
}

/// Lists the schedules of a topic by name.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListSchedules {
    pub topic: String,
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
}

/// The result of a [`Backfill`].
#[derive(Clone, Copy, Debug, Default, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Backfilled {
    pub published: u32,
    pub duplicates: u32,
}

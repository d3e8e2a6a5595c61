//! Queries that read the ready sequence as a log, and their answers.

use alloc::vec::Vec;

use crate::events::api::log_values::{Grace, LogId};
use crate::events::api::values::Stored;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Timestamp;

/// A read of one partition.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct LogRead {
    /// The partition.
    pub log: LogId,
    /// The first sequence number.
    pub from: u64,
    /// If set, the read skips ahead to the first events that may have this timestamp or a later one.
    pub since_ms: Option<i64>,
    /// The run that reaches this size is the last. With 0, the answer has no runs.
    pub bytes_max: u32,
}

/// The answer to a [`LogRead`]. The default is that of a partition which has never been used.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct LogPage {
    /// True if the topic has been deleted.
    pub is_deleted: bool,
    /// True if the topic is paused.
    pub is_paused: bool,
    /// The start of the log. It never falls, and key compaction does not raise it.
    pub start: u64,
    /// The sequence number of the next event that becomes ready.
    pub end: u64,
    /// The events. Those that have expired are left out.
    pub runs: Vec<LogRun>,
    /// The sequence number at which the next read continues.
    pub next: u64,
    /// The number of retained events.
    pub kept: u64,
    /// The progress of key compaction.
    pub cleaning: Cleaning,
    /// An upper bound on the timestamps, if the read has `since_ms`.
    pub timestamp_max: Option<i64>,
}

/// A [`LogPage`] with its last stable offset.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct StablePage {
    /// It has no events from `stable_end` on.
    pub page: LogPage,
    /// The first sequence number of an open transaction, or else the end. It is not below the start.
    pub stable_end: u64,
}

impl From<LogPage> for StablePage {
    fn from(page: LogPage) -> Self {
        Self { stable_end: page.end, page }
    }
}

impl core::ops::Deref for StablePage {
    type Target = LogPage;

    fn deref(&self) -> &LogPage {
        &self.page
    }
}

/// Events that are consecutive in the ready sequence and in one command.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct LogRun {
    /// The sequence number of the first.
    pub seq: u64,
    /// The location of the first.
    pub stored: Stored,
    /// Their number.
    pub count: u32,
    /// Their size without compression.
    pub bytes: u64,
    /// Their due time, in milliseconds since the Unix epoch.
    pub due_ms: i64,
    /// The time at which they became ready.
    pub at: Timestamp,
}

/// The progress of a partition's key compaction.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Cleaning {
    /// Below this sequence number, each key has at most one event.
    pub below: u64,
    /// The current grace period for tombstones.
    pub grace: Option<Grace>,
}

/// The part of a partition that Kafka groups have yet to read. The limit on the count of settled events spares it.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Hold {
    /// Its first sequence number, if a Kafka group has an offset in the partition.
    pub from: Option<u64>,
    /// The coordinator's latest revision that it follows.
    pub revision: u64,
}

/// An idempotent producer that a partition knows.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ProducerView {
    /// Its id.
    pub id: i64,
    /// The epoch of its last batch.
    pub epoch: i16,
    /// Its number for its last record.
    pub last_sequence: i32,
    /// The time at which its last batch was accepted.
    pub at: Timestamp,
}

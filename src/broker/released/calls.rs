//! The calls of version 0.2.0 that have gained an option. Each gets the value that keeps its behaviour.

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::events::{KeptFrom, Start};
use chronon_core::types::Timestamp;

use crate::api::internal::{self, Coverage};

/// Streams a topic's retained events in the order in which they became ready. Consumer groups are
/// not affected.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Replay {
    pub topic: String,
    /// -1 means all partitions.
    pub partition_id: i32,
    pub from: KeptFrom,
    /// The exclusive upper bound on the ready time.
    pub until: Option<Timestamp>,
    /// The maximum number of events.
    pub count: u64,
    /// The nanoseconds in which one second of the original timing is replayed. 0 means as fast as
    /// possible.
    pub nanos_per_second: u64,
}

impl From<Replay> for internal::Replay {
    fn from(Replay { topic, partition_id, from, until, count, nanos_per_second }: Replay) -> Self {
        Self { topic, partition_id, from, until, count, nanos_per_second, coverage: Coverage::Whole }
    }
}

/// Like [`Replay`](super::Replay), and then goes on with the events that become ready. It holds
/// nothing back, so it misses an event that retention removes first.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Tail {
    pub topic: String,
    /// The earliest ready time in a partition that `next_seqs` does not list.
    pub since: Timestamp,
    /// Partitions by their own ids, each with the first position to read.
    pub next_seqs: Vec<(i32, u64)>,
}

impl From<Tail> for internal::Tail {
    fn from(Tail { topic, since, next_seqs }: Tail) -> Self {
        Self { topic, since, next_seqs, coverage: Coverage::Whole }
    }
}

/// Moves a consumer group to another position, in one partition or in all.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SeekGroup {
    pub topic: String,
    pub group: String,
    pub to: Start,
    pub partition_id: Option<i32>,
}

impl From<SeekGroup> for internal::SeekGroup {
    fn from(SeekGroup { topic, group, to, partition_id }: SeekGroup) -> Self {
        Self { topic, group, to, partition_id, coverage: Coverage::Whole }
    }
}

/// Streams a backup of these topics, or of all if the list is empty.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Backup {
    pub topics: Vec<String>,
}

impl From<Backup> for internal::Backup {
    fn from(Backup { topics }: Backup) -> Self {
        Self { topics, coverage: Coverage::Whole }
    }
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

impl From<Backfill> for internal::Backfill {
    fn from(Backfill { topic, name, from_ms, to_ms }: Backfill) -> Self {
        Self { topic, name, from_ms, to_ms, is_job: false, allows_repeats: false }
    }
}

/// Lists the dead letters of a consumer group.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListDead {
    pub topic: String,
    pub group: String,
    /// 0 means the default.
    pub limit: u32,
    pub page: String,
}

impl From<ListDead> for internal::ListDead {
    fn from(ListDead { topic, group, limit, page }: ListDead) -> Self {
        Self { topic, group, limit, page, order: internal::LetterOrder::Position }
    }
}

//! Backups and restores. A backup is the sequence of calls that recreates its topics.

mod batch;
mod selection;
#[cfg(test)]
mod tests;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::coordinator::{CommittedOffset, TopicPartition};
use chronon_core::events::internal::EventData;
use chronon_core::events::{Ending, EventStatus, PastName};

use super::consumers::{CreateGroup, PauseGroup};
use super::endpoints::SetEndpoint;
use super::schedules::{PauseSchedule, SetSchedule};
use super::topics::{AlterTopic, PauseTopic};
use crate::config::KeyHash;
#[doc(hidden)]
pub use batch::{DamagedBackup, RestoreBatch};
#[doc(hidden)]
pub use selection::select_records;
#[doc(hidden)]
pub use selection::{LatestRecords, RecordChoice, RecordOutline, RecordSelection};

/// Streams a backup of these topics, or of all if the list is empty.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Backup {
    pub topics: Vec<String>,
}

/// One record of a backup.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum BackupRecord {
    /// A topic with its original partitions. A restore into a cluster with another hash must place the
    /// events anew.
    Topic {
        topic: String,
        partitions: u32,
        key_hash: KeyHash,
    },
    Limits(AlterTopic),
    PausedTopic(PauseTopic),
    Group(CreateGroup),
    PausedGroup(PauseGroup),
    Endpoint(SetEndpoint),
    Schedule(SetSchedule),
    PausedSchedule(PauseSchedule),
    /// If an event is recorded twice, the last record is the correct one.
    Event(BackedUpEvent),
    /// The ids of finished events that are retained only for deduplication.
    Ids {
        topic: String,
        partition_id: i32,
        ids: Vec<(PastName, EventStatus)>,
    },
    /// The split of the partition at position `parent`.
    Split {
        topic: String,
        parent: u32,
        moves_keys: bool,
    },
    Kafka(KafkaRecord),
}

/// The state of Kafka clients in a backup. Backups hold its encoding, so variants are only appended.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum KafkaRecord {
    Settings {
        topic: String,
        settings: Vec<(String, String)>,
    },
    /// It follows the partition's events below `end`.
    Bounds {
        partition: TopicPartition,
        start: u64,
        end: u64,
    },
    Offsets {
        group: String,
        offsets: Vec<(TopicPartition, CommittedOffset)>,
    },
}

/// An event in a backup.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct BackedUpEvent {
    pub topic: String,
    /// The partition's own id. With the offset, it tells the events of a backup apart.
    pub partition_id: i32,
    pub offset: u64,
    /// The Kafka offset that a restore must keep.
    pub kafka_offset: Option<u64>,
    /// The current due time. It supersedes `event.due`.
    pub due_ms: i64,
    /// The expiry time as of the backup. It supersedes `event.expires`.
    pub expires_ms: Option<i64>,
    /// The time to live of a scheduled event, which moves with it after a restore too.
    pub ttl_ms: Option<u64>,
    pub event: EventData,
    /// The recurring schedule that planned it, or empty.
    pub planned_by: String,
    /// The consumer groups that have finished with it.
    pub endings: Vec<(Ending, EventStatus)>,
}

/// Restores the next records of a backup. The broker keeps no state between the calls of a restore:
/// each passes on the reply of the previous one.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Restore {
    pub progress: RestoreProgress,
    pub records: Vec<BackupRecord>,
    /// True if no records follow. Schedules start only then.
    pub is_last: bool,
}

/// The state of a restore. It starts as the default.
#[derive(Clone, Debug, Default)]
pub struct RestoreProgress {
    pub topics: u32,
    pub events: u64,
    /// Events that were left out because they have expired.
    pub expired: u64,
    pub ids: u64,
    /// Running schedules that could not catch up with the time since the backup.
    pub schedules_from_now: u64,
    /// The schedules that wait for the end of the restore, by topic and name.
    pub(crate) schedules: PersistentMap<(String, String), HeldSchedule>,
    /// The topics whose partition count or key hash differs from the backup's.
    pub(crate) repartitioned: PersistentMap<String, ()>,
    /// The partition and offset in the backup of each restored event, by its new ones.
    pub(crate) origins: PersistentMap<(i32, u64), (i32, u64)>,
}

/// A schedule of a backup, with all that later records have told about it.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(crate) struct HeldSchedule {
    pub declaration: SetSchedule,
    pub is_paused: bool,
    /// The time of the first occurrence that is known not to be restored as an event.
    pub next_ms: Option<i64>,
    /// The instant of the last one that is.
    pub last_restored_ms: Option<i64>,
}

impl RestoreProgress {
    /// Returns a message for the operator, if the restore has left something undone.
    pub fn warning(&self) -> Option<String> {
        (self.schedules_from_now > 0).then(|| {
            format!(
                "{} of the recurring schedules could not catch up with their occurrences since the backup; the \
                 node's log names them, and `chronon schedule backfill` publishes the occurrences",
                self.schedules_from_now
            )
        })
    }
}

//! Backups and restores. A backup is the sequence of calls that recreates its topics.

mod batch;
mod left_out;
mod notices;
mod selection;
#[cfg(test)]
mod tests;
mod tokens;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::types::{Blob, Protocol, Timestamp};
use chronon_db::catalog::RestoreMark;
use chronon_db::catalog::access::SavedAccess;
use chronon_db::coordinator::{CommittedOffset, KafkaSettings, TopicPartition};
use chronon_db::events::{Ending, EventData, EventStatus, PastName, Saving, WrittenNotice};

use super::consumers::{CreateGroup, PauseGroup};
use super::endpoints::SetEndpoint;
use super::jobs::SetGroupLimits;
use super::placement::Coverage;
use super::schedules::{PauseSchedule, SetSchedule};
use super::topics::{AlterTopic, PauseTopic};
use crate::config::KeyHash;
#[doc(hidden)]
pub use batch::{DamagedBackup, RestoreBatch};
pub use left_out::LeftOutPartitions;
use notices::Notices;
#[doc(hidden)]
pub use selection::{LatestRecords, RecordChoice, RecordOutline, RecordSelection};
pub use tokens::TokenMark;
pub(crate) use tokens::token_base;

/// Streams a backup of these topics, or of all if the list is empty.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Backup {
    pub topics: Vec<String>,
    /// A partial backup begins with [`BackupRecord::LeftOut`] if a partition is down.
    pub coverage: Coverage,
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
        /// `None` unless the topic was itself restored.
        tokens: Option<TokenMark>,
        /// The protocol of its dedicated consensus groups.
        dedicated: Option<Protocol>,
        /// The backup's random id, without which a restore cannot resume.
        backup: Option<u128>,
    },
    Limits(AlterTopic),
    PausedTopic(PauseTopic),
    Group(CreateGroup),
    PausedGroup(PauseGroup),
    Endpoint(SetEndpoint),
    Schedule(SetSchedule),
    PausedSchedule(PauseSchedule),
    /// The backup accounts for the occurrences of a running schedule up to `after_ms`.
    SchedulePosition {
        topic: String,
        name: String,
        after_ms: i64,
    },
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
    Transaction(TransactionRecord),
    Access(SavedAccess),
    GroupLimits(SetGroupLimits),
    /// The first record of a partial backup.
    LeftOut(LeftOutPartitions),
    /// Only a backup of all topics has it, and only if a setting differs from its default.
    KafkaSettings(KafkaSettings),
    /// It precedes the events of a log that has compressed batches.
    KafkaSavings(TopicPartition, Vec<Saving>),
    Notice(SavedNotice),
}

/// The notice of a failure that waits in a partition for its failure topic.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SavedNotice {
    pub topic: String,
    pub position: u32,
    pub notice: WrittenNotice,
}

/// A prepared transaction in a backup.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum TransactionRecord {
    /// An event that the transaction has staged.
    Event { id: String, topic: String, event: EventData },
    /// A delivery that the transaction acknowledges, by its event's place in the backup.
    Ack { id: String, ack: SavedAck },
    /// It follows the transaction's events and acknowledgements.
    Prepared { id: String, owner: Option<String> },
    /// The backup has none of the transaction's work.
    LeftOut { id: String, reason: String },
}

/// The acknowledgement of a prepared transaction.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SavedAck {
    pub group: String,
    /// The partition's own id.
    pub partition_id: i32,
    pub offset: u64,
}

/// The state of Kafka clients in a backup. Backup format 1 holds its encoding, so variants are only appended.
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
    /// Its optional fields have its origin, except in backup format 1.
    pub event: EventData,
    /// The recurring schedule that planned it, or empty.
    pub planned_by: String,
    /// The consumer groups that have finished with it.
    pub endings: Vec<(Ending, EventStatus)>,
    /// The results of its jobs, oldest first, each with its consumer group.
    pub results: Vec<(String, Blob)>,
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
    /// The partition and offset in the backup of each event whose message id an event of this cluster has taken.
    pub(crate) displaced: PersistentMap<(i32, u64), ()>,
    /// The mark of its topics in the catalog, until it ends.
    pub(crate) mark: Option<RestoreMark>,
    /// True if the backup has an id and delivery keys, as from format 2 on.
    pub(crate) is_resumable: bool,
    /// The topics that it has taken over from an earlier attempt.
    pub(crate) resumed: PersistentMap<String, ResumedTopic>,
    /// The new partition and offset of each event that an earlier attempt has restored, by delivery key.
    pub(crate) present: PersistentMap<(i32, u64, Timestamp), (i32, u64)>,
    /// The resumed partitions that may have removed events, each with true if ready ones may be among those.
    pub(crate) removals: PersistentMap<i32, bool>,
    /// The offset of the first record that is not from the backup, for each partition that has one.
    pub(crate) foreign_offsets: PersistentMap<(String, u32), u64>,
    /// The identities of the backup that have other rights in this cluster.
    pub(crate) namesakes: PersistentMap<String, ()>,
    /// The work of the next prepared transaction, in order.
    pub(crate) staged: PersistentMap<u64, StagedWork>,
    /// The owner and the work of each transaction that the last call prepares.
    pub(crate) prepared: PersistentMap<String, (Option<String>, Vec<StagedWork>)>,
    /// The size of the work in `staged` and `prepared`.
    pub(crate) staged_bytes: u64,
    /// True once the restore has turned access control on. Its further calls then need no credential.
    pub(crate) enables_access: bool,
    pub(crate) notices: Notices,
}

/// A topic that an earlier attempt has created.
#[derive(Clone, Copy, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(crate) struct ResumedTopic {
    /// Its partition count before the next split of the backup.
    pub partitions: u32,
    /// True once its events are in [`RestoreProgress::present`].
    pub is_scanned: bool,
}

/// A schedule of a backup, with all that later records have told about it.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(crate) struct HeldSchedule {
    pub declaration: SetSchedule,
    pub is_paused: bool,
    /// The time of its [`BackupRecord::SchedulePosition`], which backup format 1 lacks.
    pub position_ms: Option<i64>,
    /// The time of the first occurrence that is known not to be restored as an event.
    pub next_ms: Option<i64>,
    /// The instant of the last one that is.
    pub last_restored_ms: Option<i64>,
}

impl RestoreProgress {
    /// Returns a message for the operator, if the restore has left something undone.
    pub fn warning(&self) -> Option<String> {
        let mut warnings = self.notices.texts();
        if self.schedules_from_now > 0 {
            warnings.push(format!(
                "{} of the recurring schedules could not catch up with their occurrences since the backup; the \
                 node's log names them, and `chronon schedule backfill` publishes the occurrences",
                self.schedules_from_now
            ));
        }
        (!warnings.is_empty()).then(|| warnings.join("; also, "))
    }
}

/// A part of a prepared transaction.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(crate) enum StagedWork {
    /// An event with its topic.
    Event(String, EventData),
    Ack(SavedAck),
}

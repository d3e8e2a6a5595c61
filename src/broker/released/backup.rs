//! The backups of version 0.2.0. They hold as much as backup format 1, with the same private meta.

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::events::{Ending, EventStatus, NewEvent, PastName};

use super::events::{SetSchedule, folded, working};
use crate::api::internal::{
    self, AlterTopic, CreateGroup, KafkaRecord, PauseGroup, PauseSchedule, PauseTopic, RestoreProgress,
    SetEndpoint,
};
use crate::config::KeyHash;
use crate::format::unfold;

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

/// An event in a backup.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct BackedUpEvent {
    pub topic: String,
    /// The partition's own id. With the offset, it tells the events of a backup apart.
    pub partition_id: i32,
    pub offset: u64,
    /// The current due time. It supersedes `event.due`.
    pub due_ms: i64,
    /// The expiry time as of the backup. It supersedes `event.expires`.
    pub expires_ms: Option<i64>,
    /// The time to live of a scheduled event, which moves with it after a restore too.
    pub ttl_ms: Option<u64>,
    pub event: NewEvent,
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
}

impl BackupRecord {
    /// Returns `None` for a record that version 0.2.0 lacks.
    pub(super) fn from_working(record: internal::BackupRecord) -> Option<Self> {
        use internal::BackupRecord as Working;
        Some(match record {
            Working::Topic { topic, partitions, key_hash, .. } => Self::Topic { topic, partitions, key_hash },
            Working::Limits(record) => Self::Limits(record),
            Working::PausedTopic(record) => Self::PausedTopic(record),
            Working::Group(record) => Self::Group(record),
            Working::PausedGroup(record) => Self::PausedGroup(record),
            Working::Endpoint(record) => Self::Endpoint(record),
            Working::PausedSchedule(record) => Self::PausedSchedule(record),
            Working::Kafka(record) => Self::Kafka(record),
            Working::Schedule(schedule) => Self::Schedule(schedule.into()),
            Working::Event(event) => Self::Event(event.into()),
            Working::Ids { topic, partition_id, ids } => Self::Ids { topic, partition_id, ids },
            Working::Split { topic, parent, moves_keys } => Self::Split { topic, parent, moves_keys },
            Working::SchedulePosition { .. }
            | Working::GroupLimits(_)
            | Working::LeftOut(_)
            | Working::KafkaSettings(_)
            | Working::KafkaSavings(..)
            | Working::Notice(_)
            | Working::Transaction(_)
            | Working::Access(_) => return None,
        })
    }
}

impl From<BackupRecord> for internal::BackupRecord {
    fn from(record: BackupRecord) -> Self {
        match record {
            BackupRecord::Topic { topic, partitions, key_hash } => {
                Self::Topic { topic, partitions, key_hash, tokens: None, dedicated: None, backup: None }
            }
            BackupRecord::Limits(record) => Self::Limits(record),
            BackupRecord::PausedTopic(record) => Self::PausedTopic(record),
            BackupRecord::Group(record) => Self::Group(record),
            BackupRecord::PausedGroup(record) => Self::PausedGroup(record),
            BackupRecord::Endpoint(record) => Self::Endpoint(record),
            BackupRecord::PausedSchedule(record) => Self::PausedSchedule(record),
            BackupRecord::Kafka(record) => Self::Kafka(record),
            BackupRecord::Schedule(schedule) => {
                let mut schedule = internal::SetSchedule::from(schedule);
                unfold(&mut schedule.event);
                Self::Schedule(schedule)
            }
            BackupRecord::Event(event) => Self::Event(event.into()),
            BackupRecord::Ids { topic, partition_id, ids } => Self::Ids { topic, partition_id, ids },
            BackupRecord::Split { topic, parent, moves_keys } => Self::Split { topic, parent, moves_keys },
        }
    }
}

impl From<internal::BackedUpEvent> for BackedUpEvent {
    fn from(record: internal::BackedUpEvent) -> Self {
        let mut event = folded(record.event);
        // Earlier versions let a publisher write this key.
        event.meta.retain(|(key, _)| key != OFFSET_KEY);
        event.meta.extend(record.kafka_offset.map(|offset| (OFFSET_KEY.to_owned(), offset.to_string())));
        Self {
            topic: record.topic,
            partition_id: record.partition_id,
            offset: record.offset,
            due_ms: record.due_ms,
            expires_ms: record.expires_ms,
            ttl_ms: record.ttl_ms,
            event,
            planned_by: record.planned_by,
            endings: record.endings,
        }
    }
}

impl From<BackedUpEvent> for internal::BackedUpEvent {
    fn from(record: BackedUpEvent) -> Self {
        let mut event = working(record.event);
        let offset_pair = event.meta.extract_if(.., |(key, _)| key == OFFSET_KEY).last();
        unfold(&mut event);
        Self {
            topic: record.topic,
            partition_id: record.partition_id,
            offset: record.offset,
            kafka_offset: offset_pair.and_then(|(_, text)| text.parse().ok()),
            due_ms: record.due_ms,
            expires_ms: record.expires_ms,
            ttl_ms: record.ttl_ms,
            event,
            planned_by: record.planned_by,
            endings: record.endings,
            results: Vec::new(),
        }
    }
}

impl From<Restore> for internal::Restore {
    fn from(Restore { mut progress, records }: Restore) -> Self {
        // The caller does not say which call is the last, so a schedule cannot wait for that.
        progress.starts_schedules_at_once = true;
        Self { progress, records: records.into_iter().map(Into::into).collect(), is_last: false }
    }
}

/// The meta key of an event's Kafka offset.
const OFFSET_KEY: &str = "\0chronon-offset";

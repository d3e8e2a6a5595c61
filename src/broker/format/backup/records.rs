//! The records of backup format 2: a kind of one byte, and then tagged fields.
//!
//! A kind or a tag never changes its meaning. A reader that lacks an even tag refuses
//! the record. A new field gets an odd tag if an older reader may skip it, and must have an absent value.

use chronon_core::codec::fields::Fields;
use chronon_core::codec::{self, CodecError};
use chronon_core::types::Blob;
use chronon_db::coordinator::CommittedOffset;
use chronon_db::events::{DeadLetter, Ending, EventData, EventName, OptionalFields, Saving, WrittenNotice};

use super::values::{Value, put_fields, tagged, take, text_of};
use crate::api::{
    AlterTopic, BackedUpEvent, BackupRecord, ConfigureKafka, CreateGroup, GroupRequest, Header, KafkaRecord,
    LeftOutPartitions, PauseGroup, PauseSchedule, PauseTopic, RecordOutline, SavedAck, SavedNotice,
    SetEndpoint, SetGroupLimits, SetSchedule, TokenMark, TransactionRecord, kafka_setting_texts,
};
use crate::validate::check_job;
use crate::validate::{Draft, InvalidEvent, Origin};

/// The reason why a record cannot be restored.
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum RecordError {
    #[error(
        "the backup has a record of the unknown kind {0}; restore it with the version that wrote it, or a newer one"
    )]
    UnknownKind(u8),
    #[error(
        "the backup has a record that this version cannot read ({0}); restore it with the version that wrote it, \
         or a newer one"
    )]
    Unreadable(#[from] CodecError),
    #[error("the backup has an invalid event: {0}; use another backup")]
    InvalidEvent(#[from] InvalidEvent),
    #[error("the backup has a deduplication window below the minimum of 1 ms; use another backup")]
    NoDedupWindow,
}

pub fn encode(record: &BackupRecord) -> Vec<u8> {
    match record {
        BackupRecord::Topic { topic, partitions, key_hash, tokens, dedicated, backup } => of_fields(
            TOPIC,
            &[(2, topic), (4, partitions), (6, key_hash), (8, tokens), (10, dedicated), (12, backup)],
        ),
        BackupRecord::Split { topic, parent, moves_keys } => {
            of_fields(SPLIT, &[(2, topic), (4, parent), (6, moves_keys)])
        }
        BackupRecord::Limits(limits) => of_struct(LIMITS, limits),
        BackupRecord::PausedTopic(pause) => of_struct(PAUSED_TOPIC, pause),
        BackupRecord::Group(group) => of_struct(GROUP, group),
        BackupRecord::PausedGroup(pause) => of_struct(PAUSED_GROUP, pause),
        BackupRecord::Endpoint(endpoint) => of_struct(ENDPOINT, endpoint),
        BackupRecord::Schedule(schedule) => of_struct(SCHEDULE, schedule),
        BackupRecord::PausedSchedule(pause) => of_struct(PAUSED_SCHEDULE, pause),
        BackupRecord::SchedulePosition { topic, name, after_ms } => {
            of_fields(SCHEDULE_POSITION, &[(2, topic), (4, name), (6, after_ms)])
        }
        BackupRecord::Event(event) => of_struct(EVENT, event),
        BackupRecord::Ids { topic, partition_id, ids } => {
            of_fields(IDS, &[(2, topic), (4, partition_id), (6, ids)])
        }
        BackupRecord::Kafka(KafkaRecord::Settings { topic, settings }) => {
            of_fields(KAFKA_SETTINGS, &[(2, topic), (4, settings)])
        }
        BackupRecord::Kafka(KafkaRecord::Bounds { partition, start, end }) => {
            of_fields(KAFKA_BOUNDS, &[(2, partition), (4, start), (6, end)])
        }
        BackupRecord::Kafka(KafkaRecord::Offsets { group, offsets }) => {
            of_fields(KAFKA_OFFSETS, &[(2, group), (4, offsets)])
        }
        BackupRecord::Transaction(TransactionRecord::Event { id, topic, event }) => {
            of_fields(STAGED_EVENT, &[(2, id), (4, topic), (6, event)])
        }
        BackupRecord::Transaction(TransactionRecord::Ack { id, ack }) => {
            of_fields(STAGED_ACK, &[(2, id), (4, ack)])
        }
        BackupRecord::Transaction(TransactionRecord::Prepared { id, owner }) => {
            of_fields(PREPARED, &[(2, id), (4, owner)])
        }
        BackupRecord::Transaction(TransactionRecord::LeftOut { id, reason }) => {
            of_fields(TRANSACTION_LEFT_OUT, &[(2, id), (4, reason)])
        }
        BackupRecord::GroupLimits(SetGroupLimits { topic, group, limits }) => {
            of_fields(GROUP_LIMITS, &[(2, topic), (4, group), (6, &Blob::from(codec::encode(limits)))])
        }
        BackupRecord::LeftOut(partitions) => of_struct(LEFT_OUT, partitions),
        BackupRecord::Notice(notice) => of_struct(NOTICE, notice),
        BackupRecord::KafkaSavings((topic, position), savings) => {
            of_fields(KAFKA_SAVINGS, &[(2, topic), (4, position), (6, savings)])
        }
        BackupRecord::KafkaSettings(settings) => {
            let given = kafka_setting_texts(settings).into_iter();
            let pairs: Vec<_> = given.filter_map(|(key, value)| Some((key.to_owned(), value?))).collect();
            of_fields(KAFKA_CLUSTER_SETTINGS, &[(2, &pairs)])
        }
        // It has the same form as in the log.
        BackupRecord::Access(part) => of_fields(ACCESS, &[(2, &Blob::from(codec::encode(part)))]),
    }
}

/// Reverses [`encode`], and applies the checks that a front end makes of a call.
pub fn decode(bytes: &[u8]) -> Result<BackupRecord, RecordError> {
    let (kind, body) = bytes.split_first().ok_or_else(|| CodecError::Malformed("it is empty".to_owned()))?;
    let mut record = match *kind {
        LIMITS => BackupRecord::Limits(Value::read(body)?),
        PAUSED_TOPIC => BackupRecord::PausedTopic(Value::read(body)?),
        GROUP => BackupRecord::Group(Value::read(body)?),
        PAUSED_GROUP => BackupRecord::PausedGroup(Value::read(body)?),
        ENDPOINT => BackupRecord::Endpoint(Value::read(body)?),
        SCHEDULE => BackupRecord::Schedule(Value::read(body)?),
        PAUSED_SCHEDULE => BackupRecord::PausedSchedule(Value::read(body)?),
        EVENT => BackupRecord::Event(Value::read(body)?),
        LEFT_OUT => BackupRecord::LeftOut(Value::read(body)?),
        NOTICE => BackupRecord::Notice(Value::read(body)?),
        other => read_variant(other, Fields::new(body))?,
    };
    match &mut record {
        BackupRecord::Event(BackedUpEvent { event, .. })
        | BackupRecord::Transaction(TransactionRecord::Event { event, .. }) => {
            forget_empty_fields(event);
            Draft::of(event).check(Origin::Backup)?;
            check_job(event.job())?;
        }
        BackupRecord::Schedule(SetSchedule { name, event, .. }) => {
            forget_empty_fields(event);
            // The name becomes the message id of the template.
            Draft { message_id: name, ..Draft::of(event) }.check(Origin::Backup)?;
            check_job(event.job())?;
        }
        BackupRecord::Limits(AlterTopic { dedup_window: Some(window), .. })
            if window.as_nanos() < DEDUP_WINDOW_NS_MIN =>
        {
            return Err(RecordError::NoDedupWindow);
        }
        // The calls that the other records stand for check them.
        _ => {}
    }
    Ok(record)
}

/// Reads only the first fields of a record, so that a command line can pass on the records of a newer node.
pub fn outline(bytes: &[u8]) -> Result<RecordOutline<'_>, RecordError> {
    match bytes.split_first() {
        Some((&TOPIC, body)) => {
            let topic = Fields::new(body).take_bytes(2)?.unwrap_or_default();
            Ok(RecordOutline::Topic(text_of(topic)?))
        }
        Some((&EVENT, body)) => {
            let mut fields = Fields::new(body);
            Ok(RecordOutline::Event { partition_id: take(&mut fields, 2)?, offset: take(&mut fields, 4)? })
        }
        Some((&ACCESS, _)) => Ok(RecordOutline::Access),
        _ => Ok(RecordOutline::Other),
    }
}

/// Decodes a record only if it names the partitions that its backup lacks.
pub fn left_out(bytes: &[u8]) -> Result<Option<LeftOutPartitions>, RecordError> {
    Ok(bytes.strip_prefix(&[LEFT_OUT]).map(Value::read).transpose()?)
}

/// Reads a record that has no struct of its own.
fn read_variant(kind: u8, mut all: Fields<'_>) -> Result<BackupRecord, RecordError> {
    let fields = &mut all;
    let record = match kind {
        TOPIC => BackupRecord::Topic {
            topic: take(fields, 2)?,
            partitions: take(fields, 4)?,
            key_hash: take(fields, 6)?,
            tokens: take(fields, 8)?,
            dedicated: take(fields, 10)?,
            backup: take(fields, 12)?,
        },
        SPLIT => BackupRecord::Split {
            topic: take(fields, 2)?,
            parent: take(fields, 4)?,
            moves_keys: take(fields, 6)?,
        },
        SCHEDULE_POSITION => BackupRecord::SchedulePosition {
            topic: take(fields, 2)?,
            name: take(fields, 4)?,
            after_ms: take(fields, 6)?,
        },
        IDS => BackupRecord::Ids {
            topic: take(fields, 2)?,
            partition_id: take(fields, 4)?,
            ids: take(fields, 6)?,
        },
        KAFKA_SETTINGS => {
            BackupRecord::Kafka(KafkaRecord::Settings { topic: take(fields, 2)?, settings: take(fields, 4)? })
        }
        KAFKA_BOUNDS => BackupRecord::Kafka(KafkaRecord::Bounds {
            partition: take(fields, 2)?,
            start: take(fields, 4)?,
            end: take(fields, 6)?,
        }),
        KAFKA_OFFSETS => {
            BackupRecord::Kafka(KafkaRecord::Offsets { group: take(fields, 2)?, offsets: take(fields, 4)? })
        }
        STAGED_EVENT => BackupRecord::Transaction(TransactionRecord::Event {
            id: take(fields, 2)?,
            topic: take(fields, 4)?,
            event: take(fields, 6)?,
        }),
        STAGED_ACK => {
            BackupRecord::Transaction(TransactionRecord::Ack { id: take(fields, 2)?, ack: take(fields, 4)? })
        }
        GROUP_LIMITS => BackupRecord::GroupLimits(SetGroupLimits {
            topic: take(fields, 2)?,
            group: take(fields, 4)?,
            limits: codec::decode(fields.take_bytes(6)?.unwrap_or_default())?,
        }),
        PREPARED => BackupRecord::Transaction(TransactionRecord::Prepared {
            id: take(fields, 2)?,
            owner: take(fields, 4)?,
        }),
        TRANSACTION_LEFT_OUT => BackupRecord::Transaction(TransactionRecord::LeftOut {
            id: take(fields, 2)?,
            reason: take(fields, 4)?,
        }),
        KAFKA_SAVINGS => BackupRecord::KafkaSavings((take(fields, 2)?, take(fields, 4)?), take(fields, 6)?),
        KAFKA_CLUSTER_SETTINGS => {
            let pairs: Vec<(String, String)> = take(fields, 2)?;
            let settings = pairs.into_iter().map(|(key, value)| (key, Some(value))).collect();
            let change = ConfigureKafka { settings, replaces: true, validates_only: false };
            BackupRecord::KafkaSettings(change.applied_to(Default::default()).map_err(CodecError::Malformed)?)
        }
        ACCESS => BackupRecord::Access(codec::decode(fields.take_bytes(2)?.unwrap_or_default())?),
        _ => return Err(RecordError::UnknownKind(kind)),
    };
    all.finish()?;
    Ok(record)
}

/// An event of a later version may have only optional fields that this one skips.
fn forget_empty_fields(event: &mut EventData) {
    event.fields.take_if(|fields| **fields == OptionalFields::default());
}

fn of_fields(kind: u8, fields: &[(u8, &dyn Value)]) -> Vec<u8> {
    let mut bytes = vec![kind];
    put_fields(&mut bytes, fields);
    bytes
}

fn of_struct(kind: u8, value: &dyn Value) -> Vec<u8> {
    let mut bytes = vec![kind];
    value.write(&mut bytes);
    bytes
}

tagged!(LeftOutPartitions { 2: topics });
tagged!(TokenMark { 2: highest, 4: at_ms });
tagged!(AlterTopic {
    2: topic,
    4: payload_bytes_max,
    6: dedup_window,
    8: dedup_ids_max,
    10: strict,
    12: pending_max,
    14: kept_max,
    16: dead_max,
    18: retain_age,
    20: retain_bytes,
    22: expires_unsettled,
});
tagged!(PauseTopic { 2: topic, 4: pauses });
tagged!(CreateGroup { 2: topic, 4: group, 6: options });
tagged!(GroupRequest {
    2: mode,
    4: start,
    6: attempts_max,
    8: ack_timeout,
    10: backoff,
    12: backoff_max,
    14: filter,
});
tagged!(PauseGroup { 2: topic, 4: group, 6: pauses });
tagged!(SetEndpoint {
    2: topic,
    4: name,
    6: target,
    8: concurrency,
    10: timeout,
    12: is_ordered,
    14: attempts_max,
    16: backoff,
    18: backoff_max,
    20: secrets,
    22: rate_per_s,
    24: breaker_failures,
    26: headers,
});
tagged!(Header { 2: name, 4: value });
// In a backup, the optional fields of the event hold the options.
tagged!(SetSchedule { 2: topic, 4: name, 6: cron, 8: zone, 10: every_ms, 12: event } unstored { options });
tagged!(PauseSchedule { 2: topic, 4: name, 6: pauses });
tagged!(BackedUpEvent {
    2: partition_id,
    4: offset,
    6: topic,
    8: kafka_offset,
    10: due_ms,
    12: expires_ms,
    14: ttl_ms,
    16: event,
    18: planned_by,
    20: endings,
    21: results,
});
tagged!(EventData {
    2: name,
    4: ordering_key,
    6: due,
    8: expires,
    10: payload,
    12: meta,
    14: allow_duplicate,
    16: fields,
});
tagged!(EventName { 2: partition_key, 4: message_id });
tagged!(SavedAck { 2: group, 4: partition_id, 6: offset });
tagged!(SavedNotice { 2: topic, 4: position, 6: notice });
tagged!(WrittenNotice { 2: target, 4: message_id, 6: kind, 8: body });
tagged!(Saving { 2: page, 4: expanded_bytes, 6: saved_bytes });
tagged!(Ending { 2: group, 4: dead });
tagged!(DeadLetter { 2: attempts, 4: at, 6: why });
tagged!(CommittedOffset { 2: offset, 4: leader_epoch, 6: metadata });

const TOPIC: u8 = 1;
const SPLIT: u8 = 2;
const LIMITS: u8 = 3;
const PAUSED_TOPIC: u8 = 4;
const GROUP: u8 = 5;
const PAUSED_GROUP: u8 = 6;
const ENDPOINT: u8 = 7;
const SCHEDULE: u8 = 8;
const PAUSED_SCHEDULE: u8 = 9;
const SCHEDULE_POSITION: u8 = 10;
const EVENT: u8 = 11;
const IDS: u8 = 12;
const KAFKA_SETTINGS: u8 = 13;
const KAFKA_BOUNDS: u8 = 14;
const KAFKA_OFFSETS: u8 = 15;
const STAGED_EVENT: u8 = 16;
const PREPARED: u8 = 17;
const TRANSACTION_LEFT_OUT: u8 = 18;
const ACCESS: u8 = 19;
const STAGED_ACK: u8 = 20;
const GROUP_LIMITS: u8 = 21;
const LEFT_OUT: u8 = 22;
const KAFKA_CLUSTER_SETTINGS: u8 = 23;
const KAFKA_SAVINGS: u8 = 24;
const NOTICE: u8 = 25;

const DEDUP_WINDOW_NS_MIN: u64 = 1_000_000;

//! Reads the records of backup format 1 that hold data in a field with another meaning.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use chronon_core::codec;
use chronon_db::model::EndpointSecrets;

use crate::shared::settings;
use chronon_broker::api::{BackupRecord, Header, PauseGroup, Refused};
use chronon_broker::config::KeyHash;
use chronon_wire::proto::cronos_db::Event;
use chronon_wire::proto::ext::{BackupEnd, CreateTopicRequest, GroupRequest, SetEndpointRequest};

pub(super) fn read_topic_or_split(record: CreateTopicRequest) -> BackupRecord {
    let CreateTopicRequest { topic, partitions, dedup_window_ms, strict, .. } = record;
    let key_hash = match dedup_window_ms {
        SPLIT_MARK => return BackupRecord::Split { topic, parent: partitions, moves_keys: strict },
        FNV_MARK => KeyHash::Fnv1a,
        _ => KeyHash::Blake3,
    };
    BackupRecord::Topic { topic, partitions, key_hash, tokens: None, dedicated: None, backup: None }
}

pub(super) fn read_endpoint(record: SetEndpointRequest) -> Result<BackupRecord, Refused> {
    let mut endpoint = settings::read_endpoint(record)?;
    let EndpointSecrets { signing, headers } = EndpointSecrets::of_entries(endpoint.secrets);
    endpoint.headers = Some(headers.into_iter().map(|(name, value)| Header::new(&name, &value)).collect());
    endpoint.secrets = signing;
    Ok(BackupRecord::Endpoint(endpoint))
}

pub(super) fn read_paused_group_or_kafka(record: GroupRequest) -> Result<BackupRecord, Refused> {
    let GroupRequest { topic, consumer_group: group } = record;
    if topic != KAFKA_MARK {
        return Ok(BackupRecord::PausedGroup(PauseGroup { topic, group, pauses: true }));
    }
    let decoded = BASE64.decode(group).ok().and_then(|bytes| codec::decode(&bytes).ok());
    let unreadable = "the backup has Kafka state that this version cannot read; use a newer one";
    decoded.map(BackupRecord::Kafka).ok_or_else(|| Refused::invalid(unreadable.to_owned()))
}

/// Returns the warning for a backup whose last record counts dropped job options or limits.
pub fn loss_warning(end: &BackupEnd) -> Option<String> {
    let BackupEnd { dropped_job_options: options, dropped_limits: limits, .. } = *end;
    (options > 0 || limits > 0).then(|| {
        format!(
            "format 1 has no job options and no limits of consumer groups, so this backup lacks them \
             (events and schedules: {options}; groups and endpoints: {limits}); format 2 keeps them"
        )
    })
}

pub(super) fn take_kafka_offset(event: &mut Event) -> Option<u64> {
    event.meta.remove(OFFSET_KEY).and_then(|text| text.parse().ok())
}

/// The meta key of an event's Kafka offset.
const OFFSET_KEY: &str = "\0chronon-offset";
/// Marks a topic whose keys are hashed with FNV-1a. It stands in a limit field that restores ignore,
/// because the real limits follow in the next record.
const FNV_MARK: i64 = -1;
/// Marks a split, for which the format has no record. An earlier release, which would misplace the
/// topic's keys, stops at it because the topic exists.
const SPLIT_MARK: i64 = -2;
/// Likewise, the topic of a record whose group is a `KafkaRecord` in base64. No topic has this name, so
/// an earlier release stops at it.
const KAFKA_MARK: &str = "";

//! The records of backup format 1 that hold data in a field with another meaning.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use chronon_core::codec;
use chronon_core::events::internal::EventData;
use chronon_core::model::EndpointSecrets;

use crate::shared::settings;
use chronon_broker::api::internal::{BackupRecord, Header, KafkaRecord, PauseGroup, Refused, SetEndpoint};
use chronon_broker::config::KeyHash;
use chronon_broker::format::fold;
use chronon_wire::internal::cronos_db::Event;
use chronon_wire::internal::ext::backup_record::What;
use chronon_wire::internal::ext::{CreateTopicRequest, GroupRequest, SetEndpointRequest};

pub(super) fn write_topic(topic: String, partitions: u32, key_hash: KeyHash) -> What {
    let dedup_window_ms = if key_hash == KeyHash::Fnv1a { FNV_MARK } else { 0 };
    What::Topic(CreateTopicRequest { topic, partitions, dedup_window_ms, ..CreateTopicRequest::default() })
}

pub(super) fn write_split(topic: String, parent: u32, moves_keys: bool) -> What {
    What::Topic(CreateTopicRequest {
        topic,
        partitions: parent,
        dedup_window_ms: SPLIT_MARK,
        strict: moves_keys,
        ..CreateTopicRequest::default()
    })
}

pub(super) fn read_topic_or_split(record: CreateTopicRequest) -> BackupRecord {
    let CreateTopicRequest { topic, partitions, dedup_window_ms, strict, .. } = record;
    let key_hash = match dedup_window_ms {
        SPLIT_MARK => return BackupRecord::Split { topic, parent: partitions, moves_keys: strict },
        FNV_MARK => KeyHash::Fnv1a,
        _ => KeyHash::Blake3,
    };
    BackupRecord::Topic { topic, partitions, key_hash, tokens: None, dedicated: None, backup: None }
}

/// Version 0.1.0 refuses the headers as invalid secrets.
pub(super) fn write_endpoint(endpoint: SetEndpoint) -> What {
    let headers = endpoint.headers.iter().flatten().map(|header| (&*header.name, &*header.value)).collect();
    let signing = endpoint.secrets.iter().map(String::as_str).collect();
    let secrets = EndpointSecrets { signing, headers }.encode();
    What::Endpoint(SetEndpointRequest { endpoint: Some(settings::write_endpoint(endpoint)), secrets })
}

pub(super) fn read_endpoint(record: SetEndpointRequest) -> Result<BackupRecord, Refused> {
    let mut endpoint = settings::read_endpoint(record)?;
    let EndpointSecrets { signing, headers } = EndpointSecrets::decode(&endpoint.secrets);
    endpoint.headers = Some(headers.into_iter().map(|(name, value)| Header::new(name, value)).collect());
    endpoint.secrets = signing.into_iter().map(str::to_owned).collect();
    Ok(BackupRecord::Endpoint(endpoint))
}

pub(super) fn write_kafka(record: &KafkaRecord) -> What {
    let consumer_group = BASE64.encode(codec::encode(record));
    What::PausedGroup(GroupRequest { topic: KAFKA_MARK.to_owned(), consumer_group })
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

/// Moves an event's optional fields and its Kafka offset into its meta.
pub(super) fn fold_event(event: &mut EventData, kafka_offset: Option<u64>) {
    fold(event);
    event.meta.extend(kafka_offset.map(|offset| (OFFSET_KEY.to_owned(), offset.to_string())));
}

/// Earlier versions let a publisher write the key of the Kafka offset.
pub(super) fn remove_forged_offset(event: &mut EventData) {
    event.meta.retain(|(key, _)| key != OFFSET_KEY);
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

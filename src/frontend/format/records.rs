//! Converts the records of a backup between the broker's types and backup format 1.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use chronon_core::codec;
use chronon_core::events::Expires;
use chronon_core::model::EndpointSecrets;
use chronon_core::types::Nanos;

use super::statuses::{read_ending, read_name, write_ending, write_name};
use crate::shared::convert::{self, signed, span_ms};
use crate::shared::settings;
use chronon_broker::api::{
    AlterTopic, BackedUpEvent, BackupRecord, CreateGroup, Header, PauseGroup, PauseSchedule, PauseTopic,
    Refused, RestoreBatch, SetSchedule,
};
use chronon_broker::config::KeyHash;
use chronon_broker::format::{fold, unfold};
use chronon_broker::validate::Origin;
use chronon_wire::proto::cronos_db::{CreateConsumerGroupRequest, Event};
use chronon_wire::proto::ext::backup_record::What;
use chronon_wire::proto::ext::{
    self, AlterTopicRequest, BackedUpNames, CreateTopicRequest, GroupRequest, PauseTopicRequest,
    RecurringRequest, SetEndpointRequest, SetRecurringRequest,
};

pub(super) fn write(record: BackupRecord) -> What {
    match record {
        BackupRecord::Topic { topic, partitions, key_hash } => {
            let dedup_window_ms = if key_hash == KeyHash::Fnv1a { FNV_MARK } else { 0 };
            What::Topic(CreateTopicRequest {
                topic,
                partitions,
                dedup_window_ms,
                ..CreateTopicRequest::default()
            })
        }
        BackupRecord::Split { topic, parent, moves_keys } => What::Topic(CreateTopicRequest {
            topic,
            partitions: parent,
            dedup_window_ms: SPLIT_MARK,
            strict: moves_keys,
            ..CreateTopicRequest::default()
        }),
        BackupRecord::Limits(limits) => What::Limits(write_limits(limits)),
        BackupRecord::PausedTopic(PauseTopic { topic, .. }) => What::PausedTopic(PauseTopicRequest { topic }),
        BackupRecord::Group(CreateGroup { topic, group, options }) => {
            What::Group(CreateConsumerGroupRequest {
                group_id: group,
                topic,
                mode: options.mode.map(settings::group_mode).unwrap_or_default().into(),
                max_deliver: options.attempts_max.unwrap_or_default(),
                ack_timeout_ms: options.ack_timeout.map_or(0, span_ms),
                backoff_ms: options.backoff.map_or(0, span_ms),
                backoff_max_ms: options.backoff_max.map_or(0, span_ms),
                filter: options.filter.into_iter().collect(),
                ..CreateConsumerGroupRequest::default()
            })
        }
        BackupRecord::PausedGroup(PauseGroup { topic, group, .. }) => {
            What::PausedGroup(GroupRequest { topic, consumer_group: group })
        }
        BackupRecord::Endpoint(endpoint) => {
            // The format has no field for headers. An earlier release refuses these as invalid secrets.
            let headers =
                endpoint.headers.iter().flatten().map(|header| (&*header.name, &*header.value)).collect();
            let signing = endpoint.secrets.iter().map(String::as_str).collect();
            let secrets = EndpointSecrets { signing, headers }.encode();
            What::Endpoint(SetEndpointRequest { endpoint: Some(settings::write_endpoint(endpoint)), secrets })
        }
        // The options are among the event's optional fields.
        BackupRecord::Schedule(SetSchedule { topic, name, cron, zone, every_ms, mut event, .. }) => {
            fold(&mut event);
            // The time to live applies to each occurrence, from its own due time.
            let ttl_ms = if let Some(Expires::After(ttl_ms)) = event.expires { signed(ttl_ms) } else { 0 };
            let event = convert::unplaced_event(0, 0, event);
            let expires_ts = if ttl_ms > 0 { 0 } else { event.expires_ts };
            let event = Some(Event { topic, ttl_ms, expires_ts, ..event });
            What::Recurring(SetRecurringRequest { event, name, cron, zone, every_ms })
        }
        BackupRecord::PausedSchedule(PauseSchedule { topic, name, .. }) => {
            What::PausedRecurring(RecurringRequest { topic, name })
        }
        BackupRecord::Event(event) => What::Event(write_event(event)),
        BackupRecord::Kafka(record) => What::PausedGroup(GroupRequest {
            topic: KAFKA_MARK.to_owned(),
            consumer_group: BASE64.encode(codec::encode(&record)),
        }),
        BackupRecord::Ids { topic, partition_id, ids } => {
            let names = ids.iter().map(|(past, status)| write_name(past, *status)).collect();
            What::Names(BackedUpNames { topic, partition_id, names })
        }
    }
}

/// Decodes a record into a restore's batch. The record that ends a backup adds nothing.
pub(crate) fn read_into(batch: &mut RestoreBatch, what: What) -> Result<(), Refused> {
    let encoded_bytes = what.encoded_len();
    if let Some(record) = read(what)? {
        batch.push(record, encoded_bytes);
    }
    Ok(())
}

/// Reverses [`write`]. Returns `None` for the record that ends a backup.
fn read(what: What) -> Result<Option<BackupRecord>, Refused> {
    Ok(Some(match what {
        What::Topic(CreateTopicRequest {
            topic, partitions, dedup_window_ms: SPLIT_MARK, strict, ..
        }) => BackupRecord::Split { topic, parent: partitions, moves_keys: strict },
        What::Topic(CreateTopicRequest { topic, partitions, dedup_window_ms, .. }) => {
            let key_hash = if dedup_window_ms == FNV_MARK { KeyHash::Fnv1a } else { KeyHash::Blake3 };
            BackupRecord::Topic { topic, partitions, key_hash }
        }
        What::Limits(limits) => BackupRecord::Limits(settings::read_limits(limits)?),
        What::PausedTopic(PauseTopicRequest { topic }) => {
            BackupRecord::PausedTopic(PauseTopic { topic, pauses: true })
        }
        What::Group(group) => BackupRecord::Group(settings::read_group(group)),
        What::PausedGroup(GroupRequest { topic, consumer_group }) if topic == KAFKA_MARK => {
            let record = BASE64.decode(consumer_group).ok().and_then(|bytes| codec::decode(&bytes).ok());
            BackupRecord::Kafka(record.ok_or_else(|| {
                Refused::Invalid(
                    "the backup has Kafka state that this version cannot read; use a newer one".to_owned(),
                )
            })?)
        }
        What::PausedGroup(GroupRequest { topic, consumer_group: group }) => {
            BackupRecord::PausedGroup(PauseGroup { topic, group, pauses: true })
        }
        What::Endpoint(endpoint) => {
            let mut endpoint = settings::read_endpoint(endpoint)?;
            let EndpointSecrets { signing, headers } = EndpointSecrets::decode(&endpoint.secrets);
            endpoint.headers =
                Some(headers.into_iter().map(|(name, value)| Header::new(name, value)).collect());
            endpoint.secrets = signing.into_iter().map(str::to_owned).collect();
            BackupRecord::Endpoint(endpoint)
        }
        What::Recurring(schedule) => {
            let mut schedule = settings::read_schedule(schedule, Origin::Backup)?;
            unfold(&mut schedule.event);
            BackupRecord::Schedule(schedule)
        }
        What::PausedRecurring(RecurringRequest { topic, name }) => {
            BackupRecord::PausedSchedule(PauseSchedule { topic, name, pauses: true })
        }
        What::Event(event) => BackupRecord::Event(read_event(event)?),
        What::Names(BackedUpNames { topic, partition_id, names }) => BackupRecord::Ids {
            topic,
            partition_id,
            ids: names.iter().map(read_name).collect::<Result<_, _>>()?,
        },
        What::End(_) => return Ok(None),
    }))
}

/// Reverses [`settings::read_limits`].
fn write_limits(limits: AlterTopic) -> AlterTopicRequest {
    let ms = |span: Nanos| signed(span.as_nanos() / 1_000_000);
    AlterTopicRequest {
        topic: limits.topic,
        payload_bytes_max: limits.payload_bytes_max,
        dedup_window_ms: limits.dedup_window.map(ms),
        dedup_ids_max: limits.dedup_ids_max,
        strict: limits.strict,
        pending_max: limits.pending_max,
        kept_max: limits.kept_max,
        dead_max: limits.dead_max,
        retain_age_ms: limits.retain_age.map(|age| age.map_or(0, ms)),
        retain_bytes: limits.retain_bytes.map(Option::unwrap_or_default),
        expires_unsettled: limits.expires_unsettled,
    }
}

fn write_event(record: BackedUpEvent) -> ext::BackedUpEvent {
    let BackedUpEvent {
        topic,
        partition_id,
        offset,
        kafka_offset,
        due_ms,
        expires_ms,
        ttl_ms,
        mut event,
        planned_by,
        endings,
    } = record;
    fold(&mut event);
    // Earlier versions let a publisher write this key.
    event.meta.retain(|(key, _)| key != OFFSET_KEY);
    event.meta.extend(kafka_offset.map(|offset| (OFFSET_KEY.to_owned(), offset.to_string())));
    let (allow_duplicate, expires_ts, ttl_ms) =
        (event.allow_duplicate, expires_ms.unwrap_or(0), ttl_ms.map_or(0, signed));
    let event =
        Event { topic, partition_id, expires_ts, ttl_ms, ..convert::unplaced_event(offset, due_ms, event) };
    let endings = endings.into_iter().map(|(ending, status)| write_ending(ending, status)).collect();
    ext::BackedUpEvent { event: Some(event), allow_duplicate, planned_by, endings }
}

fn read_event(record: ext::BackedUpEvent) -> Result<BackedUpEvent, Refused> {
    let ext::BackedUpEvent { event, allow_duplicate, planned_by, endings } = record;
    let mut event = event.ok_or_else(|| Refused::Invalid("event is required".to_owned()))?;
    let mut record = BackedUpEvent {
        topic: std::mem::take(&mut event.topic),
        partition_id: event.partition_id,
        offset: event.offset.cast_unsigned(),
        kafka_offset: event.meta.remove(OFFSET_KEY).and_then(|text| text.parse().ok()),
        due_ms: event.schedule_ts,
        expires_ms: Some(event.expires_ts).filter(|at| *at != 0),
        ttl_ms: u64::try_from(event.ttl_ms).ok().filter(|ttl_ms| *ttl_ms > 0),
        event: convert::read_event(event, allow_duplicate, Origin::Backup)?,
        planned_by,
        endings: endings.into_iter().map(read_ending).collect(),
    };
    unfold(&mut record.event);
    Ok(record)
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

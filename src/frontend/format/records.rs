//! Converts the records of a backup between the broker's types and protobuf messages. The formats give no
//! message two meanings, so reading needs no format.

use bytes::Bytes;
use chronon_core::coordinator::CommittedOffset;
use chronon_core::events::Expires;
use chronon_core::events::internal::{EventData, OptionalFields};
use chronon_core::types::Nanos;

use super::statuses::{read_ending, read_name, write_ending, write_name};
use super::{Format, first};
use crate::shared::convert::{self, signed, span_ms};
use crate::shared::settings;
use chronon_broker::api::internal::{
    AlterTopic, BackedUpEvent, BackupRecord, CreateGroup, Header, KafkaRecord, PauseGroup, PauseSchedule,
    PauseTopic, Refused, RestoreBatch, SetEndpoint, SetSchedule, TokenMark,
};
use chronon_broker::config::KeyHash;
use chronon_broker::format::unfold;
use chronon_broker::validate::Origin;
use chronon_wire::internal::cronos_db::{CreateConsumerGroupRequest, Event};
use chronon_wire::internal::ext::backup_record::What;
use chronon_wire::internal::ext::{
    self, AlterTopicRequest, BackedUpNames, GroupRequest, PauseTopicRequest, RecurringRequest,
    SetEndpointRequest, SetRecurringRequest,
};

/// Returns `None` for a record that the format cannot hold.
pub(super) fn write(record: BackupRecord, format: Format) -> Option<What> {
    Some(match (record, format) {
        (BackupRecord::Topic { topic, partitions, key_hash, .. }, Format::First) => {
            first::write_topic(topic, partitions, key_hash)
        }
        (BackupRecord::Topic { topic, partitions, key_hash, tokens }, Format::Second) => {
            let fnv_keys = key_hash == KeyHash::Fnv1a;
            let tokens = tokens.map(|mark| ext::BackedUpTokens { highest: mark.highest, at_ts: mark.at_ms });
            What::WholeTopic(ext::BackedUpTopic { topic, partitions, fnv_keys, tokens })
        }
        (BackupRecord::Split { topic, parent, moves_keys }, Format::First) => {
            first::write_split(topic, parent, moves_keys)
        }
        (BackupRecord::Split { topic, parent, moves_keys }, Format::Second) => {
            What::Split(ext::BackedUpSplit { topic, parent, moves_keys })
        }
        (BackupRecord::Limits(limits), _) => What::Limits(write_limits(limits)),
        (BackupRecord::PausedTopic(PauseTopic { topic, .. }), _) => {
            What::PausedTopic(PauseTopicRequest { topic })
        }
        (BackupRecord::Group(group), _) => What::Group(write_group(group)),
        (BackupRecord::PausedGroup(PauseGroup { topic, group, .. }), _) => {
            What::PausedGroup(GroupRequest { topic, consumer_group: group })
        }
        (BackupRecord::Endpoint(endpoint), Format::First) => first::write_endpoint(endpoint),
        (BackupRecord::Endpoint(endpoint), Format::Second) => What::WholeEndpoint(write_endpoint(endpoint)),
        (BackupRecord::Schedule(mut schedule), Format::First) => {
            first::fold_event(&mut schedule.event, None);
            What::Recurring(write_schedule(schedule))
        }
        (BackupRecord::Schedule(schedule), Format::Second) => {
            let optional_fields = write_fields(&schedule.event);
            What::WholeSchedule(ext::BackedUpSchedule {
                schedule: Some(write_schedule(schedule)),
                optional_fields,
            })
        }
        (BackupRecord::PausedSchedule(PauseSchedule { topic, name, .. }), _) => {
            What::PausedRecurring(RecurringRequest { topic, name })
        }
        (BackupRecord::SchedulePosition { .. }, Format::First) => return None,
        (BackupRecord::SchedulePosition { topic, name, after_ms }, Format::Second) => {
            What::SchedulePosition(ext::BackedUpPosition { topic, name, after_ts: after_ms })
        }
        (BackupRecord::Event(event), _) => What::Event(write_event(event, format)),
        (BackupRecord::Kafka(record), Format::First) => first::write_kafka(&record),
        (BackupRecord::Kafka(record), Format::Second) => write_kafka(record),
        (BackupRecord::Ids { topic, partition_id, ids }, _) => {
            let names = ids.iter().map(|(past, status)| write_name(past, *status, format)).collect();
            What::Names(BackedUpNames { topic, partition_id, names })
        }
    })
}

/// Decodes a record into a restore's batch. The record that ends a backup adds nothing.
pub(crate) fn read_into(batch: &mut RestoreBatch, what: What) -> Result<(), Refused> {
    let encoded_bytes = what.encoded_len();
    let record = match what {
        What::Header(header) => {
            Format::numbered(header.format)?;
            batch.skip();
            return Ok(());
        }
        What::End(_) => return Ok(()),
        What::Topic(record) => first::read_topic_or_split(record),
        What::WholeTopic(ext::BackedUpTopic { topic, partitions, fnv_keys, tokens }) => {
            let key_hash = if fnv_keys { KeyHash::Fnv1a } else { KeyHash::Blake3 };
            let tokens = tokens.map(|mark| TokenMark { highest: mark.highest, at_ms: mark.at_ts });
            BackupRecord::Topic { topic, partitions, key_hash, tokens }
        }
        What::Split(ext::BackedUpSplit { topic, parent, moves_keys }) => {
            BackupRecord::Split { topic, parent, moves_keys }
        }
        What::Limits(limits) => BackupRecord::Limits(settings::read_limits(limits)?),
        What::PausedTopic(PauseTopicRequest { topic }) => {
            BackupRecord::PausedTopic(PauseTopic { topic, pauses: true })
        }
        What::Group(group) => BackupRecord::Group(settings::read_group(group)),
        What::PausedGroup(record) => first::read_paused_group_or_kafka(record)?,
        What::Endpoint(record) => first::read_endpoint(record)?,
        What::WholeEndpoint(ext::BackedUpEndpoint { endpoint, headers }) => {
            let headers = headers.into_iter().map(|ext::HttpHeader { name, value }| Header { name, value });
            let endpoint = settings::read_endpoint(endpoint.unwrap_or_default())?;
            BackupRecord::Endpoint(SetEndpoint { headers: Some(headers.collect()), ..endpoint })
        }
        What::Recurring(schedule) => read_schedule(schedule, &[])?,
        What::WholeSchedule(record) => {
            read_schedule(record.schedule.unwrap_or_default(), &record.optional_fields)?
        }
        What::PausedRecurring(RecurringRequest { topic, name }) => {
            BackupRecord::PausedSchedule(PauseSchedule { topic, name, pauses: true })
        }
        What::SchedulePosition(ext::BackedUpPosition { topic, name, after_ts }) => {
            BackupRecord::SchedulePosition { topic, name, after_ms: after_ts }
        }
        What::Event(event) => BackupRecord::Event(read_event(event)?),
        What::Names(BackedUpNames { topic, partition_id, names }) => {
            let ids = names.iter().map(read_name).collect::<Result<_, _>>()?;
            BackupRecord::Ids { topic, partition_id, ids }
        }
        What::KafkaSettings(ext::BackedUpKafkaSettings { topic, settings }) => {
            let mut settings = Vec::from_iter(settings);
            settings.sort();
            BackupRecord::Kafka(KafkaRecord::Settings { topic, settings })
        }
        What::KafkaBounds(ext::BackedUpKafkaBounds { topic, partition, start, end }) => {
            BackupRecord::Kafka(KafkaRecord::Bounds { partition: (topic, partition), start, end })
        }
        What::KafkaGroup(ext::BackedUpKafkaGroup { group, offsets }) => {
            let read = |ext::BackedUpKafkaOffset { topic, partition, offset, leader_epoch, metadata }| {
                ((topic, partition), CommittedOffset { offset, leader_epoch, metadata })
            };
            BackupRecord::Kafka(KafkaRecord::Offsets {
                group,
                offsets: offsets.into_iter().map(read).collect(),
            })
        }
    };
    batch.push(record, encoded_bytes);
    Ok(())
}

fn write_group(CreateGroup { topic, group, options }: CreateGroup) -> CreateConsumerGroupRequest {
    CreateConsumerGroupRequest {
        group_id: group,
        topic,
        mode: options.mode.map(settings::group_mode).unwrap_or_default().into(),
        max_deliver: options.attempts_max.unwrap_or_default(),
        ack_timeout_ms: options.ack_timeout.map_or(0, span_ms),
        backoff_ms: options.backoff.map_or(0, span_ms),
        backoff_max_ms: options.backoff_max.map_or(0, span_ms),
        filter: options.filter.into_iter().collect(),
        ..CreateConsumerGroupRequest::default()
    }
}

fn write_endpoint(mut endpoint: SetEndpoint) -> ext::BackedUpEndpoint {
    let secrets = std::mem::take(&mut endpoint.secrets);
    let headers = endpoint.headers.take().unwrap_or_default();
    ext::BackedUpEndpoint {
        endpoint: Some(SetEndpointRequest { endpoint: Some(settings::write_endpoint(endpoint)), secrets }),
        headers: headers.into_iter().map(|Header { name, value }| ext::HttpHeader { name, value }).collect(),
    }
}

/// Leaves out the options, which are among the event's optional fields.
fn write_schedule(schedule: SetSchedule) -> SetRecurringRequest {
    let SetSchedule { topic, name, cron, zone, every_ms, event, .. } = schedule;
    // The time to live applies to each occurrence, from its own due time.
    let ttl_ms = if let Some(Expires::After(ttl_ms)) = event.expires { signed(ttl_ms) } else { 0 };
    let event = convert::unplaced_event(0, 0, event);
    let expires_ts = if ttl_ms > 0 { 0 } else { event.expires_ts };
    let event = Some(Event { topic, ttl_ms, expires_ts, ..event });
    SetRecurringRequest { event, name, cron, zone, every_ms }
}

fn read_schedule(record: SetRecurringRequest, optional_fields: &[u8]) -> Result<BackupRecord, Refused> {
    let mut schedule = settings::read_schedule(record, Origin::Backup)?;
    read_fields(&mut schedule.event, optional_fields)?;
    Ok(BackupRecord::Schedule(schedule))
}

fn write_kafka(record: KafkaRecord) -> What {
    match record {
        KafkaRecord::Settings { topic, settings } => What::KafkaSettings(ext::BackedUpKafkaSettings {
            topic,
            settings: settings.into_iter().collect(),
        }),
        KafkaRecord::Bounds { partition: (topic, partition), start, end } => {
            What::KafkaBounds(ext::BackedUpKafkaBounds { topic, partition, start, end })
        }
        KafkaRecord::Offsets { group, offsets } => {
            let write = |((topic, partition), CommittedOffset { offset, leader_epoch, metadata })| {
                ext::BackedUpKafkaOffset { topic, partition, offset, leader_epoch, metadata }
            };
            What::KafkaGroup(ext::BackedUpKafkaGroup {
                group,
                offsets: offsets.into_iter().map(write).collect(),
            })
        }
    }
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

fn write_event(record: BackedUpEvent, format: Format) -> ext::BackedUpEvent {
    let BackedUpEvent {
        topic,
        partition_id,
        offset,
        mut kafka_offset,
        due_ms,
        expires_ms,
        ttl_ms,
        mut event,
        planned_by,
        endings,
    } = record;
    first::remove_forged_offset(&mut event);
    let optional_fields = match format {
        Format::First => {
            first::fold_event(&mut event, kafka_offset.take());
            Bytes::new()
        }
        Format::Second => write_fields(&event),
    };
    let allow_duplicate = event.allow_duplicate;
    let event = Event {
        topic,
        partition_id,
        expires_ts: expires_ms.unwrap_or(0),
        ttl_ms: ttl_ms.map_or(0, signed),
        ..convert::unplaced_event(offset, due_ms, event)
    };
    let endings = endings.into_iter().map(|(ending, status)| write_ending(ending, status, format)).collect();
    ext::BackedUpEvent {
        event: Some(event),
        allow_duplicate,
        planned_by,
        endings,
        kafka_offset,
        optional_fields,
    }
}

fn read_event(record: ext::BackedUpEvent) -> Result<BackedUpEvent, Refused> {
    let ext::BackedUpEvent { event, allow_duplicate, planned_by, endings, kafka_offset, optional_fields } =
        record;
    let mut event = event.ok_or_else(|| Refused::invalid("event is required".to_owned()))?;
    let mut record = BackedUpEvent {
        topic: std::mem::take(&mut event.topic),
        partition_id: event.partition_id,
        offset: event.offset.cast_unsigned(),
        kafka_offset: kafka_offset.or(first::take_kafka_offset(&mut event)),
        due_ms: event.schedule_ts,
        expires_ms: Some(event.expires_ts).filter(|at| *at != 0),
        ttl_ms: u64::try_from(event.ttl_ms).ok().filter(|ttl_ms| *ttl_ms > 0),
        event: convert::read_event(event, allow_duplicate, Origin::Backup)?,
        planned_by,
        endings: endings.into_iter().map(read_ending).collect::<Result<_, _>>()?,
    };
    read_fields(&mut record.event, &optional_fields)?;
    Ok(record)
}

fn write_fields(event: &EventData) -> Bytes {
    event.fields.as_deref().map(OptionalFields::to_bytes).unwrap_or_default().into()
}

/// Gives an event its optional fields: the stored ones of format 2, or those in the meta of format 1.
fn read_fields(event: &mut EventData, stored: &[u8]) -> Result<(), Refused> {
    let fields = OptionalFields::from_bytes(stored).map_err(|error| {
        Refused::invalid(format!(
            "event {} of the backup has a field that this version cannot read ({error}); use a newer one",
            event.name.message_id
        ))
    })?;
    if fields != OptionalFields::default() {
        *event.fields_mut() = fields;
    }
    unfold(event);
    Ok(())
}

//! Converts the records of a backup between the broker's types and protobuf messages. The formats give no
//! message two meanings, so reading needs no format.

use chronon_core::events::Expires;
use chronon_core::types::Nanos;

use super::first;
use super::statuses::{read_ending, read_name, write_ending, write_name};
use crate::shared::convert::{self, signed, span_ms};
use crate::shared::settings;
use chronon_broker::api::internal::{
    AlterTopic, BackedUpEvent, BackupRecord, CreateGroup, PauseGroup, PauseSchedule, PauseTopic, Refused,
    RestoreBatch, SetSchedule,
};
use chronon_broker::format::backup::{self, Format};
use chronon_broker::format::unfold;
use chronon_broker::validate::Origin;
use chronon_wire::internal::cronos_db::{CreateConsumerGroupRequest, Event};
use chronon_wire::internal::ext::backup_record::What;
use chronon_wire::internal::ext::{
    self, AlterTopicRequest, BackedUpNames, GroupRequest, PauseTopicRequest, RecurringRequest,
    SetRecurringRequest,
};

/// Returns `None` for a record that format 1 cannot hold.
pub(super) fn write_first(record: BackupRecord) -> Option<What> {
    Some(match record {
        BackupRecord::Topic { topic, partitions, key_hash, .. } => {
            first::write_topic(topic, partitions, key_hash)
        }
        BackupRecord::Split { topic, parent, moves_keys } => first::write_split(topic, parent, moves_keys),
        BackupRecord::Limits(limits) => What::Limits(write_limits(limits)),
        BackupRecord::PausedTopic(PauseTopic { topic, .. }) => What::PausedTopic(PauseTopicRequest { topic }),
        BackupRecord::Group(group) => What::Group(write_group(group)),
        BackupRecord::PausedGroup(PauseGroup { topic, group, .. }) => {
            What::PausedGroup(GroupRequest { topic, consumer_group: group })
        }
        BackupRecord::Endpoint(endpoint) => first::write_endpoint(endpoint),
        BackupRecord::Schedule(schedule) => What::Recurring(write_schedule(schedule)),
        BackupRecord::PausedSchedule(PauseSchedule { topic, name, .. }) => {
            What::PausedRecurring(RecurringRequest { topic, name })
        }
        BackupRecord::SchedulePosition { .. }
        | BackupRecord::Transaction(_)
        | BackupRecord::Access(_)
        | BackupRecord::KafkaSettings(_)
        | BackupRecord::KafkaSavings(..)
        | BackupRecord::Notice(_)
        | BackupRecord::GroupLimits(_) => {
            return None;
        }
        BackupRecord::LeftOut(_) => unreachable!("a backup of format 1 is never partial"),
        BackupRecord::Event(event) => What::Event(write_event(event)),
        BackupRecord::Kafka(record) => first::write_kafka(&record),
        BackupRecord::Ids { topic, partition_id, ids } => {
            let names = ids.iter().map(|(past, status)| write_name(past, *status)).collect();
            What::Names(BackedUpNames { topic, partition_id, names })
        }
    })
}

/// Decodes a record into a restore's batch. The header and the end of a backup add nothing.
pub(crate) fn read_into(batch: &mut RestoreBatch, what: What) -> Result<(), Refused> {
    let encoded_bytes = what.encoded_len();
    let record = match what {
        What::Header(header) => return Format::numbered(header.format).map(drop),
        What::End(_) => return Ok(()),
        What::Encoded(encoded) => read_encoded(&encoded)?,
        What::Topic(record) => first::read_topic_or_split(record),
        What::Limits(limits) => BackupRecord::Limits(settings::read_limits(limits)?),
        What::PausedTopic(PauseTopicRequest { topic }) => {
            BackupRecord::PausedTopic(PauseTopic { topic, pauses: true })
        }
        What::Group(group) => BackupRecord::Group(settings::read_group(group)),
        What::PausedGroup(record) => first::read_paused_group_or_kafka(record)?,
        What::Endpoint(record) => first::read_endpoint(record)?,
        What::Recurring(record) => {
            let mut schedule = settings::read_schedule(record, Origin::Backup)?;
            unfold(&mut schedule.event);
            BackupRecord::Schedule(schedule)
        }
        What::PausedRecurring(RecurringRequest { topic, name }) => {
            BackupRecord::PausedSchedule(PauseSchedule { topic, name, pauses: true })
        }
        What::Event(event) => BackupRecord::Event(read_event(event)?),
        What::Names(BackedUpNames { topic, partition_id, names }) => {
            let ids = names.iter().map(read_name).collect::<Result<_, _>>()?;
            BackupRecord::Ids { topic, partition_id, ids }
        }
    };
    batch.push(record, encoded_bytes);
    Ok(())
}

/// Decodes a record of format 2. The rules for an endpoint's URL belong to the server, so they apply here.
pub(crate) fn read_encoded(encoded: &[u8]) -> Result<BackupRecord, Refused> {
    let mut record = backup::decode(encoded).map_err(|error| Refused::invalid(error.to_string()))?;
    if let BackupRecord::Endpoint(endpoint) = &mut record {
        endpoint.target = settings::read_target(&endpoint.target)?;
    }
    Ok(record)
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

/// Leaves out the options, which are among the event's optional fields.
fn write_schedule(schedule: SetSchedule) -> SetRecurringRequest {
    let SetSchedule { topic, name, cron, zone, every_ms, mut event, .. } = schedule;
    first::fold_event(&mut event, None);
    // The time to live applies to each occurrence, from its own due time.
    let ttl_ms = if let Some(Expires::After(ttl_ms)) = event.expires { signed(ttl_ms) } else { 0 };
    let event = convert::unplaced_event(0, 0, event);
    let expires_ts = if ttl_ms > 0 { 0 } else { event.expires_ts };
    let event = Some(Event { topic, ttl_ms, expires_ts, ..event });
    SetRecurringRequest { event, name, cron, zone, every_ms }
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
    first::remove_forged_offset(&mut event);
    first::fold_event(&mut event, kafka_offset);
    let allow_duplicate = event.allow_duplicate;
    let event = Event {
        topic,
        partition_id,
        expires_ts: expires_ms.unwrap_or(0),
        ttl_ms: ttl_ms.map_or(0, signed),
        ..convert::unplaced_event(offset, due_ms, event)
    };
    let endings = endings.into_iter().map(|(ending, status)| write_ending(ending, status)).collect();
    ext::BackedUpEvent { event: Some(event), allow_duplicate, planned_by, endings }
}

fn read_event(record: ext::BackedUpEvent) -> Result<BackedUpEvent, Refused> {
    let ext::BackedUpEvent { event, allow_duplicate, planned_by, endings } = record;
    let mut event = event.ok_or_else(|| Refused::invalid("event is required".to_owned()))?;
    let mut record = BackedUpEvent {
        topic: std::mem::take(&mut event.topic),
        partition_id: event.partition_id,
        offset: event.offset.cast_unsigned(),
        kafka_offset: first::take_kafka_offset(&mut event),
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

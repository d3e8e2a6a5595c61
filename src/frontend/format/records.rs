//! Decodes the protobuf messages of a backup into the broker's records. The formats give no message two
//! meanings, so that needs no format.

use super::first;
use super::statuses::{read_ending, read_name};
use crate::shared::{convert, settings};
use chronon_broker::api::{BackedUpEvent, BackupRecord, PauseSchedule, PauseTopic, Refused, RestoreBatch};
use chronon_broker::format::backup::{self, Format};
use chronon_broker::format::unfold;
use chronon_broker::validate::Origin;
use chronon_wire::proto::ext::backup_record::What;
use chronon_wire::proto::ext::{self, BackedUpNames, PauseTopicRequest, RecurringRequest};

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
        What::Group(group) => {
            let mut group = settings::read_group(group);
            // In format 1, a group without a number of attempts has no limit.
            group.options.attempts_max.get_or_insert(0);
            BackupRecord::Group(group)
        }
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
        results: Vec::new(),
    };
    unfold(&mut record.event);
    Ok(record)
}

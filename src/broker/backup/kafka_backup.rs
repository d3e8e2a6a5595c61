//! The part of backups and restores that concerns Kafka clients: settings, offsets and committed offsets.
//!
//! Committed offsets are restored after the events.

use std::sync::Arc;

use chronon_core::collections::sorted::SortedSet;
use chronon_db::coordinator::{
    CoordinatorAnswer, CoordinatorQuery, KafkaSettings, MemberRef, TopicPartition,
};
use chronon_db::events::{EventData, Saving, command, query};
use chronon_db::model::Retention;

use super::cut::Cut;
use super::resume;
use crate::access::Viewer;
use crate::api::{
    BackupRecord, CommitOffsets, ConfigureLog, KafkaRecord, KnownTopic, Partition, Refused, RestoreProgress,
    TruncateLog,
};
use crate::coordination::{groups, settings};
use crate::logs::admin;
use crate::task::{Context, Next, Step};
use crate::{records, topics};

pub(super) fn cluster_settings(cx: &mut Context<'_>) -> Step<Option<BackupRecord>> {
    let settings = settings::get(cx)?;
    Ok((settings != KafkaSettings::default()).then_some(BackupRecord::KafkaSettings(settings)))
}

/// Returns the committed offsets in some topics.
pub(super) fn committed_offsets(
    cx: &mut Context<'_>,
    cut: &Cut,
    topics: &[Arc<KnownTopic>],
) -> Step<Arc<Vec<KafkaRecord>>> {
    // A partition that is left out begins anew at offset 0, so its old commit would skip new records.
    let is_included = |cx: &Context<'_>, (name, position): &TopicPartition| {
        let topic = topics.iter().find(|known| known.name == *name && *position < known.topic.partitions);
        topic.is_some_and(|known| cut.covers(&cx.placement().nth(known, *position)))
    };
    let (_, records) = cx.collect(String::new(), |cx, after, records| {
        let query = CoordinatorQuery::DecidedOffsetsAfter(after.clone());
        let (group, mut offsets) = match cut.ask_coordinator(cx, &query)? {
            CoordinatorAnswer::Offsets(Some(found)) => found,
            CoordinatorAnswer::Offsets(None) => return Ok(Next::Done),
            other => return Err(Refused::unexpected(&other).into()),
        };
        after.clone_from(&group);
        offsets.retain(|(at, _)| is_included(cx, at));
        records.extend((!offsets.is_empty()).then_some(KafkaRecord::Offsets { group, offsets }));
        Ok(Next::Again)
    })?;
    Ok(records)
}

/// Returns the topics whose offsets a restore keeps: logs, and those in which a group has committed.
pub(super) fn numbered_topics(topics: &[Arc<KnownTopic>], committed: &[KafkaRecord]) -> SortedSet<String> {
    let logs =
        topics.iter().filter(|known| known.topic.config.retention == Retention::Log).map(|known| &known.name);
    let offsets = committed
        .iter()
        .flat_map(|of| if let KafkaRecord::Offsets { offsets, .. } = of { &offsets[..] } else { &[] });
    logs.chain(offsets.map(|((name, _), _)| name)).cloned().collect()
}

pub(super) fn bounds(cx: &mut Context<'_>, cut: &Cut, partition: &Partition) -> Step<KafkaRecord> {
    let query = query::Logs { reads: vec![topics::log_read(partition, 0, 0)], bytes_max: 0 };
    let (_, pages) = cut.ask(cx, partition, query)?;
    let page = pages
        .as_ref()
        .and_then(|pages| pages.first())
        .filter(|page| !page.is_deleted)
        .ok_or_else(|| Refused::no_topic(&partition.topic.name))?;
    Ok(KafkaRecord::Bounds {
        partition: (partition.topic.name.clone(), partition.position()),
        start: page.start,
        end: page.end,
    })
}

/// Writes the savings of a log. Without them, its limit of bytes would remove most of the restored records.
pub(super) fn write_savings(
    cx: &mut Context<'_>,
    cut: &Cut,
    partition: &Partition,
    write: impl Fn(&mut Context<'_>, BackupRecord) -> Step<()>,
) -> Step<()> {
    cx.repeat(0, |cx, page| {
        let query = query::Savings { log: topics::log_id(partition), from_page: *page };
        let savings = cut.ask(cx, partition, query)?.1.unwrap_or_default();
        let Some(last) = savings.last() else { return Ok(Next::Done) };
        *page = last.page + 1;
        let place = (partition.topic.name.clone(), partition.position());
        write(cx, BackupRecord::KafkaSavings(place, savings.to_vec()))?;
        Ok(Next::Again)
    })?;
    Ok(())
}

pub(super) fn restore_savings(
    cx: &mut Context<'_>,
    progress: &RestoreProgress,
    place: &TopicPartition,
    savings: &[Saving],
) -> Step<()> {
    // The bounds of such a log end the restore.
    if progress.repartitioned.contains_key(&place.0) {
        return Ok(());
    }
    let partition = topics::at_position(cx, place)?;
    let command = || command::RestoreSavings { log: topics::log_id(&partition), savings: savings.to_vec() };
    topics::log_command(cx, std::slice::from_ref(&partition), command)
}

/// Returns the timestamp of an event's record, and false if the broker has made up its message id.
pub(super) fn record_facts(event: &EventData) -> (i64, bool) {
    (records::with_record(event, 0, |record| record.timestamp), !records::is_unnamed_record(event))
}

pub(super) fn restore(
    cx: &mut Context<'_>,
    progress: &mut RestoreProgress,
    record: &KafkaRecord,
) -> Step<()> {
    let outcome = match record.clone() {
        KafkaRecord::Settings { topic, settings } => {
            let settings = settings.into_iter().map(|(key, value)| (key, Some(value))).collect();
            admin::configure(cx, &ConfigureLog { topic, settings, replaces: false, validates_only: false })?
                .map_err(|error| error.to_string())
        }
        KafkaRecord::Bounds { partition: (topic, _), .. } if progress.repartitioned.contains_key(&topic) => {
            Err(format!(
                "topic {topic} cannot keep its partitions; restore into a cluster with the partition ids and key hash of the original"
            ))
        }
        KafkaRecord::Bounds { partition, start, end } => {
            let found = [topics::at_position(cx, &partition)?];
            note_foreign_records(cx, progress, &found[0], end)?;
            topics::log_command(cx, &found, || command::RestoreLog {
                log: topics::log_id(&found[0]),
                events: Vec::new(),
                end,
            })?;
            let kept_from = admin::truncate(cx, &TruncateLog { partition, below: Some(start) })?;
            if kept_from.as_ref().is_ok_and(|kept_from| *kept_from > start) {
                let topic = &found[0].topic.name;
                progress.notices.add(&format!(
                    "the retention of topic {topic} has already removed some of its restored records"
                ));
            }
            kept_from.map(drop).map_err(|error| error.to_string())
        }
        KafkaRecord::Offsets { group, mut offsets } => {
            for (partition, committed) in &mut offsets {
                if let Some(foreign) = progress.foreign_offsets.get(partition) {
                    committed.offset = committed.offset.min(foreign.cast_signed());
                }
            }
            let call = CommitOffsets {
                group,
                member: MemberRef { generation: -1, ..MemberRef::default() },
                offsets,
            };
            let stored =
                groups::commit(cx, &Viewer::default(), &call)?.and_then(|each| each.into_iter().collect());
            stored.map_err(|error| {
                format!("group {} refuses its offsets ({error}); stop its consumers first", call.group)
            })
        }
    };
    Ok(outcome
        .map_err(|error| Refused::invalid(format!("cannot restore the state of Kafka clients: {error}")))?)
}

/// Finds the records that clients have written during the restore. They displace those of the backup, and a Kafka group
/// that went on from its old offset would pass over them.
fn note_foreign_records(
    cx: &mut Context<'_>,
    progress: &mut RestoreProgress,
    partition: &Partition,
    end: u64,
) -> Step<()> {
    let topic = &partition.topic.name;
    // Otherwise restored events may lack the delivery keys by which they differ from the others.
    if progress.mark.is_none() || !progress.is_resumable {
        return Ok(());
    }
    let log = topics::read_log(cx, partition.group, topics::log_read(partition, 0, 0))?;
    if (log.end > end || progress.resumed.contains_key(topic))
        && let Some(offset) = resume::first_foreign_offset(cx, partition, end)?
    {
        progress.foreign_offsets.insert((topic.clone(), partition.position()), offset);
        progress.notices.add(&format!(
            "clients wrote to topic {topic} during the restore, so later records may have other offsets, and Kafka groups may read some again"
        ));
    }
    Ok(())
}

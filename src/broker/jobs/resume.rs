//! Lets a restore continue an interrupted attempt with the same backup.
//!
//! Until a restore ends, its topics have a mark in the catalog. A later attempt takes such topics over, and goes
//! through all records again. It deletes nothing, because clients may have used the topics meanwhile. Only events are
//! not safe to repeat, so it first reads the delivery keys of those that a topic has.

use std::sync::Arc;

use chronon_core::catalog::{PARTITIONS_MAX, RestoreMark};
use chronon_core::events::internal::{EventData, EventOrigin};
use chronon_core::events::{EventsQuery, EventsView, Stored};
use chronon_core::types::Timestamp;

use crate::api::internal::{BackedUpEvent, KnownTopic, Partition, Refused, RestoreProgress, ResumedTopic};
use crate::task::{Context, Next, Step};
use crate::topics;
use crate::units::usize_of;

/// Chooses the attempt's mark at the first topic.
pub(super) fn begin(cx: &mut Context<'_>, progress: &mut RestoreProgress, backup: Option<u128>) -> Step<()> {
    if let Some(backup) = backup.filter(|_| progress.topics == 0) {
        let attempt = cx.once(|shared| shared.scheduler.random_id())?;
        progress.mark = Some(RestoreMark { backup, attempt });
    }
    Ok(())
}

/// Makes the topics ordinary ones, which no restore may enter.
pub(super) fn end(cx: &mut Context<'_>, progress: &mut RestoreProgress) -> Step<()> {
    if let Some(mark) = progress.mark.take() {
        topics::end_restore(cx, mark)?;
    }
    Ok(())
}

/// Takes an existing topic over. Fails unless an earlier attempt has created it, so that a backup is never merged
/// into other data.
pub(super) fn take_over(
    cx: &mut Context<'_>,
    progress: &mut RestoreProgress,
    known: &KnownTopic,
) -> Step<()> {
    let topic = &known.name;
    let is_taken = match (progress.mark, known.restore) {
        (Some(mark), Some(earlier)) if mark != earlier => topics::resume_restore(cx, topic, mark)?,
        _ => false,
    };
    if !is_taken {
        return Err(Refused::invalid(format!(
            "topic {topic} already exists, and a restore must create its topics; delete it, or restore into another cluster"
        ))
        .into());
    }
    let partitions = known.layout.original_count(known.topic.partitions);
    progress.resumed.insert(topic.clone(), ResumedTopic { partitions, is_scanned: false });
    Ok(())
}

/// Counts a split of a resumed topic. Returns the partition count before it, by which the catalog knows a repeat.
pub(super) fn count_split(progress: &mut RestoreProgress, topic: &String) -> Option<u32> {
    let resumed = progress.resumed.get_mut(topic)?;
    resumed.partitions += 1;
    Some(resumed.partitions - 1)
}

/// Returns a topic, unless a later attempt has taken it over.
pub(super) fn own_topic(
    cx: &mut Context<'_>,
    progress: &RestoreProgress,
    topic: &str,
) -> Step<Arc<KnownTopic>> {
    if progress.mark.is_none() {
        return topics::get(cx, topic);
    }
    let known = topics::existing(cx, topic)?;
    if known.restore != progress.mark {
        return Err(Refused::invalid(format!(
            "another restore has taken topic {topic} over, or it was created anew; run one restore at a time"
        ))
        .into());
    }
    Ok(known)
}

/// Returns the events that no earlier attempt has restored, and counts the others.
pub(super) fn missing_events<'a>(
    cx: &mut Context<'_>,
    progress: &mut RestoreProgress,
    known: &Arc<KnownTopic>,
    events: &[&'a BackedUpEvent],
) -> Step<Vec<&'a BackedUpEvent>> {
    let Some(resumed) = progress.resumed.get_mut(&known.name) else { return Ok(events.to_vec()) };
    let partitions = cx.placement().partitions(known);
    if !std::mem::replace(&mut resumed.is_scanned, true) {
        (*progress, _) = cx.repeat((progress.clone(), 0), |cx, (progress, index)| {
            // In this order, the scan misses no event that falls due meanwhile.
            scan_scheduled(cx, progress, &partitions[*index])?;
            scan_ready(cx, progress, &partitions[*index])?;
            *index += 1;
            Ok(Next::again_if(*index < partitions.len()))
        })?;
    }
    let mut missing = Vec::new();
    for &record in events {
        let partition = partitions.get(usize_of(record.partition_id.unsigned_abs() % PARTITIONS_MAX));
        let complete_below = partition.and_then(|partition| progress.complete_below.get(&partition.id));
        // Key compaction may have removed a record since. It must not return after its successor.
        let was_removed = record.kafka_offset.zip(complete_below).is_some_and(|(offset, end)| offset < *end);
        if let Some(place) = key_of(&record.event).and_then(|key| progress.present.get(&key)) {
            progress.origins.insert(*place, (record.partition_id, record.offset));
        } else if !was_removed {
            missing.push(record);
            continue;
        }
        progress.events += 1;
    }
    Ok(missing)
}

fn scan_scheduled(cx: &mut Context<'_>, progress: &mut RestoreProgress, partition: &Partition) -> Step<()> {
    (*progress, _) = cx.repeat((progress.clone(), None), |cx, (progress, after)| {
        let query = EventsQuery::Scheduled { topic: partition.state_name(), after: *after };
        let view = topics::view(cx, partition, query)?;
        let EventsView::Scheduled(rows) = &*view else { return Ok(Next::Done) };
        let events: Vec<_> = rows.iter().map(|row| (row.offset, row.stored)).collect();
        note_present(cx, progress, partition, &events)?;
        *after = rows.last().map(|last| (last.due_ms, last.offset));
        Ok(Next::again_if(after.is_some()))
    })?;
    Ok(())
}

fn scan_ready(cx: &mut Context<'_>, progress: &mut RestoreProgress, partition: &Partition) -> Step<()> {
    (*progress, _, _) = cx.repeat((progress.clone(), 0, true), |cx, (progress, from, is_in_place)| {
        let query = EventsQuery::Endings { topic: partition.state_name(), from: *from };
        let view = topics::view(cx, partition, query)?;
        let EventsView::Endings { rows, is_end } = &*view else { return Ok(Next::Done) };
        let events: Vec<_> = rows.iter().map(|(row, _)| (row.offset, row.stored)).collect();
        for ((row, _), is_restored) in rows.iter().zip(note_present(cx, progress, partition, &events)?) {
            *from = row.seq + 1;
            // A client's event moves the later restored ones to other offsets.
            *is_in_place &= is_restored;
            if *is_in_place {
                progress.complete_below.insert(partition.id, *from);
            }
        }
        Ok(Next::again_if(!is_end))
    })?;
    Ok(())
}

/// Notes the restored ones among the events at these offsets. Returns true for each of them.
fn note_present(
    cx: &mut Context<'_>,
    progress: &mut RestoreProgress,
    partition: &Partition,
    events: &[(u64, Stored)],
) -> Step<Vec<bool>> {
    let (_, keys) = cx.collect(0, |cx, index: &mut usize, keys| {
        let Some((_, stored)) = events.get(*index) else { return Ok(Next::Done) };
        *index += 1;
        let upcoming = events[*index..].iter().map(|(_, stored)| *stored);
        let (_, event) = cx.next_event(partition.group, *stored, upcoming)?;
        keys.push(key_of(&event));
        Ok(Next::Again)
    })?;
    for ((offset, _), key) in events.iter().zip(keys.iter()) {
        if let Some(key) = key {
            progress.present.insert(*key, (partition.id, *offset));
        }
    }
    Ok(keys.iter().map(Option::is_some).collect())
}

/// Returns the delivery key of an event that comes from a backup.
fn key_of(event: &EventData) -> Option<(i32, u64, Timestamp)> {
    let EventOrigin { partition_id, offset, accepted_at } = event.fields.as_ref()?.origin?;
    Some((partition_id, offset, accepted_at))
}

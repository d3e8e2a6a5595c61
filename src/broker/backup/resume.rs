//! Lets a restore continue an interrupted attempt with the same backup.
//!
//! Until a restore ends, its topics have a mark in the catalog. A later attempt takes such topics over, and goes
//! through all records again. It deletes nothing, because clients may have used the topics meanwhile. Only events are
//! not safe to repeat, so it first reads the delivery keys of those that a topic has. If an event is absent from
//! a partition that has removed some, nothing shows whether it was restored, so the attempt fails.
//!
//! It also raises the topic's revision, which fences the commands of the earlier attempt.

use std::sync::Arc;

use chronon_core::types::Timestamp;
use chronon_db::catalog::RestoreMark;
use chronon_db::events::{EventData, EventOrigin, Published, Stored, query, view};

use crate::api::{BackedUpEvent, KnownTopic, Partition, Refused, RestoreProgress, ResumedTopic};
use crate::task::{Catch, Context, Next, Step};
use crate::topics;

/// The partition, offset and time of an event's first acceptance.
type DeliveryKey = (i32, u64, Timestamp);

/// Chooses the attempt's mark at the first topic. A backup without an id gets a random one, which no other attempt
/// can match: the mark also keeps the holds of queues until their Kafka groups have their offsets.
pub(super) fn begin(cx: &mut Context<'_>, progress: &mut RestoreProgress, backup: Option<u128>) -> Step<()> {
    if progress.topics == 0 {
        let attempt = cx.once(|shared| shared.scheduler.random_id())?;
        progress.mark = Some(RestoreMark { backup: backup.unwrap_or(attempt), attempt });
        progress.is_resumable = backup.is_some();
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
    if !progress.resumed.contains_key(&known.name) {
        return Ok(events.to_vec());
    }
    scan_once(cx, progress, known)?;
    let mut missing = Vec::new();
    for &record in events {
        if let Some(place) = place_of(progress, record) {
            progress.origins.insert(place, (record.partition_id, record.offset));
            progress.events += 1;
        } else {
            missing.push(record);
        }
    }
    Ok(missing)
}

/// Returns the partition and the offset that an earlier attempt has given an event.
pub(super) fn place_of(progress: &RestoreProgress, record: &BackedUpEvent) -> Option<(i32, u64)> {
    progress.present.get(&key_of(&record.event)?).copied()
}

/// Fails if an earlier attempt may have restored an event that its partition lacks now.
pub(super) fn check_never_restored(
    progress: &RestoreProgress,
    partition: &Partition,
    record: &BackedUpEvent,
    now_ms: i64,
) -> Result<(), Refused> {
    let Some(&has_removed_ready) = progress.removals.get(&partition.id) else { return Ok(()) };
    let has_expired = record.expires_ms.is_some_and(|at_ms| at_ms <= now_ms);
    // An occurrence is restored only once it is due.
    if has_expired || (!record.planned_by.is_empty() && !has_removed_ready) {
        return Ok(());
    }
    Err(Refused::invalid(format!(
        "cannot resume the restore of topic {}, because events have left it since the earlier attempt, and could be \
         restored twice; delete the topic, and run the restore again",
        record.topic
    )))
}

/// Sends events under the topic's current revision, which a takeover raises. They cannot arrive after the scan of a
/// later attempt. A change of the topic's settings raises it too, and they are then sent again.
pub(super) fn send_fenced(
    cx: &mut Context<'_>,
    progress: &RestoreProgress,
    topic: &str,
    send: &impl Fn(&mut Context<'_>, Option<u64>) -> Step<Vec<Published>>,
) -> Step<Vec<Published>> {
    if progress.mark.is_none() {
        return send(cx, None);
    }
    let revision_of = |cx: &mut Context<'_>| Ok(own_topic(cx, progress, topic)?.topic.config.revision);
    cx.repeat(Vec::new(), |cx, results| {
        let revision = cx.scope(revision_of)?;
        match send(cx, Some(revision)).catch()? {
            Err(Refused::Invalid(_)) if cx.scope(revision_of)? > revision => return Ok(Next::Again),
            sent => *results = sent?,
        }
        Ok(Next::Done)
    })
}

/// Returns the first Kafka offset below `end` whose record a client has written, and not the restore.
pub(super) fn first_foreign_offset(
    cx: &mut Context<'_>,
    partition: &Partition,
    end: u64,
) -> Step<Option<u64>> {
    let (_, found) = cx.repeat((0, None), |cx, (from, found)| {
        let query = query::Endings { topic: partition.name(), from: *from };
        let Some(page) = topics::ask(cx, partition, query)? else { return Ok(Next::Done) };
        let view::Endings { rows, is_end, .. } = &*page;
        let earlier = rows.iter().take_while(|(row, _)| row.seq < end);
        let events: Vec<_> = earlier.map(|(row, _)| (row.seq, row.stored)).collect();
        let keys = read_keys(cx, partition, &events)?;
        *found = keys.iter().position(Option::is_none).map(|index| events[index].0);
        *from = rows.last().map_or(*from, |(last, _)| last.seq + 1);
        Ok(Next::again_if(found.is_none() && !is_end && *from < end))
    })?;
    Ok(found)
}

fn scan_once(cx: &mut Context<'_>, progress: &mut RestoreProgress, known: &Arc<KnownTopic>) -> Step<()> {
    let Some(resumed) = progress.resumed.get_mut(&known.name) else { return Ok(()) };
    if !std::mem::replace(&mut resumed.is_scanned, true) {
        scan(cx, progress, known)?;
    }
    Ok(())
}

fn scan(cx: &mut Context<'_>, progress: &mut RestoreProgress, known: &Arc<KnownTopic>) -> Step<()> {
    let partitions = cx.placement().partitions(known);
    // The partitions learn the revision of the takeover.
    topics::open_all(cx, &partitions)?;
    (*progress, _) = cx.repeat((progress.clone(), 0), |cx, (progress, index)| {
        // In this order, the scan misses no event that falls due or is removed meanwhile.
        scan_scheduled(cx, progress, &partitions[*index])?;
        scan_ready(cx, progress, &partitions[*index])?;
        note_removals(cx, progress, &partitions[*index])?;
        *index += 1;
        Ok(Next::again_if(*index < partitions.len()))
    })?;
    Ok(())
}

/// Notes a partition that has fewer events than it has assigned offsets. Restored ids take offsets too, but they
/// follow all events.
fn note_removals(cx: &mut Context<'_>, progress: &mut RestoreProgress, partition: &Partition) -> Step<()> {
    if let Some(counts) = topics::partition_view(cx, partition)?
        && counts.next_offset > counts.scheduled + counts.kept
    {
        progress.removals.insert(partition.id, counts.next_seq > counts.kept);
    }
    Ok(())
}

fn scan_scheduled(cx: &mut Context<'_>, progress: &mut RestoreProgress, partition: &Partition) -> Step<()> {
    (*progress, _) = cx.repeat((progress.clone(), None), |cx, (progress, after)| {
        let query = query::Scheduled { topic: partition.name(), after: *after };
        let Some(rows) = topics::ask(cx, partition, query)? else { return Ok(Next::Done) };
        let events: Vec<_> = rows.iter().map(|row| (row.offset, row.stored)).collect();
        note_present(cx, progress, partition, &events)?;
        *after = rows.last().map(|last| (last.due_ms, last.offset));
        Ok(Next::again_if(after.is_some()))
    })?;
    Ok(())
}

fn scan_ready(cx: &mut Context<'_>, progress: &mut RestoreProgress, partition: &Partition) -> Step<()> {
    (*progress, _) = cx.repeat((progress.clone(), 0), |cx, (progress, from)| {
        let query = query::Endings { topic: partition.name(), from: *from };
        let Some(page) = topics::ask(cx, partition, query)? else { return Ok(Next::Done) };
        let view::Endings { rows, is_end, .. } = &*page;
        let events: Vec<_> = rows.iter().map(|(row, _)| (row.offset, row.stored)).collect();
        note_present(cx, progress, partition, &events)?;
        *from = rows.last().map_or(*from, |(last, _)| last.seq + 1);
        Ok(Next::again_if(!is_end))
    })?;
    Ok(())
}

/// Notes the restored ones among the events at these offsets.
fn note_present(
    cx: &mut Context<'_>,
    progress: &mut RestoreProgress,
    partition: &Partition,
    events: &[(u64, Stored)],
) -> Step<()> {
    let keys = read_keys(cx, partition, events)?;
    for ((offset, _), key) in events.iter().zip(keys.iter()) {
        if let Some(key) = key {
            progress.present.insert(*key, (partition.id, *offset));
        }
    }
    Ok(())
}

fn read_keys(
    cx: &mut Context<'_>,
    partition: &Partition,
    events: &[(u64, Stored)],
) -> Step<Arc<Vec<Option<DeliveryKey>>>> {
    let (_, keys) = cx.collect(0, |cx, index: &mut usize, keys| {
        let Some((_, stored)) = events.get(*index) else { return Ok(Next::Done) };
        *index += 1;
        let upcoming = events[*index..].iter().map(|(_, stored)| *stored);
        let (_, event) = cx.next_event(partition.group, *stored, upcoming)?;
        keys.push(key_of(&event));
        Ok(Next::Again)
    })?;
    Ok(keys)
}

/// Returns the delivery key of an event that comes from a backup.
fn key_of(event: &EventData) -> Option<DeliveryKey> {
    let EventOrigin { partition_id, offset, accepted_at } = event.fields.as_ref()?.origin?;
    Some((partition_id, offset, accepted_at))
}

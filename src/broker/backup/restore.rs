//! Restores the records of a backup by executing the calls that they stand for.
//!
//! Of an event that is no longer retained, a backup has only the hash of its id. A hash does not reveal its
//! partition. If a topic is restored with fewer partitions, each therefore receives all hashes.

use std::sync::Arc;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Protocol;
use chronon_db::catalog::PARTITIONS_MAX;
use chronon_db::events::{
    Compressed, Due, Encoding, Ending, EventData, EventStatus, Expires, PastName, PlacedEvent, Published,
    Refusal, RestoredEvent, command,
};

use super::restored_limits::{Demand, with_room};
use super::{access_backup, kafka_backup, notice_backup, restored_schedules, resume, transaction_backup};
use crate::api::{
    BackedUpEvent, BackupRecord, CreateGroup, KnownTopic, Partition, Refused, Restore, RestoreProgress,
    SplitTopic, error_text, event_bytes, token_base,
};
use crate::backup::result_backup::{self, Results};
use crate::config::KeyHash;
use crate::coordination::{holds, settings};
use crate::format::{Packer, packed};
use crate::operations::{self, groups};
use crate::task::{Catch, Context, Next, Step};
use crate::topics;
use crate::units::{u32_of, u64_of};
use crate::webhooks::endpoints;

/// A topic that is ready to be restored.
#[derive(Clone, Copy)]
struct SavedTopic<'a> {
    topic: &'a str,
    partitions: u32,
    key_hash: KeyHash,
    token_base: u64,
    dedicated: Option<Protocol>,
}

/// An event that is ready to be restored.
#[derive(Clone)]
struct Prepared {
    /// Its partition and offset in the cluster that was backed up.
    origin: (i32, u64),
    /// The Kafka offset that it must keep.
    seq: Option<u64>,
    event: EventData,
    endings: Vec<Ending>,
    /// The status of each of its endings.
    statuses: Vec<EventStatus>,
    results: Results,
}

pub(crate) fn restore(
    cx: &mut Context<'_>,
    Restore { progress, records, is_last }: &Restore,
) -> Step<RestoreProgress> {
    let (mut progress, _) = cx.repeat((progress.clone(), 0), |cx, (progress, done)| {
        let rest = &records[*done..];
        let Some(record) = rest.first() else { return Ok(Next::Done) };
        *done += 1;
        match record {
            &BackupRecord::Topic { ref topic, partitions, key_hash, tokens, dedicated, backup } => {
                let token_base = token_base(tokens, cx.wall_ms()?)?;
                resume::begin(cx, progress, backup)?;
                restore_topic(
                    cx,
                    progress,
                    SavedTopic { topic, partitions, key_hash, token_base, dedicated },
                )?;
            }
            BackupRecord::Split { topic, parent, moves_keys } => {
                split(cx, progress, topic, (*parent, *moves_keys))?
            }
            BackupRecord::Limits(limits) => drop(operations::topics::alter(cx, limits)?),
            BackupRecord::PausedTopic(pause) => drop(operations::topics::pause(cx, pause)?),
            BackupRecord::Group(group) => restore_group(cx, progress, group)?,
            BackupRecord::PausedGroup(pause) => groups::pause(cx, pause)?,
            BackupRecord::GroupLimits(limits) => operations::group_limits::store(cx, limits)?,
            BackupRecord::Endpoint(endpoint) => drop(endpoints::store(cx, endpoint)?),
            BackupRecord::Schedule(schedule) => restored_schedules::hold(progress, schedule),
            BackupRecord::PausedSchedule(pause) => {
                restored_schedules::held(progress, &pause.topic, &pause.name)?.is_paused = pause.pauses;
            }
            BackupRecord::SchedulePosition { topic, name, after_ms } => {
                restored_schedules::held(progress, topic, name)?.position_ms = Some(*after_ms);
            }
            BackupRecord::Ids { topic, partition_id, ids } => {
                remember(cx, progress, (topic, *partition_id), ids)?
            }
            BackupRecord::LeftOut(partitions) => {
                if let Some(warning) = partitions.warning() {
                    progress.notices.add_first(&warning);
                }
            }
            BackupRecord::Kafka(record) => kafka_backup::restore(cx, progress, record)?,
            BackupRecord::KafkaSavings(place, savings) => {
                kafka_backup::restore_savings(cx, progress, place, savings)?
            }
            BackupRecord::KafkaSettings(saved) => settings::restore(cx, saved)?,
            BackupRecord::Transaction(record) => transaction_backup::hold(progress, record),
            BackupRecord::Access(_) => *done += access_backup::restore(cx, progress, rest)? - 1,
            BackupRecord::Notice(first) => *done += notice_backup::restore(cx, progress, first, rest)? - 1,
            BackupRecord::Event(first) => {
                let events = batch(first, rest, cx.config().limits.bulk_bytes());
                *done += events.len() - 1;
                restore_events(cx, progress, &first.topic, &events)?;
            }
        }
        Ok(Next::Again)
    })?;
    if *is_last {
        restored_schedules::start_all(cx, &mut progress)?;
        transaction_backup::prepare_all(cx, &mut progress)?;
    }
    Ok(progress)
}

/// Creates a topic, or takes it over from an earlier attempt.
fn restore_topic(cx: &mut Context<'_>, progress: &mut RestoreProgress, saved: SavedTopic<'_>) -> Step<()> {
    let SavedTopic { topic, partitions, key_hash, dedicated, .. } = saved;
    match topics::find(cx, topic)? {
        Some(known) => resume::take_over(cx, progress, &known)?,
        None => create_topic(cx, progress, saved)?,
    }
    let known = topics::get(cx, topic)?;
    let count = known.layout.original_count(known.topic.partitions);
    if count != partitions {
        note_fewer_partitions(progress, topic);
    }
    if key_hash != cx.config().policy.key_hash {
        progress.repartitioned.insert(topic.to_owned(), ());
    }
    if known.layout.dedicated != dedicated {
        progress.notices.add(&format!(
            "topic {topic} shares its consensus groups, because dedicated ones need placement and room for their \
             replicas"
        ));
    }
    progress.topics += 1;
    Ok(())
}

fn note_fewer_partitions(progress: &mut RestoreProgress, topic: &str) {
    progress.repartitioned.insert(topic.to_owned(), ());
    progress
        .notices
        .add(&format!("topic {topic} has fewer partitions, because this cluster cannot hold all"));
}

fn create_topic(cx: &mut Context<'_>, progress: &RestoreProgress, saved: SavedTopic<'_>) -> Step<()> {
    let SavedTopic { topic, partitions, token_base, dedicated, .. } = saved;
    // A cluster that cannot have all partitions gets one for each group.
    let count = match operations::topics::prepare_partitions(cx, topic, partitions).catch()? {
        Ok(()) => partitions,
        Err(Refused::Invalid(_)) => partitions.min(u32_of(cx.placement().groups.len())),
        Err(error) => return Err(error.into()),
    };
    topics::create_restored(cx, topic, count, token_base, dedicated, progress.mark)
}

/// Repeats a split, so that each event and id returns to its partition. If the cluster cannot have
/// another partition, the events are placed anew.
fn split(
    cx: &mut Context<'_>,
    progress: &mut RestoreProgress,
    topic: &String,
    (parent, moves_keys): (u32, bool),
) -> Step<()> {
    if progress.repartitioned.contains_key(topic) {
        return Ok(());
    }
    let call = SplitTopic {
        topic: topic.clone(),
        partition_ids: vec![parent.cast_signed()],
        moves_keys,
        from: resume::count_split(progress, topic),
    };
    match operations::split::split_restored(cx, &call).catch()? {
        Ok(_) => {}
        Err(Refused::Invalid(_)) => note_fewer_partitions(progress, topic),
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// Creates a consumer group. One that was altered since an earlier attempt keeps its options.
fn restore_group(cx: &mut Context<'_>, progress: &mut RestoreProgress, call: &CreateGroup) -> Step<()> {
    let CreateGroup { topic, group, .. } = call;
    let Err(error) = groups::create(cx, call).catch()? else { return Ok(()) };
    if !matches!(error, Refused::Invalid(_)) {
        return Err(error.into());
    }
    let known = topics::existing(cx, topic)?;
    match groups::everywhere(cx, &known, group).catch()? {
        // Another mode or filter changes what the group delivers, so the operator decides.
        Ok(_) if !progress.resumed.contains_key(topic) => {
            return Err(Refused::invalid(format!(
                "a client has created consumer group {group} of topic {topic} during the restore, with other options \
                 than the backup's; stop its consumers, delete the group and run the restore again, or run it again \
                 at once to keep the client's options"
            ))
            .into());
        }
        Ok(_) => progress
            .notices
            .add(&format!("consumer group {group} of topic {topic} keeps its options in this cluster")),
        Err(Refused::NotFound(_)) => return Err(error.into()),
        Err(other) => return Err(other.into()),
    }
    Ok(())
}

/// Returns the leading events of `records` that belong to one topic and fit into one command.
fn batch<'a>(
    first: &'a BackedUpEvent,
    records: &'a [BackupRecord],
    bytes_max: usize,
) -> Vec<&'a BackedUpEvent> {
    let mut events = Vec::new();
    let mut bytes = 0;
    for record in records {
        let BackupRecord::Event(next) = record else { break };
        let endings = next.endings.iter().map(|(ending, _)| {
            ending.group.len() + ending.dead.as_ref().map_or(0, |dead| dead.why.len()) + ENDING_BYTES
        });
        bytes += event_bytes(&next.event)
            + endings.sum::<usize>()
            + result_backup::bytes_of(&next.results)
            + EVENT_BYTES;
        if next.topic != first.topic || (bytes > bytes_max && !events.is_empty()) {
            break;
        }
        events.push(next);
    }
    events
}

fn restore_events(
    cx: &mut Context<'_>,
    progress: &mut RestoreProgress,
    topic: &str,
    events: &[&BackedUpEvent],
) -> Step<()> {
    let known = resume::own_topic(cx, progress, topic)?;
    let now_ms = cx.wall_ms()?;
    let missing = resume::missing_events(cx, progress, &known, events)?;
    result_backup::complete(cx, progress, events)?;
    let by_partition = cx.scope(|cx| {
        let mut by_partition: SortedMap<i32, (Partition, Vec<Prepared>)> = SortedMap::new();
        for record in missing.iter().filter(|record| !restored_schedules::is_planned_again(record, now_ms)) {
            let partition = if !progress.repartitioned.contains_key(&known.name) {
                original_partition(cx, &known, record.partition_id)?
            } else {
                cx.placement().partition_for(&known, &record.event)
            };
            resume::check_never_restored(progress, &partition, record, now_ms)?;
            by_partition
                .entry(partition.id)
                .or_insert_with(|| (partition, Vec::new()))
                .1
                .push(prepare(record, now_ms));
        }
        Ok(by_partition
            .into_values()
            .map(|(partition, events)| (partition, Arc::new(events)))
            .collect::<Vec<_>>())
    })?;
    let partitions: Vec<Partition> = by_partition.iter().map(|(partition, _)| partition.clone()).collect();
    let demand = Demand {
        payload_bytes: events.iter().map(|record| record.event.payload.as_slice().len()).max().unwrap_or(0),
        count: missing.len(),
        partitions: &partitions,
        restored: progress.events + progress.ids,
    };
    with_room(cx, &known, demand, |cx| fill_partitions(cx, progress, by_partition))?;
    for record in events {
        restored_schedules::note_event(progress, record, now_ms);
    }
    Ok(())
}

fn fill_partitions(
    cx: &mut Context<'_>,
    progress: &mut RestoreProgress,
    by_partition: Vec<(Partition, Arc<Vec<Prepared>>)>,
) -> Step<()> {
    for (partition, events) in by_partition {
        let events = keep_ready(cx, &partition, events)?;
        (*progress, _) = cx.repeat((progress.clone(), events), |cx, (progress, events)| {
            *events = Arc::new(accept(cx, progress, &partition, events)?);
            Ok(Next::again_if(!events.is_empty()))
        })?;
    }
    Ok(())
}

/// Moves the due times of delivered events back to the partition's time, if the old cluster's clocks were
/// ahead of it. Otherwise they would be scheduled, lose their endings and Kafka offsets, and be delivered
/// again.
fn keep_ready(
    cx: &mut Context<'_>,
    partition: &Partition,
    events: Arc<Vec<Prepared>>,
) -> Step<Arc<Vec<Prepared>>> {
    let was_ready = |one: &Prepared| one.seq.is_some() || !one.endings.is_empty();
    if !events.iter().any(was_ready) {
        return Ok(events);
    }
    let now_ms = topics::log_time_ms(cx, partition)?;
    let is_ahead = |one: &Prepared| was_ready(one) && matches!(one.event.due, Due::At(ms) if ms > now_ms);
    if !events.iter().any(is_ahead) {
        return Ok(events);
    }
    cx.once(|_| {
        let mut moved = events.to_vec();
        moved.iter_mut().filter(|one| is_ahead(one)).for_each(|one| one.event.due = Due::At(now_ms));
        Arc::new(moved)
    })
}

fn prepare(record: &BackedUpEvent, now_ms: i64) -> Prepared {
    let expires = match (record.ttl_ms, record.expires_ms) {
        // An event that fell due since the backup gets no new time to live.
        (Some(_), Some(at)) if record.due_ms <= now_ms => Some(Expires::At(at)),
        (Some(ttl_ms), _) => Some(Expires::After(ttl_ms)),
        (None, at) => at.map(Expires::At),
    };
    let event = EventData { due: Due::At(record.due_ms), expires, ..record.event.clone() };
    let (endings, statuses) = record.endings.iter().cloned().unzip();
    Prepared {
        origin: (record.partition_id, record.offset),
        seq: record.kafka_offset,
        event,
        endings,
        statuses,
        results: record.results.clone(),
    }
}

/// Restores events into a partition. Returns those whose id another restored event has taken, marked
/// as allowed duplicates: both existed, so both are restored.
fn accept(
    cx: &mut Context<'_>,
    progress: &mut RestoreProgress,
    partition: &Partition,
    prepared: &[Prepared],
) -> Step<Vec<Prepared>> {
    let results = resume::send_fenced(cx, progress, &partition.topic.name, &|cx, revision| {
        send(cx, partition, prepared, revision)
    })?;
    let mut again = Vec::new();
    let mut job_results = Vec::new();
    for (one, result) in prepared.iter().zip(results) {
        if let Published::Duplicate { offset } = result
            && !progress.origins.contains_key(&(partition.id, offset))
        {
            progress.displaced.insert(one.origin, ());
        }
        match result {
            Published::Accepted { offset, .. } => {
                progress.origins.insert((partition.id, offset), one.origin);
                progress.events += 1;
                job_results.extend(
                    one.results.iter().map(|(group, result)| (offset, group.clone(), result.clone())),
                );
            }
            Published::Duplicate { offset }
                if progress
                    .origins
                    .get(&(partition.id, offset))
                    .is_some_and(|origin| *origin != one.origin) =>
            {
                let mut duplicate = one.clone();
                duplicate.event.allow_duplicate = true;
                again.push(duplicate);
            }
            // A client has published it since an earlier attempt, and a namesake may still be missing.
            Published::Duplicate { offset } if progress.resumed.contains_key(&partition.topic.name) => {
                progress.origins.insert((partition.id, offset), one.origin);
            }
            // The backup lists it twice, or its recurring schedule has planned it again.
            Published::Duplicate { .. } => {}
            // No fence applies to a restore.
            Published::KeyMoved => return Err(Refused::unexpected(&result).into()),
            Published::Refused(Refusal::ExpiresTooEarly) => progress.expired += 1,
            Published::Refused(why) => return Err(Refused::invalid(error_text::of_refusal(&why)).into()),
        }
    }
    result_backup::restore(cx, partition, &job_results)?;
    Ok(again)
}

fn send(
    cx: &mut Context<'_>,
    partition: &Partition,
    prepared: &[Prepared],
    revision_max: Option<u64>,
) -> Step<Vec<Published>> {
    topics::require_schema_for(cx, partition.group, prepared.iter().map(|row| &row.event))?;
    if prepared.iter().any(|row| row.seq.is_some()) {
        if holds::is_queue(partition) {
            topics::hold_all(cx, partition)?;
        }
        let encode = |packer: &mut Packer| {
            let events = prepared.iter().map(|one| one.placed(packer)).collect();
            command::RestoreLog { log: topics::log_id(partition), events, end: 0 }
        };
        // A recording finds the secrets of webhooks only in a command that is not compressed.
        let are_records = prepared
            .iter()
            .all(|row| row.event.fields.as_ref().is_some_and(|fields| fields.kafka_record.is_some()));
        let body = |encoding| {
            let plain = packed(Encoding { revision_max, ..encoding }, encode);
            if are_records { Compressed::body(plain) } else { plain }
        };
        let reply = topics::execute_log(cx, std::slice::from_ref(partition), &body)?;
        return Ok(topics::answer_to::<command::RestoreLog>(reply)?);
    }
    let encode = |packer: &mut Packer| {
        let events = prepared.iter().map(|row| (row.restored(packer), row.statuses.clone())).collect();
        command::Restore { topic: partition.name(), events }
    };
    let body = |encoding| packed(Encoding { revision_max, ..encoding }, encode);
    Ok(topics::execute::<command::Restore>(cx, partition, &body)?.1)
}

impl Prepared {
    fn restored(&self, packer: &mut Packer) -> RestoredEvent {
        RestoredEvent { event: packer.pack(self.event.clone()), endings: self.endings.clone() }
    }

    fn placed(&self, packer: &mut Packer) -> PlacedEvent {
        let (timestamp, is_named) = kafka_backup::record_facts(&self.event);
        let mut restored = self.restored(packer);
        // A second attempt under a shared id would come too late for the offset.
        restored.event.allow_duplicate |= self.seq.is_some();
        PlacedEvent {
            seq: self.seq.unwrap_or(0),
            timestamp,
            is_named,
            restored,
            statuses: self.statuses.clone(),
        }
    }
}

/// Restores message ids into their original partition. In a repartitioned topic an id's hash does not
/// identify its partition, so every partition gets it.
fn remember(
    cx: &mut Context<'_>,
    progress: &mut RestoreProgress,
    (topic, partition_id): (&String, i32),
    ids: &[(PastName, EventStatus)],
) -> Step<()> {
    let known = topics::get(cx, topic)?;
    let partitions = if progress.repartitioned.contains_key(topic) {
        cx.placement().partitions(&known)
    } else {
        vec![original_partition(cx, &known, partition_id)?]
    };
    let send = |cx: &mut Context<'_>, partition: &Partition| {
        let remember = command::Remember { topic: partition.name(), names: ids.to_vec() };
        Ok(u64_of(topics::command(cx, partition, &remember)?.iter().flatten().count()))
    };
    let restored = progress.events + progress.ids;
    let demand = Demand { payload_bytes: 0, count: ids.len(), partitions: &partitions, restored };
    let counts = with_room(cx, &known, demand, |cx| cx.each(&partitions, send))?;
    progress.ids += counts.iter().max().copied().unwrap_or_default();
    Ok(())
}

/// Returns the partition at the position that an id had in the backup.
fn original_partition(
    cx: &Context<'_>,
    topic: &Arc<KnownTopic>,
    original_id: i32,
) -> Result<Partition, Refused> {
    let position = u32::try_from(original_id).unwrap_or_default() % PARTITIONS_MAX;
    let found = (position < topic.topic.partitions).then(|| cx.placement().nth(topic, position));
    found.ok_or_else(|| Refused::invalid(format!("topic {} has no partition {position}", topic.name)))
}

/// The overhead counted for each event. It also keeps their number within a command's limit.
const EVENT_BYTES: usize = 256;
/// The bytes of an ending beside its texts.
const ENDING_BYTES: usize = 48;

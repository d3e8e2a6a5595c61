//! Streams a backup of topics, as the sequence of calls that recreates them.
//!
//! The cluster keeps running, so each event is recorded as of some moment during the backup. No event
//! is missed, because each partition is read in four passes:
//!
//! 1. ready events;
//! 2. scheduled events;
//! 3. events that the log shows were moved or replaced meanwhile, since they may now lie behind the scan;
//! 4. events that have become ready since the first pass.
//!
//! No event is recorded twice, so a restore can take the records as they come. An event that is accepted
//! after the first pass is left out, unless it replaces one that has no record.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::PersistentMap;
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::events::internal::Command;
use chronon_core::events::{
    Ending, EventName, EventStatus, EventsCommand, EventsQuery, EventsView, Expires, ExtendedCommand,
    FateQuery, FateView, NameHash, Rule, Stored,
};
use chronon_core::kernel::commands;
use chronon_core::node::Freshness;
use chronon_core::types::{Entry, Op};

use super::kafka_backup;
use crate::api::internal::{
    AlterTopic, BackedUpEvent, Backup, BackupRecord, CallId, CreateGroup, GroupRequest, Item, KafkaRecord,
    KnownTopic, Partition, PauseGroup, PauseSchedule, PauseTopic, Refused, ScheduleOptions, SetEndpoint,
    SetSchedule, TokenMark, event_bytes,
};
use crate::operations::ids::is_scheduled;
use crate::task::{Context, Next, Step};
use crate::topics::{self, ScheduleRecord};
use crate::units::{millis, signed};

/// The backup of one partition's events.
struct Reading<'a> {
    call: CallId,
    partition: &'a Partition,
    /// The planned occurrences of recurring schedules, each with its schedule's name.
    planned: Arc<SortedMap<EventName, String>>,
    /// True if a restore must keep the Kafka offsets.
    is_numbered: bool,
}

/// The events that the passes after the first have to record, and have recorded.
#[derive(Clone)]
struct Tally {
    /// The offset of the first event that was accepted after the first pass.
    end_offset: u64,
    /// The offsets of replacements that became ready before the third pass could record them.
    owed: PersistentMap<u64, ()>,
    /// The name and offset of each record. The partition itself keeps more for each scheduled event.
    recorded: PersistentMap<(NameHash, u64), ()>,
}

/// A ready event's sequence number, the time at which it became ready, and the groups that have finished with it.
type Ready = (u64, i64, Vec<(Ending, EventStatus)>);

pub(crate) fn back_up(cx: &mut Context<'_>, call: CallId, request: &Backup) -> Step<()> {
    let all = if request.topics.is_empty() {
        topics::list(cx)?
    } else {
        cx.each(&request.topics, |cx, name| topics::existing(cx, name))?
    };
    let committed = kafka_backup::committed_offsets(cx, &all)?;
    let numbered = cx.once(|_| Arc::new(kafka_backup::numbered_topics(&all, &committed)))?;
    // Write all topics first, because an endpoint may forward events to another topic.
    cx.each(&all, |cx, known| write_topic(cx, call, known))?;
    cx.each(&all, |cx, known| {
        let partitions = cx.placement().partitions(known);
        write_groups(cx, call, &partitions)?;
        cx.each(&known.topic.endpoints, |cx, endpoint| {
            write(cx, call, BackupRecord::Endpoint(SetEndpoint::to(known.name.clone(), endpoint)))
        })?;
        cx.scope(|cx| write_schedules(cx, call, known))?;
        cx.each(&partitions, |cx, partition| {
            let planned = cx.scope(|cx| planned_occurrences(cx, partition))?;
            Reading { call, partition, planned, is_numbered: numbered.contains(&known.name) }.write_events(cx)
        })?;
        Ok(())
    })?;
    // Write message ids last, so that restored events are not rejected as duplicates.
    cx.each(&all, |cx, known| {
        cx.each(&cx.placement().partitions(known), |cx, partition| write_ids(cx, call, partition))?;
        Ok(())
    })?;
    cx.each(&committed, |cx, record| write(cx, call, BackupRecord::Kafka(record.clone())))?;
    Ok(())
}

fn write_topic(cx: &mut Context<'_>, call: CallId, known: &Arc<KnownTopic>) -> Step<()> {
    let KnownTopic { name, topic, layout, token_base, .. } = &**known;
    let tokens = (*token_base > 0).then(|| token_mark(cx, known)).transpose()?;
    let key_hash = cx.config().policy.key_hash;
    let partitions = layout.original_count(topic.partitions);
    write(cx, call, BackupRecord::Topic { topic: name.clone(), partitions, key_hash, tokens })?;
    cx.each(&layout.splits, |cx, split| {
        write(
            cx,
            call,
            BackupRecord::Split {
                topic: name.clone(),
                parent: split.parent,
                moves_keys: split.half.moves_keys,
            },
        )
    })?;
    if !layout.settings.is_empty() {
        let settings = layout.settings.clone().into_iter().collect();
        write(cx, call, BackupRecord::Kafka(KafkaRecord::Settings { topic: name.clone(), settings }))?;
    }
    write(cx, call, BackupRecord::Limits(AlterTopic::to(name.clone(), &topic.config)))?;
    if topic.config.is_paused {
        write(cx, call, BackupRecord::PausedTopic(PauseTopic { topic: name.clone(), pauses: true }))?;
    }
    Ok(())
}

fn token_mark(cx: &mut Context<'_>, known: &Arc<KnownTopic>) -> Step<TokenMark> {
    let at_ms = cx.wall_ms()?;
    let mut partitions = cx.placement().partitions(known);
    partitions.retain(|partition| partition.is_first_in_group);
    let tokens =
        cx.each(&partitions, |cx, partition| Ok(partition.fencing_token(latest(cx, partition)?.0)))?;
    Ok(TokenMark { highest: tokens.iter().copied().fold(known.token_base, u64::max), at_ms })
}

/// Returns the latest op of a partition's group, and the partition's next offset unless it has never been used.
fn latest(cx: &mut Context<'_>, partition: &Partition) -> Step<(Op, Option<u64>)> {
    let query = EventsQuery::Partition { topic: partition.state_name() };
    let (op, view) = topics::read(cx, partition.group, Freshness::Linearizable, query)?;
    let EventsView::Partition(view) = &*view else { return Ok((op, None)) };
    Ok((op, Some(view.next_offset)))
}

fn write_groups(cx: &mut Context<'_>, call: CallId, partitions: &[Partition]) -> Step<()> {
    let records = cx.scope(|cx| {
        let views = topics::partition_views(cx, partitions)?;
        let mut groups = SortedMap::new();
        for group in views.iter().flatten().flat_map(|view| &view.groups) {
            // A group that is paused in any partition is reported as paused.
            groups.entry(&group.name).or_insert((&group.options, false)).1 |= group.is_paused;
        }
        let mut records = Vec::new();
        for (group, (options, is_paused)) in groups {
            let (topic, group, options) =
                (partitions[0].topic.name.clone(), group.clone(), GroupRequest::of(options));
            records.push(BackupRecord::Group(CreateGroup {
                topic: topic.clone(),
                group: group.clone(),
                options,
            }));
            records.extend(is_paused.then_some(BackupRecord::PausedGroup(PauseGroup {
                topic,
                group,
                pauses: true,
            })));
        }
        Ok(Arc::new(records))
    })?;
    cx.each(&records, |cx, record| write(cx, call, record.clone()))?;
    Ok(())
}

/// Writes a topic's recurring schedules. A schedule may move, so its occurrences may be in any partition.
fn write_schedules(cx: &mut Context<'_>, call: CallId, known: &Arc<KnownTopic>) -> Step<()> {
    let records = topics::locate_schedules(cx, known)?;
    let times = cx.scope(|cx| {
        let running = records.iter().filter(|record| !record.view.is_paused);
        let holders: SortedMap<i32, &Partition> =
            running.map(|record| (record.partition.id, &record.partition)).collect();
        let holders: Vec<&Partition> = holders.into_values().collect();
        let times =
            cx.each(&holders, |cx, partition| Ok((partition.id, topics::log_time_ms(cx, partition)?)))?;
        Ok(Arc::new(times.iter().copied().collect::<SortedMap<i32, i64>>()))
    })?;
    cx.each(&records, |cx, record| {
        let ScheduleRecord { partition, view: row, .. } = record;
        let topic = partition.topic.name.clone();
        let name = row.name.clone();
        cx.emit(call, |cx| {
            let event = record.template(cx)?;
            let (cron, zone, every_ms) = match row.rule.clone() {
                Rule::Cron { expression, zone } => (expression, zone, 0),
                Rule::Every { ms } => (String::new(), String::new(), ms),
            };
            let (topic, name, bytes) = (topic.clone(), name.clone(), event_bytes(&event) + RECORD_BYTES);
            // The template holds the options.
            let options = ScheduleOptions::default();
            Ok((
                item(BackupRecord::Schedule(SetSchedule {
                    topic,
                    name,
                    cron,
                    zone,
                    every_ms,
                    event,
                    options,
                })),
                bytes,
            ))
        })?;
        let state = match times.get(&partition.id).copied().filter(|_| !row.is_paused) {
            // A pause or an edit may withdraw the future occurrences before the scan has reached them.
            Some(now_ms) => {
                BackupRecord::SchedulePosition { topic, name, after_ms: row.until_ms.min(now_ms) }
            }
            None => BackupRecord::PausedSchedule(PauseSchedule { topic, name, pauses: true }),
        };
        write(cx, call, state)
    })?;
    Ok(())
}

/// Returns the occurrences that a partition's schedules have planned.
fn planned_occurrences(
    cx: &mut Context<'_>,
    partition: &Partition,
) -> Step<Arc<SortedMap<EventName, String>>> {
    let view = topics::view(cx, partition, EventsQuery::Recurring { topic: partition.state_name() })?;
    let EventsView::Recurring(rows) = &*view else { return Ok(Arc::default()) };
    let planned =
        rows.iter().flat_map(|row| row.planned.iter().map(|event| (event.clone(), row.name.clone())));
    Ok(Arc::new(planned.collect()))
}

/// Writes the message ids that are retained only for deduplication.
fn write_ids(cx: &mut Context<'_>, call: CallId, partition: &Partition) -> Step<()> {
    cx.repeat(None, |cx, after| {
        let query = FateQuery::Rows(EventsQuery::Past { topic: partition.state_name(), after: *after });
        let view = topics::fates(cx, partition, &query)?;
        let FateView::Rows(EventsView::Past(rows), statuses) = &*view else { return Ok(Next::Done) };
        let Some((last, _)) = rows.last() else { return Ok(Next::Done) };
        *after = Some(*last);
        cx.emit(call, |_| {
            let ids: Vec<_> =
                rows.iter().zip(statuses).map(|((_, past), statuses)| (*past, statuses.event)).collect();
            let bytes = size_of_val(ids.as_slice());
            Ok((
                item(BackupRecord::Ids {
                    topic: partition.topic.name.clone(),
                    partition_id: partition.id,
                    ids,
                }),
                bytes,
            ))
        })?;
        Ok(Next::Again)
    })?;
    Ok(())
}

impl Reading<'_> {
    fn write_events(&self, cx: &mut Context<'_>) -> Step<()> {
        let (_, Some(_)) = latest(cx, self.partition)? else { return Ok(()) };
        let bounds = self.is_numbered.then(|| kafka_backup::bounds(cx, self.partition)).transpose()?;
        let next_seq = self.write_ready(cx, 0, None)?;
        bounds.into_iter().try_for_each(|bounds| write(cx, self.call, BackupRecord::Kafka(bounds)))?;
        let (began, Some(end_offset)) = latest(cx, self.partition)? else { return Ok(()) };
        let tally = Tally { end_offset, owed: PersistentMap::default(), recorded: PersistentMap::default() };
        let tally = self.write_scheduled(cx, tally)?;
        let tally = self.write_changed(cx, began, tally)?;
        self.write_ready(cx, next_seq, Some(&tally))?;
        cx.once(|shared| shared.backup_names.release(self.call))
    }

    /// Writes the ready events from a position of the ready sequence, and returns the next position. With a
    /// tally, it writes only those that are missing.
    fn write_ready(&self, cx: &mut Context<'_>, from: u64, tally: Option<&Tally>) -> Step<u64> {
        cx.repeat(from, |cx, next| {
            let query =
                FateQuery::Rows(EventsQuery::Endings { topic: self.partition.state_name(), from: *next });
            let view = topics::fates(cx, self.partition, &query)?;
            let FateView::Rows(EventsView::Endings { rows, is_end }, statuses) = &*view else {
                return Ok(Next::Done);
            };
            cx.repeat(0, |cx, index| {
                let Some(((row, endings), statuses)) = rows.get(*index).zip(statuses.get(*index)) else {
                    return Ok(Next::Done);
                };
                *index += 1;
                if let Some(tally) = tally
                    && self.missing(cx, tally, row.offset, row.stored)?.is_none()
                {
                    return Ok(Next::Again);
                }
                let endings = endings.iter().cloned().zip(statuses.deliveries.iter().copied()).collect();
                self.write_event(
                    cx,
                    (row.offset, row.due_ms, row.stored),
                    Some((row.seq, millis(row.at), endings)),
                )?;
                Ok(Next::Again)
            })?;
            *next = rows.last().map_or(*next, |(row, _)| row.seq + 1);
            Ok(Next::again_if(!is_end))
        })
    }

    /// The client of the backup that holds the room may have stopped reading, so the wait has an end.
    fn await_room_for_names(&self, cx: &mut Context<'_>, count: usize) -> Step<()> {
        let deadline = cx.now()? + NAMES_WAIT_MAX;
        cx.repeat((), |cx, ()| {
            if cx.now()? >= deadline {
                let why = "another backup is reading a large partition through this node; retry when it has \
                           ended, or on another node";
                return Err(Refused::Overloaded(why.to_owned()).into());
            }
            cx.sleep(NAMES_PAUSE)?;
            Ok(Next::again_if(!cx.once(|shared| shared.backup_names.admit(self.call, count))?))
        })
    }

    fn write_scheduled(&self, cx: &mut Context<'_>, tally: Tally) -> Step<Tally> {
        let (tally, _) = cx.repeat((tally, None), |cx, (tally, after)| {
            if !cx.once(|shared| shared.backup_names.admit(self.call, tally.recorded.len()))? {
                self.await_room_for_names(cx, tally.recorded.len())?;
            }
            let query = EventsQuery::Scheduled { topic: self.partition.state_name(), after: *after };
            let view = topics::view(cx, self.partition, query)?;
            let EventsView::Scheduled(rows) = &*view else { return Ok(Next::Done) };
            *after = rows.last().map(|last| (last.due_ms, last.offset));
            (*tally, _) = cx.repeat((tally.clone(), 0), |cx, (tally, index)| {
                let Some(row) = rows.get(*index) else { return Ok(Next::Done) };
                *index += 1;
                // An event that moves to a later time meets the scan again.
                if let Some(name) = self.missing(cx, tally, row.offset, row.stored)? {
                    self.write_event(cx, (row.offset, row.due_ms, row.stored), None)?;
                    tally.recorded.insert((name, row.offset), ());
                }
                Ok(Next::Again)
            })?;
            Ok(Next::again_if(after.is_some()))
        })?;
        Ok(tally)
    }

    /// Returns the name of an event that belongs in the backup and has no record yet.
    fn missing(
        &self,
        cx: &mut Context<'_>,
        tally: &Tally,
        offset: u64,
        stored: Stored,
    ) -> Step<Option<NameHash>> {
        if offset >= tally.end_offset && !tally.owed.contains_key(&offset) {
            return Ok(None);
        }
        let name = cx.scope(|cx| Ok(NameHash::of(&cx.next_event(self.partition.group, stored)?.1.name)))?;
        Ok((!tally.recorded.contains_key(&(name, offset))).then_some(name))
    }

    /// Writes the missing events of the names that were moved or replaced after op `since`.
    fn write_changed(&self, cx: &mut Context<'_>, since: Op, tally: Tally) -> Step<Tally> {
        let topic = &self.partition.state_name();
        let (until, _) = latest(cx, self.partition)?;
        let names = cx.scope(|cx| {
            let (_, names) = cx.collect(since.next(), |cx, next, names| {
                if *next > until {
                    return Ok(Next::Done);
                }
                for entry in cx.entries(self.partition.group, *next)?.iter() {
                    *next = entry.op().next();
                    names.extend(changed_events(entry, topic));
                }
                Ok(Next::Again)
            })?;
            Ok(names.iter().cloned().collect::<SortedSet<_>>().into_iter().collect::<Arc<[_]>>())
        })?;
        let (tally, _) = cx.repeat((tally, 0), |cx, (tally, index)| {
            let Some(event) = names.get(*index) else { return Ok(Next::Done) };
            *index += 1;
            let query = FateQuery::Named { topic: topic.clone(), event: event.clone() };
            let view = topics::fates(cx, self.partition, &query)?;
            let FateView::Named(named) = &*view else { return Ok(Next::Again) };
            let name = NameHash::of(event);
            let has_record =
                tally.recorded.ceiling(&(name, 0)).is_some_and(|((first, _), ())| *first == name);
            for report in &named.events {
                let offset = report.view.offset;
                // A replacement beside the record of its predecessor would double the event.
                let is_surplus = has_record && offset >= tally.end_offset;
                if is_surplus || tally.recorded.contains_key(&(name, offset)) {
                    continue;
                }
                if let Some((due_ms, stored)) = report.view.open.filter(|_| is_scheduled(report)) {
                    self.write_event(cx, (offset, due_ms, stored), None)?;
                    tally.recorded.insert((name, offset), ());
                } else {
                    tally.owed.insert(offset, ());
                }
            }
            Ok(Next::Again)
        })?;
        Ok(tally)
    }

    fn write_event(
        &self,
        cx: &mut Context<'_>,
        (offset, due_ms, stored): (u64, i64, Stored),
        ready: Option<Ready>,
    ) -> Step<()> {
        cx.emit(self.call, |cx| {
            let (accepted_at, mut event) = cx.next_event(self.partition.group, stored)?;
            let origin = self.partition.origin_of(offset, accepted_at, &event);
            event.fields_mut().origin = Some(origin);
            let kafka_offset = ready.as_ref().filter(|_| self.is_numbered).map(|(seq, ..)| *seq);
            let (_, start_ms, endings) = ready.clone().unwrap_or((0, due_ms, Vec::new()));
            let (expires_ms, ttl_ms) = match event.expires {
                Some(Expires::At(at)) => (Some(at), None),
                Some(Expires::After(ttl_ms)) => {
                    (Some(start_ms.saturating_add(signed(ttl_ms))), Some(ttl_ms).filter(|_| ready.is_none()))
                }
                None => (None, None),
            };
            let (topic, partition_id) = (self.partition.topic.name.clone(), self.partition.id);
            let planned_by = self.planned.get(&event.name).cloned().unwrap_or_default();
            let bytes = event_bytes(&event) + RECORD_BYTES * (endings.len() + 1);
            let record = BackedUpEvent {
                topic,
                partition_id,
                offset,
                kafka_offset,
                due_ms,
                expires_ms,
                ttl_ms,
                event,
                planned_by,
                endings,
            };
            Ok((item(BackupRecord::Event(record)), bytes))
        })
    }
}

/// Returns the events of a topic that an entry reschedules or replaces.
fn changed_events<'a>(entry: &'a Entry, topic: &'a str) -> impl Iterator<Item = EventName> + 'a {
    commands(entry.payload()).flatten().filter_map(move |command| {
        let (changed_topic, event) = match Command::decode(command.body.as_slice()).ok()? {
            Command::Extended(ExtendedCommand::Reschedule { topic, event, .. })
            | Command::Base(EventsCommand::Reschedule { topic, event, .. }) => (topic, event),
            Command::Extended(ExtendedCommand::Replace { topic, event, .. }) => (topic, event.name),
            _ => return None,
        };
        (changed_topic == topic).then_some(event)
    })
}

fn write(cx: &mut Context<'_>, call: CallId, record: BackupRecord) -> Step<()> {
    cx.emit(call, |_| Ok((item(record.clone()), RECORD_BYTES)))
}

fn item(record: BackupRecord) -> Item {
    Item::Record(Box::new(record))
}

/// The assumed size of a record or an ending, without its event.
const RECORD_BYTES: usize = 256;
/// The time after which a backup asks again for room for its names.
const NAMES_PAUSE: Duration = Duration::from_millis(100);
const NAMES_WAIT_MAX: Duration = Duration::from_secs(600);

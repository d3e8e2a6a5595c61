//! Streams a backup of topics, as the sequence of calls that recreates them.
//!
//! It reads the frozen states of a [`cut`]: each partition's ready events, and then its scheduled ones.
//!
//! Before schema 3 it reads the current states, so each event is recorded as of some moment during the backup.
//! No event is missed, because each partition is then read in four passes:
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

use chronon_core::builtin::{BuiltinQuery, BuiltinView};
use chronon_core::catalog::Endpoint;
use chronon_core::collections::PersistentMap;
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::events::{
    Command, Ending, EventName, EventStatus, EventsCommand, EventsQuery, EventsView, Expires,
    ExtendedCommand, FateQuery, FateView, JobQuery, JobView, KeptView, NameHash, Rule, Source, Stored,
};
use chronon_core::kernel::commands;
use chronon_core::types::{Entry, Op};

use super::edit_backup::between_edits;
use super::emit::{RECORD_BYTES, emit, item, write};
use super::{access_backup, kafka_backup, notice_backup, transaction_backup};
use crate::api::{
    AlterTopic, BackedUpEvent, Backup, BackupRecord, CallId, Coverage, CreateGroup, GroupLimits,
    GroupRequest, KafkaRecord, KnownTopic, Partition, PauseGroup, PauseSchedule, PauseTopic, Refused,
    ScheduleOptions, SetEndpoint, SetGroupLimits, SetSchedule, TokenMark, event_bytes,
};
use crate::backup::cut::{self, States, Topics};
use crate::backup::result_backup::{self, ResultReader, Results};
use crate::operations::ids::is_scheduled;
use crate::schedules::{self, ScheduleRecord};
use crate::task::{Context, Next, Step};
use crate::topics;
use crate::units::{millis, signed};

/// The backup of one partition's events.
struct Reading<'a> {
    call: CallId,
    states: &'a States,
    partition: &'a Partition,
    forwards: &'a [Forward],
    /// The planned occurrences of recurring schedules, each with its schedule's name.
    planned: Arc<SortedMap<EventName, String>>,
    /// True if a restore must keep the Kafka offsets.
    is_numbered: bool,
    coverage: Coverage,
}

/// An endpoint that forwards to another topic of the same cut.
struct Forward {
    /// The endpoint's consumer group.
    group: String,
    targets: Vec<Partition>,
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

/// The state of an event that is ready.
#[derive(Clone, Default)]
struct Ready {
    seq: u64,
    /// The time at which it became ready.
    since_ms: i64,
    /// The consumer groups that have finished with it.
    endings: Vec<(Ending, EventStatus)>,
    results: Results,
}

pub(crate) fn back_up(cx: &mut Context<'_>, call: CallId, request: &Backup) -> Step<()> {
    let (states, all) = cut::choose(cx, call, request)?;
    let states = &states;
    let committed = kafka_backup::committed_offsets(cx, states, &all)?;
    let numbered = cx.once(|_| Arc::new(kafka_backup::numbered_topics(&all, &committed)))?;
    let is_whole = request.topics.is_empty();
    let access = if is_whole { access_backup::read(cx)? } else { Arc::default() };
    let id = cx.once(|shared| shared.scheduler.random_id())?;
    cx.scope(|cx| {
        let left_out = states.left_out(cx.placement(), &all);
        if left_out.topics.is_empty() {
            return Ok(());
        }
        write(cx, call, BackupRecord::LeftOut(left_out))
    })?;
    cx.each(&all, |cx, known| write_topic(cx, call, id, states, known))?;
    // A restore protects its topics before it fills them, but only once none has turned out to exist.
    cx.each(&access, |cx, part| write(cx, call, BackupRecord::Access(part.clone())))?;
    cx.each(&all, |cx, known| {
        let partitions = states.partitions(cx.placement(), known);
        let groups = write_groups(cx, call, states, &partitions)?;
        cx.scope(|cx| write_group_limits(cx, call, states, &partitions))?;
        write_endpoints(cx, call, known, |endpoint| endpoint.topic().is_none())?;
        let forwards = match states {
            States::Frozen(_) => forwards_of(cx, states, known, &groups, &all)?,
            States::Live => Arc::default(),
        };
        cx.scope(|cx| write_schedules(cx, call, states, known))?;
        cx.each(&partitions, |cx, partition| {
            let planned = cx.scope(|cx| planned_occurrences(cx, states, partition))?;
            let is_numbered = numbered.contains(&known.name);
            let coverage = request.coverage;
            Reading { call, states, partition, forwards: &forwards, planned, is_numbered, coverage }
                .write_events(cx)
        })?;
        Ok(())
    })?;
    // Write message ids after all events, so that restored events are not rejected as duplicates.
    cx.each(&all, |cx, known| {
        cx.each(&states.partitions(cx.placement(), known), |cx, partition| {
            write_ids(cx, call, states, partition)
        })?;
        Ok(())
    })?;
    if is_whole && let Some(record) = kafka_backup::cluster_settings(cx)? {
        write(cx, call, record)?;
    }
    cx.each(&committed, |cx, record| write(cx, call, BackupRecord::Kafka(record.clone())))?;
    cx.scope(|cx| transaction_backup::write_all(cx, call, states, &all, is_whole))?;
    // Restored forwards and notices start at once. Their targets must have their events, offsets and ids by then.
    cx.each(&all, |cx, known| {
        write_endpoints(cx, call, known, |endpoint| endpoint.topic().is_some())?;
        cx.each(&states.partitions(cx.placement(), known), |cx, partition| {
            notice_backup::write_all(cx, call, states, partition)
        })?;
        Ok(())
    })?;
    Ok(())
}

fn write_endpoints(
    cx: &mut Context<'_>,
    call: CallId,
    known: &KnownTopic,
    is_selected: fn(&Endpoint) -> bool,
) -> Step<()> {
    cx.each(&known.topic.endpoints, |cx, endpoint| {
        if !is_selected(endpoint) {
            return Ok(());
        }
        write(cx, call, BackupRecord::Endpoint(SetEndpoint::to(known.name.clone(), endpoint)))
    })?;
    Ok(())
}

/// Returns the forwards from a topic with these consumer groups to any of `all`.
fn forwards_of(
    cx: &mut Context<'_>,
    states: &States,
    known: &KnownTopic,
    groups: &SortedSet<String>,
    all: &Topics,
) -> Step<Arc<Vec<Forward>>> {
    cx.once(|shared| {
        let forward = |endpoint: &Endpoint| {
            let name = endpoint.topic()?;
            let target = all.iter().find(|target| target.name == name)?;
            let group = Some(endpoint.group()).filter(|group| groups.contains(group))?;
            Some(Forward { group, targets: states.partitions(&shared.placement, target) })
        };
        Arc::new(known.topic.endpoints.iter().filter_map(forward).collect())
    })
}

fn write_topic(
    cx: &mut Context<'_>,
    call: CallId,
    backup: u128,
    states: &States,
    known: &Arc<KnownTopic>,
) -> Step<()> {
    let KnownTopic { name, topic, layout, token_base, .. } = &**known;
    let tokens = (*token_base > 0).then(|| token_mark(cx, states, known)).transpose()?;
    let key_hash = cx.config().policy.key_hash;
    let partitions = layout.original_count(topic.partitions);
    let record = BackupRecord::Topic {
        topic: name.clone(),
        partitions,
        key_hash,
        tokens,
        dedicated: layout.dedicated,
        backup: Some(backup),
    };
    write(cx, call, record)?;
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

fn token_mark(cx: &mut Context<'_>, states: &States, known: &Arc<KnownTopic>) -> Step<TokenMark> {
    let at_ms = cx.wall_ms()?;
    let mut partitions = states.partitions(cx.placement(), known);
    partitions.retain(|partition| partition.is_first_in_group);
    let tokens =
        cx.each(&partitions, |cx, partition| Ok(partition.fencing_token(latest(cx, states, partition)?.0)))?;
    Ok(TokenMark { highest: tokens.iter().copied().fold(known.token_base, u64::max), at_ms })
}

/// Returns the latest op of a partition's group, and the partition's next offset unless it has never been used.
fn latest(cx: &mut Context<'_>, states: &States, partition: &Partition) -> Step<(Op, Option<u64>)> {
    let query = EventsQuery::Partition { topic: partition.state_name() };
    let (op, view) = states.view(cx, partition, query)?;
    let EventsView::Partition(view) = &*view else { return Ok((op, None)) };
    Ok((op, Some(view.next_offset)))
}

/// Writes a topic's consumer groups, and returns their names.
fn write_groups(
    cx: &mut Context<'_>,
    call: CallId,
    states: &States,
    partitions: &[Partition],
) -> Step<Arc<SortedSet<String>>> {
    let (records, names) = cx.scope(|cx| {
        let views =
            states.views(cx, partitions, |topic| BuiltinQuery::Events(EventsQuery::Partition { topic }))?;
        let opened = views.iter().filter_map(|view| match view {
            BuiltinView::Events(EventsView::Partition(view)) => Some(view),
            _ => None,
        });
        let mut groups = SortedMap::new();
        for group in opened.flat_map(|view| &view.groups) {
            // A group that is paused in any partition is reported as paused.
            groups.entry(&group.name).or_insert((&group.options, false)).1 |= group.is_paused;
        }
        let names: SortedSet<String> = groups.keys().copied().cloned().collect();
        let mut records = Vec::new();
        for (group, (options, is_paused)) in groups {
            let topic = partitions[0].topic.name.clone();
            let group = group.clone();
            let options = GroupRequest::of(options);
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
        Ok((Arc::new(records), Arc::new(names)))
    })?;
    cx.each(&records, |cx, record| write(cx, call, record.clone()))?;
    Ok(names)
}

fn write_group_limits(
    cx: &mut Context<'_>,
    call: CallId,
    states: &States,
    partitions: &[Partition],
) -> Step<()> {
    // A build that lacks the query answers with an error, and has no limits either.
    let views = states
        .views(cx, partitions, |topic| BuiltinQuery::fates(&FateQuery::Jobs(JobQuery::Limits(topic))))?;
    let mut limited = SortedMap::new();
    for view in views.iter() {
        if let Some(FateView::Jobs(JobView::Limits(groups))) = view.fates() {
            limited.extend(groups.into_iter().filter(|(_, limits)| *limits != GroupLimits::default()));
        }
    }
    cx.each(&Vec::from_iter(limited), |cx, (group, limits)| {
        let topic = partitions[0].topic.name.clone();
        write(
            cx,
            call,
            BackupRecord::GroupLimits(SetGroupLimits { topic, group: group.clone(), limits: limits.clone() }),
        )
    })?;
    Ok(())
}

/// Writes a topic's recurring schedules. A schedule may move, so its occurrences may be in any partition.
fn write_schedules(cx: &mut Context<'_>, call: CallId, states: &States, known: &Arc<KnownTopic>) -> Step<()> {
    let records = states.schedules(cx, known)?;
    let times = cx.scope(|cx| {
        let running = records.iter().filter(|record| !record.view.is_paused);
        let holders: SortedMap<i32, &Partition> =
            running.map(|record| (record.partition.id, &record.partition)).collect();
        let holders: Vec<&Partition> = holders.into_values().collect();
        let times = cx.each(&holders, |cx, partition| Ok((partition.id, states.time_ms(cx, partition)?)))?;
        Ok(Arc::new(times.iter().copied().collect::<SortedMap<i32, Option<i64>>>()))
    })?;
    cx.each(&records, |cx, record| {
        let ScheduleRecord { partition, view: row, .. } = record;
        let topic = partition.topic.name.clone();
        let name = row.name.clone();
        emit(cx, call, |cx| {
            let event = record.template(cx)?;
            let (cron, zone, every_ms) = match row.rule.clone() {
                Rule::Cron { expression, zone } => (expression, zone, 0),
                Rule::Every { ms } => (String::new(), String::new(), ms),
            };
            let topic = topic.clone();
            let name = name.clone();
            let bytes = event_bytes(&event) + RECORD_BYTES;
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
        let state = if row.is_paused {
            BackupRecord::PausedSchedule(PauseSchedule { topic, name, pauses: true })
        } else {
            // Without a cut, a pause or an edit may withdraw the future occurrences before the scan reaches them.
            let after_ms = times[&partition.id].map_or(row.until_ms, |now_ms| row.until_ms.min(now_ms));
            BackupRecord::SchedulePosition { topic, name, after_ms }
        };
        write(cx, call, state)
    })?;
    Ok(())
}

/// Returns the occurrences that a partition's schedules have planned.
fn planned_occurrences(
    cx: &mut Context<'_>,
    states: &States,
    partition: &Partition,
) -> Step<Arc<SortedMap<EventName, String>>> {
    let rows = schedules::all_schedules(cx, &partition.state_name(), &|cx, query| {
        states.fates(cx, partition, query)
    })?;
    let planned =
        rows.iter().flat_map(|row| row.planned.iter().map(|event| (event.clone(), row.name.clone())));
    Ok(Arc::new(planned.collect()))
}

/// Writes the message ids that are retained only for deduplication.
fn write_ids(cx: &mut Context<'_>, call: CallId, states: &States, partition: &Partition) -> Step<()> {
    cx.repeat(None, |cx, after| {
        let query = FateQuery::Rows(EventsQuery::Past { topic: partition.state_name(), after: *after });
        let view = states.fates(cx, partition, &query)?;
        let FateView::Rows(EventsView::Past(rows), statuses) = &*view else { return Ok(Next::Done) };
        let Some((last, _)) = rows.last() else { return Ok(Next::Done) };
        *after = Some(*last);
        emit(cx, call, |_| {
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
        let (_, Some(_)) = latest(cx, self.states, self.partition)? else { return Ok(()) };
        let bounds =
            self.is_numbered.then(|| kafka_backup::bounds(cx, self.states, self.partition)).transpose()?;
        if self.is_numbered {
            kafka_backup::write_savings(cx, self.states, self.partition, |cx, record| {
                write(cx, self.call, record)
            })?;
        }
        let next_seq = self.write_ready(cx, 0, None)?;
        bounds.into_iter().try_for_each(|bounds| write(cx, self.call, BackupRecord::Kafka(bounds)))?;
        if let States::Frozen(_) = self.states {
            return self.write_frozen_scheduled(cx);
        }
        let latest = |cx: &mut Context<'_>| latest(cx, self.states, self.partition);
        let (began, Some(end_offset)) = between_edits(cx, self.partition, self.coverage, latest)? else {
            return Ok(());
        };
        let tally = Tally { end_offset, owed: PersistentMap::default(), recorded: PersistentMap::default() };
        let tally = self.write_scheduled(cx, tally)?;
        let tally = self.write_changed(cx, began, tally)?;
        self.write_ready(cx, next_seq, Some(&tally))?;
        cx.once(|shared| shared.backup_names.release(self.call))
    }

    /// Writes the ready events from a position of the ready sequence, and returns the next position. With a
    /// tally, it writes only those that are missing.
    fn write_ready(&self, cx: &mut Context<'_>, from: u64, tally: Option<&Tally>) -> Step<u64> {
        let reader = ResultReader::open(cx, self.states, self.partition)?;
        cx.repeat(from, |cx, next| {
            let query =
                FateQuery::Rows(EventsQuery::Endings { topic: self.partition.state_name(), from: *next });
            let view = self.states.fates(cx, self.partition, &query)?;
            let FateView::Rows(EventsView::Endings { rows, is_end }, statuses) = &*view else {
                return Ok(Next::Done);
            };
            let arrivals = cx.each(self.forwards, |cx, forward| self.arrivals(cx, forward, rows))?;
            cx.repeat((0, reader.clone()), |cx, (index, reader)| {
                let Some(((row, endings), statuses)) = rows.get(*index).zip(statuses.get(*index)) else {
                    return Ok(Next::Done);
                };
                cx.prefetch(self.partition.group, rows[*index..].iter().map(|(row, _)| row.stored))?;
                let offsets = rows[*index..].iter().map(|(row, _)| row.offset);
                let results = reader.read(cx, self.states, self.partition, *index, offsets)?;
                *index += 1;
                if let Some(tally) = tally
                    && self.missing(cx, tally, row.offset, row.stored)?.is_none()
                {
                    return Ok(Next::Again);
                }
                let mut endings: Vec<_> =
                    endings.iter().cloned().zip(statuses.deliveries.iter().copied()).collect();
                for (forward, seqs) in self.forwards.iter().zip(arrivals.iter()) {
                    // The cut lies between the arrival and its acknowledgement, so a restore would forward it again.
                    if seqs.contains(&row.seq) {
                        endings.push((
                            Ending { group: forward.group.clone(), dead: None },
                            EventStatus::Processed,
                        ));
                    }
                }
                let ready = Ready { seq: row.seq, since_ms: millis(row.at), endings, results };
                self.write_event(cx, (row.offset, row.due_ms, row.stored), Some(ready))?;
                Ok(Next::Again)
            })?;
            *next = rows.last().map_or(*next, |(row, _)| row.seq + 1);
            Ok(Next::again_if(!is_end))
        })
    }

    /// Returns the sequence numbers of the rows that the target has, and that the endpoint has not finished.
    fn arrivals(
        &self,
        cx: &mut Context<'_>,
        forward: &Forward,
        rows: &[(KeptView, Vec<Ending>)],
    ) -> Step<SortedSet<u64>> {
        let unfinished =
            rows.iter().filter(|(_, endings)| endings.iter().all(|ending| ending.group != forward.group));
        let seqs: Vec<u64> = unfinished.map(|(row, _)| row.seq).collect();
        let mut arrived = SortedSet::new();
        if seqs.is_empty() {
            return Ok(arrived);
        }
        let source = Source { partition: self.partition.id.unsigned_abs(), group: forward.group.clone() };
        let query = |topic| {
            BuiltinQuery::fates(&FateQuery::Arrived { topic, source: source.clone(), seqs: seqs.clone() })
        };
        for view in self.states.views(cx, &forward.targets, query)?.iter() {
            match view.fates() {
                Some(FateView::Arrived(seqs)) => arrived.extend(seqs),
                // The partition has never been used.
                Some(FateView::Unknown) => {}
                _ => return Err(Refused::unexpected(view).into()),
            }
        }
        Ok(arrived)
    }

    fn write_frozen_scheduled(&self, cx: &mut Context<'_>) -> Step<()> {
        cx.repeat(None, |cx, after| {
            let query = EventsQuery::Scheduled { topic: self.partition.state_name(), after: *after };
            let (_, view) = self.states.view(cx, self.partition, query)?;
            let EventsView::Scheduled(rows) = &*view else { return Ok(Next::Done) };
            cx.repeat(0, |cx, index| {
                let Some(row) = rows.get(*index) else { return Ok(Next::Done) };
                cx.prefetch(self.partition.group, rows[*index..].iter().map(|row| row.stored))?;
                self.write_event(cx, (row.offset, row.due_ms, row.stored), None)?;
                *index += 1;
                Ok(Next::Again)
            })?;
            *after = rows.last().map(|last| (last.due_ms, last.offset));
            Ok(Next::again_if(after.is_some()))
        })?;
        Ok(())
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
                cx.prefetch(self.partition.group, rows[*index..].iter().map(|row| row.stored))?;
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
        let name = cx.scope(|cx| Ok(NameHash::of(&cx.event(self.partition.group, stored)?.name)))?;
        Ok((!tally.recorded.contains_key(&(name, offset))).then_some(name))
    }

    /// Writes the missing events of the names that were moved or replaced after op `since`.
    fn write_changed(&self, cx: &mut Context<'_>, since: Op, tally: Tally) -> Step<Tally> {
        let topic = &self.partition.state_name();
        let (until, _) = latest(cx, self.states, self.partition)?;
        let names = cx.scope(|cx| {
            let (_, names) = cx.collect(since.next(), |cx, next, names| {
                if *next > until {
                    return Ok(Next::Done);
                }
                for entry in
                    cx.entries(self.partition.group, *next, cx.config().limits.read_ahead_bytes)?.iter()
                {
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
        emit(cx, self.call, |cx| {
            let (accepted_at, mut event) = cx.next_event(self.partition.group, stored, [])?;
            let origin = self.partition.origin_of(offset, accepted_at, &event);
            event.fields_mut().origin = Some(origin);
            let kafka_offset = ready.as_ref().filter(|_| self.is_numbered).map(|ready| ready.seq);
            let Ready { since_ms: start_ms, endings, results, .. } =
                ready.clone().unwrap_or(Ready { since_ms: due_ms, ..Ready::default() });
            let (expires_ms, ttl_ms) = match event.expires {
                Some(Expires::At(at)) => (Some(at), None),
                Some(Expires::After(ttl_ms)) => {
                    (Some(start_ms.saturating_add(signed(ttl_ms))), ready.is_none().then_some(ttl_ms))
                }
                None => (None, None),
            };
            let topic = self.partition.topic.name.clone();
            let partition_id = self.partition.id;
            let planned_by = self.planned.get(&event.name).cloned().unwrap_or_default();
            let bytes =
                event_bytes(&event) + RECORD_BYTES * (endings.len() + 1) + result_backup::bytes_of(&results);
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
                results,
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

/// The time after which a backup asks again for room for its names.
const NAMES_PAUSE: Duration = Duration::from_millis(100);
const NAMES_WAIT_MAX: Duration = Duration::from_secs(600);

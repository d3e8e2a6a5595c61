//! Streams a backup of topics, as the sequence of calls that recreates them.
//!
//! It reads the frozen states of a [`cut`]: each partition's ready events, and then its scheduled ones.

use std::sync::Arc;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_db::catalog::Endpoint;
use chronon_db::events::{
    Ending, EventName, EventStatus, Expires, KeptView, Rule, Source, Stored, query, view,
};

use super::emit::{RECORD_BYTES, emit, item, write};
use super::{access_backup, kafka_backup, notice_backup, transaction_backup};
use crate::api::{
    AlterTopic, BackedUpEvent, Backup, BackupRecord, CallId, CreateGroup, GroupLimits, GroupRequest,
    KafkaRecord, KnownTopic, Partition, PauseGroup, PauseSchedule, PauseTopic, ScheduleOptions, SetEndpoint,
    SetGroupLimits, SetSchedule, TokenMark, event_bytes,
};
use crate::backup::cut::{self, Cut, Topics};
use crate::backup::result_backup::{self, ResultReader, Results};
use crate::schedules::ScheduleRecord;
use crate::task::{Context, Next, Step};
use crate::units::{millis, signed};

/// The backup of one partition's events.
struct Reading<'a> {
    call: CallId,
    cut: &'a Cut,
    partition: &'a Partition,
    forwards: &'a [Forward],
    /// The planned occurrences of recurring schedules, each with its schedule's name.
    planned: Arc<SortedMap<EventName, String>>,
    /// True if a restore must keep the Kafka offsets.
    is_numbered: bool,
}

/// An endpoint that forwards to another topic of the same cut.
struct Forward {
    /// The endpoint's consumer group.
    group: String,
    targets: Vec<Partition>,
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
    let (cut, all) = cut::choose(cx, call, request)?;
    let cut = &cut;
    let committed = kafka_backup::committed_offsets(cx, cut, &all)?;
    let numbered = cx.once(|_| Arc::new(kafka_backup::numbered_topics(&all, &committed)))?;
    let is_whole = request.topics.is_empty();
    let access = if is_whole { access_backup::read(cx)? } else { Arc::default() };
    let id = cx.once(|shared| shared.scheduler.random_id())?;
    cx.scope(|cx| {
        let left_out = cut.left_out(cx.placement(), &all);
        if left_out.topics.is_empty() {
            return Ok(());
        }
        write(cx, call, BackupRecord::LeftOut(left_out))
    })?;
    cx.each(&all, |cx, known| write_topic(cx, call, id, cut, known))?;
    // A restore protects its topics before it fills them, but only once none has turned out to exist.
    cx.each(&access, |cx, part| write(cx, call, BackupRecord::Access(part.clone())))?;
    cx.each(&all, |cx, known| {
        let partitions = cut.partitions(cx.placement(), known);
        let groups = write_groups(cx, call, cut, &partitions)?;
        cx.scope(|cx| write_group_limits(cx, call, cut, &partitions))?;
        write_endpoints(cx, call, known, |endpoint| endpoint.topic().is_none())?;
        let forwards = forwards_of(cx, cut, known, &groups, &all)?;
        cx.scope(|cx| write_schedules(cx, call, cut, known))?;
        cx.each(&partitions, |cx, partition| {
            let planned = cx.scope(|cx| planned_occurrences(cx, cut, partition))?;
            let is_numbered = numbered.contains(&known.name);
            Reading { call, cut, partition, forwards: &forwards, planned, is_numbered }.write_events(cx)
        })?;
        Ok(())
    })?;
    // Write message ids after all events, so that restored events are not rejected as duplicates.
    cx.each(&all, |cx, known| {
        cx.each(&cut.partitions(cx.placement(), known), |cx, partition| write_ids(cx, call, cut, partition))?;
        Ok(())
    })?;
    if is_whole && let Some(record) = kafka_backup::cluster_settings(cx)? {
        write(cx, call, record)?;
    }
    cx.each(&committed, |cx, record| write(cx, call, BackupRecord::Kafka(record.clone())))?;
    cx.scope(|cx| transaction_backup::write_all(cx, call, cut, &all, is_whole))?;
    // Restored forwards and notices start at once. Their targets must have their events, offsets and ids by then.
    cx.each(&all, |cx, known| {
        write_endpoints(cx, call, known, |endpoint| endpoint.topic().is_some())?;
        cx.each(&cut.partitions(cx.placement(), known), |cx, partition| {
            notice_backup::write_all(cx, call, cut, partition)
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
    cut: &Cut,
    known: &KnownTopic,
    groups: &SortedSet<String>,
    all: &Topics,
) -> Step<Arc<Vec<Forward>>> {
    cx.once(|shared| {
        let forward = |endpoint: &Endpoint| {
            let name = endpoint.topic()?;
            let target = all.iter().find(|target| target.name == name)?;
            let group = Some(endpoint.group()).filter(|group| groups.contains(group))?;
            Some(Forward { group, targets: cut.partitions(&shared.placement, target) })
        };
        Arc::new(known.topic.endpoints.iter().filter_map(forward).collect())
    })
}

fn write_topic(
    cx: &mut Context<'_>,
    call: CallId,
    backup: u128,
    cut: &Cut,
    known: &Arc<KnownTopic>,
) -> Step<()> {
    let KnownTopic { name, topic, layout, token_base, .. } = &**known;
    let tokens = (*token_base > 0).then(|| token_mark(cx, cut, known)).transpose()?;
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

fn token_mark(cx: &mut Context<'_>, cut: &Cut, known: &Arc<KnownTopic>) -> Step<TokenMark> {
    let at_ms = cx.wall_ms()?;
    let mut partitions = cut.partitions(cx.placement(), known);
    partitions.retain(|partition| partition.is_first_in_group);
    let tokens = cx.each(&partitions, |cx, partition| {
        Ok(partition.fencing_token(cut.ask(cx, partition, query::Schema)?.0))
    })?;
    Ok(TokenMark { highest: tokens.iter().copied().fold(known.token_base, u64::max), at_ms })
}

/// Writes a topic's consumer groups, and returns their names.
fn write_groups(
    cx: &mut Context<'_>,
    call: CallId,
    cut: &Cut,
    partitions: &[Partition],
) -> Step<Arc<SortedSet<String>>> {
    let (records, names) = cx.scope(|cx| {
        let views = cut.ask_all(cx, partitions, |topic| query::Partition { topic })?;
        let opened = views.iter().flatten();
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

fn write_group_limits(cx: &mut Context<'_>, call: CallId, cut: &Cut, partitions: &[Partition]) -> Step<()> {
    let views = cut.ask_all(cx, partitions, query::Limits)?;
    let all = views.iter().flatten().flatten().cloned();
    let limited = SortedMap::from_iter(all.filter(|(_, limits)| *limits != GroupLimits::default()));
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
fn write_schedules(cx: &mut Context<'_>, call: CallId, cut: &Cut, known: &Arc<KnownTopic>) -> Step<()> {
    let records = cut.schedules(cx, known)?;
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
            let after_ms = cut.time_ms(partition).map_or(row.until_ms, |now_ms| row.until_ms.min(now_ms));
            BackupRecord::SchedulePosition { topic, name, after_ms }
        };
        write(cx, call, state)
    })?;
    Ok(())
}

/// Returns the occurrences that a partition's schedules have planned.
fn planned_occurrences(
    cx: &mut Context<'_>,
    cut: &Cut,
    partition: &Partition,
) -> Step<Arc<SortedMap<EventName, String>>> {
    let rows = cut.schedule_rows(cx, partition)?;
    let planned =
        rows.iter().flat_map(|row| row.planned.iter().map(|event| (event.clone(), row.name.clone())));
    Ok(Arc::new(planned.collect()))
}

/// Writes the message ids that are retained only for deduplication.
fn write_ids(cx: &mut Context<'_>, call: CallId, cut: &Cut, partition: &Partition) -> Step<()> {
    cx.repeat(None, |cx, after| {
        let query = query::Past { topic: partition.name(), after: *after };
        let (_, Some(page)) = cut.ask(cx, partition, query)? else { return Ok(Next::Done) };
        let view::Past { rows, statuses } = &*page;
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
        let (_, state) =
            self.cut.ask(cx, self.partition, query::Partition { topic: self.partition.name() })?;
        if state.is_none() {
            return Ok(());
        }
        let bounds =
            self.is_numbered.then(|| kafka_backup::bounds(cx, self.cut, self.partition)).transpose()?;
        if self.is_numbered {
            kafka_backup::write_savings(cx, self.cut, self.partition, |cx, record| {
                write(cx, self.call, record)
            })?;
        }
        self.write_ready(cx)?;
        bounds.into_iter().try_for_each(|bounds| write(cx, self.call, BackupRecord::Kafka(bounds)))?;
        self.write_scheduled(cx)
    }

    fn write_ready(&self, cx: &mut Context<'_>) -> Step<()> {
        let reader = ResultReader::open(cx, self.cut, self.partition)?;
        cx.repeat(0, |cx, next| {
            let query = query::Endings { topic: self.partition.name(), from: *next };
            let (_, Some(page)) = self.cut.ask(cx, self.partition, query)? else { return Ok(Next::Done) };
            let view::Endings { rows, is_end, statuses } = &*page;
            let arrivals = cx.each(self.forwards, |cx, forward| self.arrivals(cx, forward, rows))?;
            cx.repeat((0, reader.clone()), |cx, (index, reader)| {
                let Some(((row, endings), statuses)) = rows.get(*index).zip(statuses.get(*index)) else {
                    return Ok(Next::Done);
                };
                cx.prefetch(self.partition.group, rows[*index..].iter().map(|(row, _)| row.stored))?;
                let offsets = rows[*index..].iter().map(|(row, _)| row.offset);
                let results = reader.read(cx, self.cut, self.partition, *index, offsets)?;
                *index += 1;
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
        })?;
        Ok(())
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
        if seqs.is_empty() {
            return Ok(SortedSet::new());
        }
        let source = Source { partition: self.partition.id.unsigned_abs(), group: forward.group.clone() };
        let query = |topic| query::Arrived { topic, source: source.clone(), seqs: seqs.clone() };
        Ok(self.cut.ask_all(cx, &forward.targets, query)?.iter().flatten().flatten().copied().collect())
    }

    fn write_scheduled(&self, cx: &mut Context<'_>) -> Step<()> {
        cx.repeat(None, |cx, after| {
            let query = query::Scheduled { topic: self.partition.name(), after: *after };
            let (_, Some(rows)) = self.cut.ask(cx, self.partition, query)? else { return Ok(Next::Done) };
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

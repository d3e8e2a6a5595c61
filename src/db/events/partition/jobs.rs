//! A partition's part in jobs: it keeps their options, records their outcomes and describes the work.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use super::{Partition, due_ms};
use crate::events::agenda::Agenda;
use crate::events::api::answer::Delivery;
use crate::events::api::error::EventsError;
use crate::events::api::job_values::{AttemptDetail, EventOutcome, Notice, NoticeSubject};
use crate::events::api::jobs::{AttemptReport, KEY_BYTES_MAX, TRACE_BYTES_MAX};
use crate::events::api::tasks::{TASK_KEY, Workload};
use crate::events::api::values::{Due, MemberId};
use crate::events::group::{JobNews, Moment};
use crate::events::in_place::EventInPlace;
use crate::events::job_state::{Job, JobResult, KeyedStep, Stay, Subject};
use crate::events::name::NameHash;
use crate::model::Feature;
use chronon_core::collections::sorted::SortedSet;
use chronon_core::types::{Blob, Nanos, Timestamp};

impl Partition {
    /// Keeps the options of an event that has just got its offset.
    #[inline]
    pub(super) fn keep_job(&mut self, offset: u64, event: &EventInPlace<'_>) {
        let task = if self.schema.has(Feature::SafeDefaults) { task_of(event) } else { None };
        let options = event.job.options.as_deref();
        if options.is_none() && task.is_none() {
            return;
        }
        let step = options.and_then(|options| options.step);
        let job = Job {
            task: task.map(|name| self.jobs.note_task(name)),
            has_priority: task.is_some() && options.is_some_and(|options| options.priority.is_some()),
            step: step.map(|step| Box::new(KeyedStep { step, key: event.key_hash() })),
            ..options.map(Job::of).unwrap_or_default()
        };
        self.jobs.accept(offset, job);
    }

    /// Brings the due time of a replacement forward to its longest wait. Returns the start of that wait.
    pub(in crate::events) fn limit_wait(
        &self,
        event: &mut EventInPlace<'_>,
        name: NameHash,
        moment: Moment,
    ) -> Option<Timestamp> {
        let wait_max = event.job.options.as_ref()?.wait_max?;
        let starts = self.ids.scheduled(name).filter_map(|slot| {
            let carried = self.jobs.pending.get(&slot.offset).and_then(|job| job.terms().debounced_since);
            carried.or_else(|| Some(self.ids.event(name.tag(), slot.offset)?.accepted_at))
        });
        let since = starts.fold(moment.now, Timestamp::min);
        let latest_ms =
            due_ms(Due::In(wait_max.as_nanos() / super::NANOS_PER_MS), Moment { now: since, ..moment });
        event.due = Due::At(due_ms(event.due, moment).min(latest_ms));
        Some(since)
    }

    /// Returns the number of the consumer group whose paces have alarms with this number.
    pub(in crate::events) fn paced_group(&self, number: u32) -> u32 {
        let successor = self.groups.range(number..).find(|(_, group)| group.paced_as() == Some(number));
        successor.map_or(number, |(successor, _)| *successor)
    }

    /// Records the outcomes that a consumer group has just had.
    #[inline]
    pub(super) fn record_news(&mut self, number: u32, moment: Moment) {
        let Some(group) = self.groups.get_mut(&number) else { return };
        for news in group.take_news() {
            match news {
                JobNews::Attempt { seq, detail } => self.record_attempt(seq, &detail),
                JobNews::DeadLetter { seq, attempts, why } => {
                    let Some(ready) = self.backlog.get(seq) else { continue };
                    let subject = NoticeSubject::DeadLetter { seq, offset: ready.record.offset, attempts };
                    self.queue_notice(number, subject, why, moment);
                }
            }
        }
    }

    pub(super) fn record_attempt(&mut self, seq: u64, detail: &AttemptDetail) {
        if let Some(ready) = self.backlog.get(seq) {
            self.jobs.attempts.push(self.subject(seq, ready.record.offset), detail);
        }
    }

    /// Describes a retained event for a note about it.
    pub(in crate::events) fn subject(&self, seq: u64, offset: u64) -> Subject {
        if !self.schema.has(Feature::SafeDefaults) {
            return Subject { offset, stay: None };
        }
        // A dead letter does not count, or a single one would keep all later notes for ever.
        let floors = self.present().map(|(_, group)| group.head.floor);
        let first_ended = self.backlog.first_ended().map(|(seq, _)| seq);
        let read_by_steps = self.present().filter_map(|(_, group)| group.first_read_by_steps());
        let retained_from = floors.chain(first_ended).chain(read_by_steps).min().unwrap_or(seq);
        Subject { offset, stay: Some(Stay { seq, retained_from }) }
    }

    /// Keeps the report of a settlement that has been applied.
    pub(in crate::events) fn record_report(
        &mut self,
        group: &str,
        subject: Subject,
        report: AttemptReport,
        moment: Moment,
    ) {
        let AttemptReport { mut trace, result, .. } = report;
        if !trace.is_empty() {
            trace.truncate(trace.floor_char_boundary(TRACE_BYTES_MAX));
            self.jobs.attempts.push(
                subject,
                &AttemptDetail { group: group.into(), at: moment.now, trace, ..AttemptDetail::default() },
            );
        }
        if let Some(result) = result {
            self.jobs.results.push(subject, &JobResult { group: group.into(), result });
        }
    }

    /// Queues a notice, if the consumer group has a failure topic.
    pub(in crate::events) fn queue_notice(
        &mut self,
        number: u32,
        subject: NoticeSubject,
        why: String,
        moment: Moment,
    ) {
        let Some(group) = self.groups.get(&number) else { return };
        if let Some(target) =
            group.limits().map(|limits| &limits.failure_topic).filter(|topic| !topic.is_empty())
        {
            let notice = Notice {
                target: target.clone(),
                group: group.head.name.clone(),
                at: moment.now,
                why,
                subject,
                dropped_before: 0,
            };
            self.jobs.notices.push(notice);
        }
    }

    pub(in crate::events) fn outcome(&self, offset: u64) -> EventOutcome {
        let mut attempts: Vec<AttemptDetail> = Vec::new();
        for note in self.jobs.attempts.newest::<AttemptDetail>(offset, NOTES_SHOWN_MAX) {
            // The trace of an attempt is a note of its own, which follows the one with its worker.
            match attempts.iter_mut().find(|later| later.group == note.group && later.at == note.at) {
                Some(later) => *later = AttemptDetail { trace: core::mem::take(&mut later.trace), ..note },
                None => attempts.push(note),
            }
        }
        attempts.reverse();
        let results = self.results_of(offset);
        EventOutcome { attempts, results, may_lack_results: self.jobs.results.may_have_lost(offset) }
    }

    /// Returns the results of the first of these events, within the size of an answer.
    pub(in crate::events) fn results(&self, offsets: &[u64]) -> Vec<Vec<(String, Blob)>> {
        let mut lists = Vec::new();
        if self.jobs.results.is_unused() {
            return lists;
        }
        let mut bytes = 0;
        for offset in offsets {
            let results = self.results_of(*offset);
            bytes += results.iter().map(|(_, result)| result.as_slice().len()).sum::<usize>();
            lists.push(results);
            if bytes >= RESULTS_PAGE_BYTES {
                break;
            }
        }
        lists
    }

    fn results_of(&self, offset: u64) -> Vec<(String, Blob)> {
        let newest = self.jobs.results.newest::<JobResult>(offset, RESULTS_SHOWN_MAX);
        newest.into_iter().rev().map(|kept| (kept.group, kept.result)).collect()
    }

    /// Keeps the results of events that a restore has just brought.
    pub(in crate::events) fn restore_results(&mut self, rows: Vec<(u64, String, Blob)>) {
        // The events may be on disk, so each result stays as long as the newest of them.
        let newest = self.backlog.next_seq().saturating_sub(1);
        for (offset, group, result) in rows {
            self.jobs.results.push(self.subject(newest, offset), &JobResult { group, result });
        }
    }

    /// Grants the events with these offsets to a member. Returns the deliveries of those that it then holds.
    ///
    /// # Errors
    /// [`EventsError::UnknownGroup`]; [`EventsError::TooMany`] if the consumer group is full.
    pub(in crate::events) fn reserve(
        &mut self,
        (group, member): (&str, MemberId),
        offsets: &[u64],
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<Vec<Delivery>, EventsError> {
        let number = self.group_named(group)?;
        let place = self.place(number);
        let stable_end = self.stable_end();
        let group = self.groups.get_mut(&number).expect("the group was just found");
        let wanted: SortedSet<u64> = offsets.iter().copied().collect();
        let retained = self.backlog.from(group.first_unfinished());
        let scanned = retained.take_while(|(seq, _)| *seq < stable_end).take(SCANNED_MAX);
        let found: Vec<_> =
            scanned.filter(|(_, ready)| wanted.contains(&ready.record.offset)).take(wanted.len()).collect();
        let count = u32::try_from(found.len()).unwrap_or(u32::MAX);
        let before = group.begin_claim(place, (member, count, RESERVATION_LEASE), moment, agenda)?;
        for (seq, ready) in found.iter().filter(|(_, ready)| !ready.expired) {
            let event = (*seq, ready.record.key, self.jobs.of(*seq));
            group.reserve(place, event, |passed| self.backlog.is_expired(passed), member, moment, agenda);
        }
        group.end_claim(member, &before);
        self.grant(Some(number), moment, agenda);
        let group = &self.groups[&number];
        let held = found.iter().filter(|(seq, _)| group.open(*seq).is_some_and(|open| open.member == member));
        Ok(held.filter_map(|(seq, _)| self.delivery(group, *seq)).collect())
    }

    /// Returns the consumer groups that have a waiting event, or have run a task.
    pub(in crate::events) fn workloads(&self) -> impl Iterator<Item = Workload> {
        self.present().filter_map(|(_, group)| {
            let oldest = group.oldest_waiting(self.stable_end()).and_then(|seq| self.backlog.get(seq));
            let named = |(task, runs)| Some((self.jobs.task_names.get(&task)?.clone(), runs));
            let tasks: Vec<_> = group.task_runs().filter_map(named).collect();
            (oldest.is_some() || !tasks.is_empty()).then(|| Workload {
                partition: self.name.clone(),
                group: group.head.name.clone(),
                waiting_since: oldest.map(|ready| ready.at),
                tasks,
            })
        })
    }

    /// Returns the events that [`Self::workloads`] reads.
    pub(in crate::events) fn oldest_waiting(&self) -> impl Iterator<Item = u64> {
        self.present().filter_map(|(_, group)| group.oldest_waiting(self.stable_end()))
    }
}

fn task_of<'a>(event: &EventInPlace<'a>) -> Option<&'a str> {
    let (_, name) = event.meta.iter().find(|(key, _)| *key == TASK_KEY)?;
    (1..=KEY_BYTES_MAX).contains(&name.len()).then_some(name)
}

/// With the longest traces and results, an outcome has less than 2 MiB.
const NOTES_SHOWN_MAX: usize = 64;
const RESULTS_SHOWN_MAX: usize = 16;
/// The event that reaches this size is the last of an answer.
const RESULTS_PAGE_BYTES: usize = 512 << 10;
/// The retained events in which a reservation looks for its own. They were open, so they are near the floor.
pub(in crate::events) const SCANNED_MAX: usize = 2_000_000;
/// The transaction takes the deliveries over well within this time.
const RESERVATION_LEASE: Nanos = Nanos::from_secs(30);

//! Executes the commands about jobs, and answers the queries.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Bound;

use super::commands::{ExtendedAnswer, ExtendedCommand};
use crate::events::api::answer::{EventsAnswer, Settled};
use crate::events::api::command::{Disposition, EventsCommand, Settlement};
use crate::events::api::declared::DeclaredTask;
use crate::events::api::error::EventsError;
use crate::events::api::job_calls::{
    EventPlace, GroupJobs, JobAnswer, JobCommand, JobQuery, JobView, Notice, NoticePage, NoticeSubject,
    StagedAckRow, WrittenNotice,
};
use crate::events::api::jobs::{AttemptReport, BadOption, RESULT_BYTES_MAX};
use crate::events::api::log_command::LogId;
use crate::events::api::portions::SCOPES_MAX;
use crate::events::api::tasks::{WORKLOAD_PARTITIONS_MAX, Workload};
use crate::events::event::FieldTable;
use crate::events::group::Moment;
use crate::events::name::NameHash;
use crate::events::partition::Partition;
use crate::events::topic::{MESSAGE_ID_BYTES_MAX, WHY_BYTES_MAX};
use crate::events::{BATCH_MAX, EventsState, check_name, check_range};
use crate::model::Feature;
use crate::types::{Blob, u64_of, usize_of};

impl EventsState {
    pub(super) fn execute_job(
        &mut self,
        topic: &str,
        command: JobCommand,
        moment: Moment,
    ) -> Result<JobAnswer, EventsError> {
        let has_portions = self.schema.has(Feature::SafeDefaults);
        let is_newest = matches!(
            command,
            JobCommand::Move { .. } | JobCommand::RestoreResults(_) | JobCommand::Declare { .. }
        );
        if is_newest && !self.schema.has(Feature::SafeDefaults) {
            return Err(EventsError::Malformed);
        }
        let (partition, agenda) = self.partition(topic)?;
        match command {
            JobCommand::CancelNamed(event) => {
                let places = partition.unfinished_places(NameHash::of(&event));
                self.cancel_places(topic, &places, moment)
            }
            JobCommand::CancelAt(places) => self.cancel_places(topic, &places, moment),
            JobCommand::Limit { group, limits, share, is_copy } => {
                limits.check().map_err(out_of_range)?;
                let number = partition.group_named(&group)?;
                let place = partition.place(number);
                let group = partition.groups.get_mut(&number).expect("the group was just found");
                if has_portions {
                    group.prepare_division(&limits, share, is_copy);
                }
                group.set_limits(place, limits, share, is_copy, moment, agenda);
                partition.grant(Some(number), moment, agenda);
                Ok(JobAnswer::Done)
            }
            JobCommand::Move { group, change } => {
                check_range("scopes", u64_of(change.amounts.len()), 0, u64_of(SCOPES_MAX))?;
                let number = partition.group_named(&group)?;
                let place = partition.place(number);
                let end = partition.stable_end();
                let group = partition.groups.get_mut(&number).expect("the group was just found");
                let moved = group.move_portions(place, &change, end, moment, agenda);
                partition.grant(Some(number), moment, agenda);
                Ok(JobAnswer::Moved(moved))
            }
            JobCommand::Declare { group, tasks } => {
                DeclaredTask::check_all(&tasks).map_err(out_of_range)?;
                let number = partition.group_named(&group)?;
                partition.groups.get_mut(&number).expect("the group was just found").declare(&tasks);
                partition.grant(Some(number), moment, agenda);
                Ok(JobAnswer::Done)
            }
            JobCommand::NoticePause { group, mut why } => {
                let number = partition.group_named(&group)?;
                if !partition.groups[&number].head.is_paused {
                    why.truncate(why.floor_char_boundary(WHY_BYTES_MAX));
                    partition.queue_notice(number, NoticeSubject::PausedEndpoint, why, moment);
                }
                Ok(JobAnswer::Done)
            }
            JobCommand::Noticed(numbers) => {
                check_range("notices", u64_of(numbers.len()), 0, BATCH_MAX)?;
                numbers.into_iter().for_each(|number| partition.jobs.notices.remove(number));
                Ok(JobAnswer::Done)
            }
            JobCommand::Reserve { group, member, offsets } => {
                check_range("events", u64_of(offsets.len()), 0, BATCH_MAX)?;
                partition.reserve((&group, member), &offsets, moment, agenda).map(JobAnswer::Reserved)
            }
            JobCommand::RestoreResults(rows) => {
                check_range("results", u64_of(rows.len()), 0, BATCH_MAX)?;
                for (_, group, result) in &rows {
                    check_name("a consumer group's name", group)?;
                    check_result(result)?;
                }
                partition.restore_results(rows);
                Ok(JobAnswer::Done)
            }
            JobCommand::RestoreNotices(notices) => {
                check_range("notices", u64_of(notices.len()), 0, BATCH_MAX)?;
                notices.iter().try_for_each(check_notice)?;
                notices
                    .into_iter()
                    .for_each(|notice| partition.jobs.notices.push_restored(notice, moment.now));
                Ok(JobAnswer::Done)
            }
        }
    }

    /// Executes a claim whose member has this name.
    pub(in crate::events) fn execute_for_worker(
        &mut self,
        command: EventsCommand,
        worker: &str,
        moment: Moment,
    ) -> Result<EventsAnswer, EventsError> {
        let (EventsCommand::Claim { topic, group, member, .. }
        | EventsCommand::Attach { topic, group, member, .. }) = &command
        else {
            return Err(EventsError::Malformed);
        };
        let names = (topic.clone(), group.clone(), *member);
        let answer = self.execute(command, &FieldTable::default(), 0, moment)?;
        let (topic, group, member) = names;
        let (partition, _) = self.partition(&topic)?;
        let number = partition.group_named(&group)?;
        partition
            .groups
            .get_mut(&number)
            .expect("the group was just found")
            .name_worker(member, worker, moment);
        Ok(answer)
    }

    /// Executes settlements, and keeps the reports of those that were applied.
    pub(in crate::events) fn execute_with_reports(
        &mut self,
        command: ExtendedCommand,
        reports: Vec<AttemptReport>,
        moment: Moment,
    ) -> Result<ExtendedAnswer, EventsError> {
        let ExtendedCommand::Settle { topic, group, member, settlements, statuses, after } = command else {
            return Err(EventsError::Malformed);
        };
        check_range("reports", u64_of(reports.len()), 0, u64_of(settlements.len()))?;
        let (partition, _) = self.partition(&topic)?;
        // The settlements may remove their events, so the offsets are read first.
        let mut subjects = Vec::with_capacity(reports.len());
        for report in &reports {
            let (settlement, _) =
                settlements.get(usize_of(u64::from(report.index))).ok_or(EventsError::Malformed)?;
            check_report(report, settlement)?;
            let ready = partition.backlog.get_in_memory(settlement.seq);
            subjects.push(ready.map(|ready| partition.subject(settlement.seq, ready.record.offset)));
        }
        let answer = self.settle((&topic, &group), member, (settlements, &statuses), after, moment)?;
        let EventsAnswer::Settled { results, .. } = &answer else { unreachable!("settlements have results") };
        let (partition, _) = self.partition(&topic)?;
        for (report, subject) in reports.into_iter().zip(subjects) {
            if let Some(subject) =
                subject.filter(|_| results[usize_of(u64::from(report.index))] == Settled::Done)
            {
                partition.record_report(&group, subject, report, moment);
            }
        }
        Ok(ExtendedAnswer::Base(answer))
    }

    pub(super) fn job_view(&self, query: &JobQuery) -> Option<JobView> {
        Some(match query {
            JobQuery::Limits(topic) => {
                let groups = self.partition_of(topic)?.present();
                JobView::Limits(
                    groups
                        .filter_map(|(_, group)| Some((group.head.name.clone(), group.limits()?.clone())))
                        .collect(),
                )
            }
            JobQuery::Group { topic, group } => {
                let (_, group) =
                    self.partition_of(topic)?.present().find(|(_, known)| known.head.name == *group)?;
                JobView::Group(GroupJobs {
                    limits: group.limits().cloned().unwrap_or_default(),
                    workers: group.workers(),
                })
            }
            JobQuery::Untried { topic, group } => {
                let partition = self.partition_of(topic)?;
                let (_, group) = partition.present().find(|(_, known)| known.head.name == *group)?;
                JobView::Untried(group.limits_untried(partition.stable_end()))
            }
            JobQuery::Holdings { .. } if !self.schema.has(Feature::SafeDefaults) => return None,
            JobQuery::Holdings { topic, group, scopes, loans_from } => {
                let partition = self.partition_of(topic)?;
                let (_, group) = partition.present().find(|(_, known)| known.head.name == *group)?;
                let end = (!partition.config.is_paused).then(|| partition.stable_end());
                JobView::Holdings(group.holdings(scopes, *loans_from, end)?)
            }
            JobQuery::Divided { after } => self.divided_groups(*after),
            JobQuery::InWindow { topic, event, at } => {
                let partition = self.partition_of(topic)?;
                let newest = partition.ids.newest(NameHash::of(event));
                JobView::InWindow(newest.is_some_and(|named| !partition.is_beyond_window(named, *at)))
            }
            JobQuery::Outcome { topic, offset } => {
                JobView::Outcome(self.partition_of(topic)?.outcome(*offset))
            }
            JobQuery::Results { topic, offsets } => {
                JobView::Results(self.partition_of(topic)?.results(offsets))
            }
            JobQuery::Trail { topic, offset, seq } => {
                JobView::Trail(self.partition_of(topic)?.trail(*offset, *seq))
            }
            JobQuery::Runs { topic, schedule } => JobView::Runs(self.partition_of(topic)?.runs(schedule)?),
            JobQuery::Workloads(topics) => JobView::Workloads(self.workloads(topics)),
            JobQuery::Revoked { topic, seqs } => {
                let jobs = &self.partition_of(topic)?.jobs;
                JobView::Revoked(seqs.iter().copied().filter(|seq| jobs.is_revoked(*seq)).collect())
            }
            JobQuery::Notices { after } => {
                let partition = self.partition_with_notices(*after);
                JobView::Notices(partition.map(|found| notice_page(found, found.jobs.notices.oldest())))
            }
            JobQuery::NoticesFrom { topic, number } => {
                let partition = self.partition_of(topic);
                JobView::Notices(
                    partition.map(|found| notice_page(found, found.jobs.notices.page_from(*number))),
                )
            }
            JobQuery::StagedAcks { transaction, after } => {
                JobView::StagedAcks(self.staged_acks(*transaction, *after))
            }
        })
    }

    fn workloads(&self, topics: &[String]) -> Vec<Workload> {
        let partitions =
            topics.iter().take(WORKLOAD_PARTITIONS_MAX).filter_map(|topic| self.partition_of(topic));
        let mut rows = 0;
        let has_room = |workload: &Workload| {
            rows += 1 + workload.tasks.len();
            rows <= WORKLOAD_ROWS_MAX
        };
        partitions.flat_map(Partition::workloads).take_while(has_room).collect()
    }

    fn divided_groups(&self, after: u32) -> JobView {
        let mut groups = Vec::new();
        let mut may_borrow = false;
        for (number, partition) in self.partitions.range(Bound::Excluded(&after)) {
            may_borrow |= partition.present().any(|(_, group)| group.may_borrow());
            let divided = partition.present().filter(|(_, group)| group.is_divided());
            groups.extend(divided.map(|(_, group)| (partition.name.clone(), group.head.name.clone())));
            if groups.len() >= DIVIDED_ROWS_MAX {
                return JobView::Divided { groups, may_borrow, next: Some(*number) };
            }
        }
        JobView::Divided { groups, may_borrow, next: None }
    }

    fn cancel_places(
        &mut self,
        topic: &str,
        places: &[EventPlace],
        moment: Moment,
    ) -> Result<JobAnswer, EventsError> {
        check_range("events", u64_of(places.len()), 0, BATCH_MAX)?;
        let (partition, agenda) = self.partition(topic)?;
        let cancelled =
            places.iter().filter_map(|place| partition.cancel_at(*place, moment.now, agenda)).collect();
        partition.grant(None, moment, agenda);
        Ok(JobAnswer::Cancelled(cancelled))
    }

    /// Returns the first partition after this number that has notices.
    pub(in crate::events) fn partition_with_notices(&self, after: u32) -> Option<&Partition> {
        let mut later = self.partitions.range(Bound::Excluded(&after)).map(|(_, partition)| partition);
        later.find(|partition| partition.closes.is_none() && !partition.jobs.notices.is_empty())
    }

    /// Leaves out the acknowledgements that a commit would not apply, as after an expiry or a seek.
    fn staged_acks(&self, transaction: u64, after: Option<(u32, u32, u64)>) -> Vec<StagedAckRow> {
        let partitions =
            self.transactions.partitions(transaction).filter_map(|number| self.partitions.get(number));
        let rows = partitions.filter(|known| known.closes.is_none()).flat_map(|partition| {
            let acks = partition.log.acks.range(Bound::Included(&(transaction, 0, 0))).map(|(key, ())| *key);
            acks.take_while(move |key| key.0 == transaction).filter_map(move |(_, number, seq)| {
                let cursor = Some((partition.number, number, seq)).filter(|cursor| Some(*cursor) > after)?;
                let group =
                    partition.groups.get(&number).filter(|group| group.is_staged_by(transaction, seq))?;
                Some(StagedAckRow {
                    log: LogId { topic: partition.name.clone(), id: partition.id },
                    group: group.head.name.clone(),
                    offset: partition.backlog.get(seq)?.record.offset,
                    cursor,
                })
            })
        });
        rows.take(STAGED_ROWS_MAX).collect()
    }
}

fn out_of_range(BadOption { name, allowed }: BadOption) -> EventsError {
    EventsError::OutOfRange { what: name.to_string(), allowed: allowed.to_string() }
}

fn notice_page(partition: &Partition, notices: Vec<(u64, &Notice)>) -> NoticePage {
    let rows = notices.into_iter().map(|(number, notice)| {
        let failed = notice.failed_seq().and_then(|seq| partition.backlog.get(seq));
        (number, notice.clone(), failed.map(|ready| ready.record.stored))
    });
    let log = LogId { topic: partition.name.clone(), id: partition.id };
    NoticePage { log, partition_number: partition.number, rows: rows.collect() }
}

fn check_notice(WrittenNotice { target, message_id, kind, body }: &WrittenNotice) -> Result<(), EventsError> {
    check_name("a failure topic's name", target)?;
    check_name("a notice's type", kind)?;
    check_range("the bytes of a message id", u64_of(message_id.len()), 1, MESSAGE_ID_BYTES_MAX.into())?;
    check_range("the bytes of a notice", u64_of(body.len()), 0, NOTICE_BYTES_MAX)
}

fn check_report(report: &AttemptReport, settlement: &Settlement) -> Result<(), EventsError> {
    let Some(result) = &report.result else { return Ok(()) };
    if settlement.disposition != Disposition::Ack {
        return Err(EventsError::Malformed);
    }
    check_result(result)
}

fn check_result(result: &Blob) -> Result<(), EventsError> {
    check_range("the bytes of a result", u64_of(result.as_slice().len()), 0, u64_of(RESULT_BYTES_MAX))
}

const DIVIDED_ROWS_MAX: usize = 1000;
/// With the longest names, an answer stays below 4 MiB.
const WORKLOAD_ROWS_MAX: usize = 7000;
const STAGED_ROWS_MAX: usize = 4096;
/// It exceeds the longest texts of a notice, with every character escaped.
const NOTICE_BYTES_MAX: u64 = 16 << 10;

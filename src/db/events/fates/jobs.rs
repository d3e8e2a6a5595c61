//! The checks and the longer steps of the commands and queries about jobs.

use alloc::string::ToString;
use alloc::vec::Vec;
use core::ops::Bound;

use crate::events::api::answer::EventsAnswer;
use crate::events::api::error::EventsError;
use crate::events::api::job_values::{EventPlace, Notice, NoticePage, StagedAckRow, WrittenNotice};
use crate::events::api::jobs::{AttemptReport, BadOption, RESULT_BYTES_MAX};
use crate::events::api::log_values::LogId;
use crate::events::api::query_answer::EventsView;
use crate::events::api::tasks::{WORKLOAD_PARTITIONS_MAX, Workload};
use crate::events::api::values::{Disposition, MemberId, Settlement};
use crate::events::group::Moment;
use crate::events::job_state::Subject;
use crate::events::partition::Partition;
use crate::events::topic::MESSAGE_ID_BYTES_MAX;
use crate::events::{BATCH_MAX, EventsState, check_name, check_range};
use crate::model::PartitionName;
use chronon_core::types::{Blob, u64_of, usize_of};

impl EventsState {
    /// Checks the reports of some settlements, and returns their events. The settlements may remove those.
    pub(in crate::events) fn subjects_of(
        &mut self,
        topic: &PartitionName,
        settlements: &[Settlement],
        reports: &[AttemptReport],
    ) -> Result<Vec<Option<Subject>>, EventsError> {
        if reports.is_empty() {
            return Ok(Vec::new());
        }
        check_range("reports", u64_of(reports.len()), 0, u64_of(settlements.len()))?;
        let (partition, _) = self.partition(topic)?;
        let subject = |report: &AttemptReport| {
            let settlement =
                settlements.get(usize_of(u64::from(report.index))).ok_or(EventsError::Malformed)?;
            check_report(report, settlement)?;
            let ready = partition.backlog.get_in_memory(settlement.seq);
            Ok(ready.map(|ready| partition.subject(settlement.seq, ready.record.offset)))
        };
        reports.iter().map(subject).collect()
    }

    pub(in crate::events) fn workloads(&self, topics: &[PartitionName]) -> Vec<Workload> {
        let partitions =
            topics.iter().take(WORKLOAD_PARTITIONS_MAX).filter_map(|topic| self.partition_of(topic));
        let mut rows = 0;
        let has_room = |workload: &Workload| {
            rows += 1 + workload.tasks.len();
            rows <= WORKLOAD_ROWS_MAX
        };
        partitions.flat_map(Partition::workloads).take_while(has_room).collect()
    }

    pub(in crate::events) fn divided_groups(&self, after: u32) -> EventsView {
        let mut groups = Vec::new();
        let mut may_borrow = false;
        for (number, partition) in self.partitions.range(Bound::Excluded(&after)) {
            may_borrow |= partition.present().any(|(_, group)| group.may_borrow());
            let divided = partition.present().filter(|(_, group)| group.is_divided());
            groups.extend(divided.map(|(_, group)| (partition.name.clone(), group.head.name.clone())));
            if groups.len() >= DIVIDED_ROWS_MAX {
                return EventsView::Divided { groups, may_borrow, next: Some(*number) };
            }
        }
        EventsView::Divided { groups, may_borrow, next: None }
    }

    pub(in crate::events) fn cancel_places(
        &mut self,
        topic: &PartitionName,
        places: &[EventPlace],
        moment: Moment,
    ) -> Result<EventsAnswer, EventsError> {
        check_range("events", u64_of(places.len()), 0, BATCH_MAX)?;
        let (partition, agenda) = self.partition(topic)?;
        let cancelled =
            places.iter().filter_map(|place| partition.cancel_at(*place, moment.now, agenda)).collect();
        partition.grant(None, moment, agenda);
        Ok(EventsAnswer::CancelledUnfinished(cancelled))
    }

    /// Returns the first partition after this number that has notices.
    pub(in crate::events) fn partition_with_notices(&self, after: u32) -> Option<&Partition> {
        let mut later = self.partitions.range(Bound::Excluded(&after)).map(|(_, partition)| partition);
        later.find(|partition| partition.closes.is_none() && !partition.jobs.notices.is_empty())
    }

    /// Leaves out the acknowledgements that a commit would not apply, as after an expiry or a seek.
    pub(in crate::events) fn staged_acks(
        &self,
        transaction: u64,
        after: Option<(u32, u32, u64)>,
    ) -> Vec<StagedAckRow> {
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

impl Partition {
    pub(in crate::events) fn name_worker(
        &mut self,
        group: u32,
        member: MemberId,
        name: Option<&str>,
        moment: Moment,
    ) {
        if let Some(name) = name {
            self.groups
                .get_mut(&group)
                .expect("the member has just joined it")
                .name_worker(member, name, moment);
        }
    }
}

pub(in crate::events) fn out_of_range(BadOption { name, allowed }: BadOption) -> EventsError {
    EventsError::OutOfRange { what: name.to_string(), allowed: allowed.to_string() }
}

pub(in crate::events) fn notice_page(partition: &Partition, notices: Vec<(u64, &Notice)>) -> NoticePage {
    let rows = notices.into_iter().map(|(number, notice)| {
        let failed = notice.failed_seq().and_then(|seq| partition.backlog.get(seq));
        (number, notice.clone(), failed.map(|ready| ready.record.stored))
    });
    let log = LogId { topic: partition.name.clone(), id: partition.id };
    NoticePage { log, partition_number: partition.number, rows: rows.collect() }
}

pub(in crate::events) fn check_notice(
    WrittenNotice { target, message_id, kind, body }: &WrittenNotice,
) -> Result<(), EventsError> {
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

pub(in crate::events) fn check_result(result: &Blob) -> Result<(), EventsError> {
    check_range("the bytes of a result", u64_of(result.as_slice().len()), 0, u64_of(RESULT_BYTES_MAX))
}

const DIVIDED_ROWS_MAX: usize = 1000;
/// With the longest names, an answer stays below 4 MiB.
const WORKLOAD_ROWS_MAX: usize = 7000;
const STAGED_ROWS_MAX: usize = 4096;
/// It exceeds the longest texts of a notice, with every character escaped.
const NOTICE_BYTES_MAX: u64 = 16 << 10;

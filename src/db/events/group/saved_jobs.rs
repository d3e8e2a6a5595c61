//! The snapshot rows of a consumer group's lanes, limits and workers. A group that uses none of them has none.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec;

use super::flows::{Block, Place, Streaks};
use super::jobs::Running;
use super::limits::loans::Loan;
use super::limits::portions::Division;
use super::limits::tasks::named_limits;
use super::limits::{Allowance, OutdatedPaces, Pace};
use super::steps::Reached;
use super::stopping::Stopping;
use super::{Group, GroupKey};
use crate::events::agenda::Agenda;
use crate::events::api::jobs::PRIORITY_LOWEST;
use crate::events::api::tasks::TaskRuns;
use crate::events::api::values::MemberId;
use crate::events::job_state::{Lane, Rows, rows_after};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::TimeReset;

/// The key of a row: its section, and its key there. Rows are written in this order.
pub(in crate::events) type JobsKey = (Section, u64);

#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum Section {
    Head,
    Place,
    Running,
    Pace,
    LostLeases,
    Turn(u8),
    Stopping,
    Step,
    TaskRuns,
    Blocked(u8),
    Loan,
    Declared,
    Review,
}

#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum JobsRow {
    Head(JobsHead),
    Place(u64, Place),
    Running(u64, Running),
    Pace(u64, Pace),
    LostLeases(u64, u32),
    Turn(u64, Lane),
    Stopping(u64, Stopping),
    /// `Head`, with a division.
    DividedHead(JobsHead, Division),
    Step(u64, Reached),
    TaskRuns(u64, TaskRuns),
    Blocked(Lane, Block),
    Loan(u64, Loan),
    Declared(u64, Lane),
    Review(u64),
}

#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct JobsHead {
    allowance: Option<Box<Allowance>>,
    pace: Option<Pace>,
    streaks: Streaks,
    workers: BTreeMap<MemberId, String>,
    outdated_paces: Option<OutdatedPaces>,
    paced_as: Option<u32>,
}

impl JobsRow {
    pub(super) fn reset_time(&mut self, reset: TimeReset) {
        match self {
            Self::Head(head) | Self::DividedHead(head, _) => {
                head.pace.iter_mut().for_each(|pace| reset.shift(&mut pace.until))
            }
            Self::Pace(_, pace) => reset.shift(&mut pace.until),
            Self::Running(_, running) => {
                running.started.iter_mut().for_each(|started| reset.shift(started));
                running.deadline.iter_mut().for_each(|deadline| reset.shift(deadline));
            }
            Self::Stopping(_, stopping) => reset.shift(&mut stopping.until),
            Self::Place(..)
            | Self::LostLeases(..)
            | Self::Turn(..)
            | Self::Step(..)
            | Self::TaskRuns(..)
            | Self::Blocked(..)
            | Self::Loan(..)
            | Self::Declared(..)
            | Self::Review(_) => {}
        }
    }

    pub(super) fn key(&self) -> JobsKey {
        match self {
            Self::Head(_) | Self::DividedHead(..) => (Section::Head, 0),
            Self::Place(seq, _) => (Section::Place, *seq),
            Self::Running(seq, _) => (Section::Running, *seq),
            Self::Pace(flow, _) => (Section::Pace, *flow),
            Self::LostLeases(seq, _) => (Section::LostLeases, *seq),
            Self::Turn(ticket, lane) => (Section::Turn(lane.level), *ticket),
            Self::Stopping(seq, _) => (Section::Stopping, *seq),
            Self::Step(seq, _) => (Section::Step, *seq),
            Self::TaskRuns(task, _) => (Section::TaskRuns, *task),
            Self::Blocked(lane, _) => (Section::Blocked(lane.level), lane.flow),
            Self::Loan(hash, _) => (Section::Loan, *hash),
            Self::Declared(task, _) => (Section::Declared, *task),
            Self::Review(_) => (Section::Review, 0),
        }
    }
}

impl Group {
    /// Returns the rows after `after`.
    pub(super) fn saved_jobs(&self, after: Option<JobsKey>) -> impl Iterator<Item = JobsRow> {
        let jobs = &self.jobs;
        assert!(jobs.news.is_empty(), "the partition takes a group's news within each command");
        let head = after.is_none().then(|| JobsHead {
            allowance: jobs.allowance.clone(),
            pace: jobs.pace,
            streaks: jobs.flows.streaks,
            workers: jobs.workers.clone(),
            outdated_paces: jobs.outdated_paces,
            paced_as: jobs.paced_as,
        });
        let mut sections: vec::Vec<Rows<'_, Section, JobsRow>> = vec![
            rows_after(&jobs.flows.places, Section::Place, after, JobsRow::Place),
            rows_after(&jobs.running, Section::Running, after, JobsRow::Running),
            rows_after(&jobs.flow_paces, Section::Pace, after, JobsRow::Pace),
            rows_after(&jobs.lost_leases, Section::LostLeases, after, JobsRow::LostLeases),
        ];
        for (level, turns) in (0..PRIORITY_LOWEST).zip(&jobs.flows.turns) {
            let row = move |ticket, flow| JobsRow::Turn(ticket, Lane { flow, level });
            sections.push(rows_after(turns, Section::Turn(level), after, row));
        }
        sections.push(rows_after(&jobs.stopping, Section::Stopping, after, JobsRow::Stopping));
        sections.push(rows_after(&jobs.steps.by_seq, Section::Step, after, JobsRow::Step));
        sections.push(rows_after(&jobs.task_runs, Section::TaskRuns, after, JobsRow::TaskRuns));
        for (level, blocked) in (0..PRIORITY_LOWEST).zip(&jobs.flows.blocked) {
            let row = move |flow, block| JobsRow::Blocked(Lane { flow, level }, block);
            sections.push(rows_after(blocked, Section::Blocked(level), after, row));
        }
        sections.push(rows_after(&jobs.loans, Section::Loan, after, JobsRow::Loan));
        sections.push(rows_after(&jobs.declared, Section::Declared, after, JobsRow::Declared));
        let head = head.filter(|head| *head != JobsHead::default()).map(|head| match jobs.division {
            Some(division) => JobsRow::DividedHead(head, division),
            None => JobsRow::Head(head),
        });
        let review = jobs.reviews_from.map(JobsRow::Review).filter(|row| after < Some(row.key()));
        head.into_iter().chain(sections.into_iter().flatten().map(|(_, row)| row)).chain(review)
    }

    pub(super) fn restore_jobs(&mut self, place: GroupKey, row: JobsRow, agenda: &mut Agenda) {
        match row {
            JobsRow::Head(JobsHead { allowance, pace, streaks, workers, outdated_paces, paced_as }) => {
                self.jobs.outdated_paces = outdated_paces;
                self.jobs.paced_as = paced_as;
                self.jobs.allowance = allowance;
                self.jobs.named = self.limits().map(named_limits).unwrap_or_default();
                self.jobs.flows.streaks = streaks;
                self.jobs.workers = workers;
                pace.into_iter().for_each(|pace| self.put_pace(place, None, pace, agenda));
            }
            JobsRow::DividedHead(head, division) => {
                self.jobs.division = Some(division);
                self.restore_jobs(place, JobsRow::Head(head), agenda);
            }
            JobsRow::Place(seq, waiting) => self.jobs.flows.insert(seq, waiting),
            JobsRow::Running(seq, running) => self.jobs.insert_running(seq, running),
            JobsRow::Pace(flow, pace) => self.put_pace(place, Some(flow), pace, agenda),
            JobsRow::LostLeases(seq, count) => _ = self.jobs.lost_leases.insert(seq, count),
            JobsRow::Turn(ticket, lane) => self.jobs.flows.restore_turn(lane, ticket),
            JobsRow::Stopping(seq, stopping) => self.restore_stopping(place, seq, stopping, agenda),
            JobsRow::Step(seq, reached) => self.jobs.steps.insert(seq, reached),
            JobsRow::TaskRuns(task, runs) => _ = self.jobs.task_runs.insert(task, runs),
            JobsRow::Blocked(lane, block) => self.jobs.flows.block(lane, block),
            JobsRow::Loan(hash, loan) => _ = self.jobs.loans.insert(hash, loan),
            JobsRow::Declared(task, lane) => _ = self.jobs.declared.insert(task, lane),
            JobsRow::Review(from) => self.jobs.reviews_from = Some(from),
        }
    }
}

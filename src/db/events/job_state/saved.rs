//! The snapshot rows of a partition's job state. A partition that uses none of it has none.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec;
use core::ops::Bound;

use super::job::Job;
use super::journal::{JournalHead, Part};
use super::notices::NoticeCounts;
use super::{JobHead, JobState};
use crate::events::api::job_values::Notice;
use crate::events::api::trail::{Cancellation, Redrive};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::types::TimeReset;

/// The key of a row: its section, and its key there. Rows are written in this order.
pub(in crate::events) type JobRowKey = (Section, u64);

#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum Section {
    Head,
    Pending,
    Ready,
    Singleton,
    Revoked,
    Attempt,
    AttemptPage,
    Result,
    ResultPage,
    Notice,
    EarlierSingletons,
    AttemptPageSeq,
    ResultPageSeq,
    AttemptedCancel,
    UnattemptedCancel,
    Redrive,
    Runs,
    TaskName,
}

#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum JobRow {
    Head(JobHead, NoticeCounts, Box<[JournalHead; 2]>),
    Pending(u64, Job),
    Ready(u64, Job),
    Singleton(u64, u64),
    Revoked(u64),
    Attempt(u64, Part),
    AttemptPage(u64, u64),
    Result(u64, Part),
    ResultPage(u64, u64),
    Notice(u64, Notice),
    EarlierSingletons(u64, vec::Vec<u64>),
    AttemptPageSeq(u64, u64),
    ResultPageSeq(u64, u64),
    AttemptedCancel(u64, Cancellation),
    UnattemptedCancel(u64, Cancellation),
    Redrive(u64, Redrive),
    Runs(u64, String),
    TaskName(u64, String),
}

/// Consecutive rows with their keys.
pub(in crate::events) type Rows<'a, S, R> = Box<dyn Iterator<Item = ((S, u64), R)> + 'a>;

impl JobState {
    /// Returns the rows after `after`.
    pub(in crate::events) fn saved(&self, after: Option<JobRowKey>) -> Rows<'_, Section, JobRow> {
        let head =
            JobRow::Head(self.head, self.notices.counts, Box::new([self.attempts.head, self.results.head]));
        let has_head = after.is_none()
            && head != JobRow::Head(JobHead::default(), NoticeCounts::default(), Box::default());
        let sections = vec![
            rows_after(&self.pending, Section::Pending, after, JobRow::Pending),
            rows_after(&self.ready, Section::Ready, after, JobRow::Ready),
            rows_after(&self.singletons, Section::Singleton, after, JobRow::Singleton),
            rows_after(&self.revoked, Section::Revoked, after, |seq, ()| JobRow::Revoked(seq)),
            rows_after(self.attempts.parts(), Section::Attempt, after, JobRow::Attempt),
            rows_after(&self.attempts.pages, Section::AttemptPage, after, JobRow::AttemptPage),
            rows_after(self.results.parts(), Section::Result, after, JobRow::Result),
            rows_after(&self.results.pages, Section::ResultPage, after, JobRow::ResultPage),
            rows_after(&self.notices.by_number, Section::Notice, after, JobRow::Notice),
            rows_after(
                &self.earlier_singletons,
                Section::EarlierSingletons,
                after,
                JobRow::EarlierSingletons,
            ),
            rows_after(&self.attempts.page_seqs, Section::AttemptPageSeq, after, JobRow::AttemptPageSeq),
            rows_after(&self.results.page_seqs, Section::ResultPageSeq, after, JobRow::ResultPageSeq),
            rows_after(&self.trails.attempted, Section::AttemptedCancel, after, JobRow::AttemptedCancel),
            rows_after(
                &self.trails.unattempted,
                Section::UnattemptedCancel,
                after,
                JobRow::UnattemptedCancel,
            ),
            rows_after(&self.trails.redrives, Section::Redrive, after, JobRow::Redrive),
            rows_after(&self.trails.runs, Section::Runs, after, JobRow::Runs),
            rows_after(&self.task_names, Section::TaskName, after, JobRow::TaskName),
        ];
        Box::new(
            has_head.then_some(((Section::Head, 0), head)).into_iter().chain(sections.into_iter().flatten()),
        )
    }

    pub(in crate::events) fn restore(&mut self, row: JobRow) {
        match row {
            JobRow::Head(head, counts, journals) => {
                [self.attempts.head, self.results.head] = *journals;
                self.head = head;
                self.notices.counts = counts;
            }
            JobRow::Pending(offset, job) => _ = self.pending.insert(offset, job),
            JobRow::Ready(seq, job) => _ = self.ready.insert(seq, job),
            JobRow::Singleton(key, seq) => _ = self.singletons.insert(key, seq),
            JobRow::Revoked(seq) => _ = self.revoked.insert(seq, ()),
            JobRow::Attempt(position, part) => self.attempts.admit(position, part),
            JobRow::AttemptPage(first, offset_max) => _ = self.attempts.pages.insert(first, offset_max),
            JobRow::Result(position, part) => self.results.admit(position, part),
            JobRow::ResultPage(first, offset_max) => _ = self.results.pages.insert(first, offset_max),
            JobRow::Notice(number, notice) => self.notices.restore(number, notice),
            JobRow::EarlierSingletons(key, seqs) => _ = self.earlier_singletons.insert(key, seqs),
            JobRow::AttemptPageSeq(first, seq_max) => _ = self.attempts.page_seqs.insert(first, seq_max),
            JobRow::ResultPageSeq(first, seq_max) => _ = self.results.page_seqs.insert(first, seq_max),
            JobRow::AttemptedCancel(number, cancel) => _ = self.trails.attempted.insert(number, cancel),
            JobRow::UnattemptedCancel(number, cancel) => _ = self.trails.unattempted.insert(number, cancel),
            JobRow::Redrive(number, redrive) => _ = self.trails.redrives.insert(number, redrive),
            JobRow::Runs(schedule, labels) => _ = self.trails.runs.insert(schedule, labels),
            JobRow::TaskName(hash, name) => _ = self.task_names.insert(hash, name),
        }
    }
}

impl JobRow {
    /// The times of attempts, notices, cancels and redrives are only shown, and stay as they were recorded.
    pub(in crate::events) fn reset_time(&mut self, reset: TimeReset) {
        if let Self::Pending(_, job) = self
            && let Some(mut since) = job.terms().debounced_since
        {
            reset.clamp(&mut since);
            job.set_debounced_since(since);
        }
    }
}

/// Returns the rows of a section that follow `after`.
pub(in crate::events) fn rows_after<'a, S: Copy + Ord + 'a, V: Clone, R>(
    map: &'a PersistentMap<u64, V>,
    section: S,
    after: Option<(S, u64)>,
    row: impl Fn(u64, V) -> R + 'a,
) -> Rows<'a, S, R> {
    let last = after.filter(|(begun, _)| *begun == section).map(|(_, key)| key);
    let is_due = after.is_none_or(|(begun, _)| begun <= section);
    let entries = is_due.then(|| map.range(last.as_ref().map_or(Bound::Unbounded, Bound::Excluded)));
    Box::new(
        entries.into_iter().flatten().map(move |(key, value)| ((section, *key), row(*key, value.clone()))),
    )
}

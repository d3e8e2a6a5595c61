//! The deliveries of a consumer group as jobs: their timeouts, retries, lost leases and workers.
//!
//! Invariant: an open delivery has a [`Running`] if its event has options, its group has limits, or its member
//! had a name at its grant. Other deliveries pay nothing for this file.
//!
//! A timeout caps the lease when that is granted or renewed, so the agenda needs no second timer for a delivery.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::num::NonZeroU64;

use super::flows::Flows;
use super::limits::loans::Loan;
use super::limits::portions::Division;
use super::limits::tasks::NamedLimits;
use super::limits::{Allowance, OutdatedPaces, Pace};
use super::steps::Steps;
use super::stopping::Stopping;
use super::{Group, GroupKey, Moment, Open};
use crate::events::agenda::Agenda;
use crate::events::api::job_values::AttemptDetail;
use crate::events::api::jobs::WORKER_BYTES_MAX;
use crate::events::api::tasks::TaskRuns;
use crate::events::api::values::MemberId;
use crate::events::job_state::{Job, Lane, Terms};
use crate::model::ENDPOINT_GROUP_PREFIX;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::types::{Hash, Nanos, Timestamp, u64_of};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Jobs {
    /// `None` until limits are set for the first time.
    pub allowance: Option<Box<Allowance>>,
    /// `None` in a topic's only partition, and before schema 4. The share of the allowance then holds.
    pub division: Option<Division>,
    /// By the hash of the flow or the task. Empty without a division.
    pub loans: PersistentMap<u64, Loan>,
    pub flows: Flows,
    /// By sequence number.
    pub running: PersistentMap<u64, Running>,
    /// By sequence number. Empty before schema 4.
    pub stopping: PersistentMap<u64, Stopping>,
    /// The number of each flow's entries in `running` and `stopping`.
    pub open_by_flow: PersistentMap<u64, u32>,
    /// The same for each task.
    pub open_by_task: PersistentMap<u64, u32>,
    /// Derived from the allowance.
    pub named: NamedLimits,
    /// The priority and the flow of each declared task, by its hash.
    pub declared: PersistentMap<u64, Lane>,
    /// Set by a change of `declared`. Calls from this sequence number on may wait in the wrong lane.
    pub reviews_from: Option<u64>,
    /// By the hash of the task.
    pub task_runs: PersistentMap<u64, TaskRuns>,
    pub steps: Steps,
    pub pace: Option<Pace>,
    /// Also those of the tasks that have a rate.
    pub flow_paces: PersistentMap<u64, Pace>,
    pub outdated_paces: Option<OutdatedPaces>,
    /// The number of the group from before a seek, which the alarms of all paces then have. It is lower than the group's
    /// own, so no new group gets it.
    pub paced_as: Option<u32>,
    /// The leases that each unfinished delivery has lost under a limit of those.
    pub lost_leases: PersistentMap<u64, u32>,
    /// The names of members.
    pub workers: BTreeMap<MemberId, String>,
    /// The partition takes these before its command ends, so no snapshot has any.
    pub news: Vec<JobNews>,
}

#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Running {
    pub job: Job,
    /// `None` if the delivery is older than its group's first limits.
    pub started: Option<Timestamp>,
    /// The time beyond which no renewal extends the attempt.
    pub deadline: Option<Timestamp>,
}

/// An outcome that the partition records, because it outlasts the group's state of the delivery.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::events) enum JobNews {
    Attempt { seq: u64, detail: AttemptDetail },
    DeadLetter { seq: u64, attempts: u32, why: String },
}

impl Jobs {
    pub(super) fn insert_running(&mut self, seq: u64, running: Running) {
        self.take_place(running.job.lane.flow, running.job.task);
        let replaced = self.running.insert(seq, running);
        assert!(replaced.is_none(), "event {seq} runs once at a time");
    }

    /// Counts a delivery for its flow and its task.
    pub(super) fn take_place(&mut self, flow: u64, task: Option<NonZeroU64>) {
        count_up(&mut self.open_by_flow, flow);
        if let Some(task) = task {
            count_up(&mut self.open_by_task, task.get());
        }
    }
}

fn count_up(counts: &mut PersistentMap<u64, u32>, key: u64) {
    counts.insert(key, counts.get(&key).map_or(1, |count| count + 1));
}

fn count_down(counts: &mut PersistentMap<u64, u32>, key: u64) {
    match counts.get_mut(&key).expect("a running delivery is counted") {
        1 => _ = counts.remove(&key),
        count => *count -= 1,
    }
}

impl Group {
    /// Names a member after its command, and times the deliveries that the command has granted.
    pub(in crate::events) fn name_worker(&mut self, member: MemberId, name: &str, moment: Moment) {
        let Some(known) = self.members.get(&member).filter(|_| !self.jobs.workers.contains_key(&member))
        else {
            return;
        };
        let name = name.get(..name.floor_char_boundary(WORKER_BYTES_MAX)).unwrap_or_default();
        self.jobs.workers.insert(member, name.into());
        for grant in known.open.iter().filter(|grant| grant.op == moment.op) {
            if !self.jobs.running.contains_key(&grant.seq) {
                self.jobs.insert_running(
                    grant.seq,
                    Running { job: Job::default(), started: Some(moment.now), deadline: None },
                );
            }
        }
    }

    /// Makes the open deliveries of events without options count for their flow.
    pub(super) fn track_open_deliveries(&mut self, moment: Moment) {
        for (seq, open) in self.open.from(0) {
            if !self.jobs.running.contains_key(&seq) {
                let started = (open.granted == moment.op).then_some(moment.now);
                self.jobs.insert_running(seq, Running { job: Job::default(), started, deadline: None });
            }
        }
    }

    /// Returns the members that have names, each with its number of open deliveries.
    pub(in crate::events) fn workers(&self) -> Vec<(String, u64)> {
        let open_count = |member| self.members.get(member).map_or(0, |known| u64_of(known.open.len()));
        self.jobs.workers.iter().map(|(member, name)| (name.clone(), open_count(member))).collect()
    }

    #[inline]
    pub(in crate::events) fn take_news(&mut self) -> Vec<JobNews> {
        core::mem::take(&mut self.jobs.news)
    }

    /// Describes the attempt of a member as if it ended now. Returns `None` unless the member has a name.
    #[inline]
    pub(in crate::events) fn detail_of(
        &self,
        seq: u64,
        member: MemberId,
        now: Timestamp,
    ) -> Option<AttemptDetail> {
        let worker = self.jobs.workers.get(&member)?.clone();
        let duration = self.jobs.running.get(&seq).and_then(|running| Some(now.since(running.started?)));
        Some(AttemptDetail { group: self.head.name.clone(), at: now, worker, duration, trace: String::new() })
    }

    /// Returns true if even the delivery of an event without options needs [`Self::begin_job`].
    #[inline]
    pub(super) fn tracks_jobs(&self) -> bool {
        self.jobs.allowance.is_some() || !self.jobs.workers.is_empty()
    }

    /// Counts a new delivery against the limits. Returns it with the deadline that its timeout leaves.
    pub(super) fn begin_job(
        &mut self,
        place: GroupKey,
        (seq, open): (u64, Open),
        job: Option<&Job>,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Open {
        if job.is_none() && self.jobs.allowance.is_none() && !self.jobs.workers.contains_key(&open.member) {
            return open;
        }
        let job = job.cloned().unwrap_or_default();
        let flow = job.lane.flow;
        let timeout = job.terms().timeout.or(self.limits().and_then(|limits| limits.timeout));
        let deadline = timeout.filter(|_| !self.is_endpoint()).map(|timeout| moment.after(timeout));
        self.charge(place, &job, moment, agenda);
        self.jobs.insert_running(seq, Running { job, started: Some(moment.now), deadline });
        if self.is_at_limit(flow) {
            self.park(flow);
        }
        Open { until: self.lease_end(seq, moment), ..open }
    }

    /// Reverses [`Self::begin_job`].
    #[inline]
    pub(super) fn end_job(&mut self, seq: u64) {
        if self.jobs.running.is_empty() {
            return;
        }
        if let Some(running) = self.jobs.running.remove(&seq) {
            self.leave_place(running.job.lane.flow, running.job.task);
        }
    }

    /// Reverses [`Jobs::take_place`].
    pub(super) fn leave_place(&mut self, flow: u64, task: Option<NonZeroU64>) {
        count_down(&mut self.jobs.open_by_flow, flow);
        if let Some(task) = task {
            count_down(&mut self.jobs.open_by_task, task.get());
        }
        if self.limits_flows() {
            self.follow_limits(flow);
        }
    }

    /// Returns the end of a lease that begins or is renewed now.
    pub(super) fn lease_end(&self, seq: u64, moment: Moment) -> Timestamp {
        let until = moment.after(self.head.options.ack_timeout);
        let Some(running) = self.jobs.running.get(&seq) else { return until };
        match (running.deadline, running.job.terms().timeout) {
            (Some(deadline), _) => until.min(deadline),
            // An endpoint's grants wait for their posts. So the broker times the post, and the lease must outlast it.
            (None, Some(timeout)) => Moment { now: until, ..moment }.after(timeout),
            (None, None) => until,
        }
    }

    pub(super) fn has_reached_timeout(&self, seq: u64, open: Open) -> bool {
        self.jobs
            .running
            .get(&seq)
            .and_then(|running| running.deadline)
            .is_some_and(|deadline| deadline <= open.until)
    }

    /// Records that the open attempt is about to fail because its lease has ended.
    pub(super) fn count_lost_lease(&mut self, seq: u64) {
        if self.limits().is_some_and(|limits| limits.lost_leases_max.is_some()) {
            self.jobs.lost_leases.insert(seq, self.lost_leases(seq).saturating_add(1));
        }
    }

    /// Records that the open attempt is about to fail. Returns the options of its event.
    pub(super) fn note_failure(&mut self, seq: u64, moment: Moment) -> Terms {
        self.count_run(seq, false, moment);
        let detail = self.open.get(&seq).and_then(|open| self.detail_of(seq, open.member, moment.now));
        self.jobs.news.extend(detail.map(|detail| JobNews::Attempt { seq, detail }));
        self.jobs.running.get(&seq).map(|running| running.job.terms()).unwrap_or_default()
    }

    pub(super) fn note_dead_letter(&mut self, seq: u64, attempts: u32, why: &str) {
        if self.limits().is_some_and(|limits| !limits.failure_topic.is_empty()) {
            self.jobs.news.push(JobNews::DeadLetter { seq, attempts, why: why.into() });
        }
    }

    /// Returns true if a delivery whose attempt has just failed gets no other.
    pub(super) fn is_exhausted(&self, seq: u64, attempt: u32, terms: Terms) -> bool {
        let of_group = self.head.options.attempts_max;
        // Only a forwarder knows whether its event may have arrived, so its group never gives up by itself.
        let most = terms.attempts_max.filter(|_| of_group > 0 || !self.is_endpoint()).unwrap_or(of_group);
        let lost = self.lost_leases(seq);
        let lost_max = self.limits().and_then(|limits| limits.lost_leases_max);
        (most > 0 && attempt.saturating_sub(lost) >= most) || lost_max.is_some_and(|lost_max| lost > lost_max)
    }

    /// Shortens a backoff by its jitter. Every replica computes the same.
    pub(super) fn jittered(&self, backoff: Nanos, seq: u64, terms: Terms, moment: Moment) -> Nanos {
        let Some(percent) = terms.jitter_percent.or(self.limits().and_then(|limits| limits.jitter_percent))
        else {
            return backoff;
        };
        let hash = Hash::of_pieces(&[&seq.to_le_bytes(), &moment.now.as_nanos().to_le_bytes()]);
        let spread = backoff.as_nanos() / 100 * u64::from(percent.min(100));
        Nanos::from_nanos(
            backoff.as_nanos()
                - u64::from_le_bytes(hash.as_bytes().as_chunks().0[0]) % spread.saturating_add(1),
        )
    }

    fn lost_leases(&self, seq: u64) -> u32 {
        self.jobs.lost_leases.get(&seq).copied().unwrap_or(0)
    }

    fn is_endpoint(&self) -> bool {
        self.head.name.starts_with(ENDPOINT_GROUP_PREFIX)
    }
}

//! Gives the calls of a task the priority and the flow that its workers have declared, if their publisher gave none.
//!
//! The group applies them when it sorts a call into its lane. After a change it reviews the calls that already wait, so
//! they also hold for calls that are older than the first worker. Grants go on during a review, because old and new
//! workers undo each other's declarations throughout a rolling deployment.

use alloc::borrow::Cow;
use core::ops::Bound;

use super::flows::Place;
use super::sorting::Sorting;
use super::{Group, GroupKey, Moment};
use crate::events::agenda::Agenda;
use crate::events::api::jobs::DeclaredTask;
use crate::events::job_state::{Job, JobState, task_hash};
use chronon_core::collections::PersistentMap;

impl Group {
    pub(in crate::events) fn declare(&mut self, tasks: &[DeclaredTask]) {
        let mut declared = PersistentMap::default();
        for task in tasks {
            declared.insert(task_hash(&task.name).get(), Job::of(&task.options()).lane);
        }
        if declared != self.jobs.declared && self.jobs.flows.len() > 0 {
            self.jobs.reviews_from = Some(self.first_unfinished());
        }
        self.jobs.declared = declared;
    }

    /// Returns the sequence number at which a review of the lanes goes on.
    #[inline]
    pub(in crate::events) fn reviews_from(&self) -> Option<u64> {
        self.jobs.reviews_from
    }

    /// Moves the next waiting calls into the lanes that they now belong in, and defers the rest of the review.
    ///
    /// `edge` is the partition's first event on disk from [`Self::reviews_from`] on.
    pub(in crate::events) fn review_lanes(
        &mut self,
        key: GroupKey,
        edge: Option<u64>,
        (jobs, sorting): (&JobState, Sorting),
        moment: Moment,
        agenda: &mut Agenda,
    ) {
        if self.head.is_paused {
            return;
        }
        let end = if self.jobs.flows.has_cold() { edge.filter(|edge| *edge < self.head.next) } else { None };
        for _ in 0..sorting.events_max() {
            let Some(from) = self.jobs.reviews_from else { break };
            let next = self.jobs.flows.places.range(Bound::Included(&from)).next();
            let Some((&seq, &place)) = next.filter(|(seq, _)| end.is_none_or(|end| **seq < end)) else {
                self.jobs.reviews_from = end;
                break;
            };
            self.jobs.reviews_from = Some(seq + 1);
            let job = self.with_declared(jobs.of(seq));
            let lane = self.lane_of(job.as_deref());
            if lane != place.lane {
                self.jobs.flows.remove(seq);
                self.enter_lane(seq, Place { lane, ..place }, job.as_deref());
            }
        }
        if self.jobs.reviews_from.is_some() {
            self.defer_work(key, moment, agenda);
        }
    }

    /// Returns the options that an event has in this group.
    #[inline]
    pub(super) fn with_declared<'a>(&self, job: Option<&'a Job>) -> Option<Cow<'a, Job>> {
        let job = job?;
        let Some(declared) = job.task.and_then(|task| self.jobs.declared.get(&task.get())) else {
            return Some(Cow::Borrowed(job));
        };
        let mut job = job.clone();
        if !job.has_priority {
            job.lane.level = declared.level;
        }
        if job.lane.flow == 0 {
            job.lane.flow = declared.flow;
        }
        Some(Cow::Owned(job))
    }

    /// Returns true if the group needs lanes even for events without a priority or a flow.
    #[inline]
    pub(super) fn has_own_lanes(&self) -> bool {
        self.limits_flows() || !self.jobs.declared.is_empty()
    }
}

//! The limits of single tasks and flows.
//!
//! The calls of a task with limits have lanes of their own, one for each flow and priority, so they hold up no other
//! task. Such a lane is *blocked* when its turn finds the task or the flow at a limit. A task with room unblocks its lanes
//! in the order in which they were blocked, so flows still take turns.

use alloc::vec::Vec;

use crate::events::agenda::Agenda;
use crate::events::api::jobs::{GroupLimits, Rate};
use crate::events::group::flows::{Block, Blocker, Place};
use crate::events::group::{Group, GroupKey};
use crate::events::job_state::{Job, Lane, flow_hash, task_hash};
use chronon_core::collections::PersistentMap;
use chronon_core::types::Op;

/// The limits of a group's flows and tasks, by the hashes of their names.
pub(in crate::events::group) type NamedLimits = PersistentMap<u64, OwnLimit>;

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(in crate::events::group) struct OwnLimit {
    pub concurrency: Option<u32>,
    pub rate: Option<Rate>,
    /// The limits of all flows do not apply to a task.
    pub is_task: bool,
}

pub(in crate::events::group) fn named_limits(limits: &GroupLimits) -> NamedLimits {
    let flows = limits.flows.iter().map(|limit| (flow_hash(&limit.name), limit, false));
    let tasks = limits.tasks.iter().map(|limit| (task_hash(&limit.name).get(), limit, true));
    let mut named = NamedLimits::default();
    for (hash, limit, is_task) in flows.chain(tasks) {
        named.insert(hash, OwnLimit { concurrency: limit.concurrency, rate: limit.rate, is_task });
    }
    named
}

impl Group {
    /// Applies the limits by name, after a change of the group's limits.
    pub(in crate::events::group) fn follow_named_limits(&mut self, place: GroupKey, agenda: &mut Agenda) {
        let named = self.limits().map(named_limits).unwrap_or_default();
        let before = core::mem::replace(&mut self.jobs.named, named);
        let hashes: Vec<u64> = before.iter().chain(self.jobs.named.iter()).map(|(hash, _)| *hash).collect();
        for hash in hashes {
            let rate_in = |named: &NamedLimits| named.get(&hash).and_then(|limit| limit.rate);
            if rate_in(&before) != rate_in(&self.jobs.named) {
                self.drop_pace(place, Some(hash), agenda);
            }
            self.follow_limits(hash);
        }
    }

    /// Returns the task of an event, if that has limits.
    #[inline]
    pub(in crate::events::group) fn limited_task(&self, job: &Job) -> Option<u64> {
        job.task.map(u64::from).filter(|task| self.jobs.named.contains_key(task))
    }

    pub(in crate::events::group) fn lane_of(&self, job: Option<&Job>) -> Lane {
        let Some(job) = job else { return Lane::default() };
        // The complement keeps the lane of a task without a flow apart from the task itself.
        self.limited_task(job).map_or(job.lane, |task| Lane { flow: job.lane.flow ^ !task, ..job.lane })
    }

    /// Returns true if a limit holds back the call of a task with limits, and puts the call back into its lane.
    pub(in crate::events::group) fn waits_for_task(
        &mut self,
        seq: u64,
        place: Place,
        job: &Job,
        task: u64,
        op: Op,
    ) -> bool {
        let blocker = if self.is_task_at_limit(task) {
            Blocker::Task(task)
        } else if self.is_at_limit(job.lane.flow) {
            Blocker::Flow(job.lane.flow)
        } else {
            return false;
        };
        self.jobs.flows.insert(seq, place);
        self.jobs.flows.block(place.lane, Block { blocker, since: op });
        let (Blocker::Flow(hash) | Blocker::Task(hash)) = blocker;
        self.ask_for_loan(hash, Some(place.lane));
        true
    }

    /// Gives each task with room a turn in each priority.
    #[inline]
    pub(in crate::events::group) fn unblock_tasks(&mut self) {
        let mut last = None;
        while let Some(task) = self.jobs.flows.blocking_task_after(last) {
            if self.is_task_at_limit(task) {
                self.ask_for_loan(task, None);
            } else {
                self.jobs.flows.unblock_first(task);
            }
            last = Some(task);
        }
    }

    fn is_task_at_limit(&self, task: u64) -> bool {
        self.jobs.named.contains_key(&task) && self.is_at_limit(task)
    }
}

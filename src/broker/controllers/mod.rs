//! Controllers: the broker's background work.
//!
//! Each controller compares a desired state with the observed one, and sends the next command that
//! closes the gap. None keeps durable state, so a new primary continues where a crashed one stopped.

mod balancer;
mod cleaner;
mod compaction;
mod coordinator;
mod kafka_offsets;
mod limits;
mod notices;
mod placement;
mod repair;
mod schema;
mod topic;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::GroupId;

use crate::api::Refused;
use crate::logs;
use crate::scheduler::{Outcome, Owner, Waiter};
use crate::schedules::planner;
use crate::shared::Shared;
use crate::task::{TaskId, Tasks};

/// The controllers that are single tasks. The poster of webhooks is a state machine of its own.
#[derive(Clone)]
pub(crate) struct Controllers {
    tasks: Tasks<Result<(), Refused>>,
    /// The tasks for each events group that the local node holds.
    of_groups: SortedMap<GroupId, Vec<TaskId>>,
    /// The version of the placement map that `of_groups` follows.
    version: Option<u64>,
}

impl Controllers {
    pub(crate) fn start(shared: &mut Shared) -> Self {
        let mut tasks = Tasks::new(Owner::Controllers);
        tasks.spawn(shared, topic::follow_catalog, |ended| ended);
        tasks.spawn(shared, topic::finish_changes, |ended| ended);
        tasks.spawn(shared, topic::survey, |ended| ended);
        tasks.spawn(shared, schema::upgrade_catalog, |ended| ended);
        tasks.spawn(shared, balancer::run, |ended| ended);
        tasks.spawn(shared, planner::finish_changes, |ended| ended);
        for task in [placement::follow, placement::report, placement::control] {
            tasks.spawn(shared, task, |ended| ended);
        }
        for task in [
            coordinator::resolve,
            coordinator::advertise,
            coordinator::record_heartbeats,
            kafka_offsets::run,
            logs::read_ahead,
            compaction::history::probe,
        ] {
            tasks.spawn(shared, task, |ended| ended);
        }
        let mut controllers = Self { tasks, of_groups: SortedMap::new(), version: None };
        controllers.follow_groups(shared);
        controllers
    }

    pub(crate) fn stop(&mut self, shared: &mut Shared) {
        self.tasks.cancel_all(shared);
    }

    /// Starts the controllers of the groups that the node has taken up, and stops those of the others.
    pub(crate) fn follow_groups(&mut self, shared: &mut Shared) {
        if self.version.replace(shared.placed.map.version) == self.version {
            return;
        }
        let groups = shared.local_event_groups();
        let ended = self.of_groups.remove_where(|group, _| !groups.contains(group));
        ended.flat_map(|(_, tasks)| tasks).for_each(|task| self.tasks.cancel(shared, task));
        for &group in groups.iter() {
            let all = [
                schema::upgrade_group,
                topic::reconcile_partitions,
                planner::run,
                compaction::run,
                compaction::history::run,
                cleaner::run,
                repair::run,
                notices::run,
                limits::run,
            ];
            self.of_groups.entry(group).or_insert_with(|| {
                all.map(|run| self.tasks.spawn(shared, move |cx| run(cx, group), |ended| ended)).into()
            });
        }
    }

    pub(crate) fn resume(&mut self, shared: &mut Shared, waiter: Waiter, outcome: Outcome) {
        if let Some(Err(error)) = self.tasks.resume(shared, waiter, outcome) {
            panic!("a controller must retry every failure, but one ended with: {error}");
        }
    }
}

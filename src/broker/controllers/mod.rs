//! Controllers: the broker's background work.
//!
//! Each controller compares a desired state with the observed one, and sends the next command that
//! closes the gap. None keeps durable state, so a new primary continues where a crashed one stopped.

mod balancer;
mod compaction;
mod endpoint;
mod recurring;
mod topic;

use std::sync::Arc;

use crate::api::Refused;
use crate::scheduler::{Outcome, Owner, Waiter};
use crate::shared::Shared;
use crate::task::Tasks;
pub(crate) use endpoint::Endpoints;
pub(crate) use recurring::{extend as extend_plan, occurrence};

/// The controllers that are single tasks. [`Endpoints`] is a state machine of its own.
#[derive(Clone)]
pub(crate) struct Controllers(Tasks<Result<(), Refused>>);

impl Controllers {
    pub(crate) fn start(shared: &mut Shared) -> Self {
        let mut tasks = Tasks::new(Owner::Controllers);
        tasks.spawn(shared, topic::follow_catalog, |ended| ended);
        tasks.spawn(shared, topic::finish_deletions, |ended| ended);
        tasks.spawn(shared, topic::survey, |ended| ended);
        tasks.spawn(shared, balancer::run, |ended| ended);
        for group in Arc::clone(&shared.placement.groups).iter().copied() {
            tasks.spawn(shared, move |cx| topic::activate_schema(cx, group), |ended| ended);
            tasks.spawn(shared, move |cx| topic::reconcile_partitions(cx, group), |ended| ended);
            tasks.spawn(shared, move |cx| recurring::run(cx, group), |ended| ended);
            tasks.spawn(shared, move |cx| compaction::run(cx, group), |ended| ended);
        }
        Self(tasks)
    }

    pub(crate) fn resume(&mut self, shared: &mut Shared, waiter: Waiter, outcome: Outcome) {
        if let Some(Err(error)) = self.0.resume(shared, waiter, outcome) {
            panic!("a controller must retry every failure, but one ended with: {error}");
        }
    }
}

//! Gives the calls of a task the priority and the flow that its workers have declared, if their publisher gave none.
//!
//! The group applies them when it reaches a call, so they also hold for calls that are older than the first worker. A call
//! that already waits in a lane keeps its turn there.

use alloc::borrow::Cow;

use super::Group;
use crate::collections::PersistentMap;
use crate::events::api::jobs::DeclaredTask;
use crate::events::job_state::{Job, task_hash};

impl Group {
    pub(in crate::events) fn declare(&mut self, tasks: &[DeclaredTask]) {
        self.jobs.declared = PersistentMap::default();
        for task in tasks {
            self.jobs.declared.insert(task_hash(&task.name).get(), Job::of(&task.options()).lane);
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

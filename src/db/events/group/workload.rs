//! Counts the runs of a consumer group's tasks, and finds its oldest waiting event.

use super::{Group, Moment};
use crate::events::api::tasks::{COUNTED_TASKS_MAX, TaskRuns};

impl Group {
    /// Counts the open attempt, which is about to end.
    #[inline]
    pub(super) fn count_run(&mut self, seq: u64, has_succeeded: bool, moment: Moment) {
        let Some(running) = self.jobs.running.get(&seq) else { return };
        let Some((task, started)) = running.job.task.zip(running.started) else { return };
        let run = TaskRuns::one(has_succeeded, moment.now.since(started));
        if let Some(runs) = self.jobs.task_runs.get_mut(&task.get()) {
            runs.add(&run);
        } else if self.jobs.task_runs.len() < COUNTED_TASKS_MAX {
            self.jobs.task_runs.insert(task.get(), run);
        }
    }

    /// Returns the runs by the hash of their task.
    pub(in crate::events) fn task_runs(&self) -> impl Iterator<Item = (u64, TaskRuns)> {
        self.jobs.task_runs.iter().map(|(task, runs)| (*task, *runs))
    }

    /// Returns the oldest event below `end` that waits for a consumer or a limit. Lanes on disk are not sorted by age, so
    /// the oldest unfinished event stands for them.
    pub(in crate::events) fn oldest_waiting(&self, end: u64) -> Option<u64> {
        let flows = &self.jobs.flows;
        let candidates = [
            (self.head.next < end).then_some(self.head.next),
            self.again.first().map(|(seq, _)| *seq),
            self.cold.again.first().map(|entry| entry.seq),
            self.repeats.queue().first().map(|((_, seq), _)| *seq),
            flows.places.first().map(|(seq, _)| *seq),
            flows.has_cold().then_some(self.head.floor),
        ];
        candidates.into_iter().flatten().min()
    }
}

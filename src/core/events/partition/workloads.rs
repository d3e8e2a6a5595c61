//! Describes the work of a partition's consumer groups.

use alloc::vec::Vec;

use super::Partition;
use crate::events::api::tasks::Workload;

impl Partition {
    /// Returns the consumer groups that have a waiting event, or have run a task.
    pub(in crate::events) fn workloads(&self) -> impl Iterator<Item = Workload> {
        self.present().filter_map(|(_, group)| {
            let oldest = group.oldest_waiting(self.stable_end()).and_then(|seq| self.backlog.get(seq));
            let named = |(task, runs)| Some((self.jobs.task_names.get(&task)?.clone(), runs));
            let tasks: Vec<_> = group.task_runs().filter_map(named).collect();
            (oldest.is_some() || !tasks.is_empty()).then(|| Workload {
                partition: self.name.clone(),
                group: group.head.name.clone(),
                waiting_since: oldest.map(|ready| ready.at),
                tasks,
            })
        })
    }

    /// Returns the events that [`Self::workloads`] reads.
    pub(in crate::events) fn oldest_waiting(&self) -> impl Iterator<Item = u64> {
        self.present().filter_map(|(_, group)| group.oldest_waiting(self.stable_end()))
    }
}

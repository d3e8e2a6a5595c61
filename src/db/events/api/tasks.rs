//! Events as calls of tasks: their steps, and the counts of their runs.

use alloc::string::String;
use alloc::vec::Vec;

use crate::model::PartitionName;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Nanos, Timestamp};

/// The place of an event in a fan-out or a chain, which consists of the steps that have one ordering key.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Step {
    /// It waits for nothing.
    Part,
    /// A consumer group gets it only when it has finished with all earlier steps of the key.
    Final,
}

/// The attempts at the calls of one task that have ended in a consumer group.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct TaskRuns {
    /// The acknowledged attempts.
    pub succeeded: u64,
    /// The attempts that have failed or were lost.
    pub failed: u64,
    /// The sum of their times from grant to end, in microseconds.
    pub total_us: u64,
    /// For each of [`RUN_TIME_BOUNDS`], the attempts that took at most that long.
    pub within_bounds: [u64; RUN_TIME_BOUNDS.len()],
}

/// The work of one consumer group in one partition.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Workload {
    /// The partition's name.
    pub partition: PartitionName,
    /// The consumer group.
    pub group: String,
    /// The time at which the oldest event fell due that waits for a consumer or a limit.
    pub waiting_since: Option<Timestamp>,
    /// Each task that has run.
    pub tasks: Vec<(String, TaskRuns)>,
}

impl Step {
    /// Returns the word that users see.
    pub fn word(self) -> &'static str {
        match self {
            Self::Part => "part",
            Self::Final => "final",
        }
    }
}

impl TaskRuns {
    /// Returns the runs of one attempt.
    pub(in crate::events) fn one(has_succeeded: bool, time: Nanos) -> Self {
        Self {
            succeeded: has_succeeded.into(),
            failed: (!has_succeeded).into(),
            total_us: time.as_nanos() / 1000,
            within_bounds: RUN_TIME_BOUNDS.map(|bound| (time <= bound).into()),
        }
    }

    /// Adds other runs of the same task.
    pub fn add(&mut self, other: &Self) {
        self.succeeded += other.succeeded;
        self.failed += other.failed;
        self.total_us = self.total_us.saturating_add(other.total_us);
        for (count, other_count) in self.within_bounds.iter_mut().zip(other.within_bounds) {
            *count += other_count;
        }
    }
}

/// The meta key whose value names the task of an event.
pub const TASK_KEY: &str = "task";
/// The bounds by which run times are counted.
pub const RUN_TIME_BOUNDS: [Nanos; 8] = [
    Nanos::from_millis(10),
    Nanos::from_millis(100),
    Nanos::from_secs(1),
    Nanos::from_secs(5),
    Nanos::from_secs(30),
    Nanos::from_secs(120),
    Nanos::from_secs(600),
    Nanos::from_secs(3600),
];
/// The tasks of a partition whose runs are counted. Later names have their limits, but no counts.
pub const COUNTED_TASKS_MAX: usize = 256;
/// The partitions in one query for workloads.
pub const WORKLOAD_PARTITIONS_MAX: usize = 256;

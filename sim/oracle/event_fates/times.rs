//! The point in a partition's log at which the model makes a check.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Op;

use crate::oracle::time_step::StepBack;

/// A partition's current time and progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    pub now: u64,
    pub op: Op,
    /// Time up to which all timers have fired.
    pub woken: u64,
    /// Time of the previous audit.
    pub audited: u64,
}

/// The time of each op.
#[derive(Clone, Debug, Default)]
pub(super) struct OpTimes {
    times: SortedMap<Op, u64>,
    /// Each step back of the time, with the last op before it.
    steps_back: Vec<(Op, StepBack)>,
}

impl OpTimes {
    pub(super) fn insert(&mut self, op: Op, now: u64) {
        self.times.insert(op, now);
    }

    pub(super) fn step_back(&mut self, last: Op, step: StepBack) {
        self.steps_back.push((last, step));
    }

    /// Returns the timestamp of an entry.
    pub(super) fn get(&self, op: Op) -> u64 {
        self.times.get(&op).copied().unwrap_or_default()
    }

    /// Returns the time from which a span that began with an entry counts now.
    pub(super) fn shifted(&self, op: Op) -> u64 {
        let mut time = self.get(op);
        self.steps_back.iter().filter(|(last, _)| *last >= op).for_each(|(_, step)| step.shift(&mut time));
        time
    }
}

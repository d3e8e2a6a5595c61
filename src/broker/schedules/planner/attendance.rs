//! Tells an outage from a backlog of planning.
//!
//! An occurrence is missed if the cluster could not act within its grace period. One that only waited
//! for its turn behind other schedules is not. The planner therefore remembers the log times of its
//! recent rounds, and judges each occurrence by the first round after its due time.

use std::collections::VecDeque;

/// The times of the planner's rounds since its last long break, in ascending milliseconds.
#[derive(Clone, Debug, Default)]
pub(super) struct Attendance(VecDeque<i64>);

impl Attendance {
    /// Records a round. After a break of more than `break_ms`, the earlier rounds excuse nothing.
    pub(super) fn note(&mut self, now_ms: i64, break_ms: i64) {
        let rounds = &mut self.0;
        if rounds.back().is_some_and(|last| !(0..=break_ms).contains(&(now_ms - last))) {
            rounds.clear();
        }
        if rounds.iter().nth_back(1).is_some_and(|earlier| now_ms - earlier < RESOLUTION_MS) {
            rounds.pop_back();
        }
        if rounds.len() == ROUNDS_MAX {
            rounds.pop_front();
        }
        rounds.push_back(now_ms);
    }

    /// Returns the time of the current round.
    pub(super) fn now_ms(&self) -> i64 {
        *self.0.back().expect("a round notes its time before it plans")
    }

    /// Returns the time of the first round from `at_ms` on, or else of the current one.
    pub(super) fn first_from(&self, at_ms: i64) -> i64 {
        let index = self.0.partition_point(|round_ms| *round_ms < at_ms);
        self.0.get(index).copied().unwrap_or_else(|| self.now_ms())
    }
}

/// A quarter of the shortest grace period.
const RESOLUTION_MS: i64 = 250;
/// At that resolution, these cover a backlog of at least eight minutes.
const ROUNDS_MAX: usize = 4096;

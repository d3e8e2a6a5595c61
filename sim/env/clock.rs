//! The testbed's clocks, with readings in the core's types.

use chronon_core::types::{Monotonic, Now, Wall};
use chronon_testbed::env::clock::{Clock, Reading};

use crate::time::WorldTime;

/// The clocks of one node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SimClock(Clock);

impl SimClock {
    /// Creates clocks that gain `drift_ppm` microseconds per second. The wall clock is off by
    /// `wall_offset_ns`, and the monotonic clock starts at `monotonic_origin`.
    pub fn new(drift_ppm: i32, monotonic_origin: u64, wall_offset_ns: i64) -> Self {
        Self(Clock::new(drift_ppm, monotonic_origin, wall_offset_ns))
    }

    /// Returns the clock readings at `at`.
    pub fn now(&self, at: WorldTime) -> Now {
        let Reading { monotonic, wall } = self.0.now(at);
        Now { monotonic: Monotonic::from_nanos(monotonic), wall: Wall::from_nanos(wall) }
    }

    /// Returns the earliest time at which the monotonic clock reads `deadline` or more.
    pub fn when(&self, deadline: Monotonic) -> WorldTime {
        self.0.when(deadline.as_nanos())
    }

    /// Moves the wall clock forward or back by `by_ns`. The monotonic clock is unaffected.
    pub fn jump(&mut self, by_ns: i64) {
        self.0.jump(by_ns);
    }

    /// Freezes the wall clock from `at` until at least `until`. A frozen clock can still jump.
    pub fn freeze(&mut self, at: WorldTime, until: WorldTime) {
        self.0.freeze(at, until);
    }

    /// Resumes the wall clock at `at` from its frozen value, unless a longer freeze is active.
    pub fn go_on(&mut self, at: WorldTime) {
        self.0.go_on(at);
    }

    /// Corrects the wall clock at `at`. It drifts again from there.
    pub fn set_right(&mut self, at: WorldTime) {
        self.0.set_right(at);
    }
}

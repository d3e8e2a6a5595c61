//! The step by which an operator brings a log's time back, after wrong clocks have run it ahead.

use super::time::{Nanos, Timestamp};

/// Unstable: a step back of consensus time.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct TimeReset {
    /// The timestamp of the entry before the step.
    pub from: Timestamp,
    /// The timestamp of the step's own entry.
    pub to: Timestamp,
}

impl TimeReset {
    /// Returns the new time in milliseconds since the Unix epoch.
    pub fn to_ms(self) -> i64 {
        (self.to.as_nanos() / 1_000_000).cast_signed()
    }

    /// Moves a deadline, so that as much time is left as before. One that never comes stays.
    pub fn shift(self, deadline: &mut Timestamp) {
        let gap = self.from.since(self.to).as_nanos();
        if deadline.as_nanos() < u64::MAX {
            *deadline = Timestamp::from_nanos(deadline.as_nanos().saturating_sub(gap));
        }
    }

    /// Keeps the time of something that has happened out of the future. Earlier times were right, and stay.
    pub fn clamp(self, past: &mut Timestamp) {
        *past = self.to.min(*past);
    }
}

/// Unstable: the largest jump of the clocks that needs no operator, in either direction.
pub const CLOCK_JUMP_MAX: Nanos = Nanos::from_secs(300);

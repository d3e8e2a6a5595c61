//! A filter that hides short-lived jumps of the node's wall clock.
//!
//! An operator may set a clock wrongly and correct it soon after. If that happened to a majority of
//! the clocks, or on a single-node cluster, timers would fire early. The log's time would also move
//! far ahead and then stall until the clocks caught up. The filter therefore accepts a jump only
//! after it has persisted for a while. Until then it extrapolates the old wall time with the
//! monotonic clock. A large jump forward can also be held until the caller accepts it.

use crate::types::{Nanos, Now, Wall};

/// A wall clock that ignores a jump until the jump has persisted.
#[derive(Clone, Copy, Debug, Default)]
pub struct SteadyClock {
    /// The last accepted reading.
    followed: Option<Now>,
    jump: Option<Jump>,
}

/// A jump that has not been accepted yet: its first and its latest reading.
#[derive(Clone, Copy, Debug)]
struct Jump {
    since: Now,
    last: Now,
}

/// Parameters for detecting and accepting wall clock jumps.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Patience {
    /// A wall clock change that differs from the monotonic clock's by more than this is a jump.
    pub tolerance: Nanos,
    /// Time for which a jump must persist before it is accepted.
    pub lasts: Nanos,
}

impl SteadyClock {
    /// Returns the filtered time for the raw clock readings `now`.
    pub fn read(&mut self, now: Now, patience: Patience) -> Now {
        self.read_within(now, patience, None)
    }

    /// Like [`Self::read`], but a jump of more than `lead_max` forward waits for [`Self::accept`].
    pub(crate) fn read_within(&mut self, now: Now, patience: Patience, lead_max: Option<Nanos>) -> Now {
        let Some(followed) = self.followed.filter(|last| !is_continuous(*last, now, patience.tolerance))
        else {
            return self.follow(now);
        };
        let jump = match self.jump {
            Some(jump) if is_continuous(jump.last, now, patience.tolerance) => Jump { last: now, ..jump },
            Some(_) | None => Jump { since: now, last: now },
        };
        let is_held = lead_max.is_some_and(|max| lead(followed, now) > max);
        if !is_held && now.monotonic.since(jump.since.monotonic) >= patience.lasts {
            return self.follow(now);
        }
        self.jump = Some(jump);
        Now { wall: expected(followed, now), ..now }
    }

    /// Returns true while a wall clock jump is being ignored.
    pub fn leaps(&self) -> bool {
        self.jump.is_some()
    }

    /// Returns the time by which the wall clock is ahead of the filtered one.
    pub(crate) fn lead(&self) -> Nanos {
        self.followed.zip(self.jump).map(|(followed, jump)| lead(followed, jump.last)).unwrap_or_default()
    }

    pub(crate) fn has_persisted(&self, patience: Patience) -> bool {
        self.jump.is_some_and(|jump| jump.last.monotonic.since(jump.since.monotonic) >= patience.lasts)
    }

    /// Accepts the jump that is being ignored, if any, and returns its latest reading.
    pub(crate) fn accept(&mut self) -> Option<Now> {
        self.jump.map(|jump| self.follow(jump.last))
    }

    fn follow(&mut self, now: Now) -> Now {
        (self.followed, self.jump) = (Some(now), None);
        now
    }
}

/// Returns true if both clocks advanced equally from `last` to `now`, within `tolerance`.
fn is_continuous(last: Now, now: Now, tolerance: Nanos) -> bool {
    expected(last, now).as_nanos().abs_diff(now.wall.as_nanos()) <= tolerance.as_nanos()
}

fn lead(last: Now, now: Now) -> Nanos {
    Nanos::from_nanos(now.wall.as_nanos().saturating_sub(expected(last, now).as_nanos()))
}

/// Extrapolates the wall time from `last` to `now` with the monotonic clock.
fn expected(last: Now, now: Now) -> Wall {
    let elapsed = now.monotonic.since(last.monotonic).as_nanos();
    Wall::from_nanos(last.wall.as_nanos().saturating_add(elapsed))
}

#[cfg(test)]
mod tests {
    use super::{Patience, SteadyClock};
    use crate::types::{Monotonic, Nanos, Now, Wall};

    const MS: u64 = 1_000_000;
    const HOUR_MS: u64 = 3_600_000;
    const PATIENCE: Patience =
        Patience { tolerance: Nanos::from_millis(500), lasts: Nanos::from_millis(10_000) };

    /// Returns the filtered time at monotonic time `at` when the wall clock shows `shown`. All
    /// values are milliseconds, and wall times are offset by one hour.
    fn read(clock: &mut SteadyClock, at: u64, shown: u64) -> u64 {
        let now =
            Now { monotonic: Monotonic::from_nanos(at * MS), wall: Wall::from_nanos((HOUR_MS + shown) * MS) };
        clock.read(now, PATIENCE).wall.as_nanos() / MS - HOUR_MS
    }

    #[test]
    fn a_short_lived_jump_is_ignored() {
        let mut clock = SteadyClock::default();
        assert_eq!(read(&mut clock, 0, 0), 0, "the first reading is accepted");
        for at in (1000..10_000).step_by(100) {
            assert_eq!(read(&mut clock, at, at + HOUR_MS), at);
            assert!(clock.leaps());
        }
        assert_eq!(read(&mut clock, 10_000, 10_000), 10_000);
        assert!(!clock.leaps());
        assert_eq!(read(&mut clock, 10_100, 10_100 + HOUR_MS), 10_100, "the observation period restarts");
    }

    #[test]
    fn a_persistent_jump_is_accepted() {
        let mut clock = SteadyClock::default();
        read(&mut clock, 0, HOUR_MS);
        assert_eq!(read(&mut clock, 1000, 1000), HOUR_MS + 1000);
        assert_eq!(read(&mut clock, 10_999, 10_999), HOUR_MS + 10_999);
        assert_eq!(read(&mut clock, 11_000, 11_000), 11_000);
        assert_eq!(read(&mut clock, 11_100, 11_100), 11_100);
    }

    #[test]
    fn a_clock_that_keeps_jumping_is_never_accepted() {
        let mut clock = SteadyClock::default();
        read(&mut clock, 0, 0);
        for at in (1000..60_000).step_by(1000) {
            assert_eq!(read(&mut clock, at, at + (at % 7 + 1) * HOUR_MS + at * 60), at);
        }
    }

    #[test]
    fn a_slewed_or_stopped_clock_is_accepted() {
        let mut clock = SteadyClock::default();
        for at in (0..60_000).step_by(100) {
            assert_eq!(read(&mut clock, at, at / 2), at / 2);
        }
        for at in (60_000..120_000).step_by(100) {
            assert_eq!(read(&mut clock, at, 30_000), 30_000);
        }
    }
}

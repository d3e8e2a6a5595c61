//! The simulated clocks of one node.
//!
//! The monotonic and the wall clock drift at the same rate. The wall clock also has an offset, and
//! may jump or freeze.

use crate::time::WorldTime;

/// The clocks of one node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Clock {
    drift_ppm: i32,
    monotonic_origin: u64,
    wall_offset_ns: i64,
    frozen: Option<Freeze>,
}

/// The readings of both clocks, in nanoseconds.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Reading {
    pub monotonic: u64,
    /// Counted from the Unix epoch.
    pub wall: u64,
}

/// A period during which the wall clock is frozen.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Freeze {
    since: WorldTime,
    until: WorldTime,
}

/// The wall time at the start of a run, before any offset: 2026-01-01T00:00:00Z.
const WALL_EPOCH_NS: i128 = 1_767_225_600_000_000_000;
const MILLION: u64 = 1_000_000;

impl Clock {
    /// Creates clocks that gain `drift_ppm` microseconds per second. The wall clock is off by
    /// `wall_offset_ns`, and the monotonic clock starts at `monotonic_origin`.
    pub fn new(drift_ppm: i32, monotonic_origin: u64, wall_offset_ns: i64) -> Self {
        Self { drift_ppm, monotonic_origin, wall_offset_ns, frozen: None }
    }

    /// Returns the clock readings at `at`.
    #[inline]
    pub fn now(&self, at: WorldTime) -> Reading {
        let elapsed = self.elapsed(at);
        let shown = self.frozen.map_or(elapsed, |frozen| self.elapsed(frozen.since));
        let wall = WALL_EPOCH_NS + shown + i128::from(self.wall_offset_ns);
        Reading { monotonic: self.monotonic_origin.saturating_add(clamp(elapsed)), wall: clamp(wall) }
    }

    /// Returns the earliest time at which the monotonic clock reads `deadline` or more.
    #[inline]
    pub fn when(&self, deadline: u64) -> WorldTime {
        let elapsed = deadline.saturating_sub(self.monotonic_origin);
        let speed = MILLION.saturating_add_signed(i64::from(self.drift_ppm));
        // Split into quotient and remainder to avoid a 128-bit division. Round up, so that a
        // deadline never fires early.
        let whole = elapsed / speed;
        let rest = elapsed % speed;
        WorldTime::from_nanos(whole.saturating_mul(MILLION).saturating_add((rest * MILLION).div_ceil(speed)))
    }

    /// Moves the wall clock forward or back by `by_ns`. The monotonic clock is unaffected.
    pub fn jump(&mut self, by_ns: i64) {
        self.wall_offset_ns = self.wall_offset_ns.saturating_add(by_ns);
    }

    /// Freezes the wall clock from `at` until at least `until`. A frozen clock can still jump.
    pub fn freeze(&mut self, at: WorldTime, until: WorldTime) {
        let frozen = self.frozen.get_or_insert(Freeze { since: at, until });
        frozen.until = frozen.until.max(until);
    }

    /// Resumes the wall clock at `at` from its frozen value, unless a longer freeze is active.
    pub fn go_on(&mut self, at: WorldTime) {
        let Some(Freeze { since, .. }) = self.frozen.take_if(|frozen| frozen.until <= at) else { return };
        let lost = self.elapsed(at) - self.elapsed(since);
        self.jump(i64::try_from(-lost).unwrap_or(i64::MIN));
    }

    /// Corrects the wall clock at `at`. It drifts again from there.
    pub fn set_right(&mut self, at: WorldTime) {
        self.frozen = None;
        let gained = self.elapsed(at) - i128::from(at.as_nanos());
        self.wall_offset_ns = i64::try_from(-gained).unwrap_or(0);
    }

    /// Returns the nanoseconds that the node's oscillator has counted since the start of the run.
    #[inline]
    fn elapsed(&self, at: WorldTime) -> i128 {
        let at = at.as_nanos();
        let drift = i64::from(self.drift_ppm);
        let whole = at / MILLION;
        let rest = at % MILLION;
        let gained = (rest as i64 * drift).div_euclid(MILLION as i64);
        i128::from(at) + i128::from(whole) * i128::from(drift) + i128::from(gained)
    }
}

fn clamp(ns: i128) -> u64 {
    u64::try_from(ns.max(0)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::Clock;
    use crate::time::{SECOND, WorldTime};

    #[test]
    fn a_deadline_is_met_exactly_and_never_early() {
        for drift in [-500, -1, 0, 1, 137, 500] {
            let clock = Clock::new(drift, 5 * SECOND, 0);
            for ns in [1, 999, 1_000_001, 7 * SECOND + 3, 3600 * SECOND + 1] {
                let deadline = 5 * SECOND + ns;
                let due = clock.when(deadline);
                assert!(clock.now(due).monotonic >= deadline, "drift {drift}, {ns} ns: too early");
                let before = WorldTime::from_nanos(due.as_nanos() - 1);
                assert!(clock.now(before).monotonic < deadline, "drift {drift}, {ns} ns: too late");
            }
        }
    }

    #[test]
    fn a_jump_moves_the_wall_and_not_the_monotonic_clock() {
        let mut clock = Clock::new(0, 0, 0);
        let at = WorldTime::from_nanos(10 * SECOND);
        let before = clock.now(at);
        clock.jump(-(3 * SECOND as i64));
        let after = clock.now(at);
        assert_eq!(after.monotonic, before.monotonic);
        assert_eq!(before.wall - after.wall, 3 * SECOND);
    }

    #[test]
    fn a_frozen_clock_resumes_from_its_last_reading() {
        let at = |seconds: u64| WorldTime::from_nanos(seconds * SECOND);
        let mut clock = Clock::new(200, 9, 0);
        let wall = |clock: &Clock, seconds| clock.now(at(seconds)).wall;
        let stood = wall(&clock, 10);
        let monotonic = clock.now(at(15)).monotonic;
        clock.freeze(at(10), at(20));
        clock.freeze(at(12), at(14));
        clock.go_on(at(14));
        assert_eq!(wall(&clock, 15), stood, "the clock is still frozen");
        assert_eq!(clock.now(at(15)).monotonic, monotonic, "the monotonic clock keeps running");
        clock.jump(SECOND as i64);
        assert_eq!(wall(&clock, 19), stood + SECOND, "the clock jumped and is still frozen");
        clock.go_on(at(20));
        assert_eq!(wall(&clock, 20), stood + SECOND);
        assert_eq!(wall(&clock, 21) - wall(&clock, 20), SECOND + 200_000);
        clock.freeze(at(30), at(40));
        clock.set_right(at(33));
        assert_eq!(wall(&clock, 33), wall(&Clock::new(0, 0, 0), 33));
        assert!(wall(&clock, 34) > wall(&clock, 33));
    }

    #[test]
    fn a_corrected_clock_is_accurate_after_any_fault() {
        let at = WorldTime::from_nanos(1000 * SECOND);
        let mut clock = Clock::new(500, 3, -(7 * SECOND as i64));
        clock.jump(3600 * SECOND as i64);
        clock.set_right(at);
        assert_eq!(clock.now(at).wall, Clock::new(0, 0, 0).now(at).wall);
    }

    #[test]
    fn drift_adds_up() {
        let at = WorldTime::from_nanos(1000 * SECOND);
        let fast = Clock::new(500, 0, 0).now(at).wall;
        let right = Clock::new(0, 0, 0).now(at).wall;
        assert_eq!(fast - right, SECOND / 2);
    }

    #[test]
    fn a_deadline_in_the_past_is_due_at_once() {
        assert_eq!(Clock::new(0, 100, 0).when(7), WorldTime::ZERO);
    }
}

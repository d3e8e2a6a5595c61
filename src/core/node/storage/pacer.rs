//! Flush pacing: keeps the journal below a disk's limit on operations a second.
//!
//! Such a disk grants a budget per period, and stalls all writers once it is spent. Two stalls with
//! many quick flushes between them thus frame one period. The mean interval between its flushes is
//! the one that the disk can sustain, whoever else uses it. The pacer then keeps a slightly longer
//! *gap* between the starts of flushes.
//!
//! * Without such a period the gap is zero.
//! * The gap applies only while flushes have several writes each. A lone writer has nothing to batch.
//! * The gap never exceeds [`GAP_MAX`], and fades to zero within [`FADE`] of the last period.
//! * If stalls persist at a much lower rate of flushes, they have another cause. The pacer then
//!   drops the gap, and ignores stalls for [`BACKOFF`].
//! * A flush of [`UNPACED_BYTES`] never waits, so the gap does not limit throughput. A period of
//!   mostly such flushes says nothing about the gap, and is ignored.
//!
//! The engine itself does not pace, so the log of the Raft library never waits for a timer.

use crate::types::{Monotonic, Nanos};

/// A flush that takes at least this long is a stall.
const STALL: Nanos = Nanos::from_millis(5);
/// A stall counts only after this many quick flushes, which a slow disk does not have.
const QUICK_FLUSHES_MIN: u64 = 8;
const PERIOD_MAX: Nanos = Nanos::from_millis(250);
/// A stall must take at least the duration of its period divided by this.
const STALLED_SHARE: u64 = 20;
/// The gap applies if this many of the last 32 flushes had several writes.
const SHARED_FLUSHES_MIN: u32 = 4;
/// It also applies after a stall behind which this many writes have queued.
const BACKLOG_WRITES_MIN: u64 = 4;
/// Pacing ends after this many periods in a row that call for a gap above the ceiling.
const FUTILE_PERIODS_MAX: u32 = 6;
/// The gap exceeds the sustained interval by that interval divided by this.
const MARGIN_SHARE: u64 = 4;
/// The gap may grow to this many times the first interval. It grows while other writers, which have
/// not found the limit yet, take the share that this one leaves.
const GROWTH_MAX: u64 = 4;
const GAP_MAX: Nanos = Nanos::from_millis(2);
const FADE: Nanos = Nanos::from_secs(30);
const BACKOFF: Nanos = Nanos::from_secs(30);
/// A flush of this size already batches well.
pub(super) const UNPACED_BYTES: usize = 8 << 10;

/// Derives the gap between flushes from their latencies.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::node) struct Pacer {
    mode: Mode,
    period: Option<Period>,
    futile_periods: u32,
    waiting_writes: u64,
    /// One bit for each recent flush, set if it had several writes.
    shared_flushes: u32,
    /// The gap that applies even without stalls.
    gap_min: Nanos,
    /// The end of the gap after the last flush.
    gap_ends: Monotonic,
    /// Until this time, large flushes wait too.
    brake_ends: Monotonic,
}

#[derive(Clone, Copy, Debug, Default)]
enum Mode {
    #[default]
    Off,
    /// The gap fades from `gap` to zero at `until`. A further period may raise it to `ceiling`.
    Pacing { gap: Nanos, ceiling: Nanos, until: Monotonic },
    /// Pacing did not help.
    BackingOff { until: Monotonic },
}

/// The flushes since the end of a stall.
#[derive(Clone, Copy, Debug, Default)]
struct Period {
    began: Monotonic,
    flushes: u64,
    /// Number of flushes of at least [`UNPACED_BYTES`].
    unpaced: u64,
    /// Number of quick flushes since the last slow one.
    quick: u64,
}

impl Pacer {
    /// Creates a pacer whose gap is at least `gap_min`, up to [`GAP_MAX`].
    pub(in crate::node) fn with_gap_min(gap_min: Nanos) -> Self {
        Self { gap_min: gap_min.min(GAP_MAX), ..Self::default() }
    }

    /// Returns the least time between the starts of two small flushes.
    pub(in crate::node) fn gap(&self, now: Monotonic) -> Nanos {
        let Mode::Pacing { gap, until, .. } = self.mode else { return self.gap_min };
        if !self.can_batch() {
            return self.gap_min;
        }
        let left = until.since(now).min(FADE);
        Nanos::from_nanos(gap.as_nanos() * left.as_nanos() / FADE.as_nanos()).max(self.gap_min)
    }

    /// Returns the end of the gap, if `now` is within one.
    pub(in crate::node) fn holds_until(&self, now: Monotonic) -> Option<Monotonic> {
        (now < self.gap_ends).then_some(self.gap_ends)
    }

    /// Returns the number of bytes that a flush needs to start at `now`.
    pub(in crate::node) fn threshold(&self, now: Monotonic) -> usize {
        if self.is_braking(now) {
            return usize::MAX;
        }
        self.holds_until(now).map_or(0, |_| UNPACED_BYTES)
    }

    /// Makes every flush wait for `span`.
    pub(in crate::node) fn brake(&mut self, now: Monotonic, span: Nanos) {
        self.gap_ends = self.gap_ends.max(now.after(span));
        self.brake_ends = self.gap_ends;
    }

    pub(in crate::node) fn is_braking(&self, now: Monotonic) -> bool {
        now < self.brake_ends
    }

    /// Ends the wait that [`Self::brake`] has begun.
    pub(in crate::node) fn release_brake(&mut self, now: Monotonic) {
        self.gap_ends = now;
        self.brake_ends = now;
    }

    /// Records a request, or a peer's message, that needs the next flush.
    pub(in crate::node) fn note_write(&mut self) {
        self.waiting_writes += 1;
    }

    /// Records the start of a flush of `bytes`.
    pub(in crate::node) fn started(&mut self, now: Monotonic, bytes: usize) {
        if let Some(period) = &mut self.period {
            period.unpaced += u64::from(bytes >= UNPACED_BYTES);
        }
        self.shared_flushes = self.shared_flushes << 1 | u32::from(self.waiting_writes > 1);
        self.waiting_writes = 0;
        self.gap_ends = now.after(self.gap(now));
    }

    /// Records the completion of a flush that began at `started`.
    pub(in crate::node) fn completed(&mut self, now: Monotonic, started: Monotonic) {
        let took = now.since(started);
        let next = Period { began: now, ..Period::default() };
        let Some(period) = self.period.as_mut().filter(|period| now.since(period.began) <= PERIOD_MAX) else {
            self.period = (took >= STALL).then_some(next);
            return;
        };
        period.flushes += 1;
        if took < STALL {
            period.quick += 1;
        } else if core::mem::take(&mut period.quick) >= QUICK_FLUSHES_MIN {
            let Period { began, flushes, unpaced, .. } = core::mem::replace(period, next);
            let lasted_ns = now.since(began).as_nanos();
            let is_costly = took.as_nanos() >= lasted_ns / STALLED_SHARE;
            // Independent writers may each get a flush of their own, until a stall shows how many they are.
            if self.waiting_writes >= BACKLOG_WRITES_MIN {
                self.shared_flushes = u32::MAX;
            }
            if is_costly && 2 * unpaced < flushes && self.can_batch() {
                self.limit_found(now, lasted_ns / flushes);
            }
        }
    }

    fn can_batch(&self) -> bool {
        self.shared_flushes.count_ones() >= SHARED_FLUSHES_MIN
    }

    /// Handles a period in which the disk sustained one flush every `interval_ns`.
    fn limit_found(&mut self, now: Monotonic, interval_ns: u64) {
        let gap = Nanos::from_nanos(interval_ns + interval_ns / MARGIN_SHARE);
        let ceiling = match self.mode {
            Mode::BackingOff { until } if now < until => return,
            Mode::Pacing { ceiling, until, .. } if now < until => ceiling,
            _ if gap > GAP_MAX => return,
            _ => Nanos::from_nanos(GROWTH_MAX * interval_ns).min(GAP_MAX),
        };
        self.futile_periods = if gap > ceiling { self.futile_periods + 1 } else { 0 };
        self.mode = if self.futile_periods < FUTILE_PERIODS_MAX {
            Mode::Pacing { gap: gap.min(ceiling), ceiling, until: now.after(FADE) }
        } else {
            Mode::BackingOff { until: now.after(BACKOFF) }
        };
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::{FADE, GAP_MAX, Pacer, STALL, UNPACED_BYTES};
    use crate::types::{Monotonic, Nanos, u64_of};

    const US: u64 = 1_000;
    const MS: u64 = 1_000_000;
    const SECOND: u64 = 1_000_000_000;

    #[derive(Debug, Default)]
    struct Outcome {
        flushes: u64,
        stalled_ns: u64,
        /// The time that flushes waited for the end of a gap.
        held_ns: u64,
        gap_max: Nanos,
        /// The first writer's pacer at the end.
        pacer: Pacer,
    }

    fn at(ns: u64) -> Monotonic {
        Monotonic::from_nanos(ns)
    }

    fn start_flush(pacer: &mut Pacer, at_ns: u64, bytes: usize, writes: usize) {
        (0..writes).for_each(|_| pacer.note_write());
        pacer.started(at(at_ns), bytes);
    }

    #[test]
    fn a_released_brake_holds_no_flush() {
        let mut pacer = Pacer::default();
        pacer.brake(at(0), Nanos::from_millis(200));
        assert_eq!(pacer.threshold(at(20 * MS)), usize::MAX);
        pacer.release_brake(at(20 * MS));
        assert_eq!((pacer.threshold(at(20 * MS)), pacer.holds_until(at(20 * MS))), (0, None));
    }

    /// Runs writers that always have a small flush ready. `disk` maps its start to its completion.
    fn run(writers: usize, for_ns: u64, mut disk: impl FnMut(u64) -> u64) -> Outcome {
        let mut writers = vec![(0, Pacer::default()); writers];
        let mut outcome = Outcome::default();
        while let Some((next, pacer)) =
            writers.iter_mut().filter(|(next, _)| *next < for_ns).min_by_key(|(next, _)| *next)
        {
            let start = *next;
            let end = disk(*next);
            start_flush(pacer, start, 0, 2);
            pacer.completed(at(end), at(start));
            *next = pacer.holds_until(at(end)).map_or(end, Monotonic::as_nanos);
            outcome.flushes += 1;
            outcome.stalled_ns += if end - start >= STALL.as_nanos() { end - start } else { 0 };
            outcome.held_ns += *next - end;
            outcome.gap_max = outcome.gap_max.max(pacer.gap(at(end)));
        }
        Outcome { pacer: writers[0].1, ..outcome }
    }

    /// Returns a disk whose token bucket is refilled to `tokens` every `period_ns`.
    fn limited(tokens: u64, period_ns: u64) -> impl FnMut(u64) -> u64 {
        let mut next_token = 0;
        move |now| {
            let token = next_token.max(now / period_ns * tokens);
            next_token = token + 1;
            now.max(token / tokens * period_ns) + 200 * US + token * 7_919 % 100 * US
        }
    }

    #[test]
    fn writers_stay_just_below_a_limit_that_they_may_share() {
        for (writers, tokens, period_ns) in [(1, 200, 100 * MS), (3, 900, 100 * MS), (5, 100, 20 * MS)] {
            let for_ns = 120 * SECOND;
            let outcome = run(writers, for_ns, limited(tokens, period_ns));
            // Without pacing, each writer stalls for at least a fifth of the time.
            assert!(outcome.stalled_ns / u64_of(writers) < for_ns / 50, "{outcome:?}");
            assert!(outcome.flushes > for_ns / period_ns * tokens * 4 / 5, "{outcome:?}");
        }
    }

    #[test]
    fn a_disk_that_is_fast_or_slow_or_stalls_seldom_gets_no_gap() {
        let disks: [fn(u64) -> u64; 5] = [
            |now| now + 200 * US,
            |now| now + 8 * MS,
            |now| now + if now % (100 * MS) < 3 * MS { 20 * MS } else { 3 * MS },
            |now| now + if now == SECOND { 3 * SECOND } else { 200 * US },
            |now| now + if now % SECOND < 100 * MS { 20 * MS } else { 200 * US },
        ];
        for disk in disks {
            assert_eq!(run(1, 20 * SECOND, disk).gap_max, Nanos::default());
        }
    }

    #[test]
    fn the_gap_is_dropped_if_it_does_not_prevent_the_stalls() {
        for quick_ns in [100 * US, 500 * US, 1_200 * US] {
            let noisy = |now: u64| now + if now % (100 * MS) < 3 * MS { 20 * MS } else { quick_ns };
            let outcome = run(1, 120 * SECOND, noisy);
            assert!(outcome.held_ns > 0 && outcome.held_ns < 12 * SECOND, "{outcome:?}");
            assert!(outcome.gap_max <= GAP_MAX, "{outcome:?}");
        }
        let irregular = |now| now + if [0, 40, 80].contains(&(now / MS % 250)) { 20 * MS } else { 200 * US };
        assert!(run(1, 120 * SECOND, irregular).held_ns < 12 * SECOND);
    }

    #[test]
    fn the_second_stall_is_the_last_of_the_first_seconds() {
        let outcome = run(3, 3 * SECOND, limited(900, 100 * MS));
        assert!(outcome.stalled_ns / 3 < 2 * 30 * MS, "{outcome:?}");
    }

    #[test]
    fn large_flushes_and_lone_writes_cause_no_gap_and_no_backoff() {
        let mut pacer = Pacer::default();
        let mut disk = limited(200, 100 * MS);
        let mut now = 0;
        for (second, bytes, writes, is_paced) in
            [(10, UNPACED_BYTES, 2, false), (20, 0, 1, false), (21, 0, 2, true), (22, 0, 1, false)]
        {
            while now < second * SECOND {
                let start = pacer.holds_until(at(now)).map_or(now, Monotonic::as_nanos);
                now = disk(start);
                start_flush(&mut pacer, start, bytes, writes);
                pacer.completed(at(now), at(start));
            }
            assert_eq!(pacer.gap(at(now)) > Nanos::default(), is_paced);
        }
    }

    #[test]
    fn a_backlog_behind_a_stall_shows_that_single_writes_can_be_batched() {
        let mut pacer = Pacer::default();
        let mut disk = limited(200, 100 * MS);
        let mut now = 0;
        while now < 200 * MS {
            let start = now;
            now = disk(start);
            start_flush(&mut pacer, start, 0, 1);
            (0..(now - start) / MS).for_each(|_| pacer.note_write());
            pacer.completed(at(now), at(start));
        }
        assert!(pacer.gap(at(now)) > Nanos::default());
    }

    #[test]
    fn the_gap_fades_without_any_flush() {
        let pacer = run(1, 2 * SECOND, limited(200, 100 * MS)).pacer;
        assert!(pacer.gap(at(2 * SECOND)) > Nanos::from_nanos(500 * US));
        assert_eq!(pacer.gap(at(2 * SECOND).after(FADE)), Nanos::default());
    }

    #[test]
    fn the_gap_holds_only_a_small_flush_that_closely_follows_another() {
        let mut pacer = Pacer::with_gap_min(Nanos::from_secs(1));
        assert_eq!(pacer.threshold(at(SECOND)), 0);
        pacer.started(at(SECOND), 0);
        assert_eq!(pacer.threshold(at(SECOND + MS)), UNPACED_BYTES);
        assert_eq!(pacer.threshold(at(SECOND).after(GAP_MAX)), 0);
    }
}

//! The cluster clock: a time interval on which a majority of the voters' wall clocks agree.
//!
//! It uses Marzullo's algorithm (Marzullo 1984, "Maintaining the time in a distributed system"; NTP
//! uses the same intersection, RFC 5905 section 11.2.1). Heartbeats carry the samples:
//!
//! ```text
//! B's heartbeat   "my wall clock shows W; I received your heartbeat stamped M, H ago"
//! A receives it   at time N, so the round trip took N - M - H,
//!                 and B's clock now shows between W and W + (N - M - H)
//! ```
//!
//! Each clock's interval is widened by the tolerance and by the possible drift since the sample was
//! taken. The result is the narrowest interval on which the most clocks agree. If those clocks are
//! not a majority, the time is unknown.
//!
//! A primary uses its own clock while that lies in the interval, because a mean would move with every round trip.
//! An outvoted one uses the midpoint. The nearest end would be off by the whole tolerance for as long as that node
//! leads.

use crate::collections::sorted::SortedMap;
use crate::types::{Monotonic, Nanos, NodeId, Now, Timestamp, VOTERS_MAX, Wall};

/// The best recent sample of each peer's wall clock.
#[derive(Clone, Debug, Default)]
pub struct ClusterClock {
    samples: SortedMap<NodeId, ClockSample>,
}

/// A sample of a peer's wall clock. At `taken`, that clock showed between `wall` and
/// `wall + round_trip`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ClockSample {
    /// Arrival time of the sample, on this node's monotonic clock.
    pub taken: Monotonic,
    /// The peer's wall clock reading.
    pub wall: Wall,
    /// Network round-trip time of the exchange that produced the sample.
    pub round_trip: Nanos,
}

/// Bounds on the accuracy and age of clock samples.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Trust {
    /// Maximum error of a clock in either direction. Samples with a longer round trip are ignored.
    pub tolerance: Nanos,
    /// Maximum age of a sample. Older samples are ignored.
    pub lasts: Nanos,
}

/// A closed interval that contains the true time.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Interval {
    /// The earliest possible time.
    pub from: Timestamp,
    /// The latest possible time.
    pub to: Timestamp,
}

impl ClusterClock {
    /// Records a sample of `peer`'s clock, unless the stored sample is unexpired and still more
    /// precise after allowing for drift.
    pub fn hear(&mut self, peer: NodeId, sample: ClockSample, trust: Trust) {
        let is_more_precise = |known: &ClockSample| {
            let age = sample.taken.since(known.taken);
            let drifted = Nanos::from_nanos(2 * (age.as_nanos() / DRIFT_ONE_IN));
            age <= trust.lasts
                && known.round_trip.as_nanos() + drifted.as_nanos() < sample.round_trip.as_nanos()
        };
        if !self.samples.get(&peer).is_some_and(is_more_precise) {
            self.samples.insert(peer, sample);
        }
    }

    /// Returns the interval on which at least `quorum` of the `voters`' clocks agree, or `None` if
    /// there is none. `me` is this node's id.
    pub fn interval(
        &self,
        now: Now,
        (me, voters): (NodeId, &[NodeId]),
        quorum: u32,
        trust: Trust,
    ) -> Option<Interval> {
        let unheard = Interval { from: Timestamp::default(), to: Timestamp::default() };
        let mut heard = [unheard; VOTERS_MAX];
        let mut clocks = 0;
        for source in voters.iter().take(VOTERS_MAX).filter_map(|voter| self.source(now, *voter, me, trust)) {
            heard[clocks] = source;
            clocks += 1;
        }
        let sources = || heard[..clocks].iter();
        let mut best: Option<(u32, Interval)> = None;
        // Usually all clocks agree, and then only the latest start can begin the result.
        let latest = sources().map(|source| source.from).max()?;
        let all_agree = sources().all(|source| latest <= source.to);
        for from in sources().map(|source| source.from).filter(|from| !all_agree || *from == latest) {
            let agreeing = || sources().filter(|other| other.from <= from && from <= other.to);
            let count = agreeing().map(|_| 1).sum();
            let Some(to) = agreeing().map(|other| other.to).min() else { continue };
            let width = |interval: &Interval| interval.to.as_nanos() - interval.from.as_nanos();
            let candidate = Interval { from, to };
            let is_better = best.is_none_or(|(most, narrowest)| {
                count > most || count == most && width(&candidate) < width(&narrowest)
            });
            if is_better {
                best = Some((count, candidate));
            }
        }
        best.filter(|(count, _)| *count >= quorum).map(|(_, interval)| interval)
    }

    /// Returns the interval that one voter's clock gives, or `None` without a usable sample.
    fn source(&self, now: Now, voter: NodeId, me: NodeId, trust: Trust) -> Option<Interval> {
        let (wall, round_trip, age) = if voter == me {
            (now.wall, 0, 0)
        } else {
            let sample = self.samples.get(&voter)?;
            let age = now.monotonic.since(sample.taken).as_nanos();
            (sample.wall, sample.round_trip.as_nanos(), age)
        };
        if age > trust.lasts.as_nanos() || round_trip > trust.tolerance.as_nanos() {
            return None;
        }
        let off = trust.tolerance.as_nanos().saturating_add(age / DRIFT_ONE_IN);
        let shown = wall.as_nanos().saturating_add(age);
        Some(Interval {
            from: Timestamp::from_nanos(shown.saturating_sub(off)),
            to: Timestamp::from_nanos(shown.saturating_add(round_trip).saturating_add(off)),
        })
    }
}

impl Interval {
    /// Returns `wall` if it lies within the interval. Otherwise the majority outvotes that clock,
    /// and the result is the interval's midpoint.
    pub fn time(&self, wall: Wall) -> Timestamp {
        let shown = Timestamp::from_nanos(wall.as_nanos());
        let Self { from, to } = *self;
        if (from..=to).contains(&shown) {
            return shown;
        }
        Timestamp::from_nanos(from.as_nanos() + (to.as_nanos() - from.as_nanos()) / 2)
    }
}

/// Assumed maximum drift between two clocks: one part in this many. That is 1000 ppm, far worse
/// than any quartz oscillator.
const DRIFT_ONE_IN: u64 = 1000;

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::{ClockSample, ClusterClock, Interval, Trust};
    use crate::types::{Monotonic, Nanos, NodeId, Now, Timestamp, Wall};

    const MS: u64 = 1_000_000;
    const TRUST: Trust = Trust { tolerance: Nanos::from_millis(10), lasts: Nanos::from_millis(1000) };

    /// Builds the clock of node 1, which shows 100 s. Each peer was just sampled with a 2 ms round
    /// trip and has the given offset in milliseconds.
    fn clock(others_ms: &[i64]) -> (ClusterClock, Now, Vec<NodeId>) {
        let now = Now { monotonic: Monotonic::from_nanos(7 * MS), wall: Wall::from_nanos(100_000 * MS) };
        let mut clock = ClusterClock::default();
        for (peer, ms) in (2..).zip(others_ms) {
            let wall = Wall::from_nanos((100_000 * MS).saturating_add_signed(ms * 1_000_000));
            let sample = ClockSample { taken: now.monotonic, wall, round_trip: Nanos::from_millis(2) };
            clock.hear(NodeId::new(peer), sample, TRUST);
        }
        let voters = (1..2 + u64::try_from(others_ms.len()).expect("few")).map(NodeId::new).collect();
        (clock, now, voters)
    }

    fn interval(others_ms: &[i64], quorum: u32) -> Option<Interval> {
        let (clock, now, voters) = clock(others_ms);
        clock.interval(now, (NodeId::new(1), &voters), quorum, TRUST)
    }

    fn ms(from: i64, to: i64) -> Option<Interval> {
        let at = |ms: i64| Timestamp::from_nanos((100_000 * MS).saturating_add_signed(ms * 1_000_000));
        Some(Interval { from: at(from), to: at(to) })
    }

    #[test]
    fn a_single_clock_is_its_own_majority() {
        assert_eq!(interval(&[], 1), ms(-10, 10));
    }

    #[test]
    fn the_time_is_where_the_most_clocks_overlap() {
        assert_eq!(interval(&[5, -5], 2), ms(-5, 7));
        assert_eq!(interval(&[15, 19], 2), ms(9, 10), "all three");
    }

    #[test]
    fn one_outlier_is_outvoted_even_if_it_is_the_local_clock() {
        assert_eq!(interval(&[5, 3_600_000], 2), ms(-5, 10));
        let far = interval(&[3_600_000, 3_600_004], 2).expect("two agree");
        assert_eq!(Some(far), ms(3_599_994, 3_600_012));
        let own = Wall::from_nanos(100_000 * MS);
        let middle = Timestamp::from_nanos(own.as_nanos() + 3_600_003 * MS);
        assert_eq!(far.time(own), middle, "the local clock is an hour behind");
        let close = interval(&[5, -5], 2).expect("all agree");
        assert_eq!(close.time(own), Timestamp::from_nanos(own.as_nanos()));
    }

    #[test]
    fn the_time_is_unknown_without_a_majority() {
        assert_eq!(interval(&[60, -60], 2), None);
        assert_eq!(interval(&[60], 2), None);
        assert_eq!(interval(&[0, 60, 61, 120], 3), None, "two and two agree");
    }

    #[test]
    fn samples_widen_with_age_and_then_expire() {
        let (clock, now, voters) = clock(&[0, 0]);
        let later = |ms| {
            let at = Now {
                monotonic: now.monotonic.after(Nanos::from_millis(ms)),
                wall: Wall::from_nanos(now.wall.as_nanos() + ms * MS + 3_600_000 * MS),
            };
            clock.interval(at, (NodeId::new(1), &voters), 2, TRUST)
        };
        let width = |interval: Interval| interval.to.as_nanos() - interval.from.as_nanos();
        assert_eq!(later(0).map(width), Some(22 * MS));
        assert_eq!(later(500).map(width), Some(23 * MS), "half a millisecond either way");
        assert_eq!(later(1001), None);
    }

    #[test]
    fn a_slow_sample_does_not_replace_a_more_precise_one() {
        let (mut clock, now, voters) = clock(&[0]);
        let after = |ms| now.monotonic.after(Nanos::from_millis(ms));
        let hear = |clock: &mut ClusterClock, ms: u64, round_trip| {
            let wall = Wall::from_nanos((100_000 + ms) * MS);
            let sample = ClockSample { taken: after(ms), wall, round_trip: Nanos::from_millis(round_trip) };
            clock.hear(NodeId::new(2), sample, TRUST);
            clock.samples[&NodeId::new(2)] == sample
        };
        assert!(!hear(&mut clock, 400, 3));
        assert!(hear(&mut clock, 600, 3), "the older sample is no longer more precise");
        assert!(!hear(&mut clock, 700, 11));
        assert!(hear(&mut clock, 1601, 11), "the other one is too old");
        let at = Now { monotonic: after(1601), wall: Wall::from_nanos(101_601 * MS) };
        assert_eq!(clock.interval(at, (NodeId::new(1), &voters), 2, TRUST), None, "it is too far away");
    }

    #[test]
    fn extreme_clock_values_do_not_overflow() {
        let mut clock = ClusterClock::default();
        let far = ClockSample {
            wall: Wall::from_nanos(u64::MAX),
            ..ClockSample { taken: Monotonic::default(), wall: Wall::default(), round_trip: Nanos::default() }
        };
        clock.hear(NodeId::new(2), far, TRUST);
        let now = Now::default();
        let voters = [NodeId::new(1), NodeId::new(2)];
        assert_eq!(clock.interval(now, (NodeId::new(1), &voters), 2, TRUST), None);
    }
}

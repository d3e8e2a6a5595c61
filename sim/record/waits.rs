//! Measures how long clients wait, for the expectations `latency_max` and `unavailable_max`.
//!
//! A consensus group counts from its first acknowledgement on, so the election of a new cluster does not.

use chronon_core::collections::sorted::SortedMap;

use crate::record::tally::Tally;
use crate::time::WorldTime;

/// The waits of the clients of one consensus group.
#[derive(Clone, Debug, Default)]
pub(crate) struct Waits {
    has_served: bool,
    /// The start of each unanswered operation.
    open: SortedMap<u64, WorldTime>,
    /// The time since which some client has waited, and none has had an answer.
    unavailable_since: Option<WorldTime>,
    latency_ns_max: u64,
    unavailable_ns_max: u64,
}

impl Waits {
    pub(crate) fn begin(&mut self, operation: u64, now: WorldTime) {
        if self.has_served {
            self.open.insert(operation, now);
            self.unavailable_since.get_or_insert(now);
        }
    }

    /// The consensus group stays unavailable, even if no other client waits.
    pub(crate) fn abandon(&mut self, operation: u64, now: WorldTime) {
        if let Some(began) = self.open.remove(&operation) {
            self.latency_ns_max = self.latency_ns_max.max(now.since(began));
        }
    }

    pub(crate) fn answer(&mut self, operation: u64, now: WorldTime) {
        self.abandon(operation, now);
        self.has_served = true;
        self.unavailable_ns_max = self.longest_unavailable(now);
        self.unavailable_since = (!self.open.is_empty()).then_some(now);
    }

    /// Raises the maxima of `tally`. A wait that has not ended counts up to `now`.
    pub(crate) fn tally(&self, now: WorldTime, tally: &mut Tally) {
        let latency_ns =
            self.open.values().map(|began| now.since(*began)).fold(self.latency_ns_max, u64::max);
        tally.latency_ns_max = tally.latency_ns_max.max(latency_ns);
        tally.unavailable_ns_max = tally.unavailable_ns_max.max(self.longest_unavailable(now));
    }

    fn longest_unavailable(&self, now: WorldTime) -> u64 {
        self.unavailable_since.map_or(0, |since| now.since(since)).max(self.unavailable_ns_max)
    }
}

#[cfg(test)]
mod tests {
    use super::{Tally, Waits, WorldTime};

    fn maxima(waits: &Waits, now: u64) -> (u64, u64) {
        let mut tally = Tally::default();
        waits.tally(WorldTime::from_nanos(now), &mut tally);
        (tally.latency_ns_max, tally.unavailable_ns_max)
    }

    #[test]
    fn one_slow_client_raises_the_latency_and_only_a_gap_for_all_is_unavailable() {
        let at = WorldTime::from_nanos;
        let mut waits = Waits::default();
        waits.begin(1, at(0));
        waits.answer(1, at(500));
        assert_eq!(maxima(&waits, 1000), (0, 0));

        waits.begin(2, at(1000));
        waits.begin(3, at(1010));
        waits.answer(3, at(1030));
        waits.answer(2, at(1050));
        assert_eq!(maxima(&waits, 2000), (50, 30));

        waits.begin(4, at(2000));
        waits.abandon(4, at(2100));
        waits.begin(5, at(2150));
        assert_eq!(maxima(&waits, 2200), (100, 200));
    }
}

//! The circuit breaker of an endpoint, which tells bad events from a dead receiver.
//!
//! The failure of an event that has failed before says little about the receiver. Each [`Kind`] of
//! delivery therefore has its own gate. Any run of failures holds the retries back, which saves their
//! attempts. Only events that began to fail after the receiver last worked hold back the fresh ones.
//! A gate admits one probe after each backoff, and any sign of a working receiver removes all gates.
//!
//! A receiver that answers 500 may be choking on a run of bad events. The breaker then *searches*: it
//! probes with one untried event after the other, which costs each only its first attempt.

use std::time::Duration;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_status::BreakerReport;

use super::queue::{Kind, Pick};

/// The circuit breaker of one endpoint on one node.
#[derive(Clone, Debug)]
pub(super) struct Breaker {
    /// Consecutive failures that open the circuit; zero disables the breaker.
    failures_max: u32,
    /// True if the first failure dead-letters an event, so that every probe is costly.
    has_single_attempt: bool,
    /// True if that was so for one of the events that have just failed, by its own option.
    has_failed_single: bool,
    failures: u32,
    /// The events whose first attempt is among `failures`. At most `failures_max`.
    witnesses: SortedSet<EventId>,
    witness_failures: u32,
    /// Empty while the circuit is closed.
    gates: SortedMap<Kind, Gate>,
    is_probing: bool,
    /// The probes that the search has brought forward.
    searched: u32,
}

/// The partition and the sequence number of an event.
pub(super) type EventId = (i32, u64);

/// The state of a receiver, as one attempt shows it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Health {
    /// The receiver has accepted the event, or has rejected its content.
    Working,
    /// The receiver is up, but may refuse all events, as with a wrong password or path.
    Refusing,
    /// The receiver is up, and its handler has failed, perhaps only on this event.
    Erring,
    Failing,
    /// Nothing was sent.
    Unknown,
}

/// A change that is worth a line in the log.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Change {
    Opened(Duration),
    Closed,
}

#[derive(Clone, Copy, Debug)]
struct Gate {
    /// The time of the next probe.
    until: Duration,
    backoff: Duration,
}

impl Breaker {
    pub(super) fn new(failures_max: u32, has_single_attempt: bool) -> Self {
        Self {
            failures_max,
            has_single_attempt,
            has_failed_single: false,
            failures: 0,
            witnesses: SortedSet::new(),
            witness_failures: 0,
            gates: SortedMap::new(),
            is_probing: false,
            searched: 0,
        }
    }

    /// Returns the time of the next probe, if deliveries of this kind pass only as probes.
    pub(super) fn next_probe(&self, kind: Kind) -> Option<Duration> {
        self.gates.get(&kind).map(|gate| gate.until)
    }

    pub(super) fn holds(&self, kind: Kind) -> bool {
        self.gates.contains_key(&kind)
    }

    /// Returns the way to choose among first attempts. Bad events often come in a run, so after
    /// failures the next event is taken from elsewhere.
    pub(super) fn pick(&self, kind: Kind) -> Pick {
        let is_first_probe = self.gates.get(&kind).is_some_and(|gate| gate.backoff == BACKOFF_MIN);
        if is_first_probe && kind != Kind::Retry {
            // Older bad events may have opened the circuit again while a run of good ones was passing.
            Pick::Newest
        } else if self.holds(kind) {
            Pick::Sample
        } else if self.witnesses.len() > 1 {
            Pick::Newest
        } else {
            Pick::Oldest
        }
    }

    /// Records the start of a probe. The next does not wait for its result, because a bad event may
    /// hang.
    pub(super) fn probe(&mut self, now: Duration, kind: Kind) {
        let gate = self.gates[&kind];
        assert!(now >= gate.until, "a probe must wait for its gate");
        let is_costly = kind == Kind::Retry || self.is_each_attempt_last();
        let backoff_max = if is_costly { RETRY_BACKOFF_MAX } else { FRESH_BACKOFF_MAX };
        self.hold(now, kind, (gate.backoff * 2).min(backoff_max));
        self.is_probing = true;
    }

    /// Records the result of an attempt.
    pub(super) fn record(
        &mut self,
        now: Duration,
        kind: Kind,
        event: EventId,
        health: Health,
    ) -> Option<Change> {
        let was_probing = std::mem::take(&mut self.is_probing);
        let held_fresh = self.holds(Kind::Fresh);
        match health {
            Health::Unknown => return None,
            Health::Working => {
                let was_probed = self.gates.values().any(|gate| gate.backoff > BACKOFF_MIN);
                self.close();
                return (held_fresh || was_probed).then_some(Change::Closed);
            }
            Health::Refusing if self.failures < REFUSALS_MAX && !self.is_each_attempt_last() => {
                self.witnesses.clear();
                self.witness_failures = 0;
                self.gates.remove(&Kind::Fresh);
            }
            Health::Refusing | Health::Erring | Health::Failing => {
                let is_witness = kind == Kind::Fresh || self.witnesses.contains(&event);
                if is_witness && self.witness_failures < self.failures_max {
                    self.witnesses.insert(event);
                    self.witness_failures += 1;
                }
            }
        }
        self.failures = self.failures.saturating_add(1);
        self.open_gates(now);
        if health == Health::Erring && kind == Kind::Fresh && self.search(now) {
            return None;
        }
        // Bad events among good ones hold their retries back all the time, which would flood the log.
        let is_notable = was_probing || (self.holds(Kind::Fresh) && !held_fresh);
        is_notable.then(|| Change::Opened(self.open_for(now)))
    }

    /// Notes that the next result is that of an event with a single attempt. The others may be like it.
    pub(super) fn note_single_attempt(&mut self) {
        self.has_failed_single = true;
    }

    /// Returns true if a failure or a lost lease is likely to make a dead letter.
    pub(super) fn is_each_attempt_last(&self) -> bool {
        self.has_single_attempt || self.has_failed_single
    }

    /// Lets a retry probe at once, because an untried event waits for its slot.
    pub(super) fn hasten_retries(&mut self, now: Duration) {
        self.gates.entry(Kind::Retry).and_modify(|gate| gate.until = gate.until.min(now));
    }

    pub(super) fn close(&mut self) {
        *self = Self::new(self.failures_max, self.has_single_attempt);
    }

    /// Returns the number of consecutive failures.
    pub(super) fn failures(&self) -> u32 {
        self.failures
    }

    pub(super) fn report(&self, now: Duration) -> BreakerReport {
        if self.gates.is_empty() {
            BreakerReport::Closed
        } else if self.is_probing {
            BreakerReport::HalfOpen
        } else {
            open_report(self.open_for(now))
        }
    }

    /// Brings the next probe forward, unless the outage is new or the search is over.
    fn search(&mut self, now: Duration) -> bool {
        let is_costly = self.is_each_attempt_last();
        let Some(gate) = self.gates.get_mut(&Kind::Fresh) else { return false };
        if is_costly || gate.backoff < FRESH_BACKOFF_MAX || self.searched == SEARCH_PROBES_MAX {
            return false;
        }
        gate.until = gate.until.min(now + SEARCH_PAUSE);
        self.searched += 1;
        true
    }

    fn open_gates(&mut self, now: Duration) {
        for kind in [Kind::Retry, Kind::FailingPath, Kind::Fresh] {
            let failures = if kind == Kind::Fresh { self.witness_failures } else { self.failures };
            if self.failures_max > 0 && failures >= self.failures_max && !self.holds(kind) {
                self.hold(now, kind, BACKOFF_MIN);
            }
        }
    }

    fn hold(&mut self, now: Duration, kind: Kind, backoff: Duration) {
        let until = now + backoff;
        self.gates.insert(kind, Gate { until, backoff });
        // A retry is the probe only if no untried event is left.
        self.gates.entry(Kind::Retry).and_modify(|gate| gate.until = gate.until.max(until));
    }

    fn open_for(&self, now: Duration) -> Duration {
        self.gates.values().filter_map(|gate| gate.until.checked_sub(now)).min().unwrap_or_default()
    }
}

/// Returns the report of an endpoint that posts nothing for this time.
pub(super) fn open_report(span: Duration) -> BreakerReport {
    BreakerReport::Open { ms: u64::try_from(span.as_millis()).unwrap_or(u64::MAX) }
}

const BACKOFF_MIN: Duration = Duration::from_secs(1);
/// The longest time between probes while untried events wait.
pub(super) const FRESH_BACKOFF_MAX: Duration = Duration::from_secs(4);
const SEARCH_PAUSE: Duration = Duration::from_millis(50);
/// Half of a lane's look-ahead, so that the retries of a search leave room for new events.
const SEARCH_PROBES_MAX: u32 = 500;
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(300);
/// A receiver that refuses this many posts in a row counts as failing.
const REFUSALS_MAX: u32 = 1000;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Breaker, BreakerReport, Change, Health, Kind, REFUSALS_MAX};

    const START: Duration = Duration::ZERO;

    fn after(mut breaker: Breaker, count: u32, kind: Kind, health: Health) -> Breaker {
        for seq in 0..count {
            breaker.record(START, kind, (0, seq.into()), health);
        }
        breaker
    }

    /// Returns the seconds between ten probes that fail.
    fn backoffs(breaker: &mut Breaker, kind: Kind) -> Vec<u64> {
        let mut now = START;
        let mut backoffs = Vec::new();
        for seq in 0..10 {
            let next = breaker.next_probe(kind).unwrap();
            backoffs.push((next - now).as_secs());
            now = next;
            breaker.probe(now, kind);
            assert_eq!(breaker.report(now), BreakerReport::HalfOpen);
            breaker.record(now, kind, (0, seq), Health::Failing);
        }
        backoffs
    }

    #[test]
    fn events_that_failed_before_the_last_success_hold_back_only_retries() {
        let breaker = after(Breaker::new(5, false), 4, Kind::Fresh, Health::Failing);
        let breaker = after(breaker, 1, Kind::Fresh, Health::Working);
        let breaker = after(breaker, 500, Kind::Retry, Health::Failing);
        assert!(breaker.holds(Kind::Retry));
        assert!(!breaker.holds(Kind::Fresh));
    }

    #[test]
    fn failed_probes_by_retries_do_not_delay_a_fresh_event() {
        let mut breaker = after(Breaker::new(5, false), 5, Kind::Fresh, Health::Failing);
        assert_eq!(backoffs(&mut breaker, Kind::Retry), [1, 2, 4, 8, 16, 32, 64, 128, 256, 300]);
        assert_eq!(breaker.next_probe(Kind::Fresh), Some(Duration::from_secs(1)));
    }

    #[test]
    fn a_dead_receiver_gets_one_probe_in_four_seconds_until_it_works() {
        let mut breaker = after(Breaker::new(5, false), 5, Kind::Fresh, Health::Failing);
        assert_eq!(backoffs(&mut breaker, Kind::Fresh), [1, 2, 4, 4, 4, 4, 4, 4, 4, 4]);
        assert_eq!(breaker.next_probe(Kind::Retry), breaker.next_probe(Kind::Fresh));
        assert_eq!(breaker.record(START, Kind::Fresh, (0, 0), Health::Working), Some(Change::Closed));
        assert_eq!(breaker.report(START), BreakerReport::Closed);
    }

    #[test]
    fn a_search_is_bounded_and_uses_no_last_attempt() {
        for (has_single_attempt, expected) in [(false, 510), (true, 5)] {
            let mut breaker = after(Breaker::new(5, has_single_attempt), 5, Kind::Fresh, Health::Erring);
            let mut probes = 0;
            while let Some(now) = breaker.next_probe(Kind::Fresh).filter(|at| at.as_secs() <= 60) {
                breaker.probe(now, Kind::Fresh);
                breaker.record(now, Kind::Fresh, (0, probes), Health::Erring);
                assert!(breaker.next_probe(Kind::Retry) > Some(now + Duration::from_secs(1)));
                probes += 1;
            }
            assert_eq!(probes, expected);
        }
    }

    #[test]
    fn probes_that_make_dead_letters_become_rare() {
        let mut breaker = after(Breaker::new(5, true), 5, Kind::Fresh, Health::Refusing);
        assert_eq!(backoffs(&mut breaker, Kind::Fresh).last(), Some(&300));
    }

    #[test]
    fn only_a_long_run_of_refusals_holds_back_fresh_events() {
        let breaker = after(Breaker::new(5, false), REFUSALS_MAX, Kind::Fresh, Health::Refusing);
        assert!(breaker.holds(Kind::Retry));
        assert!(!breaker.holds(Kind::Fresh));
        assert!(after(breaker, 5, Kind::Fresh, Health::Refusing).holds(Kind::Fresh));
    }

    #[test]
    fn a_disabled_breaker_stays_closed() {
        let breaker = after(Breaker::new(0, false), 2000, Kind::Fresh, Health::Failing);
        assert_eq!(breaker.report(START), BreakerReport::Closed);
    }
}

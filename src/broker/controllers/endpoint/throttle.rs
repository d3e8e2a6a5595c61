//! The rate limiter and circuit breaker of a webhook endpoint, as a pure state machine.
//!
//! ```text
//! closed --consecutive failures--> open --backoff ends--> half-open --probe succeeds--> closed
//!                                   ^                         |
//!                                   '------ probe fails ------'  (the backoff doubles)
//! ```
//!
//! A receiver's `Retry-After` suspends all posts for that time, whatever the state of the circuit.
//! The rate limiter is a token bucket that holds a tenth of a second. The caller passes the time,
//! measured from any fixed origin.

use std::time::Duration;

/// The rate limiter and circuit breaker of one endpoint on one node.
#[derive(Clone, Debug)]
pub(super) struct Throttle {
    /// Consecutive failures that open the circuit; zero disables the breaker.
    failures_max: u32,
    /// The interval between posts; zero means no rate limit.
    interval: Duration,
    /// Time of the next post if posts were evenly spaced.
    next: Duration,
    failures: u32,
    backoff: Duration,
    circuit: Circuit,
    /// No post starts before this time, because the receiver has asked for that.
    rests_until: Duration,
}

/// The state of the circuit breaker.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Circuit {
    /// Posts are allowed.
    Closed,
    /// No posts are allowed before `until`.
    Open { until: Duration },
    /// One probe is in flight. If it has no result by `until`, another may start.
    HalfOpen { until: Duration },
}

/// The decision on a request to post.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Entry {
    /// Post now. A probe tests whether the receiver has recovered.
    Go { is_probe: bool },
    /// Wait at least this long.
    Wait(Duration),
}

impl Throttle {
    /// Creates a throttle whose circuit opens after `failures_max` consecutive failures, or never
    /// if that is zero.
    pub(super) fn new(failures_max: u32) -> Self {
        let (next, interval) = (Duration::ZERO, Duration::ZERO);
        let (backoff, circuit) = (BACKOFF_MIN, Circuit::Closed);
        Self { failures_max, interval, next, failures: 0, backoff, circuit, rests_until: Duration::ZERO }
    }

    /// Sets the cluster-wide `rate` per second, of which this node gets the fraction `own / all`.
    /// Zero means no limit.
    pub(super) fn set_rate(&mut self, rate: u32, (own, all): (usize, usize)) {
        let (own, all) = (u128::try_from(own).unwrap_or(1), u128::try_from(all).unwrap_or(1));
        let nanos = (NANOS_PER_S * all).checked_div(u128::from(rate) * own).unwrap_or_default();
        self.interval = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
    }

    /// Decides whether an event may be posted now. A probe gets `probe_timeout` to produce a
    /// result.
    pub(super) fn enter(&mut self, now: Duration, probe_timeout: Duration) -> Entry {
        if now < self.rests_until {
            return Entry::Wait(self.rests_until - now);
        }
        match self.circuit {
            Circuit::Open { until } | Circuit::HalfOpen { until } if now < until => {
                return Entry::Wait(until - now);
            }
            Circuit::Closed | Circuit::Open { .. } | Circuit::HalfOpen { .. } => {}
        }
        let at = self.next.max(now);
        if at > now + BURST {
            return Entry::Wait(at - now - BURST);
        }
        self.next = at + self.interval;
        let is_probe = self.circuit != Circuit::Closed;
        if is_probe {
            self.circuit = Circuit::HalfOpen { until: now + probe_timeout };
        }
        Entry::Go { is_probe }
    }

    /// Suspends posting until the given time. Returns false if it is suspended already.
    pub(super) fn rest(&mut self, now: Duration, until: Duration) -> bool {
        let was_posting = now >= self.rests_until;
        self.rests_until = self.rests_until.max(until);
        was_posting
    }

    /// Returns the time until which nothing is posted, if that is after `now`.
    pub(super) fn suspended_until(&self, now: Duration) -> Option<Duration> {
        let open_until = if let Circuit::Open { until } = self.circuit { until } else { Duration::ZERO };
        Some(open_until.max(self.rests_until)).filter(|until| now < *until)
    }

    /// Records that the receiver has responded, which closes the circuit.
    pub(super) fn answered(&mut self) {
        (self.failures, self.backoff, self.circuit) = (0, BACKOFF_MIN, Circuit::Closed);
    }

    /// Closes the circuit and ends a rest.
    pub(super) fn resume(&mut self) {
        self.answered();
        self.rests_until = Duration::ZERO;
    }

    /// Records a failed post. Posts that started before the circuit opened do not change its state.
    pub(super) fn failed(&mut self, now: Duration, is_probe: bool) {
        self.failures = self.failures.saturating_add(1);
        let opens = match self.circuit {
            Circuit::Closed => self.failures_max > 0 && self.failures >= self.failures_max,
            Circuit::HalfOpen { .. } => is_probe,
            Circuit::Open { .. } => false,
        };
        if opens {
            self.circuit = Circuit::Open { until: now + self.backoff };
            self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// Returns the number of open deliveries to request, up to `most`, and the time until that
    /// changes by itself. It is 0 while posting is suspended, 1 for a probe, and otherwise what the
    /// rate allows within [`HELD`].
    pub(super) fn credits(&self, now: Duration, most: u32) -> (u32, Option<Duration>) {
        if let Some(until) = self.suspended_until(now) {
            return (0, Some(until - now));
        }
        match self.circuit {
            Circuit::Closed => {
                let soon = HELD.as_nanos().checked_div(self.interval.as_nanos());
                let soon = soon.map_or(u32::MAX, |soon| u32::try_from(soon).unwrap_or(u32::MAX));
                (most.min(soon.max(1)), None)
            }
            Circuit::Open { .. } | Circuit::HalfOpen { .. } => (1, None),
        }
    }

    pub(super) fn circuit(&self) -> Circuit {
        self.circuit
    }

    /// Returns the number of consecutive failures.
    pub(super) fn failures(&self) -> u32 {
        self.failures
    }
}

/// The first backoff of an open circuit.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
/// The longest backoff.
const BACKOFF_MAX: Duration = Duration::from_secs(300);
/// The burst size, as a duration at the configured rate.
const BURST: Duration = Duration::from_millis(100);
/// The broker holds only the deliveries that it can post within this time.
const HELD: Duration = Duration::from_secs(5);
const NANOS_PER_S: u128 = 1_000_000_000;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Circuit, Entry, Throttle};

    const GO: Entry = Entry::Go { is_probe: false };
    const PROBE: Entry = Entry::Go { is_probe: true };
    const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Returns a throttle whose circuit was opened by two failures.
    fn open() -> Throttle {
        let mut throttle = Throttle::new(2);
        for _ in 0..2 {
            assert_eq!(throttle.enter(ms(0), PROBE_TIMEOUT), GO);
            throttle.failed(ms(0), false);
        }
        throttle
    }

    #[test]
    fn a_rest_outlasts_the_success_of_a_concurrent_post() {
        let mut throttle = Throttle::new(0);
        assert!(throttle.rest(ms(0), ms(500)));
        assert!(!throttle.rest(ms(100), ms(300)));
        throttle.answered();
        assert_eq!(throttle.enter(ms(499), PROBE_TIMEOUT), Entry::Wait(ms(1)));
        assert_eq!(throttle.credits(ms(499), 8), (0, Some(ms(1))));
        assert_eq!(throttle.enter(ms(500), PROBE_TIMEOUT), GO);
    }

    #[test]
    fn failures_in_a_row_open_the_circuit_and_one_answer_between_does_not() {
        let mut throttle = Throttle::new(2);
        for _ in 0..5 {
            throttle.failed(ms(0), false);
            throttle.answered();
        }
        assert_eq!((throttle.circuit(), throttle.credits(ms(0), 8)), (Circuit::Closed, (8, None)));
        let mut throttle = open();
        assert_eq!(throttle.enter(ms(400), PROBE_TIMEOUT), Entry::Wait(ms(600)));
        assert_eq!(throttle.credits(ms(400), 8), (0, Some(ms(600))));
    }

    #[test]
    fn one_probe_is_admitted_and_its_result_decides_the_circuit() {
        let mut throttle = open();
        assert_eq!(throttle.credits(ms(1000), 8), (1, None));
        assert_eq!(throttle.enter(ms(1000), PROBE_TIMEOUT), PROBE);
        assert_eq!(
            throttle.enter(ms(1001), PROBE_TIMEOUT),
            Entry::Wait(ms(9999)),
            "a probe is already in flight"
        );
        throttle.failed(ms(1500), true);
        assert_eq!(throttle.circuit(), Circuit::Open { until: ms(3500) }, "twice as long");
        assert_eq!(throttle.enter(ms(3500), PROBE_TIMEOUT), PROBE);
        throttle.answered();
        assert_eq!((throttle.enter(ms(3501), PROBE_TIMEOUT), throttle.failures()), (GO, 0));
        throttle.failed(ms(3600), false);
        throttle.failed(ms(3600), false);
        assert_eq!(throttle.circuit(), Circuit::Open { until: ms(4600) }, "it begins anew");
    }

    #[test]
    fn an_earlier_in_flight_request_changes_the_circuit_only_on_success() {
        let mut throttle = open();
        let before = throttle.circuit();
        throttle.failed(ms(500), false);
        assert_eq!(throttle.circuit(), before);
        assert_eq!(throttle.enter(ms(1000), PROBE_TIMEOUT), PROBE);
        throttle.failed(ms(1100), false);
        assert_eq!(throttle.circuit(), Circuit::HalfOpen { until: ms(11_000) });
        throttle.answered();
        assert_eq!(throttle.circuit(), Circuit::Closed);
    }

    #[test]
    fn an_unanswered_probe_is_followed_by_another() {
        let mut throttle = open();
        assert_eq!(throttle.enter(ms(1000), PROBE_TIMEOUT), PROBE);
        assert_eq!(throttle.enter(ms(11_000), PROBE_TIMEOUT), PROBE);
    }

    #[test]
    fn backoff_is_at_most_five_minutes_and_zero_without_a_number() {
        let mut throttle = open();
        let mut now = ms(0);
        for _ in 0..20 {
            let (_, backoff) = throttle.credits(now, 8);
            now += backoff.expect("the circuit is open");
            assert!(backoff <= Some(ms(300_000)), "{backoff:?}");
            assert_eq!(throttle.enter(now, PROBE_TIMEOUT), PROBE);
            throttle.failed(now, true);
        }
        let mut never = Throttle::new(0);
        (0..1000).for_each(|_| never.failed(ms(0), false));
        assert_eq!(never.circuit(), Circuit::Closed);
    }

    #[test]
    fn the_rate_holds_over_any_second_within_ten_percent() {
        let mut throttle = Throttle::new(0);
        throttle.set_rate(50, (1, 1));
        let mut posted = Vec::new();
        for at in 0..3000 {
            while throttle.enter(ms(at), PROBE_TIMEOUT) == GO {
                posted.push(at);
            }
        }
        for from in 0..2000 {
            let count = posted.iter().filter(|at| (from..from + 1000).contains(*at)).count();
            assert!((49..=57).contains(&count), "{count} in the second from {from} ms");
        }
        assert_eq!(throttle.credits(ms(0), 1000), (250, None));
        assert!(matches!(throttle.enter(ms(2999), PROBE_TIMEOUT), Entry::Wait(_)));
    }

    #[test]
    fn a_node_gets_the_share_of_the_rate_for_its_partitions() {
        let mut throttle = Throttle::new(0);
        throttle.set_rate(30, (1, 3));
        let posted = (0..10_000).filter(|at| throttle.enter(ms(*at), PROBE_TIMEOUT) == GO).count();
        assert!((100..=102).contains(&posted), "{posted} in ten seconds");
        throttle.set_rate(0, (1, 3));
        assert!((0..1000).all(|_| throttle.enter(ms(20_000), PROBE_TIMEOUT) == GO));
    }
}

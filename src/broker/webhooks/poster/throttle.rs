//! The rate limit of an endpoint, and the rests that its receiver asks for with `Retry-After`.
//!
//! The rate limiter is a token bucket. An attempt takes a token when it starts. A check may then delay
//! it, so a second, slightly larger bucket keeps delayed attempts from being sent in a burst.
//!
//! A rest sets the credits to zero, so no attempts are used. Like the breaker, it is soft state of the posting
//! node, and the next primary finds out for itself. A 410 instead pauses the consumer group, which is replicated.

use std::time::Duration;

use super::queue::Kind;

/// The throttle of one endpoint.
#[derive(Clone, Debug, Default)]
pub(super) struct Throttle {
    /// The interval between posts; zero means no rate limit.
    interval: Duration,
    /// The times of the next start and of the next send, if those were evenly spaced.
    next_start: Duration,
    next_send: Duration,
    rests_until: Duration,
    retries_rest_until: Duration,
}

impl Throttle {
    /// Sets the posts a second. Zero means no limit.
    pub(super) fn set_rate(&mut self, rate: u32) {
        self.interval = Duration::from_secs(1).checked_div(rate).unwrap_or_default();
    }

    /// Returns the earliest time at which an attempt of this kind may start.
    pub(super) fn ready_at(&self, kind: Kind) -> Duration {
        let ready_at = self.next_start.saturating_sub(START_BURST).max(self.rests_until);
        if kind == Kind::Retry { ready_at.max(self.retries_rest_until) } else { ready_at }
    }

    pub(super) fn start(&mut self, now: Duration) {
        assert!(now >= self.ready_at(Kind::Fresh), "an attempt must wait for the throttle");
        self.next_start = self.next_start.max(now) + self.interval;
    }

    /// Counts a send, or returns false if none is allowed now.
    pub(super) fn try_send(&mut self, now: Duration) -> bool {
        let is_allowed = now >= self.rests_until && now + SEND_BURST >= self.next_send;
        if is_allowed {
            self.next_send = self.next_send.max(now) + self.interval;
        }
        is_allowed
    }

    /// Suspends posting until the given time. Returns false if it is suspended already.
    pub(super) fn rest(&mut self, now: Duration, until: Duration) -> bool {
        let was_posting = now >= self.rests_until;
        self.rests_until = self.rests_until.max(until);
        was_posting
    }

    /// Keeps retries waiting beyond a rest of `span` that this attempt has caused. An event that always
    /// gets `Retry-After` would otherwise begin the next rest as soon as one ends.
    pub(super) fn delay_retries(&mut self, span: Duration, attempt: u32) {
        let delay = (span * attempt.saturating_sub(1).min(RETRY_DELAY_RESTS_MAX)).min(RETRY_DELAY_MAX);
        self.retries_rest_until = self.retries_rest_until.max(self.rests_until + delay);
    }

    /// Returns the time until which nothing is posted, if that is after `now`.
    pub(super) fn suspended_until(&self, now: Duration) -> Option<Duration> {
        (now < self.rests_until).then_some(self.rests_until)
    }

    /// Ends a rest.
    pub(super) fn resume(&mut self) {
        self.rests_until = Duration::ZERO;
        self.retries_rest_until = Duration::ZERO;
    }

    /// Returns the number of posts that the rate allows within [`HELD`], from 1 to `most`.
    pub(super) fn credits(&self, most: u32) -> u32 {
        let soon = HELD.as_nanos().checked_div(self.interval.as_nanos());
        let soon = soon.map_or(u32::MAX, |soon| u32::try_from(soon).unwrap_or(u32::MAX));
        most.min(soon.max(1))
    }
}

/// The sizes of the buckets, as durations at the configured rate.
const START_BURST: Duration = Duration::from_millis(50);
const SEND_BURST: Duration = Duration::from_millis(100);
/// The broker asks for the deliveries that it can post within this time.
const HELD: Duration = Duration::from_secs(5);
const RETRY_DELAY_RESTS_MAX: u32 = 4;
const RETRY_DELAY_MAX: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Kind, Throttle};

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn post(throttle: &mut Throttle, now: Duration) -> bool {
        let is_ready = now >= throttle.ready_at(Kind::Fresh);
        if is_ready {
            throttle.start(now);
            assert!(throttle.try_send(now));
        }
        is_ready
    }

    #[test]
    fn the_longest_rest_holds_and_retries_wait_beyond_it() {
        let mut throttle = Throttle::default();
        assert!(throttle.rest(ms(0), ms(500)));
        assert!(!throttle.rest(ms(100), ms(300)));
        assert!(!throttle.try_send(ms(499)));
        throttle.delay_retries(ms(500), 1);
        assert_eq!(throttle.ready_at(Kind::Retry), ms(500));
        throttle.delay_retries(ms(500), 3);
        assert_eq!(throttle.ready_at(Kind::Retry), ms(1500));
        assert_eq!(throttle.ready_at(Kind::Fresh), ms(500));
    }

    #[test]
    fn the_rate_holds_over_any_second_within_ten_percent() {
        let mut throttle = Throttle::default();
        throttle.set_rate(50);
        let posted: Vec<u64> = (0..3000).filter(|at| post(&mut throttle, ms(*at))).collect();
        for from in 0..2000 {
            let count = posted.iter().filter(|at| (from..from + 1000).contains(*at)).count();
            assert!((49..=55).contains(&count), "{count} in the second from {from} ms");
        }
        assert_eq!(throttle.credits(1000), 250);
    }

    #[test]
    fn delayed_attempts_are_not_sent_in_a_burst() {
        let mut throttle = Throttle::default();
        throttle.set_rate(50);
        (0..50).for_each(|number| throttle.start(ms(number * 20)));
        assert_eq!((0..50).filter(|_| throttle.try_send(ms(1000))).count(), 6);
    }
}

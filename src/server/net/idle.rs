//! Decides when a client's connection is idle, and which one makes room on a full port.
//!
//! Only whole requests count as use. A peer that sends a handshake or a request byte by byte is as
//! idle as one that sends nothing.

use std::time::{Duration, Instant};

/// The request activity of one connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    /// The time of the last request or answer, or else of the accept.
    since: Instant,
    unanswered: usize,
    was_used: bool,
}

impl Usage {
    pub(crate) fn new(now: Instant) -> Self {
        Self { since: now, unanswered: 0, was_used: false }
    }

    pub(crate) fn asked(&mut self, requests: usize, now: Instant) {
        *self = Self { since: now, unanswered: self.unanswered + requests, was_used: true };
    }

    pub(crate) fn answered(&mut self, requests: usize, now: Instant) {
        (self.since, self.unanswered) = (now, self.unanswered.saturating_sub(requests));
    }

    /// Stops waiting for answers after `timeout` of silence, on a port that may drop requests.
    pub(crate) fn give_up_after(&mut self, timeout: Duration, now: Instant) {
        if now >= self.since + timeout {
            self.unanswered = 0;
        }
    }

    pub(crate) fn was_used(&self) -> bool {
        self.was_used
    }

    /// The time at which the connection is to be closed; `None` while it waits for an answer.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let timeout = if self.was_used { IDLE_TIMEOUT } else { FIRST_REQUEST_TIMEOUT };
        (self.unanswered == 0).then(|| self.since + timeout)
    }
}

/// The connection that has been idle longest. One that waits for an answer is never chosen.
pub(crate) fn longest_idle<K>(connections: impl Iterator<Item = (K, Usage)>) -> Option<K> {
    let idle = connections.filter(|(_, usage)| usage.unanswered == 0);
    idle.min_by_key(|(_, usage)| usage.since).map(|(key, _)| key)
}

/// Time for a new connection to finish its handshake and its first request.
pub(crate) const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Time between the last answer and the end of the next request.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::{Duration, FIRST_REQUEST_TIMEOUT, IDLE_TIMEOUT, Instant, Usage, longest_idle};

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_connection_times_out_only_while_it_waits_for_no_answer() {
        let start = Instant::now();
        let mut usage = Usage::new(start);
        assert_eq!(usage.deadline(), Some(start + FIRST_REQUEST_TIMEOUT));
        usage.asked(2, start + SECOND);
        usage.answered(1, start + 2 * SECOND);
        assert_eq!(usage.deadline(), None);
        usage.answered(1, start + 900 * SECOND);
        assert_eq!(usage.deadline(), Some(start + 900 * SECOND + IDLE_TIMEOUT));
    }

    #[test]
    fn a_request_that_is_never_answered_does_not_keep_a_connection_for_ever() {
        let start = Instant::now();
        let mut usage = Usage::new(start);
        usage.asked(1, start);
        usage.give_up_after(90 * SECOND, start + 89 * SECOND);
        assert_eq!(usage.deadline(), None);
        usage.give_up_after(90 * SECOND, start + 90 * SECOND);
        assert_eq!(usage.deadline(), Some(start + IDLE_TIMEOUT));
    }

    #[test]
    fn the_longest_idle_connection_makes_room_and_a_busy_one_never() {
        let start = Instant::now();
        let [mut busy, mut recent, old] = [0, 1, 2].map(|seconds| Usage::new(start + seconds * SECOND));
        busy.asked(1, start);
        recent.asked(1, start + SECOND);
        recent.answered(1, start + 3 * SECOND);
        assert_eq!(longest_idle([("busy", busy), ("recent", recent), ("old", old)].into_iter()), Some("old"));
        assert_eq!(longest_idle([("busy", busy)].into_iter()), None);
    }
}

//! A rate limiter that needs no timer: the generic cell rate algorithm.

use std::time::Duration;

/// A token bucket that holds one second of its rate. A charge may overdraw it, so an item larger than
/// the bucket passes too, and later items wait until the debt is paid.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Bucket {
    /// The time at which the bucket is full again.
    full_at: Duration,
}

impl Bucket {
    /// Returns the time until the bucket has a token, or `None` if it has one now.
    pub(crate) fn wait(&self, now: Duration) -> Option<Duration> {
        self.full_at.checked_sub(now + CAPACITY).map(|debt| debt + RESOLUTION)
    }

    pub(crate) fn is_full(&self, now: Duration) -> bool {
        self.full_at <= now
    }

    /// Takes `amount` tokens. A rate of 0 means no limit.
    pub(crate) fn charge(&mut self, now: Duration, amount: u64, per_s: u64) {
        let Some(nanos) = (u128::from(amount) * 1_000_000_000).checked_div(u128::from(per_s)) else { return };
        let cost = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        self.full_at = self.full_at.max(now).saturating_add(cost);
    }
}

const CAPACITY: Duration = Duration::from_secs(1);
/// Clients are told a wait in whole milliseconds, rounded down.
const RESOLUTION: Duration = Duration::from_millis(1);

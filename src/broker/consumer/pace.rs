//! Adapts a subscription's window to a consumer that cannot work through it within one lease.
//!
//! Such a consumer's deliveries expire while they wait in its own buffer. If it got more for each
//! one that expires, all its work would be late for ever. So once it has proved to be slow:
//!
//! * its limit becomes the number of deliveries that it settles in half a lease;
//! * its expired deliveries count against the limit, because it still has to work through them;
//! * the limit grows again while it settles well within the lease.
//!
//! An expiry alone proves nothing, because a consumer may drop a delivery to have it retried. The
//! proof is a late settlement, or the expiry of a delivery that a working consumer has not reached.
//!
//! There is no such proof while a consumer works through what an earlier stream has sent it, or once
//! its expired deliveries are forgotten. So the limit also halves for each lease in which it settles
//! nothing that is known here, while its consumer group sends late settlements to any node.

use std::time::Duration;

use chronon_core::collections::sorted::SortedMap;
use chronon_db::events::GrantId;

/// A delivery, identified by its partition and grant.
pub(super) type DeliveryKey = (i32, GrantId);

/// The observed pace of one consumer. Deliveries are numbered in the order in which they were sent.
#[derive(Clone, Debug, Default)]
pub(super) struct Pace {
    /// `None` while the consumer keeps up.
    limit: Option<usize>,
    /// The deliveries that have expired without an answer, by number and by key.
    overdue: SortedMap<u64, DeliveryKey>,
    overdue_numbers: SortedMap<DeliveryKey, u64>,
    /// The highest number that was settled.
    newest_settled: u64,
    last_settled_at: Option<Duration>,
    /// The later of the last settlement and the first expiry since then.
    active_at: Duration,
    /// The settlements in the half lease that began at `counted_from`, and in the one before.
    counts: [usize; 2],
    counted_from: Duration,
    /// The shortest time to a settlement since the last slowdown, which estimates the handler's time.
    shortest: Option<Duration>,
    /// The timely settlements since the limit last grew.
    streak: usize,
    /// The time of the last settlement of any member of the group that a partition refused.
    stale_at: Option<Duration>,
    halved_at: Option<Duration>,
}

impl Pace {
    /// Returns the number of open deliveries that the consumer may have, unless it keeps up.
    pub(super) fn allowance(&self) -> Option<usize> {
        self.limit.map(|limit| limit.saturating_sub(self.overdue.len()))
    }

    pub(super) fn limit(&self) -> Option<usize> {
        self.limit
    }

    /// Returns the time at which an idle consumer is taken to have dropped its expired deliveries.
    pub(super) fn deadline(&self, lease: Duration) -> Option<Duration> {
        (!self.overdue.is_empty()).then(|| self.active_at + lease * IDLE_LEASES)
    }

    pub(super) fn on_time_passed(&mut self, now: Duration, lease: Duration) {
        if self.deadline(lease).is_some_and(|deadline| deadline <= now) {
            self.forget_overdue(u64::MAX);
        }
    }

    /// Records a settlement that came `age` after its grant, within the lease.
    pub(super) fn on_settled(
        &mut self,
        now: Duration,
        lease: Duration,
        number: u64,
        age: Duration,
        credits: usize,
    ) {
        self.count(now, lease, number);
        let Some(limit) = self.limit else { return };
        let shortest = *self.shortest.insert(self.shortest.map_or(age, |shortest| shortest.min(age)));
        self.streak += 1;
        // A consumer with slow handlers in parallel settles late without any queueing.
        let is_unqueued = age < (shortest * 5 / 4).min(lease * 9 / 10) && self.streak >= limit;
        // The limit doubles before the longer queue shows in the ages, so half a lease would leave no margin.
        if age < lease / 3 || is_unqueued {
            self.streak = 0;
            self.limit = Some(limit + 1).filter(|limit| *limit < credits);
        }
    }

    /// Records a settlement of a delivery that is not open. It matters only if that one has expired.
    pub(super) fn on_settled_late(&mut self, now: Duration, lease: Duration, key: DeliveryKey) {
        if let Some(number) = self.overdue_numbers.get(&key).copied() {
            self.count(now, lease, number);
            self.slow_down(now, lease);
        }
    }

    /// Records that a delivery with a shorter lease has left its slot, and may have timed out before.
    pub(super) fn on_maybe_late(&mut self, now: Duration, lease: Duration, credits: usize) {
        self.back_off(now, lease, credits);
        if self.stale_at.is_some_and(|at| now < at + lease) {
            self.limit = self.limit.map(|limit| (limit - 1).max(1));
            self.streak = 0;
        }
    }

    pub(super) fn on_expired(&mut self, now: Duration, lease: Duration, key: DeliveryKey, number: u64) {
        if self.overdue.is_empty() {
            self.active_at = now;
        }
        if self.overdue.len() >= OVERDUE_MAX
            && let Some((oldest, _)) = self.overdue.first_key_value()
        {
            self.forget_overdue(*oldest);
        }
        self.overdue.insert(number, key);
        self.overdue_numbers.insert(key, number);
        let is_working = self.last_settled_at.is_some_and(|at| now <= at + lease / 2);
        if is_working && number > self.newest_settled {
            self.slow_down(now, lease);
        }
    }

    /// Returns true if a late settlement of this age shows that the consumer is still behind.
    pub(super) fn is_recent(age: Duration, lease: Duration) -> bool {
        age < lease * (IDLE_LEASES + 1)
    }

    pub(super) fn on_stale_settlement(&mut self, now: Duration) {
        self.stale_at = Some(now);
    }

    /// Halves the limit if the consumer seems to be busy with old deliveries. Call it after an expiry.
    pub(super) fn back_off(&mut self, now: Duration, lease: Duration, credits: usize) {
        let is_within = |at: Option<Duration>, span| at.is_some_and(|at| now < at + span);
        if is_within(self.stale_at, lease * IDLE_LEASES)
            && !is_within(self.last_settled_at, lease)
            && !is_within(self.halved_at, lease / 2)
        {
            self.limit = Some((self.limit.unwrap_or(credits) / 2).max(1));
            self.halved_at = Some(now);
        }
    }

    fn count(&mut self, now: Duration, lease: Duration, number: u64) {
        self.roll(now, lease);
        self.counts[0] += 1;
        (self.last_settled_at, self.active_at) = (Some(now), now);
        self.newest_settled = self.newest_settled.max(number);
        // A consumer works in order, so it has dealt with the earlier ones in some way.
        self.forget_overdue(number);
    }

    fn slow_down(&mut self, now: Duration, lease: Duration) {
        self.roll(now, lease);
        self.limit = Some(self.counts[0].max(self.counts[1]).max(1));
        (self.shortest, self.streak) = (None, 0);
    }

    fn roll(&mut self, now: Duration, lease: Duration) {
        if now >= self.counted_from + lease {
            (self.counts, self.counted_from) = ([0, 0], now);
        } else if now >= self.counted_from + lease / 2 {
            (self.counts, self.counted_from) = ([0, self.counts[0]], self.counted_from + lease / 2);
        }
    }

    fn forget_overdue(&mut self, up_to: u64) {
        while self.overdue.first_key_value().is_some_and(|(number, _)| *number <= up_to)
            && let Some((_, key)) = self.overdue.pop_first()
        {
            self.overdue_numbers.remove(&key);
        }
    }
}

/// A consumer that has settled nothing for this many leases has dropped its expired deliveries.
const IDLE_LEASES: u32 = 2;
/// The number of expired deliveries that are remembered.
const OVERDUE_MAX: usize = 20_000;

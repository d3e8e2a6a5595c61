//! The flow-control window of a subscription, which limits its open deliveries across all partitions.
//!
//! Each partition enforces its own share of the credits. The window enforces the total, even if
//! there are fewer credits than partitions. A partition revokes a delivery that is not settled in
//! time, and the window mirrors that: a delivery occupies a slot until its lease ends.

use std::time::Duration;

use chronon_core::collections::sorted::SortedSet;
use chronon_core::types::{Op, Timestamp};
use chronon_db::events::{Deliveries, GrantId};

use super::delivery_map::DeliveryMap;
use super::pace::{DeliveryKey, Pace};
use crate::units::duration;

/// The open deliveries of one subscription.
#[derive(Clone, Debug)]
pub(super) struct Window {
    pub credits: usize,
    /// The group's ack timeout.
    pub lease: Duration,
    /// The number of further deliveries that the stream may receive.
    remaining: u64,
    open: DeliveryMap<Open>,
    /// A lower bound on the ends of the leases. Nearly all deliveries are settled long before, so
    /// they are not sorted by expiry.
    soonest: Option<Duration>,
    sent: u64,
    pace: Pace,
    /// The shorter lease of the last delivery that left its slot and may have been late, until the next expiry.
    missed_lease: Option<Duration>,
    /// True from such a delivery until the subscription has asked for late settlements.
    has_timed_out: bool,
}

#[derive(Clone, Copy, Debug)]
struct Open {
    /// The start of its current lease.
    since: Duration,
    /// The end of that lease in the cluster's time. It is unknown after a renewal.
    until: Option<Timestamp>,
    term: Option<Term>,
    /// Its position among the deliveries that were sent, from 1.
    number: u64,
}

/// The limits of a delivery that ends before the window's lease, both from the start of its current lease.
#[derive(Clone, Copy, Debug)]
pub(super) struct Term {
    /// That of its own consumer group. A subscription may span groups with different ones.
    pub ack_timeout: Duration,
    /// The rest of its job's timeout, which renewals do not extend.
    pub timeout: Duration,
}

impl Term {
    fn lease(self) -> Duration {
        self.ack_timeout.min(self.timeout)
    }
}

impl Window {
    pub(super) fn new(credits: usize, lease: Duration, deliveries_max: u64) -> Self {
        Self {
            credits,
            lease,
            remaining: deliveries_max,
            open: DeliveryMap::new(),
            soonest: None,
            sent: 0,
            pace: Pace::default(),
            missed_lease: None,
            has_timed_out: false,
        }
    }

    /// Returns the number of open deliveries that the consumer should have.
    pub(super) fn size(&self) -> usize {
        if self.remaining == 0 {
            return 0;
        }
        self.pace.allowance().map_or(self.credits, |allowance| allowance.min(self.credits))
    }

    /// Returns the limit that the consumer's pace imposes, if any.
    pub(super) fn paced_limit(&self) -> Option<usize> {
        self.pace.limit().filter(|limit| *limit < self.credits)
    }

    pub(super) fn has_slot(&self) -> bool {
        self.open.len() < self.size()
    }

    pub(super) fn free_slots(&self) -> usize {
        self.size().saturating_sub(self.open.len())
    }

    pub(super) fn has_open(&self) -> bool {
        self.open.len() > 0
    }

    /// Lets no further delivery enter.
    pub(super) fn stop(&mut self) {
        self.remaining = 0;
    }

    /// Returns true if the stream has had its last delivery, and none is open.
    pub(super) fn is_spent(&self) -> bool {
        self.remaining == 0 && !self.has_open()
    }

    pub(super) fn has_open_in(&self, partition: i32) -> bool {
        self.open_in(partition).next().is_some()
    }

    fn open_in(&self, partition: i32) -> impl Iterator<Item = (DeliveryKey, &Open)> {
        self.open.from(partition).take_while(move |(key, _)| key.0 == partition)
    }

    /// Returns the next time at which a slot may become free by itself.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.soonest.into_iter().chain(self.pace.deadline(self.lease)).min()
    }

    /// Gives a slot to a delivery whose lease began at `since`.
    pub(super) fn enter(&mut self, key: DeliveryKey, since: Duration, until: Option<Timestamp>) {
        (self.sent, self.remaining) = (self.sent + 1, self.remaining.saturating_sub(1));
        self.open.insert(key, Open { since, until, term: None, number: self.sent });
        let end = since + self.lease;
        self.soonest = Some(self.soonest.map_or(end, |soonest| soonest.min(end)));
    }

    /// Records the limits of a delivery that has just entered, if they end it before the window's lease.
    pub(super) fn limit(&mut self, key: DeliveryKey, term: Term) {
        if term.lease() < self.lease {
            self.open.get_mut(&key).expect("the delivery has a slot").term = Some(term);
        }
    }

    /// Returns true once after deliveries have left their slots that may have timed out.
    pub(super) fn take_timed_out(&mut self) -> bool {
        std::mem::take(&mut self.has_timed_out)
    }

    /// Frees the slots whose leases have ended. Returns true if there were any.
    pub(super) fn expire(&mut self, now: Duration) -> bool {
        let lease = self.lease;
        self.pace.on_time_passed(now, lease);
        if self.soonest.is_none_or(|soonest| soonest > now) {
            return false;
        }
        let before = self.open.len();
        let ended = self.open.iter().filter(|(_, open)| open.since + lease <= now);
        for (key, open) in ended.map(|(key, open)| (key, *open)).collect::<Vec<_>>() {
            self.open.remove(&key);
            self.pace.on_expired(now, lease, key, open.number);
        }
        self.soonest = self.open.iter().map(|(_, open)| open.since + lease).min();
        let has_freed = self.open.len() < before;
        if has_freed {
            self.missed_lease = None;
            self.pace.back_off(now, lease, self.credits);
        }
        has_freed
    }

    /// Frees the slot of a delivery that the consumer has worked on.
    pub(super) fn settle(&mut self, now: Duration, key: DeliveryKey) {
        let Some(Open { since, term, number, .. }) = self.open.remove(&key) else {
            return self.pace.on_settled_late(now, self.lease, key);
        };
        let age = now.saturating_sub(since);
        match term.map(Term::lease) {
            // Its time may have run out, so it is no sign that the consumer keeps up.
            Some(lease) if age >= lease * 9 / 10 => {
                self.missed_lease = Some(lease);
                self.has_timed_out = true;
                self.pace.on_maybe_late(now, lease, self.credits);
            }
            lease => self.pace.on_settled(now, lease.unwrap_or(self.lease), number, age, self.credits),
        }
    }

    /// Records that a member of the consumer's group has settled a delivery too late.
    pub(super) fn note_stale_settlement(&mut self, now: Duration) {
        self.pace.on_stale_settlement(now);
    }

    /// Records a late settlement that another node has received `age` ago. Call it after an expiry.
    pub(super) fn note_stale_elsewhere(&mut self, now: Duration, age: Duration) {
        let lease = self.missed_lease.unwrap_or(self.lease);
        if Pace::is_recent(age, lease) {
            self.pace.on_stale_settlement(now);
            self.pace.back_off(now, lease, self.credits);
        }
    }

    /// Frees the slot of a delivery that the consumer has given back unstarted.
    pub(super) fn release(&mut self, key: DeliveryKey) {
        self.open.remove(&key);
    }

    /// Restarts the lease of a delivery that is still in progress.
    pub(super) fn extend(&mut self, now: Duration, key: DeliveryKey) {
        if let Some(open) = self.open.get_mut(&key) {
            if let Some(term) = &mut open.term {
                term.timeout = term.timeout.saturating_sub(now.saturating_sub(open.since));
            }
            open.since = now;
            open.until = None;
        }
    }

    /// Frees the slots of a partition's deliveries that were no longer open as of `op`, because they
    /// were settled through another node or have timed out. Returns true if there were any.
    pub(super) fn recount(&mut self, now: Duration, partition: i32, op: Op, still: &Deliveries) -> bool {
        let open: SortedSet<GrantId> = still.deliveries.iter().map(|delivery| delivery.grant).collect();
        let listed_to = open.last().filter(|_| still.more).copied();
        let is_over = |grant: GrantId| {
            grant.op <= op && listed_to.is_none_or(|last| grant <= last) && !open.contains(&grant)
        };
        // The partition's lease starts earlier than this one, so one that is about to end here may
        // have expired there. So may one whose end precedes a later grant, if this broker learned of it late.
        let newest_end = still.deliveries.iter().map(|delivery| delivery.until).max().unwrap_or_default();
        let is_timely = |open: &Open| {
            now < open.since + self.lease * 9 / 10
                && open.until.is_none_or(|until| duration(newest_end.since(until)) < self.lease)
        };
        // `expire` goes by the window's lease, so a delivery with a shorter one would keep its slot for too long.
        let has_run_out =
            |open: &Open| open.term.is_some_and(|term| now >= open.since + term.lease() * 9 / 10);
        let over = self
            .open_in(partition)
            .filter(|((_, grant), open)| is_over(*grant) && (is_timely(open) || has_run_out(open)));
        let over: Vec<DeliveryKey> = over.map(|(key, _)| key).collect();
        over.iter().for_each(|key| self.settle(now, *key));
        !over.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::time::Duration;

    use chronon_core::types::{Op, Timestamp};
    use chronon_db::events::{Deliveries, Delivery, GrantId, Stored};

    use super::{DeliveryKey, Term, Window};

    const LEASE: Duration = Duration::from_secs(30);

    fn key(seq: u64) -> DeliveryKey {
        (1000, GrantId { op: Op::new(5), seq })
    }

    /// Runs `workers` handlers of `work` each against an endless backlog for 70 leases. Returns the
    /// timely and the late settlements of the last 10. By then, the slowest consumer has worked
    /// through the 100 deliveries that it was sent at the start.
    fn run(workers: usize, work: Duration) -> (u32, u32) {
        let mut window = Window::new(100, LEASE, u64::MAX);
        let mut buffer = VecDeque::new();
        let mut running = VecDeque::new();
        let mut seq = 0;
        let mut timely = 0;
        let mut late = 0;
        for now in (0..21_000).map(|tick| Duration::from_millis(100) * tick) {
            window.expire(now);
            while let Some((_, (seq, sent))) = running.pop_front_if(|(ends, _)| *ends <= now) {
                window.settle(now, key(seq));
                *if now < sent + LEASE { &mut timely } else { &mut late } += u32::from(now >= LEASE * 60);
            }
            while window.has_slot() {
                seq += 1;
                window.enter(key(seq), now, None);
                buffer.push_back((seq, now));
            }
            while running.len() < workers
                && let Some(next) = buffer.pop_front()
            {
                running.push_back((now + work, next));
            }
        }
        (timely, late)
    }

    #[test]
    fn a_slow_consumer_ends_up_busy_and_timely() {
        assert_eq!(run(1, Duration::from_millis(500)), (600, 0));
        assert_eq!(run(1, Duration::from_secs(5)), (60, 0));
        assert_eq!(run(1, Duration::from_secs(12)), (25, 0));
    }

    #[test]
    fn slow_handlers_in_parallel_keep_their_whole_window() {
        assert_eq!(run(100, Duration::from_secs(25)), (1200, 0));
    }

    #[test]
    fn a_consumer_that_skips_a_delivery_is_not_slowed_down() {
        let mut window = Window::new(2, LEASE, u64::MAX);
        window.enter(key(1), Duration::ZERO, None);
        window.enter(key(2), LEASE / 2, None);
        window.settle(LEASE * 3 / 4, key(2));
        assert!(window.expire(LEASE));
        assert_eq!((window.size(), window.paced_limit()), (2, None));
    }

    /// Returns the number of deliveries that a consumer gets in each lease if it settles none of them.
    fn sent_without_settlements(is_group_late: bool) -> Vec<u64> {
        let mut window = Window::new(8, LEASE, u64::MAX);
        let mut seq = 0;
        let lease = |now| {
            let before = seq;
            window.expire(now);
            while window.has_slot() {
                seq += 1;
                window.enter(key(seq), now, None);
            }
            if is_group_late {
                window.note_stale_settlement(now);
            }
            seq - before
        };
        (0..8).map(|count| LEASE * count).map(lease).collect()
    }

    #[test]
    fn a_consumer_that_drops_all_deliveries_keeps_its_window() {
        assert_eq!(sent_without_settlements(false), [8; 8]);
    }

    #[test]
    fn a_consumer_that_is_busy_with_deliveries_of_an_earlier_stream_gets_fewer() {
        assert_eq!(sent_without_settlements(true), [8, 0, 0, 4, 0, 0, 2, 0]);
    }

    #[test]
    fn only_a_recent_late_settlement_at_another_node_narrows_the_window() {
        let mut window = Window::new(8, LEASE, u64::MAX);
        window.note_stale_elsewhere(LEASE, LEASE * 3);
        assert_eq!(window.paced_limit(), None);
        window.note_stale_elsewhere(LEASE, LEASE);
        assert_eq!(window.paced_limit(), Some(4));
    }

    /// Runs `workers` handlers that need one tick for each job, and jobs that time out after 1 s.
    /// Returns the timely and the late settlements of the last 200 ticks.
    fn run_jobs(workers: usize, tick: Duration) -> (u32, u32) {
        let timeout = Duration::from_secs(1);
        let mut window = Window::new(100, LEASE, u64::MAX);
        let mut buffer = VecDeque::new();
        let mut seq = 0;
        let mut timely = 0;
        let mut late = 0;
        for count in 0..600 {
            let now = tick * count;
            for (seq, sent) in buffer.drain(..workers.min(buffer.len())) {
                let is_late = now >= sent + timeout;
                if is_late {
                    window.note_stale_settlement(now);
                }
                window.settle(now, key(seq));
                timely += u32::from(count >= 400 && !is_late);
                late += u32::from(count >= 400 && is_late);
            }
            while window.has_slot() {
                seq += 1;
                window.enter(key(seq), now, None);
                window.limit(key(seq), Term { ack_timeout: LEASE, timeout });
                buffer.push_back((seq, now));
            }
        }
        (timely, late)
    }

    #[test]
    fn a_consumer_whose_jobs_time_out_in_its_buffer_ends_up_busy_and_timely() {
        assert_eq!(run_jobs(1, Duration::from_millis(150)), (200, 0));
        assert_eq!(run_jobs(4, Duration::from_millis(400)), (800, 0));
    }

    #[test]
    fn a_window_that_has_grown_past_the_handlers_of_long_jobs_shrinks_at_once() {
        let (timely, late) = run_jobs(20, Duration::from_millis(600));
        assert!(timely > 3600 && late < 400, "{timely} jobs were timely and {late} late");
    }

    #[test]
    fn a_stream_holds_no_more_than_its_credits_and_stops_at_its_limit() {
        let mut window = Window::new(2, LEASE, 3);
        let now = Duration::ZERO;
        (1..=2).for_each(|seq| window.enter(key(seq), now, None));
        assert!(!window.has_slot());
        window.settle(now, key(1));
        assert!(window.has_slot());
        window.enter(key(3), now, None);
        (2..=3).for_each(|seq| window.settle(now, key(seq)));
        assert_eq!(window.size(), 0);
    }

    fn second(count: u64) -> Timestamp {
        Timestamp::from_nanos(count * 1_000_000_000)
    }

    /// Returns a partition's list with only the second delivery, granted at the second `start`.
    fn granted_at(start: u64) -> Deliveries {
        let stored = Stored { op: Op::new(1), index: 0, item: 0 };
        let next =
            Delivery { grant: key(2).1, attempt: 1, until: second(start + 30), offset: 2, due_ms: 0, stored };
        Deliveries { deliveries: vec![next], more: false }
    }

    #[test]
    fn a_job_that_has_timed_out_frees_its_slot_without_a_settlement() {
        let mut window = Window::new(1, LEASE, u64::MAX);
        let timeout = Duration::from_secs(2);
        window.enter(key(1), Duration::ZERO, Some(second(2)));
        window.limit(key(1), Term { ack_timeout: LEASE, timeout });
        assert!(window.recount(timeout, 1000, Op::new(9), &granted_at(2)));
        assert!(window.has_slot());
    }

    #[test]
    fn an_expiry_of_a_grant_that_arrived_late_is_no_settlement() {
        let mut window = Window::new(1, LEASE, u64::MAX);
        window.enter(key(1), LEASE / 4, Some(second(30)));
        assert!(!window.recount(LEASE, 1000, Op::new(9), &granted_at(30)));
        assert!(window.recount(LEASE, 1000, Op::new(9), &granted_at(29)));
    }

    #[test]
    fn deliveries_settled_elsewhere_free_slots_once_the_replica_has_seen_their_grants() {
        let mut window = Window::new(1, LEASE, u64::MAX);
        let now = Duration::ZERO;
        window.enter(key(1), now, None);
        assert!(!window.recount(now, 1000, Op::new(4), &Deliveries::default()));
        assert!(!window.recount(now, 1001, Op::new(9), &Deliveries::default()));
        assert!(window.recount(now, 1000, Op::new(9), &Deliveries::default()));
        assert!(window.has_slot());
    }
}

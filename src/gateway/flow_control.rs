//! The flow-control window of a subscription stream, which limits its open deliveries across all
//! partitions.
//!
//! Each partition enforces its own share of the credits. The window enforces the total, even if
//! there are fewer credits than partitions.
//!
//! A partition revokes a delivery that is not settled in time, and grants another. The window
//! mirrors that: a delivery occupies a slot until its lease ends. A delivery that has waited for a
//! slot for half its lease is released unseen.
//!
//! The window does not see settlements made through other gateways. While a delivery waits for a
//! slot, the partitions are therefore polled for what is still open.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use chronon_core::events::{Deliveries, GrantId, MemberId};
use chronon_core::types::Op;
use tokio::sync::{Notify, watch};
use tokio::time::timeout_at;

/// A delivery, identified by its partition and grant.
type DeliveryKey = (i32, GrantId);

/// A member of a consumer group in one partition.
#[derive(Clone, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub struct Membership {
    pub partition: i32,
    pub group: String,
    pub member: MemberId,
}

/// The flow-control window of one stream.
#[derive(Debug)]
pub struct Window {
    /// Each partition's share of the credits, once the subscriber has changed them.
    share: watch::Sender<Option<u32>>,
    open: Mutex<Open>,
    changed: Notify,
    /// The number of deliveries waiting for a slot.
    waiting: watch::Sender<usize>,
    /// True once another stream has taken over this stream's member.
    is_replaced: watch::Sender<bool>,
}

/// A guard that counts one waiting delivery.
struct Waits<'a>(&'a watch::Sender<usize>);

/// The result of waiting for a slot.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Entry {
    /// The delivery has a slot.
    Open,
    /// The wait took too long, so the delivery should go to another consumer.
    Late,
    /// The stream has reached its limit of events.
    Over,
}

#[derive(Debug)]
struct Open {
    credits: usize,
    /// The lease end and the lease duration of each open delivery.
    leases: BTreeMap<DeliveryKey, (Instant, Duration)>,
    /// A lower bound on the lease ends. Nearly all deliveries are settled long before, so they are
    /// not sorted by expiry.
    soonest: Option<Instant>,
    /// The number of further deliveries that the stream may receive.
    left: u64,
}

/// The windows of all streams, by group membership.
#[derive(Debug, Default)]
pub struct Windows(Mutex<BTreeMap<Membership, Weak<Window>>>);

impl Window {
    /// Waits for a slot for a delivery whose `lease` started at `granted`. A delivery that is
    /// already open keeps its slot.
    pub(super) async fn enter(&self, place: DeliveryKey, granted: Instant, lease: Duration) -> Entry {
        let patience = granted + lease / 2;
        let mut waits = None;
        loop {
            let changed = self.changed.notified();
            let now = Instant::now();
            let end = match lock(&self.open).admit(place, (granted + lease, lease), now) {
                Ok(entry) => return entry,
                Err(_) if now >= patience => return Entry::Late,
                Err(end) => end,
            };
            waits.get_or_insert_with(|| Waits::begin(&self.waiting));
            // Check again after either a notification or the timeout.
            let _is_late = timeout_at(end.min(patience).into(), changed).await;
        }
    }

    /// Changes the credits of the stream, of which each partition is to have `share`. Open
    /// deliveries stay.
    pub fn set_credits(&self, credits: u32, share: u32) {
        lock(&self.open).credits = usize::try_from(credits.max(1)).unwrap_or(usize::MAX);
        self.changed.notify_waiters();
        self.share.send_replace(Some(share));
    }

    /// Waits until a partition's share of the credits differs from `current`, and returns it.
    pub(super) async fn share_other_than(&self, current: u32) -> u32 {
        let mut share = self.share.subscribe();
        // The window owns the sender, so the wait cannot fail.
        let other = share.wait_for(|share| share.is_some_and(|share| share != current)).await;
        other.ok().and_then(|share| *share).unwrap_or(current)
    }

    /// Waits until another stream takes over this stream's member.
    pub(super) async fn is_replaced(&self) {
        // The window owns the sender, so the wait cannot fail.
        let _ = self.is_replaced.subscribe().wait_for(|is_replaced| *is_replaced).await;
    }

    /// Waits until some delivery is waiting for a slot.
    pub(super) async fn has_waiters(&self) {
        // The window owns the sender, so the wait cannot fail.
        let _ = self.waiting.subscribe().wait_for(|waiting| *waiting > 0).await;
    }

    /// Frees the slots of a partition's deliveries that were no longer open as of `op`. Returns
    /// true if it freed any.
    pub(super) fn recount(&self, partition: i32, op: Op, still: &Deliveries) -> bool {
        let open: BTreeSet<GrantId> = still.deliveries.iter().map(|delivery| delivery.grant).collect();
        let told_to = open.last().filter(|_| still.more).copied();
        let is_over = |grant: GrantId| {
            grant.op <= op && told_to.is_none_or(|last| grant <= last) && !open.contains(&grant)
        };
        let here = (partition, GrantId::default())..(partition + 1, GrantId::default());
        let over: Vec<DeliveryKey> = lock(&self.open)
            .leases
            .range(here)
            .map(|(place, _)| *place)
            .filter(|place| is_over(place.1))
            .collect();
        let makes_room = !over.is_empty();
        self.leave(over.into_iter());
        makes_room
    }

    fn leave(&self, places: impl Iterator<Item = DeliveryKey>) {
        let mut open = lock(&self.open);
        for place in places {
            open.leases.remove(&place);
        }
        drop(open);
        self.changed.notify_waiters();
    }
}

impl<'a> Waits<'a> {
    fn begin(waiting: &'a watch::Sender<usize>) -> Self {
        waiting.send_modify(|waiting| *waiting += 1);
        Self(waiting)
    }
}

impl Drop for Waits<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|waiting| *waiting -= 1);
    }
}

impl Open {
    /// Admits a delivery if there is a free slot.
    ///
    /// # Errors
    ///
    /// If the window is full, returns the earliest time at which a lease may expire.
    fn admit(
        &mut self,
        place: DeliveryKey,
        lease: (Instant, Duration),
        now: Instant,
    ) -> Result<Entry, Instant> {
        if self.soonest.is_some_and(|end| end <= now) {
            self.leases.retain(|_, (end, _)| *end > now);
            self.soonest = self.leases.values().map(|(end, _)| *end).min();
        }
        let is_full = self.leases.len() >= self.credits;
        if (is_full || self.left == 0) && !self.leases.contains_key(&place) {
            return self.soonest.filter(|_| self.left > 0).map_or(Ok(Entry::Over), Err);
        }
        self.left -= u64::from(self.leases.insert(place, lease).is_none());
        self.soonest = Some(self.soonest.map_or(lease.0, |end| end.min(lease.0)));
        Ok(Entry::Open)
    }
}

impl Windows {
    /// Creates the window of a new stream, which receives at most `most` deliveries. Signals any
    /// earlier stream with one of these memberships that it was replaced.
    pub fn open(
        &self,
        members: impl IntoIterator<Item = Membership>,
        credits: u32,
        most: u64,
    ) -> Arc<Window> {
        let credits = usize::try_from(credits.max(1)).unwrap_or(usize::MAX);
        let open = Open { credits, leases: BTreeMap::new(), soonest: None, left: most };
        let (open, changed) = (Mutex::new(open), Notify::new());
        let (waiting, is_replaced) = (watch::Sender::new(0), watch::Sender::new(false));
        let window =
            Arc::new(Window { share: watch::Sender::new(None), open, changed, waiting, is_replaced });
        let mut windows = lock(&self.0);
        windows.retain(|_, window| window.strong_count() > 0);
        for member in members {
            if let Some(earlier) =
                windows.insert(member, Arc::downgrade(&window)).and_then(|window| window.upgrade())
            {
                earlier.is_replaced.send_replace(true);
            }
        }
        window
    }

    /// Returns true if the member still belongs to this window.
    pub(super) fn is_of(&self, member: &Membership, window: &Arc<Window>) -> bool {
        self.window(member).is_some_and(|present| Arc::ptr_eq(&present, window))
    }

    /// Frees the slots of settled deliveries.
    pub(super) fn settled(&self, member: &Membership, places: impl Iterator<Item = DeliveryKey>) {
        if let Some(window) = self.window(member) {
            window.leave(places);
        }
    }

    /// Extends the leases of deliveries that are still in progress.
    pub(super) fn extended_leases(&self, member: &Membership, places: impl Iterator<Item = DeliveryKey>) {
        let Some(window) = self.window(member) else { return };
        let mut open = lock(&window.open);
        for place in places {
            if let Some((end, lease)) = open.leases.get_mut(&place) {
                *end = Instant::now() + *lease;
            }
        }
    }

    fn window(&self, member: &Membership) -> Option<Arc<Window>> {
        lock(&self.0).get(member).and_then(Weak::upgrade)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use chronon_core::events::{Deliveries, Delivery, GrantId, MemberId, Stored};
    use chronon_core::types::{Op, Timestamp};
    use tokio::time::timeout;

    use super::{DeliveryKey, Entry, Membership, Windows};

    const LEASE: Duration = Duration::from_secs(60);
    const SOON: Duration = Duration::from_millis(20);

    fn member(partition: i32, member: u128) -> Membership {
        Membership { partition, group: "g".to_owned(), member: MemberId(member) }
    }

    /// Returns a delivery whose op and sequence number are both `seq`.
    fn place(partition: i32, seq: u64) -> DeliveryKey {
        (partition, GrantId { op: Op::new(seq), seq })
    }

    #[tokio::test]
    async fn a_takeover_affects_only_the_partitions_of_the_new_stream() {
        let windows = Windows::default();
        let first = windows.open([member(1, 7), member(2, 7)], 1, u64::MAX);
        let _beside = windows.open([member(3, 7)], 1, u64::MAX);
        assert!(timeout(SOON, first.is_replaced()).await.is_err());
        let _instead = windows.open([member(2, 7)], 1, u64::MAX);
        assert!(timeout(SOON, first.is_replaced()).await.is_ok());
        assert_eq!([1, 2].map(|partition| windows.is_of(&member(partition, 7), &first)), [true, false]);
    }

    #[tokio::test]
    async fn a_stream_holds_no_more_than_its_credits_until_one_is_settled() {
        let windows = Windows::default();
        let window = windows.open([member(1, 7)], 2, u64::MAX);
        let enter = |place| window.enter(place, Instant::now(), LEASE);
        for place in [place(1, 1), place(2, 1), place(2, 1)] {
            assert_eq!(enter(place).await, Entry::Open);
        }
        assert!(timeout(SOON, enter(place(1, 2))).await.is_err());
        windows.settled(&member(1, 8), [place(1, 1)].into_iter());
        assert!(timeout(SOON, enter(place(1, 2))).await.is_err());
        windows.settled(&member(1, 7), [place(1, 1)].into_iter());
        assert_eq!(enter(place(1, 2)).await, Entry::Open);
    }

    #[tokio::test]
    async fn deliveries_settled_elsewhere_free_credits_once_the_partition_confirms() {
        let windows = Windows::default();
        let window = windows.open([member(1, 7)], 3, u64::MAX);
        let enter = |place| window.enter(place, Instant::now(), LEASE);
        for place in [place(1, 1), place(1, 2), place(2, 1)] {
            assert_eq!(enter(place).await, Entry::Open);
        }
        assert!(timeout(SOON, window.has_waiters()).await.is_err());
        let still = |seqs: &[u64], more| {
            let open = |seq| Delivery {
                grant: place(1, seq).1,
                attempt: 1,
                until: Timestamp::default(),
                offset: 0,
                due_ms: 0,
                stored: Stored { op: Op::new(1), index: 0, item: 0 },
            };
            Deliveries { deliveries: seqs.iter().copied().map(open).collect(), more }
        };
        let recounted = async {
            window.has_waiters().await;
            assert!(
                !window.recount(1, Op::new(1), &still(&[1], false)),
                "the second delivery was not granted by then"
            );
            assert!(
                !window.recount(1, Op::new(2), &still(&[1], true)),
                "the second delivery may be past the end of the list"
            );
            assert!(window.recount(1, Op::new(2), &still(&[1], false)));
        };
        assert_eq!(tokio::join!(enter(place(1, 3)), recounted).0, Entry::Open);
        assert!(timeout(SOON, window.has_waiters()).await.is_err(), "nobody waits any more");
        assert!(
            timeout(SOON, enter(place(2, 2))).await.is_err(),
            "the deliveries of partition 2 are still open"
        );
    }

    #[tokio::test]
    async fn expired_leases_free_credits_and_overdue_waiters_are_released() {
        let windows = Windows::default();
        let window = windows.open([member(1, 7)], 1, u64::MAX);
        let short = Duration::from_millis(100);
        let begun = Instant::now();
        assert_eq!(window.enter(place(1, 1), begun, short).await, Entry::Open);
        windows.extended_leases(&member(1, 7), [place(1, 1)].into_iter());
        assert_eq!(window.enter(place(1, 2), Instant::now(), LEASE).await, Entry::Open);
        assert!(begun.elapsed() >= short, "the first delivery held its credit for the full lease");
        assert_eq!(window.enter(place(1, 3), Instant::now(), short).await, Entry::Late);
    }

    #[tokio::test]
    async fn a_stream_learns_that_another_took_over_its_member() {
        let windows = Windows::default();
        let [window, other] = [7, 8].map(|id| windows.open([member(1, id)], 1, 1));
        assert!(timeout(SOON, window.is_replaced()).await.is_err());
        let next = windows.open([member(1, 7)], 1, 1);
        window.is_replaced().await;
        assert!(timeout(SOON, other.is_replaced()).await.is_err());
        assert!(timeout(SOON, next.is_replaced()).await.is_err());
    }

    #[tokio::test]
    async fn a_stream_that_reached_its_limit_takes_no_more() {
        let windows = Windows::default();
        let window = windows.open([member(1, 7)], 10, 2);
        let enter = |place| window.enter(place, Instant::now(), LEASE);
        assert_eq!((enter(place(1, 1)).await, enter(place(1, 2)).await), (Entry::Open, Entry::Open));
        windows.settled(&member(1, 7), [place(1, 1)].into_iter());
        assert_eq!((enter(place(1, 3)).await, enter(place(1, 2)).await), (Entry::Over, Entry::Open));
    }
}

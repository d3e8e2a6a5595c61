//! What is open on one stream, over all partitions: each partition keeps to its share of the credits, and all of them together to the
//! credits, even where these are fewer than partitions.
//!
//! A partition takes a delivery back that is not settled in time, and grants another one. So it is here: what is on the stream has its
//! room for as long as its lease, and whoever waits for room longer than half of one is to go back before it has begun.
//!
//! What is settled by way of other gateways is not heard of here: while somebody waits for room, the partitions are asked what is still open.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use chronon_core::events::{Deliveries, GrantId, MemberId};
use chronon_core::types::Op;
use tokio::sync::{Notify, watch};
use tokio::time::timeout_at;

/// A delivery, by its partition and its grant.
type Place = (i32, GrantId);

/// A member of a consumer group in one partition.
#[derive(Clone, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub struct Membership {
    pub partition: i32,
    pub group: String,
    pub member: MemberId,
}

/// The gate of a stream.
#[derive(Debug)]
pub struct Gate {
    /// Each partition's share of the credits, once the subscriber has changed them.
    share: watch::Sender<Option<u32>>,
    open: Mutex<Open>,
    changed: Notify,
    /// How many wait for room.
    waiting: watch::Sender<usize>,
    /// Whether another stream goes on as its member.
    is_replaced: watch::Sender<bool>,
}

/// Somebody who waits for room.
struct Waits<'a>(&'a watch::Sender<usize>);

/// What became of a delivery that was to enter.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Entry {
    /// It is on the stream.
    Open,
    /// There was no room for so long that somebody else may have it.
    Late,
    /// The stream has had as many as it is for.
    Over,
}

#[derive(Debug)]
struct Open {
    credits: usize,
    /// Until when each has its room, and how long that is after its consumer's last word.
    leases: BTreeMap<Place, (Instant, Duration)>,
    /// None of them ends earlier. Nearly all are settled long before, so they are not kept in the order of their ends.
    soonest: Option<Instant>,
    /// So many more may enter.
    left: u64,
}

/// The gates of all streams, by the members that they are in their partitions.
#[derive(Debug, Default)]
pub struct Gates(Mutex<BTreeMap<Membership, Weak<Gate>>>);

impl Gate {
    /// Waits for room for a delivery of which was heard at `granted`, and which is to be settled within `lease` from then on. One that was
    /// here before has its room.
    pub(super) async fn enter(&self, place: Place, granted: Instant, lease: Duration) -> Entry {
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
            // Woken or not, it is looked at again.
            let _is_late = timeout_at(end.min(patience).into(), changed).await;
        }
    }

    /// Changes the credits of the stream, of which each partition is to have `share`. Open deliveries stay.
    pub fn set_credits(&self, credits: u32, share: u32) {
        lock(&self.open).credits = usize::try_from(credits.max(1)).unwrap_or(usize::MAX);
        self.changed.notify_waiters();
        self.share.send_replace(Some(share));
    }

    /// Waits until a partition's share of the credits differs from `current`, and returns it.
    pub(super) async fn share_other_than(&self, current: u32) -> u32 {
        let mut share = self.share.subscribe();
        // The sender is the gate's.
        let other = share.wait_for(|share| share.is_some_and(|share| share != current)).await;
        other.ok().and_then(|share| *share).unwrap_or(current)
    }

    /// Once another stream goes on as this one's member.
    pub(super) async fn is_replaced(&self) {
        // The sender is the gate's.
        let _ = self.is_replaced.subscribe().wait_for(|is_replaced| *is_replaced).await;
    }

    /// Once somebody waits for room.
    pub(super) async fn is_crowded(&self) {
        // The sender is the gate's.
        let _ = self.waiting.subscribe().wait_for(|waiting| *waiting > 0).await;
    }

    /// Only these were open in a partition as of this op. Whether that makes room.
    pub(super) fn recount(&self, partition: i32, op: Op, still: &Deliveries) -> bool {
        let open: BTreeSet<GrantId> = still.deliveries.iter().map(|delivery| delivery.grant).collect();
        let told_to = open.last().filter(|_| still.more).copied();
        let is_over = |grant: GrantId| {
            grant.op <= op && told_to.is_none_or(|last| grant <= last) && !open.contains(&grant)
        };
        let here = (partition, GrantId::default())..(partition + 1, GrantId::default());
        let over: Vec<Place> = lock(&self.open)
            .leases
            .range(here)
            .map(|(place, _)| *place)
            .filter(|place| is_over(place.1))
            .collect();
        let makes_room = !over.is_empty();
        self.leave(over.into_iter());
        makes_room
    }

    fn leave(&self, places: impl Iterator<Item = Place>) {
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
    /// Lets a delivery in if there is room.
    ///
    /// # Errors
    /// When the first of those that are here may have to go.
    fn admit(&mut self, place: Place, lease: (Instant, Duration), now: Instant) -> Result<Entry, Instant> {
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

impl Gates {
    /// The gate of a stream that begins, and is for so many deliveries in all. An earlier stream that is one of these members hears
    /// that it is replaced.
    pub fn open(&self, members: impl IntoIterator<Item = Membership>, credits: u32, most: u64) -> Arc<Gate> {
        let credits = usize::try_from(credits.max(1)).unwrap_or(usize::MAX);
        let open = Open { credits, leases: BTreeMap::new(), soonest: None, left: most };
        let (open, changed) = (Mutex::new(open), Notify::new());
        let (waiting, is_replaced) = (watch::Sender::new(0), watch::Sender::new(false));
        let gate = Arc::new(Gate { share: watch::Sender::new(None), open, changed, waiting, is_replaced });
        let mut gates = lock(&self.0);
        gates.retain(|_, gate| gate.strong_count() > 0);
        for member in members {
            if let Some(earlier) = gates.insert(member, Arc::downgrade(&gate)).and_then(|gate| gate.upgrade())
            {
                earlier.is_replaced.send_replace(true);
            }
        }
        gate
    }

    /// Whether this is the gate of the member still.
    pub(super) fn is_of(&self, member: &Membership, gate: &Arc<Gate>) -> bool {
        self.gate(member).is_some_and(|present| Arc::ptr_eq(&present, gate))
    }

    /// Deliveries of a member were settled.
    pub(super) fn settled(&self, member: &Membership, places: impl Iterator<Item = Place>) {
        if let Some(gate) = self.gate(member) {
            gate.leave(places);
        }
    }

    /// Deliveries of a member go on.
    pub(super) fn prolonged(&self, member: &Membership, places: impl Iterator<Item = Place>) {
        let Some(gate) = self.gate(member) else { return };
        let mut open = lock(&gate.open);
        for place in places {
            if let Some((end, lease)) = open.leases.get_mut(&place) {
                *end = Instant::now() + *lease;
            }
        }
    }

    fn gate(&self, member: &Membership) -> Option<Arc<Gate>> {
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

    use super::{Entry, Gates, Membership, Place};

    const LEASE: Duration = Duration::from_secs(60);
    const SOON: Duration = Duration::from_millis(20);

    fn member(partition: i32, member: u128) -> Membership {
        Membership { partition, group: "g".to_owned(), member: MemberId(member) }
    }

    /// A delivery that was granted by an op of the same number as its event.
    fn place(partition: i32, seq: u64) -> Place {
        (partition, GrantId { op: Op::new(seq), seq })
    }

    #[tokio::test]
    async fn a_name_is_taken_over_in_those_partitions_alone_that_the_next_stream_is_for() {
        let gates = Gates::default();
        let first = gates.open([member(1, 7), member(2, 7)], 1, u64::MAX);
        let _beside = gates.open([member(3, 7)], 1, u64::MAX);
        assert!(timeout(SOON, first.is_replaced()).await.is_err());
        let _instead = gates.open([member(2, 7)], 1, u64::MAX);
        assert!(timeout(SOON, first.is_replaced()).await.is_ok());
        assert_eq!([1, 2].map(|partition| gates.is_of(&member(partition, 7), &first)), [true, false]);
    }

    #[tokio::test]
    async fn a_stream_holds_no_more_than_its_credits_until_one_is_settled() {
        let gates = Gates::default();
        let gate = gates.open([member(1, 7)], 2, u64::MAX);
        let enter = |place| gate.enter(place, Instant::now(), LEASE);
        for place in [place(1, 1), place(2, 1), place(2, 1)] {
            assert_eq!(enter(place).await, Entry::Open);
        }
        assert!(timeout(SOON, enter(place(1, 2))).await.is_err());
        gates.settled(&member(1, 8), [place(1, 1)].into_iter());
        assert!(timeout(SOON, enter(place(1, 2))).await.is_err());
        gates.settled(&member(1, 7), [place(1, 1)].into_iter());
        assert_eq!(enter(place(1, 2)).await, Entry::Open);
    }

    #[tokio::test]
    async fn what_was_settled_by_way_of_others_makes_room_once_the_partition_says_so() {
        let gates = Gates::default();
        let gate = gates.open([member(1, 7)], 3, u64::MAX);
        let enter = |place| gate.enter(place, Instant::now(), LEASE);
        for place in [place(1, 1), place(1, 2), place(2, 1)] {
            assert_eq!(enter(place).await, Entry::Open);
        }
        assert!(timeout(SOON, gate.is_crowded()).await.is_err());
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
            gate.is_crowded().await;
            assert!(!gate.recount(1, Op::new(1), &still(&[1], false)), "the second was not granted by then");
            assert!(!gate.recount(1, Op::new(2), &still(&[1], true)), "the second may be behind the first");
            assert!(gate.recount(1, Op::new(2), &still(&[1], false)));
        };
        assert_eq!(tokio::join!(enter(place(1, 3)), recounted).0, Entry::Open);
        assert!(timeout(SOON, gate.is_crowded()).await.is_err(), "nobody waits any more");
        assert!(timeout(SOON, enter(place(2, 2))).await.is_err(), "what partition 2 has is open");
    }

    #[tokio::test]
    async fn what_is_not_settled_in_time_makes_room_and_what_waits_longer_goes_back() {
        let gates = Gates::default();
        let gate = gates.open([member(1, 7)], 1, u64::MAX);
        let short = Duration::from_millis(100);
        let begun = Instant::now();
        assert_eq!(gate.enter(place(1, 1), begun, short).await, Entry::Open);
        gates.prolonged(&member(1, 7), [place(1, 1)].into_iter());
        assert_eq!(gate.enter(place(1, 2), Instant::now(), LEASE).await, Entry::Open);
        assert!(begun.elapsed() >= short, "the first one went on for its lease");
        assert_eq!(gate.enter(place(1, 3), Instant::now(), short).await, Entry::Late);
    }

    #[tokio::test]
    async fn a_stream_hears_that_another_one_goes_on_as_its_member() {
        let gates = Gates::default();
        let [gate, other] = [7, 8].map(|id| gates.open([member(1, id)], 1, 1));
        assert!(timeout(SOON, gate.is_replaced()).await.is_err());
        let next = gates.open([member(1, 7)], 1, 1);
        gate.is_replaced().await;
        assert!(timeout(SOON, other.is_replaced()).await.is_err());
        assert!(timeout(SOON, next.is_replaced()).await.is_err());
    }

    #[tokio::test]
    async fn a_stream_that_has_had_what_it_is_for_takes_no_more() {
        let gates = Gates::default();
        let gate = gates.open([member(1, 7)], 10, 2);
        let enter = |place| gate.enter(place, Instant::now(), LEASE);
        assert_eq!((enter(place(1, 1)).await, enter(place(1, 2)).await), (Entry::Open, Entry::Open));
        gates.settled(&member(1, 7), [place(1, 1)].into_iter());
        assert_eq!((enter(place(1, 3)).await, enter(place(1, 2)).await), (Entry::Over, Entry::Open));
    }
}

//! Background renewal of a subscription's deliveries.
//!
//! One task follows each delivery, and wakes at every third of the ack timeout. It renews a delivery
//! that the program holds. It releases one that still waits in the subscription's buffer: a renewal
//! would keep that event from other members, and a timeout would use an attempt that nobody saw.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::delivered::{Delivered, Receipt};
use super::error::EventsError;
use chronon_wire::proto::cronos_db as pb;

/// A delivery in a subscription's buffer. It is empty once the delivery was taken or released.
#[derive(Debug)]
pub(super) struct Buffered(Arc<Slot>);

type Slot = Mutex<Option<Delivered>>;

/// The renewal settings and state of one subscription.
#[derive(Clone, Debug)]
pub(super) struct Renewal {
    /// The time after its arrival for which a delivery is renewed. Zero turns renewal off.
    limit: Duration,
    /// False if the subscription has a limit of deliveries, which a released one would count
    /// against. Buffered deliveries are then renewed too.
    releases: bool,
    /// The ids of the deliveries that have a task.
    followed: Arc<Mutex<BTreeSet<String>>>,
}

impl Buffered {
    pub(super) fn take(self) -> Option<Delivered> {
        lock(&self.0).take()
    }
}

impl Renewal {
    pub(super) fn new(limit: Duration, is_counted: bool) -> Self {
        Self { limit, releases: !is_counted, followed: Arc::default() }
    }

    pub(super) fn is_on(&self) -> bool {
        !self.limit.is_zero()
    }

    /// Prepares a delivery for the buffer, and starts its task.
    pub(super) fn buffer(&self, mut delivered: Delivered) -> Buffered {
        let ack_timeout_ms = u64::try_from(delivered.message().ack_timeout_ms).unwrap_or_default();
        if !self.is_on() || ack_timeout_ms == 0 {
            return Buffered(Arc::new(Mutex::new(Some(delivered))));
        }
        // A resumed stream repeats the open deliveries. Releasing such a copy would take the
        // delivery from the program.
        if self.releases && !lock(&self.followed).insert(delivered.message().delivery_id.clone()) {
            return Buffered(Arc::default());
        }
        let (receipt, settled) = (delivered.receipt(), delivered.watch_settlement());
        let slot = Arc::new(Mutex::new(Some(delivered)));
        let period = Duration::from_millis(ack_timeout_ms) / RENEWALS_PER_TIMEOUT;
        tokio::spawn(self.clone().follow(receipt, Arc::downgrade(&slot), settled, period));
        Buffered(slot)
    }

    /// Looks after a delivery until it is settled or dropped, or its renewal ends.
    async fn follow(
        self,
        receipt: Receipt,
        slot: Weak<Slot>,
        mut settled: watch::Receiver<()>,
        period: Duration,
    ) {
        let unseen = tokio::select! {
            biased;
            _settled_or_dropped = settled.changed() => None,
            unseen = self.renew(&receipt, &slot, period) => unseen,
        };
        lock(&self.followed).remove(receipt.id());
        if let Some(unseen) = unseen
            && let Err(error) = unseen.release().await
        {
            tracing::debug!(%error, delivery = receipt.id(), "cannot release a buffered delivery; it times out instead");
        }
    }

    /// Renews a delivery up to the limit. Returns it instead if it is to be released.
    async fn renew(&self, receipt: &Receipt, slot: &Weak<Slot>, period: Duration) -> Option<Delivered> {
        let arrived = Instant::now();
        let mut ticks = interval_at(arrived + period, period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if let Some(unseen) = slot.upgrade().filter(|_| self.releases).and_then(|slot| lock(&slot).take())
            {
                return Some(unseen);
            }
            let delivery = receipt.id();
            if arrived.elapsed() >= self.limit {
                tracing::warn!(delivery, limit = ?self.limit, "a delivery is still unsettled at its renewal limit, so it will time out");
                return None;
            }
            match receipt.settle(pb::Disposition::InProgress, "", None).await {
                Ok(()) => {}
                Err(error @ EventsError::TimedOut { .. }) => {
                    tracing::debug!(%error, delivery, "cannot renew a delivery; trying again");
                }
                Err(error) => {
                    tracing::warn!(%error, delivery, "cannot renew a delivery, so its event may be delivered again");
                    return None;
                }
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// With three renewals in each ack timeout, a delivery survives the loss of one.
const RENEWALS_PER_TIMEOUT: u32 = 3;

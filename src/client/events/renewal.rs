//! Background renewal of a subscription's deliveries.
//!
//! One task follows each delivery, and wakes at every third of the ack timeout. It renews a delivery
//! that the program holds. It releases one that still waits in the subscription's buffer: a renewal
//! would keep that event from other members, and a timeout would use an attempt that nobody saw.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::connection::Gateways;
use super::delivered::{Delivered, Receipt};
use super::error::EventsError;
use chronon_wire::proto::ext::RenewRequest;
use chronon_wire::proto::ext::effect_service_client::EffectServiceClient;

/// A delivery in a subscription's buffer. It is empty once the delivery was taken or released.
#[derive(Debug)]
pub(super) struct Buffered(Arc<Slot>);

type Slot = Mutex<Option<Delivered>>;

/// The renewal settings and state of one subscription.
#[derive(Clone, Debug)]
pub(super) struct Renewal {
    gateways: Gateways,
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
    pub(super) fn new(gateways: Gateways, limit: Duration, is_counted: bool) -> Self {
        Self { gateways, limit, releases: !is_counted, followed: Arc::default() }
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
        let receipt = delivered.receipt();
        let settled = delivered.watch_settlement();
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
    async fn renew(&self, receipt: &Receipt, slot: &Weak<Slot>, mut period: Duration) -> Option<Delivered> {
        let arrived = Instant::now();
        let mut renewed_at = arrived;
        loop {
            sleep_until(renewed_at + period).await;
            renewed_at = Instant::now();
            if let Some(unseen) = slot.upgrade().filter(|_| self.releases).and_then(|slot| lock(&slot).take())
            {
                return Some(unseen);
            }
            let delivery = receipt.id();
            if arrived.elapsed() >= self.limit {
                tracing::warn!(delivery, limit = ?self.limit, "a delivery is still unsettled at its renewal limit, so it will time out");
                return None;
            }
            match self.renew_once(receipt).await {
                // The group's ack timeout may have been shortened.
                Ok(Some(lease)) => period = period.min(lease / RENEWALS_PER_TIMEOUT),
                Ok(None) => {}
                Err(error @ EventsError::TimedOut { .. }) => {
                    tracing::debug!(%error, delivery, "cannot renew a delivery; trying again");
                }
                Err(_) if receipt.is_cancelled() => return None,
                Err(error) => {
                    tracing::warn!(%error, delivery, "cannot renew a delivery, so its event may be delivered again");
                    return None;
                }
            }
        }
    }

    /// Returns the length of the new lease, if the node tells it. The `Ack` stream has no field for that.
    async fn renew_once(&self, receipt: &Receipt) -> Result<Option<Duration>, EventsError> {
        let ask = |channel, request| async move {
            let response = EffectServiceClient::new(channel).renew(request).await?;
            let lease_ms =
                response.metadata().get("lease-ms").and_then(|value| value.to_str().ok()?.parse().ok());
            Ok(response.map(|answer| (answer, lease_ms.map(Duration::from_millis))))
        };
        let (answer, lease) =
            self.gateways.call(RenewRequest { delivery_id: receipt.id().to_owned() }, ask).await?;
        if answer.cancelled {
            receipt.announce_cancel();
        }
        if answer.success { Ok(lease) } else { Err(EventsError::Refused { why: answer.error }) }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// With three renewals in each ack timeout, a delivery survives the loss of one.
const RENEWALS_PER_TIMEOUT: u32 = 3;

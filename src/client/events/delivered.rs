//! A delivered event and its settlement.

use std::sync::{Arc, Weak};
use std::time::Duration;

use chronon_core::events::WHY_BYTES_MAX;
use tokio::sync::watch;

use super::ack_stream::{Acks, outcome};
use super::batches::RunPlace;
use super::error::EventsError;
use super::event::millis;
use super::exchange::Requester;
use chronon_wire::internal::cronos_db as internal;
use chronon_wire::proto::cronos_db as pb;

/// A delivered event. Unless it is settled within the ack timeout, it is delivered again, to any
/// member. [`Subscribe::renew_for`](super::Subscribe::renew_for) gives a handler more time.
#[derive(Debug)]
pub struct Delivered {
    delivery: pb::Delivery,
    delivery_key: String,
    receipt: Receipt,
    /// `None` for a delivery from a node of version 0.2.0 or earlier.
    place: Option<RunPlace>,
    /// Tells the renewal task, if there is one, that the delivery was settled or dropped.
    settled: Option<watch::Sender<()>>,
    liveness: Arc<()>,
}

/// The means to settle a delivery, without its event.
#[derive(Clone, Debug)]
pub(super) struct Receipt {
    id: String,
    acks: Requester<Acks>,
}

impl Delivered {
    pub(super) fn new(
        mut delivery: internal::Delivery,
        place: Option<RunPlace>,
        acks: Requester<Acks>,
    ) -> Self {
        let delivery_key = std::mem::take(&mut delivery.delivery_key);
        let receipt = Receipt { id: delivery.delivery_id.clone(), acks };
        Self {
            delivery: delivery.into(),
            delivery_key,
            receipt,
            place,
            settled: None,
            liveness: Arc::default(),
        }
    }

    /// Returns a reference that dies when the delivery is dropped.
    pub(super) fn liveness(&self) -> Weak<()> {
        Arc::downgrade(&self.liveness)
    }

    pub(super) fn receipt(&self) -> Receipt {
        self.receipt.clone()
    }

    /// Returns a channel that changes when the delivery is settled, and closes when it is dropped.
    pub(super) fn watch_settlement(&mut self) -> watch::Receiver<()> {
        self.settled.get_or_insert_default().subscribe()
    }

    pub(super) fn stop_renewal(&self) {
        if let Some(settled) = &self.settled {
            settled.send_replace(());
        }
    }

    /// Returns the delivery's protobuf message.
    pub fn message(&self) -> &pb::Delivery {
        &self.delivery
    }

    /// Returns the event.
    pub fn event(&self) -> Option<&pb::Event> {
        self.delivery.event.as_ref()
    }

    /// Returns the event's payload.
    pub fn payload(&self) -> &[u8] {
        self.delivery.event.as_ref().map_or(&[], |event| &event.payload)
    }

    /// Returns the text that names the event in all its attempts, also after a restore. Deduplicate by it.
    /// Nodes before version 0.3.0 send none.
    pub fn delivery_key(&self) -> Option<&str> {
        Some(self.delivery_key.as_str()).filter(|key| !key.is_empty())
    }

    /// Returns the attempt number, from 1.
    pub fn attempt(&self) -> i32 {
        self.delivery.attempt
    }

    /// Acknowledges the delivery as processed. This succeeds even after the ack timeout, unless a
    /// later attempt has begun.
    ///
    /// # Errors
    /// [`EventsError::Refused`] if it is too late, in which case the event is delivered again. A
    /// retry after a lost response can also cause this.
    pub async fn ack(&self) -> Result<(), EventsError> {
        self.stop_renewal();
        if let Some(place) = &self.place
            && let Some(result) = place.ack().await
        {
            return result;
        }
        self.settle(pb::Disposition::Ack, "", None).await
    }

    /// Fails the attempt. The delivery is retried after `after`, or else after the group's backoff.
    ///
    /// # Errors
    /// As for [`Delivered::ack`].
    pub async fn nack(&self, why: &str, after: Option<Duration>) -> Result<(), EventsError> {
        self.settle(pb::Disposition::Nack, why, after).await
    }

    /// Dead-letters the delivery without further attempts.
    ///
    /// # Errors
    /// As for [`Delivered::ack`].
    pub async fn term(&self, why: &str) -> Result<(), EventsError> {
        self.settle(pb::Disposition::Term, why, None).await
    }

    /// Gives back an unstarted delivery. Any member may receive it, and no attempt is used.
    ///
    /// # Errors
    /// As for [`Delivered::ack`].
    pub async fn release(&self) -> Result<(), EventsError> {
        self.settle(pb::Disposition::Release, "", None).await
    }

    /// Restarts the ack timeout of a delivery that is still being processed.
    ///
    /// # Errors
    /// As for [`Delivered::ack`].
    pub async fn extend(&self) -> Result<(), EventsError> {
        self.receipt.settle(pb::Disposition::InProgress, "", None).await
    }

    async fn settle(
        &self,
        how: pb::Disposition,
        why: &str,
        after: Option<Duration>,
    ) -> Result<(), EventsError> {
        self.stop_renewal();
        self.receipt.settle(how, why, after).await
    }
}

impl Receipt {
    pub(super) fn id(&self) -> &str {
        &self.id
    }

    pub(super) async fn settle(
        &self,
        how: pb::Disposition,
        why: &str,
        after: Option<Duration>,
    ) -> Result<(), EventsError> {
        let ack = pb::AckRequest {
            delivery_id: self.id.clone(),
            success: how == pb::Disposition::Ack,
            // The server stores no more, and an oversized request would end the stream of all acks.
            error: why[..why.floor_char_boundary(WHY_BYTES_MAX)].to_owned(),
            disposition: how.into(),
            retry_delay_ms: after.map(millis).unwrap_or_default(),
            ..pb::AckRequest::default()
        };
        outcome(self.acks.ask(ack).await).await
    }
}

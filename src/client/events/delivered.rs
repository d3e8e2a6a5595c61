//! A delivered event and its settlement.

use std::sync::{Arc, Weak};
use std::time::Duration;

use chronon_db::events::{RESULT_BYTES_MAX, TRACE_BYTES_MAX, WHY_BYTES_MAX};
use tokio::sync::watch;

use super::ack_stream::{Acks, Cancellation, outcome};
use super::batches::RunPlace;
use super::error::EventsError;
use super::event::millis;
use super::exchange::Requester;
use chronon_wire::proto::cronos_db as pb;

/// A delivered event. Unless it is settled within the ack timeout, it is delivered again, to any
/// member. It is renewed while the program holds it; see [`Subscribe::renew_for`](super::Subscribe::renew_for).
#[derive(Debug)]
pub struct Delivered {
    delivery: pb::Delivery,
    acks: Requester<Acks>,
    place: RunPlace,
    /// Tells the renewal task, if there is one, that the delivery was settled or dropped.
    settled: Option<watch::Sender<()>>,
    /// The only strong reference, so that a weak one tells whether the delivery was dropped.
    cancellation: Arc<Cancellation>,
}

/// The part of a delivery that its renewal needs.
#[derive(Clone, Debug)]
pub(super) struct Receipt {
    id: String,
    cancellation: Weak<Cancellation>,
}

impl Delivered {
    pub(super) fn new(delivery: pb::Delivery, place: RunPlace, acks: Requester<Acks>) -> Self {
        Self { delivery, acks, place, settled: None, cancellation: Arc::default() }
    }

    /// Returns a reference that dies when the delivery is dropped.
    pub(super) fn liveness(&self) -> Weak<Cancellation> {
        Arc::downgrade(&self.cancellation)
    }

    pub(super) fn receipt(&self) -> Receipt {
        Receipt { id: self.delivery.delivery_id.clone(), cancellation: self.liveness() }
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
    pub fn delivery_key(&self) -> Option<&str> {
        Some(self.delivery.delivery_key.as_str()).filter(|key| !key.is_empty())
    }

    /// Returns the attempt number, from 1.
    pub fn attempt(&self) -> i32 {
        self.delivery.attempt
    }

    /// Returns the event's priority, if its publisher has set one.
    pub fn priority(&self) -> Option<u8> {
        self.job()?.priority?.try_into().ok()
    }

    /// Returns the event's flow, if it has one.
    pub fn flow(&self) -> Option<&str> {
        Some(self.job()?.flow.as_str()).filter(|flow| !flow.is_empty())
    }

    /// Returns the event's own limit of attempts, if it has one. 0 means no limit.
    pub fn max_attempts(&self) -> Option<u32> {
        self.job()?.max_attempts
    }

    /// Returns the event's own timeout of an attempt, if it has one.
    pub fn timeout(&self) -> Option<Duration> {
        self.job()?.timeout_ms.map(Duration::from_millis)
    }

    /// Acknowledges the delivery as processed. This succeeds even after the ack timeout, unless a
    /// later attempt has begun.
    ///
    /// # Errors
    /// [`EventsError::Refused`] if it is too late, in which case the event is delivered again. A
    /// retry after a lost response can also cause this.
    pub async fn ack(&self) -> Result<(), EventsError> {
        self.stop_renewal();
        if let Some(result) = self.place.ack(&self.cancellation).await {
            return result;
        }
        self.settle(pb::Disposition::Ack, pb::AckRequest::default()).await
    }

    /// Like [`Delivered::ack`], with a result of at most 64 KiB for [`Events::outcome`](super::Events::outcome).
    ///
    /// # Errors
    /// As for [`Delivered::ack`]. After a result that is too long, the delivery stays open.
    pub async fn ack_with_result(&self, result: impl Into<bytes::Bytes>) -> Result<(), EventsError> {
        let result = result.into();
        // An oversized request would end the stream of all acks.
        if result.len() > RESULT_BYTES_MAX {
            let why = format!(
                "the result has {} bytes, and the limit is {RESULT_BYTES_MAX}; store the data elsewhere and return a reference",
                result.len()
            );
            return Err(EventsError::Refused { why });
        }
        let ack = pb::AckRequest { result: Some(result), ..pb::AckRequest::default() };
        self.settle(pb::Disposition::Ack, ack).await
    }

    /// Fails the attempt. The delivery is retried after `after`, or else after the group's backoff.
    ///
    /// # Errors
    /// As for [`Delivered::ack`].
    pub async fn nack(&self, why: &str, after: Option<Duration>) -> Result<(), EventsError> {
        self.nack_with_stack(why, "", after).await
    }

    /// Like [`Delivered::nack`], with a stack trace. The first 8 KiB are stored.
    ///
    /// # Errors
    /// As for [`Delivered::ack`].
    pub async fn nack_with_stack(
        &self,
        why: &str,
        stack: &str,
        after: Option<Duration>,
    ) -> Result<(), EventsError> {
        self.settle(pb::Disposition::Nack, failure(why, stack, after)).await
    }

    /// Dead-letters the delivery without further attempts.
    ///
    /// # Errors
    /// As for [`Delivered::ack`].
    pub async fn term(&self, why: &str) -> Result<(), EventsError> {
        self.term_with_stack(why, "").await
    }

    /// Like [`Delivered::term`], with a stack trace. The first 8 KiB are stored.
    ///
    /// # Errors
    /// As for [`Delivered::ack`].
    pub async fn term_with_stack(&self, why: &str, stack: &str) -> Result<(), EventsError> {
        self.settle(pb::Disposition::Term, failure(why, stack, None)).await
    }

    /// Gives back an unstarted delivery. Any member may receive it, and no attempt is used.
    ///
    /// # Errors
    /// As for [`Delivered::ack`].
    pub async fn release(&self) -> Result<(), EventsError> {
        self.settle(pb::Disposition::Release, pb::AckRequest::default()).await
    }

    /// Restarts the ack timeout of a delivery that is still being processed.
    ///
    /// # Errors
    /// As for [`Delivered::ack`].
    pub async fn extend(&self) -> Result<(), EventsError> {
        self.send(pb::Disposition::InProgress, pb::AckRequest::default()).await
    }

    /// Returns true if a renewal or a settlement was refused because the event is cancelled.
    pub fn is_cancelled(&self) -> bool {
        self.cancellation.is_known()
    }

    /// Waits until [`Delivered::is_cancelled`] is true. That is
    /// at the first renewal after a cancel, so a handler can select between this and its work.
    pub async fn cancelled(&self) {
        self.cancellation.wait().await;
    }

    /// Returns the event's options, if its publisher has set any.
    pub fn job(&self) -> Option<&pb::JobOptions> {
        self.event()?.job.as_deref()
    }

    async fn settle(&self, how: pb::Disposition, ack: pb::AckRequest) -> Result<(), EventsError> {
        self.stop_renewal();
        self.send(how, ack).await
    }

    async fn send(&self, how: pb::Disposition, mut ack: pb::AckRequest) -> Result<(), EventsError> {
        ack.delivery_id.clone_from(&self.delivery.delivery_id);
        ack.success = how == pb::Disposition::Ack;
        ack.set_disposition(how);
        outcome(self.acks.ask(ack).await, &self.cancellation).await
    }
}

impl Receipt {
    pub(super) fn id(&self) -> &str {
        &self.id
    }

    pub(super) fn announce_cancel(&self) {
        if let Some(cancellation) = self.cancellation.upgrade() {
            cancellation.announce();
        }
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.cancellation.upgrade().is_some_and(|cancellation| cancellation.is_known())
    }
}

/// Returns the account of a failed attempt.
fn failure(why: &str, stack: &str, after: Option<Duration>) -> pb::AckRequest {
    pb::AckRequest {
        // The server stores no more, and an oversized request would end the stream of all acks.
        error: why[..why.floor_char_boundary(WHY_BYTES_MAX)].to_owned(),
        stack: stack[..stack.floor_char_boundary(TRACE_BYTES_MAX)].to_owned(),
        retry_delay_ms: after.map(millis).unwrap_or_default(),
        ..pb::AckRequest::default()
    }
}

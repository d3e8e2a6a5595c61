//! Subscriptions: receiving deliveries as a member of a consumer group, and settling them.
//!
//! If its gateway fails, a subscription resumes on another one as the same member.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use chronon_core::events::WHY_BYTES_MAX;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::connection::{Gateways, PAUSE};
use super::error::{EventsError, is_transient};
use super::event::{draw_name, millis};
use super::exchange::{Exchange, Requester};
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::event_service_client::EventServiceClient;

/// A builder for a subscription. The consumer group is created if it does not exist.
#[derive(Clone, Debug)]
pub struct Subscribe(pb::SubscribeRequest);

/// A stream of deliveries. Dropping it leaves the consumer group.
#[derive(Debug)]
pub struct Subscription(mpsc::Receiver<Result<Delivered, EventsError>>);

/// A delivered event. Unless it is settled within the ack timeout, it is delivered again, to any
/// member.
#[derive(Debug)]
pub struct Delivered {
    delivery: pb::Delivery,
    acks: Requester<Acks>,
}

impl Subscribe {
    /// Subscribes to all partitions of a topic, as a member of `group`.
    pub fn new(topic: impl Into<String>, group: impl Into<String>) -> Self {
        Self(pb::SubscribeRequest {
            topic: topic.into(),
            consumer_group: group.into(),
            partition_id: -1,
            ..pb::SubscribeRequest::default()
        })
    }

    /// Sets the maximum number of unsettled deliveries, 1 to 10,000. The default is 100.
    #[must_use]
    pub fn credits(mut self, credits: i32) -> Self {
        self.0.max_buffer_size = credits;
        self
    }

    /// Sets the member's name. Subscribing again under the same name resumes its open deliveries.
    #[must_use]
    pub fn named(mut self, member: impl Into<String>) -> Self {
        self.0.subscription_id = member.into();
        self
    }

    /// Sets the group's mode. An ordered group has one open delivery for each ordering key. An
    /// existing group must match.
    #[must_use]
    pub fn ordered(mut self, ordered: bool) -> Self {
        self.0.mode = if ordered { pb::GroupMode::Ordered } else { pb::GroupMode::Shared }.into();
        self
    }

    /// Limits the group to events whose meta has `value` at `key`. An existing group must match.
    #[must_use]
    pub fn filter(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.0.filter.insert(key.into(), value.into());
        self
    }

    /// Starts a new group at the next event that becomes ready, instead of the oldest retained one.
    #[must_use]
    pub fn latest(mut self) -> Self {
        self.0.start_offset = -1;
        self
    }

    /// Limits the total number of deliveries. The default, 0, means no limit.
    #[must_use]
    pub fn at_most(mut self, deliveries: u64) -> Self {
        self.0.max_events = deliveries;
        self
    }

    /// Sets the number of attempts before a delivery is dead-lettered. An existing group must
    /// match.
    #[must_use]
    pub fn max_deliver(mut self, attempts: u32) -> Self {
        self.0.max_deliver = attempts;
        self
    }

    /// Sets the time within which a delivery must be settled. An existing group must match.
    #[must_use]
    pub fn ack_timeout(mut self, timeout: Duration) -> Self {
        self.0.ack_timeout_ms = u32::try_from(super::event::millis(timeout)).unwrap_or(u32::MAX);
        self
    }
}

impl Subscription {
    pub(super) fn start(gateways: &Gateways, wanted: Subscribe) -> Result<Self, EventsError> {
        let Subscribe(mut wanted) = wanted;
        if wanted.subscription_id.is_empty() {
            wanted.subscription_id = draw_name()?;
        }
        let acks = Requester::new(gateways);
        // The member's credits bound the deliveries that are buffered here and at the gateway.
        let (sender, receiver) = mpsc::channel(DELIVERIES_AHEAD);
        tokio::spawn(run(gateways.clone(), wanted, acks, sender));
        Ok(Self(receiver))
    }

    /// Returns the next delivery. An error ends the stream.
    pub async fn next(&mut self) -> Option<Result<Delivered, EventsError>> {
        self.0.recv().await
    }
}

impl Stream for Subscription {
    type Item = Result<Delivered, EventsError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().0.poll_recv(context)
    }
}

impl Delivered {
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

    /// Returns the attempt number, from 1.
    pub fn attempt(&self) -> i32 {
        self.delivery.attempt
    }

    /// Acknowledges the delivery as processed.
    ///
    /// # Errors
    /// [`EventsError::Refused`] if it is too late, in which case the event is delivered again. A
    /// retry after a lost response can also cause this.
    pub async fn ack(&self) -> Result<(), EventsError> {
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
        self.settle(pb::Disposition::InProgress, "", None).await
    }

    async fn settle(
        &self,
        how: pb::Disposition,
        why: &str,
        after: Option<Duration>,
    ) -> Result<(), EventsError> {
        let ack = pb::AckRequest {
            delivery_id: self.delivery.delivery_id.clone(),
            success: how == pb::Disposition::Ack,
            // The server stores no more, and an oversized request would end the stream of all acks.
            error: why[..why.floor_char_boundary(WHY_BYTES_MAX)].to_owned(),
            disposition: how.into(),
            retry_delay_ms: after.map(millis).unwrap_or_default(),
            ..pb::AckRequest::default()
        };
        let answer = self.acks.ask(ack).await.wait().await?;
        if answer.success { Ok(()) } else { Err(EventsError::Refused { why: answer.error }) }
    }
}

/// The `Ack` stream. Its responses arrive in request order.
#[derive(Debug)]
struct Acks;

impl Exchange for Acks {
    type Question = pb::AckRequest;
    type Answer = pb::AckResponse;

    async fn open(
        channel: Channel,
        questions: ReceiverStream<pb::AckRequest>,
    ) -> Result<Streaming<pb::AckResponse>, Status> {
        EventServiceClient::new(channel).ack(questions).await.map(tonic::Response::into_inner)
    }

    fn number(_question: &mut pb::AckRequest, _number: u64) {}

    fn number_of(_answer: &pb::AckResponse) -> Option<u64> {
        None
    }
}

/// Tracks an outage of a subscription. A consumer cannot tell an outage from a quiet topic, so each
/// is logged once.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Outage {
    None,
    Since(Instant),
    Logged,
}

impl Outage {
    fn continues(&mut self, why: &Status) {
        match self {
            Self::None => *self = Self::Since(Instant::now()),
            Self::Since(since) if since.elapsed() >= OUTAGE_LOGGED_AFTER => {
                tracing::warn!(
                    why = why.message(),
                    "the subscription is interrupted; reconnecting until a node answers"
                );
                *self = Self::Logged;
            }
            Self::Since(_) | Self::Logged => {}
        }
    }

    fn ends(&mut self) {
        if std::mem::replace(self, Self::None) == Self::Logged {
            tracing::warn!("the subscription has resumed after an interruption");
        }
    }
}

/// Receives deliveries, reconnecting as needed, until the subscription is dropped or fails
/// permanently.
async fn run(
    gateways: Gateways,
    mut wanted: pb::SubscribeRequest,
    acks: Requester<Acks>,
    out: mpsc::Sender<Result<Delivered, EventsError>>,
) {
    let mut outage = Outage::None;
    loop {
        let connected = tokio::select! {
            connected = gateways.connect() => connected,
            () = out.closed() => return,
        };
        let taking = async {
            let channel = connected.as_ref().map(|connected| connected.channel.clone());
            let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
            take(channel, &mut wanted, &mut outage, &acks, &out).await
        };
        let taken = tokio::select! {
            taken = taking => taken,
            () = out.closed() => return,
        };
        match taken {
            Err(status) if !is_transient(&status) => {
                let _nobody_listens = out.send(Err(EventsError::of(&status))).await;
                return;
            }
            Ok(()) => {}
            Err(why) => {
                if let Some(refusal) = gateways.refusal() {
                    let _nobody_listens = out.send(Err(refusal)).await;
                    return;
                }
                tracing::debug!(%why, "reopening the subscription");
                outage.continues(&why);
            }
        }
        connected.iter().for_each(|connected| gateways.turn(connected));
        sleep(PAUSE).await;
    }
}

/// Receives deliveries from one stream until it ends.
async fn take(
    channel: Channel,
    wanted: &mut pb::SubscribeRequest,
    outage: &mut Outage,
    acks: &Requester<Acks>,
    out: &mpsc::Sender<Result<Delivered, EventsError>>,
) -> Result<(), Status> {
    let (sender, requests) = mpsc::channel(1);
    let sent = sender.send(wanted.clone()).await;
    sent.map_err(|error| Status::unavailable(error.to_string()))?;
    let mut client = EventServiceClient::new(channel).max_decoding_message_size(DELIVERY_BYTES_MAX);
    let mut deliveries = client.subscribe(ReceiverStream::new(requests)).await?.into_inner();
    outage.ends();
    while let Some(delivery) = deliveries.message().await? {
        let delivered = Delivered { delivery, acks: acks.clone() };
        if out.send(Ok(delivered)).await.is_err() {
            break;
        }
        if wanted.max_events == 1 {
            // That was the last delivery. Keep the stream open, so that the member can settle what
            // it holds.
            out.closed().await;
            break;
        }
        wanted.max_events = wanted.max_events.saturating_sub(1);
    }
    drop(sender);
    Ok(())
}

/// The maximum message size: an event with the largest payload, plus overhead.
const DELIVERY_BYTES_MAX: usize = 12 << 20;
const DELIVERIES_AHEAD: usize = 64;
/// Longer than a failover to another gateway takes.
const OUTAGE_LOGGED_AFTER: Duration = Duration::from_secs(1);

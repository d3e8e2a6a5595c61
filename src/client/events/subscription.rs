//! Subscriptions: receiving deliveries as a member of a consumer group.
//!
//! If its gateway fails, a subscription resumes on another one as the same member. It also resumes
//! with a new token.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::Stream;
use tonic::Status;
use tonic::transport::Channel;

use super::ack_stream::Acks;
use super::batches::RangeAcks;
use super::connection::{Gateways, PAUSE};
use super::credentials::login::Relogin;
use super::delivered::Delivered;
use super::error::{EventsError, is_transient};
use super::event::draw_name;
use super::exchange::Requester;
use super::held::Held;
use super::renewal::{Buffered, Renewal};
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::ext::SubscribeTopicsRequest;
use chronon_wire::proto::ext::batch_service_client::BatchServiceClient;

/// A builder for a subscription. The consumer group is created if it does not exist.
#[derive(Clone, Debug)]
pub struct Subscribe {
    request: pb::SubscribeRequest,
    /// Set for a subscription to several topics.
    topics: Option<Vec<String>>,
    renew_for: Duration,
}

/// A stream of deliveries. Dropping it leaves the consumer group.
#[derive(Debug)]
pub struct Subscription(mpsc::Receiver<Result<Buffered, EventsError>>);

impl Subscribe {
    /// Subscribes to all partitions of a topic, as a member of `group`.
    pub fn new(topic: impl Into<String>, group: impl Into<String>) -> Self {
        let request = pb::SubscribeRequest {
            topic: topic.into(),
            consumer_group: group.into(),
            partition_id: -1,
            ..pb::SubscribeRequest::default()
        };
        Self { request, topics: None, renew_for: Duration::MAX }
    }

    /// Subscribes to several topics. Each entry is a name, or a prefix that ends in `*`, which also
    /// matches the topics that are created later.
    pub fn to_topics(topics: impl IntoIterator<Item = impl Into<String>>, group: impl Into<String>) -> Self {
        Self { topics: Some(topics.into_iter().map(Into::into).collect()), ..Self::new("", group) }
    }

    /// Sets the maximum number of unsettled deliveries, 1 to 10,000. The default is 100.
    #[must_use]
    pub fn credits(mut self, credits: i32) -> Self {
        self.request.max_buffer_size = credits;
        self
    }

    /// Sets the member's name. Subscribing again under the same name resumes its open deliveries.
    #[must_use]
    pub fn named(mut self, member: impl Into<String>) -> Self {
        self.request.subscription_id = member.into();
        self
    }

    /// Lists the member as a worker of this name. Each of its attempts then records the name and its duration.
    #[must_use]
    pub fn worker(mut self, name: impl Into<String>) -> Self {
        self.request.worker = name.into();
        self
    }

    /// Sets the group's mode. An ordered group has one open delivery for each ordering key. An
    /// existing group must match.
    #[must_use]
    pub fn ordered(mut self, ordered: bool) -> Self {
        self.request.mode = if ordered { pb::GroupMode::Ordered } else { pb::GroupMode::Shared }.into();
        self
    }

    /// Limits the group to events whose meta has `value` at `key`. An existing group must match.
    #[must_use]
    pub fn filter(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.request.filter.insert(key.into(), value.into());
        self
    }

    /// Starts a new group at the next event that becomes ready, instead of the oldest retained one.
    #[must_use]
    pub fn latest(mut self) -> Self {
        self.request.start_offset = -1;
        self
    }

    /// Limits the total number of deliveries. The default, 0, means no limit.
    #[must_use]
    pub fn at_most(mut self, deliveries: u64) -> Self {
        self.request.max_events = deliveries;
        self
    }

    /// Sets the number of attempts before a delivery is dead-lettered, or 0 for no limit. An existing group
    /// must match.
    #[must_use]
    pub fn max_deliver(mut self, attempts: u32) -> Self {
        self.request.max_deliver = attempts;
        self.request.no_attempt_limit = attempts == 0;
        self
    }

    /// Sets the time within which a delivery must be settled. An existing group must match.
    #[must_use]
    pub fn ack_timeout(mut self, timeout: Duration) -> Self {
        self.request.ack_timeout_ms = u32::try_from(super::event::millis(timeout)).unwrap_or(u32::MAX);
        self
    }

    /// Limits the time after its arrival for which a delivery is renewed. By default, each one that the
    /// program holds is renewed until it is settled or dropped. Zero renews nothing.
    ///
    /// A renewal is sent at every third of the ack timeout by a Tokio task, so the handler must not
    /// block the runtime. A delivery that the program has not taken within the first third is
    /// released, and uses no attempt. With [`Subscribe::at_most`] it is renewed instead.
    #[must_use]
    pub fn renew_for(mut self, limit: Duration) -> Self {
        self.renew_for = limit;
        self
    }
}

impl Subscription {
    pub(super) fn start(gateways: &Gateways, wanted: Subscribe) -> Result<Self, EventsError> {
        let Subscribe { request: mut wanted, topics, renew_for } = wanted;
        if wanted.subscription_id.is_empty() {
            wanted.subscription_id = draw_name()?;
        }
        let acks = Requester::new(gateways);
        let renewal = Renewal::new(gateways.clone(), renew_for, wanted.max_events > 0);
        // The member's credits bound the deliveries that are buffered here and at the gateway.
        let (sender, receiver) =
            mpsc::channel(if renewal.is_on() { RENEWED_AHEAD } else { DELIVERIES_AHEAD });
        tokio::spawn(run(gateways.clone(), (wanted, topics), (acks, renewal), sender));
        Ok(Self(receiver))
    }

    /// Returns the next delivery. An error ends the stream.
    pub async fn next(&mut self) -> Option<Result<Delivered, EventsError>> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for Subscription {
    type Item = Result<Delivered, EventsError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let buffer = &mut self.get_mut().0;
        while let Some(buffered) = ready!(buffer.poll_recv(context)) {
            if let Some(next) = buffered.map(Buffered::take).transpose() {
                return Poll::Ready(Some(next));
            }
        }
        Poll::Ready(None)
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
    (mut wanted, topics): (pb::SubscribeRequest, Option<Vec<String>>),
    (acks, renewal): (Requester<Acks>, Renewal),
    out: mpsc::Sender<Result<Buffered, EventsError>>,
) {
    let mut outage = Outage::None;
    let mut relogin = gateways.relogin();
    let mut held = Held::default();
    let ranges = RangeAcks::new(gateways.clone(), acks.clone());
    loop {
        let connected = tokio::select! {
            connected = gateways.connect() => connected,
            () = out.closed() => return,
        };
        let taking = async {
            let channel = connected.as_ref().map(|connected| connected.channel.clone());
            let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
            take(
                channel,
                (&mut wanted, topics.clone()),
                &mut outage,
                &mut relogin,
                &mut held,
                (&acks, &ranges, &renewal),
                &out,
            )
            .await
        };
        let taken = tokio::select! {
            taken = taking => taken,
            () = out.closed() => return,
        };
        match taken {
            Err(status) if !is_transient(&status) => {
                held.expect_repeats();
                let Err(error) = relogin.recover(&status).await else { continue };
                let _nobody_listens = out.send(Err(error)).await;
                return;
            }
            Ok(()) => {}
            Err(why) => {
                if let Some(refusal) = gateways.refusal() {
                    let _nobody_listens = out.send(Err(refusal)).await;
                    return;
                }
                tracing::debug!(%why, "reopening the subscription");
                relogin.reset();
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
    (wanted, topics): (&mut pb::SubscribeRequest, Option<Vec<String>>),
    outage: &mut Outage,
    relogin: &mut Relogin<'_>,
    held: &mut Held,
    (acks, ranges, renewal): (&Requester<Acks>, &RangeAcks, &Renewal),
    out: &mpsc::Sender<Result<Buffered, EventsError>>,
) -> Result<(), Status> {
    let mut request = wanted.clone();
    if request.max_events > 0 {
        // The gateway counts repeats against the limit.
        request.max_events = request.max_events.saturating_add(held.expected_repeats());
    }
    let request = SubscribeTopicsRequest { topics: topics.unwrap_or_default(), subscription: Some(request) };
    let mut client = BatchServiceClient::new(channel).max_decoding_message_size(DELIVERY_BYTES_MAX);
    let mut batches = client.subscribe(request).await?.into_inner();
    outage.ends();
    relogin.accepted();
    while let Some(batch) = batches.message().await? {
        for (delivery, place) in batch.runs.into_iter().flat_map(|run| ranges.unpack(run)) {
            let delivered = Delivered::new(delivery, place, acks.clone());
            if !held.admit(&delivered) {
                continue;
            }
            let buffered = renewal.buffer(delivered);
            if out.send(Ok(buffered)).await.is_err() {
                return Ok(());
            }
            if wanted.max_events == 1 {
                // That was the last delivery. Keep the stream open, so that the member can settle what
                // it holds.
                out.closed().await;
                return Ok(());
            }
            wanted.max_events = wanted.max_events.saturating_sub(1);
        }
    }
    Ok(())
}

/// The maximum message size: an event with the largest payload, plus overhead.
const DELIVERY_BYTES_MAX: usize = 12 << 20;
const DELIVERIES_AHEAD: usize = 64;
/// Room for the most credits that a member can have. A delivery that waited unread in the stream
/// could be neither renewed nor released.
const RENEWED_AHEAD: usize = 10_000;
/// Longer than a failover to another gateway takes.
const OUTAGE_LOGGED_AFTER: Duration = Duration::from_secs(1);

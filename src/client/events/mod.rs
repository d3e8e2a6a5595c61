//! An asynchronous client of the event database, over gRPC.
//!
//! [`Events`] is connected to any of several gateways, and goes on at the next one when that is lost: what was asked and not answered is
//! asked again. An event has a name, so one that is published twice is accepted once; a delivery has a token, so one is settled once.
//!
//! ```no_run
//! # async fn remind() -> Result<(), chronon::client::events::EventsError> {
//! use std::time::Duration;
//! use chronon::client::events::{Due, Events, NewEvent, Subscribe};
//!
//! let events = Events::connect(["http://127.0.0.1:9000"], Duration::from_secs(10)).await?;
//! events.publish(NewEvent::new("hello", "in two seconds").due(Due::In(Duration::from_secs(2)))).await?;
//! let mut deliveries = events.subscribe(Subscribe::new("hello", "me"))?;
//! while let Some(delivered) = deliveries.next().await {
//!     delivered?.ack().await?;
//! }
//! # Ok(())
//! # }
//! ```

mod connection;
mod error;
mod event;
mod exchange;
mod gateway;
mod ids;
mod publisher;
mod subscription;

use std::time::Duration;

use rustls::ClientConfig;
use tonic::transport::Channel;
use tonic::{Response, Status};

use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::event_service_client::EventServiceClient;
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::lifecycle_service_client::LifecycleServiceClient;
use chronon_wire::proto::ext::schedule_service_client::ScheduleServiceClient;
use connection::Gateways;
pub use error::EventsError;
pub use event::{Changed, Due, EventId, NewEvent, Published, draw_name};
pub use ids::Replaced;
pub use publisher::{Pending, Publisher};
pub use subscription::{Delivered, Subscribe, Subscription};

/// The event database. A clone is the same, over the same connection.
#[derive(Clone, Debug)]
pub struct Events(Gateways);

impl Events {
    /// Connects to the first address that takes it, each a URL such as `http://127.0.0.1:9000`. What is asked later is tried for
    /// `patience`, at one gateway after the other.
    ///
    /// # Errors
    /// [`EventsError::BadAddress`], and [`EventsError::Unreachable`] when no address takes it.
    pub async fn connect(
        addresses: impl IntoIterator<Item = impl Into<String>>,
        patience: Duration,
    ) -> Result<Self, EventsError> {
        Self::connect_to(Gateways::new(addresses, None, patience)?).await
    }

    /// The same over TLS, where every address is such as `https://10.0.0.1:9000`: `tls` says whom to trust, and what to show.
    ///
    /// # Errors
    /// Those of [`Events::connect`], and [`EventsError::NoTrust`] when client and servers do not believe each other.
    pub async fn connect_over_tls(
        addresses: impl IntoIterator<Item = impl Into<String>>,
        tls: ClientConfig,
        patience: Duration,
    ) -> Result<Self, EventsError> {
        Self::connect_to(Gateways::new(addresses, Some(tls), patience)?).await
    }

    async fn connect_to(gateways: Gateways) -> Result<Self, EventsError> {
        gateways.connect().await?;
        Ok(Self(gateways))
    }

    /// Publishes an event, and waits until it is accepted.
    ///
    /// # Errors
    /// [`EventsError::Refused`] when it cannot be accepted.
    pub async fn publish(&self, event: NewEvent) -> Result<Published, EventsError> {
        let request = pb::PublishRequest { event: Some(event.into_message()?), allow_duplicate: false };
        let ask = |channel, request| async move { client(channel).publish(request).await };
        Published::of(self.call(request, ask).await?)
    }

    /// Publishes events, those of one partition by one entry of its log: what became of each, in order.
    ///
    /// # Errors
    /// When nobody answers; what is wrong with one event is its own result.
    pub async fn publish_batch(
        &self,
        events: impl IntoIterator<Item = NewEvent>,
    ) -> Result<Vec<Result<Published, EventsError>>, EventsError> {
        let events = events.into_iter().map(NewEvent::into_message).collect::<Result<_, _>>()?;
        let request = pb::PublishBatchRequest { events, allow_duplicate: false };
        let ask = |channel, request| async move { client(channel).publish_batch(request).await };
        Ok(self.call(request, ask).await?.results.into_iter().map(Published::of).collect())
    }

    /// A stream for many events in flight.
    pub fn publisher(&self) -> Publisher {
        Publisher::new(&self.0)
    }

    /// Becomes a member of a consumer group. What is wrong with it is the first thing that comes.
    ///
    /// # Errors
    /// [`EventsError::Entropy`] when there is no randomness for its name.
    pub fn subscribe(&self, wanted: Subscribe) -> Result<Subscription, EventsError> {
        Subscription::start(&self.0, wanted)
    }

    /// Takes an event back that is not due yet.
    ///
    /// # Errors
    /// [`EventsError::Refused`] when it is not scheduled any more, or not known. An answer that was lost may end so as well.
    pub async fn cancel(&self, topic: &str, event: impl Into<EventId>) -> Result<Changed, EventsError> {
        let EventId { message_id, partition_key } = event.into();
        let request = ext::CancelRequest { topic: topic.to_owned(), message_id, partition_key };
        let ask = |channel, request| async move { ScheduleServiceClient::new(channel).cancel(request).await };
        Changed::of(self.call(request, ask).await?)
    }

    /// Has an event that is not due yet be due at another time.
    ///
    /// # Errors
    /// As for [`Events::cancel`].
    pub async fn reschedule(
        &self,
        topic: &str,
        event: impl Into<EventId>,
        due: Due,
    ) -> Result<Changed, EventsError> {
        if due == Due::In(Duration::ZERO) {
            return self.run_now(topic, event).await;
        }
        let EventId { message_id, partition_key } = event.into();
        let (schedule_ts, delay_ms) = due.millis();
        let topic = topic.to_owned();
        let request = ext::RescheduleRequest { topic, message_id, partition_key, schedule_ts, delay_ms };
        let ask =
            |channel, request| async move { ScheduleServiceClient::new(channel).reschedule(request).await };
        Changed::of(self.call(request, ask).await?)
    }

    /// Has an event that is not due yet be due now, by the cluster's clock.
    ///
    /// # Errors
    /// As for [`Events::cancel`].
    pub async fn run_now(&self, topic: &str, event: impl Into<EventId>) -> Result<Changed, EventsError> {
        let EventId { message_id, partition_key } = event.into();
        let request = ext::GetEventRequest { topic: topic.to_owned(), message_id, partition_key };
        let ask =
            |channel, request| async move { ScheduleServiceClient::new(channel).run_now(request).await };
        Changed::of(self.call(request, ask).await?)
    }

    /// Where an event stands; none when it is not remembered.
    ///
    /// # Errors
    /// [`EventsError::NotFound`] when there is no such topic.
    pub async fn fate(
        &self,
        topic: &str,
        event: impl Into<EventId>,
    ) -> Result<Option<ext::EventFate>, EventsError> {
        let EventId { message_id, partition_key } = event.into();
        let request = ext::GetEventRequest { topic: topic.to_owned(), message_id, partition_key };
        let ask =
            |channel, request| async move { LifecycleServiceClient::new(channel).get_event(request).await };
        Ok(Some(self.call(request, ask).await?).filter(|fate| fate.found))
    }

    /// A connection to one gateway, for calls that no other can go on with, such as streams of requests.
    ///
    /// # Errors
    /// [`EventsError::Unreachable`].
    pub async fn channel(&self) -> Result<Channel, EventsError> {
        self.0.connect().await.map(|connected| connected.channel)
    }

    /// Makes any call of the services in [`chronon_wire::proto`], one that may be made twice: again at the next gateway when it fails.
    ///
    /// # Errors
    /// [`EventsError`].
    pub async fn call<Q, T, F>(&self, question: Q, ask: impl Fn(Channel, Q) -> F) -> Result<T, EventsError>
    where
        Q: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.0.call(question, ask).await
    }
}

fn client(channel: Channel) -> EventServiceClient<Channel> {
    EventServiceClient::new(channel)
}

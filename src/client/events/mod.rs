//! An asynchronous gRPC client for publishing and consuming events.
//!
//! [`Events`] connects to one of several nodes. If that node fails, the client moves to the next
//! one and repeats its unanswered requests. This is safe: the message id deduplicates a repeated
//! publish, and the delivery id a repeated settlement.
//!
//! The [crate documentation](crate) has an example.

/// Turns a method of a generated client into the function that [`Events::call`] takes.
macro_rules! rpc {
    ($client:ident::$method:ident) => {
        |channel, request| async move {
            let mut client =
                $client::new(channel).max_decoding_message_size($crate::events::ANSWER_BYTES_MAX);
            client.$method(request).await
        }
    };
}

mod ack_stream;
mod batches;
mod clock;
mod connection;
mod credentials;
mod delivered;
mod error;
mod event;
mod exchange;
mod gateway;
mod held;
mod ids;
mod jobs;
mod layout;
mod partial;
mod publisher;
mod renewal;
mod subscription;
mod transaction;

use std::time::Duration;

use rustls::ClientConfig;
use tonic::transport::Channel;
use tonic::{Response, Status};

use chronon_wire::proto::cronos_db::event_service_client::EventServiceClient;
use chronon_wire::proto::ext::lifecycle_service_client::LifecycleServiceClient;
use chronon_wire::proto::ext::schedule_service_client::ScheduleServiceClient;
use chronon_wire::proto::{cronos_db as pb, ext};
use connection::Gateways;
use credentials::login::Login;
pub use credentials::token::{Token, TokenSource};
pub use delivered::Delivered;
pub use error::EventsError;
pub use event::{Changed, Due, EventId, NewEvent, Published, draw_name};
pub use gateway::public_authorities;
pub use ids::Replaced;
pub use layout::SplitOptions;
pub use partial::{Coverage, Partial, request_with};
pub use publisher::{Pending, Publisher};
pub use subscription::{Subscribe, Subscription};
pub use transaction::TransactError;

/// A client of the event database. Clones share one connection.
#[derive(Clone, Debug)]
pub struct Events {
    gateways: Gateways,
    coverage: Option<Coverage>,
    /// True if its calls ask the node for partial answers. Otherwise only those about one event get any.
    asks_for_parts: bool,
}

/// The optional settings of [`Events::connect_with`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ConnectOptions {
    /// The trusted authorities and any client certificate. Without it, `https://` addresses trust the
    /// [`public_authorities`].
    pub tls: Option<ClientConfig>,
    /// The token that every request carries, including those on [`Events::channel`].
    pub token: Option<Token>,
    /// The supplier of tokens that expire, instead of `token`.
    pub token_source: Option<TokenSource>,
}

impl Events {
    /// Connects to the first address that accepts. Each is a URL such as `http://127.0.0.1:9000`.
    ///
    /// `patience` is the timeout of each later call, including its retries on other nodes.
    ///
    /// # Errors
    /// [`EventsError::BadAddress`], or [`EventsError::Unreachable`] if no address accepts.
    pub async fn connect(
        addresses: impl IntoIterator<Item = impl Into<String>>,
        patience: Duration,
    ) -> Result<Self, EventsError> {
        Self::connect_with(addresses, ConnectOptions::default(), patience).await
    }

    /// Like [`Events::connect`], over TLS. Each address is a URL such as `https://10.0.0.1:9000`.
    /// `tls` holds the trusted authorities and any client certificate.
    ///
    /// # Errors
    /// Those of [`Events::connect`], and [`EventsError::NoTrust`] if either side rejects the
    /// other's certificate.
    pub async fn connect_over_tls(
        addresses: impl IntoIterator<Item = impl Into<String>>,
        tls: ClientConfig,
        patience: Duration,
    ) -> Result<Self, EventsError> {
        Self::connect_with(
            addresses,
            ConnectOptions { tls: Some(tls), ..ConnectOptions::default() },
            patience,
        )
        .await
    }

    /// Like [`Events::connect`], with a token, over TLS, or both. The cluster checks the token at each
    /// call, and a call that it does not allow fails with [`EventsError::Refused`].
    ///
    /// # Errors
    /// Those of [`Events::connect_over_tls`].
    pub async fn connect_with(
        addresses: impl IntoIterator<Item = impl Into<String>>,
        ConnectOptions { tls, token, token_source }: ConnectOptions,
        patience: Duration,
    ) -> Result<Self, EventsError> {
        let addresses = addresses.into_iter().map(Into::into).collect();
        let login = Login::start(token, token_source, patience).await?;
        let gateways = Gateways::new(addresses, tls, login, patience)?;
        gateways.connect().await?;
        Ok(Self { gateways, coverage: None, asks_for_parts: false })
    }

    /// Publishes an event, and waits until it is durably stored.
    ///
    /// # Errors
    /// [`EventsError::Refused`] if the event is invalid or exceeds a limit.
    pub async fn publish(&self, event: NewEvent) -> Result<Published, EventsError> {
        let event = Some(event.into_message()?);
        let request = pb::PublishRequest { event, allow_duplicate: false };
        Published::of(self.call(request, rpc!(EventServiceClient::publish)).await?)
    }

    /// Publishes a batch of events, and returns one result for each, in order. The events of one
    /// partition are stored atomically if they are at most 4,096 events and 5 MiB.
    ///
    /// # Errors
    /// The outer error means that the whole call failed. A refused event has its own error.
    pub async fn publish_batch(
        &self,
        events: impl IntoIterator<Item = NewEvent>,
    ) -> Result<Vec<Result<Published, EventsError>>, EventsError> {
        let events: Vec<_> = events.into_iter().map(NewEvent::into_message).collect::<Result<_, _>>()?;
        let request = pb::PublishBatchRequest { events, allow_duplicate: false };
        let ask = rpc!(EventServiceClient::publish_batch);
        Ok(self.call(request, ask).await?.results.into_iter().map(Published::of).collect())
    }

    /// Opens a stream that keeps many events in flight. Unlike [`Events::publish`], which is
    /// ChronosDB's call, it accepts an empty payload.
    pub fn publisher(&self) -> Publisher {
        Publisher::new(&self.gateways)
    }

    /// Joins a consumer group. If the cluster refuses, the error is the subscription's first item.
    ///
    /// # Errors
    /// [`EventsError::Entropy`] if no member name can be generated.
    pub fn subscribe(&self, wanted: Subscribe) -> Result<Subscription, EventsError> {
        Subscription::start(&self.gateways, wanted)
    }

    /// Cancels an event that is not due yet. [`Events::cancel_unfinished`] also cancels one that is.
    ///
    /// # Errors
    /// [`EventsError::Refused`] if the event is unknown or no longer scheduled. A retry after a
    /// lost response can also cause this.
    pub async fn cancel(&self, topic: &str, event: impl Into<EventId>) -> Result<Changed, EventsError> {
        let EventId { message_id, partition_key } = event.into();
        let request = ext::CancelRequest { topic: topic.to_owned(), message_id, partition_key };
        Changed::of(self.for_one_event().call(request, rpc!(ScheduleServiceClient::cancel)).await?)
    }

    /// Moves an event that is not due yet to another time.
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
        Changed::of(self.for_one_event().call(request, rpc!(ScheduleServiceClient::reschedule)).await?)
    }

    /// Makes a scheduled event due now, by the cluster's clock.
    ///
    /// # Errors
    /// As for [`Events::cancel`].
    pub async fn run_now(&self, topic: &str, event: impl Into<EventId>) -> Result<Changed, EventsError> {
        let EventId { message_id, partition_key } = event.into();
        let request = ext::GetEventRequest { topic: topic.to_owned(), message_id, partition_key };
        Changed::of(self.for_one_event().call(request, rpc!(ScheduleServiceClient::run_now)).await?)
    }

    /// Returns the state of an event, or `None` if its id is unknown or forgotten.
    ///
    /// # Errors
    /// [`EventsError::NotFound`] if there is no such topic.
    pub async fn fate(
        &self,
        topic: &str,
        event: impl Into<EventId>,
    ) -> Result<Option<ext::EventFate>, EventsError> {
        let EventId { message_id, partition_key } = event.into();
        let request = ext::GetEventRequest { topic: topic.to_owned(), message_id, partition_key };
        let ask = rpc!(LifecycleServiceClient::get_event);
        Ok(Some(self.for_one_event().call(request, ask).await?).filter(|fate| fate.found))
    }

    /// Returns a raw connection to one gateway, for calls that cannot fail over, such as request
    /// streams.
    ///
    /// # Errors
    /// [`EventsError::Unreachable`].
    pub async fn channel(&self) -> Result<Channel, EventsError> {
        self.gateways.connect_with_fresh_token().await.map(|connected| connected.channel)
    }

    /// Runs a backup, a restore or a redrive that may outlast the JWT with which it begins.
    ///
    /// Meanwhile the client asks its [`TokenSource`] every second, and shows each new token to the node.
    /// The job goes on if that token has the same subject, and comes before the last one expires.
    pub async fn with_fresh_tokens<T>(&self, job: impl Future<Output = T>) -> T {
        tokio::select! {
            result = job => result,
            never = self.gateways_of_calls().show_new_tokens() => match never {},
        }
    }

    /// Makes any call of the services in [`proto`](crate::proto), with failover. The call must be
    /// safe to repeat. It waits for a whole answer, unlike [`Events::call_partial`].
    ///
    /// # Errors
    /// [`EventsError`].
    pub async fn call<Q, T, F>(&self, question: Q, ask: impl Fn(Channel, Q) -> F) -> Result<T, EventsError>
    where
        Q: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.gateways_of_calls()
            .call(question, |channel, question| self.covered(ask(channel, question)))
            .await
    }

    /// Like [`Events::call`], for a call that is not safe to repeat. It is sent at most once.
    ///
    /// # Errors
    /// [`EventsError::TimedOut`] if its outcome is unknown.
    pub async fn call_once<Q, T, F>(
        &self,
        question: Q,
        ask: impl FnOnce(Channel, Q) -> F,
    ) -> Result<T, EventsError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.gateways_of_calls()
            .call_once(question, |channel, question| self.covered(ask(channel, question)))
            .await
    }
}

/// Room for a page with the longest event that version 0.1.0 has stored.
const ANSWER_BYTES_MAX: usize = 12 << 20;

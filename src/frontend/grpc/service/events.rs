//! `EventService`: publish, subscribe, acknowledge and replay.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use chronon_core::events::{CREDITS_MAX, NewEvent};
use prost::Message as _;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Request, Response, Status, Streaming};

use super::convert::{self, Wanted};
use super::{Api, status};
use crate::grpc::timestamps::check_event;
use chronon_gateway::clock::now_ms;
use chronon_gateway::consuming::Subscription;
use chronon_gateway::flow_control::Membership;
use chronon_gateway::publishing::{WhenFull, routing_key};
use chronon_gateway::topics::{Partition, Refused};
use chronon_gateway::trace_context::Traced;
use chronon_server::net::idle::IDLE_TIMEOUT;
use chronon_wire::limits::{ANSWER_BYTES_MAX, shorten};
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::event_service_server::EventService;

type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Api {
    /// Publishes one event. An invalid event is reported in the response, and other failures as a
    /// gRPC status.
    pub(super) async fn publish_one(
        &self,
        event: Option<pb::Event>,
        allow_duplicate: bool,
        when_full: WhenFull,
    ) -> Result<pb::PublishResponse, Status> {
        let asked_at = Instant::now();
        let answer = match self.try_publish(event, allow_duplicate, when_full).await {
            Ok(response) => response,
            Err(Refused::Invalid(why)) => convert::invalid(why),
            Err(other) => return Err(status(&other)),
        };
        self.0.metrics.published(status_word(answer.status()), 1, asked_at.elapsed());
        Ok(answer)
    }

    async fn try_publish(
        &self,
        event: Option<pb::Event>,
        allow_duplicate: bool,
        when_full: WhenFull,
    ) -> Result<pb::PublishResponse, Refused> {
        let event = event.ok_or_else(|| Refused::Invalid("event is required".to_owned()))?;
        let (partition, event) = self.placed(event, allow_duplicate).await?;
        let traced = Traced::of(&event);
        let published = self.0.publishing.publish(&partition, event, when_full).await?;
        if let Some(traced) = traced {
            traced.published(&partition, &published);
        }
        let mut response = convert::response(&partition, &published);
        self.name_cancellations(&partition, std::iter::once(&mut response)).await;
        Ok(response)
    }

    /// Publishes the valid events of a batch. Those of one partition go into one log entry if they
    /// fit.
    async fn publish_batch_of(
        &self,
        events: Vec<pb::Event>,
        allow_duplicate: bool,
    ) -> Result<Vec<pb::PublishResponse>, Refused> {
        let mut results = vec![pb::PublishResponse::default(); events.len()];
        let mut by_partition: BTreeMap<i32, (_, Vec<usize>, Vec<_>)> = BTreeMap::new();
        for (place, event) in events.into_iter().enumerate() {
            match self.placed(event, allow_duplicate).await {
                Ok((partition, event)) => {
                    let (_, places, events) = by_partition
                        .entry(partition.id)
                        .or_insert_with(|| (partition, Vec::new(), Vec::new()));
                    places.push(place);
                    events.push(event);
                }
                Err(Refused::Invalid(why) | Refused::NotFound(why)) => results[place] = convert::invalid(why),
                Err(other) => return Err(other),
            }
        }
        // Publish to the partitions concurrently, since each waits for its own commit.
        let publishing = by_partition.into_values().map(|(partition, places, events)| {
            let publishing = Arc::clone(&self.0.publishing);
            tokio::spawn(async move {
                let traced: Vec<Option<Traced>> = events.iter().map(Traced::of).collect();
                let published = publishing.publish_all(&partition, events).await;
                (partition, places, traced, published)
            })
        });
        for published in publishing.collect::<Vec<_>>() {
            let stops =
                |_| Refused::Unavailable("this node is shutting down; retry on another node".to_owned());
            let (partition, places, traced, published) = published.await.map_err(stops)?;
            match published {
                Ok(published) => {
                    let mut responses = Vec::with_capacity(published.len());
                    for (published, traced) in published.iter().zip(traced) {
                        if let Some(traced) = traced {
                            traced.published(&partition, published);
                        }
                        responses.push(convert::response(&partition, published));
                    }
                    self.name_cancellations(&partition, responses.iter_mut()).await;
                    places.into_iter().zip(responses).for_each(|(place, response)| results[place] = response);
                }
                Err(Refused::Invalid(why)) => {
                    places.into_iter().for_each(|place| results[place] = convert::invalid(why.clone()));
                }
                Err(other) => return Err(other),
            }
        }
        Ok(results)
    }

    /// Validates and converts an event, and returns it with its partition.
    pub(super) async fn placed(
        &self,
        mut event: pb::Event,
        allow_duplicate: bool,
    ) -> Result<(Partition, NewEvent), Refused> {
        let topic = std::mem::take(&mut event.topic);
        check_event(&event, now_ms()).map_err(Refused::Invalid)?;
        let event = convert::new_event(event, allow_duplicate)?;
        let topic = self.0.topics.get(&topic).await?;
        Ok((self.0.topics.partition_of(&topic, routing_key(&event)), event))
    }
}

#[tonic::async_trait]
impl EventService for Api {
    type SubscribeStream = Answers<pb::Delivery>;
    type AckStream = Answers<pb::AckResponse>;
    type ReplayStream = Answers<pb::ReplayEvent>;

    async fn publish(
        &self,
        request: Request<pb::PublishRequest>,
    ) -> Result<Response<pb::PublishResponse>, Status> {
        let pb::PublishRequest { event, allow_duplicate } = request.into_inner();
        self.publish_one(event, allow_duplicate, WhenFull::Refuse).await.map(Response::new)
    }

    async fn publish_batch(
        &self,
        request: Request<pb::PublishBatchRequest>,
    ) -> Result<Response<pb::PublishBatchResponse>, Status> {
        let pb::PublishBatchRequest { events, allow_duplicate } = request.into_inner();
        let asked_at = Instant::now();
        let results = self.publish_batch_of(events, allow_duplicate).await.map_err(|error| status(&error))?;
        let count = |status: pb::PublishStatus| {
            let count = results.iter().filter(|result| result.status() == status).count();
            i32::try_from(count).unwrap_or(i32::MAX)
        };
        for of in [pb::PublishStatus::Accepted, pb::PublishStatus::Duplicate, pb::PublishStatus::Refused] {
            let events = u64::try_from(count(of)).unwrap_or_default();
            if events > 0 {
                self.0.metrics.published(status_word(of), events, asked_at.elapsed());
            }
        }
        let offsets = results.iter().filter(|result| result.success).map(|result| result.offset);
        let (first_offset, last_offset) = (offsets.clone().min(), offsets.max());
        let error = results.iter().find(|result| result.status() == pb::PublishStatus::Refused);
        Ok(Response::new(fitted(pb::PublishBatchResponse {
            success: error.is_none(),
            error: error.map(|result| result.error.clone()).unwrap_or_default(),
            published_count: count(pb::PublishStatus::Accepted),
            duplicate_count: count(pb::PublishStatus::Duplicate),
            error_count: count(pb::PublishStatus::Refused),
            first_offset: first_offset.unwrap_or(-1),
            last_offset: last_offset.unwrap_or(-1),
            results,
        })))
    }

    async fn subscribe(
        &self,
        request: Request<Streaming<pb::SubscribeRequest>>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        let mut requests = request.into_inner();
        let late = |_| {
            Status::deadline_exceeded(format!(
                "no subscribe request came within {IDLE_TIMEOUT:?}; send one as the stream's first \
                 message"
            ))
        };
        let wanted = timeout(IDLE_TIMEOUT, requests.message()).await.map_err(late)??;
        let wanted = wanted.ok_or_else(|| {
            Status::invalid_argument(
                "the stream ended without a subscribe request; send one as the stream's first message",
            )
        })?;
        if wanted.consumer_group.is_empty() {
            return Err(Status::invalid_argument("consumer_group is required"));
        }
        let refused = |error: Refused| status(&error);
        let topic = self.0.topics.get(&wanted.topic).await.map_err(refused)?;
        let partitions = self.0.topics.some_partitions(&topic, wanted.partition_id).map_err(refused)?;
        let options = Wanted {
            mode: wanted.mode(),
            start_offset: wanted.start_offset,
            attempts_max: wanted.max_deliver,
            ack_timeout_ms: wanted.ack_timeout_ms,
            rest_ms: wanted.backoff_ms,
            rest_max_ms: wanted.backoff_max_ms,
            filter: wanted.filter,
        };
        let insists = options.insists();
        let options = self.options(&topic, &wanted.consumer_group, options).await.map_err(refused)?;
        let credits = credits(wanted.max_buffer_size)?.unwrap_or(CREDITS);
        let shares = u32::try_from(partitions.len()).unwrap_or(1).max(1);
        let share = credits.div_ceil(shares);
        let slot = Arc::new(self.0.members.slots(partitions.len()).map_err(refused)?);
        let group = wanted.consumer_group;
        let member = convert::member(&wanted.subscription_id).map_err(refused)?;
        let (sender, receiver) = mpsc::channel(STREAM_QUEUE);
        let most = if wanted.max_events == 0 { u64::MAX } else { wanted.max_events };
        let membership =
            |partition: &Partition| Membership { partition: partition.id, group: group.clone(), member };
        let window = self.0.settling.windows.open(partitions.iter().map(membership), credits, most);
        for partition in partitions {
            let (group, options) = (group.clone(), options.clone());
            let wanted = Subscription { group, options, insists, member, credits: share, stays: false };
            let consuming = Arc::clone(&self.0.consuming);
            let (window, sender, slot) = (Arc::clone(&window), sender.clone(), Arc::clone(&slot));
            tokio::spawn(async move {
                consuming.consume(partition, wanted, window, sender).await;
                drop(slot);
            });
        }
        let deliveries = ReceiverStream::new(receiver).map(|delivered| match delivered {
            Ok(delivered) => Ok(convert::delivery(delivered)),
            Err(error) => Err(status(&error)),
        });
        let follow = move |request: Result<pb::SubscribeRequest, Status>| {
            if let Some(credits) = changed_credits(&request?, &topic.name, &group)? {
                window.set_credits(credits, credits.div_ceil(shares));
            }
            Ok(())
        };
        // Later requests add nothing to the stream but an error, which ends it.
        let errors = requests.map(follow).filter_map(|followed: Result<(), Status>| followed.err().map(Err));
        Ok(Response::new(Box::pin(deliveries.merge(errors))))
    }

    async fn ack(
        &self,
        request: Request<Streaming<pb::AckRequest>>,
    ) -> Result<Response<Self::AckStream>, Status> {
        Ok(Response::new(Box::pin(self.settle_stream(request.into_inner()))))
    }

    async fn replay(
        &self,
        request: Request<pb::ReplayRequest>,
    ) -> Result<Response<Self::ReplayStream>, Status> {
        let (sender, receiver) = mpsc::channel(REPLAY_QUEUE);
        self.begin_replay(request.into_inner(), sender).await.map_err(|error| status(&error))?;
        let events = ReceiverStream::new(receiver).map(|event| event.map_err(|error| status(&error)));
        Ok(Response::new(Box::pin(events)))
    }
}

/// Reads `max_buffer_size`; `None` if it is not set.
fn credits(max_buffer_size: i32) -> Result<Option<u32>, Status> {
    match u32::try_from(max_buffer_size) {
        Ok(0) => Ok(None),
        Ok(credits) if credits <= CREDITS_MAX => Ok(Some(credits)),
        _ => Err(Status::invalid_argument(format!(
            "max_buffer_size is {max_buffer_size}: it must be 1 to {CREDITS_MAX}, or 0 for {CREDITS}"
        ))),
    }
}

/// The credits that a later request on a subscription's stream asks for, if any.
fn changed_credits(request: &pb::SubscribeRequest, topic: &str, group: &str) -> Result<Option<u32>, Status> {
    let differs = |asked: &str, current: &str| !asked.is_empty() && asked != current;
    if differs(&request.topic, topic) || differs(&request.consumer_group, group) {
        return Err(Status::invalid_argument(
            "a later request on a subscription changes only max_buffer_size; open another stream for \
             another topic or consumer group",
        ));
    }
    credits(request.max_buffer_size)
}

/// Shortens the error texts of the last results until the answer fits a default gRPC client.
fn fitted(mut answer: pb::PublishBatchResponse) -> pb::PublishBatchResponse {
    let mut excess = answer.encoded_len().saturating_sub(ANSWER_BYTES_MAX);
    for result in answer.results.iter_mut().rev() {
        if excess == 0 {
            break;
        }
        let before = result.error.len();
        shorten(&mut result.error, SHORT_ERROR_BYTES);
        excess = excess.saturating_sub(before - result.error.len());
    }
    answer
}

pub(super) fn status_word(status: pb::PublishStatus) -> &'static str {
    match status {
        pb::PublishStatus::Accepted => "accepted",
        pb::PublishStatus::Duplicate => "duplicate",
        pb::PublishStatus::Refused | pb::PublishStatus::Unspecified => "refused",
    }
}

/// The default credits of a subscription.
const CREDITS: u32 = 100;
/// Capacity of a replay's queue. It is small because an event may have 4 MiB.
const REPLAY_QUEUE: usize = 16;
/// Capacity of a subscription's queue: small enough that deliveries are still in the CPU cache when
/// they are sent.
const STREAM_QUEUE: usize = 256;
/// The longest batch has room for this much text in every result.
const SHORT_ERROR_BYTES: usize = 32;

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::{ANSWER_BYTES_MAX, SHORT_ERROR_BYTES, convert, fitted, pb};
    use chronon_wire::limits::LIST_ELEMENTS_MAX;

    #[test]
    fn the_results_of_the_longest_batch_fit_an_answer() {
        let refused = pb::PublishResponse {
            partition_id: i32::MAX,
            offset: i64::MAX,
            ..convert::invalid("e".repeat(300))
        };
        let results = vec![refused.clone(); LIST_ELEMENTS_MAX];
        let answer = fitted(pb::PublishBatchResponse { results, ..Default::default() });
        assert!(answer.encoded_len() <= ANSWER_BYTES_MAX);
        assert_eq!((answer.results.len(), &answer.results[0]), (LIST_ELEMENTS_MAX, &refused));
        assert_eq!(answer.results[LIST_ELEMENTS_MAX - 1].error.len(), SHORT_ERROR_BYTES);
    }
}

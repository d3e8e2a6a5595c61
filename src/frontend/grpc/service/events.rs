//! `EventService`: publish, subscribe, acknowledge and replay.

use std::time::Instant;

use chronon_db::events::{CREDITS_MAX, EventData};
use futures_util::stream::{self, StreamExt as _};
use prost::Message as _;
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

use super::{Answers, Api, results, status, wrong_item};
use crate::grpc::packing::{Packed, pack, require_payload};
use crate::shared::convert::{self, Wanted};
use crate::shared::timestamps::now_ms;
use crate::shared::trace_headers::TraceHeaders;
use crate::shared::transactions::metadata::transaction_id;
use chronon_broker::api::{Item, Publish, PublishBatch, Receipt, Refused, SetCredits, Subscribe, WhenFull};
use chronon_server::broker::Items;
use chronon_server::net::idle::IDLE_TIMEOUT;
use chronon_wire::batches::Encoded;
use chronon_wire::limits::{ANSWER_BYTES_MAX, shorten};
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::event_service_server::EventService;

impl Api {
    async fn publish_one(&self, event: Result<(String, EventData), Refused>) -> Result<Receipt, Refused> {
        let (topic, event) = event?;
        self.begin(Publish { topic, event, when_full: WhenFull::Refuse }).reply().await
    }

    /// Publishes the valid events of a batch.
    async fn publish_packed(
        &self,
        Packed { valid, invalid }: Packed,
    ) -> Result<Vec<pb::PublishResponse>, Refused> {
        let receipts = self.call(PublishBatch { events: valid }).await?;
        let count = receipts.len() + invalid.len();
        let mut receipts = receipts.into_iter().map(|receipt| receipt.map_err(|error| error.to_string()));
        let mut invalid = invalid.into_iter().peekable();
        let result = |index| {
            invalid.next_if(|(at, _)| *at == index).map(|(_, why)| Err(why)).or_else(|| receipts.next())
        };
        let mut responses = Vec::with_capacity(count);
        responses.extend(
            (0..count)
                .filter_map(result)
                .map(|result| result.map_or_else(convert::invalid, convert::response)),
        );
        Ok(responses)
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
        let transaction = transaction_id(request.metadata())?;
        let trace = TraceHeaders::of(request.metadata().as_ref());
        let pb::PublishRequest { event, allow_duplicate } = request.into_inner();
        let event = convert::published(event, allow_duplicate, now_ms()).and_then(with_payload);
        let event = event.map(|event| trace.added(event));
        let asked_at = Instant::now();
        let answer = match transaction {
            Some(id) => self.stage_events(id, vec![event]).await?.pop().ok_or_else(wrong_item)?,
            None => publish_response(self.publish_one(event).await)?,
        };
        self.0.metrics.published(status_word(answer.status()), 1, asked_at.elapsed());
        Ok(Response::new(answer))
    }

    async fn publish_batch(
        &self,
        request: Request<Encoded>,
    ) -> Result<Response<pb::PublishBatchResponse>, Status> {
        let transaction = transaction_id(request.metadata())?;
        let trace = TraceHeaders::of(request.metadata().as_ref());
        let asked_at = Instant::now();
        let results = if let Some(id) = transaction {
            let pb::PublishBatchRequest { events, allow_duplicate } = request.into_inner().decode()?;
            let decode =
                |event| convert::published(Some(event), allow_duplicate, now_ms()).and_then(with_payload);
            let events = events.into_iter().map(|event| decode(event).map(|event| trace.added(event)));
            self.stage_events(id, events.collect()).await?
        } else {
            self.publish_packed(pack(request.into_inner(), &trace)?).await.map_err(|error| status(&error))?
        };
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
        let first_offset = offsets.clone().min();
        let last_offset = offsets.max();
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
        let subscribe = subscribe_call(wanted)?;
        let topic = subscribe.topic.clone();
        let group = subscribe.group.clone();
        let items = self.open(subscribe).await?;
        let api = self.for_stream();
        let subscription = items.call();
        // Later requests add nothing to the stream but an error, which ends it.
        let errors = requests.filter_map(move |request| {
            let api = api.clone();
            let credits = request.and_then(|request| changed_credits(&request, &topic, &group));
            async move {
                match credits.transpose()? {
                    Ok(credits) => api.ask(SetCredits { subscription, credits }).await.err().map(Err),
                    Err(error) => Some(Err(error)),
                }
            }
        });
        // The call ends with its deliveries, even if the client keeps its requests open.
        let deliveries = deliveries(items).map(Some).chain(stream::iter([None]));
        let answers = stream::select(deliveries, errors.map(Some));
        Ok(Response::new(answers.scan((), |(), answer| std::future::ready(answer)).boxed()))
    }

    async fn ack(
        &self,
        request: Request<Streaming<pb::AckRequest>>,
    ) -> Result<Response<Self::AckStream>, Status> {
        let transaction = transaction_id(request.metadata())?;
        Ok(Response::new(Box::pin(self.settle_stream(request.into_inner(), transaction))))
    }

    async fn replay(
        &self,
        request: Request<pb::ReplayRequest>,
    ) -> Result<Response<Self::ReplayStream>, Status> {
        self.begin_replay(request.into_inner()).await.map(Response::new)
    }
}

/// Reports an invalid event in the response, and other failures as a gRPC status.
pub(super) fn publish_response(result: Result<Receipt, Refused>) -> Result<pb::PublishResponse, Status> {
    match result {
        Ok(receipt) => Ok(convert::response(receipt)),
        Err(Refused::Invalid(fault)) => Ok(convert::invalid(fault.why)),
        Err(other) => Err(status(&other)),
    }
}

fn with_payload((topic, event): (String, EventData)) -> Result<(String, EventData), Refused> {
    require_payload(event.payload.as_slice())?;
    Ok((topic, event))
}

pub(super) fn subscribe_call(wanted: pb::SubscribeRequest) -> Result<Subscribe, Status> {
    let options = Wanted {
        mode: wanted.mode(),
        start_offset: wanted.start_offset,
        attempts_max: wanted.max_deliver,
        has_no_attempt_limit: wanted.no_attempt_limit,
        ack_timeout_ms: wanted.ack_timeout_ms,
        rest_ms: wanted.backoff_ms,
        rest_max_ms: wanted.backoff_max_ms,
        filter: wanted.filter,
    };
    Ok(Subscribe {
        topic: wanted.topic,
        group: wanted.consumer_group,
        partition_id: wanted.partition_id,
        options: options.into(),
        subscription_id: wanted.subscription_id,
        worker: wanted.worker,
        credits: credits(wanted.max_buffer_size)?.unwrap_or(CREDITS),
        deliveries_max: if wanted.max_events == 0 { u64::MAX } else { wanted.max_events },
    })
}

/// Encodes the items of a subscription.
pub(super) fn deliveries(items: Items) -> Answers<pb::Delivery> {
    let deliveries = results(items).flat_map(|item| {
        let (deliveries, error) = match item {
            Ok(Item::Deliveries(deliveries)) => (deliveries, None),
            Ok(_) => (Vec::new(), Some(wrong_item())),
            Err(error) => (Vec::new(), Some(status(&error))),
        };
        stream::iter(deliveries.into_iter().map(convert::delivery).map(Ok).chain(error.map(Err)))
    });
    deliveries.boxed()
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
    if answer.success && answer.duplicate_count == 0 {
        return answer;
    }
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

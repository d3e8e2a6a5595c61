//! The `EventStream` service, which publishes many events concurrently over one gRPC stream.
//!
//! Events that arrive together form a burst. It has one task and one message to the broker, and takes its
//! memory at once. But each event is answered as soon as its own partition has committed it.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::stream::TryReadyChunksError;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};

use super::events::{publish_response, status_word};
use super::{Answers, Api, RETRY_AFTER, status};
use crate::shared::convert;
use crate::shared::timestamps::now_ms;
use chronon_broker::api::{Publish, Receipt, Refused, WhenFull};
use chronon_broker::drain::ServingState;
use chronon_wire::proto::ext::event_stream_server::EventStream;
use chronon_wire::proto::ext::{StreamedEvent, StreamedResult};

/// Answers that are ready together, and the places of their burst. The places bound the queue, since
/// they return only when the client takes the answers.
type Ready = (Vec<Result<StreamedResult, Status>>, Option<Arc<OwnedSemaphorePermit>>);

/// The parts of one stream that its bursts share.
#[derive(Clone)]
struct Publishing {
    api: Api,
    room: Arc<Semaphore>,
    answers: mpsc::UnboundedSender<Ready>,
    /// The first refusal by access control, which ends the stream.
    refuse: mpsc::Sender<Status>,
}

#[tonic::async_trait]
impl EventStream for Api {
    type PublishStreamStream = Answers<StreamedResult>;

    async fn publish_stream(
        &self,
        request: Request<Streaming<StreamedEvent>>,
    ) -> Result<Response<Self::PublishStreamStream>, Status> {
        let (answers, ready) = mpsc::unbounded_channel();
        let (refuse, refusals) = mpsc::channel(1);
        let room = Arc::new(Semaphore::new(IN_FLIGHT_MAX as usize));
        let publishing = Publishing { api: self.for_stream(), room, answers, refuse };
        tokio::spawn(publishing.run(request.into_inner(), refusals));
        let answers =
            UnboundedReceiverStream::new(ready).flat_map(|(answers, _places)| stream::iter(answers));
        Ok(Response::new(answers.boxed()))
    }
}

impl Publishing {
    async fn run(self, requests: Streaming<StreamedEvent>, mut refusals: mpsc::Receiver<Status>) {
        let mut bursts = requests.try_ready_chunks(BURST_EVENTS_MAX);
        let mut credential_ends = pin!(self.api.credential_ends());
        let mut closes = pin!(self.api.0.broker.until(|state| *state != ServingState::Open));
        let error = loop {
            let burst = tokio::select! {
                biased;
                why = &mut closes => break Some(Status::unavailable(why)),
                error = &mut credential_ends => break Some(error),
                Some(error) = refusals.recv() => break Some(error),
                burst = bursts.next() => burst,
            };
            match burst {
                Some(Ok(events)) => self.begin(events).await,
                Some(Err(TryReadyChunksError(events, error))) => {
                    self.begin(events).await;
                    break Some(error);
                }
                None => break None,
            }
        };
        // The error ends the stream, so the events before it are answered first.
        let _all_answered = self.room.acquire_many(IN_FLIGHT_MAX).await;
        if let Some(error) = error.or_else(|| refusals.try_recv().ok()) {
            let _nobody_listens = self.answers.send((vec![Err(error)], None));
        }
    }

    /// Waits until a burst has room, and sends its events to the broker in their order.
    async fn begin(&self, events: Vec<StreamedEvent>) {
        let gateway = &self.api.0;
        let bytes: usize = events.iter().map(StreamedEvent::encoded_len).sum();
        let permits = |count: usize, max: usize| u32::try_from(count.min(max)).unwrap_or(u32::MAX);
        let places = permits(events.len() + bytes / PLACE_BYTES, IN_FLIGHT_MAX as usize);
        let kib = permits(events.len() + (bytes >> 10), gateway.config.buffers.publishes >> 10);
        let places = Arc::clone(&self.room).acquire_many_owned(places).await.expect(NEVER_CLOSED);
        let memory = Arc::clone(&gateway.streamed_kib).acquire_many_owned(kib).await.expect(NEVER_CLOSED);
        let places = Arc::new(places);
        let asked_at = Instant::now();
        let now_ms = now_ms();
        let mut ids = Vec::with_capacity(events.len());
        let mut publishes = Vec::with_capacity(events.len());
        let mut invalid = Vec::new();
        for StreamedEvent { id, event, allow_duplicate } in events {
            match convert::published(event, allow_duplicate, now_ms) {
                Ok((topic, event)) => {
                    ids.push(id);
                    publishes.push(Publish { topic, event, when_full: WhenFull::Wait });
                }
                Err(error) => invalid.push((id, Err(error))),
            }
        }
        self.answer_all(invalid.into_iter(), asked_at, &places);
        let mut burst = gateway.broker.publish_burst(self.api.credential(), publishes);
        let this = self.clone();
        tokio::spawn(async move {
            while !burst.is_answered() {
                match burst.receipts().await {
                    Ok(receipts) => {
                        this.answer_all(
                            receipts.map(|(index, receipt)| (ids[index], receipt)),
                            asked_at,
                            &places,
                        );
                    }
                    Err(stopped) => {
                        let _nobody_listens = this.answers.send((vec![Err(status(&stopped))], None));
                        break;
                    }
                }
            }
            drop(memory);
        });
    }

    fn answer_all(
        &self,
        results: impl Iterator<Item = (u64, Result<Receipt, Refused>)>,
        asked_at: Instant,
        places: &Arc<OwnedSemaphorePermit>,
    ) {
        let latency = asked_at.elapsed();
        let mut answers = Vec::with_capacity(results.size_hint().0);
        for (id, result) in results {
            answers.extend(self.answer(id, result, latency));
        }
        if !answers.is_empty() {
            let _nobody_listens = self.answers.send((answers, Some(Arc::clone(places))));
        }
    }

    fn answer(
        &self,
        id: u64,
        result: Result<Receipt, Refused>,
        latency: Duration,
    ) -> Option<Result<StreamedResult, Status>> {
        match publish_response(result) {
            Ok(result) => {
                self.api.0.metrics.published(status_word(result.status()), 1, latency);
                Some(Ok(StreamedResult { id, result: Some(result) }))
            }
            // One invalid event must not end the stream.
            Err(error) if error.code() == Code::NotFound => {
                Some(Ok(StreamedResult { id, result: Some(convert::invalid(error.message().to_owned())) }))
            }
            // The accepted events are answered first. Otherwise a client would send them again, and
            // spend its whole quota on duplicates.
            Err(error) if is_access_refusal(&error) => {
                let _one_is_enough = self.refuse.try_send(error);
                None
            }
            Err(error) => Some(Err(error)),
        }
    }
}

fn is_access_refusal(error: &Status) -> bool {
    matches!(error.code(), Code::Unauthenticated | Code::PermissionDenied)
        || error.metadata().contains_key(RETRY_AFTER)
}

/// Maximum number of unanswered events per stream, beyond which the client waits.
const IN_FLIGHT_MAX: u32 = 4096;
const BURST_EVENTS_MAX: usize = 128;
/// Events take a further place for this many bytes, so that a stream holds at most 64 MiB.
const PLACE_BYTES: usize = 16 << 10;
const NEVER_CLOSED: &str = "nothing closes the semaphore";

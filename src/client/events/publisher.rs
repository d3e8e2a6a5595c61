//! Pipelined publishing: many events in flight on one gRPC stream.

use prost::Message as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::connection::Gateways;
use super::error::EventsError;
use super::event::{NewEvent, Published};
use super::exchange::{Exchange, PendingResponse, Requester};
use chronon_wire::limits::{MAP_ENTRIES_MAX, REQUEST_BYTES_MAX};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::event_stream_client::EventStreamClient;

/// A stream for publishing events without waiting for each result. Clones share the stream.
#[derive(Clone, Debug)]
pub struct Publisher(Requester<Stream>);

/// The pending result of an event that was sent.
#[derive(Debug)]
pub struct Pending(PendingResponse<ext::StreamedResult>);

impl Publisher {
    pub(super) fn new(gateways: &Gateways) -> Self {
        Self(Requester::new(gateways))
    }

    /// Queues an event, waiting if too many are in flight. Returns a handle for its result.
    ///
    /// # Errors
    /// [`EventsError::Entropy`] if no message id can be generated, and [`EventsError::Refused`] if
    /// the event is too large for a request.
    pub async fn publish(&self, event: NewEvent) -> Result<Pending, EventsError> {
        let event = event.into_message()?;
        let entries = event.meta.len();
        let question = ext::StreamedEvent { id: u64::MAX, event: Some(event), allow_duplicate: false };
        let bytes = question.encoded_len();
        // The gateway would end the stream, which fails the other events on it as well.
        if bytes > REQUEST_BYTES_MAX || entries > MAP_ENTRIES_MAX {
            let why = format!(
                "the event has {bytes} bytes and {entries} meta entries; a request holds at most \
                 {REQUEST_BYTES_MAX} bytes and {MAP_ENTRIES_MAX} entries"
            );
            return Err(EventsError::Refused { why });
        }
        Ok(Pending(self.0.ask(question).await))
    }
}

impl Pending {
    /// Waits until the event is durably stored.
    ///
    /// # Errors
    /// [`EventsError::Refused`] if the event is invalid or exceeds a limit.
    pub async fn published(self) -> Result<Published, EventsError> {
        Published::of(self.0.wait().await?.result.unwrap_or_default())
    }
}

#[derive(Debug)]
struct Stream;

impl Exchange for Stream {
    type Question = ext::StreamedEvent;
    type Answer = ext::StreamedResult;

    async fn open(
        channel: Channel,
        questions: ReceiverStream<ext::StreamedEvent>,
    ) -> Result<Streaming<ext::StreamedResult>, Status> {
        let call = EventStreamClient::new(channel).publish_stream(questions).await;
        call.map(tonic::Response::into_inner)
    }

    fn number(question: &mut ext::StreamedEvent, number: u64) {
        question.id = number;
    }

    fn number_of(answer: &ext::StreamedResult) -> Option<u64> {
        Some(answer.id)
    }
}

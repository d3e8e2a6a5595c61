//! The stream that carries single settlements.

use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::event_service_client::EventServiceClient;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::error::EventsError;
use super::exchange::{Exchange, PendingResponse};

/// The `Ack` stream. Its responses arrive in request order.
#[derive(Debug)]
pub(super) struct Acks;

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

pub(super) async fn outcome(pending: PendingResponse<pb::AckResponse>) -> Result<(), EventsError> {
    let answer = pending.wait().await?;
    if answer.success { Ok(()) } else { Err(EventsError::Refused { why: answer.error }) }
}

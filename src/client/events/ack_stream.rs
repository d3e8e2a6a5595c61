//! The stream that carries single settlements.

use std::sync::atomic::{AtomicBool, Ordering};

use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::event_service_client::EventServiceClient;
use tokio::sync::Notify;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::error::EventsError;
use super::exchange::{Exchange, PendingResponse};

/// The news that the event of a delivery was cancelled. A refused renewal or settlement brings it.
#[derive(Debug, Default)]
pub(super) struct Cancellation {
    is_known: AtomicBool,
    news: Notify,
}

impl Cancellation {
    pub(super) fn announce(&self) {
        self.is_known.store(true, Ordering::SeqCst);
        self.news.notify_waiters();
    }

    pub(super) fn is_known(&self) -> bool {
        self.is_known.load(Ordering::SeqCst)
    }

    pub(super) async fn wait(&self) {
        // The future exists before the check, so that it gets an announcement in between.
        let news = self.news.notified();
        if !self.is_known() {
            news.await;
        }
    }
}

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

pub(super) async fn outcome(
    pending: PendingResponse<pb::AckResponse>,
    cancellation: &Cancellation,
) -> Result<(), EventsError> {
    let answer = pending.wait().await?;
    if answer.cancelled {
        cancellation.announce();
    }
    if answer.success { Ok(()) } else { Err(EventsError::Refused { why: answer.error }) }
}

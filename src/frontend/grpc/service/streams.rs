//! The `EventStream` service, which publishes many events concurrently over one gRPC stream.

use std::pin::{Pin, pin};
use std::sync::Arc;

use prost::Message as _;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};

use super::{Api, RETRY_AFTER, convert};
use crate::grpc::timestamps::now_ms;
use chronon_broker::api::WhenFull;
use chronon_broker::drain::ServingState;
use chronon_wire::proto::ext::event_stream_server::EventStream;
use chronon_wire::proto::ext::{StreamedEvent, StreamedResult};

#[tonic::async_trait]
impl EventStream for Api {
    type PublishStreamStream = Pin<Box<dyn Stream<Item = Result<StreamedResult, Status>> + Send>>;

    async fn publish_stream(
        &self,
        request: Request<Streaming<StreamedEvent>>,
    ) -> Result<Response<Self::PublishStreamStream>, Status> {
        let mut requests = request.into_inner();
        let (sender, receiver) = mpsc::channel(IN_FLIGHT_MAX as usize);
        let api = self.for_stream();
        let (refuse, mut refusals) = mpsc::channel(1);
        let room = Arc::new(Semaphore::new(IN_FLIGHT_MAX as usize));
        tokio::spawn(async move {
            let mut credential_ends = pin!(api.credential_ends());
            let error = loop {
                let request = tokio::select! {
                    request = requests.message() => request,
                    why = api.0.broker.until(|state| *state != ServingState::Open) => Err(Status::unavailable(why)),
                    error = &mut credential_ends => Err(error),
                    Some(error) = refusals.recv() => Err(error),
                };
                let request = match request {
                    Ok(Some(request)) => request,
                    Ok(None) => break None,
                    Err(error) => break Some(error),
                };
                let places = u32::try_from(request.encoded_len() / PLACE_BYTES + 1).unwrap_or(u32::MAX);
                let kib = u32::try_from(request.encoded_len().div_ceil(1024)).unwrap_or(u32::MAX);
                let StreamedEvent { id, event, allow_duplicate } = request;
                let permit = Arc::clone(&room).acquire_many_owned(places.min(IN_FLIGHT_MAX)).await;
                let Ok(permit) = permit else { return };
                let kib = kib.min(u32::try_from(api.0.config.buffers.publishes >> 10).unwrap_or(u32::MAX));
                let Ok(memory) = Arc::clone(&api.0.streamed_kib).acquire_many_owned(kib).await else {
                    return;
                };
                let (api, sender, refuse) = (api.clone(), sender.clone(), refuse.clone());
                tokio::spawn(async move {
                    let event = convert::published(event, allow_duplicate, now_ms());
                    let published = api.publish_one(event, WhenFull::Wait).await;
                    drop(memory);
                    // One invalid event must not end the stream.
                    let published = published.or_else(|status| match status.code() {
                        Code::NotFound | Code::InvalidArgument => {
                            Ok(convert::invalid(status.message().to_owned()))
                        }
                        _ => Err(status),
                    });
                    match published.map(|result| StreamedResult { id, result: Some(result) }) {
                        // The accepted events are answered first. Otherwise a client would send them
                        // again, and spend its whole quota on duplicates.
                        Err(error) if is_access_refusal(&error) => _ = refuse.try_send(error),
                        answer => _ = sender.send(answer).await,
                    }
                    drop(permit);
                });
            };
            // The error ends the stream, so the events before it are answered first.
            let _all_answered = room.acquire_many(IN_FLIGHT_MAX).await;
            if let Some(error) = error.or_else(|| refusals.try_recv().ok()) {
                let _nobody_listens = sender.send(Err(error)).await;
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }
}

fn is_access_refusal(error: &Status) -> bool {
    matches!(error.code(), Code::Unauthenticated | Code::PermissionDenied)
        || error.metadata().contains_key(RETRY_AFTER)
}

/// Maximum number of unanswered events per stream, beyond which the client waits.
const IN_FLIGHT_MAX: u32 = 4096;
/// A large event counts once per this many bytes, so that a stream holds at most 64 MiB.
const PLACE_BYTES: usize = 16 << 10;

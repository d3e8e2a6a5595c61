//! Client calls that read the cluster's time, and advance that of a development node.

use std::time::Duration;

use tonic::Response;

use super::{Events, EventsError};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::AdvanceClockRequest;
use chronon_wire::proto::ext::clock_service_client::ClockServiceClient;

impl Events {
    /// Returns the time from which a delay counts. The result is always `Some`.
    ///
    /// # Errors
    /// [`EventsError`].
    pub async fn clock(&self) -> Result<Option<ext::ClusterTime>, EventsError> {
        self.call(ext::GetClockRequest {}, rpc!(ClockServiceClient::get)).await.map(Some)
    }

    /// Moves the time of a `serve --dev` node forward, and waits until all that falls due has
    /// happened. The call has no timeout, and is not repeated after a failure.
    ///
    /// # Errors
    /// [`EventsError::Refused`] on any other node.
    pub async fn advance_clock(&self, by: Duration) -> Result<ext::ClusterTime, EventsError> {
        self.advance(by, None).await
    }

    /// Like [`Events::advance_clock`]. A consumer gets `patience`, and not 2 seconds, to settle or take its next delivery.
    ///
    /// # Errors
    /// [`EventsError::Refused`] also if `patience` is not 100 ms to 10 minutes.
    pub async fn advance_clock_patiently(
        &self,
        by: Duration,
        patience: Duration,
    ) -> Result<ext::ClusterTime, EventsError> {
        self.advance(by, Some(patience)).await
    }

    async fn advance(
        &self,
        by: Duration,
        patience: Option<Duration>,
    ) -> Result<ext::ClusterTime, EventsError> {
        let millis = |span| super::event::millis(span).unsigned_abs();
        let request = AdvanceClockRequest { by_ms: millis(by), patience_ms: patience.map(millis) };
        let answer = ClockServiceClient::new(self.channel().await?).advance(request).await;
        answer.map(Response::into_inner).map_err(|status| EventsError::of(&status))
    }
}

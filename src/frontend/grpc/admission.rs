//! Refuses new calls while the node drains or is cut off from its cluster.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use chronon_gateway::drain::DrainSignal;
use tonic::Status;

/// Passes a call on, or rejects it with `UNAVAILABLE`.
pub(super) async fn admit(State(draining): State<DrainSignal>, request: Request, next: Next) -> Response {
    match draining.rejection(request.uri().path()) {
        None => next.run(request).await,
        Some(why) => Status::unavailable(why).into_http::<Body>(),
    }
}

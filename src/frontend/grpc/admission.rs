//! Refuses new calls while the node drains or is cut off from its cluster.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use chronon_gateway::drain::Leaving;
use tonic::Status;

/// Lets calls in, or sends them elsewhere.
pub(super) async fn admit(State(leaving): State<Leaving>, request: Request, next: Next) -> Response {
    match leaving.keeps_out(request.uri().path()) {
        None => next.run(request).await,
        Some(why) => Status::unavailable(why).into_http::<Body>(),
    }
}

//! Refuses new calls while the node drains or is cut off from its cluster.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use chronon_broker::drain::CallClass;
use chronon_server::broker::BrokerHandle;
use tonic::Status;

/// Passes a call on, or rejects it with `UNAVAILABLE` before its body is read.
pub(super) async fn admit(State(broker): State<BrokerHandle>, request: Request, next: Next) -> Response {
    let rejection = broker.state().rejection(class(request.uri().path()));
    match rejection {
        None => next.run(request).await,
        Some(why) => Status::unavailable(why).into_http::<Body>(),
    }
}

fn class(path: &str) -> CallClass {
    if path.contains(".ClusterService/") {
        CallClass::Cluster
    } else if ["/Subscribe", "/Ack", "/PublishStream"].iter().any(|stream| path.ends_with(stream)) {
        CallClass::Stream
    } else {
        CallClass::Other
    }
}

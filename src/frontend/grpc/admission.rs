//! Refuses new calls while the node drains or is cut off from its cluster, and those without a valid
//! credential.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::AUTHORIZATION;
use axum::middleware::Next;
use axum::response::Response;
use chronon_broker::drain::CallClass;
use chronon_server::broker::internal::BrokerHandle;
use tonic::Status;

use super::service::status;
use crate::shared::access::{CREDENTIAL, Peer};
use crate::shared::transactions::metadata;

/// Passes a call on, or rejects it before its body is read.
pub(super) async fn admit(State(broker): State<BrokerHandle>, request: Request, next: Next) -> Response {
    let (head, body) = request.into_parts();
    let path = head.uri.path();
    let rejection = broker.state().rejection(class(path));
    // Reflection needs no cluster.
    if let Some(why) = rejection.filter(|_| !path.starts_with("/grpc.reflection.")) {
        return Status::unavailable(why).into_http::<Body>();
    }
    if let Err(error) = metadata::check_use(path, &head.headers) {
        return status(&error).into_http::<Body>();
    }
    let peer: &Arc<Peer> = head.extensions.get().expect("the transport adds the peer to each request");
    match peer.admit(&broker, path, head.headers.get(AUTHORIZATION)).await {
        Ok(credential) => CREDENTIAL.scope(credential, next.run(Request::from_parts(head, body))).await,
        Err(error) => status(&error).into_http::<Body>(),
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

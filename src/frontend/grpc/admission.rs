//! Refuses new calls while the node drains or is cut off from its cluster, those without a valid
//! credential, and those beyond their caller's share.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::AUTHORIZATION;
use axum::middleware::Next;
use axum::response::Response;
use chronon_broker::drain::CallClass;
use http_body_util::BodyExt as _;
use tonic::Status;

use super::service::status;
use crate::shared::access::{CREDENTIAL, Peer, Permit, Port, Stay};
use crate::shared::transactions::metadata;

/// Passes a call on, or rejects it before its body is read.
pub(super) async fn admit(State(port): State<Arc<Port>>, request: Request, next: Next) -> Response {
    let (head, body) = request.into_parts();
    let path = head.uri.path();
    let rejection = port.broker.state().rejection(class(path));
    // Reflection needs no cluster.
    if let Some(why) = rejection.filter(|_| !path.starts_with("/grpc.reflection.")) {
        return Status::unavailable(why).into_http::<Body>();
    }
    if let Err(error) = metadata::check_use(path, &head.headers) {
        return status(&error).into_http::<Body>();
    }
    let peer: &Arc<Peer> = head.extensions.get().expect("the transport adds the peer to each request");
    match peer.admit(&port, path, stay(path), head.headers.get(AUTHORIZATION)).await {
        Ok((credential, permit)) => {
            let response = CREDENTIAL.scope(credential, next.run(Request::from_parts(head, body))).await;
            match permit {
                Some(permit) => response.map(|body| holding(body, permit)),
                None => response,
            }
        }
        Err(error) => status(&error).into_http::<Body>(),
    }
}

/// Keeps a permit for as long as a response's body lives.
fn holding(body: Body, permit: Permit) -> Body {
    Body::new(body.map_err(move |error| {
        let _permit = &permit;
        error
    }))
}

fn stay(path: &str) -> Stay {
    let waits = ["/Subscribe", "/Claim", "/Replay", "/WatchEvent", "/AwaitOutcome"]
        .iter()
        .any(|method| path.ends_with(method));
    if waits { Stay::Waiting } else { Stay::Brief }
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

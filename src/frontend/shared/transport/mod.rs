//! The HTTP/2 server under the gRPC API and `RaftService`.
//!
//! ```text
//! connection -> deadline -> messages (size, gzip, memory) -> counts -> tonic's services
//! ```
//!
//! hyper serves the connections directly, because tonic's server cannot close an idle connection
//! and answers a passed deadline with CANCELLED.

mod counts;
mod deadline;
mod messages;
mod responses;

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderValue, Request, Response};
use futures_util::{Stream, StreamExt as _};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;
use tower::ServiceExt as _;

use super::access::Peer;
use super::budget::Budget;
use crate::shared::outage::{caller_of, name_left_out};
use chronon_server::broker::Caller;
use chronon_server::net::listening::Activity;
pub(crate) use counts::Schema;
use messages::Messages;
pub(crate) use responses::caller;

/// Serves gRPC calls.
#[derive(Debug)]
pub(crate) struct Transport {
    routes: Routes,
    schema: Arc<Schema>,
    budget: Budget,
    /// Turns true when the server is to finish its open calls and stop.
    closing: watch::Receiver<bool>,
}

impl Transport {
    pub(crate) fn new(
        routes: Routes,
        schema: Arc<Schema>,
        budget: Budget,
        closing: watch::Receiver<bool>,
    ) -> Arc<Self> {
        Arc::new(Self { routes: routes.prepare(), schema, budget, closing })
    }

    /// Serves connections until the server closes, and then waits for their open calls.
    pub(crate) async fn serve<Io: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
        self: Arc<Self>,
        incoming: impl Stream<Item = io::Result<Io>> + Unpin,
        activity: fn(&Io) -> Activity,
    ) -> io::Result<()> {
        self.serve_peers(incoming, move |io| (activity(io), Peer::plain())).await
    }

    /// Like [`Self::serve`], for connections whose clients may have shown certificates.
    pub(crate) async fn serve_peers<Io: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
        self: Arc<Self>,
        mut incoming: impl Stream<Item = io::Result<Io>> + Unpin,
        describe: impl Fn(&Io) -> (Activity, Peer),
    ) -> io::Result<()> {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                () = self.closes() => break,
                Some(_ended) = connections.join_next() => {}
                io = incoming.next() => {
                    let Some(io) = io.transpose()? else { break };
                    connections.spawn(Arc::clone(&self).serve_connection(describe(&io), io));
                }
            }
        }
        drop(incoming);
        while connections.join_next().await.is_some() {}
        Ok(())
    }

    async fn serve_connection(
        self: Arc<Self>,
        (activity, peer): (Activity, Peer),
        io: impl AsyncRead + AsyncWrite + Unpin + 'static,
    ) {
        let transport = Arc::clone(&self);
        let of_calls = activity.clone();
        let hangup = Arc::new(Notify::new());
        let of_callers = Arc::clone(&hangup);
        let peer = Arc::new(peer);
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(Arc::clone(&peer));
            let caller = caller_of(request.headers(), &of_callers);
            let transport = Arc::clone(&transport);
            let call = of_calls.begin();
            async move {
                let caller = match caller {
                    Ok(caller) => caller,
                    Err(reason) => {
                        return Ok(call.until_sent(Status::invalid_argument(reason).into_http::<Body>()));
                    }
                };
                let mut response = transport.answer(request, caller.clone()).await;
                name_left_out(response.headers_mut(), &caller.left_out());
                Ok::<_, Infallible>(call.until_sent(response))
            }
        });
        let mut connection = pin!(
            http2::Builder::new(TokioExecutor::new())
                .timer(TokioTimer::new())
                .max_concurrent_streams(CALLS_MAX)
                // Refusing a call early resets its stream, which must not cost the connection.
                .max_local_error_reset_streams(None)
                .max_header_list_size(HEADERS_BYTES_MAX)
                .max_frame_size(FRAME_BYTES_MAX)
                .keep_alive_interval(KEEP_ALIVE_EVERY)
                .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
                .serve_connection(TokioIo::new(io), service)
        );
        let served = async {
            tokio::select! {
                served = &mut connection => return served,
                () = activity.times_out() => {}
                () = self.closes() => {}
            }
            // GOAWAY: calls that are on their way complete, and the client reconnects for its next.
            connection.as_mut().graceful_shutdown();
            tokio::select! {
                served = &mut connection => return served,
                () = sleep(GOAWAY_GRACE) => {}
            }
            // Keep-alive ends a peer that is gone, but only after the HTTP/2 handshake.
            if activity.was_used() { connection.await } else { Ok(()) }
        };
        let served = tokio::select! {
            served = served => served,
            // The broker needs the memory that this connection's unread responses hold.
            () = hangup.notified() => Ok(()),
        };
        if let Err(error) = served {
            tracing::debug!(%error, "a gRPC connection has failed");
        }
    }

    async fn answer(&self, request: Request<Incoming>, caller: Caller) -> Response<Body> {
        let (mut head, body) = request.into_parts();
        let deadline = deadline::of(&head.headers);
        let names_encoding = head.headers.contains_key(ENCODING);
        let is_gzip = head.headers.get(ENCODING).is_some_and(|encoding| encoding == "gzip");
        if is_gzip {
            // The services receive the messages decompressed.
            head.headers.remove(ENCODING);
        }
        // The decoded request lives until the service answers, and so does its charge.
        let charge = Arc::new(self.budget.open());
        let messages = Messages::new(Arc::clone(&self.schema), head.uri.path(), is_gzip, Arc::clone(&charge));
        let request = Request::from_parts(head, messages.check(body));
        let answer = async {
            let Ok(response) =
                responses::CALLER.scope(caller.clone(), self.routes.clone().oneshot(request)).await;
            response.map(|body| responses::charged(body, caller))
        };
        let mut response = deadline::enforce(deadline, answer).await;
        drop(charge);
        if names_encoding {
            response.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip,identity"));
        }
        response
    }

    async fn closes(&self) {
        // A sender that is gone means the same.
        let _ = self.closing.clone().wait_for(|is_closing| *is_closing).await;
    }
}

const ENCODING: &str = "grpc-encoding";
const ACCEPT_ENCODING: &str = "grpc-accept-encoding";
/// Concurrent calls of one connection, streams included. Further calls wait.
const CALLS_MAX: u32 = 4096;
/// HTTP/2's default is 16 KiB. Each frame costs the client a system call, and a batch should be
/// one.
const FRAME_BYTES_MAX: u32 = 256 << 10;
/// Room for the longest token beside other metadata.
const HEADERS_BYTES_MAX: u32 = chronon_wire::limits::TOKEN_BYTES_MAX as u32 + (16 << 10);
/// A silent peer is pinged after this time.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(20);
/// A peer that does not answer the ping within this time is disconnected.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// Time for a connection without any call to react to GOAWAY.
const GOAWAY_GRACE: Duration = Duration::from_secs(2);

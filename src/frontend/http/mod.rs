//! A node's HTTP port: health checks, status, metrics, the JSON API and the web console.
//!
//! The port has a thread of its own, so it answers probes while the node or the broker is stalled.

mod api;
mod console;
mod probes;

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::net::TcpListener;
use std::pin::Pin;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use axum::Router;
use axum::extract::{Extension, Request};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, copy, sink};
use tokio::time::timeout;
use tokio_stream::StreamExt as _;
use tower::ServiceExt as _;

use crate::shared::access::Peer;
use crate::shared::tls::{self, ServerTls};
#[doc(hidden)]
pub use api::ApiOptions;
use api::{Api, Client};
use chronon_server::metrics::{GatewayMetrics, Metrics};
use chronon_server::net::listening::{Activity, Listening};
use chronon_server::status_cell::StatusCell;

/// Serves health checks, status and metrics on `listener` from a new thread until the process ends,
/// with at most `max` connections.
///
/// # Errors
///
/// Fails if the thread or its runtime cannot be started.
pub fn start(listener: TcpListener, status: StatusCell, metrics: Metrics, max: usize) -> io::Result<()> {
    start_with(listener, None, status, metrics, max)
}

/// Like [`start`], over TLS if `tls` is given. That must come from [`ServerTls::read_for_http`].
///
/// # Errors
///
/// As for [`start`].
pub fn start_with(
    listener: TcpListener,
    tls: Option<ServerTls>,
    status: StatusCell,
    metrics: Metrics,
    max: usize,
) -> io::Result<()> {
    start_with_api(listener, tls, status, metrics, max, None)
}

/// Like [`start_with`], with the JSON API if the node has a broker.
pub fn start_with_api(
    listener: TcpListener,
    tls: Option<ServerTls>,
    status: StatusCell,
    metrics: Metrics,
    max: usize,
    api: Option<ApiOptions>,
) -> io::Result<()> {
    let tls = tls.map(|tls| (tls, metrics.gateway.clone()));
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let api = Arc::new(Api::new(api, max));
    let probes = probes::router(status, metrics, Arc::clone(&api));
    let of_connections = Arc::clone(&api);
    let answer = move |Extension(client): Extension<Arc<Client>>, request: Request| {
        let api = Arc::clone(&api);
        async move {
            match console::file(request.method(), request.uri()) {
                Some(file) if api.is_on() => file,
                _ => api.answer(&client, request).await,
            }
        }
    };
    let serve = serve(listener, tls, probes.fallback(answer), of_connections, max);
    thread::Builder::new().name("http".to_owned()).spawn(move || {
        let Err(error) = runtime.block_on(serve);
        tracing::error!(%error, "the HTTP server has stopped, so this node serves no health checks, metrics or HTTP API \
             until it is restarted");
    })?;
    Ok(())
}

async fn serve(
    listener: TcpListener,
    tls: Option<(ServerTls, GatewayMetrics)>,
    router: Router,
    api: Arc<Api>,
    max: usize,
) -> io::Result<Infallible> {
    let mut listening = Listening::new(listener, "HTTP", max)?;
    if let Some((server_tls, metrics)) = tls {
        let guarded = server_tls.guarded;
        let mut incoming = tls::incoming(listening, server_tls, metrics);
        while let Some(stream) = incoming.try_next().await? {
            let (accepted, _) = stream.get_ref();
            let client = Client::over_tls(Peer::over_tls(&stream, guarded));
            tokio::spawn(serve_connection(
                accepted.activity(),
                client,
                stream,
                router.clone(),
                Arc::clone(&api),
            ));
        }
        return Err(io::Error::other("the task that accepts connections has ended"));
    }
    loop {
        let (connection, _) = listening.next().await;
        tokio::spawn(serve_connection(
            connection.activity(),
            Client::plain(),
            connection,
            router.clone(),
            Arc::clone(&api),
        ));
    }
}

/// Serves one connection until it ends or times out.
async fn serve_connection(
    activity: Activity,
    client: Client,
    mut connection: impl AsyncRead + AsyncWrite + Unpin,
    router: Router,
    api: Arc<Api>,
) {
    let client = Arc::new(client);
    let service = service_fn(|mut request: Request<Incoming>| {
        request.extensions_mut().insert(Arc::clone(&client));
        let call = activity.begin();
        let response = router.clone().oneshot(request);
        async move { response.await.map(|response| call.until_sent(response)) }
    });
    let mut exchanges = http1::Builder::new().serve_connection(TokioIo::new(&mut connection), service);
    let serving = poll_fn(move |cx| {
        // A request stops delaying a shutdown when its handler returns, and hyper writes the answer later in the same
        // poll. Without this guard, the process could exit in between.
        let _writing = api.delay_shutdown();
        Pin::new(&mut exchanges).poll(cx)
    });
    let served = tokio::select! {
        served = serving => served,
        () = activity.times_out() => return,
        // The broker needs the memory that this connection's unread responses hold.
        () = client.hangup.notified() => return,
    };
    drop(client);
    match served {
        // Closing with unread data resets the connection. A client that is still sending the body of
        // a refused request would then lose the answer.
        Ok(()) => drop(timeout(LINGER, copy(&mut connection, &mut sink())).await),
        Err(error) => tracing::debug!(%error, "an HTTP connection has failed"),
    }
}

/// The time for which input is discarded after the last response.
const LINGER: Duration = Duration::from_secs(2);

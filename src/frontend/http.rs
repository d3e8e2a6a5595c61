//! A node's HTTP endpoints for health checks, status and metrics.
//!
//! They read the status that the node's thread last published and never wait for that thread, so a
//! stalled disk does not fail the liveness check.

use std::convert::Infallible;
use std::io;
use std::net::TcpListener;
use std::thread;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::{any, get};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_stream::StreamExt as _;
use tower::ServiceExt as _;

use crate::tls::{self, ServerTls};
use chronon_server::metrics::{GatewayMetrics, Metrics};
use chronon_server::net::listening::{Activity, Listening};
use chronon_server::status_cell::StatusCell;

/// Serves HTTP on `listener` from a new thread until the process ends, with at most `max`
/// connections.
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
    let tls = tls.map(|tls| (tls, metrics.gateway.clone()));
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let started = Instant::now();
    let chronosdb = |words: [&'static str; 2]| {
        any(move |State((status, _)): State<(StatusCell, Metrics)>| async move {
            chronosdb_health(&status, started, words)
        })
    };
    let router = Router::new()
        // Accept any method, so that this can serve as a test target for webhooks.
        .route("/health", any(|| async { "OK" }))
        .route("/health/ready", chronosdb(["ready", "not_ready"]))
        .route("/health/deep", chronosdb(["healthy", "degraded"]))
        .route("/livez", get(|| async { "OK" }))
        .route("/readyz", get(ready))
        .route("/status", get(report))
        .route("/metrics", get(scrape))
        .with_state((status, metrics));
    let serve = serve(listener, tls, router, max);
    thread::Builder::new().name("http".to_owned()).spawn(move || {
        let Err(error) = runtime.block_on(serve);
        tracing::error!(%error, "the HTTP server has stopped, so this node serves no health checks or metrics until it is \
             restarted");
    })?;
    Ok(())
}

async fn serve(
    listener: TcpListener,
    tls: Option<(ServerTls, GatewayMetrics)>,
    router: Router,
    max: usize,
) -> io::Result<Infallible> {
    let mut listening = Listening::new(listener, "HTTP", max)?;
    if let Some((server_tls, metrics)) = tls {
        let mut incoming = tls::incoming(listening, server_tls, metrics);
        while let Some(stream) = incoming.try_next().await? {
            tokio::spawn(serve_connection(stream.get_ref().0.activity(), stream, router.clone()));
        }
        return Err(io::Error::other("the task that accepts connections has ended"));
    }
    loop {
        let (connection, _) = listening.next().await;
        tokio::spawn(serve_connection(connection.activity(), connection, router.clone()));
    }
}

/// Serves one connection until it ends or times out. No route reads a request's body.
async fn serve_connection(
    activity: Activity,
    connection: impl AsyncRead + AsyncWrite + Unpin,
    router: Router,
) {
    let service = service_fn(|request| {
        let (call, response) = (activity.begin(), router.clone().oneshot(request));
        async move { response.await.map(|response| call.until_sent(response)) }
    });
    let serving = http1::Builder::new().serve_connection(TokioIo::new(connection), service);
    tokio::select! {
        served = serving => {
            if let Err(error) = served {
                tracing::debug!(%error, "an HTTP connection has failed");
            }
        }
        () = activity.times_out() => {}
    }
}

/// Readiness in the JSON of ChronosDB's probes, with their `words` for ready and not ready.
fn chronosdb_health(status: &StatusCell, started: Instant, words: [&str; 2]) -> impl IntoResponse + use<> {
    let (report, consensus) = status.get_with_consensus();
    let groups = report.groups.iter().map(|group| group.consensus_json(consensus.protocol(group.group)));
    let (code, word, check) = if report.ready {
        (StatusCode::OK, words[0], "up")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, words[1], "down")
    };
    let body = json!({
        "status": word,
        "node_id": report.node.to_string(),
        "timestamp": SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis(),
        "uptime_ms": started.elapsed().as_millis(),
        "checks": { "cluster": { "status": check, "healthy": report.ready } },
        "healthy": report.ready,
        "consensus": Vec::from_iter(groups),
    });
    (code, [(header::CONTENT_TYPE, "application/json")], body.to_string())
}

async fn ready(State((status, _)): State<(StatusCell, Metrics)>) -> (StatusCode, &'static str) {
    if status.get().ready { (StatusCode::OK, "OK") } else { (StatusCode::SERVICE_UNAVAILABLE, "not ready") }
}

async fn scrape(State((status, metrics)): State<(StatusCell, Metrics)>) -> impl IntoResponse {
    let (report, consensus) = status.get_with_consensus();
    ([(header::CONTENT_TYPE, METRICS_TYPE)], metrics.text_with(&report, &consensus))
}

async fn report(State((status, _)): State<(StatusCell, Metrics)>) -> impl IntoResponse {
    let (report, consensus) = status.get_with_consensus();
    let body = consensus.status_json(&report).to_string();
    ([(header::CONTENT_TYPE, "application/json")], body)
}

const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

//! The routes for health checks, status and metrics.
//!
//! They read the status that the node's thread last published and never wait for that thread or for
//! the broker, so a stalled disk does not fail the liveness check. Only the check of a credential for
//! the status or the metrics asks the broker.

use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use axum::Router;
use axum::extract::{Extension, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use serde_json::json;

use super::api::{Api, Client};
use chronon_server::metrics::Metrics;
use chronon_server::status_cell::StatusCell;

pub(super) fn router(status: StatusCell, metrics: Metrics, api: Arc<Api>) -> Router {
    let started = Instant::now();
    let chronosdb = |passes: fn(&StatusCell) -> bool, words: [&'static str; 2]| {
        any(move |State((status, _)): State<(StatusCell, Metrics)>| async move {
            chronosdb_health(&status, passes(&status), started, words)
        })
    };
    Router::new()
        .route("/status", get(report))
        .route("/metrics", get(scrape))
        // The layer covers only the routes above it.
        .route_layer(from_fn_with_state(api, guard))
        // Accept any method, so that this can serve as a test target for webhooks.
        .route("/health", any(|| async { "OK" }))
        .route("/health/ready", chronosdb(StatusCell::is_ready, ["ready", "not_ready"]))
        .route("/health/deep", chronosdb(|status| status.get().ready, ["healthy", "degraded"]))
        .route("/livez", get(|| async { "OK" }))
        .route("/readyz", get(ready))
        .with_state((status, metrics))
}

async fn guard(
    State(api): State<Arc<Api>>,
    Extension(client): Extension<Arc<Client>>,
    request: Request,
    next: Next,
) -> Response {
    let (head, body) = request.into_parts();
    if let Some(refusal) = api.monitor_refusal(&client, &head).await {
        return refusal;
    }
    next.run(Request::from_parts(head, body)).await
}

/// Readiness in the JSON of ChronosDB's probes, with their `words` for ready and not ready.
fn chronosdb_health(
    status: &StatusCell,
    is_ready: bool,
    started: Instant,
    words: [&str; 2],
) -> impl IntoResponse + use<> {
    let (report, consensus) = status.get_with_consensus();
    let groups = report.groups.iter().map(|group| group.consensus_json(consensus.protocol(group.group)));
    let (code, word, check) = if is_ready {
        (StatusCode::OK, words[0], "up")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, words[1], "down")
    };
    let body = json!({
        "status": word,
        "node_id": report.node.to_string(),
        "timestamp": SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis(),
        "uptime_ms": started.elapsed().as_millis(),
        "checks": { "cluster": { "status": check, "healthy": is_ready } },
        "healthy": is_ready,
        "consensus": Vec::from_iter(groups),
    });
    (code, [(header::CONTENT_TYPE, "application/json")], body.to_string())
}

async fn ready(State((status, _)): State<(StatusCell, Metrics)>) -> (StatusCode, &'static str) {
    if status.is_ready() { (StatusCode::OK, "OK") } else { (StatusCode::SERVICE_UNAVAILABLE, "not ready") }
}

async fn scrape(State((status, metrics)): State<(StatusCell, Metrics)>) -> impl IntoResponse {
    let (mut report, consensus) = status.get_with_consensus();
    report.ready = status.is_ready();
    ([(header::CONTENT_TYPE, METRICS_TYPE)], metrics.text_with(&report, &consensus))
}

async fn report(State((status, _)): State<(StatusCell, Metrics)>) -> impl IntoResponse {
    let (report, consensus) = status.get_with_consensus();
    let body = consensus.status_json(&report).to_string();
    ([(header::CONTENT_TYPE, "application/json")], body)
}

const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

//! Sets, lists and removes endpoints. No response shows a secret or the value of a header.

use std::collections::BTreeMap;

use chronon_db::catalog;
use serde::{Deserialize, Serialize};

use crate::http::api::context::Context;
use crate::http::api::model::numbers::{Count, Uint64};
use crate::http::api::model::paging::ListQuery;
use crate::http::api::model::times::{Span, short, span_text};
use crate::http::api::problem::{Code, Problem};
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use chronon_broker::api::{
    EndpointState, Header, ListEndpoints, RemoveEndpoint, SetEndpoint, SetFilteredEndpoint,
};
use chronon_server::allowed::Allowed;
use chronon_wire::status::{BreakerReport, EndpointReport};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(
            "GET /v1/endpoints",
            "listAllEndpoints",
            "List the endpoints that the caller may manage",
            list_all,
        ),
        Route::new(
            "GET /v1/topics/{topic}/endpoints",
            "listEndpoints",
            "List the endpoints of a topic",
            list,
        ),
        Route::new(
            "PUT /v1/topics/{topic}/endpoints/{name}",
            "setEndpoint",
            "Create or change an endpoint",
            set,
        ),
        Route::new(
            "GET /v1/topics/{topic}/endpoints/{name}",
            "getEndpoint",
            "Show an endpoint with its breaker",
            get,
        ),
        Route::new(
            "DELETE /v1/topics/{topic}/endpoints/{name}",
            "deleteEndpoint",
            "Remove an endpoint",
            delete,
        ),
    ]
}

/// The settings of an endpoint. One that is left out keeps its value or gets the default.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct EndpointInput {
    /// A URL, or `topic:NAME`. Only a new endpoint needs it. For the endpoint `origin` of a tenant's webhooks,
    /// an administrator can give `origin:public` to allow any public host, and `origin:listed` to end that.
    #[cfg_attr(test, schema(example = "topic:audit"))]
    target: Option<String>,
    /// Custom headers, which replace all earlier ones.
    headers: Option<BTreeMap<String, String>>,
    /// Signing secrets as `whsec_BASE64`, the newest first.
    secrets: Option<Vec<String>>,
    /// The most concurrent requests, over all partitions. The default is 8.
    concurrency: Option<u32>,
    /// The time for one request. The default is 10s.
    timeout: Option<Span>,
    /// True to post the events of one `key` one at a time, in order.
    ordered: Option<bool>,
    /// The attempts before an event becomes a dead letter. The default is 85, which take three days, and 0 means no limit.
    max_attempts: Option<u32>,
    backoff: Option<Span>,
    max_backoff: Option<Span>,
    /// The most events a second. The default, 0, means no limit.
    rate: Option<u32>,
    /// The consecutive failures that open the circuit breaker. The default is 5, and 0 means never.
    breaker_failures: Option<u32>,
    /// The endpoint gets only the events whose meta has all of these pairs. It is fixed when the endpoint is created,
    /// and the endpoint's consumer group shows it.
    filter: Option<BTreeMap<String, String>>,
    /// True to begin with the events that become ready from now on. By default, a topic's first endpoint also gets
    /// those that wait for its first consumer group.
    #[serde(default)]
    latest: bool,
}

/// A URL or a topic to which the events of a topic are pushed.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Endpoint {
    topic: String,
    name: String,
    target: String,
    /// Its consumer group, which has its lag, its pause and its dead letters.
    group: String,
    /// True if this node's key `webhooks` does not allow the target, so that it posts nothing.
    forbidden: bool,
    /// The names of its custom headers.
    header_names: Vec<String>,
    /// True if requests are signed.
    signed: bool,
    concurrency: u32,
    timeout: String,
    ordered: bool,
    max_attempts: u32,
    backoff: String,
    max_backoff: String,
    rate: u32,
    breaker_failures: u32,
    /// Null in the answer to a change, and until a node posts to the endpoint.
    breaker: Option<Breaker>,
}

/// The worst circuit breaker among the nodes that post to an endpoint.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Breaker {
    state: BreakerState,
    /// Consecutive failures.
    failures: u32,
    /// The time for which it stays open.
    open_ms: Count,
    node: Uint64,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
enum BreakerState {
    Closed,
    HalfOpen,
    Open,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct EndpointList {
    endpoints: Vec<Endpoint>,
    next_page: Option<String>,
}

async fn list_all(cx: Context, query: ListQuery, _: Nothing) -> Result<Json<EndpointList>, Problem> {
    let all = endpoints(&cx, None).await?;
    let (endpoints, next_page) =
        query.cut(all, |endpoint| (endpoint.topic.clone(), endpoint.name.clone()))?;
    Ok(Json(EndpointList { endpoints, next_page }))
}

async fn list(cx: Context, query: ListQuery, _: Nothing) -> Result<Json<EndpointList>, Problem> {
    let all = endpoints(&cx, Some(cx.topic())).await?;
    let (endpoints, next_page) =
        query.cut(all, |endpoint| (endpoint.topic.clone(), endpoint.name.clone()))?;
    Ok(Json(EndpointList { endpoints, next_page }))
}

async fn get(cx: Context, _: Nothing, _: Nothing) -> Result<Json<Endpoint>, Problem> {
    let name = cx.path("name");
    let found = endpoints(&cx, Some(cx.topic())).await?.into_iter().find(|endpoint| endpoint.name == name);
    found.map(Json).ok_or_else(|| Problem::new(Code::NotFound, format!("no such endpoint: {name}")))
}

async fn set(cx: Context, _: Nothing, input: EndpointInput) -> Result<Json<Endpoint>, Problem> {
    let target = input.target.as_deref().map(Allowed::endpoint_target).transpose();
    let target = target.map_err(|reason| Problem::invalid("target", reason))?.unwrap_or_default();
    if input.secrets.as_ref().is_some_and(Vec::is_empty) {
        return Err(Problem::invalid(
            "secrets",
            "it is empty; to stop signing, remove the endpoint and set it again",
        ));
    }
    let call = SetEndpoint {
        topic: cx.topic(),
        name: cx.path("name"),
        target,
        concurrency: input.concurrency,
        timeout: short("timeout", input.timeout)?,
        is_ordered: input.ordered,
        attempts_max: input.max_attempts,
        backoff: short("backoff", input.backoff)?,
        backoff_max: short("max_backoff", input.max_backoff)?,
        secrets: input.secrets.unwrap_or_default(),
        rate_per_s: input.rate,
        breaker_failures: input.breaker_failures,
        headers: input
            .headers
            .map(|all| all.into_iter().map(|(name, value)| Header { name, value }).collect()),
    };
    let filter = input.filter.into_iter().flatten().collect();
    let endpoint =
        cx.call(SetFilteredEndpoint { endpoint: call, filter, starts_at_latest: input.latest }).await?;
    Ok(Json(Endpoint::of(&cx, cx.topic(), endpoint, None)))
}

async fn delete(cx: Context, _: Nothing, _: Nothing) -> Result<(), Problem> {
    Ok(cx.call(RemoveEndpoint { topic: cx.topic(), name: cx.path("name") }).await?)
}

async fn endpoints(cx: &Context, topic: Option<String>) -> Result<Vec<Endpoint>, Problem> {
    let shown = |EndpointState { topic, endpoint, breaker }| {
        Endpoint::of(cx, topic, endpoint, breaker.map(Breaker::of))
    };
    Ok(cx.call(ListEndpoints { topic }).await?.into_iter().map(shown).collect())
}

impl Endpoint {
    fn of(cx: &Context, topic: String, endpoint: catalog::Endpoint, breaker: Option<Breaker>) -> Self {
        let is_url = endpoint.topic().or(endpoint.origin()).is_none();

        Self {
            topic,
            group: endpoint.group(),
            forbidden: is_url && !cx.gateway().poster.allows(&endpoint.target),
            header_names: endpoint.secrets.headers.iter().map(|(name, _)| name.clone()).collect(),
            signed: !endpoint.secrets.signing.is_empty(),
            name: endpoint.name,
            target: endpoint.target,
            concurrency: endpoint.concurrency,
            timeout: span_text(endpoint.timeout),
            ordered: endpoint.is_ordered,
            max_attempts: endpoint.attempts_max,
            backoff: span_text(endpoint.rest),
            max_backoff: span_text(endpoint.rest_max),
            rate: endpoint.rate,
            breaker_failures: endpoint.failures_max,
            breaker,
        }
    }
}

impl Breaker {
    fn of((node, report): (u64, EndpointReport)) -> Self {
        let (state, open_ms) = match report.breaker {
            BreakerReport::Closed => (BreakerState::Closed, 0),
            BreakerReport::HalfOpen => (BreakerState::HalfOpen, 0),
            BreakerReport::Open { ms } => (BreakerState::Open, ms),
        };
        Self { state, failures: report.failures, open_ms: Count(open_ms), node: Uint64(node) }
    }
}

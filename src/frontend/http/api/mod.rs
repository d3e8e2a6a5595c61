//! The JSON API under `/v1`. Each handler decodes its request, calls the broker and encodes the
//! reply. `docs/clients/http.md` is its manual.
//!
//! ```text
//! is it on? -> origin -> route -> drain state -> share and credential -> host -> body -> handler
//! ```
//!
//! Every step before `body` decides by the request's head alone.

mod body;
mod context;
mod decode;
mod job_routes;
mod jobs;
mod model;
#[cfg(test)]
mod openapi;
mod origin;
mod problem;
mod reply;
mod route;
mod routes;
#[cfg(test)]
mod schemas;
mod sse;

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::extract::Request;
use axum::http::header::{self, HeaderValue};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::timeout;

use self::jobs::Jobs;
use crate::shared::access::{Holder, Peer, Port};
use crate::shared::outage::caller_of;
use crate::shared::transactions::metadata;
use crate::shared::{Gateway, Serving};
use context::Context;
use problem::{Code, Problem};
use route::Routes;

/// The settings of the API on a node that has a broker.
#[derive(Debug)]
pub struct ApiOptions {
    gateway: Arc<Gateway>,
    /// True to serve the API even while access control is off.
    is_always_on: bool,
    /// The host names that clients without a credential may use, beside `localhost` and addresses.
    hosts: Vec<String>,
    /// True if `/metrics` and `/status` need a credential. With `None`, they do while access control is on.
    metrics_auth: Option<bool>,
}

/// The API of one node.
pub(super) struct Api {
    options: Option<(ApiOptions, Port)>,
    routes: Routes,
    jobs: Arc<Jobs>,
}

/// The other end of a connection.
pub(super) struct Client {
    peer: Peer,
    has_tls: bool,
    /// Notified to have the connection closed.
    pub hangup: Arc<Notify>,
}

impl ApiOptions {
    /// Returns the settings for the broker behind `serving`. `hosts` must be in lower case.
    pub fn new(serving: &Serving, is_always_on: bool, hosts: Vec<String>) -> Self {
        Self { gateway: serving.gateway(), is_always_on, hosts, metrics_auth: None }
    }

    /// Decides whether `/metrics` and `/status` need a credential, whatever the state of access control.
    #[must_use]
    pub fn with_metrics_auth(self, metrics_auth: Option<bool>) -> Self {
        Self { metrics_auth, ..self }
    }
}

impl Client {
    pub(super) fn plain() -> Self {
        Self { peer: Peer::plain(), has_tls: false, hangup: Arc::default() }
    }

    pub(super) fn over_tls(peer: Peer) -> Self {
        Self { peer, has_tls: true, hangup: Arc::default() }
    }
}

impl Api {
    /// Creates the API of a port with this many connections.
    pub(super) fn new(options: Option<ApiOptions>, connections_max: usize) -> Self {
        let options = options.map(|options| {
            let port = Port::http(
                options.gateway.broker.clone(),
                options.gateway.status.clone(),
                Arc::clone(&options.gateway.keys),
                connections_max,
            );
            (options, port)
        });
        Self { options, routes: Routes::new(routes::all()), jobs: Arc::default() }
    }

    /// Returns true unless the node knows that the API is off. One that has just started does not
    /// know yet whether access control is on.
    pub(super) fn is_on(&self) -> bool {
        let is_on = |options: &ApiOptions| options.is_always_on || !options.gateway.broker.is_unrestricted();
        self.options.as_ref().is_some_and(|(options, _)| is_on(options))
    }

    /// Returns a guard. A shutdown waits a moment for it to be dropped.
    pub(super) fn delay_shutdown(&self) -> impl Sized + use<> {
        self.options.as_ref().map(|(options, _)| options.gateway.http_calls.subscribe())
    }

    /// Returns the refusal of a request for `/metrics` or `/status`, or `None` to serve it.
    pub(super) async fn monitor_refusal(&self, client: &Client, head: &Parts) -> Option<Response> {
        let (options, port) =
            self.options.as_ref().filter(|(options, _)| options.metrics_auth != Some(false))?;
        let needs_credential = options.metrics_auth.unwrap_or_else(|| options.gateway.status.is_protected());
        let authorization = head.headers.get(header::AUTHORIZATION);
        let admit = client.peer.admit_monitor(port, head.uri.path(), needs_credential, authorization);
        match timeout(ANSWER_TIMEOUT, admit).await {
            Ok(Ok(())) => None,
            Ok(Err(refusal)) => Some(Problem::from(refusal).respond()),
            Err(_) => Some(no_answer().respond()),
        }
    }

    /// Answers any request that no probe's route has taken.
    pub(super) async fn answer(&self, client: &Client, request: Request) -> Response {
        let (head, body) = request.into_parts();
        let mut unread = Some(body).filter(|body| !body.is_end_stream());
        let mut response = self.serve(client, &head, &mut unread).await.unwrap_or_else(Problem::respond);
        // A balancer of connections would send every further poll on this one to the wrong node too.
        let is_job_elsewhere =
            response.status() == StatusCode::SERVICE_UNAVAILABLE && head.uri.path().starts_with("/v1/jobs/");
        let headers = response.headers_mut();
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if unread.is_some() || is_job_elsewhere {
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn serve(
        &self,
        client: &Client,
        head: &Parts,
        body: &mut Option<Body>,
    ) -> Result<Response, Problem> {
        let path = head.uri.path();
        if path == "/openapi.json" {
            return document(&head.method);
        }
        if path != "/v1" && !path.starts_with("/v1/") {
            return Err(route::unknown(path));
        }
        let (options, port) =
            self.options.as_ref().ok_or_else(|| Problem::new(Code::ApiDisabled, NO_BROKER))?;
        let gateway = &options.gateway;
        let broker = &gateway.broker;
        if broker.is_unrestricted() {
            options.check_without_credential(client, head)?;
        }
        origin::check_site(&head.headers, &options.hosts)?;
        let (route, parameters) = self.routes.find(&head.method, path)?;
        metadata::check_use(path, &head.headers)?;
        let rejection = broker.state().rejection(route.class);
        if let Some(why) = rejection {
            return Err(Problem::new(Code::Unavailable, why));
        }
        let open = gateway.http_calls.subscribe();
        let admit =
            client.peer.admit(port, route.name, route.stay(), head.headers.get(header::AUTHORIZATION));
        let (credential, permit) = timeout(ANSWER_TIMEOUT, admit).await.map_err(|_| no_answer())??;
        // A node that has just started may have learned only now that it needs no credential.
        if broker.is_unrestricted() {
            options.check_without_credential(client, head)?;
        }
        let caller =
            caller_of(&head.headers, &client.hangup).map_err(|reason| Problem::new(Code::Invalid, reason))?;
        // The decoded request lives until the handler answers, and so does its charge.
        let charge = gateway.requests.open();
        let body = body::read(&head.headers, body, route, &charge).await?;
        let holder = permit.as_ref().map_or(Holder::Anybody, |permit| permit.holder().clone());
        let cx = Context::new(
            (Arc::clone(gateway), Arc::clone(&self.jobs)),
            (credential, caller),
            parameters,
            &head.headers,
            &body,
            open,
            permit,
        );
        let job = (route.is_job && cx.prefers_async()).then(|| cx.clone());
        let answer = route.start(cx, head.uri.query().unwrap_or_default(), body)?;
        if let Some(cx) = job {
            let work = async move {
                let response = answer.await.unwrap_or_else(Problem::respond);
                drop(charge);
                response
            };
            let job = self.jobs.start(
                gateway.status.get().node,
                holder,
                route.operation_id,
                cx.progress().clone(),
                work,
            )?;
            Ok(reply::accepted(&cx, &job))
        } else if route.is_job {
            answer.await
        } else {
            timeout(ANSWER_TIMEOUT, answer).await.map_err(|_| no_answer())?
        }
    }
}

impl ApiOptions {
    /// Checks a request to a node whose access control is off.
    fn check_without_credential(&self, client: &Client, head: &Parts) -> Result<(), Problem> {
        if !self.is_always_on {
            return Err(Problem::new(Code::ApiDisabled, OFF));
        }
        // A browser accepts the node's certificate only for the node's own names.
        if client.has_tls { Ok(()) } else { origin::check_host(&head.headers, &self.hosts) }
    }
}

fn document(method: &Method) -> Result<Response, Problem> {
    if method != Method::GET && method != Method::HEAD {
        return Err(route::wrong_method(method, &["GET", "HEAD"]));
    }
    Ok(reply::response(StatusCode::OK, reply::JSON, DOCUMENT.clone().into()))
}

fn no_answer() -> Problem {
    let why = format!("this node's broker has not answered within {ANSWER_TIMEOUT:?}; retry on another node");
    Problem::new(Code::Unavailable, why)
}

/// The OpenAPI document, without the file's indentation.
static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| {
    let document: serde_json::Value =
        serde_json::from_str(include_str!("openapi.json")).expect("a test has generated the file");
    document.to_string().into()
});

/// Longer than a long poll. Only a stalled broker takes this long.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(90);
const OFF: &str = "the HTTP API is off on this node; turn on access control with `chronon auth enable`, or \
    start the node with --http-api (http_api = true) to serve it to everybody who reaches this port";
const NO_BROKER: &str = "this node has no HTTP API, because it serves no event database; that needs \
    `chronon serve` on a cluster with groups of the kinds `catalog` and `events`";

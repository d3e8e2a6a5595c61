//! The request that a handler answers, and its access to the broker.

use std::sync::Arc;
use std::time::SystemTime;

use axum::http::{HeaderMap, HeaderValue};
use bytes::Bytes;
use chronon_core::types::Hash;
use tokio::sync::watch;

use super::decode::json;
use super::jobs::{Jobs, Progress};
use super::problem::{Code, Problem};
use crate::shared::Gateway;
use crate::shared::access::Permit;
use crate::shared::outage;
use crate::shared::trace_headers::TraceHeaders;
use chronon_broker::api::{Call, Coverage, Credential, DescribeTopics, Refused, TopicState};
use chronon_broker::drain::ServingState;
use chronon_server::broker::{Caller, Held, Items, Pending};

/// One request. A clone is the same request, which counts as open until the last clone is dropped.
#[derive(Clone)]
pub(super) struct Context(Arc<Request>);

/// The names and decoded values of a path's parameters.
pub(super) type Parameters = Vec<(&'static str, String)>;

struct Request {
    gateway: Arc<Gateway>,
    jobs: Arc<Jobs>,
    progress: Progress,
    credential: Credential,
    caller: Caller,
    parameters: Parameters,
    last_event_id: Option<HeaderValue>,
    idempotency_key: Option<String>,
    trace: TraceHeaders,
    has_body: bool,
    prefers_async: bool,
    _open: watch::Receiver<()>,
    _permit: Option<Permit>,
}

/// A part of a response, with the memory that it is charged until it has been written.
struct Charged {
    bytes: Vec<u8>,
    _held: Vec<Held>,
    _request: Context,
}

impl Context {
    pub(super) fn new(
        (gateway, jobs): (Arc<Gateway>, Arc<Jobs>),
        (credential, caller): (Credential, Caller),
        parameters: Parameters,
        headers: &HeaderMap,
        body: &[u8],
        open: watch::Receiver<()>,
        permit: Option<Permit>,
    ) -> Self {
        // A copy, because a clone would keep the connection's read buffer.
        let last_event_id =
            headers.get("last-event-id").and_then(|id| HeaderValue::from_bytes(id.as_bytes()).ok());
        Self(Arc::new(Request {
            gateway,
            jobs,
            progress: Progress::default(),
            credential,
            caller,
            parameters,
            last_event_id,
            idempotency_key: idempotency_key(headers),
            trace: TraceHeaders::of(headers),
            has_body: !json::is_blank(body),
            prefers_async: prefers_async(headers),
            _open: open,
            _permit: permit,
        }))
    }

    pub(super) fn gateway(&self) -> &Gateway {
        &self.0.gateway
    }

    pub(super) fn jobs(&self) -> &Jobs {
        &self.0.jobs
    }

    /// Returns true if the client wants a long call to run as a job.
    pub(super) fn prefers_async(&self) -> bool {
        self.0.prefers_async
    }

    /// Returns the progress that the request shows if it runs as a job.
    pub(super) fn progress(&self) -> &Progress {
        &self.0.progress
    }

    /// Returns the partitions that the broker's replies have left out.
    pub(super) fn left_out(&self) -> Vec<i32> {
        self.0.caller.left_out()
    }

    pub(super) fn coverage(&self) -> Coverage {
        self.0.caller.coverage()
    }

    /// Fails if a reply has left out a partition.
    pub(super) fn require_whole(&self) -> Result<(), Refused> {
        outage::require_whole(&self.0.caller)
    }

    pub(super) fn credential(&self) -> Credential {
        self.0.credential.clone()
    }

    /// Returns a parameter of the route's path.
    pub(super) fn path(&self, name: &str) -> String {
        let found = self.0.parameters.iter().find(|(known, _)| *known == name);
        found.expect("a handler reads only the parameters of its route").1.clone()
    }

    pub(super) fn topic(&self) -> String {
        self.path("topic")
    }

    pub(super) fn group(&self) -> String {
        self.path("group")
    }

    pub(super) fn last_event_id(&self) -> Option<&HeaderValue> {
        self.0.last_event_id.as_ref()
    }

    /// Returns the event id that the header `Idempotency-Key` stands for.
    pub(super) fn idempotency_key(&self) -> Option<String> {
        self.0.idempotency_key.clone()
    }

    pub(super) fn trace(&self) -> &TraceHeaders {
        &self.0.trace
    }

    /// Refuses a request without a body, as `curl -d @-` sends it if the program before it fails.
    pub(super) fn require_body(&self) -> Result<(), Problem> {
        if self.0.has_body {
            return Ok(());
        }
        Err(Problem::new(Code::Invalid, "the request has no body; send {} to publish an empty event now"))
    }

    /// Returns the cluster's time as this node knows it.
    pub(super) fn now(&self) -> SystemTime {
        self.0.gateway.status.wall_time() + self.0.gateway.status.dev_clock().ahead()
    }

    pub(super) fn begin<C: Call>(&self, call: C) -> Pending<C> {
        self.0.gateway.broker.begin(self.0.credential.clone(), Some(self.0.caller.clone()), call)
    }

    pub(super) async fn call<C: Call>(&self, call: C) -> Result<C::Reply, Refused> {
        self.begin(call).reply().await
    }

    /// Makes a call that waits. A node that shuts down answers at once, so that the client moves on.
    pub(super) async fn long_poll<C: Call>(&self, call: C) -> Result<C::Reply, Problem> {
        tokio::select! {
            biased;
            reply = self.call(call) => Ok(reply?),
            why = self.0.gateway.broker.until(|state| *state == ServingState::ShuttingDown) => {
                Err(Problem::new(Code::Unavailable, why))
            }
        }
    }

    /// Describes the request's topic for a handler that reads only its layout, which is whole in any outage.
    pub(super) async fn layout(&self) -> Result<Vec<TopicState>, Refused> {
        Ok(self.reachable_states().await?.0)
    }

    /// Describes the partitions of the request's topic that are up, and returns the ids of the others too.
    pub(super) async fn reachable_states(&self) -> Result<(Vec<TopicState>, Vec<i32>), Refused> {
        let caller = self.0.caller.clone().asking_for_parts();
        let call = DescribeTopics { topic: Some(self.topic()) };
        let states =
            self.0.gateway.broker.begin(self.credential(), Some(caller.clone()), call).reply().await?;
        Ok((states, caller.left_out()))
    }

    pub(super) fn stream(&self, call: impl Call) -> Items {
        self.0.gateway.broker.stream(self.0.credential.clone(), Some(self.0.caller.clone()), call)
    }

    /// Starts a streaming call, and waits until the broker has accepted it.
    pub(super) async fn open(&self, call: impl Call) -> Result<Items, Problem> {
        let mut items = self.stream(call);
        items.next().await.transpose()?;
        Ok(items)
    }

    /// Gives back the memory of the items so far, which no response will hold.
    pub(super) fn release_items(&self) {
        drop(self.0.caller.take_held());
    }

    /// Attaches the memory of the broker's replies so far to their encoding.
    pub(super) fn charged(&self, bytes: Vec<u8>) -> Bytes {
        Bytes::from_owner(Charged { bytes, _held: self.0.caller.take_held(), _request: self.clone() })
    }
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn prefers_async(headers: &HeaderMap) -> bool {
    let values = headers.get_all("prefer").iter().filter_map(|value| value.to_str().ok());
    values
        .flat_map(|value| value.split([',', ';']))
        .any(|preference| preference.trim().eq_ignore_ascii_case("respond-async"))
}

/// Reads the key, which may be in quotes. A key that cannot be an id is replaced with its hash.
fn idempotency_key(headers: &HeaderMap) -> Option<String> {
    let value = headers.get("idempotency-key")?.as_bytes();
    let key = value.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\"")).unwrap_or(value);
    match str::from_utf8(key) {
        Ok("") => None,
        Ok(text) if text.len() <= VERBATIM_KEY_BYTES_MAX => Some(text.to_owned()),
        _ => Some(Hash::of(key).as_bytes().iter().map(|byte| format!("{byte:02x}")).collect()),
    }
}

/// Leaves room in an id for the event's index in a batch.
const VERBATIM_KEY_BYTES_MAX: usize = 120;

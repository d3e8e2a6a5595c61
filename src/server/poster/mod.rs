//! The HTTP client that posts webhooks and side effects, and classifies the responses.
//!
//! ```text
//! POST target
//! Idempotency-Key: the same in every attempt
//! Fencing-Token: group:token; a receiver should reject tokens below the group's highest
//! Chronon-Cluster: the cluster that the group belongs to
//! ```
//!
//! | Response | Result |
//! |---|---|
//! | 2xx, including its body if the caller wants it | done |
//! | 408, 409, 425, 429, 5xx, none, or truncated | failed: retry, no sooner than `Retry-After` |
//! | any other | refused: the caller decides what follows |
//!
//! A target outside the allow-list also counts as failed, because an operator may allow it later.

mod connector;
mod fetch;

use std::time::{Duration, SystemTime};

use bytes::{Bytes, BytesMut};
use chronon_core::kernel::SIDE_EFFECT_ANSWER_BYTES_MAX;
use chronon_core::types::ClusterId;
use http::header::{self, HeaderMap, HeaderValue};
use http::{Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Body as HttpBody, Incoming};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, Error as ClientError};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::{ClientConfig, RootCertStore};
use tokio::time::timeout;

use super::allowed::Allowed;
use super::allowed::Reach;
use chronon_wire::causes::in_words;
use chronon_wire::tls;
use connector::{Connector, History, Lookup};

/// The targets that a node may post to, and the CAs that it verifies them with.
#[derive(Clone, Debug)]
pub struct Receivers {
    /// The allow-list of targets.
    pub allowed: Allowed,
    /// CAs that are trusted in addition to the public roots.
    pub authorities: RootCertStore,
}

impl Receivers {
    /// Allows the given targets, and trusts only the public roots.
    pub fn new(allowed: Allowed) -> Self {
        Self { allowed, authorities: RootCertStore::empty() }
    }
}

/// An HTTP client restricted to the allowed targets. Its connections belong to the Tokio runtime in
/// which it is first used.
#[derive(Debug)]
pub struct Poster {
    allowed: Allowed,
    /// For the targets of the allow-list.
    listed: Clients,
    /// For other hosts. It has its own connections, which reach only public addresses.
    unlisted: Clients,
    connector: Connector,
    /// The cluster id, so that receivers can separate the fencing tokens of different clusters.
    cluster: String,
}

#[derive(Debug)]
struct Clients {
    pooled: Client<HttpsConnector<Connector>, Full<Bytes>>,
    /// Opens a new connection for each request.
    unpooled: Client<HttpsConnector<Connector>, Full<Bytes>>,
}

/// The settings of a request that only scheduled webhooks vary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Manner {
    pub method: &'static str,
    /// True if the target may be a public host that the allow-list lacks.
    pub may_be_unlisted: bool,
}

/// A request.
#[derive(Debug)]
pub struct Post<'a> {
    pub target: &'a str,
    pub key: &'a str,
    pub token: &'a str,
    pub headers: &'a [(&'a str, String)],
    pub content_type: &'a str,
    pub body: Bytes,
    /// True if the caller needs the body of a successful response, and not only its status.
    pub wants_answer: bool,
    pub timeout: Duration,
}

/// The result of a request.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Posted {
    /// The receiver accepted it. Holds the response body, if requested.
    Done(Vec<u8>),
    /// It failed for the reason `why`, and may be retried after at least `rest`.
    Failed { why: String, rest: Duration },
    /// The receiver rejected it permanently.
    Refused { status: StatusCode, why: String },
}

impl Poster {
    /// Creates a client that posts on behalf of `cluster`.
    ///
    /// # Panics
    ///
    /// Panics if the crypto provider does not support the default TLS versions.
    pub fn new(cluster: ClusterId, receivers: Receivers) -> Self {
        Self::resolving_with(cluster, receivers, connector::system_lookup)
    }

    fn resolving_with(cluster: ClusterId, receivers: Receivers, lookup: Lookup) -> Self {
        let Receivers { allowed, authorities: mut trusted } = receivers;
        trusted.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
        let tls = ClientConfig::builder_with_details(tls::provider(), tls::clock::provider())
            .with_safe_default_protocol_versions()
            .expect(tls::USUAL_VERSIONS)
            .with_root_certificates(trusted)
            .with_no_client_auth();
        let connector = Connector::new(&allowed, Reach::Listed, lookup);
        let mut builder = Client::builder(TokioExecutor::new());
        // The status says what the receiver has done, however untidy its headers are.
        builder
            .http1_allow_obsolete_multiline_headers_in_responses(true)
            .http1_allow_spaces_after_header_name_in_responses(true)
            .http1_ignore_invalid_headers_in_responses(true)
            .http1_max_headers(RESPONSE_HEADERS_MAX)
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX);
        let mut clients = |connector: Connector, idle_max: usize| {
            let https =
                HttpsConnectorBuilder::new().with_tls_config(tls.clone()).https_or_http().enable_http1();
            let https = https.wrap_connector(connector);
            Clients {
                pooled: builder.pool_max_idle_per_host(idle_max).build(https.clone()),
                unpooled: builder.pool_max_idle_per_host(0).build(https),
            }
        };
        let listed = clients(connector.clone(), IDLE_CONNECTIONS_MAX);
        // The number of these hosts has no limit, so idle connections to them could use up the node's descriptors.
        let unlisted = clients(Connector::new(&allowed, Reach::Unlisted, lookup), 0);
        Self { allowed, listed, unlisted, connector, cluster: format!("{:032x}", cluster.get()) }
    }

    /// Returns true if the allow-list permits `target`.
    pub fn allows(&self, target: &str) -> bool {
        self.allowed.allows(target)
    }

    /// Returns the cause and the remedy if the allow-list does not permit `target`.
    pub fn objection(&self, target: &str) -> Option<String> {
        self.allowed.check(target).err().map(|objection| objection.to_string())
    }

    /// Sends the request, and waits for the response or the timeout.
    pub async fn post(&self, post: Post<'_>) -> Posted {
        self.post_noting(post, Manner { method: "POST", may_be_unlisted: false }, &mut None).await
    }

    /// Like [`Self::post`], and sets `answered` to the status of the response, if there is one.
    pub(crate) async fn post_noting(
        &self,
        post: Post<'_>,
        manner: Manner,
        answered: &mut Option<u16>,
    ) -> Posted {
        let is_listed = self.allows(post.target);
        if !is_listed
            && manner.may_be_unlisted
            && let Err(why) = self.allowed.check_unlisted(post.target)
        {
            return Posted::Failed { why, rest: FORBIDDEN_BACKOFF };
        }
        if !is_listed && !manner.may_be_unlisted {
            // Readers of the topic see this reason, and a URL's path often holds a secret.
            let host = post.target.parse::<Uri>().ok().and_then(|uri| uri.host().map(str::to_owned));
            let at = host.map(|host| format!(" at {host}")).unwrap_or_default();
            let why =
                format!("the URL{at} is none of the targets that this node may post to (key `webhooks`)");
            return Posted::Failed { why, rest: FORBIDDEN_BACKOFF };
        }
        let within = post.timeout;
        let failed = |why| Posted::Failed { why, rest: Duration::ZERO };
        match timeout(
            within,
            self.exchange(
                if is_listed { &self.listed } else { &self.unlisted },
                post,
                manner.method,
                answered,
            ),
        )
        .await
        {
            Ok(Ok(posted)) => posted,
            Ok(Err(why)) => failed(why),
            Err(_) => failed(format!("no answer within {within:?}")),
        }
    }

    async fn exchange(
        &self,
        clients: &Clients,
        post: Post<'_>,
        method: &str,
        answered: &mut Option<u16>,
    ) -> Result<Posted, String> {
        let wants_answer = post.wants_answer;
        let response = self.send(clients, &post, method).await?;
        let status = response.status();
        let rest = retry_after(response.headers(), SystemTime::now());
        *answered = Some(status.as_u16());
        let body = read_body(response.into_body());
        if status.is_success() && !wants_answer {
            // Drain the body, so that the connection can be reused.
            drop(tokio::spawn(timeout(DRAIN_TIMEOUT, body)));
            return Ok(Posted::Done(Vec::new()));
        }
        match body.await {
            Ok(answer) => Ok(classify(status, answer, rest)),
            Err(why) => Ok(Posted::Failed { why, rest }),
        }
    }

    /// Sends a request. A receiver may close an idle connection just as the request leaves, so the
    /// request is then repeated once, on a new connection. Its idempotency key makes that safe.
    async fn send(
        &self,
        clients: &Clients,
        post: &Post<'_>,
        method: &str,
    ) -> Result<Response<Incoming>, String> {
        let request = || self.request(post, method).map_err(|error| error.to_string());
        let response = match clients.pooled.request(request()?).await {
            Err(error) if is_stale_connection(&error) => clients.unpooled.request(request()?).await,
            response => response,
        };
        let response = response.map_err(|error| with_remedy(&error))?;
        History::note_response(response.extensions());
        Ok(response)
    }

    fn request(&self, post: &Post<'_>, method: &str) -> Result<Request<Full<Bytes>>, http::Error> {
        let mut request = Request::builder()
            .method(method)
            .uri(post.target)
            .header(header::USER_AGENT, AGENT)
            .header("Chronon-Cluster", &self.cluster)
            .header("Idempotency-Key", post.key)
            .header("Fencing-Token", post.token)
            // hyper omits the length of an empty body, to which some servers answer 411.
            .header(header::CONTENT_LENGTH, post.body.len())
            .header(header::CONTENT_TYPE, HeaderValue::from_bytes(post.content_type.as_bytes())?);
        for (name, value) in post.headers {
            request = request.header(*name, HeaderValue::from_bytes(value.as_bytes())?);
        }
        if let Some(credentials) = request.uri_ref().and_then(|uri| self.connector.proxy_authorization(uri)) {
            request = request.header(header::PROXY_AUTHORIZATION, credentials);
        }
        request.body(Full::new(post.body.clone()))
    }
}

/// Returns true if a connection from the pool broke before a response arrived.
fn is_stale_connection(error: &ClientError) -> bool {
    let cause = std::error::Error::source(error).and_then(|cause| cause.downcast_ref::<hyper::Error>());
    !cause.is_some_and(hyper::Error::is_parse) && error.connect_info().is_some_and(History::was_reused)
}

/// Reads a response body, truncated to the size limit of a side effect's answer.
async fn read_body(
    mut body: impl HttpBody<Data = Bytes, Error: std::error::Error> + Unpin,
) -> Result<Vec<u8>, String> {
    let mut answer = BytesMut::new();
    while answer.len() < SIDE_EFFECT_ANSWER_BYTES_MAX
        && let Some(frame) = body.frame().await
    {
        let frame = frame.map_err(|error| in_words(&error))?;
        answer.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
    }
    answer.truncate(SIDE_EFFECT_ANSWER_BYTES_MAX);
    Ok(answer.into())
}

/// Like [`in_words`], but explains a TLS error among the causes.
fn with_remedy(error: &dyn std::error::Error) -> String {
    match std::iter::successors(Some(error), |error| error.source()).find_map(tls::remedy) {
        Some(remedy) => remedy.to_owned(),
        None => in_words(error),
    }
}

fn classify(status: StatusCode, answer: Vec<u8>, rest: Duration) -> Posted {
    if status.is_success() {
        return Posted::Done(answer);
    }
    let why = if answer.is_empty() {
        status.to_string()
    } else {
        format!("{status}: {}", String::from_utf8_lossy(&answer))
    };
    match status {
        StatusCode::REQUEST_TIMEOUT
        | StatusCode::CONFLICT
        | StatusCode::TOO_EARLY
        | StatusCode::TOO_MANY_REQUESTS => Posted::Failed { why, rest },
        _ if status.is_server_error() => Posted::Failed { why, rest },
        _ => Posted::Refused { status, why },
    }
}

/// Parses `Retry-After`, which is a number of seconds or a date (RFC 9110, 10.2.3).
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Duration {
    let text = headers.get(header::RETRY_AFTER).and_then(|value| value.to_str().ok()).map(str::trim);
    let rest = text.and_then(|text| match text.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => httpdate::parse_http_date(text).ok()?.duration_since(now).ok(),
    });
    rest.unwrap_or_default().min(RETRY_AFTER_MAX)
}

/// The content type of a body of unknown format.
pub const BYTES: &str = "application/octet-stream";
/// The retry delay for a target outside the allow-list, which an operator may yet allow.
const FORBIDDEN_BACKOFF: Duration = Duration::from_secs(30);
const AGENT: &str = concat!("chronon/", env!("CARGO_PKG_VERSION"));
/// The timeout for draining an unwanted response body.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of idle connections pooled per host, and their lifetime.
const IDLE_CONNECTIONS_MAX: usize = 32;
const IDLE_MAX: Duration = Duration::from_secs(30);
const RESPONSE_HEADERS_MAX: usize = 1000;
/// The upper limit on `Retry-After`.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(24 * 3600);

#[cfg(test)]
mod tests;

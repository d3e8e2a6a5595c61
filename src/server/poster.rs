//! HTTP requests to receivers outside: what they are told beside the body, and what their answers mean.
//!
//! ```text
//! POST target
//! Idempotency-Key: the same in every attempt
//! Fencing-Token: group:token; who has seen a higher token of the group refuses lower ones
//! Chronon-Cluster: whose groups these are
//! ```
//!
//! | answer | is |
//! |---|---|
//! | 2xx; whole, if somebody wants to know what it says | done |
//! | 408, 409, 425, 429, 5xx, none, or one that breaks off | a failure: tried again, after `Retry-After` at least |
//! | any other | a refusal, of which whoever posts makes what he will |
//!
//! A target that the node may not post to is a failure as well: an operator may allow it.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::{Bytes, BytesMut};
use chronon_core::kernel::SIDE_EFFECT_ANSWER_BYTES_MAX;
use chronon_core::types::ClusterId;
use http::header::{self, HeaderMap, HeaderValue};
use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Body as HttpBody;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::crypto::ring;
use rustls::{ClientConfig, RootCertStore};
use tokio::time::timeout;

use super::allowed::Allowed;
use chronon_wire::causes::in_words;
use chronon_wire::tls;

/// Whom a node may post to, and whom it believes to be them.
#[derive(Clone, Debug)]
pub struct Receivers {
    /// Where it may post.
    pub allowed: Allowed,
    /// Who may sign the certificates of receivers beside the authorities that everybody trusts.
    pub authorities: RootCertStore,
}

impl Receivers {
    /// Those that have certificates of the authorities that everybody trusts.
    pub fn new(allowed: Allowed) -> Self {
        Self { allowed, authorities: RootCertStore::empty() }
    }
}

/// Posts, to where it may. Its connections belong to the runtime that it is first used in.
#[derive(Debug)]
pub struct Poster {
    allowed: Allowed,
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    /// So that receivers tell its tokens from those of other clusters.
    cluster: String,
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
    /// Whether somebody wants what a receiver answers that has taken it; else its word that it has is enough.
    pub wants_answer: bool,
    pub timeout: Duration,
}

/// What became of a request.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Posted {
    /// It was taken; the answer's body, if somebody wants it.
    Done(Vec<u8>),
    /// It may be taken later, and not before it has rested.
    Failed { why: String, rest: Duration },
    /// The receiver does not want it as it is.
    Refused { status: StatusCode, why: String },
}

impl Poster {
    /// Of this cluster, to these receivers.
    ///
    /// # Panics
    /// When the cryptography that this is built with cannot do TLS.
    pub fn new(cluster: ClusterId, receivers: Receivers) -> Self {
        let Receivers { allowed, authorities: mut trusted } = receivers;
        trusted.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
        let tls = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("ring has what the usual versions of TLS need")
            .with_root_certificates(trusted)
            .with_no_client_auth();
        let connector =
            HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http().enable_http1().build();
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .build(connector);
        Self { allowed, client, cluster: format!("{:032x}", cluster.get()) }
    }

    /// Whether it may post there.
    pub fn allows(&self, target: &str) -> bool {
        self.allowed.allows(target)
    }

    /// Waits until there is an answer, or none in time.
    pub async fn post(&self, post: Post<'_>) -> Posted {
        if !self.allows(post.target) {
            let why =
                format!("{} is none of the targets that this node may post to (key `webhooks`)", post.target);
            return Posted::Failed { why, rest: REST_OF_THE_FORBIDDEN };
        }
        let within = post.timeout;
        let failed = |why| Posted::Failed { why, rest: Duration::ZERO };
        match timeout(within, self.exchange(post)).await {
            Ok(Ok(posted)) => posted,
            Ok(Err(why)) => failed(why),
            Err(_) => failed(format!("no answer within {within:?}")),
        }
    }

    async fn exchange(&self, post: Post<'_>) -> Result<Posted, String> {
        let wants_answer = post.wants_answer;
        let request = self.request(post).map_err(|error| error.to_string())?;
        let response = self.client.request(request).await.map_err(|error| with_remedy(&error))?;
        let (status, rest) = (response.status(), retry_after(response.headers(), SystemTime::now()));
        let body = beginning(response.into_body());
        if status.is_success() && !wants_answer {
            // To the end, so that the connection may be used again.
            drop(tokio::spawn(timeout(READ_ON_MAX, body)));
            return Ok(Posted::Done(Vec::new()));
        }
        match body.await {
            Ok(answer) => Ok(judge(status, answer, rest)),
            Err(why) => Ok(Posted::Failed { why, rest }),
        }
    }

    fn request(&self, post: Post<'_>) -> Result<Request<Full<Bytes>>, http::Error> {
        let mut request = Request::post(post.target)
            .header(header::USER_AGENT, AGENT)
            .header("Chronon-Cluster", &self.cluster)
            .header("Idempotency-Key", post.key)
            .header("Fencing-Token", post.token)
            .header(header::CONTENT_TYPE, HeaderValue::from_bytes(post.content_type.as_bytes())?);
        for (name, value) in post.headers {
            request = request.header(*name, HeaderValue::from_bytes(value.as_bytes())?);
        }
        request.body(Full::new(post.body))
    }
}

/// As much of a body as anybody wants to know.
async fn beginning(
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

/// Like [`in_words`], with the remedy for a TLS error among the causes.
fn with_remedy(error: &dyn std::error::Error) -> String {
    match std::iter::successors(Some(error), |error| error.source()).find_map(tls::remedy) {
        Some(remedy) => format!("{remedy} ({})", in_words(error)),
        None => in_words(error),
    }
}

fn judge(status: StatusCode, answer: Vec<u8>, rest: Duration) -> Posted {
    if status.is_success() {
        return Posted::Done(answer);
    }
    let why = format!("{status}: {}", String::from_utf8_lossy(&answer));
    match status {
        StatusCode::REQUEST_TIMEOUT
        | StatusCode::CONFLICT
        | StatusCode::TOO_EARLY
        | StatusCode::TOO_MANY_REQUESTS => Posted::Failed { why, rest },
        _ if status.is_server_error() => Posted::Failed { why, rest },
        _ => Posted::Refused { status, why },
    }
}

/// How long the receiver asks to be left alone: seconds, or until a date (RFC 9110, 10.2.3).
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Duration {
    let text = headers.get(header::RETRY_AFTER).and_then(|value| value.to_str().ok()).map(str::trim);
    let rest = text.and_then(|text| match text.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => httpdate::parse_http_date(text).ok()?.duration_since(now).ok(),
    });
    rest.unwrap_or_default().min(REST_MAX)
}

/// What a body is of which nothing is known.
pub const BYTES: &str = "application/octet-stream";
/// A target that is not allowed now may be, once an operator has looked at the node.
const REST_OF_THE_FORBIDDEN: Duration = Duration::from_secs(30);
const AGENT: &str = concat!("chronon/", env!("CARGO_PKG_VERSION"));
/// How long the rest of an answer is read that nobody wants.
const READ_ON_MAX: Duration = Duration::from_secs(1);
/// Connections that are kept for the next request to a receiver, and for how long.
const IDLE_CONNECTIONS_MAX: usize = 32;
const IDLE_MAX: Duration = Duration::from_secs(30);
/// Nobody is left alone for longer.
const REST_MAX: Duration = Duration::from_secs(24 * 3600);

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use http::header::{self, HeaderMap, HeaderValue};

    use super::retry_after;

    #[test]
    fn a_receiver_says_how_long_in_seconds_or_until_when() {
        let now = httpdate::parse_http_date("Sun, 22 Nov 2026 20:00:00 GMT").unwrap();
        let rest = |text: &'static str| {
            let value = HeaderValue::from_static(text);
            retry_after(&HeaderMap::from_iter([(header::RETRY_AFTER, value)]), now)
        };
        assert_eq!(rest("120"), Duration::from_secs(120));
        assert_eq!(rest("Sun, 22 Nov 2026 20:01:00 GMT"), Duration::from_secs(60));
        assert_eq!(rest("Sun, 22 Nov 2026 19:00:00 GMT"), Duration::ZERO);
        assert_eq!(rest("soon"), Duration::ZERO);
        assert_eq!(rest("99999999999"), Duration::from_secs(24 * 3600));
        assert_eq!(retry_after(&HeaderMap::new(), SystemTime::now()), Duration::ZERO);
    }
}

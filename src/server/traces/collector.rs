//! Posts batches of spans to the collector, and counts what becomes of them.

use std::io::{self, Write as _};
use std::time::Duration;

use bytes::Bytes;
use flate2::write::GzEncoder;
use http::header::{self, HeaderMap, HeaderValue};
use http::{Method, Request, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use prost::Message as _;
use tokio::time::{sleep, timeout};

use super::otlp::{self, KeyValue};
use super::settings::{Compression, TraceSettings};
use super::span::Span;
use crate::metrics::{SpanDrop, TraceMetrics};
use chronon_wire::causes::in_words;

pub(super) struct Collector {
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    endpoint: Uri,
    headers: HeaderMap,
    compression: Compression,
    timeout: Duration,
    resource: otlp::Resource,
    /// Span ids count up from a random number.
    last_id: u64,
    /// True while exports fail, so that only the first failure is logged.
    is_failing: bool,
    metrics: TraceMetrics,
}

struct Failure {
    why: String,
    /// The least wait before a retry. `None` if a retry cannot succeed.
    retry_after: Option<Duration>,
}

impl Collector {
    pub(super) fn new(settings: TraceSettings, metrics: TraceMetrics) -> io::Result<Self> {
        let TraceSettings { endpoint, mut headers, compression, timeout, resource, tls, .. } = settings;
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        if compression == Compression::Gzip {
            headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        headers.entry(header::USER_AGENT).or_insert(HeaderValue::from_static(AGENT));
        let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http().enable_http1();
        let attributes = resource.iter().map(|(key, value)| KeyValue::text(key, value)).collect();
        Ok(Self {
            client: Client::builder(TokioExecutor::new()).build(connector.build()),
            endpoint,
            headers,
            compression,
            timeout,
            resource: otlp::Resource { attributes },
            // Half of the range keeps the ids from wrapping to 0, which is not a valid one.
            last_id: getrandom::u64().map_err(|error| io::Error::other(error.to_string()))? >> 1,
            is_failing: false,
            metrics,
        })
    }

    pub(super) async fn export(&mut self, batch: Vec<Span>) {
        let count = batch.len() as u64;
        let body = self.encode(batch);
        let mut result = self.post(body.clone()).await;
        for backoff in BACKOFFS {
            let Err(Failure { retry_after: Some(wait), .. }) = result else { break };
            sleep(wait.clamp(backoff, RETRY_AFTER_MAX)).await;
            result = self.post(body.clone()).await;
        }
        let was_failing = std::mem::replace(&mut self.is_failing, result.is_err());
        match result {
            Ok(rejected) => {
                self.metrics.exported(count.saturating_sub(rejected));
                self.metrics.dropped(SpanDrop::Rejected, rejected.min(count));
                if was_failing {
                    tracing::info!("the OpenTelemetry collector accepts spans again");
                }
            }
            Err(Failure { why, retry_after }) => {
                if !was_failing {
                    tracing::warn!(
                        why,
                        "cannot export spans, so they are dropped until the collector accepts them"
                    );
                }
                let reason = if retry_after.is_some() { SpanDrop::Unreachable } else { SpanDrop::Rejected };
                self.metrics.dropped(reason, count);
            }
        }
    }

    fn encode(&mut self, batch: Vec<Span>) -> Bytes {
        let spans = batch.into_iter().map(|span| {
            self.last_id += 1;
            span.with_id(self.last_id)
        });
        let scope = Some(otlp::Scope { name: "chronon".to_owned() });
        let scope_spans = vec![otlp::ScopeSpans { scope, spans: spans.collect() }];
        let resource_spans = vec![otlp::ResourceSpans { resource: Some(self.resource.clone()), scope_spans }];
        let message = otlp::ExportRequest { resource_spans }.encode_to_vec();
        match self.compression {
            Compression::None => message.into(),
            Compression::Gzip => gzip(&message).expect("writing to memory cannot fail").into(),
        }
    }

    /// Returns the number of spans that the collector has rejected.
    async fn post(&self, body: Bytes) -> Result<u64, Failure> {
        let transient = |why| Failure { why, retry_after: Some(Duration::ZERO) };
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = Method::POST;
        request.uri_mut().clone_from(&self.endpoint);
        request.headers_mut().clone_from(&self.headers);
        let exchange = async {
            let response = self.client.request(request).await.map_err(|error| transient(in_words(&error)))?;
            let status = response.status();
            if !status.is_success() {
                let seconds = response.headers().get(header::RETRY_AFTER);
                let seconds = seconds.and_then(|value| value.to_str().ok()?.parse().ok()).unwrap_or(0);
                let retry_after = RETRYABLE.contains(&status.as_u16()).then(|| Duration::from_secs(seconds));
                return Err(Failure { why: format!("the collector answered {status}"), retry_after });
            }
            // The status says that the spans have arrived. A body can only name exceptions.
            let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await;
            let response = body.ok().and_then(|body| otlp::ExportResponse::decode(body.to_bytes()).ok());
            let partial = response.and_then(|response| response.partial_success);
            Ok(partial.map_or(0, |partial| partial.rejected_spans.max(0).unsigned_abs()))
        };
        let late = |_| Err(transient(format!("no answer within {:?}", self.timeout)));
        timeout(self.timeout, exchange).await.unwrap_or_else(late)
    }
}

fn gzip(message: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(message)?;
    encoder.finish()
}

const AGENT: &str = concat!("chronon/", env!("CARGO_PKG_VERSION"));
/// The statuses after which OTLP allows a retry.
const RETRYABLE: [u16; 4] = [429, 502, 503, 504];
/// The pause before each retry of a batch.
const BACKOFFS: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(1)];
const RETRY_AFTER_MAX: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: usize = 64 << 10;

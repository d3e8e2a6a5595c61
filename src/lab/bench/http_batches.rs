//! Publishes batches of events through a node's HTTP API, for `chronon bench publish --http`.

use std::net::SocketAddr;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde::{Deserialize, Serialize};

/// One connection, with one batch in flight.
pub(super) struct HttpBatches {
    client: Client<HttpConnector, Full<Bytes>>,
    url: String,
    lane: u32,
    published: u64,
    payload: String,
}

#[derive(Serialize)]
struct Batch<'a> {
    events: Vec<Event<'a>>,
}

#[derive(Serialize)]
struct Event<'a> {
    id: String,
    payload: &'a str,
}

#[derive(Deserialize)]
struct Answer {
    accepted: u32,
}

impl HttpBatches {
    /// The ids of its events contain `lane`.
    pub(super) fn new(address: SocketAddr, topic: &str, lane: u32, payload_bytes: usize) -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        Self {
            client: Client::builder(TokioExecutor::new()).build(connector),
            url: format!("http://{address}/v1/topics/{topic}/batch"),
            lane,
            published: 0,
            payload: "7".repeat(payload_bytes),
        }
    }

    /// Publishes `size` events, and fails unless all are accepted.
    pub(super) async fn publish(&mut self, size: u32) -> anyhow::Result<()> {
        let numbers = self.published..self.published + u64::from(size);
        self.published = numbers.end;
        let event = |number| Event { id: format!("http-{}-{number}", self.lane), payload: &self.payload };
        let body = serde_json::to_vec(&Batch { events: numbers.map(event).collect() })?;
        let response = self.client.request(axum::http::Request::post(&self.url).body(body.into())?).await?;
        let body = response.into_body().collect().await?.to_bytes();
        let is_accepted = serde_json::from_slice(&body).is_ok_and(|answer: Answer| answer.accepted == size);
        anyhow::ensure!(is_accepted, "the node refused a batch: {}", String::from_utf8_lossy(&body));
        Ok(())
    }
}

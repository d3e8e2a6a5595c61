//! Metrics of the Kafka port.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The counters of Kafka's connections and requests. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct KafkaMetrics {
    connections: Gauge,
    closed: Family<[(&'static str, &'static str); 1], Counter>,
    requests: Family<[(&'static str, &'static str); 1], Counter>,
    received: Counter,
    sent: Counter,
    throttled: Counter<f64, AtomicU64>,
}

impl KafkaMetrics {
    pub(super) fn register(&self, to: &mut Registry) {
        // A family without a series would not be exported.
        self.closed.get_or_create(&[("reason", "client")]).inc_by(0);
        self.requests.get_or_create(&[("api", "Produce")]).inc_by(0);
        to.register("kafka_connections", "Open Kafka connections", self.connections.clone());
        to.register("kafka_closed", "Kafka connections that have ended, by reason", self.closed.clone());
        to.register("kafka_requests", "Kafka requests, by API", self.requests.clone());
        to.register("kafka_received_bytes", "Bytes of Kafka requests", self.received.clone());
        to.register("kafka_sent_bytes", "Bytes of Kafka responses", self.sent.clone());
        let throttled = "Time that Kafka requests have waited for quotas";
        to.register("kafka_throttled_seconds", throttled, self.throttled.clone());
    }

    /// Counts a new connection.
    pub fn opened(&self) {
        self.connections.inc();
    }

    /// Counts the end of a connection.
    pub fn closed(&self, reason: &'static str) {
        self.connections.dec();
        self.closed.get_or_create(&[("reason", reason)]).inc();
    }

    /// Counts a request.
    pub fn received(&self, api: &'static str, bytes: usize) {
        self.requests.get_or_create(&[("api", api)]).inc();
        self.received.inc_by(bytes as u64);
    }

    /// Counts the bytes of a response.
    pub fn sent(&self, bytes: usize) {
        self.sent.inc_by(bytes as u64);
    }

    /// Counts a wait for a quota.
    pub fn throttled(&self, wait: Duration) {
        self.throttled.inc_by(wait.as_secs_f64());
    }
}

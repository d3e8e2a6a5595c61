//! A node's Prometheus metrics.
//!
//! Names start with `chronon_` and use base units. Clients cannot increase label cardinality,
//! except through topics, consumer groups, tasks and endpoints, of which only a bounded number get a
//! series.

mod ages;
mod driver;
mod gateway;
mod kafka;
mod labels;
mod node;
mod raft_service;
mod tasks;
mod traces;
mod udp;

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use prometheus_client::encoding::text;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use chronon_wire::status::{ConsensusReport, StatusReport};
pub use driver::{Counted, DriverMetrics};
pub use gateway::{ConsumerTotals, GatewayMetrics, HandshakeFailure, TopicTotals};
pub use kafka::KafkaMetrics;
use node::NodeMetrics;
pub use raft_service::{Direction, RaftServiceMetrics};
pub(crate) use traces::SpanDrop;
pub use traces::TraceMetrics;
pub use udp::{DatagramDrop, UdpMetrics};

type Labels = Vec<(&'static str, String)>;
type Seconds = Gauge<f64, AtomicU64>;

/// All metrics of a process. Clones share their state.
#[derive(Clone, Debug)]
pub struct Metrics {
    registry: Arc<Mutex<Registry>>,
    node: NodeMetrics,
    /// The metrics of the runtime.
    pub driver: DriverMetrics,
    /// The metrics of the gateway.
    pub gateway: GatewayMetrics,
    /// The metrics of the `RaftService`.
    pub raft_service: RaftServiceMetrics,
    /// The metrics of the UDP listener.
    pub udp: UdpMetrics,
    /// The metrics of the Kafka port.
    pub kafka: KafkaMetrics,
    /// The metrics of the OpenTelemetry exporter.
    pub traces: TraceMetrics,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("chronon");
        let node = NodeMetrics::default();
        let driver = DriverMetrics::default();
        let gateway = GatewayMetrics::default();
        node.register(&mut registry);
        driver.register(&mut registry);
        gateway.register(&mut registry);
        let raft_service = RaftServiceMetrics::default();
        raft_service.register(&mut registry);
        let udp = UdpMetrics::default();
        let traces = TraceMetrics::default();
        udp.register(&mut registry);
        traces.register(&mut registry);
        let kafka = KafkaMetrics::default();
        kafka.register(&mut registry);
        Self {
            registry: Arc::new(Mutex::new(registry)),
            node,
            driver,
            gateway,
            raft_service,
            udp,
            kafka,
            traces,
        }
    }
}

impl Metrics {
    /// Like [`Metrics::text`], with the groups' protocols and the refused peers.
    pub fn text_with(&self, report: &StatusReport, consensus: &ConsensusReport) -> String {
        let registry = self.registry.lock().unwrap_or_else(PoisonError::into_inner);
        self.node.set_consensus(report, consensus);
        if let Some(seconds) = consensus.security().certificate_expires {
            self.gateway
                .certificate_file_expires("node_certificate", UNIX_EPOCH + Duration::from_secs(seconds));
        }
        drop(registry);
        self.text(report)
    }

    /// Renders all metrics in the Prometheus text format, taking the node's gauges from `report`.
    pub fn text(&self, report: &StatusReport) -> String {
        // The lock keeps one scrape from seeing the series that another has just cleared.
        let registry = self.registry.lock().unwrap_or_else(PoisonError::into_inner);
        self.node.set(report, &self.driver.ages);
        self.node.set_leaders(report, &self.gateway.placement());
        let mut out = String::new();
        match text::encode(&mut out, &registry) {
            Ok(()) => plain(&out),
            Err(error) => panic!("writing into a string does not fail: {error}"),
        }
    }
}

/// Converts OpenMetrics text to the classic Prometheus format, in which a counter's name ends in
/// `_total` and there are no `UNIT` or `EOF` lines.
fn plain(text: &str) -> String {
    let kinds = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let counters: BTreeSet<&str> = kinds.filter_map(|kind| kind.strip_suffix(" counter")).collect();
    let mut out = String::with_capacity(text.len());
    for line in text.lines().filter(|line| !line.starts_with("# UNIT ") && *line != "# EOF") {
        let mut words = line.splitn(4, ' ');
        match (words.next(), words.next(), words.next(), words.next()) {
            (Some("#"), Some(what), Some(name), Some(rest)) if counters.contains(name) => {
                out.push_str(&format!("# {what} {name}_total {rest}\n"));
            }
            _ => {
                out.push_str(line);
                out.push('\n');
            }
        }
    }
    out
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use chronon_core::types::{Mark, Marks as _};

    use super::Metrics;
    use chronon_wire::status::{GroupReport, MemberReport, StatusReport};

    #[test]
    fn metrics_are_exported_with_base_units_and_help_texts() {
        let metrics = Metrics::default();
        metrics.gateway.published("accepted", 3, Duration::from_millis(2));
        metrics.gateway.delivered(1, Duration::from_millis(7));
        metrics.gateway.delivered(2, Duration::ZERO);
        metrics.gateway.settled("ack", 1);
        let mut marks = metrics.driver.marks.clone();
        marks.hit(Mark::RottenWrittenAgain);
        marks.hit(Mark::EnteredByWishes);
        let text = metrics.text(&StatusReport { ready: true, ..StatusReport::default() });
        for line in [
            "chronon_ready 1",
            "chronon_published_total{status=\"accepted\"} 3",
            "chronon_publish_seconds_count 1",
            "chronon_deliveries_total 2",
            "chronon_redeliveries_total 1",
            "chronon_delivery_lateness_seconds_count 1",
            "chronon_settlements_total{result=\"ack\"} 1",
            "# TYPE chronon_settlements_total counter",
            "# TYPE chronon_publish_seconds histogram",
            "chronon_disk_faults_repaired_total{what=\"entry\"} 1",
            "chronon_disk_faults_repaired_total{what=\"chunk\"} 0",
            "chronon_view_changes_total 1",
        ] {
            assert!(text.lines().any(|written| written == line), "{line} is not in\n{text}");
        }
        assert!(!text.contains("# UNIT") && !text.contains("# EOF"), "{text}");
    }

    #[test]
    fn a_former_leader_exports_no_lag() {
        let metrics = Metrics::default();
        let text = |acknowledged| {
            let members = vec![MemberReport { node: 2, votes: true, address: None, acknowledged }];
            let group = GroupReport { head: 10, members, ..GroupReport::default() };
            metrics.text(&StatusReport { groups: vec![group], ..StatusReport::default() })
        };
        assert!(text(Some(7)).contains("chronon_group_member_lag_entries{group=\"0\",member=\"2\"} 3\n"));
        assert!(
            text(Some(7)).contains("chronon_group_member_high_watermark_op{group=\"0\",member=\"2\"} 7\n")
        );
        assert!(!text(None).contains("member=\""), "only a leader has these series");
    }

    #[test]
    fn divergence_and_overdue_timers_are_exported() {
        let metrics = Metrics::default();
        metrics.gateway.overdue(3, Duration::from_millis(1500));
        let diverged = GroupReport { differs_at: Some(7), ..GroupReport::default() };
        let text = metrics.text(&StatusReport { groups: vec![diverged], ..StatusReport::default() });
        for line in ["chronon_groups_diverged 1", "chronon_group_timer_overdue_seconds{group=\"3\"} 1.5"] {
            assert!(text.lines().any(|written| written == line), "{line} is not in\n{text}");
        }
    }
}

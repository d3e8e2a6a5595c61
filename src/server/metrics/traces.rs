//! Metrics of the OpenTelemetry exporter.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

/// The counters of spans. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct TraceMetrics {
    exported: Counter,
    dropped: Family<[(&'static str, &'static str); 1], Counter>,
}

/// The reason why a span was not exported.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SpanDrop {
    QueueFull,
    /// Every attempt failed for a transient reason.
    Unreachable,
    Rejected,
}

impl TraceMetrics {
    pub(super) fn register(&self, to: &mut Registry) {
        // Create every series up front, so that it is exported as 0.
        for reason in [SpanDrop::QueueFull, SpanDrop::Unreachable, SpanDrop::Rejected] {
            self.dropped(reason, 0);
        }
        to.register(
            "spans_exported",
            "Spans that the OpenTelemetry collector accepted",
            self.exported.clone(),
        );
        to.register("spans_dropped", "Spans that were not exported, by reason", self.dropped.clone());
    }

    pub(crate) fn exported(&self, spans: u64) {
        self.exported.inc_by(spans);
    }

    pub(crate) fn dropped(&self, reason: SpanDrop, spans: u64) {
        let reason = match reason {
            SpanDrop::QueueFull => "queue_full",
            SpanDrop::Unreachable => "unreachable",
            SpanDrop::Rejected => "rejected",
        };
        self.dropped.get_or_create(&[("reason", reason)]).inc_by(spans);
    }
}

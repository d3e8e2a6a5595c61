//! Metrics of the `RaftService` transport.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

/// The counters of `RaftService` calls. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct RaftServiceMetrics {
    calls: Family<CallLabels, Counter>,
    fallbacks: Counter,
}

/// This node's side of a call.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Direction {
    /// This node made the call.
    Sent,
    /// This node served the call.
    Received,
}

type CallLabels = [(&'static str, &'static str); 3];

impl RaftServiceMetrics {
    /// The result of a call that got its response.
    pub const OK: &str = "ok";

    pub(super) fn register(&self, to: &mut Registry) {
        to.register("raft_service_calls", "RaftService calls that have ended", self.calls.clone());
        let help =
            "Messages that took the peer link because the peer's RaftService was unreachable or congested";
        to.register("raft_service_fallbacks", help, self.fallbacks.clone());
    }

    /// Counts a call that has ended.
    pub fn called(&self, direction: Direction, method: &'static str, result: &'static str) {
        self.calls.get_or_create(&labels(direction, method, result)).inc();
    }

    /// Counts a message that a peer's `RaftService` should have carried.
    pub fn fell_back(&self) {
        self.fallbacks.inc();
    }

    /// Returns the number of successful calls of a method, such as `AppendEntries`.
    pub fn completed(&self, direction: Direction, method: &'static str) -> u64 {
        self.calls.get(&labels(direction, method, Self::OK)).map_or(0, |calls| calls.get())
    }
}

fn labels(direction: Direction, method: &'static str, result: &'static str) -> CallLabels {
    let direction = match direction {
        Direction::Sent => "sent",
        Direction::Received => "received",
    };
    [("direction", direction), ("method", method), ("result", result)]
}

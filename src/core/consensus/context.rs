//! The context of a replica's inputs.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::{ClusterClock, GroupMessage, Limits, Timeouts, VsrMessage};
use crate::engine::LogWriter;
use crate::types::{Marks, Monotonic, Nanos, NodeId, Now, Prng};

/// The resources that a node lends a replica for one input.
#[derive(Debug)]
pub struct Context<'a> {
    /// The current time.
    pub now: Now,
    /// The journal writer, which stages records and reports which are durable.
    pub journal: &'a mut LogWriter,
    /// Random generator for jitter and request tokens.
    pub prng: &'a mut Prng,
    /// Arrival time of each peer's last heartbeat.
    pub heard: &'a BTreeMap<NodeId, Monotonic>,
    /// Samples of the peers' wall clocks.
    pub clock: &'a ClusterClock,
    /// Size limits.
    pub limits: &'a Limits,
    /// Timer durations.
    pub timeouts: &'a Timeouts,
    /// Outgoing messages, in order.
    pub out: &'a mut Vec<(NodeId, GroupMessage)>,
    /// Recorder for coverage marks.
    pub marks: &'a mut dyn Marks,
}

impl Context<'_> {
    pub(super) fn send(&mut self, to: NodeId, message: VsrMessage) {
        self.out.push((to, GroupMessage::Vsr(message)));
    }

    /// Returns true if `peer`'s last heartbeat is recent enough for it to count as alive.
    pub(crate) fn is_alive(&self, peer: NodeId) -> bool {
        self.heard.get(&peer).is_some_and(|at| self.now.monotonic.since(*at) < self.timeouts.primary_silence)
    }

    /// Returns the time `span` from now, plus a jitter of up to half of `span`.
    pub(crate) fn jittered(&mut self, span: Nanos) -> Monotonic {
        let jitter = self.jitter(span);
        self.now.monotonic.after(span).after(jitter)
    }

    /// Returns a random duration of up to half of `span`.
    pub(crate) fn jitter(&mut self, span: Nanos) -> Nanos {
        Nanos::from_nanos(self.prng.below(span.as_nanos() / 2 + 1))
    }
}

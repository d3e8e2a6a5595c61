//! The replica's released interface, in which every message is a [`VsrMessage`].

mod replica;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::{ClusterClock, Context, Limits, Timeouts, VsrMessage};
use crate::engine::LogWriter;
use crate::types::{Marks, Monotonic, NodeId, Now, Prng};

/// The resources that a node lends a replica for one input.
#[derive(Debug)]
pub struct StepContext<'a> {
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
    pub out: &'a mut Vec<(NodeId, VsrMessage)>,
    /// Recorder for coverage marks.
    pub marks: &'a mut dyn Marks,
}

impl StepContext<'_> {
    /// Runs one input of a replica, and converts the messages that it sends.
    fn lend<R>(&mut self, input: impl FnOnce(&mut Context<'_>) -> R) -> R {
        let mut sent = Vec::new();
        let result = input(&mut Context {
            now: self.now,
            journal: self.journal,
            prng: self.prng,
            heard: self.heard,
            clock: self.clock,
            limits: self.limits,
            timeouts: self.timeouts,
            out: &mut sent,
            marks: self.marks,
        });
        for (to, message) in sent {
            self.out.push((to, message.into()));
        }
        result
    }
}

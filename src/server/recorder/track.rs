//! Records the steps of one state machine, on its own thread.

use std::num::NonZeroU64;
use std::sync::Arc;

use chronon_broker::Broker;
use chronon_broker::config::Config;
use chronon_broker::io::{Effect, Input};
use chronon_broker::recording::{EffectDigest, Machine, NodeInput, RecordRef};
use chronon_core::kernel::ChrApplication;
use chronon_core::node::{self, Node, NodeConfig};
use chronon_core::types::{Assignment, Marks, Monotonic, NodeId, Now};

use super::queues::Queues;

/// The recording of one state machine. Without queues, it only passes the calls on.
#[derive(Debug)]
pub(crate) struct Track {
    queues: Option<Arc<Queues>>,
    machine: Machine,
    digest: EffectDigest,
    holds_archives: bool,
}

impl Track {
    /// Begins the recording of a node that is constructed with these arguments.
    pub(crate) fn of_node(queues: Option<Arc<Queues>>, config: &NodeConfig, entropy: [u8; 32]) -> Self {
        let config = Box::new(config.clone());
        Self::begin(queues, Machine::Node, &RecordRef::NodeCreated { config, entropy })
    }

    /// Begins the recording of a broker that is constructed with these arguments.
    pub(crate) fn of_broker(queues: Option<Arc<Queues>>, config: &Config, entropy: [u8; 32]) -> Self {
        let config = Box::new(config.clone());
        Self::begin(queues, Machine::Broker, &RecordRef::BrokerCreated { config, entropy })
    }

    fn begin(queues: Option<Arc<Queues>>, machine: Machine, created: &RecordRef<'_>) -> Self {
        let track = Self { queues, machine, digest: EffectDigest::default(), holds_archives: false };
        track.push(created);
        track
    }

    /// Calls [`Node::handle`] and records it. `effects` must be empty.
    pub(crate) fn step_node<A: ChrApplication, M: Marks>(
        &mut self,
        node: &mut Node<A, M>,
        now: Now,
        input: node::NodeInput,
        effects: &mut node::NodeEffects,
    ) {
        if !self.is_recording() {
            return node.handle(now, input, effects);
        }
        self.push(&RecordRef::NodeInput(now, NodeInput(&input)));
        node.handle(now, input, effects);
        let digest = self.digest.add_node_step(effects);
        self.push(&RecordRef::Effects(digest));
    }

    /// Calls [`Broker::step`] and records it. `effects` must be empty.
    pub(crate) fn step_broker(
        &mut self,
        broker: &mut Broker,
        now: Now,
        input: Input,
        effects: &mut Vec<Effect>,
    ) {
        if !self.is_recording() {
            return broker.step(now, input, effects);
        }
        self.push(&RecordRef::BrokerInput(now, &input));
        broker.step(now, input, effects);
        let digest = self.digest.add_broker_step(effects);
        self.push(&RecordRef::Effects(digest));
    }

    /// Calls [`Node::hold_archives`] and records a change.
    pub(crate) fn hold_archives<A: ChrApplication, M: Marks>(
        &mut self,
        node: &mut Node<A, M>,
        is_held: bool,
    ) {
        if std::mem::replace(&mut self.holds_archives, is_held) != is_held {
            self.push(&RecordRef::HoldArchives(is_held));
        }
        node.hold_archives(is_held);
    }

    /// Calls [`Node::assign`] and records it.
    pub(crate) fn assign<A: ChrApplication, M: Marks>(&self, node: &mut Node<A, M>, assignment: Assignment) {
        self.push(&RecordRef::Assigned(Box::new(assignment.clone())));
        node.assign(assignment);
    }

    /// Calls [`Node::connection_closed`] and records it.
    pub(crate) fn connection_closed<A: ChrApplication, M: Marks>(
        &self,
        node: &mut Node<A, M>,
        now: Monotonic,
        peer: NodeId,
    ) {
        self.push(&RecordRef::ConnectionClosed(now, peer));
        node.connection_closed(now, peer);
    }

    /// Calls [`Node::with_snapshot_threshold`] and records it.
    pub(crate) fn with_snapshot_threshold<A: ChrApplication, M: Marks>(
        &self,
        node: Node<A, M>,
        entries: NonZeroU64,
    ) -> Node<A, M> {
        self.push(&RecordRef::SnapshotThreshold(entries));
        node.with_snapshot_threshold(entries)
    }

    /// Calls [`Node::set_memory`] and records it.
    pub(crate) fn set_memory<A: ChrApplication, M: Marks>(&self, node: &mut Node<A, M>, bytes: u64) {
        self.push(&RecordRef::Memory(bytes));
        node.set_memory(bytes);
    }

    fn is_recording(&self) -> bool {
        self.queues.as_ref().is_some_and(|queues| queues.ending().is_none())
    }

    fn push(&self, record: &RecordRef<'_>) {
        if let Some(queues) = &self.queues {
            queues.push(self.machine, record);
        }
    }
}

//! Carries messages between nodes over the simulated network.

use bytes::Bytes;
use chronon_core::kernel::ChrApplication;
use chronon_core::node::{NodeInput, PeerMessage, decode_packet, encode_packet};
use chronon_core::types::NodeId;

use super::{Item, Packet, World};
use crate::env::net::{Endpoint, Fate, Label};
use crate::oracle::Violation;
use crate::oracle::summary;
use crate::workload::Workload;

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Sends a message from one node to another.
    pub(super) fn send(&mut self, from: usize, to: NodeId, mut message: PeerMessage) {
        let Some(to_index) = self.nodes.iter().position(|&node| node == to) else {
            // A drill may add a learner that never runs.
            if self.manual.is_some() {
                return;
            }
            let what = format!(
                "expected messages to go to existing nodes, but the node sent {} to node {to}, which \
                 does not exist",
                summary::message(&message)
            );
            self.oracles.report(Violation::new("Addressed", what).at(self.nodes[from]));
            return;
        };
        let ends = (Endpoint::Node(self.nodes[from]), Endpoint::Node(to));
        if let PeerMessage::Heartbeat(beat) = &mut message {
            // The previous build runs today's code here, so the simulator reports in its place.
            beat.schema = beat.schema.min(Some(self.machines[from].build.schema::<A>()));
        }
        self.tally.messages += 1;
        let in_bytes = self.config.bytes_on_the_wire;
        self.carry(ends, Label::of(&message), || {
            let packet = if in_bytes {
                Packet::Bytes(Bytes::from(encode_packet(message)))
            } else {
                Packet::Value(Box::new(message))
            };
            Item::Message { from, to: to_index, packet }
        });
    }

    /// Passes `item` to the network, which may drop it, duplicate it, or replay an older message
    /// with it.
    pub(super) fn carry(
        &mut self,
        (from, to): (Endpoint, Endpoint),
        label: impl Into<Label>,
        item: impl FnOnce() -> Item,
    ) {
        let label = label.into();
        let Fate { arrivals: [first, second], sending } = self.net.fate_of(self.now, from, to, label);
        if first.is_none() && !self.echoes.remembers(from, to) && !self.is_recording() {
            return;
        }
        let item = item();
        self.record_for_reruns(to, &item);
        let older = self.echoes.sent(from, to, label.subject.kind, sending, &item);
        let Some(first) = first else { return };
        if let Some(older) = older {
            self.agenda.put(first, older);
        }
        if let Some(second) = second {
            self.agenda.put(second, item.clone());
        }
        self.agenda.put(first, item);
    }

    /// Delivers a message, unless its link was cut or closed in the meantime.
    pub(super) fn message_arrives(&mut self, from: usize, to: usize, packet: Packet) {
        if self.machines[from].closed_at.is_some_and(|at| at <= self.now) {
            return;
        }
        let from = self.nodes[from];
        let receiver = self.nodes[to];
        if self.net.is_cut(Endpoint::Node(from), Endpoint::Node(receiver)) {
            return;
        }
        let message = match packet {
            Packet::Value(message) => *message,
            Packet::Bytes(bytes) => match decode_packet(&bytes) {
                Ok(message) => message,
                Err(error) => {
                    let what = format!(
                        "expected a message from node {from} to node {receiver} to decode, but it does \
                         not: {error}"
                    );
                    self.oracles.report(Violation::new("Codec", what).at(from));
                    return;
                }
            },
        };
        if let Some(manual) = &self.manual
            && let PeerMessage::Group { group, .. } = &message
            && [from, receiver].iter().any(|node| manual.isolated.contains(&(*node, *group)))
        {
            return;
        }
        self.step_node(to, NodeInput::Message { from, message });
    }
}

//! Sends repair requests to the nodes that answer. They need no quorum.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::Context;
use chronon_core::node::{NodeFacts, RepairRequest};
use chronon_core::types::NodeId;

use crate::args::NodesArgs;
use crate::status::survey::Survey;

/// The nodes that take part in consensus.
pub(super) struct Repairs<'a> {
    nodes: &'a NodesArgs,
    addresses: BTreeMap<NodeId, SocketAddr>,
}

impl<'a> Repairs<'a> {
    pub(super) fn new(survey: &Survey, nodes: &'a NodesArgs) -> Self {
        let working = survey.own().filter(|(_, report)| report.amnesia.is_none());
        Self {
            nodes,
            addresses: working.map(|(address, report)| (NodeId::new(report.node), address)).collect(),
        }
    }

    pub(super) fn send(&self, node: NodeId, request: &RepairRequest) -> anyhow::Result<NodeFacts> {
        let facts = self.nodes.connector().repair(self.addresses[&node], self.nodes.timeout(), request);
        facts.with_context(|| format!("node {node}"))
    }

    pub(super) fn send_to_all(&self, request: &RepairRequest) -> anyhow::Result<BTreeMap<NodeId, NodeFacts>> {
        self.addresses.keys().map(|node| Ok((*node, self.send(*node, request)?))).collect()
    }
}

/// Formats nanoseconds since 1970.
pub(super) fn format_nanos(nanos: u64) -> String {
    chronon_text::format_time_ms((nanos / 1_000_000).cast_signed())
}

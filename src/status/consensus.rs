//! The part of a node's status that [`StatusReport`] cannot hold, and the JSON form of both.
//!
//! A node appends a [`ConsensusReport`] to its status if the question has a body. Older clients
//! send no body. Older nodes ignore it, and run only VSR, which is the default report.

use chronon_core::codec::wire::{DecodeDerive, EncodeDerive};
use chronon_core::kernel::ChrApplication;
use chronon_core::node::Node;
use chronon_core::types::{GroupId, Marks, NodeId, Protocol, Protocols};
use serde_json::{Value, json};

use crate::{GroupReport, SecurityReport, StatusReport};

/// The consensus protocols of a node's groups, the peers that it cannot replicate with, and the
/// protection of its ports.
#[derive(Clone, Debug, Default, Eq, PartialEq, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ConsensusReport {
    protocols: Protocols,
    refused: Vec<(NodeId, String)>,
    security: SecurityReport,
}

impl ConsensusReport {
    /// Creates a report. `refused` has each incompatible peer, with the reason.
    pub fn new(protocols: Protocols, refused: Vec<(NodeId, String)>) -> Self {
        Self { protocols, refused, security: SecurityReport::default() }
    }

    /// Sets the protection of the node's ports.
    #[must_use]
    pub fn with_security(self, security: SecurityReport) -> Self {
        Self { security, ..self }
    }

    /// Returns the protection of the node's ports.
    pub fn security(&self) -> &SecurityReport {
        &self.security
    }

    /// Like [`ConsensusReport::new`], with the protocols of the groups that `node` has recovered.
    pub fn of<A: ChrApplication, M: Marks>(node: &Node<A, M>, refused: Vec<(NodeId, String)>) -> Self {
        let status = node.status();
        let waiting = status.waiting.iter().map(|(group, _)| *group);
        let groups = status.groups.iter().map(|group| group.group).chain(waiting);
        Self::new(groups.filter_map(|group| Some((group, node.protocol(group)?))).collect(), refused)
    }

    /// Returns the protocol of a group in the node's [`StatusReport`].
    pub fn protocol(&self, group: u32) -> Protocol {
        self.protocols.of(GroupId::new(group))
    }

    /// Returns each peer whose link was refused, with the reason.
    pub fn refusals(&self) -> impl Iterator<Item = (u64, &str)> {
        self.refused.iter().map(|(node, reason)| (node.get(), reason.as_str()))
    }

    /// Returns the node's whole status in JSON.
    pub fn status_json(&self, report: &StatusReport) -> Value {
        let mut json = json!(report);
        for (index, group) in report.groups.iter().enumerate() {
            let summary = group.consensus_json(self.protocol(group.group));
            for (key, value) in summary.as_object().into_iter().flatten() {
                json["groups"][index][key] = value.clone();
            }
        }
        json["refused_peers"] =
            self.refusals().map(|(node, reason)| json!({ "node": node, "reason": reason })).collect();
        json["security"] = json!(self.security);
        json
    }
}

impl GroupReport {
    /// Returns the number of the leader's entries that are not known to be durable on the member
    /// `node`. Only the leader reports it.
    pub fn lag(&self, node: u64) -> Option<u64> {
        let member = self.members.iter().find(|member| member.node == node)?;
        Some(self.head.saturating_sub(member.acknowledged?))
    }

    /// Returns the group's protocol, term, leader, and members with their lag, in JSON.
    pub fn consensus_json(&self, protocol: Protocol) -> Value {
        let members = Value::from_iter(self.members.iter().map(|member| {
            let mut json = json!(member);
            json["lag"] = self.lag(member.node).into();
            json
        }));
        json!({
            "group": self.group, "protocol": protocol.name(), "term": self.view, "leader": self.primary,
            "members": members,
        })
    }
}

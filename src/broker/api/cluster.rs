//! Calls about the cluster itself: its status, its primaries and its members.

use std::collections::BTreeMap;
use std::time::Duration;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{GroupId, MembershipChange, NodeId, Protocol};
use chronon_status::GroupReport;

/// Asks every node for its status.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ClusterStatus;

/// The state of the cluster.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ClusterState {
    /// The most recent report of each consensus group, with its kind.
    pub groups: Vec<(GroupReport, String)>,
    /// The nodes that did not answer.
    pub silent: Vec<NodeId>,
    /// The protocol of each group, by its number. It is empty without placement.
    pub protocols: BTreeMap<u32, Protocol>,
}

/// Makes a voter the primary of a consensus group.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct TransferLeader {
    pub group: GroupId,
    pub to: NodeId,
}

/// Changes the members of every consensus group, one step at a time, and streams the steps.
/// Completed steps are left out, so an interrupted call can be repeated.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ChangeNodes {
    pub change: NodeChange,
    /// The time allowed for each step.
    pub timeout: Duration,
}

/// A change of the cluster's nodes.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum NodeChange {
    /// Add the node to every group, as a voter or a learner.
    Join { node: NodeId, address: String, votes: bool },
    /// Replace the voter `node` with `by`.
    Replace { node: NodeId, by: NodeId, address: String },
    /// Remove the node from every group.
    Leave { node: NodeId },
}

/// The progress of one step of a [`ChangeNodes`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct MembershipStep {
    pub group: GroupId,
    pub change: MembershipChange,
    /// The reason why the step is pending, or `None` once it is done.
    pub waits_for: Option<String>,
}

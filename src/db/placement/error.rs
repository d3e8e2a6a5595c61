//! The reasons for refusing a placement command.

use super::map::GROUPS_MAX;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{ADDRESS_BYTES_MAX, NODE_REPLICAS_MAX, NodeId, PLACED_NODES_MAX, VOTERS_MAX};

/// The reason why the map refused a command. The map is unchanged.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode, thiserror::Error)]
#[bincode(crate = "chronon_core::codec::wire")]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum PlacementError {
    #[error("placement is off; turn it on with `chronon cluster placement --replicas 3`")]
    Off,
    #[error("cannot keep {0} replicas of a group: 1 to {VOTERS_MAX} are allowed")]
    BadReplicas(u32),
    #[error("cannot aim for {0} replicas a node: 1 to {NODE_REPLICAS_MAX} are allowed")]
    BadReplicasPerNode(u32),
    #[error("the time after which a silent node is replaced must be at least 1 second")]
    BadReplaceAfter,
    #[error("the rate of a move must be at least 1 KiB a second, or 0 for no limit")]
    BadMoveRate,
    #[error("a zone's name has at most {ZONE_BYTES_MAX} characters: ASCII letters, digits, '-', '_' and '.'")]
    BadZone,
    #[error("a node's address has at most {ADDRESS_BYTES_MAX} printable ASCII characters")]
    BadAddress,
    #[error("node {0} already has that address")]
    AddressInUse(NodeId),
    #[error(
        "node {0} is in the cluster already, with another address; a new node needs a new id, and one that \
         has moved needs `chronon cluster readdress`"
    )]
    OtherAddress(NodeId),
    #[error("node {0} is not in the cluster; `chronon cluster plan` lists the nodes")]
    UnknownNode(NodeId),
    #[error("node {0} has lost its disk; decommission it, and add a node with a new id")]
    LostDisk(NodeId),
    #[error(
        "a replication factor of {replicas} needs as many active nodes, but the cluster would have {nodes}; \
         add a node first, or choose fewer replicas with `chronon cluster placement --replicas`"
    )]
    TooFewNodes { replicas: u32, nodes: u64 },
    #[error("node {0} is the last active node, so its data has nowhere to go; add another node first")]
    LastHolder(NodeId),
    #[error("a cluster has at most {PLACED_NODES_MAX} nodes; decommission one first")]
    TooManyNodes,
    #[error(
        "{groups} groups of {replicas} replicas do not fit on {nodes} active nodes, which hold at most \
         {NODE_REPLICAS_MAX} replicas each; add nodes, or delete topics"
    )]
    NoRoom { groups: u64, replicas: u32, nodes: u64 },
    #[error("a cluster has at most {GROUPS_MAX} consensus groups; delete a dedicated topic first")]
    TooManyGroups,
    #[error(
        "placement manages at most {NODE_REPLICAS_MAX} groups from `chronon format`; restore a backup into a cluster with fewer"
    )]
    TooManyOriginals,
    #[error("the map has changed since the controller read it")]
    Outdated,
    #[error("the cluster has used node ids up to {last}; give the new node a higher one")]
    IdUsed { last: NodeId },
}

pub(super) const ZONE_BYTES_MAX: usize = 63;

//! The consensus groups that placement assigns to one node.

use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::{Epoch, GroupId, GroupInit, NodeId, Protocol};

/// Maximum number of replicas that placement gives to a node. The manifest's size sets it.
pub const NODE_REPLICAS_MAX: usize = 28;
/// Maximum number of nodes under placement. The manifest may have to record each as a peer.
pub const PLACED_NODES_MAX: usize = 120;

/// Everything that a node is to hold, as of one version of the placement map.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Assignment {
    /// Grows whenever `groups` changes. A node ignores a version below the one on its disk.
    pub version: u64,
    /// The replicas to hold, ascending by group.
    pub groups: Vec<AssignedGroup>,
    /// The groups from formatting that placement manages. The node keeps any others.
    pub adopted: Vec<GroupId>,
    /// The other holders of these groups. A lagging replica may know none of them.
    pub peers: Vec<NodeId>,
    /// Bytes a second at which a replica that does not vote yet copies an archive, or 0 for any rate.
    pub copy_rate: u64,
    /// The application schema that every node under placement supports, even one that is down.
    pub schema: u32,
}

/// One replica of an [`Assignment`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct AssignedGroup {
    /// The group's bootstrap parameters.
    pub init: GroupInit,
    /// Its consensus protocol.
    pub protocol: Protocol,
    /// The first epoch in which the replica may participate. The node may have voted in earlier
    /// ones, with a replica that it has since dropped.
    pub from_epoch: Epoch,
}

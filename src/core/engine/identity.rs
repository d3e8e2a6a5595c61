//! The identity of a data directory (its cluster, node and groups), and the errors of formatting
//! one.

use alloc::string::String;
use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::engine::disk::BLOCK_BYTES;
use crate::engine::snapshot::file::CHUNK_BYTES_MAX;
use crate::types::{ClusterId, GroupInit, GroupInitError, NodeId};

/// The cluster, node and groups that a data directory belongs to.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Identity {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node. A node with a wiped disk must rejoin under a new id.
    pub node: NodeId,
    /// The bootstrap configuration of each group that the node replicates, sorted by group.
    pub groups: Vec<GroupInit>,
}

/// An invalid identity or engine configuration.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum FormatError {
    /// A group's bootstrap configuration is invalid.
    #[error(transparent)]
    Group(#[from] GroupInitError),
    /// The list of groups is not strictly ascending.
    #[error("groups must be listed once each, in ascending order")]
    GroupOrder,
    /// A group's configuration has another cluster id.
    #[error("group {group} is configured for another cluster; all groups must use the node's cluster id")]
    OtherCluster {
        /// The group.
        group: u32,
    },
    /// The manifest could outgrow its fixed size.
    #[error("{groups} groups are too many for one node: in the worst case {what}; use fewer groups")]
    TooLarge {
        /// The number of groups.
        groups: usize,
        /// A message with the size that the manifest could reach.
        what: String,
    },
    /// Segments are too small for the largest flush.
    #[error("segment_bytes is {segment_bytes}; it must be a multiple of {BLOCK_BYTES} and at least {least}")]
    Segment {
        /// The configured size.
        segment_bytes: u64,
        /// The minimum size.
        least: u64,
    },
    /// The snapshot chunk size is not a multiple of the block size, or is too large for a message.
    #[error(
        "snapshot_chunk_bytes is {bytes}; it must be a multiple of {BLOCK_BYTES} and at most {CHUNK_BYTES_MAX}"
    )]
    SnapshotChunk {
        /// The configured size.
        bytes: u32,
    },
}

impl Identity {
    /// Validates the bootstrap configuration of all groups.
    pub(in crate::engine) fn validate(&self) -> Result<(), FormatError> {
        if !self.groups.is_sorted_by(|a, b| a.group < b.group) {
            return Err(FormatError::GroupOrder);
        }
        for init in &self.groups {
            init.validate()?;
            let group = init.group.get();
            if init.cluster != self.cluster {
                return Err(FormatError::OtherCluster { group });
            }
        }
        Ok(())
    }
}

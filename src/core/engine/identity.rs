//! Whose data directory this is, and how its first bytes come to be.

use alloc::string::String;
use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::engine::disk::BLOCK_BYTES;
use crate::engine::snapshot::file::CHUNK_BYTES_MAX;
use crate::types::{ClusterId, GroupInit, GroupInitError, NodeId};

/// Whose data directory this is.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Identity {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node. A wiped disk comes back under another one.
    pub node: NodeId,
    /// The founding facts of every group the node holds a replica of, ascending by group.
    pub groups: Vec<GroupInit>,
}

/// Why a data directory cannot be formatted, or an engine not be configured so.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum FormatError {
    /// A group cannot be founded.
    #[error(transparent)]
    Group(#[from] GroupInitError),
    /// The list of groups is not strictly ascending.
    #[error("groups must be listed once each, in ascending order")]
    GroupOrder,
    /// A group is founded for another cluster.
    #[error("group {group} is founded for another cluster")]
    OtherCluster {
        /// The group.
        group: u32,
    },
    /// The manifest could not hold all that may come to be in it.
    #[error("{groups} groups are too many for one node: with all that may come to be in it, {what}")]
    TooLarge {
        /// How many there are.
        groups: usize,
        /// How long the manifest would be.
        what: String,
    },
    /// Segments are too small for the largest flush.
    #[error("segment_bytes is {segment_bytes}; it must be a multiple of {BLOCK_BYTES} and at least {least}")]
    Segment {
        /// What was asked for.
        segment_bytes: u64,
        /// The least that works.
        least: u64,
    },
    /// Chunks of snapshots are not blocks, or too long for a message.
    #[error(
        "snapshot_chunk_bytes is {bytes}; it must be a multiple of {BLOCK_BYTES} and at most {CHUNK_BYTES_MAX}"
    )]
    SnapshotChunk {
        /// What was asked for.
        bytes: u32,
    },
}

impl Identity {
    /// Checks the founding facts of all groups.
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

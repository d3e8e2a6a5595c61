//! Summaries of a whole consensus group, for repairs and compaction.

use alloc::vec::Vec;

use super::split::KeyHalf;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::model::PartitionName;

/// Unstable: the parts of a consensus group's state that must agree with the catalog.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Inventory {
    /// A page of the partitions, by name. An empty page is the last.
    pub partitions: Vec<PartitionFacts>,
    /// The oldest transactions that have work here.
    pub transactions: Vec<u64>,
    /// The first sequence number after the last rebuild, until a command has bounded the topics that it concerns.
    pub unbounded_rebuild: Option<u64>,
}

/// Unstable: one partition of an [`Inventory`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct PartitionFacts {
    /// Its name in the group.
    pub name: PartitionName,
    /// The id of its topic.
    pub topic_id: u32,
    /// The keys that it has handed to its children.
    pub fence: Vec<KeyHalf>,
    /// True if it has copied the consumer groups of its parent.
    pub has_inherited: bool,
}

/// Unstable: some events, and the bytes of their payloads and meta.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Payloads {
    /// Their number.
    pub events: u64,
    /// Their total size.
    pub bytes: u64,
}

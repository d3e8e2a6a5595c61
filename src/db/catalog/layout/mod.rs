//! The layout of a topic: the groups that hold its partitions, and the splits that have added some.
//!
//! Invariants:
//! * A partition never changes its group.
//! * Splits are only appended, and each child has the next position. A parent therefore has a lower
//!   position than its children, and a topic's partition count identifies its layout.
//! * A split is in force only after its parent has committed the fence.

mod commands;
mod query;
mod routes;
#[cfg(test)]
mod tests;

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use crate::events::{KeyHalf, SplitKey};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{GroupId, Protocol, usize_of};
pub use commands::{LayoutCommand, LayoutError};
pub use query::{RestoreMark, TopicEntry};

/// The layout of a topic. The default is that of a topic which was created without placement and
/// never split.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Layout {
    /// The stored routes, by position. They include the children of `pending`.
    pub groups: BTreeMap<u32, GroupId>,
    /// The protocol of the topic's own groups, if each partition has one.
    pub dedicated: Option<Protocol>,
    /// The splits that are in force, oldest first.
    pub splits: Vec<Split>,
    /// The splits that have begun. Their children do not count as partitions yet.
    pub pending: Vec<Split>,
    /// The configuration that Kafka clients have given and `TopicConfig` has no field for, by Kafka's keys.
    pub settings: BTreeMap<String, String>,
}

/// The split of one partition.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Split {
    /// The position of the partition that was split.
    pub parent: u32,
    /// The position of the new partition.
    pub child: u32,
    /// The keys that the child takes.
    pub half: KeyHalf,
}

impl Layout {
    /// Returns the number of partitions with which a topic was created that now has `partitions`.
    pub fn original_count(&self, partitions: u32) -> u32 {
        self.splits.first().map_or(partitions, |first| first.child)
    }

    /// Returns the number of partitions that a topic of `partitions` has after its pending splits.
    pub fn planned_count(&self, partitions: u32) -> u32 {
        self.pending.last().map_or(partitions, |last| last.child + 1)
    }

    /// Returns the group of a partition of the topic with this `number`. Without a stored route, that
    /// is one of `formatted`: the `events` groups with which the cluster was formatted, in ascending order.
    pub fn group(&self, number: u32, position: u32, formatted: &[GroupId]) -> Option<GroupId> {
        // Each topic starts at a different group, which spreads single-partition topics.
        let in_turn = || formatted.get(usize_of(u64::from(number + position)).checked_rem(formatted.len())?);
        self.groups.get(&position).or_else(in_turn).copied()
    }

    /// Returns the child that has taken a key from the partition at `position`, if any has.
    pub fn child_with(&self, position: u32, key: SplitKey) -> Option<u32> {
        let split = self.splits.iter().find(|split| split.parent == position && split.half.contains(key));
        split.map(|split| split.child)
    }

    /// Returns the parent of a partition, unless it is an original one.
    pub fn parent(&self, position: u32) -> Option<u32> {
        let index = position.checked_sub(self.splits.first()?.child)?;
        self.splits.get(usize_of(u64::from(index))).map(|split| split.parent)
    }

    /// Returns the number of times that the keys of a partition have been halved.
    pub fn depth(&self, position: u32) -> u8 {
        let last = self.splits.iter().rfind(|split| split.parent == position || split.child == position);
        last.map_or(0, |split| split.half.bit + 1)
    }
}

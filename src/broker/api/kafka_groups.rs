//! Calls about Kafka's consumer groups, which the coordinator holds. They are unrelated to a topic's
//! native consumer groups.

use std::collections::BTreeMap;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Blob;
use chronon_db::coordinator::{
    CommittedOffset, CoordinatorError, Join, KafkaGroup, MemberRef, TopicPartition,
};

/// A reply of the coordinator, or its refusal.
pub type Verdict<T> = Result<T, CoordinatorError>;

/// Joins a group, and waits for the next generation.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct JoinKafkaGroup {
    pub group: String,
    pub join: Join,
}

/// Waits for the member's assignment.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SyncKafkaGroup {
    pub group: String,
    pub member: MemberRef,
    /// The leader's assignments, by member id.
    pub assignments: Vec<(String, Blob)>,
}

/// Extends a member's session.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct KafkaHeartbeat {
    pub group: String,
    pub member: MemberRef,
}

/// Removes members, with one result for each.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct LeaveKafkaGroup {
    pub group: String,
    pub members: Vec<MemberRef>,
}

/// Stores offsets, with one result for each.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CommitOffsets {
    pub group: String,
    pub member: MemberRef,
    pub offsets: Vec<(TopicPartition, CommittedOffset)>,
}

/// Reads a group with its members and offsets. The reply is `None` for an unknown group.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DescribeKafkaGroup {
    pub group: String,
    /// True to read the bounds of its topics' partitions too.
    pub with_bounds: bool,
}

/// The result of a [`DescribeKafkaGroup`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct KafkaGroupState {
    pub group: KafkaGroup,
    /// The start and the end of each partition.
    pub bounds: BTreeMap<TopicPartition, (u64, u64)>,
}

/// Lists the groups that the caller may see, without their members and offsets.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListKafkaGroups;

/// Deletes a group that has no members.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DeleteKafkaGroup {
    pub group: String,
}

/// Deletes offsets in topics to which no member subscribes, with one result for each.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DeleteOffsets {
    pub group: String,
    pub partitions: Vec<TopicPartition>,
}

impl KafkaGroupState {
    /// Returns the number of offsets that the group has yet to read, if it has committed one.
    pub fn lag(&self, partition: &TopicPartition) -> Option<u64> {
        let (start, end) = self.bounds.get(partition)?;
        let committed = self.group.offsets.get(partition)?;
        Some(end.saturating_sub(u64::try_from(committed.offset).ok()?.max(*start)))
    }
}

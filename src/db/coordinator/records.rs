//! The stored form of groups and transactions. Each is one snapshot row.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;

use super::commands::{CommittedOffset, ProducerEpoch, TopicPartition};
use super::error::Phase;
use super::membership::Membership;
use super::views::GroupState;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{GroupId, Nanos, Timestamp};

#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(super) struct Group {
    pub membership: Membership,
    /// Each with the revision of its commit. Transactions may complete in another order.
    pub offsets: BTreeMap<TopicPartition, (CommittedOffset, u64)>,
    /// The last time at which it had a member or a commit.
    pub used_at: Timestamp,
    pub wakes_at: Option<Timestamp>,
    /// True if its last wake-up came late, and extended the deadlines.
    pub was_extended: bool,
    pub notes: Notes,
}

/// The fields of a group that schema 3 adds.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(super) struct Notes {
    /// The member for which each unfinished transaction has staged offsets, by the transaction's number.
    pub stagers: BTreeMap<u64, String>,
    /// The time since which a topic with offsets has had neither a subscriber nor a commit.
    pub left_at: BTreeMap<String, Timestamp>,
}

/// The row of a group without notes, which schema 2 has too.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(super) struct PlainGroup {
    membership: Membership,
    offsets: BTreeMap<TopicPartition, (CommittedOffset, u64)>,
    used_at: Timestamp,
    wakes_at: Option<Timestamp>,
    was_extended: bool,
}

#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(super) struct Transaction {
    pub owner: Option<String>,
    pub producer: ProducerEpoch,
    /// The producer that may still ask for the current epoch: its answer was lost, or it timed out.
    pub previous: Option<ProducerEpoch>,
    /// The connection that has last staged offsets in this epoch.
    pub offsets_connection: Option<u128>,
    pub timeout: Nanos,
    pub number: u64,
    pub phase: Phase,
    /// The revision of its decision, until it is complete.
    pub decided: Option<u64>,
    /// The groups that have not resolved it.
    pub groups: BTreeSet<GroupId>,
    /// By Kafka group.
    pub offsets: BTreeMap<String, BTreeMap<TopicPartition, CommittedOffset>>,
    /// The timeout while it is open, and the time to forget it once it is complete.
    pub wakes_at: Option<Timestamp>,
}

impl Group {
    pub(super) fn bytes(&self) -> usize {
        let offsets = self.offsets.iter().map(|(at, (offset, _))| offset_bytes(at, offset));
        RECORD_BYTES + self.membership.bytes() + offsets.sum::<usize>()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.membership.state == GroupState::Empty
    }

    /// Returns `None` if the group has notes.
    pub(super) fn as_plain(&self) -> Option<PlainGroup> {
        let &Self { ref membership, ref offsets, used_at, wakes_at, was_extended, ref notes } = self;
        (*notes == Notes::default()).then(|| PlainGroup {
            membership: membership.clone(),
            offsets: offsets.clone(),
            used_at,
            wakes_at,
            was_extended,
        })
    }
}

impl From<PlainGroup> for Group {
    fn from(PlainGroup { membership, offsets, used_at, wakes_at, was_extended }: PlainGroup) -> Self {
        Self { membership, offsets, used_at, wakes_at, was_extended, notes: Notes::default() }
    }
}

impl Transaction {
    pub(super) fn is_unfinished(&self) -> bool {
        matches!(self.phase, Phase::Open | Phase::Prepared) || self.decided.is_some()
    }

    pub(super) fn bytes(&self) -> usize {
        let offsets = self.offsets.values().flatten().map(|(at, offset)| offset_bytes(at, offset));
        RECORD_BYTES * (1 + self.offsets.len()) + offsets.sum::<usize>()
    }
}

pub(super) fn offset_bytes((topic, _): &TopicPartition, offset: &CommittedOffset) -> usize {
    topic.len() + offset.metadata.len() + 80
}

/// The size of a record's fixed fields, its name and its index entries.
const RECORD_BYTES: usize = 1024;

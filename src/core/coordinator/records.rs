//! The stored form of groups and transactions. Each is one snapshot row.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;

use super::commands::{CommittedOffset, ProducerEpoch, TopicPartition};
use super::error::Phase;
use super::membership::Membership;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::{GroupId, Nanos, Timestamp};

#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(super) struct Group {
    pub membership: Membership,
    /// Each with the revision of its commit. Transactions may complete in another order.
    pub offsets: BTreeMap<TopicPartition, (CommittedOffset, u64)>,
    /// The last time at which it had a member or a commit.
    pub used_at: Timestamp,
    pub wakes_at: Option<Timestamp>,
    /// True if its last wake-up came late, and extended the deadlines.
    pub was_extended: bool,
}

#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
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

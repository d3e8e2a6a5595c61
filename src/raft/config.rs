//! The settings and limits of a replica.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use chronon_core::consensus::{Limits, Timeouts};
use chronon_core::types::{ClusterId, GroupId, GroupInit, Hash, Nanos, NodeId, VOTERS_MAX};

use crate::error::RaftError;

/// Maximum size of an entry's data.
pub const ENTRY_BYTES_MAX: usize = 1 << 20;
/// Maximum size of a snapshot's data.
pub const SNAPSHOT_BYTES_MAX: usize = 1 << 30;
/// Maximum number of uncommitted entries.
const PIPELINE_ENTRIES_MAX: u32 = 64;

/// The settings of one replica.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RaftConfig {
    /// This node's id, from 1. A node that has lost its storage needs a new one.
    pub node_id: u64,
    /// The address on which [`crate::RaftNode`] serves `RaftService`.
    pub listen_addr: String,
    /// The partition's first voters with their addresses, or empty for this node alone. The ids are
    /// the same on every replica for good, including replicas that join later.
    pub voters: BTreeMap<u64, String>,
    /// Silence after which a follower stands for election, plus a jitter of up to half of it.
    pub election_timeout_ms: u64,
    /// Interval between heartbeats. At most half of the election timeout.
    pub heartbeat_interval_ms: u64,
    /// Maximum number of entries in one append, up to 256.
    pub max_entries_per_batch: usize,
    /// Number of committed entries after which [`crate::Ready::wants_snapshot`] is set.
    pub snapshot_threshold: u64,
}

impl Default for RaftConfig {
    fn default() -> Self {
        Self {
            node_id: 1,
            listen_addr: "127.0.0.1:5001".to_owned(),
            voters: BTreeMap::new(),
            election_timeout_ms: 300,
            heartbeat_interval_ms: 30,
            max_entries_per_batch: 100,
            snapshot_threshold: 10_000,
        }
    }
}

impl RaftConfig {
    /// Checks the ids and the numbers.
    ///
    /// # Errors
    /// [`RaftError::Config`] for the first invalid setting.
    pub fn validate(&self) -> Result<(), RaftError> {
        let check = |name: &str, value: u64, range: RangeInclusive<u64>| match range.clone().into_inner() {
            _ if range.contains(&value) => Ok(()),
            (least, u64::MAX) => Err(RaftError::Config(format!("{name} is {value}; use at least {least}"))),
            (least, most) => Err(RaftError::Config(format!("{name} is {value}; use {least} to {most}"))),
        };
        check("node_id", self.node_id, 1..=u64::MAX)?;
        self.voters.keys().try_for_each(|id| check("the id of a voter", *id, 1..=u64::MAX))?;
        check("the number of voters", self.voters.len().max(1) as u64, 1..=VOTERS_MAX as u64)?;
        check("election_timeout_ms", self.election_timeout_ms, 2..=3_600_000)?;
        check("heartbeat_interval_ms", self.heartbeat_interval_ms, 1..=self.election_timeout_ms / 2)?;
        check("max_entries_per_batch", self.max_entries_per_batch as u64, 1..=256)?;
        check("snapshot_threshold", self.snapshot_threshold, 1..=u64::MAX)
    }

    /// Validates the settings, and returns the group that replicates the partition. Its cluster id
    /// depends on the topic and the voters, so that replicas which disagree on them do not mix.
    pub(crate) fn group(&self, topic: &str, partition: u32) -> Result<GroupInit, RaftError> {
        self.validate()?;
        if !(1..=255).contains(&topic.len()) {
            return Err(RaftError::Config(format!(
                "the topic's name has {} bytes; use 1 to 255",
                topic.len()
            )));
        }
        let ids =
            if self.voters.is_empty() { vec![self.node_id] } else { self.voters.keys().copied().collect() };
        let hash = Hash::of(&chronon_core::codec::encode(&(topic, &ids)));
        Ok(GroupInit {
            cluster: ClusterId::new(u128::from_le_bytes(std::array::from_fn(|at| hash.as_bytes()[at]))),
            group: GroupId::new(partition),
            kind: format!("partition of {topic}"),
            voters: ids.into_iter().map(NodeId::new).collect(),
            sessions_max: 1,
            archive: None,
        })
    }

    pub(crate) fn limits(&self) -> Limits {
        let repair_entries_max = self.max_entries_per_batch as u32;
        Limits { pipeline_entries_max: PIPELINE_ENTRIES_MAX, repair_entries_max, ..Limits::default() }
    }

    pub(crate) fn timeouts(&self) -> Timeouts {
        let heartbeat = Nanos::from_millis(self.heartbeat_interval_ms);
        let election = Nanos::from_millis(self.election_timeout_ms);
        Timeouts {
            heartbeat,
            primary_silence: election,
            view_change: election,
            resend: Nanos::from_nanos(heartbeat.as_nanos() * 3 / 2),
            abdicate: election.times(8),
            ..Timeouts::default()
        }
    }
}

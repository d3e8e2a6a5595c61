//! The values that a replica returns.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronon_core::node::PeerMessage;

use crate::storage::RaftSnapshot;

/// The work that a replica hands to its application. Handle the fields in order.
#[derive(Debug, Default)]
#[non_exhaustive]
#[must_use = "messages and committed entries are returned only once"]
pub struct Ready {
    /// Messages to send, each with its receiver. They may be lost, repeated or reordered.
    pub messages: Vec<(u64, PeerMessage)>,
    /// A snapshot that replaces the application's state, after a restart or from a peer.
    pub snapshot: Option<RaftSnapshot>,
    /// The proposals to apply, in order. Indexes skip no-ops and membership changes.
    pub committed: Vec<Committed>,
    /// The ids of the reads that may now be answered from the application's state.
    pub reads: Vec<u64>,
    /// True if it is time to call [`crate::PartitionReplica::compact`].
    pub wants_snapshot: bool,
}

/// The position of a proposal. It took effect if the same position is committed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Proposal {
    /// The leader's term.
    pub term: u64,
    /// The index in the log.
    pub index: u64,
}

/// A committed proposal.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Committed {
    /// Its position.
    pub at: Proposal,
    /// Its data.
    pub data: Bytes,
}

/// The role of a replica.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum RaftRole {
    /// Takes proposals.
    Leader,
    /// Stands for election.
    Candidate,
    /// Replicates the log and votes.
    Follower,
    /// Replicates the log without a vote.
    Learner,
    /// Not added yet, or removed.
    Outside,
}

/// The state of a replica.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PartitionInfo {
    /// The topic.
    pub topic: String,
    /// The partition's number.
    pub partition: u32,
    /// This node.
    pub node_id: u64,
    /// Its role.
    pub role: RaftRole,
    /// The current term. The bits from 40 on count membership changes.
    pub term: u64,
    /// The leader, if one is known.
    pub leader: Option<u64>,
    /// The highest index known to be committed.
    pub commit_index: u64,
    /// The index of the last entry.
    pub last_index: u64,
    /// The voters, ascending.
    pub voters: Vec<u64>,
    /// The learners, ascending.
    pub learners: Vec<u64>,
    /// On the leader, the number of entries that each member lacks.
    pub lag: BTreeMap<u64, u64>,
}

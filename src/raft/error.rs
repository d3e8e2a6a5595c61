//! The errors of a [`crate::PartitionReplica`].

use std::io;

/// The reason that a replica refused or failed a call.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RaftError {
    /// The configuration is invalid, or the storage was written with another one.
    #[error("invalid Raft configuration: {0}")]
    Config(String),
    /// Only the leader takes this call.
    #[error("this replica is not the leader; {}", match leader {
        Some(node) => format!("retry on node {node}"),
        None => "retry after the election".to_owned(),
    })]
    NotLeader {
        /// The leader, if one is known.
        leader: Option<u64>,
    },
    /// Nothing was done. The call may succeed later.
    #[error("{0}; retry later")]
    Busy(String),
    /// The argument is invalid, and nothing was done.
    #[error("{0}")]
    Invalid(String),
    /// The storage or the operating system failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A write failed earlier, so the replica no longer knows what is durable.
    #[error("the replica stopped after a storage error; open its storage again")]
    Stopped,
}

//! Chronon's Raft as a library, for replicating a log of your own bytes.
//!
//! A [`PartitionReplica`] runs the same protocol code as the server, on a [`RaftLogStorage`]. It
//! reads no clock and opens no socket: you pass it the time and its peers' messages, and take the
//! results from [`PartitionReplica::ready`]. See `docs/raft-library.md`.

mod config;
mod error;
mod replica;
mod storage;
#[cfg(test)]
mod tests;

pub use chronon_core::consensus::raft::HardState;
pub use chronon_core::node::Message;
pub use config::{ENTRY_BYTES_MAX, RaftConfig, SNAPSHOT_BYTES_MAX};
pub use error::RaftError;
pub use replica::{Committed, PartitionInfo, PartitionReplica, Proposal, RaftRole, Ready};
pub use storage::{MemoryLogStorage, RaftEntry, RaftLogStorage, RaftSnapshot, WalLogStorage};

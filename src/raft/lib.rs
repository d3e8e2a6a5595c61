//! Chronon's Raft as a library, for replicating a log of your own bytes.
//!
//! A [`PartitionReplica`] runs the same protocol code as the server, on a [`RaftLogStorage`]. It
//! reads no clock and opens no socket: you pass it the time and its peers' messages, and take the
//! results from [`PartitionReplica::ready`]. A [`RaftNode`] does that over gRPC. See
//! `docs/libraries/applications.md`.

mod config;
mod driver;
mod error;
mod format;
mod node;
mod replica;
mod storage;
#[cfg(test)]
mod tests;

pub use chronon_core::consensus::raft::HardState;
pub use chronon_core::node::PeerMessage as Message;
pub use chronon_server::config::TlsFiles;
pub use config::{ENTRY_BYTES_MAX, RaftConfig, SNAPSHOT_BYTES_MAX};
pub use error::RaftError;
pub use format::{decode_message, encode_message};
pub use node::RaftNode;
pub use replica::{Committed, PartitionInfo, PartitionReplica, Proposal, RaftRole, Ready};
pub use storage::{MemoryLogStorage, RaftEntry, RaftLogStorage, RaftSnapshot, WalLogStorage};

/// The gRPC `RaftService`: its generated types, and the transport that [`RaftNode`] uses.
pub mod service {
    pub use chronon_frontend::raft::*;
    pub use chronon_wire::proto::raft as proto;
}

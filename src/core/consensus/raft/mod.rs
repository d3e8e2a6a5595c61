//! Raft's public types. [`super::Replica`] runs the protocol; see `docs/internals/consensus.md`.

mod hard_state;
mod quorum;

pub use super::message::RaftMessage;
pub use hard_state::HardState;
pub use quorum::{Tally, quorum_index, tally};

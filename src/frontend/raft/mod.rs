//! The gRPC `chronik.raft.RaftService`, as a transport for the messages of Raft groups.
//!
//! A replica sends one-way messages, and gRPC has calls. The transport makes a call of each request,
//! and the receiving side keeps that call open until its replica sends the answer.
//!
//! ```text
//! send(request) -> peer ---- call ----> service -> convert, roster -> deliver(request)
//! deliver(answer) <- peer <- response - service <- open_calls <------ send(answer)
//! ```
//!
//! Like any network, the transport may lose, repeat or delay a message. See `docs/operations/cluster.md`.
//!
//! Heartbeats, reads, repair, requests for snapshots, leadership transfers and VSR groups stay on the peer links. A
//! program without peer links sets `TransportConfig::carries_all`, and the call `Step` then carries those messages.
//!
//! Appends are pipelined. Each has a sequence number, and the follower handles them in that order. An answer that
//! finds no open call takes the peer link.

mod callers;
mod convert;
mod dial;
mod open_calls;
mod peer;
mod roster;
mod service;
mod state;
#[cfg(test)]
mod tests;
mod transport;

pub use chronon_server::metrics::Direction;
pub use chronon_server::net::peer_resolver::Place;
pub use transport::{RaftTransport, TransportConfig, TransportError};

//! The gRPC `RaftService` between real nodes, and the handshake of nodes with Raft groups.

mod bad_calls;
mod handshake;
mod traffic;

//! The network front ends of a node: the gRPC API of the event database, the HTTP endpoints for
//! health and metrics, the `RaftService` between nodes, and TLS for all three.
//!
//! The gRPC services validate and convert requests, and leave the event logic to `chronon-gateway`.
//! This crate is internal and has no stable API. Use `chronon::gateway` and `chronon::server::http`
//! instead.

pub mod backup_file;
pub mod grpc;
pub mod host;
pub mod http;
pub mod raft;
pub mod tls;
pub mod udp;

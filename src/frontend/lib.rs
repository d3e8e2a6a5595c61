//! The network front ends of a node. They decode requests, call the broker and encode its replies.
//!
//! ```text
//! assembly                        wires a node's runtime to its broker
//! grpc    http    udp    raft     none imports another; `chronon-kafka` is a fifth
//! format                          backups as protobuf messages
//! shared                          authentication, budgets, delivery ids, fates, TLS
//! ```
//!
//! This crate is internal and has no stable API.

pub mod assembly;
pub mod format;
pub mod grpc;
pub mod http;
pub mod raft;
pub mod shared;
pub mod udp;

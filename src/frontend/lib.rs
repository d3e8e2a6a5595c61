//! The network front ends of a node. They decode requests, call the broker and encode its replies.
//!
//! ```text
//! assembly                        wires a node's runtime to its broker
//! grpc    http    udp    raft     none imports another; `chronon-kafka` is a fifth
//! format                          backups as protobuf messages
//! shared                          authentication, budgets, delivery ids, fates, TLS
//! ```
//!
//! This crate is internal and has no stable API. Use `chronon::gateway` and `chronon::server::http`
//! instead.

#[doc(hidden)]
pub mod assembly;
#[doc(hidden)]
pub mod format;
pub mod grpc;
pub mod http;
pub mod raft;
#[doc(hidden)]
pub mod shared;
pub mod udp;

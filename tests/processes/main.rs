//! End-to-end tests with real processes on a real disk. Nodes are killed, paused, misused and sent
//! malformed input, and must keep their guarantees.

mod auth;
mod cli;
mod cluster;
#[path = "../common/mod.rs"]
mod common;
mod events;
mod storage;
mod support;
mod tls;

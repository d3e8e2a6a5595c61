//! The Kafka front end of a node. It translates Kafka's wire protocol to calls of the broker, which
//! decides everything. `docs/clients/kafka.md` is its manual.
//!
//! | Module | Purpose |
//! |---|---|
//! | `server` | The thread that accepts connections |
//! | `connection` | Reads requests ahead, and writes their answers in order |
//! | `apis`, `produce`, `sasl` | The handlers |
//! | `session` | A connection's credential, memory and calls |
//! | `errors`, `ids` | Kafka's error codes and ids |
//! | `wire` | Bounds, decodes and encodes messages |
//!
//! This crate is internal and has no stable API.

mod apis;
mod connection;
mod errors;
mod ids;
mod produce;
mod sasl;
mod server;
mod session;
mod wire;

pub use server::{Options, start, start_with_listeners};
pub use wire::is_request;

//! TCP connections to peers and clients.

pub mod address_book;
mod bulk;
pub(super) mod clients;
pub(crate) mod connection;
pub(crate) mod gate;
mod handshakes;
mod hello;
pub mod idle;
pub(crate) mod link;
pub mod listening;
pub(crate) mod local;
mod log_limit;
pub(crate) mod members;
mod node_tokens;
pub mod peer_resolver;
pub(super) mod peers;
pub mod preflight;
pub mod raft_carrier;
pub(crate) mod rights;
#[doc(hidden)]
pub mod roster;
pub mod tls;

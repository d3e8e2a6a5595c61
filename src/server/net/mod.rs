//! TCP connections to peers and clients.

pub mod address_book;
pub(super) mod clients;
pub(crate) mod connection;
pub mod idle;
pub mod link;
pub mod listening;
pub mod peer_resolver;
pub(super) mod peers;

//! TLS on every port.

mod certificates;
mod cluster;
mod peers;
mod raft_service;
mod requests;
pub(crate) mod setup;
mod startup;

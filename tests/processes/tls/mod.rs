//! TLS on every port.

mod certificates;
mod cluster;
mod peers;
mod raft_service;
mod requests;
mod setup;
mod startup;

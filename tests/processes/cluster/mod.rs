//! Clusters under crashes, restarts and membership changes.

mod drain;
mod garbage;
mod halted_group;
mod kill;
mod lost_disk;
mod membership;
mod mock_nodes;
mod raft;
mod raft_service;
mod tls;
mod transfer;
mod unresponsive;
mod versions;

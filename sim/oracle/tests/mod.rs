//! Tests that each oracle reports a violation and accepts a correct history.

mod cluster_time;
mod commits;
mod corruption;
mod disk_rollback;
mod disk_shadow;
mod fixtures;
mod journal_decoder;
mod linearizability;
mod message_claims;
mod quorums;
mod raft;
mod sessions;
mod side_effects;

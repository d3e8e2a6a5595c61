//! Oracles of replication, view changes and cluster time.

pub(super) mod abdication;
pub(super) mod acks;
pub(super) mod cluster_time;
pub(super) mod disk_rollback;
pub(super) mod log_choice;
pub(super) mod raft;
pub(super) mod read_fresh;
pub(super) mod read_quorum;
pub(super) mod replication;
pub(super) mod replication_claims;
pub(super) mod replication_commits;
pub(super) mod suspicion;
pub(super) mod view_change_quorum;

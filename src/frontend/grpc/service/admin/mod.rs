//! Cluster administration: status, membership, backup and restore.

pub(super) mod access;
mod backup;
pub(super) mod cluster;
mod consensus;
mod kafka_groups;
mod layout;

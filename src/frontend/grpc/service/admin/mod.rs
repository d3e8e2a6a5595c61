//! Cluster administration: status, membership, backup and restore.

pub(super) mod access;
mod backup;
pub(super) mod backup_statuses;
pub(super) mod cluster;
mod consensus;
pub(crate) mod kafka_groups;
mod layout;
pub(crate) mod records;

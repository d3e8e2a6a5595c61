//! Cluster administration: membership, backup and restore.

pub(super) mod backup;
pub(super) mod backup_statuses;
pub(super) mod cluster;
pub(super) mod records;

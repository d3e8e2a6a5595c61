//! The services of ChronosDB that administer consumer groups, partitions and replicas.

pub(super) mod consensus;
pub(super) mod consumers;
pub(super) mod partitions;
pub(super) mod replication;

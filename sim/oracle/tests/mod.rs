//! Tests that each oracle reports a violation and accepts a correct history.

mod cluster_time;
mod corruption;
mod disk_rollback;
mod replication;
mod side_effects;

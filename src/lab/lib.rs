//! Tools that measure and test Chronon on a real machine: `chronon bench`, `chronon crash-test`,
//! and the local clusters of processes that they start.

pub mod bench;
mod consensus;
pub mod crash_test;
pub mod local_cluster;
pub mod lone_engine;
pub mod loop_disk;
mod platform;
pub mod report;

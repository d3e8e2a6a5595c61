//! Benchmarks, the crash test, and local clusters of real processes.

pub mod bench;
pub mod crash_test;
pub mod local_cluster;
pub mod lone_engine;
pub mod loop_disk;
mod platform;
pub mod report;

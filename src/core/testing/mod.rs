//! Harnesses for the unit tests of the core and of applications.

mod cluster;
mod twins;

pub use cluster::{CLUSTER, Cluster, GROUP, config, formatted_disks};
pub use twins::Twins;

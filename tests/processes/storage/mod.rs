//! Data directories on real disks.

mod archive;
mod corruption;
#[cfg(target_os = "linux")]
mod cost;
mod crash_test;
mod space;

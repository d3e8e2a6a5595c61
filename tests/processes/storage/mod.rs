//! Data directories on real disks.

mod archive;
mod corruption;
mod crash_test;
mod space;

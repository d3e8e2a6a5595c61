//! Real faults: disks that lose power, disappear or fill up, and system calls that fail.
//!
//! These tests need root, loop devices, `xfsprogs` and `strace`, so they are behind a feature:
//! `cargo test --features real-faults --test real_faults`. `./check` runs them where it can.

#[path = "../processes/folder.rs"]
mod folder;
mod injected;
mod loop_disk;
mod power_cut;
mod read_only;
mod series;
mod small_disk;
#[path = "../processes/space_load.rs"]
mod space_load;

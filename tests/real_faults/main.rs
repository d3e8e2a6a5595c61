//! Real faults: disks that lose power, disappear or fill up, and system calls that fail.
//!
//! These tests need root, loop devices, `xfsprogs` and `strace`. They mount filesystems, so they are
//! ignored unless a feature asks for them: `cargo test --features real-faults --test real_faults`.
//! `./check` runs them where it can.

#[path = "../common/mod.rs"]
mod common;
mod injected;
mod loop_disk;
mod power_cut;
mod read_only;
mod series;
mod small_disk;

use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};

use crate::common::trials::is_installed;

fn main() -> ExitCode {
    let can_run = cfg!(feature = "real-faults")
        && rustix::process::geteuid().is_root()
        && ["mkfs.xfs", "xfs_io", "strace"].into_iter().all(is_installed);
    let modules = [
        injected::trials(),
        loop_disk::trials(),
        power_cut::trials(),
        read_only::trials(),
        small_disk::trials(),
    ];
    let flag = |test: Trial| if can_run { test } else { test.with_ignored_flag(true) };
    libtest_mimic::run(&Arguments::from_args(), modules.into_iter().flatten().map(flag).collect()).exit_code()
}

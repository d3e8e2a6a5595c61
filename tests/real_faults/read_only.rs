//! A data directory on a read-only mount, as after a disk error. File permissions would not stop
//! root from writing.

use std::path::Path;
use std::process::Command;

use chronon_lab::local_cluster::LocalCluster;
use chronon_lab::loop_disk::LoopDisk;
use libtest_mimic::Trial;

use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::ANY_PORTS;
use crate::common::trials::trial;

pub fn trials() -> Vec<Trial> {
    vec![trial(a_read_only_directory_is_refused_with_the_reason_and_can_be_verified)]
}

fn a_read_only_directory_is_refused_with_the_reason_and_can_be_verified() {
    let folder = Folder::new("read-only");
    let disk = LoopDisk::make(&folder.path().join("disk")).unwrap();
    let path = LocalCluster::format(Path::new(CHRONON), disk.top(), 1).unwrap().data_dir(0);
    assert!(Command::new("mount").args(["-o", "remount,ro"]).arg(disk.top()).status().unwrap().success());
    let chronon = |words: &[&str]| Command::new(CHRONON).args(words).arg(&path).output().unwrap();
    let served = chronon(&[&["serve", "--dev"][..], &ANY_PORTS, &["--data-dir"]].concat());
    let words = String::from_utf8(served.stderr).unwrap();
    assert!(
        !served.status.success() && words.contains("node-1: cannot write to it: Read-only file system"),
        "{words}"
    );
    let verified = chronon(&["log", "verify"]);
    assert!(verified.status.success(), "{verified:?}");
}

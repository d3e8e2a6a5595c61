//! A node's filesystem loses power, disappears or fills up. No acknowledged write is lost, and no
//! client gets a false response.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use chronon_lab::loop_disk::LoopDisk;
use libtest_mimic::Trial;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use serde_json::Value;

use crate::common::folder::{CHRONON, Folder};
use crate::common::trials::{granted_backends, on_granted_backends};
use crate::common::wait::{WAIT_MAX, wait_until};
use crate::series::{
    IO_ERROR, LONG, SHORT, Series, assert_halts_for, client, report, start_healthy, start_new,
};

pub fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    trials.extend(on_granted_backends(acknowledged_writes_survive_power_cuts_on_either_disk));
    trials.extend(on_granted_backends(a_node_whose_disk_disappears_halts_with_the_cause_on_either_disk));
    trials.extend(on_granted_backends(
        a_full_node_refuses_writes_and_resumes_once_space_is_free_on_either_disk,
    ));
    trials
}

fn acknowledged_writes_survive_power_cuts_on_either_disk() {
    let folder = Folder::new("power-cut");
    let output = Command::new(CHRONON)
        .args(["-o", "json", "crash-test", "test", "--rounds", "6", "--power-cut", "--dir"])
        .arg(folder.path())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let said: Value = serde_json::from_slice(&output.stdout).unwrap();
    for (disk, backend) in said["disks"].as_array().unwrap().iter().zip(granted_backends()) {
        assert_eq!((&disk["disk"], &disk["rounds"]), (&Value::from(backend.to_string()), &Value::from(6)));
        assert!(disk["acknowledged"].as_u64().unwrap() > 0, "{disk}");
    }
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "it tidies up");
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
    assert!(!mounts.contains(folder.path().to_str().unwrap()), "{mounts}");
}

fn a_node_whose_disk_disappears_halts_with_the_cause_on_either_disk() {
    for backend in granted_backends() {
        let folder = Folder::new(&format!("disk-gone-{backend}"));
        let disk = loop_disk(&folder);
        let mut series = Series::default();
        let mut node = start_new(folder.path(), backend, &mut series);
        thread::scope(|scope| {
            scope.spawn(|| {
                thread::sleep(Duration::from_millis(300));
                disk.cut().unwrap();
            });
            series.write_until_timeout(&node, SHORT)
        });
        assert_halts_for(&mut node, IO_ERROR);
        drop(node);
        disk.restore().unwrap();
        series.assert_durable(&start_healthy(folder.path(), backend));
    }
}

fn a_full_node_refuses_writes_and_resumes_once_space_is_free_on_either_disk() {
    for backend in granted_backends() {
        let folder = Folder::new(&format!("disk-full-{backend}"));
        let disk = loop_disk(&folder);
        let mut series = Series::default();
        let node = start_new(folder.path(), backend, &mut series);
        fill(disk.top());
        let refusal = series.write_until_timeout(&node, LONG);
        assert!(refusal.contains("no space is left"), "{refusal}");
        assert!(report(&node).full, "{:?}", report(&node));
        drop(node);

        // Neither a restart nor the acknowledged writes need free space.
        let mut node = start_healthy(folder.path(), backend);
        std::fs::remove_file(disk.top().join(FILLER)).unwrap();
        wait_until("the node sees that there is space", || !report(&node).full);
        series.assert_durable(&node);
        let mut client = client(&node, WAIT_MAX);
        // Write more than the journal had room for.
        (0..1000).for_each(|_| series.write(&mut client, LONG).unwrap());
        assert!(node.ended(0).is_none());
        series.assert_durable(&node);
    }
}

/// Creates a separate filesystem for the data directory of the node in `folder`.
fn loop_disk(folder: &Folder) -> LoopDisk {
    let disk = LoopDisk::make(&folder.path().join("disk")).unwrap();
    std::os::unix::fs::symlink(disk.top(), folder.path().join("node-1")).unwrap();
    disk
}

/// Fills the filesystem until less than one segment is free.
fn fill(top: &Path) {
    let space = statvfs(top).unwrap();
    let file = File::create_new(top.join(FILLER)).unwrap();
    fallocate(&file, FallocateFlags::empty(), 0, space.f_bavail * space.f_frsize - (10 << 20)).unwrap();
}

const FILLER: &str = "filler";

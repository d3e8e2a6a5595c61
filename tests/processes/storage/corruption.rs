//! A log entry is corrupted on one of three disks. `chronon log verify` reports it without changing
//! any file, and the node repairs it from a peer after a restart.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use memchr::memmem;
use serde_json::Value;

use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::cluster_of_three;
use crate::common::wait::{WAIT_MAX, wait_until};

/// Runs `chronon log verify` on a data directory.
fn verify(path: &Path) -> (Output, Value) {
    let output = Command::new(CHRONON).args(["-o", "json", "log", "verify"]).arg(path).output().unwrap();
    let report = serde_json::from_slice(&output.stdout).unwrap_or(Value::Null);
    (output, report)
}

/// Reads every file of a data directory.
fn contents(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(path).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.append(&mut contents(&path));
        } else if let Ok(bytes) = std::fs::read(&path) {
            // A running node renames a file once it is complete, so a listed file may be gone.
            files.insert(path, bytes);
        }
    }
    files
}

/// Flips a bit in each occurrence of `text` in the journal under `path`. Returns their number.
fn corrupt(path: &Path, text: &[u8]) -> usize {
    let mut places = 0;
    for (file, mut bytes) in contents(&path.join("journal")) {
        let found = Vec::from_iter(memmem::find_iter(&bytes, text));
        for at in &found {
            bytes[*at] ^= 1;
        }
        places += found.len();
        if !found.is_empty() {
            std::fs::write(file, bytes).unwrap();
        }
    }
    places
}

#[test]
fn a_corrupt_entry_is_reported_and_repaired_from_a_peer() {
    let folder = Folder::new("rot");
    let mut cluster = cluster_of_three(&folder);
    let nodes = cluster.addresses().iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    for value in ["before", "a-rotten-apple", "after", "and-after-that"] {
        let set = Command::new(CHRONON).args(["kv", "set", "k", value, "--nodes", &nodes]).output().unwrap();
        assert!(set.status.success(), "{set:?}");
    }
    // Wait until this disk has the entry and a later flush.
    let path = cluster.data_dir(2);
    let holds = |text: &str| {
        let files = contents(&path.join("journal"));
        files.values().any(|bytes| memmem::find(bytes, text.as_bytes()).is_some())
    };
    wait_until("the backup has the entry", || holds("and-after-that"));
    let (output, _) = verify(&path);
    assert!(String::from_utf8_lossy(&output.stderr).contains("another process is using it"), "{output:?}");
    cluster.kill(2);
    assert_eq!(corrupt(&path, b"a-rotten-apple"), 1);

    let before = contents(&path);
    let (output, report) = verify(&path);
    assert!(!output.status.success() && report["sound"] == false, "{report}");
    let faulty: Vec<&Value> =
        report["groups"].as_array().unwrap().iter().map(|group| &group["faulty"]).collect();
    assert_eq!(faulty.iter().filter_map(|ops| ops.as_array()).map(Vec::len).sum::<usize>(), 1, "{report}");
    assert!(
        report["findings"][0].as_str().unwrap().contains("has a corrupt body; lost: group 1 op"),
        "{report}"
    );
    assert!(contents(&path) == before, "looking at it changed it");

    cluster.start(2).unwrap();
    cluster.wait_ready(WAIT_MAX).unwrap();
    wait_until("the entry is repaired", || holds("a-rotten-apple"));
    std::thread::sleep(Duration::from_millis(200));
    cluster.kill(2);
    let (output, report) = verify(&path);
    assert!(output.status.success() && report["sound"] == true, "{report}");
}

//! Tests of `chronon crash-test`. No acknowledged write is lost, damage is reported, and
//! the command removes only its own directories.

use std::process::{Command, Output};

use chronon_server::disk::DataDirectory;
use serde_json::Value;

use crate::common::folder::{CHRONON, Folder};

fn crash_test(arguments: &[&str]) -> (Output, Value) {
    let output = Command::new(CHRONON).args(["-o", "json", "crash-test"]).args(arguments).output().unwrap();
    let report = serde_json::from_slice(&output.stdout).unwrap_or(Value::Null);
    (output, report)
}

#[test]
fn a_majority_of_three_raft_nodes_has_every_acknowledged_write() {
    let folder = Folder::new("crash-test-raft");
    let dir = folder.path().to_str().unwrap();
    for step in
        [&["clean", dir, "--consensus", "raft", "--replicas", "3"][..], &["write", dir], &["recover", dir]]
    {
        let (output, _) = crash_test(step);
        assert!(output.status.success(), "{output:?}");
    }
    let protocols = DataDirectory::open(&folder.path().join("node-3")).unwrap().protocols().unwrap();
    assert_eq!(protocols.raft_groups().count(), 3);
}

#[test]
fn options_that_would_have_no_effect_are_refused() {
    let folder = Folder::new("crash-test-options");
    for (options, reason) in [
        (["--raft-service", "--consensus=vsr"], "give --consensus raft"),
        (["--raft-service", "--replicas=1"], "give --replicas 3"),
        (["--fault=flip-bit", "--replicas=3"], "test a single node"),
    ] {
        let (output, _) =
            crash_test(&[&["test", "--dir", folder.path().to_str().unwrap()], &options[..]].concat());
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(reason),
            "{output:?}"
        );
    }
}

#[test]
fn a_flipped_bit_is_reported_or_repaired() {
    let folder = Folder::new("crash-test-flip");
    let dir = folder.path().to_str().unwrap();
    // The data that a flipped bit hits depends on how much was written before the kill.
    let is_reported = |seed: u64| {
        let how = ["--rounds", "4", "--disk", "sync", "--fault", "flip-bit", "--seed", &seed.to_string()];
        let output =
            Command::new(CHRONON).args(["crash-test", "test", "--dir", dir]).args(how).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let report = String::from_utf8(output.stdout).unwrap();
        let is_reported = report.contains("reported the loss of damaged data and was reformatted");
        assert_ne!(report.contains("none lost"), is_reported, "{report}");
        is_reported
    };
    assert!((1..=5).any(is_reported), "no damage was told in twenty rounds");
}

#[test]
fn lost_writes_are_reported_and_other_directories_are_left_alone() {
    let folder = Folder::new("crash-test-lost");
    let dir = folder.path().join("test");
    let dir = dir.to_str().unwrap();
    assert!(crash_test(&["clean", dir]).0.status.success());
    let (output, report) = crash_test(&["write", dir]);
    assert!(output.status.success() && report["acknowledged"].as_u64().unwrap() > 0, "{output:?}");
    assert!(crash_test(&["recover", dir]).0.status.success());
    // Put the old notes beside fresh data. Every acknowledged write is then gone, and the node
    // cannot detect it.
    let notes = std::fs::read(folder.path().join("test/crash-test.json")).unwrap();
    assert!(crash_test(&["clean", dir]).0.status.success());
    std::fs::write(folder.path().join("test/crash-test.json"), notes).unwrap();
    let (output, _) = crash_test(&["recover", dir]);
    let words = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success() && words.contains("LOST: key 0 holds write 0"), "{words}");

    std::fs::write(folder.path().join("mine"), "precious").unwrap();
    let (output, _) = crash_test(&["clean", folder.path().to_str().unwrap()]);
    let words = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        !output.status.success() && words.contains("is neither empty nor a crash test directory"),
        "{words}"
    );
    assert!(folder.path().join("mine").is_file());
    let (output, _) = crash_test(&["write", folder.path().to_str().unwrap()]);
    assert!(!output.status.success(), "it has no notes");
}

#[test]
fn missing_tools_for_a_power_cut_are_named() {
    let folder = Folder::new("no-power-cut");
    let output = Command::new(CHRONON)
        .args(["crash-test", "test", "--power-cut", "--dir"])
        .arg(folder.path())
        .env("PATH", folder.path())
        .output()
        .unwrap();
    let words = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && words.lines().count() == 1, "{words}");
    assert!(words.contains("mkfs.xfs (package xfsprogs), xfs_io (package xfsprogs)"), "{words}");
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "nothing was made");
}

//! System calls of a node on `SyncDisk` fail as on a bad disk or a full one: it halts at once or refuses commands, says so, and keeps
//! what it acknowledged.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::thread;
use std::time::Duration;

use chronon::cli::local_cluster::LocalCluster;
use chronon::server::backend::Backend;
use chronon::server::disk::DataDirectory;
use chronon_core::engine::FileId;
use serde_json::Value;

use crate::folder::{CHRONON, Folder, log_of};
use crate::series::{
    IO_ERROR, LONG, SHORT, Series, assert_halts_for, client, report, start, start_new, start_sound,
    wait_until,
};

#[test]
fn a_call_that_fails_once_halts_the_node_and_loses_nothing() {
    // The manifest, as it is written at a start; a flush of the journal; a new file, its folder and its name. Which of the two
    // calls a write is depends on where its bytes happen to lie.
    let faults = [
        ("pwritev,pwrite64", "1", SHORT),
        ("pwritev,pwrite64", "40", SHORT),
        ("fsync", "1", LONG),
        ("fsync", "2", LONG),
        ("rename", "1", LONG),
    ];
    thread::scope(|scope| {
        for (call, number, bytes) in faults {
            scope.spawn(move || halts_and_loses_nothing(call, number, bytes));
        }
    });
}

fn halts_and_loses_nothing(call: &str, number: &str, bytes: usize) {
    let (folder, mut series, mut node) =
        start_injected(&format!("injected-{call}-{number}"), call, "EIO", number);
    series.write_until_silence(&node, bytes);
    assert_halts_for(&mut node, IO_ERROR);
    drop(node);
    series.assert_kept(&start_sound(folder.path(), Backend::Sync));
}

#[test]
fn a_node_that_finds_no_space_for_new_files_refuses_commands_and_loses_nothing() {
    let (folder, mut series, mut node) = start_without_space("no-space", "1+");
    let refusal = series.write_until_silence(&node, LONG);
    assert!(refusal.contains(NO_SPACE), "{refusal}");
    assert!(node.ended(0).is_none() && report(&node).full);
    drop(node);
    series.assert_kept(&start_sound(folder.path(), Backend::Sync));
}

#[test]
fn a_node_that_finds_space_again_goes_on_by_itself() {
    let (_folder, mut series, node) = start_without_space("space-again", "1..2");
    let mut client = client(&node, Duration::from_secs(20));
    // More than its one segment has room for.
    (0..600).for_each(|_| series.write(&mut client, LONG).unwrap());
    assert!(log_of(&node, 0).contains(&format!("cannot allocate: {NO_SPACE}")));
    series.assert_kept(&node);
}

/// As on a filesystem that copies on write, where blocks that a file has are of no use to the next write.
#[test]
fn no_space_for_a_write_into_a_prewritten_segment_halts_the_node_and_loses_nothing() {
    let (folder, mut series, mut node) =
        start_injected("no-space-within", "pwritev,pwrite64", "ENOSPC", "40");
    series.write_until_silence(&node, SHORT);
    assert_halts_for(&mut node, &format!("cannot write: {NO_SPACE}"));
    drop(node);
    let node = start_sound(folder.path(), Backend::Sync);
    series.assert_kept(&node);
    series.write(&mut client(&node, Duration::from_secs(10)), SHORT).unwrap();
}

#[test]
fn where_the_kernel_refuses_io_uring_a_node_runs_and_nobody_claims_to_have_tested_it() {
    let folder = Folder::new("no-io-uring");
    let program = injecting(folder.path(), "", "io_uring_setup", "EPERM", "1+");
    let run = |words: &str| {
        Command::new(&program).args(words.split(' ')).current_dir(folder.path()).output().unwrap()
    };
    let tells =
        |output: &Output| String::from_utf8_lossy(&output.stderr).contains("the kernel refuses io_uring");
    let both = run("-o json crash-test test --rounds 1");
    assert!(both.status.success() && tells(&both), "{both:?}");
    let said: Value = serde_json::from_slice(&both.stdout).unwrap();
    let tested: Vec<&Value> = said["disks"].as_array().unwrap().iter().map(|disk| &disk["disk"]).collect();
    assert_eq!(tested, ["sync"]);
    assert!(run("crash-test clean test").status.success());
    for words in ["crash-test test", "crash-test write test", "crash-test recover test", "bench journal"] {
        let output = run(&format!("{words} --disk io_uring"));
        assert!(!output.status.success() && tells(&output), "{words}: {output:?}");
    }
    let log = fs::read_to_string(folder.path().join("test/node-1.log")).unwrap();
    assert!(log.contains("SyncDisk is used"), "{log}");
}

#[test]
fn a_call_that_is_interrupted_is_no_failure() {
    let (folder, mut series, mut node) = start_injected("interrupted", "pwritev,pwrite64", "EINTR", "3..9");
    let mut client = client(&node, Duration::from_secs(10));
    (0..20).for_each(|_| series.write(&mut client, SHORT).unwrap());
    assert!(node.ended(0).is_none());
    series.assert_kept(&node);
    let calls = folder.path().join("calls");
    wait_until("calls were interrupted", || fs::read_to_string(&calls).unwrap().contains("EINTR"));
}

#[test]
fn a_start_that_cannot_flush_the_disk_says_so() {
    let (folder, series, mut node) = start_injected("no-flush", "fdatasync", "EIO", "1");
    wait_until("the start has failed", || node.ended(0).is_some());
    let words = log_of(&node, 0);
    assert!(
        words.trim().ends_with("cannot flush what was written before: Input/output error (os error 5)"),
        "{words}"
    );
    drop(node);
    series.assert_kept(&start_sound(folder.path(), Backend::Sync));
}

/// A node that has written a little on a sound disk, started again with calls that fail.
fn start_injected(name: &str, calls: &str, error: &str, numbers: &str) -> (Folder, Series, LocalCluster) {
    start_with(name, |folder| injecting(folder, "", calls, error, numbers))
}

/// The same, and what fails are writes to files that are being made.
fn start_without_space(name: &str, numbers: &str) -> (Folder, Series, LocalCluster) {
    start_with(name, |folder| {
        let data = folder.canonicalize().unwrap().join("node-1");
        let new = [FileId::Segment(1), FileId::Segment(2), FileId::Reserve].map(|file| {
            format!("-P '{}'", DataDirectory::place(&data, file).with_extension("unfinished").display())
        });
        injecting(folder, &new.join(" "), "write", "ENOSPC", numbers)
    })
}

fn start_with(name: &str, program: impl FnOnce(&Path) -> PathBuf) -> (Folder, Series, LocalCluster) {
    let folder = Folder::new(name);
    let mut series = Series::default();
    drop(start_new(folder.path(), Backend::Sync, &mut series));
    let node = start(&program(folder.path()), folder.path(), Backend::Sync);
    (folder, series, node)
}

/// A program that runs `chronon`, lists calls of these kinds in the file `calls`, and has them fail by their number in each
/// thread. `filter` tells strace of which files, if not of all.
fn injecting(folder: &Path, filter: &str, calls: &str, error: &str, numbers: &str) -> PathBuf {
    let path = folder.join("injecting");
    // The node is the process that is started, and strace its grandchild: so the node can be killed.
    let strace = format!(
        "strace -D -f --seccomp-bpf -o '{}' {filter} -e trace={calls} -e inject={calls}:error={error}:when={numbers}",
        folder.join("calls").display()
    );
    fs::write(&path, format!("#!/bin/sh\nexec {strace} '{CHRONON}' \"$@\"\n")).unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o755)).unwrap();
    path
}

const NO_SPACE: &str = "no space is left";

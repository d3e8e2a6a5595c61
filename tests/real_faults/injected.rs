//! Injects I/O errors and `ENOSPC` into the system calls of a node on `SyncDisk`. The node must
//! halt at once or refuse commands, report the cause, and keep every acknowledged write.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::thread;

use chronon_core::engine::FileId;
use chronon_lab::local_cluster::LocalCluster;
use chronon_server::disk::DataDirectory;
use chronon_server::disk::backend::Backend;
use libtest_mimic::Trial;
use serde_json::Value;

use crate::common::folder::{CHRONON, Folder, log_of};
use crate::common::launch::write_script;
use crate::common::trials::trial;
use crate::common::wait::{WAIT_MAX, wait_until};
use crate::series::{
    IO_ERROR, LONG, SHORT, Series, assert_halts_for, client, report, start, start_healthy, start_new,
};

pub fn trials() -> Vec<Trial> {
    vec![
        trial(a_call_that_fails_once_halts_the_node_and_loses_nothing),
        trial(a_node_that_finds_no_space_for_new_files_refuses_commands_and_loses_nothing),
        trial(a_node_resumes_by_itself_once_space_is_free),
        trial(no_space_for_a_write_into_a_prewritten_segment_halts_the_node_and_loses_nothing),
        trial(without_io_uring_a_node_falls_back_and_no_tool_reports_it_as_tested),
        trial(a_call_that_is_interrupted_is_no_failure),
        trial(a_failed_flush_at_boot_is_reported),
    ]
}

fn a_call_that_fails_once_halts_the_node_and_loses_nothing() {
    // The faults hit, in order: the manifest write at boot, a journal flush, a new file's fsync,
    // its directory's fsync, and its rename. A write uses either of two system calls, depending on
    // the layout of its buffers.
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
    series.write_until_timeout(&node, bytes);
    assert_halts_for(&mut node, IO_ERROR);
    drop(node);
    series.assert_durable(&start_healthy(folder.path(), Backend::Sync));
}

fn a_node_that_finds_no_space_for_new_files_refuses_commands_and_loses_nothing() {
    let (folder, mut series, mut node) = start_without_space("no-space", "1+");
    let refusal = series.write_until_timeout(&node, LONG);
    assert!(refusal.contains(NO_SPACE), "{refusal}");
    assert!(node.ended(0).is_none() && report(&node).full);
    drop(node);
    series.assert_durable(&start_healthy(folder.path(), Backend::Sync));
}

fn a_node_resumes_by_itself_once_space_is_free() {
    let (_folder, mut series, node) = start_without_space("space-again", "1..2");
    let mut client = client(&node, WAIT_MAX);
    // Write more than the node's only segment holds.
    (0..600).for_each(|_| series.write(&mut client, LONG).unwrap());
    assert!(log_of(&node, 0).contains(&format!("cannot allocate: {NO_SPACE}")));
    series.assert_durable(&node);
}

/// Models a copy-on-write filesystem, where overwriting allocated blocks can still run out of
/// space.
fn no_space_for_a_write_into_a_prewritten_segment_halts_the_node_and_loses_nothing() {
    let (folder, mut series, mut node) =
        start_injected("no-space-within", "pwritev,pwrite64", "ENOSPC", "40");
    series.write_until_timeout(&node, SHORT);
    assert_halts_for(&mut node, &format!("cannot write: {NO_SPACE}"));
    drop(node);
    let node = start_healthy(folder.path(), Backend::Sync);
    series.assert_durable(&node);
    series.write(&mut client(&node, WAIT_MAX), SHORT).unwrap();
}

fn without_io_uring_a_node_falls_back_and_no_tool_reports_it_as_tested() {
    let folder = Folder::new("no-io-uring");
    let program = injecting(folder.path(), "", "io_uring_setup", "EPERM", "1+");
    let run = |words: &str| {
        Command::new(&program).args(words.split(' ')).current_dir(folder.path()).output().unwrap()
    };
    let reports_refusal =
        |output: &Output| String::from_utf8_lossy(&output.stderr).contains("the kernel refuses io_uring");
    let both = run("-o json crash-test test --rounds 1");
    assert!(both.status.success() && reports_refusal(&both), "{both:?}");
    let said: Value = serde_json::from_slice(&both.stdout).unwrap();
    let tested: Vec<&Value> = said["disks"].as_array().unwrap().iter().map(|disk| &disk["disk"]).collect();
    assert_eq!(tested, ["sync"]);
    assert!(run("crash-test clean test").status.success());
    for words in ["crash-test test", "crash-test write test", "crash-test recover test", "bench journal"] {
        let output = run(&format!("{words} --disk io_uring"));
        assert!(!output.status.success() && reports_refusal(&output), "{words}: {output:?}");
    }
    let log = fs::read_to_string(folder.path().join("test/node-1.log")).unwrap();
    assert!(log.contains("falling back to blocking I/O (SyncDisk)"), "{log}");
}

fn a_call_that_is_interrupted_is_no_failure() {
    let (folder, mut series, mut node) = start_injected("interrupted", "pwritev,pwrite64", "EINTR", "3..9");
    let mut client = client(&node, WAIT_MAX);
    (0..20).for_each(|_| series.write(&mut client, SHORT).unwrap());
    assert!(node.ended(0).is_none());
    series.assert_durable(&node);
    let calls = folder.path().join("calls");
    wait_until("calls were interrupted", || fs::read_to_string(&calls).unwrap().contains("EINTR"));
}

fn a_failed_flush_at_boot_is_reported() {
    let (folder, series, mut node) = start_injected("no-flush", "fdatasync", "EIO", "1");
    wait_until("the start has failed", || node.ended(0).is_some());
    let words = log_of(&node, 0);
    assert!(
        words
            .trim()
            .ends_with("cannot flush the writes of the previous process: Input/output error (os error 5)"),
        "{words}"
    );
    drop(node);
    series.assert_durable(&start_healthy(folder.path(), Backend::Sync));
}

/// Writes a little on a healthy disk, then restarts the node with failing system calls.
fn start_injected(name: &str, calls: &str, error: &str, numbers: &str) -> (Folder, Series, LocalCluster) {
    start_with(name, |folder| injecting(folder, "", calls, error, numbers))
}

/// Like [`start_injected`], but only files under construction fail to grow, with `ENOSPC`.
fn start_without_space(name: &str, numbers: &str) -> (Folder, Series, LocalCluster) {
    start_with(name, |folder| {
        let data = folder.canonicalize().unwrap().join("node-1");
        let new = [FileId::Segment(1), FileId::Segment(2), FileId::Reserve].map(|file| {
            format!("-P '{}'", DataDirectory::place(&data, file).with_extension("unfinished").display())
        });
        injecting(folder, &new.join(" "), "write,fallocate", "ENOSPC", numbers)
    })
}

fn start_with(name: &str, program: impl FnOnce(&Path) -> PathBuf) -> (Folder, Series, LocalCluster) {
    let folder = Folder::new(name);
    let mut series = Series::default();
    drop(start_new(folder.path(), Backend::Sync, &mut series));
    let node = start(&program(folder.path()), folder.path(), Backend::Sync);
    (folder, series, node)
}

/// Writes a script that runs `chronon` under strace. Strace logs `calls` to the file `calls`, and
/// fails those whose per-thread count is in `numbers`. `filter` may restrict it to certain files.
fn injecting(folder: &Path, filter: &str, calls: &str, error: &str, numbers: &str) -> PathBuf {
    // With `-D` the node is the started process and strace is its grandchild, so the node can be
    // killed.
    let strace = format!(
        "strace -D -f --seccomp-bpf -o '{}' {filter} -e trace={calls} -e inject={calls}:error={error}:when={numbers}",
        folder.join("calls").display()
    );
    write_script(folder.join("injecting"), &format!("exec {strace} '{CHRONON}' \"$@\""))
}

const NO_SPACE: &str = "no space is left";

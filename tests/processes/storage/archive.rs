//! Archives on real disks. Every node finds entries by op and by time. A corrupt chunk is reported
//! offline and repaired from a peer.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use chronon_core::demos::register::RegisterCommand;
use chronon_core::types::Blob;
use chronon_lab::local_cluster::{CLUSTER, LocalCluster};
use serde_json::Value;

use crate::common::demos::Demos as _;
use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::nodes;
use crate::common::wait::WAIT_MAX;
use crate::support::load;

fn chronon(arguments: &[&str]) -> (Output, Value) {
    let output = Command::new(CHRONON).args(["-o", "json"]).args(arguments).output().unwrap();
    let report = serde_json::from_slice(&output.stdout).unwrap_or(Value::Null);
    (output, report)
}

/// Starts three nodes that use small archive chunks.
fn archiving_cluster(folder: &Folder) -> LocalCluster {
    let mut cluster = nodes(folder, 3);
    for index in 0..3 {
        let path = cluster.data_dir(index);
        let node = (index + 1).to_string();
        let words = [
            "format",
            "--data-dir",
            path.to_str().unwrap(),
            "--cluster",
            CLUSTER,
            "--node",
            &node,
            "--voters",
            "1,2,3",
            "--archive",
            "16384:1000",
        ];
        let (output, _) = chronon(&words);
        assert!(output.status.success(), "{output:?}");
    }
    cluster.start_all().unwrap();
    cluster.wait_ready(WAIT_MAX).unwrap();
    cluster
}

/// Writes `count` register commands, each in its own log entry.
fn write(addresses: Vec<SocketAddr>, count: u64) {
    let mut client = load::client(addresses);
    for number in 0..count {
        let key = Blob::from(format!("key-{}", number % 7).into_bytes());
        let value = Blob::from(vec![b'v'; 200]);
        client.register(load::REGISTERS, &RegisterCommand::Write { key, value }).unwrap();
    }
}

/// Looks up a log entry on one node, retrying until it succeeds.
fn entry(address: SocketAddr, at: &[&str]) -> Value {
    let address = address.to_string();
    let start = Instant::now();
    loop {
        let group = load::REGISTERS.get().to_string();
        let mut words = vec!["log", "entry", "--nodes", &address, "--consensus-group", &group];
        words.extend(at);
        let (output, report) = chronon(&words);
        if output.status.success() {
            return report;
        }
        assert!(start.elapsed() < WAIT_MAX, "{output:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn chunks(data_dir: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> =
        fs::read_dir(data_dir.join("archive")).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    files
}

fn assert_sound(data_dir: &Path) {
    let (output, report) = chronon(&["log", "verify", data_dir.to_str().unwrap()]);
    assert!(output.status.success() && report["sound"] == true, "{report}");
}

fn fourth_chunk(data_dir: &Path) -> Value {
    let (_, dumped) = chronon(&["log", "dump", data_dir.to_str().unwrap()]);
    dumped["chunks"].as_array().unwrap().iter().find(|chunk| chunk["chunk"] == 4).unwrap().clone()
}

#[test]
fn archived_entries_are_found_on_every_node_and_repaired_when_corrupt() {
    let folder = Folder::new("archive");
    let mut cluster = archiving_cluster(&folder);
    let addresses = cluster.addresses();
    write(addresses.clone(), 600);
    for op in ["2", "57", "333"] {
        let found = entry(addresses[0], &["--op", op]);
        assert_eq!(found["op"].to_string(), op);
        let time = found["time"].to_string();
        for address in &addresses {
            assert_eq!(entry(*address, &["--op", op]), found, "node {address}");
            assert_eq!(entry(*address, &["--time", &time]), found, "node {address}");
        }
    }

    cluster.kill(2);
    let path = cluster.data_dir(2);
    assert_sound(&path);
    let files = chunks(&path);
    assert!(files.len() > 8, "{} chunks", files.len());

    let chunk = fourth_chunk(&path);
    let mut bytes = fs::read(&files[3]).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&files[3], bytes).unwrap();
    let output = Command::new(CHRONON).args(["log", "verify"]).arg(&path).output().unwrap();
    let words = String::from_utf8(output.stdout).unwrap();
    assert!(!output.status.success() && words.contains("chunk 4 of the archive of group 1"), "{words}");

    cluster.start(2).unwrap();
    cluster.wait_ready(WAIT_MAX).unwrap();
    // A lookup detects the corruption, and succeeds once the chunk has been repaired.
    for op in chunk["first"].as_u64().unwrap()..=chunk["last"].as_u64().unwrap() {
        let op = op.to_string();
        assert_eq!(entry(addresses[2], &["--op", &op]), entry(addresses[0], &["--op", &op]));
    }
    // A chunk's file is local to its node, so only its contents can be compared.
    for index in [2, 0] {
        cluster.kill(index);
        assert_sound(&cluster.data_dir(index));
        assert_eq!(fourth_chunk(&cluster.data_dir(index)), chunk);
    }
}

//! The flight recorder: `serve --record` and `chronon-sim replay --recording`.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use chronon::client::Connector;
use chronon_lab::local_cluster::LocalCluster;
use serde_json::{Value, json};

use super::smoke::run_simulator;
use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::{nodes, started};
use crate::common::wait::{WAIT_MAX, wait_until};

const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn three_nodes_with_a_kill_replay_to_the_same_hashes() {
    let folder = Folder::new("recording");
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let shared = path("shared");
    let own = path("own");
    let page = path("page.html");
    let mut cluster = nodes(&folder, 3).for_events();
    for (index, directory) in [&shared, &shared, &own].into_iter().enumerate() {
        cluster.add_serve_flags(index, ["--record", directory]);
    }
    let mut cluster = started(cluster);
    chronon(&cluster, 0, "topic create t");
    chronon(&cluster, 0, "publish t before");
    cluster.kill(0);
    cluster.start(0).unwrap();
    cluster.wait_ready(WAIT_MAX).unwrap();
    chronon(&cluster, 1, "publish t after");
    let consumed = chronon(&cluster, 0, "subscribe t --group g --count 2");
    assert!(consumed.contains("before") && consumed.contains("after"), "{consumed}");
    let mut live = Value::Null;
    wait_until("the replicas converge", || {
        // The state must last long enough to reach the recordings.
        std::thread::sleep(Duration::from_millis(200));
        let [one, two, three] = [0, 1, 2].map(|index| replicas(&cluster, index));
        std::mem::replace(&mut live, one.clone()) == one && one == two && two == three
    });
    drop(cluster);

    let (status, report) = replay(&["--recording", &shared, "--recording", &own, "--html", &page]);
    assert_eq!(status, 0, "{report:#}");
    let files = report["files"].as_array().unwrap();
    let names = files.iter().map(|file| format!("{} {} {}", file["machine"], file["node"], file["start"]));
    assert_eq!(names.collect::<BTreeSet<_>>().len(), 8, "{report:#}");
    for file in files {
        assert!(file["matched"].as_u64().unwrap() > 0 && file["end"] == "cut", "{file:#}");
        assert_eq!(fs::metadata(file["file"].as_str().unwrap()).unwrap().permissions().mode() & 0o777, 0o600);
        if file["machine"] == "node" && (file["node"] != 1 || file["start"] == 2) {
            assert_eq!(file["groups"], live, "{}", file["file"]);
        }
    }
    let page = fs::read_to_string(page).unwrap();
    assert!(page.contains("broker 3") && page.contains("the recording of node 1 breaks off"));
    assert_damage_is_found(&Path::new(&shared).join("node-1-start-1.node.rec"), &own, &path("copy.rec"));
}

/// Replays damaged copies of a node's file. `others` has the recording of node 3.
fn assert_damage_is_found(file: &Path, others: &str, copy: &str) {
    let bytes = fs::read(file).unwrap();
    let replay_of = |bytes: &[u8]| {
        fs::write(copy, bytes).unwrap();
        replay(&["--recording", copy])
    };
    let (status, report) = replay_of(&bytes[..bytes.len() - 1]);
    assert!(status == 0 && report["files"][0]["end_text"].as_str().unwrap().contains("torn"), "{report:#}");

    let mut flipped = bytes.clone();
    flipped[bytes.len() / 2] ^= 1;
    let (status, report) = replay_of(&flipped);
    assert!(
        status == 2 && report["files"][0]["end_text"].as_str().unwrap().contains("corrupt"),
        "{report:#}"
    );

    // The second frame begins with the node's configuration and entropy. With that of another file, all
    // checksums are valid, but node 3 gets the inputs of node 1.
    let other = fs::read(Path::new(others).join("node-3-start-1.node.rec")).unwrap();
    let [(from, until), (other_from, other_until)] = [&bytes, &other].map(|bytes| second_frame(bytes));
    let (status, report) =
        replay_of(&[&bytes[..from], &other[other_from..other_until], &bytes[until..]].concat());
    assert!(status == 13 && report["failure"]["kind"] == "diverged", "{report:#}");
    assert_eq!(report["failure"]["step"], report["files"][0]["matched"].as_u64().unwrap() + 1);
}

/// Returns the start and the end of the frame after a file's header.
fn second_frame(bytes: &[u8]) -> (usize, usize) {
    let end = |at: usize| at + 16 + u32::from_le_bytes(*bytes[at..].first_chunk().unwrap()) as usize;
    (end(12), end(end(12)))
}

#[test]
fn other_files_and_the_options_of_simulated_runs_are_refused() {
    let folder = Folder::new("recording-refused");
    let directory = folder.path().to_str().unwrap();
    let assert_refused = |more: &[&str], expected: &str| {
        let (status, _, error) = run_simulator(&[&["replay", "--recording", directory], more].concat());
        assert!(status == 2 && error.contains(expected), "{more:?}: {error}");
    };
    assert_refused(&[], "it has no *.rec files");
    fs::write(folder.path().join("other.rec"), "something else").unwrap();
    assert_refused(&[], "other.rec: it is not a Chronon recording");
    for option in
        "7 --seed=1 --consensus=raft --fork-at=1 --branch=1 --forks=1 --save=a --check-determinism".split(' ')
    {
        assert_refused(&[option], "cannot be used with");
    }
}

fn replay(options: &[&str]) -> (i32, Value) {
    let (status, output, error) = run_simulator(&[&["replay", "--json"], options].concat());
    (status, serde_json::from_str(&output).unwrap_or_else(|_| panic!("{output}{error}")))
}

fn chronon(cluster: &LocalCluster, index: usize, words: &str) -> String {
    let server = cluster.grpc_address(index).to_string();
    let output = Command::new(CHRONON).args(words.split(' ')).args(["--server", &server]).output().unwrap();
    assert!(output.status.success(), "{words}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the applied op and the digest of each of a node's groups.
fn replicas(cluster: &LocalCluster, index: usize) -> Value {
    let groups = Connector::default().status(cluster.addresses()[index], TIMEOUT).unwrap().groups.into_iter();
    groups
        .map(|group| json!({ "group": group.group, "applied": group.applied, "digest": group.digest }))
        .collect()
}

//! An application that panics on an event halts its group on every node, also across restarts.
//!
//! The group resumes once an operator skips the event, from a snapshot that some node still has.
//! Other groups are not affected.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronon::client::{self, Client, ClientConfig};
use chronon_core::codec;
use chronon_core::kernel::{ApplyContext, ChrApplication, Chunk, Cursor, Event, QueryContext, Schema};
use chronon_core::node::Freshness;
use chronon_core::types::{Blob, GroupId, GroupInit};
use chronon_lab::local_cluster::LocalCluster;
use serde_json::{Value, json};

use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::{ANY_PORTS, nodes_of, started, write_script};
use crate::common::wait::WAIT_MAX;
use crate::support::{assert_logged, flip_snapshots};

/// An application that adds `1000 / b` to a sum, where `b` is a command's first byte. It panics on
/// zero.
#[derive(Clone)]
struct Divides;

impl ChrApplication for Divides {
    const SCHEMA: Schema = Schema(1);
    type State = u64;
    type QueryRequest = u8;
    type QueryResponse = u64;
    type Error = u8;

    fn genesis(&self, _group: &GroupInit) -> u64 {
        0
    }

    fn apply(&self, sum: &mut u64, event: Event<'_>, _ctx: &mut ApplyContext<'_>) -> Result<Bytes, u8> {
        let Event::Command(body) = event else { return Err(0) };
        *sum += 1000 / u64::from(body[0]);
        Ok(Bytes::new())
    }

    fn query(&self, sum: &u64, _request: u8, _ctx: &mut QueryContext) -> u64 {
        *sum
    }

    fn snapshot(&self, sum: &u64, _from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        out.extend(codec::encode(sum));
        None
    }

    fn restore(&self, sum: &mut u64, _from: Schema, chunk: &[u8]) -> Result<(), u8> {
        *sum = codec::decode(chunk).map_err(|_| 0)?;
        Ok(())
    }
}

const GROUPS: &[(u32, &str)] = &[(0, "divides"), (1, "divides")];

/// The environment variable that passes command-line arguments to a node process.
const ARGUMENTS_VARIABLE: &str = "CHRONON_TEST_SERVES";

#[test]
#[ignore = "a node of the test below, in a process of its own"]
fn a_node() {
    let arguments = std::env::var(ARGUMENTS_VARIABLE).expect("the test below says what to serve with");
    let mut arguments = arguments.lines().map(Into::into);
    if arguments.next() == Some("format".into()) {
        chronon::cli::format_own("divides", arguments, GROUPS).expect("a directory is formatted");
    } else {
        chronon::cli::serve_own("divides", arguments, Divides, GROUPS)
            .expect("a node serves until it is killed");
    }
}

/// Writes a script that serves the application by running `a_node` of this test binary.
fn program(folder: &Folder) -> PathBuf {
    let tests = std::env::current_exe().unwrap();
    let script = format!(
        "{ARGUMENTS_VARIABLE}=$(printf '%s\\n' \"$@\") exec '{}' --ignored --exact cluster::halted_group::a_node --nocapture",
        tests.display()
    );
    write_script(folder.path().join("divides"), &script)
}

const GROUP: GroupId = GroupId::new(0);
const ANOTHER: GroupId = GroupId::new(1);

fn divide(cluster: &LocalCluster, group: GroupId, by: u8, timeout_s: u64) -> Result<(), String> {
    let request_timeout = Duration::from_secs(timeout_s);
    let config = ClientConfig { request_timeout, ..ClientConfig::new(cluster.addresses()) };
    let answer = Client::new(config).ask(group, Blob::from(vec![by]));
    answer.map(|_| ()).map_err(|error| error.to_string())
}

/// Queries one node for the sum of a group.
fn sum(cluster: &LocalCluster, index: usize, group: GroupId) -> Result<u64, String> {
    let config = ClientConfig::new(vec![cluster.addresses()[index]]);
    let answer = client::query(&config, group, &0_u8, Freshness::Linearizable);
    answer.map(|(_, sum)| sum).map_err(|error| error.to_string())
}

fn chronon(cluster: &LocalCluster, words: &[&str]) -> Output {
    let nodes: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
    let nodes = nodes.join(",");
    Command::new(CHRONON).args(["-o", "json"]).args(words).args(["--nodes", &nodes]).output().unwrap()
}

/// Returns the status of each node, including nodes that do not answer yet. The exit status is
/// ignored, because the command fails while no node answers.
fn status(cluster: &LocalCluster) -> Vec<Value> {
    serde_json::from_slice(&chronon(cluster, &["status"]).stdout).unwrap()
}

fn skip(cluster: &LocalCluster, (op, event): (u64, u64)) -> Output {
    let op = op.to_string();
    let event = event.to_string();
    chronon(cluster, &["group", "skip", "--consensus-group", "0", "--op", &op, "--event", &event])
}

/// Waits until all nodes report the group as halted at the same event. Returns its op and index.
fn wait_for_halt(cluster: &LocalCluster) -> (u64, u64) {
    let start = Instant::now();
    loop {
        let halt = |node: &Value| {
            let halted = &node["groups"][0]["halted"];
            assert!(node["groups"][1]["halted"].is_null(), "{node}");
            Some((halted["op"].as_u64()?, halted["index"].as_u64()?, halted["what"].as_str()?.to_owned()))
        };
        let halts: Vec<_> = status(cluster).iter().map(halt).collect();
        if let [Some((op, index, what)), second, third] = &halts[..]
            && *second == halts[0]
            && *third == halts[0]
        {
            assert!(what.contains("divide by zero"), "{what}");
            return (*op, *index);
        }
        assert!(start.elapsed() < WAIT_MAX, "{halts:?}");
        thread::sleep(Duration::from_millis(100));
    }
}

fn running(folder: &Folder) -> LocalCluster {
    started(nodes_of(&program(folder), folder.path(), 3).with_own_groups())
}

/// Sends large commands that each add 1000, until every node has a snapshot of the group. Returns
/// the sum.
fn add_until_saved(cluster: &LocalCluster) -> u64 {
    const WRITERS: u64 = 8;
    const COMMANDS: u64 = 32;
    let add = || {
        let mut client = Client::new(ClientConfig::new(cluster.addresses()));
        for _ in 0..COMMANDS {
            client.ask(GROUP, Blob::from(vec![1; 60 << 10])).unwrap();
        }
    };
    let mut sum = 0;
    while !status(cluster).iter().all(|node| node["groups"][0]["saved"].as_u64() > Some(0)) {
        thread::scope(|scope| {
            for _ in 0..WRITERS {
                scope.spawn(add);
            }
        });
        sum += WRITERS * COMMANDS * 1000;
    }
    sum
}

#[test]
fn a_program_serves_no_groups_of_another_application() {
    let folder = Folder::new("kinds");
    let own = program(&folder);
    let refused = |formats: &Path, serves: &Path, of: &str| {
        let folder = folder.path().join(of);
        let cluster = nodes_of(formats, &folder, 1).with_own_groups();
        cluster.format_all().unwrap();
        let path = folder.join("node-1");
        let given = ["serve", "--cluster", "c1", "--node", "1", "--data-dir", path.to_str().unwrap()];
        let output = Command::new(serves)
            .args(given)
            .args(ANY_PORTS)
            .arg("--peers-listen=127.0.0.1:0")
            .output()
            .unwrap();
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    let words = refused(&own, Path::new(CHRONON), "own");
    assert!(words.contains("group 0 is of kind divides, and this program knows bank, catalog,"), "{words}");
    let words = refused(Path::new(CHRONON), &own, "builtin");
    assert!(words.contains("group 0 is of kind bank, and this program knows divides"), "{words}");
}

#[test]
fn a_group_stands_still_over_a_panic_until_its_event_is_skipped() {
    let folder = Folder::new("standstill");
    let mut cluster = running(&folder);
    divide(&cluster, GROUP, 10, 30).unwrap();

    // A node that is printing the panic's backtrace may not answer the first call in time.
    divide(&cluster, GROUP, 0, 3).unwrap_err();
    let (op, event) = wait_for_halt(&cluster);
    let refused = divide(&cluster, GROUP, 1, 3).unwrap_err();
    assert!(refused.contains("is halted"), "{refused}");
    assert!(refused.contains(&format!("op {op}, event {event}")), "{refused}");
    divide(&cluster, ANOTHER, 2, 30).unwrap();

    // Restart one node, then all of them. The group halts at the same event each time.
    cluster.kill(0);
    cluster.start(0).unwrap();
    assert_eq!(wait_for_halt(&cluster), (op, event));
    (0..3).for_each(|index| cluster.kill(index));
    cluster.start_all().unwrap();
    assert_eq!(wait_for_halt(&cluster), (op, event));
    let refused = divide(&cluster, GROUP, 5, 3).unwrap_err();
    assert!(refused.contains("is halted"), "{refused}");

    let skipped = skip(&cluster, (op, event));
    assert!(skipped.status.success(), "{skipped:?}");
    divide(&cluster, GROUP, 5, 30).unwrap();
    cluster.kill(1);
    cluster.start(1).unwrap();
    cluster.wait_ready(WAIT_MAX).unwrap();
    for index in 0..3 {
        assert_eq!((sum(&cluster, index, GROUP), sum(&cluster, index, ANOTHER)), (Ok(300), Ok(500)));
    }
}

#[test]
fn a_halted_group_reports_its_lost_snapshot_and_resumes_from_a_peer() {
    let folder = Folder::new("standstill-rot");
    let mut cluster = running(&folder);
    let before = add_until_saved(&cluster);
    divide(&cluster, GROUP, 0, 3).unwrap_err();
    let place = wait_for_halt(&cluster);

    for index in 0..3 {
        assert!(flip_snapshots(&cluster.data_dir(index)) > 0);
    }
    let skipped = skip(&cluster, place);
    for index in 0..3 {
        assert_logged(&cluster, index, "the group's local snapshot is lost; fetching one from a peer");
    }
    for node in status(&cluster) {
        let waiting = json!([{ "group": 0, "at_least": node["groups"][0]["saved"] }]);
        assert_eq!(node["waiting"], waiting, "{node}: {skipped:?}");
    }
    assert_eq!(wait_for_halt(&cluster), place, "nobody has a state to go on from");

    cluster.kill(0);
    flip_snapshots(&cluster.data_dir(0));
    cluster.start(0).unwrap();
    for index in 1..3 {
        assert_logged(&cluster, index, "the group has a snapshot again");
    }
    divide(&cluster, GROUP, 5, 30).unwrap();
    for index in 0..3 {
        assert_eq!(sum(&cluster, index, GROUP), Ok(before + 200));
    }
}

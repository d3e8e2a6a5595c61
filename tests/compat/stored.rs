//! Checks that the data directories and backups of a release open intact, and that the cluster
//! keeps working.

use std::collections::BTreeMap;
use std::fs;

use chronon::cli::local_cluster::LocalCluster;
use serde_json::{Value, json};

use crate::common::launch::{nodes_of, start_nodes, started};
use crate::common::wait::wait_until;
use crate::contents::{self, PARTS, Source};
use crate::programs::{Client, Programs, Release, ReleaseTest, assert_has, text};

/// A fixture of data directories.
struct Directories {
    name: &'static str,
    nodes: u16,
    format: u32,
    check_groups: fn(&Client),
}

const ONE_NODE: Directories = Directories {
    name: "one-node",
    nodes: 1,
    format: 14,
    check_groups: |client| check_voters(client, "vsr"),
};
const THREE_NODES: Directories = Directories { name: "three-nodes", nodes: 3, ..ONE_NODE };
const RAFT: Directories =
    Directories { name: "raft", nodes: 3, format: 15, check_groups: |client| check_voters(client, "raft") };
const PLACEMENT: Directories =
    Directories { name: "placement", nodes: 3, format: 16, check_groups: use_placement };

pub fn tests(release: Release) -> Vec<ReleaseTest> {
    let shared: &[ReleaseTest] = &[
        ("the_directory_of_a_killed_node_opens", |release| open_directories(release, &ONE_NODE)),
        ("a_backup_is_restored", |release| restore_backup(release, "backup", "")),
    ];
    let further: &[ReleaseTest] = match release {
        Release::V0_1 => {
            &[("the_directories_of_three_nodes_open", |release| open_directories(release, &THREE_NODES))]
        }
        Release::V0_2 => &[
            ("the_directories_of_raft_nodes_open", |release| open_directories(release, &RAFT)),
            ("the_directories_with_placement_open", |release| open_directories(release, &PLACEMENT)),
            ("an_encrypted_backup_is_restored", |release| {
                restore_backup(release, "encrypted", "--key-file=key")
            }),
        ],
    };
    [shared, further].concat()
}

fn open_directories(release: Release, fixture: &Directories) {
    let programs = Programs::current();
    let folder = release.unpack(fixture.name, "open");
    // The format follows the manifest's eight magic bytes.
    let manifest = fs::read(folder.path().join("node-1/manifest")).unwrap();
    assert_eq!(manifest[8..12], fixture.format.to_le_bytes());
    let verified = programs.run("chronon log verify node-1", &folder);
    assert!(verified.status.success(), "{verified:?}");
    let mut cluster = nodes_of(&programs.chronon, folder.path(), fixture.nodes);
    start_nodes(&mut cluster);
    let mut client = Client::new(&programs, &folder, &cluster);
    if release >= Release::V0_2 {
        let tokens: Value =
            serde_json::from_slice(&fs::read(folder.path().join("tokens.json")).unwrap()).unwrap();
        client = client.with_token(text(&tokens["admin"]["token"]));
        contents::access::check(&client, &tokens);
    }
    for replica in replicas(&client) {
        assert!(replica["saved"].as_u64().unwrap() > 0, "no snapshot was loaded: {replica}");
    }
    (fixture.check_groups)(&client);
    contents::check_applications(&client);
    check_topics_across_a_crash(&client, &mut cluster, release, Source::Directory);
    contents::check_applications(&client);
    contents::use_applications(&client);
}

/// Checks that every node votes in every group. Clusters of three began with a fourth voter.
fn check_voters(client: &Client, protocol: &str) {
    let reports = client.rows("status");
    let voters: Vec<Value> = (1..=reports.len()).map(|node| json!({ "node": node, "votes": true })).collect();
    let groups = vec![json!({ "protocol": protocol, "members": voters }); 7];
    for report in reports {
        assert_has(&report["groups"], &json!(groups));
    }
}

/// Checks the placement and the topic with a dedicated group. Deletes that topic, which retires its group.
fn use_placement(client: &Client) {
    let nodes = ["a", "b", "c"].map(|zone| json!({ "zone": zone, "state": "active" }));
    let plan = json!({
        "replicas": 2, "replicas_per_node": 6, "replace_after_ms": 7_200_000, "move_bytes_per_s": 32 << 20,
        "nodes": nodes,
    });
    assert_has(&client.ask("cluster plan"), &plan);
    assert_has(
        &client.ask("topic layout ledger"),
        &json!({ "dedicated": "raft", "partitions": [{ "group": 102 }] }),
    );
    assert_eq!(client.ask("schedule show ledger entry")["payload"], "payload of entry");
    client.ask("topic delete ledger --confirm=ledger");
}

fn restore_backup(release: Release, file: &str, flags: &str) {
    let programs = Programs::current();
    let folder = release.unpack("backup", file);
    let mut cluster = started(nodes_of(&programs.chronon, folder.path(), 1).with_own_groups());
    let client = Client::new(&programs, &folder, &cluster);
    assert_eq!(
        client.ask(&format!("cluster restore {file} {flags}"))["topics"],
        contents::topics(release).len()
    );
    check_topics_across_a_crash(&client, &mut cluster, release, Source::Backup);
}

/// Checks the topics before and after a crash, with writes of this build on top of the old data.
fn check_topics_across_a_crash(
    client: &Client,
    cluster: &mut LocalCluster,
    release: Release,
    source: Source,
) {
    contents::check_topics(client, release, source);
    client.ask("topic create fresh");
    client.ask("publish fresh news --id=new --in=1s");
    for index in 0..cluster.size() {
        cluster.kill(index);
    }
    start_nodes(cluster);
    assert_has(
        &json!(contents::claim(client, "fresh reader", 1)),
        &json!([{ "id": "new", "payload": "news" }]),
    );
    client.ask("topic delete fresh --confirm=fresh");
    contents::check_topics(client, release, source);
    for part in PARTS {
        contents::use_topics(client, release, part, source);
    }
    wait_until("the replicas have the same digests", || {
        let mut digests = BTreeMap::new();
        replicas(client).iter().all(|replica| {
            *digests.entry(replica["group"].as_u64()).or_insert(replica["digest"].clone())
                == replica["digest"]
        })
    });
}

/// Returns the status of each group on each node.
fn replicas(client: &Client) -> Vec<Value> {
    client.rows("status").iter().flat_map(|report| report["groups"].as_array().unwrap().clone()).collect()
}

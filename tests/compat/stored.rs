//! Checks that the data directories and backups of a release open intact, and that the cluster
//! keeps working.

use std::collections::BTreeMap;
use std::fs;

use chronon_lab::local_cluster::LocalCluster;
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use crate::common::folder::Folder;
use crate::common::launch::{nodes_of, start_nodes, started};
use crate::common::wait::wait_until;
use crate::contents::{self, PARTS, Source};
use crate::programs::{Client, Programs, Release, ReleaseTest, assert_has, json_lines, text};
use crate::{mixes, runs};

/// A fixture of data directories.
struct Directories {
    name: &'static str,
    nodes: u16,
    format: u32,
    /// The release whose state it holds, if that is an earlier one.
    filled_by: Option<Release>,
    check_groups: fn(&Client),
}

const ONE_NODE: Directories = Directories {
    name: "one-node",
    nodes: 1,
    format: 14,
    filled_by: None,
    check_groups: |client| check_voters(client, "vsr"),
};
const THREE_NODES: Directories = Directories { name: "three-nodes", nodes: 3, ..ONE_NODE };
const RAFT: Directories = Directories {
    name: "raft",
    nodes: 3,
    format: 15,
    check_groups: |client| check_voters(client, "raft"),
    ..ONE_NODE
};
const PLACEMENT: Directories =
    Directories { name: "placement", nodes: 3, format: 16, check_groups: use_placement, ..ONE_NODE };
/// The nodes 1 and 2 of [`RAFT`] were upgraded without the third, and killed during the edit of a schedule.
const SCHEMA_2: Directories = Directories {
    name: "schema-2",
    filled_by: Some(Release::V0_2),
    check_groups: use_edited_schedule,
    ..RAFT
};

pub fn tests(release: Release) -> Vec<ReleaseTest> {
    match release {
        Release::V0_1 => vec![
            (KILLED_NODE, |release| open_directories(release, &ONE_NODE)),
            ("the_directories_of_three_nodes_open", |release| open_directories(release, &THREE_NODES)),
            (BACKUP, |release| restore_backup(release, "backup", "", Source::Backup1)),
        ],
        Release::V0_2 => vec![
            (KILLED_NODE, |release| open_directories(release, &ONE_NODE)),
            ("the_directories_of_raft_nodes_open", |release| open_directories(release, &RAFT)),
            (PLACED_NODES, |release| open_directories(release, &PLACEMENT)),
            (BACKUP, |release| restore_backup(release, "backup", "", Source::Backup1)),
            (ENCRYPTED, |release| restore_backup(release, "encrypted", "--key-file=key", Source::Backup1)),
        ],
        Release::V0_3 => vec![
            (KILLED_NODE, |release| open_directories(release, &Directories { format: 17, ..ONE_NODE })),
            (PLACED_NODES, |release| open_directories(release, &Directories { format: 17, ..PLACEMENT })),
            ("a_cluster_that_is_stuck_at_schema_2_opens", |release| open_directories(release, &SCHEMA_2)),
            ("an_unfinished_edit_loses_no_occurrence", finish_edit),
            ("a_directory_with_runs_opens", runs::open),
            (BACKUP, |release| restore_backup(release, "backup", "", Source::Backup2)),
            (ENCRYPTED, |release| restore_backup(release, "encrypted", "--key-file=key", Source::Backup2)),
            ("a_backup_of_format_1_is_restored", |release| {
                restore_backup(release, "format-1", "", Source::Backup1)
            }),
            ("saved_contexts_are_read", read_contexts),
            ("the_logs_of_the_mixes_get_the_same_replies", mixes::replay_all),
        ],
    }
}

const KILLED_NODE: &str = "the_directory_of_a_killed_node_opens";
const PLACED_NODES: &str = "the_directories_with_placement_open";
const BACKUP: &str = "a_backup_is_restored";
const ENCRYPTED: &str = "an_encrypted_backup_is_restored";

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
        client = as_administrator(&client, &folder);
    }
    if release >= Release::V0_3 {
        client.accept_clocks();
    }
    if release >= Release::V0_2 {
        contents::access::check(&client, &tokens(&folder));
    }
    for replica in replicas(&client) {
        assert!(replica["saved"].as_u64().unwrap() > 0, "no snapshot was loaded: {replica}");
    }
    (fixture.check_groups)(&client);
    contents::check_applications(&client);
    check_topics_across_a_crash(
        &client,
        &mut cluster,
        fixture.filled_by.unwrap_or(release),
        Source::Directory,
    );
    contents::check_applications(&client);
    contents::use_applications(&client);
}

fn tokens(folder: &Folder) -> Value {
    serde_json::from_slice(&fs::read(folder.path().join("tokens.json")).unwrap()).unwrap()
}

fn as_administrator<'a>(client: &Client<'a>, folder: &Folder) -> Client<'a> {
    client.with_token(text(&tokens(folder)["admin"]["token"]))
}

fn finish_edit(release: Release) {
    let programs = Programs::current();
    let folder = release.unpack(SCHEMA_2.name, "edit");
    let mut cluster = nodes_of(&programs.chronon, folder.path(), SCHEMA_2.nodes);
    start_nodes(&mut cluster);
    let client = as_administrator(&Client::new(&programs, &folder, &cluster), &folder);
    client.accept_clocks();
    use_edited_schedule(&client);
}

/// The edit has committed, and dropped some occurrences that only its stored intent names. Deletes the topic.
fn use_edited_schedule(client: &Client) {
    let mut instants: Vec<Timestamp> = Vec::new();
    wait_until("the schedule has fired 600 times", || {
        let events = client.lines("replay ticks");
        let labels = events.iter().filter_map(|event| event["id"].as_str()?.strip_prefix("tick@"));
        instants = labels.map(|label| label.parse().unwrap()).collect();
        instants.len() >= 600
    });
    instants.sort();
    let stated = (0..600).map(|index| instants[0] + SignedDuration::from_millis(100 * index));
    assert_eq!(instants, Vec::from_iter(stated));
    client.ask("topic delete ticks --confirm=ticks");
}

fn read_contexts(release: Release) {
    let folder = release.unpack("backup", "contexts");
    fs::rename(folder.path().join("saved-contexts.toml"), folder.path().join("contexts.toml")).unwrap();
    let listed = json_lines(&Programs::current().run("chronon -o json context list", &folder));
    let shop =
        json!({ "name": "shop", "server": ["127.0.0.1:1"], "nodes": ["127.0.0.1:2"], "has_token": true });
    assert_has(&json!(listed), &json!([[shop]]));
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

fn restore_backup(release: Release, file: &str, flags: &str, source: Source) {
    let programs = Programs::current();
    let folder = release.unpack("backup", file);
    let mut cluster = started(nodes_of(&programs.chronon, folder.path(), 1).with_own_groups());
    let mut client = Client::new(&programs, &folder, &cluster);
    let restored = client.output(&format!("cluster restore {file} {flags}"));
    // The backup says that its format has left out the options of jobs.
    let is_incomplete = source == Source::Backup1 && release >= Release::V0_3;
    assert_eq!(restored.status.code(), Some(if is_incomplete { 5 } else { 0 }), "{restored:?}");
    assert_eq!(json_lines(&restored).pop().unwrap()["topics"], contents::topics(release).len());
    if source == Source::Backup2 {
        client = as_administrator(&client, &folder);
        contents::access::check(&client, &tokens(&folder));
    }
    check_topics_across_a_crash(&client, &mut cluster, release, source);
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

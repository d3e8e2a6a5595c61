//! Checks that the data directories and backups of a release open intact, and that the cluster
//! keeps working.

use chronon::cli::local_cluster::LocalCluster;
use serde_json::{Value, json};

use crate::contents::{self, PARTS, Source};
use crate::folder::Folder;
use crate::programs::{Client, Programs, Release, ReleaseTest, assert_has, start, wait_until};

pub const TESTS: [ReleaseTest; 3] = [
    ("the_directory_of_a_killed_node_opens", |release| open_directories(release, "one-node", 1)),
    ("the_directories_of_three_nodes_open", |release| open_directories(release, "three-nodes", 3)),
    ("a_backup_is_restored", restore_backup),
];

fn open_directories(release: &Release, fixture: &str, size: u16) {
    let (programs, folder) = (Programs::current(), Folder::new(&format!("compat-{fixture}")));
    release.unpack(fixture, &folder);
    let verified = programs.run("chronon log verify node-1", &folder);
    assert!(verified.status.success(), "{verified:?}");
    let mut cluster = LocalCluster::at(&programs.chronon, folder.path(), size).unwrap();
    start(&mut cluster);
    let client = Client::new(&programs, &folder, &cluster);

    // The three-node cluster was bootstrapped with a fourth voter, which was later removed.
    let voters: Vec<Value> = (1..=size).map(|node| json!({ "node": node, "votes": true })).collect();
    for report in client.rows("status") {
        let groups = report["groups"].as_array().unwrap();
        assert_eq!(groups.len(), 7);
        for group in groups {
            assert_has(&group["members"], &json!(voters));
            assert!(group["saved"].as_u64().unwrap() > 0, "no snapshot was loaded: {group}");
        }
    }
    contents::check_applications(&client);
    check_topics_across_a_crash(&client, &mut cluster, Source::Directory);
    contents::check_applications(&client);
    contents::use_applications(&client);
}

fn restore_backup(release: &Release) {
    let (programs, folder) = (Programs::current(), Folder::new("compat-backup"));
    release.unpack("backup", &folder);
    let mut cluster = LocalCluster::at(&programs.chronon, folder.path(), 1).unwrap().with_own_groups();
    cluster.format_all().unwrap();
    start(&mut cluster);
    let client = Client::new(&programs, &folder, &cluster);
    assert_has(&client.ask("cluster restore backup"), &json!({ "topics": 14 }));
    check_topics_across_a_crash(&client, &mut cluster, Source::Backup);
}

/// Checks the topics before and after a crash, with writes of this build on top of the old data.
fn check_topics_across_a_crash(client: &Client, cluster: &mut LocalCluster, source: Source) {
    contents::check_topics(client, source);
    client.ask("topic create fresh");
    client.ask("publish fresh news --id=new --in=1s");
    for index in 0..cluster.size() {
        cluster.kill(index);
    }
    start(cluster);
    assert_has(
        &json!(contents::claim(client, "fresh reader", 1)),
        &json!([{ "id": "new", "payload": "news" }]),
    );
    client.ask("topic delete fresh --confirm=fresh");
    contents::check_topics(client, source);
    for part in PARTS {
        contents::use_topics(client, part, source);
    }
    wait_until("the replicas have the same digests", || {
        let digests = |report: &Value| -> Vec<Value> {
            report["groups"].as_array().unwrap().iter().map(|group| group["digest"].clone()).collect()
        };
        let all: Vec<_> = client.rows("status").iter().map(digests).collect();
        all.iter().all(|digests| *digests == all[0])
    });
}

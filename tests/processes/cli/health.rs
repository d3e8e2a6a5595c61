//! Tests of the health verdict on a real cluster, and of `format --config`.

use std::process::Command;

use serde_json::Value;

use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::cluster_of_three;
use crate::common::wait::wait_until;

/// Runs a command, and returns its exit status, standard output and standard error.
fn chronon(line: &str) -> (i32, String, String) {
    let output = Command::new(CHRONON).args(line.split(' ')).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// Waits until `health`, `status` and `cluster status` begin with `verdict` and have these
/// statuses.
fn wait_for_verdict(nodes: &str, verdict: &str, health_status: i32, other_status: i32) {
    for (command, expected) in
        [("health", health_status), ("status", other_status), ("cluster status", other_status)]
    {
        wait_until(&format!("`{command}` says {verdict}"), || {
            let (status, stdout, _) = chronon(&format!("{command} --nodes {nodes}"));
            eprintln!("{command}: {status}\n{stdout}");
            (status, stdout.lines().next()) == (expected, Some(verdict))
        });
    }
}

#[test]
fn the_verdict_names_dead_nodes_from_one_address() {
    let folder = Folder::new("health");
    let mut cluster = cluster_of_three(&folder);
    let [first, second, third] = [0, 1, 2].map(|index| cluster.addresses()[index].to_string());
    let json = |command: &str| -> Value {
        serde_json::from_str(&chronon(&format!("{command} --json --nodes {first}")).1).unwrap()
    };
    wait_for_verdict(&first, "healthy: 3 of 3 nodes up, all 3 groups have a primary", 0, 0);
    assert_eq!(json("status").as_array().unwrap().len(), 1, "only the given node is listed");
    wait_until("the kinds are known", || {
        let status = json("status");
        [0, 1, 2].map(|group| &status[0]["groups"][group]["kind"]) == ["bank", "register", "post"]
    });

    cluster.kill(2);
    let third_is_down = format!("node 3 ({third}) is down");
    wait_for_verdict(&first, &format!("degraded: 2 of 3 nodes up; {third_is_down}"), 3, 0);
    assert_eq!(json("health")["nodes_down"], serde_json::json!([3]));
    let member = &json("cluster status")[0]["members"][2];
    assert_eq!((&member["up"], &member["requests"]), (&false.into(), &third.as_str().into()));
    let (_, table, _) = chronon(&format!("status --nodes {first},{third}"));
    assert!(table.contains("\nnode  state") && table.lines().last().unwrap().contains(&third), "{table}");

    cluster.kill(1);
    let down = format!("node 2 ({second}) is down; {third_is_down}");
    wait_for_verdict(
        &first,
        &format!("unavailable: 1 of 3 nodes up; no quorum in all 3 groups; {down}"),
        4,
        0,
    );

    cluster.kill(0);
    wait_for_verdict(&first, &format!("unavailable: no node answers at {first}"), 4, 1);
}

#[test]
fn format_and_serve_read_the_same_cluster_name_from_one_file() {
    let folder = Folder::new("format-config");
    let config = folder.path().join("chronon.toml");
    let data = folder.path().join("data");
    let peers = "peers = { 1 = '127.0.0.1:1', 2 = '127.0.0.1:2' }";
    std::fs::write(&config, format!("data_dir = {data:?}\ncluster = 'prod'\nnode = 2\n{peers}")).unwrap();
    let (status, stdout, stderr) = chronon(&format!("format --json --config {}", config.display()));
    assert_eq!(status, 0, "{stderr}");
    let formatted: Value = serde_json::from_str(&stdout).unwrap();
    assert_eq!(formatted["voters"], serde_json::json!([1, 2]));

    // The node checks its cluster before its id, and neither mismatch lets it connect to a peer.
    let ports =
        ["requests", "peers-listen", "http", "grpc"].map(|port| format!("--{port} 127.0.0.1:0")).join(" ");
    let serve =
        |flags: &str| chronon(&format!("serve --config {} {ports} --peers= {flags}", config.display())).2;
    let same = serve("--node 1");
    let other = serve("--node 1 --cluster staging");
    assert!(same.contains("belongs to node 2"), "{same}");
    assert!(other.contains("belongs to cluster"), "{other}");
}

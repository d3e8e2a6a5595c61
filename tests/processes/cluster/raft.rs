//! Operating Raft clusters: status, failover, the log tools, a joining node and migration from VSR.

use std::process::Command;

use chronon::client::proto::cronos_db::RaftStatusRequest;
use chronon::client::proto::cronos_db::raft_service_client::RaftServiceClient;
use chronon::client::proto::ext::DescribeConsensusRequest;
use chronon::client::proto::ext::consensus_service_client::ConsensusServiceClient;
use chronon_core::demos::bank::BankCommand;
use chronon_core::types::Protocol;
use chronon_lab::local_cluster::LocalCluster;
use serde_json::Value;

use crate::common::demos::Demos as _;
use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::{nodes, started};
use crate::common::wait::wait_until;
use crate::support::{assert_replicas_converge, http_body, load, metric};

/// Runs a command against one node, in the cluster's folder. Returns its output, with its errors if
/// it failed.
fn run(cluster: &LocalCluster, index: usize, line: &str) -> Result<String, String> {
    let output = Command::new(CHRONON)
        .args(line.split(' '))
        .current_dir(cluster.data_dir(index).parent().unwrap())
        .env("CHRONON_NODES", cluster.addresses()[index].to_string())
        .env("CHRONON_SERVER", cluster.grpc_address(index).to_string())
        .output()
        .unwrap();
    let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    if output.status.success() { Ok(stdout) } else { Err(stdout + &stderr) }
}

fn json(cluster: &LocalCluster, index: usize, line: &str) -> Value {
    serde_json::from_str(run(cluster, index, &format!("{line} --json")).unwrap().lines().next().unwrap())
        .unwrap()
}

/// Waits until group 1 has a leader that answers. Returns its index and its term.
fn leader(cluster: &LocalCluster, asked: usize) -> (usize, u64) {
    let mut group = Value::Null;
    wait_until("group 1 has a leader", || {
        group = json(cluster, asked, "cluster status")[1].take();
        group["leader"].is_u64()
    });
    (usize::try_from(group["leader"].as_u64().unwrap()).unwrap() - 1, group["term"].as_u64().unwrap())
}

#[tokio::test]
async fn every_report_shows_the_elected_leader_and_the_lag_of_the_dead_one() {
    let folder = Folder::new("raft-status");
    let groups = ["--consensus-group=0:catalog", "--consensus-group=1:events:raft"];
    let mut cluster = started(nodes(&folder, 3).with_own_groups().with_format_flags(groups));
    run(&cluster, 0, "topic create orders").unwrap();
    let (dead, first_term) = leader(&cluster, 0);
    let survivors = [(dead + 1) % 3, (dead + 2) % 3];
    let publish =
        |cluster: &LocalCluster| survivors.map(|index| run(cluster, index, "publish orders x").unwrap());
    publish(&cluster);
    cluster.kill(dead);
    publish(&cluster);

    // Leadership may move again, so each comparison reads the leader anew.
    let asked = survivors[0];
    wait_until("JSON and metrics name the leader", || {
        let (index, term) = leader(&cluster, asked);
        let route =
            |path| serde_json::from_str::<Value>(&http_body(cluster.http_address(index), path)).unwrap();
        let groups = [
            json(&cluster, asked, "cluster status"),
            json(&cluster, index, "status")[0]["groups"].take(),
            route("/status")["groups"].take(),
            route("/health/deep")["consensus"].take(),
        ];
        let is_current = |groups: &Value| {
            assert_eq!([&groups[0]["protocol"], &groups[1]["protocol"]], ["vsr", "raft"]);
            let lag = |member: usize| groups[1]["members"][member]["lag"].as_u64();
            groups[1]["leader"] == index + 1
                && groups[1]["term"] == term
                && lag(dead) >= Some(3)
                && lag(asked) == Some(0)
        };
        let lag = format!("group_member_lag_entries{{group=\"1\",member=\"{}\"}}", dead + 1);
        let follower = 3 - dead - index;
        groups.iter().all(is_current)
            && term > first_term
            && metric(&cluster, index, &lag) >= 3
            && metric(&cluster, index, "raft_elections_won_total") > 0
            && metric(&cluster, follower, "group_leader{group=\"1\"}") == index as u64 + 1
            && metric(&cluster, follower, "group_term{group=\"1\"}") == term
    });
    assert_eq!(metric(&cluster, asked, "group_protocol{group=\"1\",protocol=\"raft\"}"), 1);
    assert!(metric(&cluster, asked, "view_changes_total") > 0);
    wait_until("the texts name the leader", || {
        let (index, term) = leader(&cluster, asked);
        let status = Vec::from_iter(run(&cluster, index, "status").unwrap().split_whitespace()).join(" ");
        let health = run(&cluster, asked, "health").unwrap_err();
        let node = index + 1;
        status.contains(&format!("1 events raft leader {term} {node} "))
            && health.contains(&format!("\ngroup 1: raft, term {term}, leader {node}, lag by node 1="))
    });

    let url = format!("http://{}", cluster.grpc_address(asked));
    let mut consensus = ConsensusServiceClient::connect(url.clone()).await.unwrap();
    let mut chronosdb = RaftServiceClient::connect(url).await.unwrap();
    for attempt in 0.. {
        let group = consensus
            .describe(DescribeConsensusRequest::default())
            .await
            .unwrap()
            .into_inner()
            .groups
            .remove(1);
        let status = chronosdb.status(RaftStatusRequest::default()).await.unwrap().into_inner();
        assert_eq!(group.protocol, "raft");
        let (index, term) = leader(&cluster, asked);
        let expected = ((index + 1).to_string(), term);
        if (group.leader.to_string(), group.term) == expected
            && (status.leader_id.clone(), status.term.cast_unsigned()) == expected
            && group.members[dead].lag >= Some(3)
            && group.members[dead].high_watermark < group.members[index].high_watermark
        {
            break;
        }
        assert!(attempt < 100, "{group:?} {status:?}, expected {expected:?}");
    }

    let applied = json(&cluster, asked, "status")[0]["groups"][1]["applied"].as_u64().unwrap();
    let is_noop = |op| {
        run(&cluster, asked, &format!("log entry --consensus-group 1 --op {op}"))
            .unwrap()
            .contains(": no-op,")
    };
    assert!((1..=applied).any(is_noop) && !(1..=applied).all(is_noop));
    cluster.kill(asked);
    let log = |verb| format!("log {verb} node-{}", asked + 1);
    assert_eq!(json(&cluster, asked, &log("verify"))["groups"][1]["protocol"], "raft");
    assert!(run(&cluster, asked, &log("dump")).unwrap().contains("(no-op)"));
}

#[test]
fn a_backup_of_a_vsr_cluster_is_restored_into_a_raft_cluster() {
    let old_folder = Folder::new("migrate-vsr");
    let new_folder = Folder::new("migrate-raft");
    let old = started(nodes(&old_folder, 1).for_events());
    for line in [
        "topic create orders",
        "publish orders done --id a",
        "subscribe orders --group billing --count 1",
        "publish orders open --id b",
    ] {
        run(&old, 0, line).unwrap();
    }
    run(&old, 0, "publish orders later --id c --in 1h").unwrap();
    run(&old, 0, "cluster backup all.backup").unwrap();
    drop(old);
    std::fs::rename(old_folder.path().join("all.backup"), new_folder.path().join("all.backup")).unwrap();

    let new = started(nodes(&new_folder, 3).for_events().with_consensus(Protocol::Raft));
    run(&new, 0, "cluster restore all.backup").unwrap();
    assert!(
        json(&new, 0, "cluster status").as_array().unwrap().iter().all(|group| group["protocol"] == "raft")
    );
    assert_eq!(json(&new, 1, "subscribe orders --group billing --count 1")["payload"], "open");
    assert_eq!(json(&new, 2, "event show orders c")["status"], "scheduled");
    assert_eq!(json(&new, 2, "publish orders done --id a")["status"], "duplicate");
}

#[test]
fn a_joining_node_needs_the_same_protocol_and_then_catches_up_by_snapshot() {
    let folder = Folder::new("raft-join");
    let cluster = nodes(&folder, 4).founded_with(3);
    cluster.format_node(3).unwrap();
    let mut cluster = cluster.with_consensus(Protocol::Raft);
    for index in 0..3 {
        cluster.format_node(index).unwrap();
        cluster.add_serve_flags(index, ["--raft-snapshot-threshold=8"]);
    }
    cluster.start_all().unwrap();
    let mut client = load::client(cluster.addresses()[..3].to_vec());
    let has_dropped_op_1 = |cluster: &LocalCluster, index| {
        run(cluster, index, "log entry --consensus-group 0 --op 1")
            .is_err_and(|error| error.contains("no longer retains"))
    };
    load::open_accounts(&mut client);
    wait_until("the logs are compacted", || {
        for _ in 0..8 {
            client.bank(load::BANK, &BankCommand::Audit).unwrap();
        }
        (0..3).all(|index| has_dropped_op_1(&cluster, index))
    });

    let add = format!("cluster add 4 --address {} --catch-up-timeout 30s", cluster.peer_address(3));
    let refused = run(&cluster, 0, &format!("{add} --timeout 1s")).unwrap_err();
    for text in [refused, run(&cluster, 0, "health").unwrap_err(), run(&cluster, 0, "status").unwrap()] {
        println!("{text}");
        assert!(text.contains("is incompatible with node") && text.contains("--consensus"), "{text}");
    }
    wait_until("the refusal is exported", || metric(&cluster, 0, "peers_refused") == 1);

    cluster.kill(3);
    std::fs::remove_dir_all(cluster.data_dir(3)).unwrap();
    cluster.format_node(3).unwrap();
    cluster.start(3).unwrap();
    run(&cluster, 0, &add).unwrap();
    assert_replicas_converge(&mut cluster);
    // Node 4 has no threshold, so it would still hold op 1 if it had replayed the log.
    assert!(has_dropped_op_1(&cluster, 3));
    wait_until("the cluster is healthy", || run(&cluster, 0, "health").is_ok());
}

//! Membership changes: adding a node, replacing one that lost its disk, and removing one. No
//! acknowledged write is lost.

use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use chronon_core::demos::bank::{BankAnswer, BankCommand};
use chronon_core::types::Protocol;
use serde_json::Value;

use crate::common::demos::Demos as _;
use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::{nodes, started};
use crate::common::wait::{WAIT_MAX, wait_until};
use crate::support::load;

/// Runs a `chronon cluster` subcommand against `nodes`. Returns its JSON output or its error text.
fn cluster_command(nodes: &[SocketAddr], words: &[&str]) -> Result<Value, String> {
    let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let output = Command::new(CHRONON)
        .args(["-o", "json", "cluster"])
        .args(words)
        .args(["--nodes", &nodes.join(",")])
        .output()
        .unwrap();
    if output.status.success() {
        Ok(serde_json::from_slice(&output.stdout).unwrap())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

/// Returns the members of every group, each with whether it votes.
fn members(nodes: &[SocketAddr]) -> Vec<Vec<(u64, bool)>> {
    let groups = cluster_command(nodes, &["status"]).unwrap();
    let of = |group: &Value| {
        let members = group["members"].as_array().unwrap().iter();
        members.map(|member| (member["node"].as_u64().unwrap(), member["votes"].as_bool().unwrap())).collect()
    };
    groups.as_array().unwrap().iter().map(of).collect()
}

fn total(addresses: Vec<SocketAddr>) -> u64 {
    let start = Instant::now();
    loop {
        match load::client(addresses.clone()).bank(load::BANK, &BankCommand::Audit) {
            Ok(BankAnswer::Audit { total, .. }) => return total,
            other => assert!(start.elapsed() < WAIT_MAX, "{other:?}"),
        }
    }
}

#[test]
fn nodes_join_are_replaced_and_leave() {
    join_replace_and_leave(Protocol::Vsr);
}

#[test]
fn raft_members_are_added_replaced_and_removed() {
    join_replace_and_leave(Protocol::Raft);
}

fn join_replace_and_leave(protocol: Protocol) {
    let folder = Folder::new(&format!("membership-{protocol}"));
    let mut cluster = nodes(&folder, 5).founded_with(3).with_consensus(protocol);
    (0..5).for_each(|index| cluster.format_node(index).unwrap());
    (0..4).for_each(|index| cluster.start(index).unwrap());
    let all = cluster.addresses();
    load::open_accounts(&mut load::client(all[..3].to_vec()));
    let paid_in = total(all[..3].to_vec());

    // The address is a host name, which each of the other nodes resolves.
    let fourth = format!("localhost:{}", cluster.peer_address(3).port());
    let added = cluster_command(&all[..3], &["add", "4", "--address", &fourth]).unwrap();
    assert_eq!(
        added["changes"].as_array().unwrap().len(),
        6,
        "a learner and a voter in each of three groups"
    );
    assert_eq!(members(&all[..4]), vec![vec![(1, true), (2, true), (3, true), (4, true)]; 3]);
    let again = cluster_command(&all[..3], &["add", "4", "--address", &fourth]).unwrap();
    assert_eq!(again["changes"].as_array().unwrap().len(), 0, "there is nothing left to do");

    for node in ["1", "3", "1"] {
        let led = cluster_command(&all[..4], &["transfer", "1", node]).unwrap();
        assert_eq!(led["primary"].as_u64(), node.parse().ok(), "{led}");
    }
    let refused = cluster_command(&all[..4], &["transfer", "1", "5"]).unwrap_err();
    assert!(refused.contains("node 5 has no vote: 1, 2, 3, 4 have one"), "{refused}");
    assert_eq!(total(all[..4].to_vec()), paid_in);

    // The first node is lost with its disk. The initial nodes do not know the fifth node, and the
    // fifth does not know the fourth.
    cluster.kill(0);
    std::fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    cluster.start(4).unwrap();
    let fifth = cluster.peer_address(4).to_string();
    cluster_command(&all[1..4], &["replace", "1", "--by", "5", "--address", &fifth]).unwrap();
    cluster_command(&all[1..], &["remove", "2"]).unwrap();
    assert_eq!(members(&all[2..]), vec![vec![(3, true), (4, true), (5, true)]; 3]);
    cluster.kill(1);
    assert_eq!(total(all[2..].to_vec()), paid_in);

    // The nodes find each other after a restart, although no configuration file has their
    // addresses.
    (2..5).for_each(|index| cluster.kill(index));
    (3..5).for_each(|index| cluster.start(index).unwrap());
    assert_eq!(total(all[3..].to_vec()), paid_in);

    let refused = cluster_command(&all[3..], &["remove", "77"]).unwrap();
    assert_eq!(refused["changes"].as_array().unwrap().len(), 0, "it is no member");
}

#[test]
fn a_voter_is_not_removed_if_the_quorum_would_then_need_a_dead_node() {
    let folder = Folder::new("no-majority");
    let mut cluster = started(nodes(&folder, 3));
    let alive = cluster.addresses()[..2].to_vec();
    load::open_accounts(&mut load::client(alive.clone()));
    let paid_in = total(alive.clone());
    cluster.kill(2);
    // A silent node counts as alive for at least this long.
    std::thread::sleep(Duration::from_secs(2));
    let refused = cluster_command(&alive, &["remove", "1", "--catch-up-timeout", "1"]).unwrap_err();
    assert!(refused.contains("would lose its quorum") && refused.contains("node 3 is not"), "{refused}");
    assert_eq!(total(alive.clone()), paid_in);
    cluster_command(&alive, &["remove", "3"]).unwrap();
    assert_eq!(members(&alive), vec![vec![(1, true), (2, true)]; 3]);
}

/// Waits until a newly started node reports all three groups.
fn wait_for_answer(node: &[SocketAddr]) {
    wait_until(&format!("{node:?} answers"), || {
        cluster_command(node, &["status"]).is_ok_and(|groups| groups.as_array().unwrap().len() == 3)
    });
}

#[test]
fn forced_reconfiguration_lets_one_of_two_voters_continue_alone() {
    let folder = Folder::new("survivor");
    let mut cluster = nodes(&folder, 3).founded_with(2);
    (0..3).for_each(|index| cluster.format_node(index).unwrap());
    (0..2).for_each(|index| cluster.start(index).unwrap());
    let all = cluster.addresses();
    load::open_accounts(&mut load::client(all[..2].to_vec()));
    let paid_in = total(all[..2].to_vec());
    let alive = cluster_command(&all[..2], &["remove", "1", "--lost"]).unwrap_err();
    assert!(alive.contains("node 1 answers at"), "{alive}");

    // The first node is lost with its disk. The second restarts with no peer that could confirm its
    // boot.
    (0..2).for_each(|index| cluster.kill(index));
    std::fs::rename(cluster.data_dir(0), folder.path().join("found-again")).unwrap();
    cluster.start(1).unwrap();
    wait_for_answer(&all[1..2]);
    let waits = cluster_command(&all[..2], &["remove", "1", "--catch-up-timeout", "1"]).unwrap_err();
    assert!(waits.contains("one of two voters of group 0") && waits.contains("--lost"), "{waits}");
    let gone = cluster_command(&all[..2], &["remove", "1", "--lost"]).unwrap();
    assert_eq!(gone["changes"].as_array().unwrap().len(), 3);
    assert_eq!(members(&all[1..2]), vec![vec![(2, true)]; 3]);
    assert_eq!(total(all[1..2].to_vec()), paid_in);
    let again = cluster_command(&all[..2], &["remove", "1", "--lost"]).unwrap();
    assert_eq!(again["changes"].as_array().unwrap().len(), 0, "there is nothing left to do");

    cluster.start(2).unwrap();
    let third = cluster.peer_address(2).to_string();
    let replaced =
        cluster_command(&all[1..], &["replace", "1", "--by", "3", "--address", &third, "--lost"]).unwrap();
    assert_eq!(
        replaced["changes"].as_array().unwrap().len(),
        6,
        "a learner and a voter in each of three groups"
    );
    // The lost disk turns up again. Its node learns that it is no longer a member, and leads no
    // group.
    std::fs::rename(folder.path().join("found-again"), cluster.data_dir(0)).unwrap();
    cluster.start(0).unwrap();
    wait_for_answer(&all[..1]);
    wait_until("node 1 learns the new members", || members(&all[..1]) == vec![vec![(2, true), (3, true)]; 3]);
    assert_eq!(total(all.clone()), paid_in);
}

#[test]
fn a_backup_fails_over_from_a_node_that_is_not_a_member() {
    let folder = Folder::new("backup-failover");
    let mut cluster = nodes(&folder, 2).founded_with(1).for_events();
    cluster.format_all().unwrap();
    cluster.start_all().unwrap();
    let backup = |nodes: &[usize], timeout: &str| {
        let servers: Vec<String> = nodes.iter().map(|node| cluster.grpc_address(*node).to_string()).collect();
        let mut command = Command::new(CHRONON);
        command.args(["cluster", "backup", "--timeout", timeout, "--server", &servers.join(",")]);
        command.arg(folder.path().join("backup")).output().unwrap()
    };
    wait_until("the second node refuses calls", || {
        String::from_utf8_lossy(&backup(&[1], "500ms").stderr).contains("is not a member")
    });
    let output = backup(&[1, 0], "30s");
    assert!(output.status.success(), "{output:?}");
    assert!(folder.path().join("backup").exists());
}

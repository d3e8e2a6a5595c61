//! Replication, elections and snapshots over `RaftService`, and its settings.

use std::process::Command;
use std::time::Duration;

use chronon::client::{Client, ClientConfig, Connector};
use chronon_core::demos::bank::{BankAnswer, BankCommand};
use chronon_core::types::Protocol;
use chronon_lab::local_cluster::LocalCluster;
use chronon_wire::status::GroupReport;

use crate::cluster::tls::Authority;
use crate::common::demos::Demos as _;
use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::{nodes, started};
use crate::common::wait::wait_until;
use crate::support::{assert_logged, assert_replicas_converge, http_body, load};

fn metric(cluster: &LocalCluster, index: usize, series: &str) -> u64 {
    let text = http_body(cluster.http_address(index), "/metrics");
    let name = format!("chronon_raft_service_{series} ");
    text.lines().find_map(|line| line.strip_prefix(&name)).map_or(0, |value| value.parse().unwrap())
}

/// Returns the number of calls that these nodes have answered.
fn served(cluster: &LocalCluster, indexes: &[usize], method: &str) -> u64 {
    let series = format!(r#"calls_total{{direction="received",method="{method}",result="ok"}}"#);
    indexes.iter().map(|index| metric(cluster, *index, &series)).sum()
}

fn bank(cluster: &LocalCluster, index: usize) -> GroupReport {
    Connector::default().status(cluster.addresses()[index], Duration::from_secs(10)).unwrap().groups.remove(0)
}

fn open_bank(cluster: &LocalCluster) -> Client {
    let mut client = Client::new(ClientConfig::new(cluster.addresses()[..3].to_vec()));
    load::open_accounts(&mut client);
    client
}

/// Checks the bank's total, which takes one log entry.
fn audit(client: &mut Client) {
    let expected = BankAnswer::Audit { accounts: load::ACCOUNTS, total: load::ACCOUNTS * load::PAID_IN };
    assert_eq!(client.bank(load::BANK, &BankCommand::Audit).unwrap(), expected);
}

#[test]
fn nodes_replicate_fail_over_and_install_a_snapshot_over_the_service() {
    let folder = Folder::new("raft-service");
    let mut cluster = nodes(&folder, 4).founded_with(3).with_consensus(Protocol::Raft).with_raft_service();
    cluster.format_all().unwrap();
    for index in 0..4 {
        cluster.add_serve_flags(index, ["--raft-snapshot-threshold=10"]);
        cluster.start(index).unwrap();
    }
    let mut client = open_bank(&cluster);
    wait_until("the founders are connected", || (0..3).all(|index| served(&cluster, &[index], "Step") >= 2));
    let before = served(&cluster, &[0, 1, 2], "AppendEntries");
    (0..40).for_each(|_| audit(&mut client));
    assert!(served(&cluster, &[0, 1, 2], "AppendEntries") >= before + 40);

    let mut leader = None;
    wait_until("the bank has a leader", || {
        leader = bank(&cluster, 0).primary;
        leader.is_some()
    });
    let dead = usize::try_from(leader.unwrap()).unwrap() - 1;
    let survivors = [(dead + 1) % 3, (dead + 2) % 3];
    cluster.kill(dead);
    audit(&mut client);
    assert!(served(&cluster, &survivors, "RequestVote") >= 2, "a pre-vote and a vote");
    cluster.start(dead).unwrap();

    let addresses = survivors.map(|index| cluster.addresses()[index].to_string()).join(",");
    let address = cluster.peer_address(3).to_string();
    let added = Command::new(CHRONON)
        .args(["cluster", "add", "4", "--address", &address, "--nodes", &addresses])
        .output()
        .unwrap();
    assert!(added.status.success(), "{added:?}");
    wait_until("the new node got a snapshot", || served(&cluster, &[3], "InstallSnapshot") > 0);
    audit(&mut client);
    assert_replicas_converge(&mut cluster);
}

#[test]
fn a_node_uses_peer_links_until_it_has_the_service_and_a_trusted_certificate() {
    let folder = Folder::new("raft-service-tls");
    let ours = Authority::new(&folder, "ours");
    let other = Authority::new(&folder, "other");
    let enable = |cluster: &mut LocalCluster, index: usize, signer: &Authority<'_>| {
        let [certificate, key] = signer.sign(&format!("node-{index}"));
        let address = cluster.raft_address(index);
        cluster.add_serve_flags(index, ["--raft-listen", &address.to_string(), "--raft-ca", &ours.file()]);
        cluster.add_serve_flags(index, ["--grpc-certificate", &certificate, "--grpc-key", &key]);
    };
    let mut cluster = nodes(&folder, 3).with_consensus(Protocol::Raft);
    (0..2).for_each(|index| enable(&mut cluster, index, &ours));
    let mut cluster = started(cluster);
    let mut client = open_bank(&cluster);
    assert_replicas_converge(&mut cluster);

    cluster.kill(2);
    enable(&mut cluster, 2, &other);
    wait_until("appends travel over TLS", || {
        audit(&mut client);
        served(&cluster, &[0, 1], "AppendEntries") > 0
    });
    cluster.start(2).unwrap();
    assert_logged(&cluster, 0, "UnknownIssuer");
    assert_logged(&cluster, 2, "cannot reach the peer's RaftService");
    audit(&mut client);
    assert_replicas_converge(&mut cluster);
    assert!((0..3).any(|index| metric(&cluster, index, "fallbacks_total") > 0));
    let has_called =
        || http_body(cluster.http_address(2), "/metrics").contains(r#"method="Step",result="ok""#);
    assert!(!has_called());

    ours.sign("node-2");
    wait_until("the replaced certificate is used", has_called);
}

#[test]
fn raft_flags_are_refused_on_a_node_without_a_raft_group() {
    for flag in ["--raft-listen=127.0.0.1:0", "--raft-snapshot-threshold=10"] {
        let folder = Folder::new("raft-service-flags");
        let mut cluster = nodes(&folder, 1);
        cluster.format_all().unwrap();
        cluster.add_serve_flags(0, [flag]);
        cluster.start(0).unwrap();
        assert_logged(&cluster, 0, "this node has no Raft group");
        wait_until("the node has failed", || cluster.ended(0).is_some_and(|status| !status.success()));
    }
}

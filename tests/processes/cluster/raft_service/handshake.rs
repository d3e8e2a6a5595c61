//! A node with a Raft group refuses peers with another protocol for it.

use std::process::Command;
use std::time::Duration;

use chronon::client::Connector;
use chronon_core::types::Protocol;
use chronon_lab::local_cluster::LocalCluster;

use crate::common::folder::{CHRONON, Folder, log_of};
use crate::common::launch::nodes;
use crate::common::wait::{WAIT_MAX, wait_until};
use crate::support::assert_logged;

fn status(cluster: &LocalCluster, index: usize) -> String {
    let address = cluster.addresses()[index].to_string();
    String::from_utf8(Command::new(CHRONON).args(["status", "--nodes", &address]).output().unwrap().stdout)
        .unwrap()
}

fn assert_refuses(cluster: &LocalCluster, index: usize, reason: &str) {
    assert_logged(cluster, index, reason);
    wait_until(reason, || status(cluster, index).contains(reason));
    assert!(!Connector::default().status(cluster.addresses()[index], Duration::from_secs(10)).unwrap().ready);
    assert!(!log_of(cluster, index).contains("peer link is up"));
}

#[test]
fn nodes_with_different_protocols_refuse_each_other_until_one_is_formatted_again() {
    let folder = Folder::new("raft-other-protocol");
    let cluster = nodes(&folder, 2);
    cluster.format_node(0).unwrap();
    let mut cluster = cluster.with_consensus(Protocol::Raft);
    cluster.format_node(1).unwrap();
    cluster.start_all().unwrap();
    assert_refuses(&cluster, 0, "node 2 was formatted with raft for group 0, and this node with vsr");
    assert_refuses(&cluster, 1, "node 1 was formatted with vsr for group 0, and this node with raft");

    cluster.kill(0);
    std::fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    cluster.format_node(0).unwrap();
    cluster.start(0).unwrap();
    cluster.wait_ready(WAIT_MAX).unwrap();
    assert!(!status(&cluster, 1).contains("was formatted"));
}

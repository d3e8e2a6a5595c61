//! A node with a Raft group refuses peers without Raft, and peers with another protocol for it.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use bytes::BytesMut;
use chronon::client::Connector;
use chronon_core::codec::frame::{ProtocolVersion, read_timeless_frame};
use chronon_core::types::{NodeId, Protocol};
use chronon_lab::local_cluster::{CLUSTER, LocalCluster};
use chronon_server::config::parse_cluster;
use chronon_wire::protocol::{HELLO, Hello, write_one};

use crate::common::folder::{CHRONON, Folder, log_of};
use crate::common::launch::nodes;
use crate::common::wait::{WAIT_MAX, wait_until};
use crate::support::assert_logged;

/// Greets node 2 as a node of protocol 4. Returns the kinds of all frames that node 2 sends.
fn greet_as_older(mut stream: TcpStream, node: u64) -> Vec<u16> {
    let hello =
        Hello { cluster: parse_cluster(CLUSTER).unwrap(), from: NodeId::new(node), to: NodeId::new(2) };
    let (mut sent, mut received) = (Vec::new(), Vec::new());
    write_one(ProtocolVersion::V4, HELLO, &hello, &mut sent);
    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    if node < 2 {
        stream.peek(&mut [0]).unwrap();
    }
    stream.write_all(&sent).unwrap();
    stream.take(4096).read_to_end(&mut received).unwrap();
    let mut received = BytesMut::from(&received[..]);
    std::iter::from_fn(|| read_timeless_frame(&mut received).unwrap()).map(|frame| frame.kind).collect()
}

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
fn a_peer_without_raft_prevents_founding_and_gets_no_message_whichever_side_dials() {
    let folder = Folder::new("raft-older-peers");
    let mut cluster = nodes(&folder, 3).with_consensus(Protocol::Raft);
    let first = TcpListener::bind(cluster.peer_address(0)).unwrap();
    cluster.format_node(1).unwrap();
    cluster.start(1).unwrap();
    assert_eq!(greet_as_older(first.accept().unwrap().0, 1), [HELLO]);
    assert_logged(&cluster, 1, "cannot found a Raft group");
    assert_logged(&cluster, 1, "node 1 runs a release without Raft (peer protocol 4)");
    assert!(!log_of(&cluster, 1).contains("serving"));

    // An older peer that is down at the first start is refused when it comes.
    cluster.kill(1);
    cluster.start(1).unwrap();
    drop(first.accept().unwrap());
    assert_logged(&cluster, 1, "serving");
    assert_eq!(greet_as_older(first.accept().unwrap().0, 1), [HELLO]);
    assert!(greet_as_older(TcpStream::connect(cluster.peer_address(1)).unwrap(), 3).is_empty());
    assert_refuses(&cluster, 1, "node 1 runs a release without Raft (peer protocol 4)");
    assert_refuses(&cluster, 1, "node 3 runs a release without Raft (peer protocol 4)");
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

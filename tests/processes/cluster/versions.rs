//! Protocol version negotiation with a peer that runs another build.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use bytes::BytesMut;
use chronon_core::codec::frame::{ProtocolVersion, read_timeless_frame, write_frame};
use chronon_core::types::NodeId;
use chronon_lab::local_cluster::{CLUSTER, LocalCluster};
use chronon_server::config::parse_cluster;
use chronon_server::net::preflight;
use chronon_wire::handshake::write_offer;
use chronon_wire::protocol::{HELLO, Hello, MESSAGES, REFUSAL};

use crate::common::folder::{CHRONON, Folder, log_of};
use crate::support::assert_logged;
use crate::support::peer_link::{RESTARTS, link_as};

/// Greets node 2 as `node` with `version`. Returns the kinds of the frames that node 2 sends before it hangs up.
fn greet(stream: TcpStream, node: u64, version: u16) -> Vec<u16> {
    let mut stream = bounded(stream);
    let hello =
        Hello { cluster: parse_cluster(CLUSTER).unwrap(), from: NodeId::new(node), to: NodeId::new(2) };
    let mut sent = Vec::new();
    write_offer(version, &hello, &mut sent);
    if node < 2 {
        // The dialler speaks first.
        stream.peek(&mut [0]).unwrap();
    }
    stream.write_all(&sent).unwrap();
    let mut received = Vec::new();
    stream.take(4096).read_to_end(&mut received).unwrap();
    let mut received = BytesMut::from(&received[..]);
    std::iter::from_fn(|| read_timeless_frame(&mut received).unwrap()).map(|frame| frame.kind).collect()
}

#[test]
fn a_peer_older_than_0_3_0_is_refused_and_logged_once_whichever_side_dials() {
    let folder = Folder::new("versions");
    let mut cluster = LocalCluster::format(Path::new(CHRONON), folder.path(), 3).unwrap();
    let listener = TcpListener::bind(cluster.peer_address(0)).unwrap();
    cluster.start(1).unwrap();
    assert_logged(&cluster, 1, "serving");
    let dial = || TcpStream::connect(cluster.peer_address(1)).unwrap();
    for _ in 0..3 {
        assert_eq!(greet(listener.accept().unwrap().0, 1, 5), [HELLO, REFUSAL]);
        assert_eq!(greet(dial(), 3, 5), [HELLO, REFUSAL]);
    }
    // Release 0.1.0 would take a hello for a link.
    assert_eq!(greet(dial(), 3, 4), [REFUSAL]);
    assert_logged(&cluster, 1, "node 3 runs a release before 0.3.0 (peer protocol 4)");
    let log = log_of(&cluster, 1);
    for node in [1, 3] {
        let cause = format!("node {node} runs a release before 0.3.0 (peer protocol 5)");
        assert_eq!(log.matches(&cause).count(), 1, "{log}");
    }
    assert!(
        log.contains("stop all nodes and start the new build, or first upgrade the cluster to 0.3.0"),
        "{log}"
    );
    assert!(!log.contains("peer link is up"), "{log}");

    // The same peer is welcome after its upgrade.
    link_as(&mut bounded(dial()), 3, 2, 6);
}

#[test]
fn a_probe_learns_which_node_listens() {
    let folder = Folder::new("versions-probe");
    let mut cluster = LocalCluster::format(Path::new(CHRONON), folder.path(), 2).unwrap();
    cluster.start(0).unwrap();
    assert_logged(&cluster, 0, "serving");
    let found = preflight::identify(&cluster.peer_address(0).into()).unwrap();
    assert_eq!(found, Some((parse_cluster(CLUSTER).unwrap(), NodeId::new(1))));
}

fn bounded(stream: TcpStream) -> TcpStream {
    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    stream
}

#[test]
fn each_connection_agrees_on_its_own_version_whichever_side_dials() {
    let folder = Folder::new("versions-restarts");
    let mut cluster = LocalCluster::format(Path::new(CHRONON), folder.path(), 3).unwrap();
    let listener = TcpListener::bind(cluster.peer_address(0)).unwrap();
    cluster.start(1).unwrap();
    for version in RESTARTS {
        link_as(&mut bounded(listener.accept().unwrap().0), 1, 2, version);
    }
    // These stay open, as after a power failure, so each connection replaces a link that is up.
    let mut abandoned = Vec::new();
    for version in RESTARTS {
        let mut stream = bounded(TcpStream::connect(cluster.peer_address(1)).unwrap());
        link_as(&mut stream, 3, 2, version);
        abandoned.push(stream);
    }
    assert_logged(&cluster, 1, "protocol=6");
    assert!(!log_of(&cluster, 1).contains("protocol=7"));
}

#[test]
fn a_node_skips_an_optional_field_and_closes_a_link_that_it_cannot_understand() {
    let folder = Folder::new("versions-fields");
    let mut cluster = LocalCluster::format(Path::new(CHRONON), folder.path(), 2).unwrap();
    cluster.start(0).unwrap();
    assert_logged(&cluster, 0, "serving");
    let mut frames = Vec::new();
    for tag in [1, 2] {
        // One `ChunkGone` for a group that the node lacks, with one empty field.
        let body = [&1_u64.to_le_bytes()[..], &[6], &[9; 12], &[5, 0, 0, 0], &[tag, 0, 0, 0, 0]].concat();
        write_frame(ProtocolVersion::V4, MESSAGES, &body, &mut frames);
    }
    // An empty batch of the kind that releases before 0.3.0 sent.
    let mut retired = Vec::new();
    write_frame(ProtocolVersion::V4, 2, &[0; 8], &mut retired);
    for (frames, reason) in
        [(frames, "field 2 is unknown to this version"), (retired, "unexpected frame of kind 2")]
    {
        let mut stream = bounded(TcpStream::connect(cluster.peer_address(0)).unwrap());
        link_as(&mut stream, 2, 1, 6);
        stream.write_all(&frames).unwrap();
        assert_logged(&cluster, 0, reason);
    }
}

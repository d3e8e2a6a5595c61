//! Protocol version negotiation with a peer that runs another build.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use bytes::BytesMut;
use chronon_core::codec::decode;
use chronon_core::codec::frame::{Frame, ProtocolVersion, read_timeless_frame, write_frame};
use chronon_core::node::PeerMessage;
use chronon_core::node::versions::read_messages;
use chronon_lab::local_cluster::LocalCluster;
use chronon_wire::handshake::TAGGED_MESSAGES;
use chronon_wire::protocol::{HELLO, Hello, MESSAGES, write_one};

use crate::common::folder::{CHRONON, Folder, log_of};
use crate::support::assert_logged;
use crate::support::peer_link::{RESTARTS, link_as};

fn next_frame(stream: &mut TcpStream, incoming: &mut BytesMut) -> Frame {
    let mut scratch = [0; 4096];
    loop {
        if let Some(frame) = read_timeless_frame(incoming).unwrap() {
            return frame;
        }
        let read = stream.read(&mut scratch).unwrap();
        assert!(read > 0, "the node closed the link");
        incoming.extend_from_slice(&scratch[..read]);
    }
}

#[test]
fn a_node_uses_the_protocol_version_of_an_older_peer() {
    let folder = Folder::new("versions");
    let mut cluster = LocalCluster::format(Path::new(CHRONON), folder.path(), 2).unwrap();
    // This test plays node 1, an older build. Node 2 connects to it.
    let older = TcpListener::bind(cluster.peer_address(0)).unwrap();
    cluster.start(1).unwrap();
    let (mut stream, _) = older.accept().unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();

    let mut incoming = BytesMut::new();
    let frame = next_frame(&mut stream, &mut incoming);
    assert_eq!((frame.version, frame.kind), (ProtocolVersion::LATEST, HELLO));
    let Hello { cluster: id, from, to } = decode(&frame.body).unwrap();
    let mut answer = Vec::new();
    write_one(ProtocolVersion::V1, HELLO, &Hello { cluster: id, from: to, to: from }, &mut answer);
    stream.write_all(&answer).unwrap();

    let frame = next_frame(&mut stream, &mut incoming);
    assert_eq!((frame.version, frame.kind), (ProtocolVersion::V1, MESSAGES));
    let messages = read_messages(ProtocolVersion::V1, &frame.body).unwrap();
    assert!(matches!(messages[..], [PeerMessage::Heartbeat(_), ..]), "{messages:?}");
    let log = log_of(&cluster, 1);
    assert!(log.contains("peer link is up") && log.contains("protocol=1"), "{log}");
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
    assert!(!log_of(&cluster, 1).contains("protocol=5"));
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
        write_frame(ProtocolVersion::V4, TAGGED_MESSAGES, &body, &mut frames);
    }
    for (version, reason) in [(6, "field 2 is unknown to this version"), (5, "unexpected frame of kind 20")] {
        let mut stream = bounded(TcpStream::connect(cluster.peer_address(0)).unwrap());
        link_as(&mut stream, 2, 1, version);
        stream.write_all(&frames).unwrap();
        assert_logged(&cluster, 0, reason);
    }
}

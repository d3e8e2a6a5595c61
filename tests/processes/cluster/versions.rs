//! Protocol version negotiation with a peer that runs an older build.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use bytes::BytesMut;
use chronon::cli::local_cluster::LocalCluster;
use chronon::server::protocol::{HELLO, Hello, MESSAGES, write_one};
use chronon_core::codec::decode;
use chronon_core::codec::frame::{Frame, ProtocolVersion, read_timeless_frame};
use chronon_core::node::Message;
use chronon_core::node::versions::read_messages;

use crate::common::folder::{CHRONON, Folder, log_of};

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
    assert!(matches!(messages[..], [Message::Heartbeat(_), ..]), "{messages:?}");
    let log = log_of(&cluster, 1);
    assert!(log.contains("peer link is up") && log.contains("protocol=1"), "{log}");
}

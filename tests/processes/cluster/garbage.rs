//! Malformed input and connection floods on a node's ports.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::Duration;

use chronon::client::events::{Events, NewEvent};
use chronon_core::types::{ClusterId, NodeId};
use chronon_lab::local_cluster::{CLUSTER, LocalCluster};
use chronon_wire::handshake::write_offer;
use chronon_wire::protocol::{CLIENTS, Hello};

use crate::common::folder::{CHRONON, Folder, log_of};
use crate::common::launch::{cluster_of_three, nodes_of, program_after, started};
use crate::common::wait::block_on;
use crate::support::load;
use crate::support::nemesis::assert_runs;

const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn malformed_frames_are_logged_and_harm_no_node() {
    let folder = Folder::new("garbage");
    let mut cluster = cluster_of_three(&folder);
    let frame = |kind: u16, body: &[u8]| {
        let mut out = Vec::new();
        chronon_core::codec::frame::write_frame(CLIENTS, kind, body, &mut out);
        out
    };
    let mut flipped = frame(4, b"body");
    *flipped.last_mut().unwrap() ^= 1;
    let mut other_version = frame(4, b"");
    other_version[4] = 9;
    let checksum = crc_of_header(&other_version);
    other_version[16..20].copy_from_slice(&checksum);
    let cases: [(&str, Vec<u8>, &str); 5] = [
        ("text", b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(), "not a chronon frame"),
        ("a flipped bit", flipped, "frame body checksum is wrong"),
        ("another version", other_version, "frame of protocol version 9; this build speaks 1 to 4"),
        ("a kind without meaning", frame(77, b""), "unexpected frame of kind 77"),
        ("a body of nonsense", frame(4, &[0xff; 64]), "malformed body"),
    ];
    for (name, bytes, words) in &cases {
        for (port, address) in [("requests", cluster.addresses()[0]), ("peers", cluster.peer_address(0))] {
            let logged = send_until_closed(&cluster, address, bytes);
            // The peer port rejects a first frame that is not a hello, before it checks the version
            // or the body.
            let is_no_hello = ["another version", "a body of nonsense"].contains(name);
            let expected = if port == "peers" && is_no_hello { "kind 4" } else { words };
            assert!(logged.contains(expected), "{name} on the port for {port}: it logs {logged:?}");
        }
    }
    load::open_accounts(&mut load::client(cluster.addresses()));
    for index in 0..3 {
        assert_runs(&mut cluster, index);
        assert!(!log_of(&cluster, index).contains("panicked"));
    }
}

#[test]
fn an_unknown_peer_is_refused_with_the_reason() {
    let folder = Folder::new("hello");
    let mut cluster = cluster_of_three(&folder);
    let own = ClusterId::new(u128::from_str_radix(CLUSTER, 16).unwrap());
    let hello = |cluster, from, to| Hello { cluster, from: NodeId::new(from), to: NodeId::new(to) };
    let other = ClusterId::new(0xbad);
    let cases = [
        (hello(other, 2, 1), "it belongs to cluster 00000000000000000000000000000bad, this node to"),
        (hello(own, 2, 3), "it expected node 3 at this address, but this is node 1"),
        (hello(own, 4, 1), "node 4 is not among the peers of this node's configuration"),
    ];
    for (hello, words) in cases {
        let mut bytes = Vec::new();
        write_offer(6, &hello, &mut bytes);
        let logged = send_until_closed(&cluster, cluster.peer_address(0), &bytes);
        assert!(logged.contains(words), "{hello:?}: it logs {logged:?}");
    }
    load::open_accounts(&mut load::client(cluster.addresses()));
    assert_runs(&mut cluster, 0);
}

/// Sends bytes and waits until the node closes or resets the connection. Returns the text that the
/// node logged meanwhile.
fn send_until_closed(cluster: &LocalCluster, address: SocketAddr, bytes: &[u8]) -> String {
    let before = log_of(cluster, 0).len();
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    stream.write_all(bytes).unwrap();
    let mut rest = Vec::new();
    if let Err(error) = stream.read_to_end(&mut rest) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset, "the connection was not closed");
    }
    log_of(cluster, 0).split_off(before)
}

fn crc_of_header(frame: &[u8]) -> [u8; 4] {
    crc32c::crc32c(&frame[..16]).to_le_bytes()
}

#[test]
fn a_node_survives_more_connections_than_its_open_file_limit() {
    let folder = Folder::new("flood");
    let program = program_after(&folder, "ulimit -n 500");
    // Small chunks make the node open new files often.
    let mut cluster = started(nodes_of(&program, folder.path(), 1).for_events().with_archive("65536:16"));
    let made = ["topic", "create", "t", "--server", &format!("http://{}", cluster.grpc_address(0))];
    assert!(Command::new(CHRONON).args(made).output().unwrap().status.success());
    block_on(async {
        let events = Events::connect([format!("http://{}", cluster.grpc_address(0))], TIMEOUT).await.unwrap();
        let ports = [cluster.grpc_address(0), cluster.http_address(0), cluster.addresses()[0]];
        let connect = |port| (0..300).map(move |_| TcpStream::connect(port).unwrap());
        let _flood: Vec<TcpStream> = ports.into_iter().flat_map(connect).collect();
        for round in 0..20 {
            let event = |number| NewEvent::new("t", vec![b'x'; 4096]).named(format!("{round}-{number}"));
            let published = events.publish_batch((0..50).map(event)).await.unwrap();
            assert!(published.iter().all(Result::is_ok), "{published:?}");
        }
    });
    assert_runs(&mut cluster, 0);
    let log = log_of(&cluster, 0);
    for over in ["gRPC", "HTTP"] {
        assert!(
            log.contains(&format!("the port is full: idle connections are closed over=\"{over}\"")),
            "{log}"
        );
    }
}

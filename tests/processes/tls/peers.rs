//! A peer link needs a certificate for the node id that its hello claims, on both ends.

use std::io::{Read, Write};
use std::net::TcpListener;

use bytes::BytesMut;
use chronon_core::codec::frame::read_timeless_frame;
use chronon_core::types::NodeId;
use chronon_lab::local_cluster::CLUSTER;
use chronon_server::config::parse_cluster;
use chronon_wire::handshake::write_offer;
use chronon_wire::protocol::{HELLO, Hello, REFUSAL};
use chronon_wire::tls;
use rustls::{ServerConfig, ServerConnection};

use super::setup::{AS_ADMIN, client_config, connector, dial, files_of, give, plain, protect, run, security};
use crate::common::folder::Folder;
use crate::common::launch::nodes;
use crate::common::wait::wait_until;
use crate::support::assert_logged;
use crate::support::peer_link::{RESTARTS, link_as};

/// Greets node 1 as node 2. Returns the reason if the answer is not a hello.
fn greet(mut stream: impl Read + Write) -> Result<(), String> {
    let hello = Hello { cluster: parse_cluster(CLUSTER).unwrap(), from: NodeId::new(2), to: NodeId::new(1) };
    let mut bytes = Vec::new();
    let mut incoming = BytesMut::new();
    write_offer(6, &hello, &mut bytes);
    stream.write_all(&bytes).map_err(|error| error.to_string())?;
    loop {
        let count = stream.read(&mut bytes).map_err(|error| error.to_string())?;
        assert!(count > 0, "the node closed the connection without a reason");
        incoming.extend_from_slice(&bytes[..count]);
        match read_timeless_frame(&mut incoming).unwrap() {
            Some(frame) if frame.kind == HELLO => return Ok(()),
            Some(frame) if frame.kind == REFUSAL => {
                return Err(String::from_utf8_lossy(&frame.body).into_owned());
            }
            frame => assert!(frame.is_none(), "{frame:?}"),
        }
    }
}

#[test]
fn only_the_certificate_of_the_claimed_node_gets_a_link() {
    let folder = Folder::new("tls-peer-port");
    let mut cluster = protect(nodes(&folder, 3), &folder, &["node"]);
    run(&folder, "tls issue --client shop");
    run(&folder, "tls init --dir other");
    cluster.format_node(0).unwrap();
    cluster.start(0).unwrap();
    assert_logged(&cluster, 0, "serving");
    let address = cluster.peer_address(0);
    let admin = connector(&folder, "tls/admin");
    // More silent connections than the port holds do not keep anyone out.
    let _silent = Vec::from_iter((0..70).map(|_| plain(address)));
    assert_logged(&cluster, 0, "64 connections are in their handshake");

    assert!(greet(plain(address)).unwrap_err().contains("the peer port requires TLS"));
    for (holder, reason) in [
        (None, "needs a node's certificate, and got none"),
        (Some("tls/client-shop"), "got that of client shop"),
        (Some("tls/admin"), "got that of administrator admin"),
        (Some("tls/node-3"), "claims to be node 2, but its certificate belongs to node 3"),
        (Some("other/node-2"), "UnknownCA"),
    ] {
        let refusal = greet(dial(client_config(&folder, holder), address)).unwrap_err();
        assert!(refusal.contains(reason), "{holder:?}: {refusal}");
    }
    assert_logged(&cluster, 0, "its certificate is from an unknown authority");
    assert_eq!(security(&admin, cluster.addresses()[0]).unwrap().tls_peers, [0_u64; 0]);

    let mut rightful = dial(client_config(&folder, Some("tls/node-2")), address);
    link_as(&mut rightful, 2, 1, 6);
    assert_eq!(security(&admin, cluster.addresses()[0]).unwrap().tls_peers, [2]);
    for version in RESTARTS {
        link_as(&mut dial(client_config(&folder, Some("tls/node-2")), address), 2, 1, version);
    }
}

#[test]
fn a_dialling_node_reports_a_peer_without_tls_or_with_the_wrong_certificate() {
    let folder = Folder::new("tls-dial");
    let mut cluster = protect(nodes(&folder, 3), &folder, &["node"]);
    run(&folder, "tls init --dir other");
    cluster.format_all().unwrap();
    cluster.start(2).unwrap();
    assert_logged(&cluster, 2, "serving");
    let status = format!("status --timeout 2s --nodes {} {AS_ADMIN}", cluster.addresses()[2]);
    let reports = |reason: &str| wait_until(reason, || run(&folder, &status).contains(reason));

    cluster.remove_serve_flags(0, "--node-");
    give(&mut cluster, 1, "node", &folder, "other/node-2");
    cluster.start_all().unwrap();
    reports("no link to node 1: it does not use TLS; turn TLS on there");
    reports("no link to node 2: its certificate is from an unknown authority");
    assert_logged(&cluster, 0, "the other side uses TLS, which is off on this node");
    assert_logged(&cluster, 1, "it does not trust the authority of this side's certificate");
}

#[test]
fn a_dialling_node_refuses_another_node_at_its_peers_address() {
    let folder = Folder::new("tls-swapped");
    let mut cluster = protect(nodes(&folder, 2), &folder, &["node"]);
    cluster.format_node(1).unwrap();
    let listener = TcpListener::bind(cluster.peer_address(0)).unwrap();
    cluster.start(1).unwrap();
    let [certificate, key, _] = files_of(&folder, "tls/node-3");
    let chain = tls::certificates(&certificate);
    let key = tls::private_key(&key);
    let config = ServerConfig::builder_with_provider(chronon_wire::tls::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain.unwrap(), key.unwrap());
    let mut connection = ServerConnection::new(config.unwrap().into()).unwrap();
    assert_logged(&cluster, 1, "serving");
    assert!(connection.complete_io(&mut listener.accept().unwrap().0).is_err());
    assert_logged(&cluster, 1, "its certificate belongs to node 3, but node 1 was expected");
}

#[test]
fn a_node_that_prefers_tls_dials_again_without_it_after_a_hangup() {
    let folder = Folder::new("tls-fallback");
    let mut cluster = protect(nodes(&folder, 2), &folder, &["node"]);
    cluster.add_serve_flags(1, ["--node-tls=prefer"]);
    cluster.format_node(1).unwrap();
    // Like release 0.1.0, this reads a frame's header and closes the connection.
    let listener = TcpListener::bind(cluster.peer_address(0)).unwrap();
    cluster.start(1).unwrap();
    assert_logged(&cluster, 1, "serving");
    let is_tls = |_| {
        let mut header = [0; 20];
        listener.accept().unwrap().0.read_exact(&mut header).unwrap();
        tls::starts_tls(header[0])
    };
    assert_eq!([0; 4].map(is_tls), [true, false, true, false]);
}

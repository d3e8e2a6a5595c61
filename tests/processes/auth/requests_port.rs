//! Rights on the requests port, for every kind of request.

use std::time::Duration;

use chronon::client::{Connector, Reader};

use super::node::{PATIENCE, Secured, assert_refused, last_line};
use crate::common::wait::wait_until;
use crate::support::assert_logged;

/// For each kind of request, a command that sends it before any other.
const COMMANDS: [(&str, &str); 6] = [
    ("Status", "status"),
    ("Request", "kv set key value"),
    ("Query", "kv get key"),
    ("LookUp", "log entry --consensus-group 1 --op 1"),
    ("Order", "group skip --consensus-group 1 --op 1 --event 0"),
    ("Work", "effect work mail --exec true"),
];

#[test]
fn every_kind_of_request_has_a_row() {
    let source = syn::parse_file(include_str!("../../../src/server/net/clients/mod.rs")).unwrap();
    let kinds = source.items.iter().find_map(|item| match item {
        syn::Item::Enum(kinds) if kinds.ident == "ClientRequest" => Some(&kinds.variants),
        _ => None,
    });
    for kind in kinds.unwrap().iter().map(|variant| &variant.ident) {
        assert!(COMMANDS.iter().any(|(name, _)| kind == name), "add a command that sends {kind}");
    }
}

#[test]
fn every_kind_of_request_needs_an_administrators_rights() {
    let node = Secured::with_node_tls("auth-requests", 1);
    let (expired, _) = node.token("expired --admin --expires 1ms");
    let (revoked, id) = node.token("revoked --admin");
    let (weak, _) = node.token("weak --manage *");
    node.admin(&format!("token revoke {id}"));
    for (token, holder, reason) in [
        ("", None, "needs a token"),
        ("chronon_0", None, "unknown or revoked"),
        (&*expired, None, "has expired"),
        (&*revoked, Some("admin"), "unknown or revoked"),
        (&*weak, None, "lacks an administrator's rights"),
        ("a.b.c", None, "no JWT"),
        ("", Some("admin"), "names no identity that accepts certificates"),
    ] {
        for (_, words) in COMMANDS {
            let output = node.on_requests_port(token, holder, words);
            let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            assert!(!output.status.success() && printed.contains(reason), "{words}: {reason}: {printed}");
        }
    }
    last_line(node.on_requests_port(&node.admin, None, "status"));
    assert_logged(&node.cluster, 0, "the requests port, from 127.0.0.1:");
    node.admin("identity set admin --admin --certificate");
    last_line(node.on_requests_port("", Some("admin"), "status"));
}

#[test]
fn a_revocation_closes_the_connection_and_a_nodes_key_recovers_the_administrator() {
    let node = Secured::with_node_tls("auth-requests-revoked", 1);
    let (token, id) = node.token("operator --admin");
    let connector = Connector::tls(&node.folder.path().join("tls/ca.pem"), None).unwrap().with_token(&token);
    let mut reader = Reader::connect_over(connector, node.cluster.addresses()[0], PATIENCE).unwrap();
    reader.poll().unwrap();
    node.admin(&format!("token revoke {id}"));
    wait_until("the connection is closed", || {
        reader
            .poll()
            .err()
            .inspect(|error| assert!(error.to_string().contains("revoked"), "{error}"))
            .is_some()
    });

    assert_refused(node.on_requests_port("", Some("admin"), "auth recover"), "needs a token");
    let recovered = last_line(node.on_requests_port("", Some("node-1"), "auth recover"));
    assert_eq!(node.json(&recovered, "auth status")["caller"]["admin"], true);
    assert_refused(node.run(&node.admin, "auth status"), "unknown or revoked");
    assert_logged(&node.cluster, 0, "with the certificate of node 1");
}

#[test]
fn an_administrators_certificate_reaches_a_node_that_starts_without_a_quorum() {
    let mut nodes = Secured::with_node_tls("auth-requests-outage", 3);
    (0..3).for_each(|index| nodes.cluster.kill(index));
    nodes.cluster.start(0).unwrap();
    let file = |name: &str| nodes.folder.path().join("tls").join(name);
    let address = nodes.cluster.addresses()[0];
    let own = (&*file("admin.pem"), &*file("admin.key"));
    let certified = Connector::tls(&file("ca.pem"), Some(own)).unwrap();
    wait_until("the node answers", || certified.status(address, Duration::from_secs(1)).is_ok());
    let with_token = Connector::tls(&file("ca.pem"), None).unwrap().with_token(&nodes.admin);
    let error = with_token.status(address, PATIENCE).unwrap_err();
    assert!(error.to_string().contains("cannot read the cluster's access rules"), "{error}");
}

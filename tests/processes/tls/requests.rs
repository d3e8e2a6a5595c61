//! The requests port admits only nodes and administrators, and tells everyone else why.

use std::io::{Read as _, Write as _};
use std::time::{Duration, Instant};

use chronon::client::Reader;

use super::setup::{AS_ADMIN, TIMEOUT, assert_refused, command, connector, plain, protect, run};
use crate::common::folder::Folder;
use crate::common::launch::{nodes, nodes_of, program_after, started};
use crate::common::wait::{WAIT_MAX, wait_until};
use crate::support::assert_logged;

#[test]
fn every_kind_of_request_needs_an_administrator() {
    let folder = Folder::new("tls-requests");
    let cluster = protect(nodes(&folder, 1), &folder, &["node"]);
    run(&folder, "tls issue --admin late --valid-for 1s");
    run(&folder, "tls issue --client shop");
    run(&folder, "tls init --dir other");
    let cluster = started(cluster);
    let late = connector(&folder, "tls/admin-late");
    let address = cluster.addresses()[0];
    wait_until("the certificate expires", || late.status(address, TIMEOUT).is_err());
    let applied = || cluster.wait_ready(WAIT_MAX).unwrap()[0].groups[1].applied;
    run(&folder, &format!("kv set key before --nodes {address} {AS_ADMIN}"));
    let before = applied();
    let start = Instant::now();

    let commands = [
        "status",
        "kv set key after",
        "kv get key",
        "log entry --consensus-group 1 --op 1",
        &format!("cluster add 2 --address {}", cluster.raft_address(0)),
        &format!("effect discard {}", "0".repeat(64)),
        "effect work mail --exec true",
    ];
    for (flags, reason) in [
        (String::new(), "the requests port requires TLS; give --tls-ca"),
        ("--tls-ca tls/ca.pem".to_owned(), "needs an administrator's certificate"),
        (AS_ADMIN.replace("admin", "client-shop"), "needs an administrator's certificate"),
        (AS_ADMIN.replace("admin", "admin-late"), "certificate expired or not valid yet; renew it"),
        (AS_ADMIN.replace("tls/admin", "other/admin"), "it does not trust the authority"),
        (AS_ADMIN.replace("tls/ca", "other/ca"), "its certificate is from an unknown authority"),
    ] {
        for line in commands {
            assert_refused(&folder, &format!("{line} --timeout 1m --nodes {address} {flags}"), reason);
        }
    }
    assert!(start.elapsed() < Duration::from_secs(60), "a refused client does not wait for its timeout");
    assert_eq!(applied(), before);
    assert_logged(&cluster, 0, "its certificate has expired");
}

#[test]
fn handshakes_are_limited_in_number_and_time_and_displace_no_client() {
    let folder = Folder::new("tls-handshakes");
    // This leaves 44 connections for the port, 11 of them for handshakes.
    let cluster = nodes_of(&program_after(&folder, "ulimit -n 500"), folder.path(), 1);
    let cluster = started(protect(cluster, &folder, &["node"]));
    let address = cluster.addresses()[0];
    let admin = connector(&folder, "tls/admin");
    let mut admitted = Reader::connect_over(admin.clone(), address, TIMEOUT).unwrap();
    admin.status(address, TIMEOUT).unwrap();
    let mut stalled = Vec::from_iter((0..60).map(|_| plain(address)));
    stalled[59].write_all(&[22, 3, 1]).unwrap();
    assert_logged(&cluster, 0, "11 connections are in their handshake");
    admin.status(address, TIMEOUT).unwrap();
    for stream in &mut stalled {
        assert_eq!(stream.read(&mut [0]).unwrap(), 0, "a stranger is told nothing");
    }
    assert_logged(&cluster, 0, "no TLS handshake within 3s");
    admitted.poll().unwrap();
}

#[test]
fn a_flag_and_its_variable_both_demand_tls() {
    let folder = Folder::new("tls-variables");
    run(&folder, "tls init");
    let cluster = started(nodes(&folder, 1));
    let line = format!("kv set key value --nodes {}", cluster.addresses()[0]);
    assert_refused(&folder, &format!("{line} --tls-ca tls/ca.pem"), "it does not use TLS");
    assert_refused(&folder, &format!("{line} --tls-key tls/admin.key"), "must be given together");
    assert_refused(&folder, &format!("{line} --tls-ca /dev/zero"), "at most 16 MiB");
    let output = command(&folder, &line).env("CHRONON_TLS_CA", "tls/ca.pem").output().unwrap();
    let refusal = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && refusal.contains("it does not use TLS"), "{refusal}");
}

#[test]
fn a_node_that_has_left_has_no_rights_and_cannot_return() {
    let folder = Folder::new("tls-departed");
    let cluster = started(protect(nodes(&folder, 3).for_events(), &folder, &["node", "grpc"]));
    let requests = cluster.addresses()[0];
    let grpc = cluster.grpc_address(0);
    let as_third = AS_ADMIN.replace("admin", "node-3");
    let commands = [
        format!("log entry --consensus-group 0 --op 1 --nodes {requests} {as_third}"),
        format!("topic list --server {grpc} {as_third}"),
    ];
    wait_until("node 1 has applied an entry", || {
        command(&folder, &commands[0]).output().unwrap().status.success()
    });
    run(&folder, &commands[1]);

    run(&folder, &format!("cluster remove 3 --nodes {requests} {AS_ADMIN}"));
    wait_until("node 1 knows of the removal", || {
        !command(&folder, &commands[0]).output().unwrap().status.success()
    });
    commands.iter().for_each(|line| assert_refused(&folder, line, "node 3 is no member of the cluster"));
    let add = format!("cluster add 3 --address {} --nodes {requests} {AS_ADMIN}", cluster.raft_address(2));
    assert_refused(&folder, &add, "the cluster has used the id 3");
}

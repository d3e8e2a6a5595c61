//! The checks and warnings of a starting node.

use std::fs;

use chronon_lab::local_cluster::LocalCluster;
use chronon_wire::tls;

use super::setup::{AS_ADMIN, assert_refused, files_of, give, protect, run};
use crate::common::folder::{Folder, log_of};
use crate::common::launch::{nodes, started};
use crate::common::wait::{WAIT_MAX, wait_until};
use crate::support::assert_logged;

/// Starts node 1, and checks that it exits with `reason` in its log.
fn assert_does_not_start(cluster: &mut LocalCluster, reason: &str) {
    fs::write(cluster.log(0), "").unwrap();
    cluster.start(0).unwrap();
    wait_until(reason, || cluster.ended(0).is_some_and(|status| !status.success()));
    assert!(log_of(cluster, 0).contains(reason), "expected `{reason}` in: {}", log_of(cluster, 0));
    cluster.kill(0);
}

#[test]
fn a_node_does_not_start_with_files_that_its_peers_would_refuse() {
    let folder = Folder::new("tls-unfit");
    let mut cluster = protect(nodes(&folder, 1), &folder, &[]);
    run(&folder, "tls init --dir late --valid-for 1s");
    run(&folder, "tls init --dir other");
    fs::copy(folder.path().join("tls/ca.pem"), folder.path().join("other/ca.pem")).unwrap();
    cluster.format_all().unwrap();
    for (flag, reason) in [
        ("--node-tls=require", "key `node_certificate` is missing"),
        ("--node-tls=maybe", "it takes off, prefer or require"),
        ("--node-certificate=x", "key `node_key` is missing"),
        ("--http-client-ca=x", "key `http_certificate` is missing"),
    ] {
        cluster.add_serve_flags(0, [flag]);
        assert_does_not_start(&mut cluster, reason);
        cluster.remove_serve_flags(0, flag);
    }
    let [certificate, _, authorities] = files_of(&folder, "late/node-1");
    let chain = tls::certificates(&certificate).unwrap();
    let roots = tls::authorities(&authorities).unwrap();
    wait_until("the certificate expires", || tls::verify_chain(&chain, &roots).is_err());
    for (holder, reason) in [
        ("tls/node-2", "belongs to node 2, but this is node 1"),
        ("tls/admin", "belongs to administrator admin"),
        ("other/node-1", "has signed the certificate; use the ca.pem"),
        ("late/node-1", "has expired; renew it"),
        ("tls/node-9", "node-9.pem: No such file"),
    ] {
        give(&mut cluster, 0, "node", &folder, holder);
        assert_does_not_start(&mut cluster, reason);
    }
}

#[test]
fn client_certificates_on_grpc_close_the_requests_port_of_a_single_node() {
    let folder = Folder::new("tls-implied");
    let cluster = started(protect(nodes(&folder, 1).for_events(), &folder, &["grpc"]));
    run(&folder, &format!("topic create orders --server {} {AS_ADMIN}", cluster.grpc_address(0)));
    let line = format!("log entry --consensus-group 0 --op 1 --nodes {}", cluster.addresses()[0]);
    assert_refused(&folder, &line, "the requests port requires TLS");
    run(&folder, &format!("{line} {AS_ADMIN}"));

    let add = format!(
        "cluster add 2 --learner --address {} --nodes {}",
        cluster.raft_address(0),
        cluster.addresses()[0]
    );
    run(&folder, &format!("{add} {AS_ADMIN}"));
    assert_logged(&cluster, 0, "has no certificate for peer links");
}

#[test]
fn client_certificates_on_grpc_make_a_cluster_choose() {
    let folder = Folder::new("tls-choice");
    let mut cluster = protect(nodes(&folder, 2).for_events(), &folder, &["grpc"]);
    cluster.format_all().unwrap();
    cluster.start_all().unwrap();
    cluster.wait_ready(WAIT_MAX).unwrap();
    let status = format!("status --timeout 2s --nodes {}", cluster.addresses()[0]);
    assert_refused(&folder, &status, "the requests port requires TLS");

    // A certificate from before `chronon tls` does not name its node.
    (0..2).for_each(|index| cluster.kill(index));
    give(&mut cluster, 0, "grpc", &folder, "tls/admin");
    assert_does_not_start(&mut cluster, "give --node-tls off --insecure=requests");
    cluster.add_serve_flags(0, ["--node-tls=off", "--insecure=requests"]);
    cluster.start(0).unwrap();
    assert_logged(&cluster, 0, "offers a way round the client certificates");
    assert!(run(&folder, &status).contains("node 1: warning: the requests port offers a way round"));
}

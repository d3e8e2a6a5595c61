//! Access control on three nodes: enabling it, failovers, restarts and recovery.

use std::os::unix::fs::PermissionsExt as _;

use super::node::{Secured, assert_refused, last_line};
use crate::common::wait::{WAIT_MAX, wait_until};

#[test]
fn the_access_state_is_replicated_durable_and_recoverable() {
    let mut nodes = Secured::unsecured("auth-cluster", 3);
    nodes.create_topics(&["t"]);
    nodes.admin("identity set shop --publish t");
    nodes.admin("identity set admin --admin --certificate");
    nodes.cluster.kill(2);
    assert_refused(nodes.run("", "auth enable"), "node 3 does not answer");
    assert_eq!(nodes.admin("auth status")["enabled"], false);
    nodes.cluster.start(2).unwrap();
    nodes.cluster.wait_ready(WAIT_MAX).unwrap();
    nodes.enable();
    assert_refused(nodes.run("", "auth enable"), "already on");

    let [(kept, _), (revoked, id)] = [nodes.token("shop"), nodes.token("shop")];
    nodes.node = 1;
    nodes.json(&revoked, "publish t x");
    nodes.cluster.kill(0);
    nodes.admin(&format!("token revoke {id}"));
    nodes.node = 2;
    wait_until("the third node refuses the revoked token", || {
        !nodes.run(&revoked, "topic list").status.success()
    });

    // The first call after a restart is checked, although the node has not caught up.
    (1..3).for_each(|index| nodes.cluster.kill(index));
    nodes.cluster.start_all().unwrap();
    nodes.node = 0;
    assert_refused(nodes.run(&revoked, "publish t x"), "unknown or revoked");
    nodes.json(&kept, "publish t x");

    let addresses: Vec<String> = nodes.cluster.addresses().iter().map(ToString::to_string).collect();
    let recover = format!("auth recover --nodes {}", addresses.join(","));
    assert_refused(nodes.run("", &recover), "needs an administrator's token");
    let file = nodes.cluster.data_dir(0).join("node-token");
    let recovered = last_line(nodes.run("", &format!("{recover} --token-file {}", file.display())));
    assert_eq!(nodes.json(&recovered, "auth status")["caller"]["admin"], true);
    assert_refused(nodes.run(&nodes.admin, "auth status"), "unknown or revoked");
}

#[test]
fn a_context_supplies_the_server_and_keeps_its_token_from_other_servers() {
    let node = Secured::start("auth-context", 1);
    let alone = |words: &str| node.command("", words).output().unwrap();
    node.admin("context set prod");
    assert_refused(alone("context use test"), "no such context");
    last_line(alone("context use prod"));
    assert!(last_line(alone("auth status")).contains("admin"));
    assert!(!last_line(alone("context list --json")).contains(&node.admin));
    assert_refused(node.run("", "auth status"), "needs a token");
    last_line(node.run("", "auth status --context prod"));
    assert_refused(node.run("chronon_other", "auth status --context prod"), "CHRONON_TOKEN contradicts");
    let elsewhere =
        node.command("", "auth status --context prod").env("CHRONON_SERVER", "127.0.0.1:1").output();
    assert_refused(elsewhere.unwrap(), "CHRONON_SERVER contradicts");

    let file = node.folder.path().join("contexts.toml");
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    std::fs::write(file, format!("token = {}\n", node.admin)).unwrap();
    let output = alone("auth status");
    assert!(!String::from_utf8_lossy(&output.stderr).contains(&node.admin), "{output:?}");
    assert_refused(output, "cannot read the contexts");
}

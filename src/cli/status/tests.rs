//! Tests of the health verdict, on reports of a cluster with three nodes and two groups.

use std::net::SocketAddr;

use chronon_client::ClientError;
use chronon_wire::status::{
    ConsensusReport, GroupReport, HaltReport, MemberReport, PeerReport, StatusReport, WaitingReport,
};

use super::map::is_catalog_down;
use super::missing_for_majority;
use super::survey::Survey;
use super::verdict::Verdict;

fn address(node: u64) -> SocketAddr {
    format!("127.0.0.1:910{node}").parse().unwrap()
}

/// Returns a healthy node's report. Node 1 is the primary of both groups.
fn report(node: u64) -> StatusReport {
    let member = |node| MemberReport { node, votes: true, address: None, acknowledged: None };
    let group = |group| GroupReport {
        group,
        role: if node == 1 { "primary" } else { "backup" }.to_owned(),
        primary: Some(1),
        members: (1..=3).map(member).collect(),
        view: 1,
        ..GroupReport::default()
    };
    let peer = |node| PeerReport { node, linked: true, requests: Some(address(node).to_string()) };
    StatusReport {
        node,
        phase: "running".to_owned(),
        ready: true,
        groups: (0..2).map(group).collect(),
        peers: (1..=3).filter(|other| *other != node).map(peer).collect(),
        ..StatusReport::default()
    }
}

/// Returns the verdict after `change` is applied to the reports. Only `answering` nodes answer.
fn verdict(answering: &[u64], change: impl Fn(&mut StatusReport)) -> String {
    let answer = |node| {
        let mut report = report(node);
        change(&mut report);
        let refused = ClientError::Unreachable { address: address(node), what: "refused".to_owned() };
        (address(node), if answering.contains(&node) { Ok(report) } else { Err(refused) })
    };
    let consensus = answering.iter().map(|node| (address(*node), ConsensusReport::default())).collect();
    Verdict::of(&Survey { answers: (1..=3).map(answer).collect(), consensus, ..Survey::default() })
        .to_string()
}

/// Returns the verdict if all nodes answer, and `nodes` have a problem.
fn with(nodes: &[u64], problem: impl Fn(&mut StatusReport)) -> String {
    verdict(&[1, 2, 3], |report| {
        if nodes.contains(&report.node) {
            problem(report);
        }
    })
}

/// Returns the verdict if only the `alive` nodes run.
fn with_only(alive: &[u64]) -> String {
    verdict(alive, |report| report.peers.iter_mut().for_each(|peer| peer.linked = alive.contains(&peer.node)))
}

#[track_caller]
fn assert_starts(verdict: &str, start: &str) {
    assert!(verdict.starts_with(start), "{verdict}");
}

#[test]
fn dead_nodes_are_named_and_a_majority_decides() {
    assert_eq!(with_only(&[1, 2, 3]), "healthy: 3 of 3 nodes up, all 2 groups have a primary");
    assert_eq!(with_only(&[1, 2]), "degraded: 2 of 3 nodes up; node 3 (127.0.0.1:9103) is down");
    assert_eq!(
        with_only(&[1]),
        "unavailable: 1 of 3 nodes up; no quorum in all 2 groups; node 2 (127.0.0.1:9102) is down; node 3 \
         (127.0.0.1:9103) is down"
    );
    assert_eq!(
        with_only(&[]),
        "unavailable: no node answers at 127.0.0.1:9101, 127.0.0.1:9102, 127.0.0.1:9103"
    );
}

#[test]
fn a_quorum_without_a_primary_is_unavailable() {
    assert_starts(&with_only(&[2, 3]), "unavailable: 2 of 3 nodes up; no primary in all 2 groups; node 1 ");
    let electing = with(&[1, 2, 3], |report| report.groups[1].role = "view-change".to_owned());
    assert_eq!(electing, "unavailable: 3 of 3 nodes up; no primary in group 1");
}

#[test]
fn a_primary_that_reaches_no_majority_does_not_count() {
    let isolated = verdict(&[1, 2, 3], |report| {
        let node = report.node;
        report.peers.iter_mut().for_each(|peer| peer.linked = node != 1 && peer.node != 1);
    });
    assert_eq!(
        isolated,
        "unavailable: 3 of 3 nodes up; no primary in all 2 groups; node 1 (127.0.0.1:9101) is not connected to \
         node 2 and is not connected to node 3"
    );
}

#[test]
fn a_node_that_only_its_peers_reach_is_up_but_not_healthy() {
    assert_eq!(
        verdict(&[2, 3], |_| {}),
        "degraded: 3 of 3 nodes up; node 1 (127.0.0.1:9101) is connected to its peers but does not answer"
    );
}

#[test]
fn a_halted_primary_is_an_outage_and_a_halted_backup_is_not() {
    let halt = |report: &mut StatusReport| {
        report.groups[1].halted = Some(HaltReport { op: 7, index: 0, skippable: true, what: String::new() });
    };
    assert_starts(&with(&[1, 2, 3], halt), "unavailable: 3 of 3 nodes up; application halted in group 1;");
    assert_eq!(with(&[2], halt), "degraded: 3 of 3 nodes up; node 2 (127.0.0.1:9102) is halted in group 1");
}

#[test]
fn one_wrong_clock_degrades_and_no_clock_quorum_is_an_outage() {
    let wrong = with(&[3], |report| report.groups[0].is_outvoted = true);
    assert_eq!(wrong, "degraded: 3 of 3 nodes up; node 3 (127.0.0.1:9103) has a wrong clock");
    assert!(with(&[3], |report| report.clock_leaps = true).ends_with("has a clock that jumped"));
    assert!(
        with(&[1], |report| report.groups[0].ahead_ms = 60_000).ends_with("ahead of the clocks in group 0")
    );
    assert_starts(&with(&[1], |report| report.groups[0].ahead_ms = 100), "healthy");
    let split =
        with(&[1, 2, 3], |report| report.groups.iter_mut().for_each(|group| group.lacks_clock = true));
    assert_starts(&split, "unavailable: 3 of 3 nodes up; no clock quorum in all 2 groups;");
}

#[test]
fn a_full_disk_is_an_outage_on_the_primary_or_on_a_majority() {
    let fill = |report: &mut StatusReport| report.full = true;
    assert_eq!(with(&[3], fill), "degraded: 3 of 3 nodes up; node 3 (127.0.0.1:9103) has a full disk");
    for nodes in [&[1][..], &[2, 3]] {
        assert_starts(&with(nodes, fill), "unavailable: 3 of 3 nodes up; no disk space in all 2 groups;");
    }
}

#[test]
fn a_node_with_a_rolled_back_disk_does_not_count_for_the_quorum() {
    let roll_back = |report: &mut StatusReport| report.amnesia = Some("an older boot".to_owned());
    assert_eq!(
        with(&[2], roll_back),
        "degraded: 3 of 3 nodes up; node 2 (127.0.0.1:9102) has a wiped or rolled-back disk and must be replaced"
    );
    assert_starts(&with(&[2, 3], roll_back), "unavailable: 3 of 3 nodes up; no quorum in all 2 groups;");
}

#[test]
fn a_recovering_node_does_not_count_for_the_quorum() {
    let recover = |report: &mut StatusReport| {
        (report.phase, report.ready, report.groups) = ("recovering".to_owned(), false, Vec::new());
    };
    assert_eq!(with(&[3], recover), "degraded: 3 of 3 nodes up; node 3 (127.0.0.1:9103) is recovering");
    assert_starts(&with(&[2, 3], recover), "unavailable: 3 of 3 nodes up; no quorum in all 2 groups;");
    assert_starts(&with(&[1, 2, 3], recover), "unavailable: 3 of 3 nodes up; no consensus group is running;");
}

#[test]
fn a_group_that_no_node_can_restore_is_an_outage() {
    let lose = |report: &mut StatusReport| {
        report.groups.pop();
        report.waiting.push(WaitingReport { group: 1, at_least: 9 });
    };
    assert!(with(&[3], lose).ends_with("up; node 3 (127.0.0.1:9103) is waiting for a snapshot in group 1"));
    assert_starts(&with(&[1, 2, 3], lose), "unavailable: 3 of 3 nodes up; no usable replica in group 1;");
}

#[test]
fn a_node_that_is_not_ready_or_from_another_cluster_is_never_healthy() {
    let unready = with(&[2], |report| report.ready = false);
    assert_eq!(unready, "degraded: 3 of 3 nodes up; node 2 (127.0.0.1:9102) is not ready");
    let foreign = with(&[3], |report| report.cluster = "other".to_owned());
    assert!(
        foreign.starts_with("degraded") && foreign.ends_with("9103 belongs to another cluster"),
        "{foreign}"
    );
}

#[test]
fn a_removed_node_is_not_missed() {
    let removed = verdict(&[1, 2], |report| {
        report.groups.iter_mut().for_each(|group| group.members.truncate(2));
        report.peers.iter_mut().for_each(|peer| peer.linked = peer.node != 3);
    });
    assert_eq!(removed, "healthy: 2 of 2 nodes up, all 2 groups have a primary");
}

#[test]
fn unreachable_voters_are_counted_only_without_a_majority() {
    assert_eq!(missing_for_majority(&[1, 2, 3], |node| node < 3), 0);
    assert_eq!(missing_for_majority(&[1, 2, 3], |node| node == 3), 2);
    assert_eq!(missing_for_majority(&[1, 2], |node| node == 1), 1);
    assert_eq!(missing_for_majority(&[], |_| false), 0);
}

#[test]
fn a_catalog_whose_holders_are_all_down_is_an_outage() {
    let verdict = |kinds: &[&str], linked| {
        let mut survey = Survey::default();
        for node in 1..=3 {
            let mut report = report(node);
            report.peers.push(PeerReport { node: 4, linked, requests: None });
            survey.answers.push((address(node), Ok(report)));
            survey.consensus.insert(address(node), ConsensusReport::default());
        }
        survey.is_catalog_down = is_catalog_down(&survey, &(0..).zip(kinds.iter().copied()).collect());
        Verdict::of(&survey).to_string()
    };
    assert_eq!(
        verdict(&["events", "events"], false),
        "unavailable: 3 of 4 nodes up; no node that answers holds the catalog; node 4 is down"
    );
    assert_starts(&verdict(&["events", "events"], true), "healthy");
    for kinds in [&["catalog", "events"][..], &["kv", "kv"], &["events"]] {
        assert_starts(&verdict(kinds, false), "healthy");
    }
}

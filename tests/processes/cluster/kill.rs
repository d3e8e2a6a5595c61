//! Kills and pauses three nodes at random under load, then checks the bank's total and the
//! linearizability of the registers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use crate::common::demos::Demos as _;
use crate::common::folder::Folder;
use crate::common::launch::{cluster_of_three, nodes, started};
use crate::common::wait::{WAIT_MAX, wait_until};
use crate::support::load::{self, Load};
use crate::support::nemesis::{FaultCounts, inject_faults};
use crate::support::{assert_replicas_converge, metric};
use chronon_core::demos::bank::{BankAnswer, BankCommand};
use chronon_core::types::{Prng, Protocol};
use chronon_lab::local_cluster::LocalCluster;
use chronon_sim::checker::{History, Limits, Verdict, check};

#[test]
fn nothing_is_lost_or_doubled_while_nodes_are_killed_and_paused() {
    let folder = Folder::new("kill");
    kill_under_load(&mut cluster_of_three(&folder), &folder);
}

#[test]
fn raft_survives_kills_and_pauses_over_peer_links() {
    let folder = Folder::new("kill-raft");
    kill_under_load(&mut raft_cluster(nodes(&folder, 3)), &folder);
}

#[test]
fn raft_survives_kills_and_pauses_over_raft_service() {
    let folder = Folder::new("kill-raft-service");
    let mut cluster = raft_cluster(nodes(&folder, 3).with_raft_service());
    kill_under_load(&mut cluster, &folder);
    // Without a working RaftService, the nodes would fall back to their peer links.
    let appends = r#"raft_service_calls_total{direction="received",method="AppendEntries",result="ok"}"#;
    assert!((0..3).any(|index| metric(&cluster, index, appends) > 0));
}

/// Starts Raft with frequent snapshots, so that restarted nodes often need one.
fn raft_cluster(mut cluster: LocalCluster) -> LocalCluster {
    (0..3).for_each(|index| cluster.add_serve_flags(index, ["--raft-snapshot-threshold=200"]));
    started(cluster.with_consensus(Protocol::Raft))
}

fn kill_under_load(cluster: &mut LocalCluster, folder: &Folder) {
    let mut first = load::client(cluster.addresses());
    load::open_accounts(&mut first);
    let shared = Arc::new(Load::default());
    let clients: Vec<_> = (0..6)
        .map(|process| {
            let shared = Arc::clone(&shared);
            let addresses = cluster.addresses();
            let work = if process < 4 { load::use_registers } else { load::use_bank };
            thread::spawn(move || work(&shared, process, addresses))
        })
        .collect();
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).unwrap();
    let faults = inject_faults(cluster, &mut Prng::from_key(seed), Instant::now() + span(), |faults| {
        enough_was_tried(&shared, faults)
    });
    cluster.wait_ready(WAIT_MAX).unwrap();
    // The cluster must make progress after the last fault.
    let answered = shared.history.answered();
    wait_until("answers, now that all nodes run", || shared.history.answered() > answered + 100);
    shared.stop.store(true, Ordering::Relaxed);
    for client in clients {
        client.join().unwrap();
    }
    let audit = load::client(cluster.addresses()).bank(load::BANK, &BankCommand::Audit).unwrap();
    let total = load::ACCOUNTS * load::PAID_IN;
    assert_eq!(audit, BankAnswer::Audit { accounts: load::ACCOUNTS, total }, "money came or went");
    assert_replicas_converge(cluster);
    print_summary(&shared, &faults);
    assert!(enough_was_tried(&shared, &faults), "too few faults or operations; see the summary");
    assert_linearizable(&shared, folder);
}

/// Returns the test's duration: a minute, or 15 seconds with `CHRONON_QUICK=1`.
fn span() -> Duration {
    let quick = std::env::var("CHRONON_QUICK").is_ok_and(|quick| quick == "1");
    Duration::from_secs(if quick { 15 } else { 60 })
}

fn print_summary(load: &Load, faults: &FaultCounts) {
    println!(
        "{} register operations answered, {} unknown; {:?} transfers, {:?} audits; {faults:?}",
        load.history.answered(),
        load.history.without_answer(),
        load.transfers,
        load.audits
    );
}

/// Returns true if the run had enough faults and operations to be meaningful.
fn enough_was_tried(load: &Load, faults: &FaultCounts) -> bool {
    faults.kills >= 4
        && load.history.answered() >= 1000
        && load.transfers.load(Ordering::Relaxed) >= 100
        && load.audits.load(Ordering::Relaxed) >= 10
}

fn assert_linearizable(load: &Load, folder: &Folder) {
    let text = load.history.text();
    let path = folder.path().join("history.jsonl");
    std::fs::write(&path, &text).unwrap();
    let history = History::read(&text).unwrap();
    let verdict = check("cas-register", &history, Limits::default()).unwrap();
    let Verdict::Linearizable { keys, operations } = verdict else {
        panic!("the history in {} is not linearizable: {verdict:?}", path.display());
    };
    println!("linearizable: {operations} operations on {keys} keys");
}

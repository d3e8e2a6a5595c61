//! Graceful shutdown, as in a rolling upgrade: a node's work moves to other nodes without delay.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use chronon::client::events::{Events, NewEvent, Subscribe};
use chronon_lab::local_cluster::LocalCluster;
use rustix::process::{Pid, Signal, kill_process};

use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::{nodes, nodes_of, program_after, started};
use crate::common::wait::{WAIT_MAX, block_on};
use crate::support::nemesis::assert_runs;

const TIMEOUT: Duration = Duration::from_secs(30);
/// A consumer whose gateway crashed stays a member of its group for this long.
const LEASE: Duration = Duration::from_secs(15);
const EVENTS: usize = 20;

fn cluster_for_events(folder: &Folder) -> LocalCluster {
    let cluster = started(nodes(folder, 3).for_events());
    let server = format!("http://{}", cluster.grpc_address(0));
    let made = ["topic", "create", "t", "--server", &server];
    assert!(Command::new(CHRONON).args(made).output().unwrap().status.success());
    cluster
}

#[test]
fn deliveries_move_to_another_consumer_at_once_on_graceful_shutdown() {
    assert_redelivered("leaving", |cluster| {
        let ended = cluster.terminate(0).unwrap();
        assert!(ended.is_some_and(|status| status.success()), "{ended:?}");
    });
}

#[test]
fn deliveries_move_to_another_consumer_at_once_when_their_node_is_removed() {
    assert_redelivered("removed", |cluster| {
        let nodes = cluster.addresses().iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let removed = ["cluster", "remove", "1", "--nodes", &nodes];
        let output = Command::new(CHRONON).args(removed).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    });
}

/// Checks that the unacknowledged deliveries of a consumer at the first node go to a consumer at
/// another node, before the lease expires, once `stop_node` has stopped or removed the first node.
fn assert_redelivered(name: &str, stop_node: impl FnOnce(&mut LocalCluster) + Send + 'static) {
    let folder = Folder::new(name);
    let mut cluster = cluster_for_events(&folder);
    let [first, second] = [0, 1].map(|index| format!("http://{}", cluster.grpc_address(index)));
    block_on(async move {
        let here = Events::connect([first.as_str()], TIMEOUT).await.unwrap();
        let there = Events::connect([second.as_str()], TIMEOUT).await.unwrap();
        let event = |number: usize| NewEvent::new("t", format!("{number}")).named(format!("event-{number}"));
        let published = here.publish_batch((0..EVENTS).map(event)).await.unwrap();
        assert!(published.iter().all(Result::is_ok), "{published:?}");
        let mut held = here.subscribe(Subscribe::new("t", "g")).unwrap();
        held.next().await.unwrap().unwrap();
        let began = Instant::now();
        let stopping = tokio::task::spawn_blocking(move || {
            stop_node(&mut cluster);
            cluster
        });
        let _cluster = stopping.await.unwrap();
        let mut deliveries = there.subscribe(Subscribe::new("t", "g")).unwrap();
        for _ in 0..EVENTS {
            deliveries.next().await.unwrap().unwrap().ack().await.unwrap();
        }
        assert!(began.elapsed() < LEASE, "they came after {:?}", began.elapsed());
    });
}

#[test]
fn publishers_notice_nothing_while_all_nodes_are_restarted_in_turn() {
    let folder = Folder::new("rolling");
    let mut cluster = cluster_for_events(&folder);
    let servers: Vec<String> =
        (0..cluster.size()).map(|index| format!("http://{}", cluster.grpc_address(index))).collect();
    let restarted = Arc::new(AtomicBool::new(false));
    let publishing = thread::spawn({
        let servers = servers.clone();
        let restarted = Arc::clone(&restarted);
        move || block_on(publish(servers, &restarted))
    });
    for index in 0..cluster.size() {
        let ended = cluster.terminate(index).unwrap();
        assert!(ended.is_some_and(|status| status.success()), "{ended:?}");
        cluster.start(index).unwrap();
        cluster.wait_ready(WAIT_MAX).unwrap();
    }
    restarted.store(true, Ordering::Relaxed);
    let published = publishing.join().unwrap();
    block_on(async {
        let events = Events::connect(servers, TIMEOUT).await.unwrap();
        let mut deliveries = events.subscribe(Subscribe::new("t", "g")).unwrap();
        let mut seen = vec![0; published];
        for _ in 0..published {
            let delivered = deliveries.next().await.unwrap().unwrap();
            let payload = &delivered.event().unwrap().payload;
            let number: usize = std::str::from_utf8(payload).unwrap().parse().unwrap();
            seen[number] += 1;
            delivered.ack().await.unwrap();
        }
        assert!(seen.iter().all(|times| *times == 1), "{seen:?}");
    });
}

#[test]
fn a_node_started_with_sighup_ignored_survives_a_hangup() {
    let folder = Folder::new("hangup");
    let program = program_after(&folder, "trap '' HUP");
    let mut cluster = started(nodes_of(&program, folder.path(), 1));
    let process = Pid::from_raw(cluster.process(0).unwrap().try_into().unwrap()).unwrap();
    kill_process(process, Signal::HUP).unwrap();
    thread::sleep(Duration::from_secs(1));
    assert_runs(&mut cluster, 0);
    let ended = cluster.terminate(0).unwrap();
    assert!(ended.is_some_and(|status| status.success()), "{ended:?}");
}

/// Publishes events one by one until all nodes were restarted. Returns their number.
async fn publish(servers: Vec<String>, restarted: &AtomicBool) -> usize {
    let events = Events::connect(servers, TIMEOUT).await.unwrap();
    let mut number = 0;
    while !restarted.load(Ordering::Relaxed) {
        let event = NewEvent::new("t", format!("{number}")).named(format!("event-{number}"));
        events.publish(event).await.unwrap();
        number += 1;
    }
    number
}

//! Tests of whole runs: convergence, determinism, cloning and stall reports.

mod activation;
mod execution;
mod keyed;
mod limits;
mod pacing;
mod staged;
mod timers;

use chronon_core::types::{NodeId, Protocol};

use super::{Failure, World};
use crate::config::Setup;
use crate::faults::plan::kind::{Fault, FaultKind};
use crate::oracle;
use crate::scenario::{nodes_up_to, quiet_run};
use crate::standard::{Standard, StandardWorkload};
use crate::time::{MILLISECOND, SECOND, WorldTime};

fn world(config: Setup) -> World<Standard, StandardWorkload> {
    World::of_run(config, Standard, StandardWorkload::default(), oracle::all(), false)
        .expect("the cluster configuration is valid")
}

fn seed(seed: u64) -> World<Standard, StandardWorkload> {
    world(Setup::base_of_seed(seed, &["bank", "register"]))
}

#[test]
fn one_node_serves_and_converges() {
    let mut config = quiet_run(&nodes_up_to(1), &["register", "bank"]);
    config.faults_ns = 2 * SECOND;
    let mut world = world(config);
    world.run();
    assert_eq!(world.failure(), None);
    assert!(world.tally().committed > 10);
    assert!(world.counts().total() > 100);
}

#[test]
fn three_nodes_serve_and_converge() {
    let mut config = quiet_run(&nodes_up_to(3), &["register", "bank"]);
    config.faults_ns = 2 * SECOND;
    let mut world = world(config);
    world.run();
    assert_eq!(world.failure(), None);
    assert!(world.tally().committed > 10);
}

#[test]
fn the_same_seed_repeats_its_run_and_another_seed_differs() {
    let hash = |number| {
        let mut world = seed(number);
        world.run();
        world.trace_hash()
    };
    assert_eq!(hash(5), hash(5));
    assert_ne!(hash(5), hash(6));
}

#[test]
fn a_cloned_world_continues_like_the_original() {
    let mut world = seed(11);
    world.run_until(WorldTime::from_nanos(20 * SECOND));
    let mut fork = world.clone();
    world.run();
    fork.run();
    assert_eq!(world.trace_hash(), fork.trace_hash());
    assert_eq!(world.counts(), fork.counts());
    assert!(world.now().as_nanos() > 60 * SECOND);
}

#[test]
fn a_stall_is_reported_with_what_is_missing() {
    // Two of three nodes crash at the end of the fault phase, and there is almost no time to heal.
    let mut config = quiet_run(&nodes_up_to(3), &["register"]);
    config.faults_ns = SECOND;
    config.heal_ns = 30 * MILLISECOND;
    config.clients.think_ns = MILLISECOND;
    let at = WorldTime::from_nanos(900 * MILLISECOND);
    let crash = |node| Fault { at, what: FaultKind::Crash { node: NodeId::new(node), down_ns: SECOND } };
    config.plan = vec![crash(1), crash(2)];
    let mut world = world(config);
    world.run();
    let Some(Failure::Violation(violation)) = world.failure() else { panic!("{:?}", world.failure()) };
    assert_eq!(violation.invariant, "Heals");
    let what = &violation.what;
    assert!(what.contains("group 1: quorum: node 1 is down"), "{what}");
    assert!(what.contains("waits for request"), "{what}");
}

#[test]
fn encoding_the_messages_in_both_layouts_changes_no_trace() {
    for protocol in [Protocol::Vsr, Protocol::Raft] {
        let hash = |bytes_on_the_wire| {
            let mut config = quiet_run(&nodes_up_to(3), &["register", "bank"]).under(protocol);
            config.faults_ns = 2 * SECOND;
            config.bytes_on_the_wire = bytes_on_the_wire;
            let mut world = world(config);
            world.run();
            assert_eq!(world.failure(), None);
            world.trace_hash()
        };
        assert_eq!(hash(true), hash(false), "{protocol}");
    }
}

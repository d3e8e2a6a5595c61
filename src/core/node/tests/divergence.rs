//! Tests of divergence detection, with replicas whose state does not match their log.

use alloc::vec::Vec;

use super::{Cluster, GROUP, command, read, write};
use crate::demos::register::Registers;
use crate::node::{HaltReason, Node};
use crate::types::{Op, SessionId};

/// Returns three voters that committed the value "a". The listed nodes then have it silently
/// replaced.
fn diverged_cluster(nodes: &[(usize, &str)]) -> (Cluster<Registers>, SessionId) {
    let holding = |value| {
        let mut cluster = Cluster::new(3);
        cluster.run(1000);
        let session = cluster.register(7);
        cluster.ask(command(7, session, 1, &write(value)));
        cluster.run(3000);
        (cluster, session)
    };
    let (mut cluster, session) = holding("a");
    cluster.halts = Some(Vec::new());
    for (index, value) in nodes {
        // A write's answer does not depend on the value, so this executor has the same digest but a
        // different state.
        let other = holding(value).0.nodes[*index].take().expect("it runs");
        let executor = other.group(GROUP).expect("the group").executor().clone();
        let node = cluster.nodes[*index].as_mut().expect("it runs");
        node.group_mut(GROUP).expect("the group").take_executor(executor);
    }
    (cluster, session)
}

fn differing(cluster: &Cluster<Registers>) -> Vec<Option<Op>> {
    cluster
        .nodes
        .iter()
        .flatten()
        .filter_map(|node| Node::group_status(node, GROUP))
        .map(|status| status.differs_at)
        .collect()
}

#[test]
fn a_diverged_node_halts_and_recovers_after_a_restart() {
    // One of the three is the primary.
    for index in 0..3 {
        let (mut cluster, session) = diverged_cluster(&[(index, "b")]);
        cluster.ask(command(7, session, 2, &read()));
        cluster.run(5000);
        let diverged = HaltReason::Diverged { group: GROUP, op: Op::new(3) };
        assert_eq!(cluster.halts.take(), Some(Vec::from([(index, diverged)])));
        cluster.ask(command(7, session, 3, &read()));
        cluster.start(index);
        cluster.run(5000);
        assert_eq!(differing(&cluster), [None; 3]);
    }
}

#[test]
fn divergence_is_detected_under_constant_load() {
    let (mut cluster, session) = diverged_cluster(&[(2, "b")]);
    assert_ne!(cluster.primary(), Some(2));
    for number in 2..100 {
        cluster.ask(command(7, session, number, &read()));
    }
    assert!(
        matches!(cluster.halts.as_deref(), Some([(2, HaltReason::Diverged { .. })])),
        "{:?}",
        cluster.halts
    );
}

#[test]
fn without_a_majority_all_continue_and_report_divergence() {
    let (mut cluster, session) = diverged_cluster(&[(0, "b"), (1, "c")]);
    cluster.ask(command(7, session, 2, &read()));
    cluster.run(5000);
    assert_eq!(cluster.halts, Some(Vec::new()));
    assert_eq!(differing(&cluster), [Some(Op::new(3)); 3]);
}

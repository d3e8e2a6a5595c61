//! Tests of divergence detection, with replicas whose state does not match their log.

use alloc::vec::Vec;

use super::{Cluster, GROUP, command, read, write};
use crate::node::{HaltReason, Node};
use crate::types::{Op, SessionId};

/// Returns three voters that committed the value "a". The listed nodes then have it silently
/// replaced.
fn spoilt(nodes: &[(usize, &str)]) -> (Cluster, SessionId) {
    let holding = |value| {
        let mut cluster = Cluster::of("register", 3);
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

fn differing(cluster: &Cluster) -> Vec<Option<Op>> {
    cluster
        .nodes
        .iter()
        .flatten()
        .filter_map(|node| Node::group_status(node, GROUP))
        .map(|status| status.differs_at)
        .collect()
}

#[test]
fn a_node_that_the_majority_contradicts_stops_and_is_right_again_after_a_start() {
    // One of the three is the primary.
    for index in 0..3 {
        let (mut cluster, session) = spoilt(&[(index, "b")]);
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
fn it_is_found_out_in_a_group_that_never_rests() {
    let (mut cluster, session) = spoilt(&[(2, "b")]);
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
fn where_no_majority_agrees_all_go_on_and_say_so() {
    let (mut cluster, session) = spoilt(&[(0, "b"), (1, "c")]);
    cluster.ask(command(7, session, 2, &read()));
    cluster.run(5000);
    assert_eq!(cluster.halts, Some(Vec::new()));
    assert_eq!(differing(&cluster), [Some(Op::new(3)); 3]);
}

//! Tests that random draws are keyed: removing a fault, a client or a node leaves the traces of all
//! unrelated parties unchanged.
//!
//! Each run is split into two halves that share no group, so the unrelated parties are known.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::{Hash, NodeId};
use proptest::prelude::*;

use crate::config::Setup;
use crate::env::net::Endpoint;
use crate::faults::plan::kind::{Fault, FaultKind};
use crate::oracle;
use crate::record::trace::Entity;
use crate::standard::{Standard, StandardWorkload};
use crate::time::{MILLISECOND, SECOND, WorldTime};
use crate::world::World;

/// Returns each party's trace hash at the end of the fault phase.
fn parts(config: &Setup) -> SortedMap<Entity, Hash> {
    let end = WorldTime::from_nanos(config.faults_ns);
    let mut world =
        World::of_run(config.clone(), Standard, StandardWorkload::default(), oracle::all(), false)
            .expect("the cluster configuration is valid");
    world.run_until(end);
    assert_eq!(world.failure(), None, "seed {}", config.seed);
    world.trace_parts().into_iter().collect()
}

/// Odd nodes, groups and clients form one half, even ones the other.
fn is_odd(end: Endpoint) -> bool {
    match end {
        Endpoint::Node(node) => node.get() % 2 == 1,
        Endpoint::Client(client) => client % 2 == 1,
    }
}

/// Returns a short run of `seed` on four to seven nodes, split into two halves.
fn halves(seed: u64) -> Setup {
    let mut config = (0..)
        .map(|more| Setup::base_of_seed(seed.wrapping_add(more << 32), &["bank", "register"]))
        .find(|config| config.nodes.len() >= 4 && config.groups.len() >= 2 && config.client_ids().len() >= 4)
        .expect("some seed has enough groups and clients");
    for init in &mut config.groups {
        let odd = init.group.get() % 2 == 1;
        init.voters =
            config.nodes.iter().copied().filter(|node| is_odd(Endpoint::Node(*node)) == odd).collect();
    }
    // A new member could connect the two halves.
    config.changes.clear();
    config.asking.retain(|asks| asks.client % 2 == asks.group.get() % 2);
    // Compress a minute of faults into a few seconds.
    for fault in &mut config.plan {
        fault.at = WorldTime::from_nanos(fault.at.as_nanos() / FASTER);
    }
    config.clients.think_ns /= FASTER;
    config.faults_ns = 60 * SECOND / FASTER;
    config.plan.retain(|fault| (SECOND..config.faults_ns).contains(&fault.at.as_nanos()));
    // A disk loss suppresses corruption on every disk, in both halves.
    config.plan.retain(|fault| !fault.what.loses_a_disk());
    // Add one fault that certainly has an effect: at this time every node is up and has had no
    // fault.
    let what = FaultKind::Crash { node: NodeId::new(1), down_ns: 300 * MILLISECOND };
    config.plan.insert(0, Fault { at: WorldTime::from_nanos(500 * MILLISECOND), what });
    config
}

const FASTER: u64 = 12;

/// Returns the parties in the even half whose traces changed.
fn disturbed(before: &SortedMap<Entity, Hash>, after: &SortedMap<Entity, Hash>) -> Vec<Entity> {
    let even = before.iter().filter(|(entity, _)| match entity {
        Entity::World => false,
        Entity::Node(node) => !is_odd(Endpoint::Node(*node)),
        Entity::Client(client) => !is_odd(Endpoint::Client(*client)),
    });
    even.filter(|(entity, was)| after.get(entity) != Some(was)).map(|(entity, _)| *entity).collect()
}

/// Returns true if the trace of any node or client changed.
fn noticed(before: &SortedMap<Entity, Hash>, after: &SortedMap<Entity, Hash>) -> bool {
    before
        .iter()
        .any(|(entity, was)| *entity != Entity::World && after.get(entity).is_some_and(|is| is != was))
}

/// Returns the faults that affect only the odd half. A power loss affects all nodes, and so may a
/// drop rule.
fn of_the_odd_half(config: &Setup) -> Vec<Fault> {
    let spares_the_even = |fault: &&Fault| match &fault.what {
        FaultKind::PowerLoss { .. } | FaultKind::Drop { .. } => false,
        what => {
            let mut restricted = what.clone();
            restricted.restrict(&is_odd) && restricted == *what
        }
    };
    config.plan.iter().filter(spares_the_even).cloned().collect()
}

/// Checks that the difference between `config` and `without` affects the odd half and not the even
/// half.
fn concerns_one_half(config: &Setup, without: &Setup, what: &str) -> Result<(), TestCaseError> {
    let before = parts(config);
    let after = parts(without);
    prop_assert_eq!(disturbed(&before, &after), [], "without {}", what);
    // Occasionally all of a client's few requests are lost. Such a case proves nothing and must
    // stay rare.
    if noticed(&before, &after) {
        Ok(())
    } else {
        Err(TestCaseError::reject(format!("seed {}: {what} did nothing", config.seed)))
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, max_global_rejects: 3, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn removing_a_client_does_not_affect_unrelated_groups(seed in 1_u64..1 << 30) {
        let config = halves(seed);
        concerns_one_half(&config, &config.without_client(3).expect("other clients remain"), "client 3")?;
    }

    #[test]
    fn removing_a_node_does_not_affect_unrelated_groups(seed in 1_u64..1 << 30) {
        let config = halves(seed);
        concerns_one_half(&config, &config.without_node(NodeId::new(3)).expect("other nodes remain"), "node 3")?;
    }

    #[test]
    fn removing_a_fault_does_not_affect_the_nodes_it_spared(seed in 1_u64..1 << 30) {
        let config = halves(seed);
        concerns_one_half(&config, &config.with_faults(|place| place != 0), "a crash")?;
    }

    #[test]
    fn removing_the_faults_of_one_half_does_not_affect_the_other(seed in 1_u64..1 << 30) {
        let config = halves(seed);
        let odd = of_the_odd_half(&config);
        let without = config.with_faults(|place| !odd.contains(&config.plan[place]));
        concerns_one_half(&config, &without, "what befell one half")?;
    }
}

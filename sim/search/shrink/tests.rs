use std::sync::atomic::AtomicBool;
use std::time::Duration;

use chronon_core::types::{GroupId, MembershipChange};

use super::{Goal, Runner, ShrinkLimits, Smallest, search};
use crate::config::Setup;
use crate::faults::changes::{Change, Wanted};
use crate::faults::plan::kind::FaultKind;
use crate::forgetful::failing;
use crate::run::{Cause, Report};
use crate::scenario::text_of_run;
use crate::time::WorldTime;

fn limits(jobs: usize, stop: &AtomicBool) -> ShrinkLimits<'_> {
    ShrinkLimits { jobs, time: Duration::MAX, stop }
}

fn shrunk(jobs: usize, stop: bool) -> (Cause, Smallest, Vec<usize>) {
    let (simulation, config) = failing();
    let first = simulation.run(config.clone(), None);
    let cause = first.cause.expect("the buggy application fails");
    let mut sizes = Vec::new();
    let tell = &mut |config: &Setup, _| sizes.push(config.plan.len());
    let stop = AtomicBool::new(stop);
    let failure = (cause.clone(), first.simulated);
    let shrunk = simulation.shrink_run(config, failure, Goal::OWN_FAILURE, limits(jobs, &stop), tell);
    (cause, shrunk, sizes)
}

#[test]
fn shrinking_removes_irrelevant_parts_and_keeps_the_failure() {
    let (cause, shrunk, sizes) = shrunk(2, false);
    assert!(shrunk.finished && shrunk.failure.0.is_like(&cause), "{}", shrunk.failure.0);
    let config = &shrunk.plan;
    assert_eq!((config.plan.len(), config.forks.len()), (1, 0), "{:?}", config.plan);
    assert!(matches!(config.plan[0].what, FaultKind::Crash { .. }), "{:?}", config.plan);
    let [nodes, groups, clients] = [config.nodes.len(), config.groups.len(), config.client_ids().len()];
    assert!(nodes < 4 && (groups, clients) == (1, 1), "{nodes} nodes, {groups} groups, {clients} clients");
    assert_eq!((config.net.loss_ppm, config.clients.repeat_ppm), (0, 0));
    assert!(sizes.is_sorted_by(|before, after| before >= after), "{sizes:?}");
    // The shrunk run reproduces the same failure at the same time.
    let again = failing().0.run(config.clone(), None);
    assert_eq!((again.cause, again.simulated), (Some(shrunk.failure.0.clone()), shrunk.failure.1));
    let text = text_of_run("shrunk", config);
    assert!(text.lines().count() < 35, "the shrunk scenario is short:\n{text}");
}

#[test]
fn runs_with_impossible_membership_changes_are_not_tried() {
    let (simulation, mut config) = failing();
    let failed = simulation.run(config.clone(), None);
    config.groups[0].voters.truncate(2);
    let what = Wanted::Members(MembershipChange::Outlive { node: config.nodes[0] });
    let at = WorldTime::from_nanos(config.faults_ns - 1);
    config.changes = vec![Change { at, group: config.groups[0].group, what }];
    let nodes = config.nodes.clone();
    let run = |config: &Setup| {
        assert_eq!(config.check_changes(), Ok(()));
        let fails = config.nodes == nodes && !config.changes.is_empty();
        Report { cause: failed.cause.clone().filter(|_| fails), ..failed.clone() }
    };
    let first = (failed.cause.clone().expect("the buggy application fails"), failed.simulated);
    let new_runner = || -> Runner<'_> { Box::new(|config, _| run(config)) };
    let stop = AtomicBool::new(false);
    let shrunk = search(&new_runner, config, first, Goal::OWN_FAILURE, limits(2, &stop), &mut |_, _| {});
    assert_eq!(shrunk.plan.groups[0].voters.len(), 2);
    assert!(shrunk.plan.changes[0].at.as_nanos() < shrunk.plan.faults_ns);
}

#[test]
fn a_group_is_removed_with_its_only_voter() {
    let (_, mut config) = failing();
    let [first, last] = [config.nodes[0], config.nodes[config.nodes.len() - 1]];
    let mut lonely = config.groups[0].clone();
    lonely.group = GroupId::new(77);
    lonely.voters = vec![last];
    config.groups.push(lonely);
    let holds = |config: &Setup| config.groups.iter().any(|init| init.group == GroupId::new(77));
    assert!(holds(&config.without_node(first).expect("other nodes remain")));
    assert!(!holds(&config.without_node(last).expect("other nodes remain")));
}

#[test]
fn the_number_of_threads_does_not_change_the_result() {
    let (_, one, _) = shrunk(1, false);
    let (_, three, _) = shrunk(3, false);
    assert_eq!(one.plan, three.plan);
}

#[test]
fn an_interrupted_shrink_returns_the_smallest_run_so_far() {
    let (cause, shrunk, _) = shrunk(2, true);
    assert!(!shrunk.finished && shrunk.tried == 0);
    assert_eq!(shrunk.plan, failing().1);
    assert_eq!(shrunk.failure.0, cause);
}

#[test]
fn fewer_clients_lower_the_required_acknowledgements() {
    let (_, mut config) = failing();
    let asks = config.asking.len();
    assert!(asks > 1, "there are fewer to try");
    config.operations_min = 30 * asks as u64;
    let first = config.asking[0];
    let alone = config.asked_by(|asks| *asks == first).expect("one client remains");
    assert_eq!((alone.asking.len(), alone.operations_min), (1, 30));
}

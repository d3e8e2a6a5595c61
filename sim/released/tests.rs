use chronon_core::types::{NodeId, Protocol};

use super::config::Setup;
use super::faults::{Fault, FaultKind, Staged, StagedFault};
use super::scenario::quiet_config;
use crate::config::{Ahead, KAFKA, LARGE, PLACED};
use crate::scenario::{Scenario, nodes_up_to};
use crate::standard::simulation;
use crate::time::{SECOND, WorldTime};

fn at(seconds: u64) -> WorldTime {
    WorldTime::from_nanos(seconds * SECOND)
}

/// Returns a run with a staged fault, and then two crashes of one node that are listed out of order.
fn unsorted() -> Setup {
    let mut setup = Setup::from(quiet_config(&nodes_up_to(3), &["register"]));
    let crash = FaultKind::Crash { node: NodeId::new(2), down_ns: 2 * SECOND };
    let rerun = Staged::Rerun { node: None, for_ns: SECOND, after_ns: SECOND };
    setup.faults_ns = 6 * SECOND;
    setup.plan = vec![Fault { at: at(3), what: crash.clone() }, Fault { at: at(2), what: crash }];
    setup.staged = vec![StagedFault { at: at(1), what: rerun }];
    setup
}

#[test]
fn a_setup_holds_all_that_a_seed_draws() {
    let simulation = simulation();
    for seed in (0..100).chain(PLACED.take(5)).chain(KAFKA.take(5)).chain(LARGE.take(2)) {
        assert_eq!(simulation.setup_of_seed(seed).to_run(), simulation.draw_run(seed), "seed {seed}");
        assert_eq!(simulation.config_of_seed(seed).to_run(), simulation.draw_base(seed), "seed {seed}");
    }
}

#[test]
fn faults_keep_the_numbers_of_their_released_lists() {
    let setup = unsorted();
    assert_eq!(Setup::of(&setup.to_run()), setup);
    let last = setup.with_faults(|number| number == 2);
    assert_eq!((last.plan.len(), &last.staged), (0, &setup.staged));
    let report = simulation().run_setup(&setup, None);
    let [skipped] = &report.deviations[..] else { panic!("{:?}", report.deviations) };
    assert_eq!((skipped.place, &skipped.fault), (0, &setup.plan[0]));
}

#[test]
fn the_setup_of_a_world_follows_its_own_forks() {
    let world = simulation().world_setup(unsorted(), false).expect("a valid cluster");
    assert_eq!(*world.setup(), unsorted());
    let mut fork = world.clone();
    fork.fork(1, Ahead::Nothing);
    assert_eq!((fork.config().forks.len(), fork.setup().fault_count()), (1, 0));
    assert_eq!(*world.setup(), unsorted());
}

#[test]
fn an_edit_of_a_scenarios_config_keeps_its_other_settings() {
    let text = super::scenario::text_of_setup("a", unsorted().under(Protocol::Raft));
    let mut scenario = Scenario::parse(&text, &["register"]).expect("a scenario");
    scenario.config.seed = 9;
    scenario.config.plan.clear();
    let setup = scenario.setup();
    assert_eq!((setup.seed, setup.plan.len()), (9, 0));
    assert_eq!((setup.common_consensus(), setup.staged), (Some(Protocol::Raft), unsorted().staged));
}

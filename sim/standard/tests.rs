//! Tests that the default swarm varies every setting, limit, option, command and staged fault.
//!
//! The tests find the settings in the `Debug` text of their types, so a new field fails them until
//! some seed varies it.

use std::fmt::Debug;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::kernel::Schema;
use chronon_db::events::EventsCommand;

use super::{StandardWorkload, searching, simulation};
use crate::config::{Feature, Focus, KAFKA, NODE_CHANGES, PLACED, Search, Setup};
use crate::faults::plan::kind::{FaultKind, STAGED_WORDS};
use crate::faults::staged::{Moment, Strike, Target};
use crate::random::{Purpose, Randomness};
use crate::scenario::{nodes_up_to, quiet_run};
use crate::time::SECOND;
use crate::workload::scripted::Scripted;
use crate::workload::{Asking, Workload, variant_name};

/// The values that each field has had, by its path.
#[derive(Default)]
struct Values(SortedMap<String, SortedSet<String>>);

impl Values {
    fn note(&mut self, root: &str, value: &impl Debug) {
        // The enclosing fields, each with its indentation and its text so far.
        let mut open = vec![(0, root.to_owned(), String::new())];
        for line in format!("{value:#?}").lines().skip(1) {
            let text = line.trim_start();
            let depth = line.len() - line.trim_start().len();
            while let Some((_, path, value)) = open.pop_if(|(outer, ..)| *outer >= depth) {
                self.0.entry(path).or_default().insert(value);
            }
            open.iter_mut().for_each(|(.., value)| value.push_str(text));
            if let Some(((name, rest), (_, outer, _))) = text.split_once(": ").zip(open.last()) {
                open.push((depth, format!("{outer}.{name}"), rest.to_owned()));
            }
        }
    }

    fn constant(&self) -> Vec<&str> {
        self.0.iter().filter(|(_, values)| values.len() < 2).map(|(path, _)| path.as_str()).collect()
    }
}

fn setups_of(search: Search, count: u64) -> impl Iterator<Item = Setup> {
    let simulation = searching(search);
    (1..=count).map(move |seed| simulation.setup_of_seed(seed))
}

/// Returns runs of the two searches that draw a cluster, half of each.
fn setups(count: u64) -> impl Iterator<Item = Setup> {
    setups_of(Search::Cluster, count / 2).chain(setups_of(Search::Consensus, count).skip(count as usize / 2))
}

#[test]
fn a_field_with_one_value_is_found_at_any_depth() {
    let mut values = Values::default();
    for ack_timeout_ns in [1, 2] {
        let mut config = quiet_run(&nodes_up_to(1), &["events"]);
        config.events.ack_timeout_ns = ack_timeout_ns;
        values.note("run", &config);
    }
    let constant = values.constant();
    assert!(constant.contains(&"run.events.batch") && constant.contains(&"run.groups.sessions_max"));
    assert!(!constant.contains(&"run.events.ack_timeout_ns") && !constant.contains(&"run.events"));
}

#[test]
fn seeds_vary_every_setting() {
    let mut values = Values::default();
    for mut setup in setups(120).chain(setups_of(Search::Brokers, 1)) {
        (setup.plan, setup.changes) = Default::default();
        values.note("setup", &setup);
    }
    // Besides the faults, these bound or script a run. None of them configures a node.
    let exempt = [
        "setup.broker.generator.habits",
        "setup.broker.generator.without",
        "setup.broker.placement.writers",
        "setup.broker.publishes",
        "setup.changes",
        "setup.clients.requests_max",
        "setup.disks_lost_max",
        "setup.drills",
        "setup.forks",
        "setup.mixes",
        "setup.operations_min",
        "setup.plan",
        "setup.steps_max",
    ];
    let mut constant = values.constant();
    constant.retain(|path| !exempt.contains(path));
    assert_eq!(constant, [""; 0], "no seed varies these settings");
}

/// The pairs of features that no seed may have together, each with the reason.
const APART: &[(Feature, Feature, &str)] = &[];

#[test]
fn every_pair_of_features_meets_in_300_seeds() {
    let all: Vec<Setup> = setups(300).collect();
    for first in Feature::all() {
        let with_first: Vec<&Setup> = all.iter().filter(|setup| setup.has(first)).collect();
        assert!(with_first.len() >= 50, "only {} seeds have {first}", with_first.len());
        for second in Feature::all().filter(|second| first < *second) {
            let meetings = with_first.iter().filter(|setup| setup.has(second)).count();
            match APART.iter().find(|(left, right, _)| (*left, *right) == (first, second)) {
                Some((.., reason)) => assert_eq!(meetings, 0, "{first} meets {second}, although {reason}"),
                None => assert!(meetings >= 2, "{first} meets {second} in {meetings} seeds"),
            }
        }
    }
}

#[test]
fn a_profile_adds_its_feature_and_leaves_the_seeds_that_have_it() {
    for feature in Feature::all() {
        let forcing = simulation()
            .with_focus(Focus { search: None, profile: Some(feature) })
            .expect("the workload has brokers");
        for usual in setups_of(Search::Cluster, 30) {
            let forced = forcing.setup_of_seed(usual.seed);
            assert!(forced.has(feature), "seed {} lacks {feature}", usual.seed);
            assert_eq!(forced == usual, usual.has(feature), "seed {} with {feature}", usual.seed);
            assert_eq!(forced.check_changes(), Ok(()));
        }
    }
}

#[test]
fn the_ranges_of_seeds_keep_their_features() {
    let ranges = [
        (KAFKA, Feature::Kafka),
        (KAFKA, Feature::Transactions),
        (PLACED, Feature::Placement),
        (PLACED, Feature::Splits),
        (NODE_CHANGES, Feature::NodeChanges),
    ];
    for (range, feature) in ranges {
        for seed in range.take(30) {
            assert!(simulation().setup_of_seed(seed).has(feature), "seed {seed:#x} lacks {feature}");
        }
    }
}

#[test]
fn the_smoke_swarm_has_every_feature() {
    let steps =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../.ci/steps.sh")).expect("a file");
    let list = steps.lines().find_map(|line| line.strip_prefix("readonly SMOKE_SEEDS=")).expect("the seeds");
    let seeds = list.trim_matches(['(', ')']).split(' ').map(|seed| seed.parse().expect("a seed"));
    let runs: Vec<Setup> = seeds.map(|seed| searching(Search::Cluster).setup_of_seed(seed)).collect();
    let missing: Vec<Feature> =
        Feature::all().filter(|feature| !runs.iter().any(|run| run.has(*feature))).collect();
    assert_eq!(missing, [], "choose other seeds for SMOKE_SEEDS in .ci/steps.sh");
}

#[test]
fn seeds_draw_every_staged_fault_moment_and_strike() {
    let faults: Vec<FaultKind> = setups(200).flat_map(|setup| setup.plan).map(|fault| fault.what).collect();
    for (word, _) in STAGED_WORDS {
        assert!(faults.iter().any(|fault| fault.word() == *word), "{word}");
    }
    let aimed = faults.iter().filter_map(|fault| match *fault {
        FaultKind::Aimed { moment, target, strike, .. } => Some((moment, target, strike)),
        _ => None,
    });
    let aimed: Vec<_> = aimed.collect();
    Moment::WORDS
        .iter()
        .for_each(|(moment, word)| assert!(aimed.iter().any(|one| one.0 == *moment), "{word}"));
    Target::WORDS
        .iter()
        .for_each(|(target, word)| assert!(aimed.iter().any(|one| one.1 == *target), "{word}"));
    Strike::WORDS
        .iter()
        .for_each(|(strike, word)| assert!(aimed.iter().any(|one| one.2 == *strike), "{word}"));
}

/// Returns commands that the clients of event partitions send, with the settings of several seeds.
fn event_commands() -> Vec<EventsCommand> {
    let mut commands = Vec::new();
    for drawn in setups(120).filter(|setup| setup.has_kind("events") && setup.habits.unusual_ppm > 0) {
        let mut setup = quiet_run(&nodes_up_to(1), &["events"]);
        (setup.seed, setup.events, setup.topics, setup.habits) =
            (drawn.seed, drawn.events, drawn.topics, drawn.habits);
        let mut workload = StandardWorkload::default();
        let init = &setup.groups[0];
        workload.begin(&setup);
        let mut partition = Scripted::new(init);
        partition.activate(0, Schema(3));
        for number in 0..400 {
            let asking = Asking { client: 1 + (number % 8) as u32, life: 1, number: 1 + number / 8 };
            let mut draw = Randomness::new(setup.seed, 0).draw(Purpose::Config, 0, &[number]);
            let body = workload.command(init, asking, &mut draw);
            let outcome = partition.execute((1 + number) * SECOND / 20, &body).1;
            assert_eq!(workload.answered(init, &body, &outcome), Ok(()));
            commands.push(EventsCommand::decode(&body).unwrap());
        }
    }
    commands
}

#[test]
fn event_clients_send_every_command_and_vary_every_option() {
    let commands = event_commands();
    let sent: SortedSet<String> = commands.iter().map(|command| variant_name(command).to_string()).collect();
    let expected = "AlterGroup Attach Cancel CancelHolder Carry Claim Close DeleteGroup Detach Discard Forget Forward \
        MakeGroup Occur Open Pause PauseGroup Publish Recur Redrive Remember Replace Reschedule RescheduleHolder \
        Restore Retain Seek Settle";
    assert_eq!(sent, expected.split(' ').map(str::to_owned).collect());

    let mut values = Values::default();
    for command in &commands {
        match command {
            EventsCommand::Open { config, .. } => values.note("topic", config),
            EventsCommand::Attach { options, .. } => values.note("group", options),
            EventsCommand::AlterGroup { change, .. } => values.note("change", change),
            EventsCommand::Publish { events, .. } => {
                events.iter().take(1).for_each(|one| values.note("event", one))
            }
            _ => {}
        }
    }
    assert_eq!(values.constant(), [""; 0], "no seed varies these options");
    assert!(
        ["topic.strict", "group.filter", "change.rest_max", "event.meta"]
            .iter()
            .all(|path| values.0.contains_key(*path))
    );
}

//! Checks the interfaces of a release, each recorded as a sorted text file. A line that is no
//! longer true fails a test; additions pass. The same code records a release and checks the current
//! build.

use std::collections::BTreeSet;
use std::fs;

use crate::programs::{Programs, Release, ReleaseTest};
use crate::{commands, keys, node_outputs, outputs};

/// The lines of one file.
pub type Lines = BTreeSet<String>;

pub const TESTS: [ReleaseTest; 6] = [
    ("commands_and_flags_are_accepted", |release| probe(release, "commands", commands::accepted)),
    ("variables_are_read", |release| probe(release, "variables", commands::variables_read)),
    ("configuration_keys_are_accepted", |release| probe(release, "config-keys", keys::config_accepted)),
    ("scenario_keys_are_accepted", |release| probe(release, "scenario-keys", keys::scenario_accepted)),
    ("json_keys_metrics_routes_and_protobuf_stay", check_node),
    ("json_keys_of_the_simulator_stay", |release| {
        assert_kept(release, &[("simulator-json", outputs::of_simulator(&Programs::current(), release))]);
    }),
];

/// Tests for `./check --full`.
pub const LONG_TESTS: [ReleaseTest; 1] = [("json_keys_of_benchmarks_stay", |release| {
    assert_kept(release, &[("bench-json", outputs::of_benchmarks(&Programs::current()))]);
})];

pub fn record(programs: &Programs, release: &Release) {
    let write = |name: &str, lines: Lines| {
        let path = release.interface(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, Vec::from_iter(lines).join("\n") + "\n").unwrap();
        println!("{}", path.display());
    };
    let helps = commands::helps(programs);
    write("commands", commands::list(programs, &helps));
    write("variables", commands::list_variables(programs, &helps));
    write("config-keys", keys::list_config(programs, &helps["chronon serve"]));
    write("scenario-keys", keys::list_scenario(programs));
    for (name, lines) in node_outputs::observe(programs, None) {
        write(name, lines);
    }
    write("simulator-json", outputs::of_simulator(programs, release));
    write("bench-json", outputs::of_benchmarks(programs));
}

fn check_node(release: &Release) {
    assert_kept(release, &node_outputs::observe(&Programs::current(), Some(&read(release, "metrics"))));
}

/// Tries each recorded line on the current build. `holding` returns the lines that are still true.
fn probe(release: &Release, name: &str, holding: fn(&Programs, &Lines) -> Lines) {
    assert_kept(release, &[(name, holding(&Programs::current(), &read(release, name)))]);
}

fn assert_kept(release: &Release, found: &[(&str, Lines)]) {
    let mut gone = Vec::new();
    for (name, lines) in found {
        gone.extend(read(release, name).difference(lines).map(|line| format!("{name}.txt: {line}")));
    }
    assert!(gone.is_empty(), "the release has these, and this build does not:\n{}", gone.join("\n"));
}

fn read(release: &Release, name: &str) -> Lines {
    let lines: Lines =
        fs::read_to_string(release.interface(name)).unwrap().lines().map(str::to_owned).collect();
    assert!(lines.len() > 1, "nothing is recorded in {name}.txt");
    lines
}

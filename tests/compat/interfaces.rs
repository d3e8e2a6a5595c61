//! Checks the interfaces of the last release, each recorded as a sorted text file. A line that is no
//! longer true fails a test, unless `breaks.txt` lists it; additions pass. The same code records a
//! release and checks the current build.

use std::collections::BTreeSet;
use std::fs;

use crate::programs::{Programs, Release};
use crate::{breaks, commands, keys, node_outputs, outputs};

/// The lines of one file.
pub type Lines = BTreeSet<String>;

pub const TESTS: [(&str, fn()); 5] = [
    ("commands_and_flags_are_accepted", || probe("commands", commands::accepted)),
    ("variables_are_read", || probe("variables", commands::variables_read)),
    ("configuration_keys_are_accepted", || probe("config-keys", keys::config_accepted)),
    ("scenario_keys_are_accepted", || probe("scenario-keys", keys::scenario_accepted)),
    ("json_keys_metrics_routes_openapi_and_protobuf_stay", check_node),
];

/// Tests that unpack the data of releases.
pub const UNPACKING_TESTS: [(&str, fn()); 1] = [("json_keys_of_the_simulator_stay", || {
    assert_kept(&[("simulator-json", outputs::of_simulator(&Programs::current(), &Release::ALL))]);
})];

/// Tests for `./check --full`.
pub const LONG_TESTS: [(&str, fn()); 1] = [("json_keys_of_benchmarks_stay", || {
    assert_kept(&[("bench-json", outputs::of_benchmarks(&Programs::current()))]);
})];

pub fn record(programs: &Programs, release: Release) {
    let write = |name: &str, lines: Lines| {
        let path = release.interface(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, Vec::from_iter(lines).join("\n") + "\n").unwrap();
        println!("{}", path.display());
    };
    let helps = commands::helps(programs);
    write("variables", commands::list_variables(programs, &helps));
    write("config-keys", keys::list_config(programs, &helps["chronon serve"]));
    write("scenario-keys", keys::list_scenario(programs));
    for (name, lines) in node_outputs::observe(programs, None) {
        write(name, lines);
    }
    write("simulator-json", outputs::of_simulator(programs, &[release]));
    write("commands", commands::list(programs, &helps));
    write("bench-json", outputs::of_benchmarks(programs));
}

fn check_node() {
    let metrics = Lines::from_iter(breaks::undeclared("metrics", Vec::from_iter(read("metrics"))));
    assert_kept(&node_outputs::observe(&Programs::current(), Some(&metrics)));
}

/// Tries each recorded line on the current build. `holding` returns the lines that are still true.
fn probe(name: &str, holding: fn(&Programs, &Lines) -> Lines) {
    assert_kept(&[(name, holding(&Programs::current(), &read(name)))]);
}

fn assert_kept(found: &[(&str, Lines)]) {
    let mut gone = Vec::new();
    for (name, lines) in found {
        let missing = breaks::undeclared(name, missing(&read(name), lines));
        gone.extend(missing.iter().map(|line| format!("{name}.txt: {line}")));
    }
    assert!(gone.is_empty(), "the release has these, and this build does not:\n{}", gone.join("\n"));
}

/// Returns the recorded lines that no longer hold. A line `SUBJECT requires (a, b)` also holds if the
/// subject now requires less.
pub fn missing(recorded: &Lines, found: &Lines) -> Vec<String> {
    let is_relaxed = |line: &str| {
        let Some((subject, old)) = requirement(line) else { return false };
        found
            .iter()
            .filter_map(|line| requirement(line))
            .any(|(other, new)| other == subject && new.is_subset(&old))
    };
    recorded.difference(found).filter(|line| !is_relaxed(line)).cloned().collect()
}

fn requirement(line: &str) -> Option<(&str, BTreeSet<&str>)> {
    let (subject, names) = line.strip_suffix(')')?.split_once(" requires (")?;
    Some((subject, names.split_terminator(", ").collect()))
}

fn read(name: &str) -> Lines {
    let path = Release::LAST.interface(name);
    let recorded = fs::read_to_string(&path).unwrap();
    assert!(recorded.lines().count() > 1, "nothing is recorded in {}", path.display());
    recorded.lines().map(str::to_owned).collect()
}

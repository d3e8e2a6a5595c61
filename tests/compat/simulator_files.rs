//! Checks that the scenario files and swarm results of a release load with the same meaning.

use chronon_sim::scenario::{Scenario, files_of};
use chronon_sim::standard::simulation;
use chronon_sim::units::show_span;
use serde_json::{Value, json};

use crate::programs::{Programs, Release, ReleaseTest, assert_has, json_lines, stderr};

pub const TESTS: [ReleaseTest; 2] =
    [("scenario_files_are_read", read_scenarios), ("swarm_results_are_merged", merge_results)];

/// The values that differ by release.
struct Stated {
    files: usize,
    faults_of_seed_3: usize,
    faults_of_seed_5: usize,
    groups_of_seed_5: usize,
    length_of_seed_5_ns: u64,
    swarm_seeds: [u64; 2],
    summary: Value,
    failure: Value,
    failure_status: i32,
}

impl Stated {
    fn of(release: Release) -> Self {
        match release {
            Release::V0_1 => Self {
                files: 186,
                faults_of_seed_3: 92,
                faults_of_seed_5: 51,
                groups_of_seed_5: 8,
                length_of_seed_5_ns: 72_635_941_779,
                swarm_seeds: [1, 6],
                summary: json!({
                    "runs": 6, "failed": 0, "crashes": 72, "view_changes": 229,
                    "committed": { "min": 331.0, "max": 914.0 }, "faults": { "cut": 56, "power_loss": 7 },
                    "attempts": { "took_effect": 281 }, "fates": { "accepted": 732, "dead": 138 },
                }),
                failure: json!({ "kind": "Heals", "first_seeds": [7_002_555] }),
                failure_status: 11,
            },
            Release::V0_2 => Self {
                files: 289,
                faults_of_seed_3: 100,
                faults_of_seed_5: 70,
                groups_of_seed_5: 8,
                length_of_seed_5_ns: 72_635_941_779,
                swarm_seeds: [4, 5],
                summary: json!({
                    "runs": 2, "failed": 0, "crashes": 26, "view_changes": 75,
                    "committed": { "min": 376.0, "max": 928.0 }, "faults": { "cut": 19, "power_loss": 5 },
                    "attempts": { "took_effect": 112 }, "fates": { "accepted": 164, "dead": 76 },
                }),
                failure: json!({ "kind": "AcceptedArrives", "first_seeds": [3_640_000_015_u64] }),
                failure_status: 10,
            },
            Release::V0_3 => Self {
                files: 438,
                faults_of_seed_3: 100,
                faults_of_seed_5: 43,
                groups_of_seed_5: 7,
                length_of_seed_5_ns: 40_317_970_889,
                swarm_seeds: [4, 5],
                summary: json!({
                    "runs": 2, "failed": 0, "crashes": 22, "view_changes": 38,
                    "committed": { "min": 375.0, "max": 493.0 }, "faults": { "cut": 12, "power_loss": 5 },
                    "fates": { "accepted": 1486, "dead": 159 },
                }),
                failure: json!({ "kind": "CronOnce", "first_seeds": [7_770_000_396_u64] }),
                failure_status: 10,
            },
        }
    }
}

fn read_scenarios(release: Release) {
    let folder = release.unpack("simulator", "read");
    let load =
        |path: &_| Scenario::load(path, simulation().kinds()).unwrap_or_else(|error| panic!("{error}"));
    let mut folders = vec!["scenarios", "scenarios/crashes", "scenarios/days", "seeds"];
    folders.extend((release >= Release::V0_2).then_some("scenarios/scale"));
    let stated = Stated::of(release);
    let files: Vec<_> =
        folders.iter().flat_map(|name| files_of(&folder.path().join(name)).unwrap()).collect();
    assert_eq!(
        files.iter().map(|file| load(file)).filter(|read| !read.name.is_empty()).count(),
        stated.files
    );

    let name =
        if release >= Release::V0_3 { "consensus/dueling-primaries" } else { "04-duel-of-two-primaries" };
    let duel = load(&folder.path().join(format!("scenarios/{name}.toml"))).saved_text();
    assert_lines(&duel, &["seed = \"0x4\"", "nodes = 3"]);
    assert_lines(&duel, &[&span("length", 45_000_000_000), &span("abdicate", 3_000_000_000)]);
    let faults = tables(&duel, "fault");
    assert_eq!(faults.len(), 4, "{duel}");
    for (fault, at_ms) in faults.iter().zip([5000, 6500, 20_000, 22_000]) {
        assert!(fault.contains(&span("at", at_ms * 1_000_000)), "{fault}");
    }

    // `replay --save` writes durations with nanosecond precision.
    let saved = load(&folder.path().join("saved/5.toml")).saved_text();
    assert_lines(&saved, &["seed = \"0x5\"", "nodes = 1", "segment_bytes = 327680"]);
    assert_lines(&saved, &[&span("length", stated.length_of_seed_5_ns), &span("heartbeat", 176_073_912)]);
    let groups = tables(&saved, "group");
    assert_eq!(groups.len(), stated.groups_of_seed_5);
    assert!(groups[2].contains("chunk_bytes = 65536,"), "{}", groups[2]);
    assert_eq!(tables(&saved, "fault").len(), stated.faults_of_seed_5);

    let saved = load(&folder.path().join("saved/3.toml")).saved_text();
    assert_lines(&saved, &["seed = \"0x3\"", "nodes = 3"]);
    assert_eq!(tables(&saved, "group").len(), 8);
    assert_eq!(tables(&saved, "fault").len(), stated.faults_of_seed_3);

    let ran = Programs::current().run("chronon-sim run saved/5.toml", &folder);
    assert!(ran.status.success(), "{ran:?}");
}

#[track_caller]
fn assert_lines(text: &str, expected: &[&str]) {
    for line in expected {
        assert!(text.lines().any(|found| found == *line), "`{line}` is not in:\n{text}");
    }
}

fn span(key: &str, ns: u64) -> String {
    format!("{key} = \"{}\"", show_span(ns))
}

/// Returns the text after each header `[[name]]`.
fn tables<'a>(text: &'a str, name: &str) -> Vec<&'a str> {
    text.split(&format!("[[{name}]]")).skip(1).collect()
}

fn merge_results(release: Release) {
    let folder = release.unpack("simulator", "merge");
    let merge = |arguments: &str, status| {
        let output = Programs::current().run(&format!("chronon-sim --json merge {arguments}"), &folder);
        assert_eq!(output.status.code(), Some(status), "merge {arguments}: {}", stderr(&output));
        json_lines(&output)
    };
    let stated = Stated::of(release);
    let shards = merge("swarm/1 swarm/2", 0);
    assert_has(&shards[0], &json!({ "covered": [stated.swarm_seeds], "gaps": [], "shards_missing": [] }));
    assert_has(&shards[1], &stated.summary);
    let failed = merge("swarm/failed --known sim/known.toml", stated.failure_status);
    assert_has(&failed[1], &json!({ "failed": 1, "failures": [stated.failure] }));
}

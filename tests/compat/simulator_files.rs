//! Checks that the scenario files and swarm results of a release load with the same meaning.

use chronon_sim::scenario::{Scenario, files_of};
use chronon_sim::standard::simulation;
use serde_json::{Value, json};

use crate::programs::{Programs, Release, ReleaseTest, assert_has, json_lines, stderr};

pub const TESTS: [ReleaseTest; 2] =
    [("scenario_files_are_read", read_scenarios), ("swarm_results_are_merged", merge_results)];

/// The values that differ by release.
struct Stated {
    files: usize,
    /// The plan of a saved run has all its faults but the staged ones, such as `kill` and `aimed`.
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
                faults_of_seed_3: 98,
                faults_of_seed_5: 64,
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
                faults_of_seed_3: 98,
                faults_of_seed_5: 37,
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
    let duel = load(&folder.path().join(format!("scenarios/{name}.toml"))).config;
    assert_eq!((duel.seed, duel.nodes.len(), duel.faults_ns), (4, 3, 45_000_000_000));
    assert_eq!(duel.timeouts.abdicate.as_nanos(), 3_000_000_000);
    let times: Vec<u64> = duel.plan.iter().map(|fault| fault.at.as_nanos() / 1_000_000).collect();
    assert_eq!(times, [5000, 6500, 20_000, 22_000]);

    // `replay --save` writes durations with nanosecond precision.
    let saved = load(&folder.path().join("saved/5.toml")).config;
    assert_eq!(
        (saved.seed, saved.nodes.len(), saved.groups.len(), saved.plan.len()),
        (5, 1, stated.groups_of_seed_5, stated.faults_of_seed_5)
    );
    assert_eq!(
        (saved.faults_ns, saved.timeouts.heartbeat.as_nanos()),
        (stated.length_of_seed_5_ns, 176_073_912)
    );
    assert_eq!((saved.engine.segment_bytes, saved.groups[2].archive.unwrap().chunk_bytes), (327_680, 65_536));
    let saved = load(&folder.path().join("saved/3.toml")).config;
    assert_eq!(
        (saved.seed, saved.nodes.len(), saved.groups.len(), saved.plan.len()),
        (3, 3, 8, stated.faults_of_seed_3)
    );

    let ran = Programs::current().run("chronon-sim run saved/5.toml", &folder);
    assert!(ran.status.success(), "{ran:?}");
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

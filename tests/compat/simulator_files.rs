//! Checks that the scenario files and swarm results of a release load with the same meaning.

use chronon_sim::scenario::{Scenario, files_of};
use chronon_sim::standard::simulation;
use serde_json::json;

use crate::folder::Folder;
use crate::programs::{Programs, Release, ReleaseTest, assert_has, json_lines, stderr};

pub const TESTS: [ReleaseTest; 2] =
    [("scenario_files_are_read", read_scenarios), ("swarm_results_are_merged", merge_results)];

fn read_scenarios(release: &Release) {
    let folder = Folder::new("compat-scenarios");
    release.unpack("simulator", &folder);
    let load =
        |path: &_| Scenario::load(path, simulation().kinds()).unwrap_or_else(|error| panic!("{error}"));
    let folders = ["scenarios", "scenarios/crashes", "scenarios/days", "seeds"];
    let files: Vec<_> =
        folders.iter().flat_map(|name| files_of(&folder.path().join(name)).unwrap()).collect();
    assert_eq!(files.iter().map(|file| load(file)).filter(|read| !read.name.is_empty()).count(), 142 + 44);

    let duel = load(&folder.path().join("scenarios/04-duel-of-two-primaries.toml")).config;
    assert_eq!((duel.seed, duel.nodes.len(), duel.faults_ns), (4, 3, 45_000_000_000));
    assert_eq!(duel.timeouts.abdicate.as_nanos(), 3_000_000_000);
    let times: Vec<u64> = duel.plan.iter().map(|fault| fault.at.as_nanos() / 1_000_000).collect();
    assert_eq!(times, [5000, 6500, 20_000, 22_000]);

    // `replay --save` writes durations with nanosecond precision.
    let saved = load(&folder.path().join("saved/5.toml")).config;
    assert_eq!((saved.seed, saved.nodes.len(), saved.groups.len(), saved.plan.len()), (5, 1, 8, 51));
    assert_eq!((saved.faults_ns, saved.timeouts.heartbeat.as_nanos()), (72_635_941_779, 176_073_912));
    assert_eq!((saved.engine.segment_bytes, saved.groups[2].archive.unwrap().chunk_bytes), (327_680, 65_536));
    let saved = load(&folder.path().join("saved/3.toml")).config;
    assert_eq!((saved.seed, saved.nodes.len(), saved.groups.len(), saved.plan.len()), (3, 3, 8, 92));

    let ran = Programs::current().run("chronon-sim run saved/5.toml", &folder);
    assert!(ran.status.success(), "{ran:?}");
}

fn merge_results(release: &Release) {
    let folder = Folder::new("compat-swarm");
    release.unpack("simulator", &folder);
    let merge = |arguments: &str, status| {
        let output = Programs::current().run(&format!("chronon-sim --json merge {arguments}"), &folder);
        assert_eq!(output.status.code(), Some(status), "merge {arguments}: {}", stderr(&output));
        json_lines(&output)
    };
    let shards = merge("swarm/1 swarm/2", 0);
    assert_has(&shards[0], &json!({ "covered": [[1, 6]], "gaps": [], "shards_missing": [] }));
    let summary = json!({
        "runs": 6, "failed": 0, "crashes": 72, "view_changes": 229,
        "committed": { "min": 331.0, "max": 914.0 }, "faults": { "cut": 56, "power_loss": 7 },
        "attempts": { "took_effect": 281 }, "fates": { "accepted": 732, "dead": 138 },
    });
    assert_has(&shards[1], &summary);
    let failed = merge("swarm/failed --known sim/known.toml", 11);
    assert_has(
        &failed[1],
        &json!({ "failed": 1, "failures": [{ "kind": "Heals", "first_seeds": [7_002_555] }] }),
    );
}

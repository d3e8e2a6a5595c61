//! Swarms of a guest: shards, resuming, forks, JUnit, tests and the watchdog.

use std::fs;
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::register::Register;
use super::{failing_seed, testbed};
use crate::process::{Settings, Testbed, main_with};

/// Runs a command, in which `@` stands for the folder, and checks its exit status.
#[track_caller]
fn expect(folder: &Path, status: u8, line: &str) {
    let words = line
        .split(' ')
        .map(|word| word.strip_prefix('@').map_or(word.into(), |name| folder.join(name).into()));
    assert_eq!(main_with::<Register>("register", words), ExitCode::from(status), "{line}");
}

#[test]
fn shards_are_resumed_and_merged_into_one_report() {
    let temporary = tempfile::tempdir().expect("a folder");
    let folder = temporary.path();
    let read = |name| fs::read_to_string(folder.join(name)).expect("the file");
    expect(folder, 0, "swarm --seeds 4 --without no-sync --shard 1/2 --out @a");
    expect(folder, 14, "merge @a --junit @all.xml");
    assert!(read("all.xml").contains("shards without results: 2/2"));
    expect(folder, 0, "swarm --seeds 4 --without no-sync --shard 2/2 --out @b");

    let results = read("b/results.jsonl");
    fs::write(folder.join("b/results.jsonl"), &results[..results.len() - 9]).expect("a torn line");
    expect(folder, 14, "merge @a @b");
    expect(folder, 2, "swarm --without no-sync --out @b");
    expect(folder, 2, "swarm --out @b --resume");
    expect(folder, 0, "swarm --without no-sync --out @b --resume");
    expect(folder, 2, "merge @a @b --junit @b/results.jsonl");
    expect(folder, 0, "merge @a @b @b --junit @all.xml");
    assert!(read("all.xml").contains(r#"tests="4" failures="0" errors="0""#));

    fs::create_dir(folder.join("c")).expect("a folder");
    fs::write(folder.join("c/results.jsonl"), results.replace(r#""trace":""#, r#""trace":"0"#))
        .expect("a copy");
    expect(folder, 13, "merge @a @b @c");
}

#[test]
fn a_file_runs_under_other_seeds_and_forks() {
    let temporary = tempfile::tempdir().expect("a folder");
    let folder = temporary.path();
    let read = |name| fs::read_to_string(folder.join(name)).expect("the file");
    let testbed = testbed::<Register>();
    let seed = failing_seed(&testbed);
    expect(folder, 10, &format!("replay {seed} --save @run.toml"));
    expect(folder, 10, &format!("swarm @run.toml --start {seed} --seeds 2 --junit @run.xml"));
    assert!(read("run.xml").contains(r#"<failure type="Linearizable""#));
    assert!(read("run.xml").contains(&format!(" --seed {seed}<")));

    expect(folder, 2, "replay 1 --fork-at 99999999 --forks 2");
    expect(folder, 0, "replay 1 --without no-sync --fork-at 100 --forks 2");
    expect(folder, 0, "replay 1 --without no-sync --save @trunk.toml");
    expect(folder, 0, "replay @trunk.toml --fork-at 100 --branch 2 --save @fork.toml");
    let [trunk, fork] = ["trunk.toml", "fork.toml"].map(|name| super::run::<Register>(&read(name)).steps);
    assert_eq!(trunk[..100], fork[..100]);
    assert_ne!(trunk, fork);
}

#[test]
fn a_swarm_in_a_test_reports_a_scenario_that_fails_too() {
    let testbed = testbed::<Register>();
    let seed = failing_seed(&testbed);
    let report = testbed.swarm(1..=seed).shrink_for(Duration::from_millis(50)).run().expect("a report");
    assert_eq!((report.exit, report.runs, &report.failed), (10, seed, &[seed].into()));
    assert_eq!(super::run::<Register>(&report.shrunk.expect("a scenario")).exit_code(), 10);

    let failing = testbed.swarm(seed..=seed).shrink_for(Duration::ZERO);
    let panic = crate::panics::catch(|| failing.assert_holds()).expect_err("the seed fails");
    assert!(panic.message.contains(&format!("replay: swarm({seed}..={seed})")), "{panic:?}");
    testbed.with_option("no-sync", false).expect("the option exists").swarm(seed..=seed).assert_holds();
}

#[test]
fn the_watchdog_names_the_seed_that_hangs() {
    static GATE: Mutex<()> = Mutex::new(());
    let _closed = GATE.lock().expect("the gate");
    let mut settings = Settings::of::<Register>();
    settings.call = Arc::new(|_, _| {
        drop(GATE.lock());
        None
    });
    let testbed = Testbed::with_settings::<Register>(settings).expect("valid settings");
    let report =
        testbed.swarm(7..=99).jobs(1).seed_timeout(Duration::from_millis(50)).run().expect("a report");
    assert_eq!((report.exit, report.runs), (12, 1));
    assert!(report.to_string().starts_with("FAILED seed 7\n  hangs: "), "{report}");
}

#[test]
fn a_swarm_for_a_time_merges_only_after_a_clean_end() {
    let temporary = tempfile::tempdir().expect("a folder");
    let folder = temporary.path();
    // A time limit could give any number of runs, so a swarm of one seed loses its count instead.
    expect(folder, 0, "swarm --seeds 1 --without no-sync --out @a");
    let results = fs::read_to_string(folder.join("a/results.jsonl")).expect("the results");
    let results = results.replace(r#""seeds":1"#, r#""seeds":null"#);
    fs::write(folder.join("a/results.jsonl"), &results).expect("the results");
    expect(folder, 0, "merge @a");

    let mut settings = Settings::of::<Register>();
    // The stored seed runs again as it did. Any later one stops the swarm.
    let call = settings.call.clone();
    let resumer = std::thread::current().id();
    settings.call = Arc::new(move |id, draw| {
        assert_eq!(std::thread::current().id(), resumer, "the swarm stops here");
        call(id, draw)
    });
    let broken = Testbed::with_settings::<Register>(settings).expect("valid settings");
    let words = "swarm --without no-sync --for 1h --resume --out".split(' ').map(Into::into);
    assert_eq!(broken.main_with("register", words.chain([folder.join("a").into()])), ExitCode::from(2));
    expect(folder, 14, "merge @a");
    expect(folder, 0, "swarm --without no-sync --for 1ms --jobs 1 --resume --out @a");
    expect(folder, 0, "merge @a");

    let header = results.split_inclusive('\n').next().expect("a header");
    fs::write(folder.join("results.jsonl"), header).expect("results without runs");
    expect(folder, 14, "merge @a @.");
}

#[test]
fn a_failed_command_replaces_an_earlier_junit_report() {
    let temporary = tempfile::tempdir().expect("a folder");
    let folder = temporary.path();
    let report = folder.join("all.xml");
    let has_error = || fs::read_to_string(&report).expect("the report").contains(r#"errors="1""#);
    for line in
        ["swarm @missing.toml", "swarm --with nothing", "swarm --start 0xffffffffffffffff", "merge @a"]
    {
        fs::write(&report, "passed").expect("a report");
        expect(folder, 2, &format!("{line} --junit @all.xml"));
        assert!(has_error(), "{line}");
    }
    fs::write(&report, "passed").expect("a report");
    testbed::<Register>().swarm(1..=1).jobs(0).junit(&report).run().expect_err("no threads");
    assert!(has_error());
    expect(folder, 2, "swarm --out @a --junit @a/results.jsonl");
    assert!(!folder.join("a").exists());
}

#[test]
fn a_prepared_thread_has_the_stack_of_a_main_thread() {
    let mut settings = Settings::of::<Register>();
    settings.prepare_thread = Some(|_| _ = std::hint::black_box(&mut [0_u8; 3 << 20]));
    let testbed = Testbed::with_settings::<Register>(settings).expect("valid settings");
    assert_eq!(testbed.run(&testbed.parse("nodes = 1").expect("a scenario")).failure, None);
}

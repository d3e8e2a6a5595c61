//! Seeds and `exhaust` find each planted bug, and nothing in the correct store.

use std::process::ExitCode;

use super::{Planted, testbed};
use crate::commands::Guest;
use crate::store::{ExhaustLimits, Scenario, Store, Testbed, main_with};

const TWO_COMMITS: &str =
    r#"steps = [{ do = "commit", put = { a = 8 } }, { do = "commit", put = { a = 8, b = 8 } }]"#;

fn kind_of(testbed: &Testbed, scenario: &Scenario) -> Option<&'static str> {
    testbed.run(scenario).failure.map(|failure| failure.kind)
}

fn kind_of_steps(testbed: &Testbed, steps: &str) -> Option<&'static str> {
    kind_of(testbed, &testbed.parse(&format!("steps = [{steps}]")).unwrap())
}

#[test]
fn a_correct_store_passes_on_the_disks_that_it_supports() {
    for options in [&["torn-sectors", "lossy-sync"], &["in-place", "retry-sync"]] {
        testbed(options).swarm(1..=50).assert_holds();
    }
}

#[test]
fn seeds_find_and_shrink_each_planted_bug() {
    let bugs: [(&[&str], &str); 10] = [
        (&["no-sync"], "Opens"),
        (&["no-dir-sync"], "Durable"),
        (&["save-each-write"], "Atomic"),
        (&["hide-errors"], "Durable"),
        (&["unwrap"], "HandlesErrors"),
        (&["retry-sync", "lossy-sync"], "Opens"),
        (&["in-place", "torn-sectors"], "Intact"),
        (&["careless-recovery"], "Durable"),
        (&["forget-on-compact"], "Current"),
        (&["refuse-compact"], "Works"),
    ];
    for (options, kind) in bugs {
        let testbed = testbed(options);
        let mut scenarios = (1..500).map(|seed| testbed.draw(seed));
        let failing = scenarios.find(|scenario| kind_of(&testbed, scenario) == Some(kind)).expect(options[0]);
        let text = testbed.shrink(&failing, &|| false).unwrap().to_toml();
        let small = testbed.parse(&text).unwrap();
        assert_eq!(kind_of(&testbed, &small), Some(kind), "{text}");
        assert!(small.steps.len() <= 4, "{text}");
    }
}

#[test]
fn default_seeds_find_a_store_that_repeats_a_failed_sync() {
    let mut testbed = Testbed::new::<Planted>().unwrap();
    for name in Planted::OPTIONS {
        testbed = testbed.with_option(name, *name == "retry-sync").unwrap();
    }
    assert!((1..1000).any(|seed| kind_of(&testbed, &testbed.draw(seed)).is_some()));
}

#[test]
fn only_a_second_fault_finds_a_bug_in_recovery() {
    let testbed = testbed(&["careless-recovery"]);
    let result = testbed.exhaust(&testbed.parse(TWO_COMMITS).unwrap(), ExhaustLimits::default(), &|| false);
    assert_eq!(result.depth, 1);
    assert_eq!(result.failed.unwrap().1.kind, "Durable");
}

#[test]
fn exhaust_says_whether_it_sampled_or_stopped() {
    let testbed = testbed(&[]);
    let scenario = testbed.parse(TWO_COMMITS).unwrap();
    for (images, is_sampled) in [(8, false), (7, true)] {
        let result = testbed.exhaust(&scenario, ExhaustLimits { depth: 1, images }, &|| false);
        assert_eq!((result.failed, result.depth, result.sampled_points > 0), (None, 1, is_sampled));
    }
    assert_eq!(testbed.exhaust(&scenario, ExhaustLimits::default(), &|| true).depth, 0);
}

#[test]
fn an_unacknowledged_commit_may_appear_and_then_vanish() {
    let steps = r#"{ do = "commit", put = { a = 8 }, fault = "kill", at = "sync_dir 1" }, { do = "read", fault = "crash" }"#;
    assert_eq!(kind_of_steps(&testbed(&[]), steps), None);
}

#[test]
fn a_dead_process_can_neither_acknowledge_nor_panic() {
    for option in ["hide-errors", "unwrap"] {
        let steps = r#"{ do = "commit", put = { a = 8 }, fault = "crash", at = "write 1" }"#;
        assert_eq!(kind_of_steps(&testbed(&[option]), steps), None);
    }
}

#[test]
fn atomicity_is_checked_without_durability() {
    testbed(&["no-dir-sync"]).ignoring("Durable").unwrap().swarm(1..=15).assert_holds();
    let steps = r#"{ do = "commit", put = { a = 8, b = 8 }, fault = "enospc", at = "write 2" }"#;
    assert_eq!(
        kind_of_steps(&testbed(&["save-each-write"]).ignoring("Durable").unwrap(), steps),
        Some("Atomic")
    );
}

#[test]
fn a_run_that_differs_or_checks_nothing_does_not_pass() {
    assert_eq!(kind_of_steps(&testbed(&[]), ""), Some("compared nothing"));
    let testbed = testbed(&["global-state"]);
    assert_eq!(testbed.run_twice(&testbed.draw(1)).failure.unwrap().kind, "not deterministic");
}

#[test]
fn reports_name_the_lost_change_and_escape_the_text_of_the_store() {
    let testbed = testbed(&["no-dir-sync", "unwrap", "torn-sectors"]);
    let text = r#"steps = [{ do = "commit", fault = "crash", lose = ["2"] }, { do = "commit", fault = "eio", at = "call 1" }]"#;
    let scenario = testbed.parse(text).unwrap();
    let report = testbed.run(&scenario);
    let timeline = testbed.sections(&scenario, &report)[0].lines.join("\n");
    assert!(timeline.contains("change 2, the rename of draft to db: LOST"), "{timeline}");
    assert!(timeline.contains("[2J") && !timeline.contains('\x1b'), "{timeline}");
    assert!(Testbed::verdict(&scenario, &report).figures.contains("0 sectors torn"));
    assert!(!Testbed::page("run", "replay", &scenario, &report).contains("</script>\\"));
}

#[test]
fn the_command_exhaust_saves_a_run_that_replays() {
    let folder = tempfile::tempdir().unwrap();
    let [workload, found] = ["workload", "found"].map(|name| folder.path().join(name).display().to_string());
    std::fs::write(&workload, TWO_COMMITS).unwrap();
    let run = |words: &[&str]| main_with::<Planted>("planted", words.iter().map(Into::into));
    assert_eq!(
        run(&["exhaust", &workload, "--out", &found, "--for", "1h", "--with", "no-sync"]),
        ExitCode::from(10)
    );
    assert_eq!(run(&["replay", &found]), ExitCode::from(10));
    assert_eq!(run(&["exhaust", &workload, "--out", &workload]), ExitCode::from(2));
}

//! The register of `docs/simulator/your-protocol.md`: its bug is found, shrunk and explained.

use std::cell::Cell;

use super::register::Register;
use super::{failing_seed, testbed};
use crate::commands::Explanation;

#[test]
fn the_guide_shows_the_example_which_has_under_100_lines() {
    let example = include_str!("../../examples/register.rs");
    assert!(example.lines().count() < 100);
    assert!(include_str!("../../../../docs/simulator/your-protocol.md").contains(example));
}

#[test]
fn the_correct_register_passes_and_repeats_exactly() {
    let testbed = testbed::<Register>().with_option("no-sync", false).expect("the option exists");
    for seed in 1..=5 {
        let report = testbed.run_twice(&testbed.draw(seed).expect("a scenario"));
        assert_eq!(report.failure, None, "seed {seed}");
        assert!(report.answered >= 20, "seed {seed}");
    }
}

#[test]
fn the_missing_sync_is_found_shrunk_and_explained() {
    let testbed = testbed::<Register>();
    let large = testbed.draw(failing_seed(&testbed)).expect("a scenario");
    // The first rounds do most of the work, so a budget keeps the test short.
    let polls = Cell::new(0);
    let shrunk = testbed.shrink(&large, &|| polls.replace(polls.get() + 1) > 300).expect("the run fails");
    assert_eq!((shrunk.failure.kind, shrunk.failure.exit), ("Linearizable", 10));
    assert!(
        shrunk.scenario.faults() <= 2 && shrunk.scenario.requests() <= large.requests() / 20,
        "{}",
        shrunk.scenario.to_toml()
    );

    let small = testbed.parse(&shrunk.scenario.to_toml()).expect("a shrunk scenario is valid");
    let explanation = Explanation::of(&testbed, &small, 1);
    assert_eq!(explanation.report.failure, Some(shrunk.failure));
    assert!(explanation.parts.contains(&("the option no-sync".to_owned(), true)), "{}", explanation.text());
    assert!(
        explanation.section("causes").iter().any(|line| line.contains("Query(")),
        "{}",
        explanation.text()
    );
}

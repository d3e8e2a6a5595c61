use chronon_testbed::store::{ExhaustLimits, Testbed};

use crate::adapter::Redb;

const GROWING: &str = include_str!("../failures/crash-while-growing.toml");
const REPAIR: &str = include_str!("../failures/interrupted-repair.toml");

#[test]
fn seeds_find_the_crash_while_growing_and_shrink_it_to_the_saved_file() {
    let testbed = Testbed::new::<Redb>().unwrap().with_option("lossy-sync", false).unwrap();
    let mut scenarios = (1..=1500).map(|seed| testbed.draw(seed));
    let failing = scenarios.find(|scenario| testbed.run(scenario).failure.is_some()).expect("a seed fails");
    let small = testbed.shrink(&failing, &|| false).unwrap();
    assert_eq!(small, testbed.parse(GROWING).unwrap());
    let failure = testbed.run(&small).failure.unwrap();
    assert!(failure.kind == "Opens" && failure.what.contains("raw_file_len"), "{failure}");
}

#[test]
fn exhaust_finds_the_crash_from_the_commits_alone() {
    let testbed = Testbed::new::<Redb>().unwrap();
    let result = testbed.exhaust(&testbed.parse(GROWING).unwrap(), ExhaustLimits::default(), &|| false);
    assert_eq!(result.failed.unwrap().1.kind, "Opens");
}

#[test]
fn an_interrupted_repair_loses_a_commit_only_after_a_torn_sector() {
    for (tears, kind) in [(true, Some("Durable")), (false, None)] {
        let testbed = Testbed::new::<Redb>().unwrap().with_option("torn-sectors", tears).unwrap();
        assert_eq!(testbed.run(&testbed.parse(REPAIR).unwrap()).failure.map(|failure| failure.kind), kind);
    }
}

use chronon_testbed::store::{ExhaustLimits, Testbed};

use crate::adapter::Redb;

#[test]
fn the_runs_that_fail_on_4_1_0_pass_wherever_a_fault_strikes() {
    let testbed = Testbed::new::<Redb>().unwrap();
    let mut limits = ExhaustLimits::default();
    limits.depth = 1;
    for text in [
        include_str!("../../failures/crash-while-growing.toml"),
        include_str!("../../failures/interrupted-repair.toml"),
    ] {
        let scenario = testbed.parse(text).unwrap();
        assert_eq!(testbed.run_twice(&scenario).failure, None);
        // A fix can add a sync, which moves the saved crash to another call.
        assert_eq!(testbed.exhaust(&scenario, limits, &|| false).failed, None);
    }
}

#[test]
fn seeds_pass_if_a_failed_sync_loses_nothing() {
    Testbed::new::<Redb>().unwrap().with_option("lossy-sync", false).unwrap().swarm(1..=500).assert_holds();
}

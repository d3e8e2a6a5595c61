use chronon_testbed::store::{ExhaustLimits, Testbed};

use crate::Sqlite;

const SYNC_OFF: &str = include_str!("../failures/sync-off.toml");

fn testbed(is_sync_off: bool) -> Testbed {
    // These tests are a control, on a disk that keeps the data of a failed sync.
    let testbed = Testbed::new::<Sqlite>().unwrap().with_option("lossy-sync", false).unwrap();
    testbed.with_option("sync-off", is_sync_off).unwrap()
}

#[test]
fn seeds_pass_with_synchronous_full() {
    testbed(false).swarm(1..=300).jobs(1).assert_holds();
    testbed(false).with_option("torn-sectors", true).unwrap().swarm(1..=100).jobs(1).assert_holds();
}

#[test]
fn a_fault_at_any_call_passes_with_synchronous_full() {
    let testbed = testbed(false);
    let mut limits = ExhaustLimits::default();
    limits.depth = 1;
    assert_eq!(testbed.exhaust(&testbed.parse(SYNC_OFF).unwrap(), limits, &|| false).failed, None);
}

#[test]
fn a_commit_is_lost_with_synchronous_off() {
    let testbed = testbed(true);
    let small = testbed.shrink(&testbed.draw(1), &|| false).unwrap();
    assert_eq!(small, testbed.parse(SYNC_OFF).unwrap());
    assert_eq!(testbed.run(&small).failure.unwrap().kind, "Durable");
}

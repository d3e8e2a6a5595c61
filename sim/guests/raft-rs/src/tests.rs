//! The failures in `failures/` still happen, and the rest of raft-rs holds.

use chronon_testbed::process::{Report, Testbed};

use crate::node::Node;

const STALE_READ: &str = include_str!("../failures/stale-read.toml");
const NEXT_AT_MATCH: &str = include_str!("../failures/next-at-match.toml");

fn testbed() -> Testbed {
    Testbed::new::<Node>().expect("the declarations are valid")
}

fn run(testbed: &Testbed, file: &str) -> Report {
    testbed.run_twice(&testbed.parse(file).expect("the file is a scenario"))
}

#[test]
fn a_deposed_leader_serves_a_stale_read_after_old_messages_are_repeated() {
    let report = run(&testbed(), STALE_READ);
    let repeated = |kind| report.trace().any(|line| line.contains("repeated after") && line.contains(kind));
    assert!(
        repeated("MsgReadIndex entries=1 read=33")
            && repeated("MsgHeartbeatResponse term=1 commit=1 read=33")
    );
    assert_eq!(report.failure.expect("the run fails").kind, "Linearizable");
}

#[test]
fn the_stale_read_needs_the_read_index_and_the_repeat() {
    let through_log = testbed().with_option("reads-in-log", true).expect("the option exists");
    assert_eq!(run(&through_log, STALE_READ).failure, None);
    let without_repeat: Vec<&str> = STALE_READ.lines().filter(|line| !line.contains("{ repeat =")).collect();
    assert_eq!(run(&testbed(), &without_repeat.join("\n")).failure, None);
}

#[test]
fn an_old_rejection_moves_the_next_index_back_to_the_match_index() {
    let report = run(&testbed(), NEXT_AT_MATCH);
    let last = report.trace().last().expect("the run has steps");
    assert_eq!(report.failure.expect("the run fails").kind, "NextAboveMatch");
    assert!(last.contains("MsgAppendResponse") && last.contains("reject=1"), "{last}");
}

#[test]
fn seeds_pass_and_repeat_exactly_without_the_two_defects() {
    let testbed =
        testbed().with_option("reads-in-log", true).and_then(|testbed| testbed.ignoring("NextAboveMatch"));
    let testbed = testbed.expect("the names exist");
    for seed in 1..=20 {
        let report = testbed.run_twice(&testbed.draw(seed).expect("calls do not panic"));
        assert_eq!(report.failure, None, "seed {seed}");
        assert!(report.answered > 0, "seed {seed}");
    }
}

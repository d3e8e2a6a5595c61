//! Tests of link delays, of the expectations about waits, and of a `[broker]` without groups.

use crate::run::{Cause, Report};
use crate::scenario::Scenario;
use crate::standard;
use crate::time::MILLISECOND;

const HEAD: &str = "name = 'n'\nlength = '3s'\ncluster = { nodes = 3 }\n";

fn parse(rest: &str) -> Result<Scenario, String> {
    let text = format!("{HEAD}{rest}");
    Scenario::parse(&text, standard::simulation().kinds()).map_err(|error| error.show("a.toml", &text))
}

fn run(rest: &str) -> Report {
    let scenario = parse(rest).unwrap();
    scenario.judge(standard::simulation().run(scenario.run_config(), None))
}

fn unmet_keys(report: Report) -> Vec<String> {
    let Some(Cause::Unexpected { unmet }) = report.cause else { panic!("{:?}", report.cause) };
    unmet.into_iter().map(|unmet| unmet.key).collect()
}

#[test]
fn a_commit_takes_a_round_trip_to_the_nearest_quorum() {
    // Node 2 is the first primary.
    let expect = "expect = { latency_max = '70ms' }";
    let far_backup = run(&format!("link = [{{ from = [3], to = [1, 2], delay = '40ms' }}]\n{expect}"));
    assert_eq!(far_backup.cause, None);
    let far_primary = run(&format!("link = [{{ from = [2], to = [1, 3], delay = '40ms' }}]\n{expect}"));
    assert!(far_primary.tally.latency_ns_max >= 80 * MILLISECOND);
    assert_eq!(unmet_keys(far_primary), ["latency_max"]);
}

#[test]
fn a_group_without_its_majority_is_unavailable() {
    let fault = "fault = [{ power_loss = { at = '1s', down = '1s' } }]";
    assert_eq!(
        unmet_keys(run(&format!("{fault}\nexpect = {{ unavailable_max = '800ms' }}"))),
        ["unavailable_max"]
    );
}

#[test]
fn a_bad_link_is_named() {
    for (link, cause) in [
        ("from = [1], to = [4], delay = '1ms'", "no node 4"),
        ("from = [1], to = [1, 2], delay = '1ms'", "node 1 is in both"),
        ("from = [1, 1], to = [2], delay = '1ms'", "nodes 1 and 2 have a delay already"),
        ("from = [], to = [2], delay = '1ms'", "needs nodes in both"),
        ("from = [1], to = [2], delay = '40s'", "to 10s are allowed"),
    ] {
        let error = parse(&format!("link = [{{ {link} }}]")).unwrap_err();
        assert!(error.starts_with("a.toml:4:") && error.contains(cause), "{error}");
    }
}

#[test]
fn a_broker_brings_its_groups() {
    let kinds =
        |rest| Vec::from_iter(parse(rest).unwrap().run_config().groups.into_iter().map(|init| init.kind));
    assert_eq!(kinds("[broker]"), ["events", "catalog", "register"]);
    assert_eq!(kinds("group = [{ kind = 'bank' }]\n[broker]"), ["bank", "events", "catalog"]);
    assert!(
        parse("group = [{ id = 7, kind = 'bank' }]\n[broker]").unwrap_err().contains("no id may exceed 8")
    );
    let delivered = run("expect = { deliveries_min = 1 }\n[broker]\nfast = 1\npublish = [{ at = '1s' }]");
    assert_eq!(delivered.cause, None);
}

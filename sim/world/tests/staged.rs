//! Tests that each staged fault strikes when and where it should.

use crate::run::Report;
use crate::scenario::Scenario;
use crate::standard;

/// Runs three nodes with one fault, which must break no invariant. Returns the report and the trace.
fn run(fault: &str) -> (Report, Vec<String>) {
    let text = format!(
        "name = 'a'\nlength = '3s'\ncluster = {{ nodes = 3 }}\ngroup = [{{ kind = 'register' }}]\n\
         clients = {{ count = 1, think = '200ms' }}\nfault = [{fault}]"
    );
    let simulation = standard::simulation();
    let scenario = Scenario::parse(&text, simulation.kinds())
        .unwrap_or_else(|error| panic!("{}", error.show("a.toml", &text)));
    let mut lines = Vec::new();
    let report = simulation.run(scenario.run_config(), Some(&mut |line: &str| lines.push(line.to_owned())));
    assert_eq!(report.cause, None);
    (report, lines)
}

#[test]
fn a_kill_is_followed_by_a_power_loss() {
    let (report, _) = run("{ kill = { at = '1s', node = 1, nth = 1, down = '10ms' } }");
    assert_eq!((report.tally.faults.get("kill"), report.tally.crashes), (Some(&1), 2));
}

#[test]
fn a_rerun_delivers_the_messages_of_its_period_again() {
    let (plain, _) = run("");
    let (rerun, _) = run("{ message_rerun = { at = '500ms', for = '1s', after = '1s' } }");
    // Three nodes exchange 60 heartbeats a second.
    assert!(rerun.steps >= plain.steps + 60, "{} steps, and {} without the rerun", rerun.steps, plain.steps);
}

#[test]
fn an_aimed_fault_hits_the_actor_of_its_moment() {
    let (report, lines) = run("{ aimed = { at = '1s', moment = 'commit', strike = 'crash', for = '1s' } }");
    assert_eq!(report.tally.crashes, 1);
    assert!(lines.iter().any(|line| line.contains("node 2 in group 1: aimed crash")), "node 2 leads view 1");
}

#[test]
fn an_aimed_fault_is_spared_if_its_moment_never_comes() {
    let (report, _) = run("{ aimed = { at = '1s', moment = 'promotion', strike = 'crash', for = '1s' } }");
    assert_eq!((report.tally.spared.get("aimed"), report.tally.crashes), (Some(&1), 0));
}

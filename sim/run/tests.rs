use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use chronon_core::kernel::{ApplyContext, ChrApplication, Chunk, Cursor, Event, QueryContext, Schema};
use chronon_core::types::GroupInit;

use super::toy::toy;
use super::{Cause, Report, gravest};
use crate::oracle::Violation;
use crate::random::Draw;
use crate::report::explain::explain_run;
use crate::scenario::{nodes_up_to, quiet_run};
use crate::time::SECOND;
use crate::workload::{Asking, Workload};
use crate::world::Failure;

#[test]
fn the_gravest_failure_gives_the_exit_status() {
    let beside =
        Some(Box::new(Cause::World(Failure::Violation(Violation::new("StateSafety", String::new())))));
    let what = "step 3".to_owned();
    assert_eq!(Cause::NotDeterministic { what, beside }.exit_code(), 13);
    assert_eq!(gravest([0, 0]), 0);
    assert_eq!(gravest([11, 12, 14]), 12);
    assert_eq!(gravest([13, 11]), 11);
    assert_eq!(gravest([15, 14, 0]), 14);
    assert_eq!(gravest([12, 10, 11]), 10);
    assert_eq!(gravest([]), 0);
}

#[test]
fn failures_of_one_line_of_an_oracle_have_one_key() {
    let report = |op: u64| Violation::new("StateSafety", format!("op {op}"));
    let one = report(1);
    let other = report(2);
    let elsewhere = Violation::new("StateSafety", "op 1".to_owned());
    let key = |violation| Cause::World(Failure::Violation(violation)).key();
    assert_eq!(key(one.clone()), key(other));
    assert_ne!(key(one.clone()), key(elsewhere));
    assert!(key(one).site.contains("tests.rs:"));
}

#[test]
fn halt_reasons_are_compared_without_their_numbers() {
    let halt = |reason: &str| {
        let node = chronon_core::types::NodeId::new(1);
        Cause::World(Failure::Halt { node, reason: reason.to_owned() }).key()
    };
    assert_eq!(halt("storage: no manifest 17 in 2 areas"), halt("storage: no manifest 4 in 1 areas"));
    assert_ne!(halt("storage: no manifest 17"), halt("disk: write 17 failed"));
}

/// A nondeterministic application that replies from a global clock, which ticks every 101 calls.
#[derive(Clone, Debug)]
struct Clocked;

static CALLS: AtomicU64 = AtomicU64::new(0);

impl ChrApplication for Clocked {
    const SCHEMA: Schema = Schema(1);
    type State = u64;
    type QueryRequest = ();
    type QueryResponse = ();
    type Error = ();

    fn genesis(&self, _group: &GroupInit) -> u64 {
        0
    }

    fn apply(&self, state: &mut u64, _event: Event<'_>, _ctx: &mut ApplyContext<'_>) -> Result<Bytes, ()> {
        *state = CALLS.fetch_add(1, Ordering::Relaxed) / 101;
        Ok(Bytes::copy_from_slice(&state.to_le_bytes()))
    }

    fn query(&self, _state: &u64, _request: (), _ctx: &mut QueryContext) {}

    fn snapshot(&self, _state: &u64, _from: Cursor, _out: &mut Chunk) -> Option<Cursor> {
        None
    }

    fn restore(&self, _state: &mut u64, _from: Schema, _chunk: &[u8]) -> Result<(), ()> {
        Ok(())
    }
}

/// A workload that requests the time.
#[derive(Clone, Debug)]
struct Asks;

impl Workload<Clocked> for Asks {
    fn kinds(&self) -> &[&'static str] {
        &["clocked"]
    }

    fn command(&mut self, _group: &GroupInit, _asking: Asking, _draw: &mut Draw) -> Bytes {
        Bytes::new()
    }
}

#[test]
fn a_failure_that_does_not_repeat_is_reported_as_nondeterminism() {
    let simulation = toy(Clocked, Asks);
    let mut config = quiet_run(&nodes_up_to(3), &["clocked"]);
    config.faults_ns = 5 * SECOND;
    // Skip runs in which the clock ticks during an oracle's own check, which detects the cause
    // directly.
    let mut runs = (0..50).map(|_| simulation.run(config.clone(), None));
    let differs = |report: &Report| report.cause.as_ref().is_some_and(|cause| cause.word() == "StateSafety");
    let first = runs.find(differs).expect("the clock ticks between two replicas");
    let cause = simulation.confirm_failure(first, config.clone()).cause.expect("it fails");
    assert_eq!(cause.exit_code(), 13);
    let told = cause.to_string();
    assert!(told.starts_with("not deterministic: two runs of the same seed differ"), "{told}");
    let explanation = explain_run(&simulation, &config, &|report| report, 2, &|_| ());
    assert!(explanation.parts.is_empty() && explanation.no_return.is_none());
    assert!(explanation.to_string().ends_with("the run is not deterministic"), "{explanation}");
}

#[test]
fn an_aborted_run_ends_at_once() {
    let simulation = toy(Clocked, Asks);
    let config = quiet_run(&nodes_up_to(3), &["clocked"]);
    let looks = std::cell::Cell::new(0);
    let report = simulation.execute_unless(config, || looks.replace(looks.get() + 1) == 20);
    assert!(report.steps <= 20 && report.simulated.as_nanos() < SECOND, "{} steps", report.steps);
}

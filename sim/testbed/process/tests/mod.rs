//! Tests of the testbed, with small guests that each have one defect.

mod aims;
mod checks;
mod commands;
mod environment;
mod failures;
mod files;
mod guide;
mod links;
#[path = "../../examples/register.rs"]
#[expect(dead_code, reason = "the example's `main` runs only in its own program")]
mod register;
mod swarms;

use super::{Process, Report, Testbed};

fn testbed<P: Process>() -> Testbed {
    Testbed::new::<P>().expect("the declarations are valid")
}

/// Runs the scenario with this text.
fn run<P: Process>(text: &str) -> Report {
    let testbed = testbed::<P>();
    testbed.run(&testbed.parse(text).expect("the scenario is valid"))
}

/// Returns the lines of the trace that contain `part`.
fn lines(report: &Report, part: &str) -> Vec<String> {
    report.trace().filter(|line| line.contains(part)).collect()
}

/// Returns the first seed that fails.
fn failing_seed(testbed: &Testbed) -> u64 {
    let fails = |seed: &u64| testbed.run(&testbed.draw(*seed).expect("a scenario")).failure.is_some();
    (1..=200).find(fails).expect("one of 200 seeds fails")
}

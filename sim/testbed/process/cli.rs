//! Gives a [`Process`] the testbed's commands, and swarms in tests.

use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::process::ExitCode;

use serde_json::json;

use super::guest::Process;
use super::scenario::{FILE_BYTES_MAX, Fork, Scenario};
use super::testbed::Testbed;
use super::trace::Detail;
use super::verdict::{Failure, Report};
use super::{explain, page};
use crate::commands::{
    self, FailureText, Guest, GuestCommand, RunOptions, Section, Session, Size, Strikes, Swarm, Verdict,
};
use crate::search::needs::Part;
use crate::units::plural;

/// Runs the simulator's commands for `P`, with the arguments of this process. Call it from `main`.
///
/// `program` is the command that starts the program. It appears in help and in replay commands.
pub fn main<P: Process>(program: &str) -> ExitCode {
    main_with::<P>(program, std::env::args_os().skip(1))
}

/// Like [`main`], with the words that follow the program's name.
pub fn main_with<P: Process>(program: &str, arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    run(Testbed::new::<P>().map_err(|error| error.to_string()), program, arguments.into_iter().collect())
}

/// Not generic, so that a guest's build does not compile the commands again.
fn run(testbed: Result<Testbed, String>, program: &str, arguments: Vec<OsString>) -> ExitCode {
    let about = "Simulate clusters of this protocol with injected faults, and check their invariants";
    commands::main(program, about, arguments, |command: GuestCommand, json| {
        command.prepare_junit(program)?;
        command.run(Session::new(testbed?, program, json))
    })
}

impl Testbed {
    /// Prepares a swarm for a test, as in `testbed.swarm(1..=100).assert_holds()`.
    pub fn swarm(&self, seeds: RangeInclusive<u64>) -> Swarm {
        Swarm::new(self.clone(), seeds)
    }

    /// Like [`main_with`], for a testbed whose settings are chosen at run time.
    pub fn main_with(self, program: &str, arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
        run(Ok(self), program, arguments.into_iter().collect())
    }
}

impl Guest for Testbed {
    type Report = Report;

    const TOTALS: &'static [&'static str] = &["answered"];
    const FILE_BYTES_MAX: u64 = FILE_BYTES_MAX;

    fn with_option(self, name: &str, is_on: bool) -> Result<Self, String> {
        Self::with_option(self, name, is_on).map_err(|error| error.0)
    }

    fn ignoring(self, invariant: &str) -> Result<Self, String> {
        Self::ignoring(self, invariant).map_err(|error| error.0)
    }

    fn draw(&self, seed: u64) -> Result<Scenario, String> {
        Self::draw(self, seed).map_err(|error| error.0)
    }

    fn parse(&self, text: &str) -> Result<Scenario, String> {
        Self::parse(self, text).map_err(|error| error.0)
    }

    fn to_toml(scenario: &Scenario) -> String {
        scenario.to_toml()
    }

    fn size(scenario: &Scenario) -> Size {
        scenario.size()
    }

    fn run(&self, scenario: &Scenario, options: RunOptions) -> Report {
        self.run_with(
            scenario,
            if options.is_detailed { Detail::States } else { Detail::Steps },
            options.twice,
        )
    }

    fn failure(report: &Report) -> Option<Failure> {
        report.failure.clone()
    }

    fn describe(failure: &Failure) -> FailureText {
        let Failure { kind, exit, what, promise, site, diagram, .. } = failure.clone();
        FailureText { exit, kind, site, what, headline: failure.to_string(), promise, details: diagram }
    }

    fn verdict(_: &Scenario, report: &Report) -> Verdict {
        let steps = report.steps.len() as u64;
        let seconds = report.end_ns() as f64 / 1e9;
        let extra = [
            ("node", json!(report.failure.as_ref().and_then(|failure| failure.node))),
            ("simulated_ns", json!(report.end_ns())),
            ("answered", json!(report.answered)),
        ];
        Verdict {
            steps,
            hash: report.hash(),
            figures: format!(
                "{seconds:.1} s simulated, {}, {} answered",
                plural(steps, "step"),
                report.answered
            ),
            extra: extra.into_iter().map(|(key, value)| (key.to_owned(), value)).collect(),
            marks: report.marks.iter().map(|(name, mark)| (name.clone(), mark.count)).collect(),
        }
    }

    fn strikes(_: &Scenario, report: &Report) -> Strikes {
        Strikes {
            count: report.struck.len(),
            missed: report.unstruck.iter().map(ToString::to_string).collect(),
        }
    }

    fn trace(report: &Report) -> impl Iterator<Item = String> {
        report.trace()
    }

    fn sections(&self, scenario: &Scenario, report: &Report) -> Vec<Section> {
        explain::sections(self, scenario, report)
    }

    fn parts<'a>(&self, scenario: &'a Scenario, failure: &Failure) -> Vec<Part<'a, Scenario>> {
        explain::parts(scenario, failure)
    }

    fn page(name: &str, replay: &str, scenario: &Scenario, report: &Report) -> String {
        page::page(name, replay, scenario, report)
    }

    fn fork(scenario: &Scenario, step: u64, branch: u64) -> Option<Scenario> {
        let mut scenario = scenario.clone();
        scenario.forks.retain(|fork| fork.step < step);
        scenario.forks.push(Fork { step, branch });
        Some(scenario)
    }

    fn marks(&self) -> Vec<&'static str> {
        self.settings().marks.clone()
    }

    fn is_repeatable(&self) -> bool {
        self.settings().is_repeatable
    }
}

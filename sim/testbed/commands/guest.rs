//! The interface between the commands and a kind of guest.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::system::{FailureText, Size};
use crate::exit::{INVARIANT_BROKE, NO_PROGRESS, STOPPED};
use crate::search::needs::Part;
use crate::search::shrink::Subject;

/// A kind of guest. An implementation gets `swarm`, `replay`, `shrink`, `explain` and `merge`.
pub(crate) trait Guest: Subject + Clone + Send + 'static {
    /// All that is known about a finished run.
    type Report;

    /// The numbers among [`Verdict::extra`] that a swarm adds up, and prints as in `12 answered`.
    const TOTALS: &'static [&'static str];
    /// The largest size of a scenario file.
    const FILE_BYTES_MAX: u64;

    /// Applies `--with` or `--without` to every plan that is drawn or read.
    fn with_option(self, name: &str, is_on: bool) -> Result<Self, String>;
    /// Applies `--ignore` likewise.
    fn ignoring(self, invariant: &str) -> Result<Self, String>;

    fn draw(&self, seed: u64) -> Result<Self::Plan, String>;
    fn parse(&self, text: &str) -> Result<Self::Plan, String>;
    fn to_toml(plan: &Self::Plan) -> String;
    fn size(plan: &Self::Plan) -> Size;

    /// Runs a plan. A failing run is repeated, because nondeterminism may be its cause.
    fn run(&self, plan: &Self::Plan, options: RunOptions) -> Self::Report;
    fn failure(report: &Self::Report) -> Option<Self::Failure>;
    fn describe(failure: &Self::Failure) -> FailureText;
    fn verdict(plan: &Self::Plan, report: &Self::Report) -> Verdict;
    fn strikes(plan: &Self::Plan, report: &Self::Report) -> Strikes;
    /// Returns one line for each step.
    fn trace(report: &Self::Report) -> impl Iterator<Item = String>;
    /// Returns what `explain` prints before the parts that the failure needs.
    fn sections(&self, plan: &Self::Plan, report: &Self::Report) -> Vec<Section>;
    /// Lists the parts of a failing plan that `explain` removes in turn.
    fn parts<'a>(&self, plan: &'a Self::Plan, failure: &Self::Failure) -> Vec<Part<'a, Self::Plan>>;
    /// Renders the HTML report. `replay` is the command that repeats the run.
    fn page(name: &str, replay: &str, plan: &Self::Plan, report: &Self::Report) -> String;

    /// Returns the plan that takes other random choices after `step` steps, if the guest has forks.
    fn fork(_plan: &Self::Plan, _step: u64, _branch: u64) -> Option<Self::Plan> {
        None
    }

    /// Returns the marks that a swarm should reach.
    fn marks(&self) -> Vec<&'static str> {
        Vec::new()
    }

    /// Returns false if two runs of one plan may differ, as they do in real time.
    fn is_repeatable(&self) -> bool {
        true
    }
}

/// Runs `plan` and returns its failure, or else the reason why it cannot be shrunk.
pub(crate) fn shrinkable<G: Guest>(guest: &G, plan: &G::Plan) -> Result<G::Failure, String> {
    if !guest.is_repeatable() {
        return Err("the runs of this guest do not repeat, so they cannot be shrunk".to_owned());
    }
    let report = guest.run(plan, RunOptions::default());
    let failure = G::failure(&report).ok_or("the run does not fail: there is nothing to shrink")?;
    let FailureText { exit, headline, .. } = G::describe(&failure);
    if ![INVARIANT_BROKE, NO_PROGRESS, STOPPED].contains(&exit) {
        return Err(format!("{headline}; this kind of failure cannot be shrunk"));
    }
    Ok(failure)
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RunOptions {
    /// True if the trace will be shown, so costly details are worth recording.
    pub(crate) is_detailed: bool,
    /// True to run a passing plan twice too, and compare the runs.
    pub(crate) twice: bool,
}

/// The figures of a run, whether it passed or failed.
#[derive(Default)]
pub(crate) struct Verdict {
    pub(crate) steps: u64,
    pub(crate) hash: u64,
    /// The text between the plan's size and the trace hash, such as `90 steps, 4 answered`.
    pub(crate) figures: String,
    /// Further members of the run's JSON object.
    pub(crate) extra: Map<String, Value>,
    /// The number of times that the run reached each mark.
    pub(crate) marks: BTreeMap<String, u64>,
}

/// The outcome of a plan's faults.
pub(crate) struct Strikes {
    pub(crate) count: usize,
    /// Describes each fault that never struck.
    pub(crate) missed: Vec<String>,
}

/// A part of an explanation. One without lines is not printed.
pub(crate) struct Section {
    pub(crate) title: &'static str,
    pub(crate) lines: Vec<String>,
    /// The section's key and value in JSON output.
    pub(crate) key: &'static str,
    pub(crate) value: Value,
}

impl Section {
    /// Creates a section whose JSON value is its lines.
    pub(crate) fn new(title: &'static str, key: &'static str, lines: Vec<String>) -> Self {
        Self { title, key, value: lines.clone().into(), lines }
    }
}

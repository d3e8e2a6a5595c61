//! Explains a failing run in text: its timeline, the violated invariant, the point of no return,
//! and the parts of the run that the failure needs.

mod digest;
mod needs;
mod no_return;
mod story;
mod timeline;

use std::fmt;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use chronon_core::kernel::ChrApplication;
use chronon_core::types::Protocol;

use super::hits::nodes_text;
use crate::config::Setup;
use crate::oracle::promise_of;
use crate::record::chronicle::Chronicle;
use crate::run::{Cause, Report, Simulation};
use crate::search::shrink::is_shrinkable;
use crate::time::WorldTime;
use crate::units::plural;
use crate::words::Words;
use crate::workload::Workload;
pub use needs::{Need, Part};
pub use no_return::NoReturn;
pub(crate) use story::Narrator;
pub use story::Told;
use timeline::group_of;
pub(crate) use timeline::story_of;

/// The explanation of one run.
#[derive(Clone, Debug)]
pub struct Explanation {
    /// A description of the groups, clients and fault count.
    pub setup: String,
    /// The timeline, in order.
    pub story: Vec<Told>,
    /// The result of the run.
    pub report: Report,
    /// The statement of the violated invariant, if there is one.
    pub promise: Option<&'static str>,
    /// The trace of the last step. Empty if the run passed.
    pub last_step: String,
    /// The point of no return. `None` if the run passed or its failure cannot be shrunk.
    pub no_return: Option<NoReturn>,
    /// The result of removing each part. Empty if the run passed or is not deterministic.
    pub parts: Vec<Part>,
}

/// Runs `config` and explains the result.
///
/// `judge` may turn a report into a failure, for example because of a scenario's expectations.
/// `tell` is called with the purpose of each finished run, for progress output.
pub(crate) fn explain_run<A, W>(
    simulation: &Simulation<A, W>,
    config: &Setup,
    judge: &(dyn Fn(Report) -> Report + Sync),
    jobs: usize,
    tell: &(dyn Fn(&'static str) + Sync),
) -> Explanation
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let (listener, told) = mpsc::channel();
    let narrator = Box::new(story::Narrator::new(listener, Words::new(W::describe, &config.groups)));
    // Trace lines stay off: formatting them takes several times as long as the run.
    let (report, chronicle) = simulation.execute_for_report(config.clone(), vec![narrator]);
    tell("the original run");
    // The analysis is valid only for a deterministic run, so check that for every kind of failure.
    let report = match &report.cause {
        Some(cause) if is_shrinkable(cause) => simulation.compare_with_another(report, config.clone()),
        _ => report,
    };
    let report = judge(report);
    let last_step =
        if report.cause.is_some() { last_step(simulation, config, report.steps) } else { String::new() };
    let mut story = story_of(config, told, &chronicle, &report);
    if let Some(group) = group_of(report.cause.as_ref()) {
        story.retain(|told| told.group.is_none_or(|other| other == group));
    }
    let promise = report.cause.as_ref().and_then(|cause| promise_of(cause.word()));
    let parts = match &report.cause {
        // Each run would give a different answer.
        Some(Cause::NotDeterministic { .. }) | None => Vec::new(),
        Some(cause) => needs::parts(simulation, config, (judge, cause), jobs, tell),
    };
    let no_return = find_no_return(simulation, config, &report, jobs);
    tell("the point of no return");
    Explanation { setup: setup(config, &chronicle), story, report, promise, last_step, no_return, parts }
}

/// Returns the last trace line of a run that takes `steps` steps.
fn last_step<A: ChrApplication, W: Workload<A>>(
    simulation: &Simulation<A, W>,
    config: &Setup,
    steps: u64,
) -> String {
    let Ok(mut world) = simulation.begin(config.clone(), Vec::new(), false) else { return String::new() };
    // Stop well before the end, because a resumed node takes several steps at once.
    let near = steps.saturating_sub(STEPS_NEAR);
    world.run_while(Instant::now(), &mut None, |world| world.steps() < near);
    world.keep_lines();
    let mut last = String::new();
    let mut keep = |line: &str| line.clone_into(&mut last);
    world.run_while(Instant::now(), &mut Some(&mut keep), |_| true);
    shortened(&last)
}

/// Number of final steps for which trace lines are recorded.
const STEPS_NEAR: u64 = 1_000;

/// Finds the point after which the failure in `report` was unavoidable. Returns `None` if the run
/// passed or its failure cannot be shrunk, such as an unmet expectation.
pub(crate) fn find_no_return<A, W>(
    simulation: &Simulation<A, W>,
    config: &Setup,
    report: &Report,
    jobs: usize,
) -> Option<NoReturn>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let has_futures = report.cause.as_ref().is_some_and(is_shrinkable);
    has_futures.then(|| no_return::find(simulation, config, report, jobs, NO_RETURN_TIME_MAX))
}

/// The time limit of the search for the point of no return. The result of a test must not depend on
/// the load of its machine.
const NO_RETURN_TIME_MAX: Duration = Duration::from_secs(if cfg!(test) { 3600 } else { 30 });

/// Maximum number of characters shown per trace line.
const SHOWN_MAX: usize = 600;

/// Truncates each line of a step, because log entries are long.
fn shortened(step: &str) -> String {
    let cut = |line: &str| match line.char_indices().nth(SHOWN_MAX) {
        Some((end, _)) => format!("{} ...", &line[..end]),
        None => line.to_owned(),
    };
    step.lines().map(cut).collect::<Vec<_>>().join("\n")
}

/// Describes the groups, the clients and the number of faults.
pub(crate) fn setup(config: &Setup, chronicle: &Chronicle) -> String {
    let mut groups: Vec<String> = config
        .groups
        .iter()
        .map(|init| {
            let raft = if config.consensus.of(init.group) == Protocol::Raft { ", raft" } else { "" };
            format!("group {} ({}{raft}) on {}", init.group, init.kind, nodes_text(&init.voters))
        })
        .collect();
    if !chronicle.founded.is_empty() {
        groups.push(format!("{} founded by placement", plural(chronicle.founded.len(), "more group")));
    }
    let clients: Vec<String> = config.client_ids().iter().map(ToString::to_string).collect();
    format!(
        "{}; clients {}; {} planned",
        groups.join("; "),
        clients.join(", "),
        plural(config.plan.len(), "fault")
    )
}

impl Explanation {
    /// Returns the time at which the trouble began: the point of no return, or else the first fault.
    fn trouble(&self) -> WorldTime {
        if let Some(NoReturn::After { at, .. }) = self.no_return {
            return at;
        }
        self.story.iter().find(|told| told.is_planned).map_or(WorldTime::ZERO, |told| told.at)
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n", self.setup)?;
        let failure = self.report.cause.as_ref().map(ToString::to_string).unwrap_or_default();
        digest::write(f, &self.story, self.trouble(), &failure)?;
        let at = self.report.simulated.to_string();
        let Some(cause) = &self.report.cause else {
            write!(f, "{at:>14}  the run ends: all held")?;
            let Some(stall) = &self.report.stall else { return Ok(()) };
            return write!(f, ", stalled, which beyond_budget allows: {stall}");
        };
        writeln!(f, "{at:>14}  FAILED {cause}")?;
        if let Some(promise) = self.promise {
            writeln!(f, "\nThe invariant {}: {promise}.", cause.word())?;
        }
        if !self.last_step.is_empty() {
            writeln!(f, "\nThe last step:\n{}", self.last_step)?;
        }
        if let Some(no_return) = &self.no_return {
            writeln!(f, "\n{no_return}")?;
        }
        if matches!(cause, Cause::NotDeterministic { .. }) {
            return write!(
                f,
                "\nThe parts of the run that the failure needs cannot be determined: the run is not \
                 deterministic"
            );
        }
        if self.parts.is_empty() {
            return write!(f, "\nThe run has no faults: the workload alone causes the failure.");
        }
        writeln!(f, "\nThe parts of the run that the failure needs, found by removing each in turn:")?;
        for part in &self.parts {
            writeln!(f, "  {:<12} {}", part.need.word(), part.what)?;
        }
        let needed = self.parts.iter().filter(|part| part.need != Need::Not).count();
        write!(f, "{needed} of {} parts are needed", self.parts.len())
    }
}

#[cfg(test)]
mod tests;

//! A failing run in words: what happened, in order, which promise it broke, and which parts of it are needed, and from
//! when on it could not be escaped any more.

mod needs;
mod no_return;
mod story;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use chronon_core::kernel::ChrApplication;
use chronon_core::types::GroupId;

use crate::config::WorldConfig;
use crate::oracle::promise_of;
use crate::run::{Cause, Report, Simulation};
use crate::search::shrink::is_shrinkable;
use crate::workload::Workload;
use crate::world::{Deviation, Failure};
pub use needs::{Need, Part};
pub use no_return::NoReturn;
pub(crate) use story::Narrator;
pub use story::Told;

/// A run in words.
#[derive(Clone, Debug)]
pub struct Explanation {
    /// What was run.
    pub setup: String,
    /// What happened, in order.
    pub story: Vec<Told>,
    /// How it ended.
    pub report: Report,
    /// The promise that was broken; none when all held or no invariant broke.
    pub promise: Option<&'static str>,
    /// The last step before the end, as the trace shows it; empty when all held.
    pub last_step: String,
    /// When it could be escaped no more; none when all held, or only what a scenario expects was missing.
    pub no_return: Option<NoReturn>,
    /// What happens without each part; empty when all held, and of a run that does not repeat.
    pub parts: Vec<Part>,
}

/// Runs `config` and tells what happened. `judge` has the last word on a run: a scenario may expect something. `tell` hears of each run
/// that is over, and what it was for.
pub fn explain<A, W>(
    simulation: &Simulation<A, W>,
    config: &WorldConfig,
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
    let narrator = Box::new(story::Narrator::new(listener));
    // Without lines, which take several times as long as what they tell of.
    let report = simulation.run_beside(config.clone(), vec![narrator], None);
    tell("the run itself");
    // What a run hangs by is known only if it repeats, whatever it fails by.
    let report = match &report.cause {
        Some(cause) if is_shrinkable(cause) => simulation.compare_with_another(report, config.clone()),
        _ => report,
    };
    let report = judge(report);
    let last_step =
        if report.cause.is_some() { last_step(simulation, config, report.steps) } else { String::new() };
    let mut story = story_of(config, told, &report);
    if let Some(group) = group_of(report.cause.as_ref()) {
        story.retain(|told| told.group.is_none_or(|other| other == group));
    }
    let promise = report.cause.as_ref().and_then(|cause| promise_of(cause.word()));
    let parts = match &report.cause {
        // What it hangs by is another thing each time.
        Some(Cause::NotDeterministic { .. }) | None => Vec::new(),
        Some(cause) => needs::parts(simulation, config, (judge, cause), jobs, tell),
    };
    let no_return = point_of_no_return(simulation, config, &report, jobs);
    tell("the point of no return");
    Explanation { setup: setup(config), story, report, promise, last_step, no_return, parts }
}

/// The last thing that happens in a run of so many steps, as the trace shows it.
fn last_step<A: ChrApplication, W: Workload<A>>(
    simulation: &Simulation<A, W>,
    config: &WorldConfig,
    steps: u64,
) -> String {
    let Ok(mut world) = simulation.begin(config.clone(), Vec::new(), false) else { return String::new() };
    // A node that was paused takes several steps at once.
    let near = steps.saturating_sub(STEPS_NEAR);
    world.run_while(Instant::now(), &mut None, |world| world.steps() < near);
    world.keep_lines();
    let mut last = String::new();
    let mut keep = |line: &str| line.clone_into(&mut last);
    world.run_while(Instant::now(), &mut Some(&mut keep), |_| true);
    shortened(&last)
}

/// Steps before the end of a run from which on its lines are kept.
const STEPS_NEAR: u64 = 1_000;

/// When the failure of a run could be escaped no more; none when all held, or only what a scenario expects was missing.
pub fn point_of_no_return<A, W>(
    simulation: &Simulation<A, W>,
    config: &WorldConfig,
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

/// How long the point of no return is looked for.
const NO_RETURN_TIME_MAX: Duration = Duration::from_secs(30);

/// What a narrator told of a run of `config`, and its faults, in order.
pub(crate) fn story_of(
    config: &WorldConfig,
    told: impl IntoIterator<Item = Told>,
    report: &Report,
) -> Vec<Told> {
    let mut story = plan_story(config, report);
    story.extend(told);
    // What a fault does is told after the fault.
    story.sort_by_key(|told| told.at);
    story
}

/// Characters of a line of the trace that are shown.
const SHOWN_MAX: usize = 600;

/// Each line of a step up to a bound: entries are long.
fn shortened(step: &str) -> String {
    let cut = |line: &str| match line.char_indices().nth(SHOWN_MAX) {
        Some((end, _)) => format!("{} ...", &line[..end]),
        None => line.to_owned(),
    };
    step.lines().map(cut).collect::<Vec<_>>().join("\n")
}

/// The group in which an invariant broke.
fn group_of(cause: Option<&Cause>) -> Option<GroupId> {
    match cause? {
        Cause::World(Failure::Violation(violation)) => violation.group,
        _ => None,
    }
}

/// Who takes part, and how much goes wrong.
pub(crate) fn setup(config: &WorldConfig) -> String {
    let groups: Vec<String> = config
        .groups
        .iter()
        .map(|init| {
            let voters: Vec<String> = init.voters.iter().map(ToString::to_string).collect();
            format!("group {} ({}) on nodes {}", init.group, init.kind, voters.join(", "))
        })
        .collect();
    let clients: Vec<String> = config.client_ids().iter().map(ToString::to_string).collect();
    format!("{}; clients {}; {} faults planned", groups.join("; "), clients.join(", "), config.plan.len())
}

/// The changes that were wanted and the faults that began before the end, and when these were over; of what was not carried out as
/// planned, why.
fn plan_story(config: &WorldConfig, report: &Report) -> Vec<Told> {
    let (end, mut story) = (report.simulated, Vec::new());
    let planned = |at, group, what| Told { at, group, what, is_planned: true };
    for change in config.changes.iter().filter(|change| change.at <= end) {
        let idle = report.idle_changes.iter().find(|idle| idle.change == *change);
        let why = idle.map_or_else(String::new, |idle| format!(": {}", idle.why));
        let what = format!("change: {} of group {}{why}", change.what, change.group);
        story.push(planned(change.at, Some(change.group), what));
    }
    let deviations: BTreeMap<usize, &Deviation> =
        report.deviations.iter().map(|deviation| (deviation.place, deviation)).collect();
    for (place, fault) in config.plan.iter().enumerate().filter(|(_, fault)| fault.at <= end) {
        if let Some(deviation) = deviations.get(&place) {
            story.push(planned(fault.at, None, format!("fault: {deviation}")));
            continue;
        }
        story.push(planned(fault.at, None, format!("fault: {}", fault.what)));
        // Who was killed tells itself when it is back.
        let Some(for_ns) = fault.what.clone().span_mut().copied().filter(|_| !fault.what.kills()) else {
            continue;
        };
        let at = fault.at.after(for_ns);
        if at <= end && at.as_nanos() < config.faults_ns {
            story.push(planned(at, None, format!("over: {}", fault.what)));
        }
    }
    story
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n", self.setup)?;
        let ends = self.story.len().saturating_sub(STORY_LAST);
        let mut left_out = 0;
        for (place, Told { at, what, is_planned, .. }) in self.story.iter().enumerate() {
            if !is_planned && (STORY_FIRST..ends).contains(&place) {
                left_out += 1;
                continue;
            }
            if left_out > 0 {
                writeln!(f, "{:>14}  ({left_out} left out, which --json has)", "...")?;
                left_out = 0;
            }
            writeln!(f, "{:>14}  {what}", at.to_string())?;
        }
        let at = self.report.simulated.to_string();
        let Some(cause) = &self.report.cause else {
            write!(f, "{at:>14}  the run ends: all held")?;
            let Some(stall) = &self.report.stall else { return Ok(()) };
            return write!(f, ", stalled, which beyond_budget allows: {stall}");
        };
        writeln!(f, "{at:>14}  FAILED {cause}")?;
        if let Some(promise) = self.promise {
            writeln!(f, "\nThe promise of {}: {promise}.", cause.word())?;
        }
        if !self.last_step.is_empty() {
            writeln!(f, "\nThe last step:\n{}", self.last_step)?;
        }
        if let Some(no_return) = &self.no_return {
            writeln!(f, "\n{no_return}")?;
        }
        if matches!(cause, Cause::NotDeterministic { .. }) {
            return write!(f, "\nWhich parts of it are needed nobody can tell: the run does not repeat");
        }
        writeln!(f, "\nWithout each part of it:")?;
        for part in &self.parts {
            writeln!(f, "  {:<12} {}", part.need.word(), part.what)?;
        }
        let needed = self.parts.iter().filter(|part| part.need != Need::Not).count();
        write!(f, "{needed} of {} parts are needed", self.parts.len())
    }
}

/// Lines of a long story that are shown from its beginning, and from its end, whatever they tell.
const STORY_FIRST: usize = 8;
const STORY_LAST: usize = 60;

#[cfg(test)]
mod tests;

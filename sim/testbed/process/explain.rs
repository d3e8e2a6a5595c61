//! Explains a run: its timeline, the steps that led to its failure, and the parts that it needs.

use std::collections::BTreeMap;

use super::causes::chain;
use super::scenario::Scenario;
use super::testbed::Testbed;
use super::trace::{Detail, Event, Output, Step};
use super::verdict::{Failure, Report};
use crate::time::WorldTime;
use crate::units::show_span;

/// Returns the faults, restarts and changes of role, and the requests that matter, with their times.
///
/// A small run lists all requests and repeated messages. A large one lists only the requests that
/// show its failure.
pub(super) fn timeline(scenario: &Scenario, report: &Report) -> Vec<(u64, String)> {
    let is_small = scenario.requests() + scenario.faults() <= SMALL_PARTS_MAX;
    let matters = |id: &u64| {
        let is_evidence = report.failure.as_ref().is_some_and(|failure| failure.requests.contains(id));
        is_evidence || (is_small && scenario.requests.iter().any(|request| request.id == *id))
    };
    let mut lines = Vec::new();
    let mut roles = BTreeMap::new();
    for step in &report.steps {
        let is_told = match &step.event {
            Event::Fault(_) | Event::Healed => true,
            Event::Reset { .. } | Event::SyncFailed(_) => is_small,
            Event::Start => step.at_ns > 0,
            Event::Asks { id, .. } | Event::GivesUp { id } => matters(id),
            Event::Message { is_repeat, .. } => *is_repeat && is_small,
            Event::Stop { .. } | Event::Timeout | Event::Synced(_) | Event::Request { .. } => false,
        };
        lines.extend(is_told.then(|| (step.at_ns, step.headline())));
        if let Some(role) = step.role
            && roles.insert(step.node, role) != Some(role)
            && step.at_ns > 0
        {
            lines.push((step.at_ns, format!("node {} {role}", step.node)));
        }
        let replies =
            step.outputs.iter().filter(|output| matches!(output, Output::Reply { id, .. } if matters(id)));
        lines.extend(replies.map(|reply| (step.at_ns, format!("node {} {reply}", step.node))));
    }
    lines
}

/// The explanation of one run.
pub(super) struct Explanation {
    pub(super) report: Report,
    pub(super) timeline: Vec<(u64, String)>,
    /// The chain of messages that ends in the failing step.
    pub(super) causes: Vec<String>,
    /// The last state of each node.
    pub(super) states: Vec<String>,
    /// Each part of the scenario, and true if the failure goes away without it.
    pub(super) parts: Vec<(String, bool)>,
    /// Number of parts that were not tried.
    pub(super) untried: usize,
}

impl Explanation {
    pub(super) fn of(testbed: &Testbed, scenario: &Scenario) -> Self {
        let report = testbed.run_with(scenario, Detail::States, false);
        let timeline = timeline(scenario, &report);
        let states = (1..=scenario.nodes).filter_map(|node| last_state(&report.steps, node)).collect();
        let (mut causes, mut parts, mut untried) = (Vec::new(), Vec::new(), 0);
        if let Some(failure) = &report.failure {
            if failure.node.is_some() {
                causes = chain(testbed, scenario, &report);
            }
            // Removals prove nothing about a run that does not repeat.
            if failure.exit != crate::exit::NOT_DETERMINISTIC {
                (parts, untried) = needs(testbed, scenario, failure);
            }
        }
        Self { report, timeline, causes, states, parts, untried }
    }

    /// Returns the text that follows the verdict.
    pub(super) fn text(&self) -> String {
        let left_out = self.timeline.len().saturating_sub(TIMELINE_LINES_MAX);
        let note = (left_out > 0).then(|| format!("{left_out} earlier lines are left out; --json has all"));
        let times = self.timeline[left_out..].iter();
        let times = times.map(|(at_ns, what)| format!("{} {what}", WorldTime::from_nanos(*at_ns)));
        let needed = self.parts.iter().filter(|(_, is_needed)| *is_needed).map(|(part, _)| part.clone());
        let mut needed: Vec<String> = needed.collect();
        let spare = self.parts.len() - needed.len();
        needed.extend((spare > 0).then(|| format!("(not {spare} other parts, each removed alone)")));
        needed.extend(
            (self.untried > 0).then(|| format!("({} parts are untried; shrink first)", self.untried)),
        );
        let sections = [
            ("Timeline", note.into_iter().chain(times).collect()),
            ("The steps that led to the failure", self.causes.clone()),
            ("The nodes at the end", self.states.clone()),
            ("The failure needs", needed),
        ];
        let section = |(title, lines): &(&str, Vec<String>)| format!("\n{title}:\n  {}", lines.join("\n  "));
        sections.iter().filter(|(_, lines)| !lines.is_empty()).map(section).collect::<Vec<_>>().join("\n")
    }
}

fn last_state(steps: &[Step], node: u64) -> Option<String> {
    let last = steps.iter().rfind(|step| step.node == node && !matches!(step.event, Event::Asks { .. }))?;
    match last.event {
        Event::Stop { .. } => Some(format!("node {node} is down")),
        _ => (!last.state.is_empty()).then(|| format!("node {node}: {}", last.state)),
    }
}

/// Runs the scenario without each of its parts. Also returns the number of parts left untried.
fn needs(testbed: &Testbed, scenario: &Scenario, failure: &Failure) -> (Vec<(String, bool)>, usize) {
    let (mut parts, mut untried) = (Vec::new(), 0);
    let mut try_without = |part: String, remove: &dyn Fn(&mut Scenario)| {
        if parts.len() == PARTS_MAX {
            untried += 1;
            return;
        }
        let mut smaller = scenario.clone();
        remove(&mut smaller);
        let other = testbed.run_once(&smaller, Detail::Steps).failure;
        parts.push((part, !other.is_some_and(|other| other.is_like(failure))));
    };
    for (index, option) in scenario.options.iter().enumerate() {
        try_without(format!("the option {option}"), &|smaller| drop(smaller.options.remove(index)));
    }
    if scenario.net.loss_ppm > 0 {
        try_without("the network's background loss".to_owned(), &|smaller| smaller.net.loss_ppm = 0);
    }
    if scenario.net.duplicate_ppm > 0 {
        try_without("the network's duplicates".to_owned(), &|smaller| smaller.net.duplicate_ppm = 0);
    }
    for (index, fault) in
        scenario.faults.iter().enumerate().filter(|(_, fault)| fault.at_ns <= failure.at_ns())
    {
        let part = format!("the fault at {}: {fault}", show_span(fault.at_ns));
        try_without(part, &|smaller| drop(smaller.faults.remove(index)));
    }
    let requests =
        scenario.requests.iter().enumerate().filter(|(_, request)| request.at_ns <= failure.at_ns());
    for (index, request) in requests {
        let part =
            chronon_text::escape_line(&format!("request {}: {}", request.id, request.call)).into_owned();
        try_without(part, &|smaller| drop(smaller.requests.remove(index)));
    }
    (parts, untried)
}

const SMALL_PARTS_MAX: usize = 30;
const TIMELINE_LINES_MAX: usize = 60;
const PARTS_MAX: usize = 60;

//! Explains a run: its timeline, the steps that led to its failure, and the parts that it needs.

use std::collections::BTreeMap;

use serde_json::json;

use super::causes::chain;
use super::scenario::Scenario;
use super::testbed::Testbed;
use super::trace::{Event, Output, Step};
use super::verdict::{Failure, Report};
use crate::commands::Section;
use crate::search::needs::Part;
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
            Event::Stop { .. }
            | Event::Timeout
            | Event::Prints
            | Event::Synced(_)
            | Event::Request { .. } => false,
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

/// Returns the timeline, the steps that led to the failure, and the last state of each node.
pub(super) fn sections(testbed: &Testbed, scenario: &Scenario, report: &Report) -> Vec<Section> {
    let timeline = timeline(scenario, report);
    let left_out = timeline.len().saturating_sub(TIMELINE_LINES_MAX);
    let note = (left_out > 0).then(|| format!("{left_out} earlier lines are left out; --json has all"));
    let shown =
        timeline[left_out..].iter().map(|(at_ns, what)| format!("{} {what}", WorldTime::from_nanos(*at_ns)));
    let value = timeline.iter().map(|(at_ns, what)| json!({ "at_ns": at_ns, "what": what })).collect();
    let has_failing_step = report.failure.as_ref().is_some_and(|failure| failure.node.is_some());
    let causes = if has_failing_step { chain(testbed, scenario, report) } else { Vec::new() };
    let states = (1..=scenario.nodes).filter_map(|node| last_state(&report.steps, node)).collect();
    vec![
        Section { title: "Timeline", lines: note.into_iter().chain(shown).collect(), key: "story", value },
        Section::new("The steps that led to the failure", "causes", causes),
        Section::new("The nodes at the end", "states", states),
    ]
}

fn last_state(steps: &[Step], node: u64) -> Option<String> {
    let last = steps.iter().rfind(|step| step.node == node && !matches!(step.event, Event::Asks { .. }))?;
    match last.event {
        Event::Stop { .. } => Some(format!("node {node} is down")),
        _ => (!last.state.is_empty()).then(|| format!("node {node}: {}", last.state)),
    }
}

/// Lists the options, sources of noise, faults and requests that came before the failure.
pub(super) fn parts(scenario: &Scenario, failure: &Failure) -> Vec<Part<'static, Scenario>> {
    let mut parts: Vec<Part<'_, Scenario>> = Vec::new();
    for (index, option) in scenario.options.iter().enumerate() {
        parts.push(Part::new(format!("the option {option}"), move |smaller: &mut Scenario| {
            drop(smaller.options.remove(index))
        }));
    }
    if scenario.net.loss_ppm > 0 {
        parts.push(Part::new("the network's background loss", |smaller: &mut Scenario| {
            smaller.net.loss_ppm = 0
        }));
    }
    if scenario.net.duplicate_ppm > 0 {
        parts.push(Part::new("the network's duplicates", |smaller: &mut Scenario| {
            smaller.net.duplicate_ppm = 0
        }));
    }
    for (index, fault) in
        scenario.faults.iter().enumerate().filter(|(_, fault)| fault.at_ns <= failure.at_ns())
    {
        let part = format!("the fault at {}: {fault}", show_span(fault.at_ns));
        parts.push(Part::new(part, move |smaller: &mut Scenario| drop(smaller.faults.remove(index))));
    }
    let requests =
        scenario.requests.iter().enumerate().filter(|(_, request)| request.at_ns <= failure.at_ns());
    for (index, request) in requests {
        let part = format!("request {}: {}", request.id, request.call);
        parts.push(Part::new(part, move |smaller: &mut Scenario| drop(smaller.requests.remove(index))));
    }
    parts
}

const SMALL_PARTS_MAX: usize = 30;
const TIMELINE_LINES_MAX: usize = 60;

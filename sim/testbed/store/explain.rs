//! Explains a store's run: its operations, its last faults in detail, and the parts to try without.

use super::report::{Failure, Operation, Position, Report};
use super::scenario::Scenario;
use crate::commands::Section;
use crate::files::event::{Damage, Event};
use crate::process::line_of;
use crate::search::needs::Part;
use crate::units::plural;

pub(super) fn sections(report: &Report) -> Vec<Section> {
    let mut timeline = Vec::new();
    for operation in &report.operations {
        timeline.push(line_of(&operation.to_string()));
        for event in &operation.events {
            if let Event::Fault { damage, .. } = event {
                timeline.push(line_of(&format!("  {event}")));
                timeline.extend(damage_lines(damage).iter().map(|line| format!("    {line}")));
            }
        }
    }
    let last_struck = report.operations.iter().rfind(|operation| operation.damage().is_some());
    let calls = last_struck.map(calls_up_to_fault).unwrap_or_default();
    vec![
        Section::new("Timeline", "timeline", tail(timeline, TIMELINE_LINES_MAX)),
        Section::new("The calls that led to the last fault", "last_calls", tail(calls, DETAIL_LINES_MAX)),
    ]
}

/// Lists the fates of a crash's changes. A long list shows those with the rarer fate.
pub(super) fn damage_lines(damage: &Damage) -> Vec<String> {
    let mut groups: Vec<(String, bool)> = damage.lines().collect();
    let count = groups.len();
    let is_mostly_kept = groups.iter().filter(|(_, is_kept)| *is_kept).count() * 2 >= count;
    if count > DETAIL_LINES_MAX {
        groups.retain(|(_, is_kept)| *is_kept != is_mostly_kept);
    }
    let mut lines = tail(groups.iter().map(|(line, _)| line_of(line)).collect(), DETAIL_LINES_MAX);
    if (1..count).contains(&groups.len()) {
        lines.push(format!(
            "all other changes: {}",
            if is_mostly_kept { "kept" } else { "LOST in whole or in part" }
        ));
    }
    lines
}

pub(super) fn parts<'a>(scenario: &'a Scenario, failure: &Failure) -> Vec<Part<'a, Scenario>> {
    let reached = match failure.position {
        Position::Before(step) => &scenario.steps[..step - 1],
        Position::Step(step) => &scenario.steps[..step],
        Position::End => &scenario.steps,
    };
    let mut parts = Vec::new();
    for option in &scenario.options {
        let remove = move |scenario: &mut Scenario| scenario.options.retain(|name| name != option);
        parts.push(Part::new(format!("the option {option}"), remove));
    }
    for (index, step) in reached.iter().enumerate() {
        let number = index + 1;
        let Some(fault) = &step.fault else {
            let remove = move |scenario: &mut Scenario| drop(scenario.steps.remove(index));
            parts.push(Part::new(line_of(&format!("step {number}: {}", step.action)), remove));
            continue;
        };
        let remove = move |scenario: &mut Scenario| scenario.steps[index].fault = None;
        parts.push(Part::new(format!("the {} in step {number}", fault.kind.word()), remove));
        for loss in &fault.losses {
            let remove = move |scenario: &mut Scenario| {
                let fault = scenario.steps[index].fault.as_mut().expect("the step has a fault");
                fault.losses.retain(|other| other != loss);
            };
            parts.push(Part::new(format!("the loss of \"{loss}\" in step {number}"), remove));
        }
    }
    parts
}

fn calls_up_to_fault(operation: &Operation) -> Vec<String> {
    let mut lines = Vec::new();
    for (number, event) in (1..).zip(&operation.events) {
        if matches!(event, Event::Fault { .. }) {
            lines.push(line_of(&event.to_string()));
            break;
        }
        lines.push(line_of(&format!("call {number}: {event}")));
    }
    lines
}

fn tail(mut lines: Vec<String>, count_max: usize) -> Vec<String> {
    let excess = lines.len().saturating_sub(count_max);
    if excess > 1 {
        lines.drain(..excess);
        lines.insert(0, format!("({} left out; `replay --trace` prints all)", plural(excess, "line")));
    }
    lines
}

const TIMELINE_LINES_MAX: usize = 80;
const DETAIL_LINES_MAX: usize = 12;

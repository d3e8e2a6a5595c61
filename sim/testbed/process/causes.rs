//! Follows a failing step back through the messages and syncs that caused it.
//!
//! A node often holds its outputs back until a sync completes, so the cause of an output may be any
//! input that arrived during the wait. The trace cannot tell which. We repeat the run with only the
//! first few of those inputs, and bisect for the one with which the output appears. Removing single
//! inputs would miss a cause that arrived twice.

use super::scenario::Scenario;
use super::testbed::Testbed;
use super::trace::{Detail, Event, Output, Sent, Step};
use super::verdict::Report;
use crate::exit::NOT_DETERMINISTIC;
use crate::time::WorldTime;

struct Tracer<'a> {
    testbed: &'a Testbed,
    scenario: &'a Scenario,
    report: &'a Report,
}

/// Describes the steps that led to the last step of `report`, oldest first, and its effects.
pub(super) fn chain(testbed: &Testbed, scenario: &Scenario, report: &Report) -> Vec<String> {
    let steps = &report.steps;
    let tracer = Tracer { testbed, scenario, report };
    let mut lines = Vec::new();
    let mut cause = steps.len().checked_sub(1);
    let mut message = None;
    while let Some(index) = cause
        && lines.len() < LINES_MAX
    {
        let step = &steps[index];
        lines.push(format!("{} {}", WorldTime::from_nanos(step.at_ns), step.headline()));
        cause = match &step.event {
            Event::Message { sent, .. } => {
                message = Some(sent);
                Some(sent.place.0)
            }
            _ if ends_sync(step) => Some(tracer.cause_behind_sync(index, message)),
            _ => None,
        };
    }
    lines.reverse();
    let outputs = steps.last().into_iter().flat_map(|step| &step.outputs);
    lines.extend(outputs.take(LINES_MAX).map(|output| format!("  -> {output}")));
    lines
}

impl Tracer<'_> {
    /// Returns the input during a sync that `message` needs, or that the failure needs if there is
    /// no message. If there is none, returns the step that started the sync.
    fn cause_behind_sync(&self, end: usize, message: Option<&Sent>) -> usize {
        let steps = &self.report.steps;
        let start = start_of_sync(steps, end);
        if !self.testbed.settings().is_repeatable || self.report.exit_code() == NOT_DETERMINISTIC {
            return start;
        }
        let is_input =
            |index: &usize| steps[*index].node == steps[end].node && steps[*index].has_outside_input();
        let inputs: Vec<usize> = (start + 1..end).filter(is_input).collect();
        let needed = inputs.partition_point(|input| self.is_needed(*input, message));
        inputs[..needed].last().copied().unwrap_or(start)
    }

    /// Returns true if the message or failure disappears without this input and the node's later ones.
    fn is_needed(&self, input: usize, message: Option<&Sent>) -> bool {
        let scenario = Scenario { deaf_from_step: Some(input), ..self.scenario.clone() };
        let rerun = self.testbed.run_once(&scenario, Detail::Steps);
        match message {
            Some(message) => copies(&rerun, message) < copies(self.report, message),
            None => {
                let failures = rerun.failure.as_ref().zip(self.report.failure.as_ref());
                !failures.is_some_and(|(again, first)| again.is_like(first) && again.at <= first.at)
            }
        }
    }
}

/// Counts the messages with the same link and text as `message`, up to the time of its sending.
fn copies(report: &Report, message: &Sent) -> usize {
    let steps = report.steps.iter().filter(|step| step.node == message.from && step.at_ns <= message.at_ns);
    let is_copy = |output: &&Output| matches!(output, Output::Send { sent, .. } if sent.to == message.to && sent.text == message.text);
    steps.flat_map(|step| &step.outputs).filter(is_copy).count()
}

/// Returns the step that started the sync that step `end` completes. Tokens need not be unique, but
/// the syncs of one start complete in order.
fn start_of_sync(steps: &[Step], end: usize) -> usize {
    let mut in_flight = std::collections::VecDeque::new();
    for (index, step) in steps[..end].iter().enumerate().filter(|(_, step)| step.node == steps[end].node) {
        if step.event == Event::Start {
            in_flight.clear();
        } else if ends_sync(step) {
            in_flight.pop_front();
        }
        in_flight
            .extend(step.outputs.iter().filter(|output| matches!(output, Output::Sync(_))).map(|_| index));
    }
    in_flight.pop_front().expect("a sync starts before it completes")
}

fn ends_sync(step: &Step) -> bool {
    matches!(step.event, Event::Synced(_) | Event::SyncFailed(_))
}

const LINES_MAX: usize = 8;

//! Follows a failing step back through the messages and syncs that caused it.
//!
//! A node often holds its outputs back until a sync completes, so the cause of an output may be any
//! input that arrived during the wait. The trace cannot tell which. We repeat the run without each
//! of those inputs, newest first, until the output disappears.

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
    runs_left: usize,
}

/// Describes the steps that led to the last step of `report`, oldest first, and its effects.
pub(super) fn chain(testbed: &Testbed, scenario: &Scenario, report: &Report) -> Vec<String> {
    let steps = &report.steps;
    let is_repeatable = testbed.settings().is_repeatable && report.exit_code() != NOT_DETERMINISTIC;
    let mut tracer =
        Tracer { testbed, scenario, report, runs_left: if is_repeatable { RUNS_MAX } else { 0 } };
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
    fn cause_behind_sync(&mut self, end: usize, message: Option<&Sent>) -> usize {
        let steps = &self.report.steps;
        let start = start_of_sync(steps, end);
        let is_input = |index: &usize| {
            steps[*index].node == steps[end].node
                && matches!(
                    steps[*index].event,
                    Event::Message { .. } | Event::Request { .. } | Event::Reset { .. }
                )
        };
        for index in (start + 1..end).rev().filter(is_input).take(self.runs_left) {
            self.runs_left -= 1;
            if self.is_needed(index, message) {
                return index;
            }
        }
        start
    }

    fn is_needed(&self, input: usize, message: Option<&Sent>) -> bool {
        let scenario = Scenario { withheld_step: Some(input), ..self.scenario.clone() };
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
const RUNS_MAX: usize = 40;

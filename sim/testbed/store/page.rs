//! Draws a store's run as the HTML report. The run has no clock, so each event takes a millisecond.

use serde_json::{Value, json};

use super::explain::damage_lines;
use super::report::{Operation, Outcome, Report};
use super::scenario::{Action, Scenario};
use crate::files::event::Event;
use crate::files::fault::FaultKind;
use crate::page::sketch::{BandKind, STEPS_MAX, STORY_MAX, Sketch};
use crate::process::line_of;
use crate::time::MILLISECOND;

#[derive(Default)]
struct Painter {
    sketch: Sketch,
    step_count: u64,
    left_out: u64,
    story: Vec<Value>,
    faults: Vec<Value>,
}

/// Renders the page. `name` is its title, and `replay` the command that repeats the run.
pub(super) fn page(name: &str, replay: &str, scenario: &Scenario, report: &Report) -> String {
    let step_count: u64 = report.operations.iter().map(step_count_of).sum();
    let mut painter = Painter { left_out: step_count.saturating_sub(STEPS_MAX), ..Painter::default() };
    for (id, operation) in (1..).zip(&report.operations) {
        painter.draw(id, operation);
    }
    assert_eq!(painter.step_count, step_count, "every step was counted");
    let end = step_count * MILLISECOND;
    let story_left_out = painter.story.len().saturating_sub(STORY_MAX);
    let failure = report.failure.as_ref().map(|failure| {
        json!({
            "word": failure.kind,
            "what": failure.what,
            "promise": failure.promise,
            "breaks": failure.promise.is_some(),
            "lane": STORE,
            "group": null,
        })
    });
    let facts = json!({
        "name": name,
        "replay": replay,
        "setup": format!("{}; each call is drawn as 1 ms", scenario.size()),
        "seed": scenario.seed.to_string(),
        "lanes": [{ "name": "store", "node": true }, { "name": "client" }],
        "failure": failure,
        "faults": painter.faults,
        "healed": end,
        "steps": step_count,
        "left_out": painter.left_out,
        "story": painter.story[story_left_out..],
        "story_left_out": story_left_out,
    });
    painter.sketch.page(end, facts)
}

/// Counts the events, both ends of the request, and either both ends of the reply or the client's giving up.
fn step_count_of(operation: &Operation) -> u64 {
    operation.events.len() as u64 + if operation.outcome == Outcome::Interrupted { 3 } else { 4 }
}

impl Painter {
    fn draw(&mut self, id: u64, operation: &Operation) {
        let request = format!("{}: {}", operation.position, operation.action);
        let at = self.step(CLIENT, "asks", None, &request);
        self.sketch.waits(at, CLIENT, id);
        self.sketch.send(Some(STORE), operation.action.word(), Some((id, STORE)));
        let at = self.step(STORE, operation.action.word(), Some((id, STORE)), &request);
        if operation.action == Action::Open {
            self.sketch.start(at, STORE);
        }

        // A crash that did not interrupt the operation came after its reply.
        let is_interrupted = operation.outcome == Outcome::Interrupted;
        let ends_late = !is_interrupted && matches!(operation.events.last(), Some(Event::Fault { .. }));
        let (during, after) = operation.events.split_at(operation.events.len() - usize::from(ends_late));
        self.draw_events(during);
        let result = operation.to_string();
        if is_interrupted {
            let at = self.step(CLIENT, "gives-up", None, &result);
            self.sketch.stops_waiting(at, id, BandKind::Abandoned);
        } else {
            self.step(STORE, "result", None, &result);
            let word = if operation.outcome == Outcome::Succeeded { "ok" } else { "error" };
            self.sketch.send(Some(CLIENT), word, Some((id, CLIENT)));
            let at = self.step(CLIENT, "hears", Some((id, CLIENT)), &result);
            self.sketch.stops_waiting(at, id, BandKind::Waiting);
        }
        self.tell(&result);
        self.draw_events(after);
    }

    fn draw_events(&mut self, events: &[Event]) {
        for event in events {
            let text = event.to_string();
            match event {
                Event::Call { kind, is_dirty, .. } => {
                    let at = self.step(STORE, kind.word(), None, &text);
                    if *is_dirty {
                        self.sketch.wrote(at, STORE);
                    } else {
                        self.sketch.syncs(STORE);
                        self.sketch.synced(at, STORE);
                    }
                }
                Event::Fault { kind, damage, .. } => {
                    let word = kind.word();
                    let at = self.step(STORE, word, None, &text);
                    self.tell(&text);
                    for line in damage_lines(damage) {
                        self.sketch.line(&line);
                        self.tell(&line);
                    }
                    if kind.ends_process() {
                        self.sketch.stop(at, STORE, *kind == FaultKind::Crash);
                    }
                    let text = line_of(&text);
                    self.faults.push(json!({ "at": at, "until": at, "word": word, "meaning": word, "text": text, "lanes": [STORE] }));
                }
            }
        }
    }

    /// Adds a step, and returns its time. A message is known by its operation and its receiver.
    fn step(&mut self, lane: u32, kind: &str, message: Option<(u64, u32)>, text: &str) -> u64 {
        self.sketch.is_skipping = self.step_count < self.left_out;
        self.step_count += 1;
        let at = self.step_count * MILLISECOND;
        self.sketch.step(at, lane, kind, message, &line_of(text));
        at
    }

    fn tell(&mut self, text: &str) {
        self.story.push(json!({ "at": self.step_count * MILLISECOND, "group": null, "what": line_of(text) }));
    }
}

const STORE: u32 = 0;
const CLIENT: u32 = 1;

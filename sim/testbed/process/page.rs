//! Draws a guest's run as the HTML report.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::explain::timeline;
use super::guest::Role;
use super::scenario::{Fault, Scenario};
use super::trace::{Event, Output, Step};
use super::verdict::Report;
use crate::exit::INVARIANT_BROKE;
use crate::page::sketch::{BandKind, STEPS_MAX, STORY_MAX, Sketch};

/// Renders the page. `name` is its title, and `replay` the command that repeats the run.
pub(super) fn page(name: &str, replay: &str, scenario: &Scenario, report: &Report) -> String {
    let left_out = report.steps.len().saturating_sub(STEPS_MAX as usize);
    let mut painter = Painter {
        sketch: Sketch::default(),
        nodes: scenario.nodes as u32,
        clients: Vec::new(),
        lanes: BTreeMap::new(),
    };
    for (index, step) in report.steps.iter().enumerate() {
        painter.sketch.is_skipping = index < left_out;
        painter.draw(index, step);
    }
    let end = report.end_ns();
    let nodes = (1..=scenario.nodes).map(|node| json!({ "name": format!("node {node}"), "node": true }));
    let clients = (1..=painter.clients.len()).map(|client| json!({ "name": format!("client {client}") }));
    let story = timeline(scenario, report);
    let story_left_out = story.len().saturating_sub(STORY_MAX);
    let story =
        story[story_left_out..].iter().map(|(at, what)| json!({ "at": at, "group": null, "what": what }));
    let faults = report.struck.iter().filter(|fault| fault.at_ns <= end);
    let failure = report.failure.as_ref().map(|failure| {
        json!({
            "word": failure.kind,
            "breaks": failure.exit == INVARIANT_BROKE || failure.promise.is_some(),
            "promise": failure.promise,
            "lane": failure.node.map(|node| node - 1),
            "group": null,
            "what": failure.what,
        })
    });
    let facts = json!({
        "name": name,
        "replay": replay,
        "setup": scenario.size().to_string(),
        "seed": scenario.seed.to_string(),
        "healed": scenario.length_ns,
        "steps": report.steps.len(),
        "left_out": left_out,
        "failure": failure,
        "lanes": nodes.chain(clients).collect::<Vec<_>>(),
        "faults": faults.map(|fault| fault_facts(fault, scenario.length_ns.min(end))).collect::<Vec<_>>(),
        "story": story.collect::<Vec<_>>(),
        "story_left_out": story_left_out,
    });
    painter.sketch.page(end, facts)
}

fn fault_facts(fault: &Fault, end_ns: u64) -> Value {
    json!({
        "at": fault.at_ns,
        "until": (fault.at_ns + fault.lasts_ns).min(end_ns),
        "word": fault.action.word(),
        "text": fault.to_string(),
        "meaning": fault.action.word(),
        "lanes": fault.nodes.iter().map(|node| node - 1).collect::<Vec<_>>(),
    })
}

struct Painter {
    sketch: Sketch,
    nodes: u32,
    /// The request that each client lane shows at present. A request takes the first free lane.
    clients: Vec<Option<u64>>,
    /// The lane of each request.
    lanes: BTreeMap<u64, u32>,
}

impl Painter {
    fn draw(&mut self, index: usize, step: &Step) {
        let at = step.at_ns;
        let text = step.headline();
        let lane = step.node.saturating_sub(1) as u32;
        match &step.event {
            Event::Fault(_) | Event::Healed => return,
            Event::Asks { id, .. } => return self.ask(at, *id, &text),
            Event::GivesUp { id } => {
                let lane = self.release(at, *id, BandKind::Abandoned);
                return self.sketch.step(at, lane, "gives-up", (), &text);
            }
            Event::Start => {
                self.sketch.start(at, lane);
                self.sketch.step(at, lane, "start", (), &text);
            }
            Event::Stop { loses_power } => {
                self.sketch.stop(at, lane, *loses_power);
                self.sketch.step(at, lane, "crash", (), &text);
            }
            Event::Prints => self.sketch.step(at, lane, "output", (), &text),
            Event::Timeout => self.sketch.step(at, lane, "timeout", (), &text),
            Event::Message { sent, .. } => self.sketch.step(at, lane, sent.kind(), sent.place, &text),
            Event::Reset { .. } => self.sketch.step(at, lane, "reset", (), &text),
            Event::Synced(_) | Event::SyncFailed(_) => {
                self.sketch.synced(at, lane);
                self.sketch.step(at, lane, "disk-barrier", (), &text);
            }
            Event::Request { id, .. } => self.sketch.step(at, lane, "request", ("ask", id), &text),
        }
        match step.role {
            Some(Role::Leader(term)) => self.sketch.role(at, lane, BandKind::Primary, term),
            Some(Role::Follower(term)) => self.sketch.role(at, lane, BandKind::Backup, term),
            Some(Role::Candidate(term)) => self.sketch.role(at, lane, BandKind::ViewChange, term),
            None => {}
        }
        self.draw_outputs(index, step, lane);
    }

    fn draw_outputs(&mut self, index: usize, step: &Step, lane: u32) {
        let at = step.at_ns;
        let mut heard = Vec::new();
        for (place, output) in step.outputs.iter().enumerate() {
            self.sketch.line(&output.to_string());
            match output {
                Output::Send { sent, .. } => {
                    self.sketch.send(Some(sent.to as u32 - 1), sent.kind(), sent.place)
                }
                Output::Reply { is_late: true, .. }
                | Output::Note(_)
                | Output::Mark(_)
                | Output::Buggify(_) => {}
                Output::Reply { id, answer, .. } => {
                    let client = self.release(at, *id, BandKind::Waiting);
                    self.sketch.send(Some(client), "reply", (index, place));
                    heard.push((client, place, format!("request {id} gets its reply: {answer}")));
                }
                Output::Write { .. } => self.sketch.wrote(at, lane),
                Output::Sync(_) => self.sketch.syncs(lane),
            }
        }
        if !step.state.is_empty() {
            self.sketch.line(&format!("state: {}", step.state));
        }
        for (client, place, text) in heard {
            self.sketch.step(at, client, "hears", (index, place), &text);
        }
    }

    fn ask(&mut self, at: u64, id: u64, text: &str) {
        let free = self.clients.iter().position(Option::is_none).unwrap_or_else(|| {
            self.clients.push(None);
            self.clients.len() - 1
        });
        self.clients[free] = Some(id);
        let lane = self.nodes + free as u32;
        self.lanes.insert(id, lane);
        self.sketch.waits(at, lane, id);
        self.sketch.step(at, lane, "asks", (), text);
        self.sketch.send(None, "request", ("ask", id));
    }

    /// Ends the wait of a request, and returns its lane.
    fn release(&mut self, at: u64, id: u64, how: BandKind) -> u32 {
        let lane = self.lanes[&id];
        self.clients[(lane - self.nodes) as usize] = None;
        self.sketch.stops_waiting(at, id, how);
        lane
    }
}

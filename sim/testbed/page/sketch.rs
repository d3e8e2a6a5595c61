//! Draws a guest's run. It has lanes, steps, messages and roles, but no groups and no ops.

use std::collections::{BTreeMap, VecDeque};
use std::hash::Hash;

use serde_json::{Value, json};

pub use super::bands::BandKind;
use super::bands::Bands;
use super::columns::NONE;
pub use super::render::{STEPS_MAX, STORY_MAX};
use super::render::{columns_of, rendered};
use super::tape::{About, Step, Tape};

/// A recording in progress. Times are nanoseconds, and the lanes of nodes come first.
#[derive(Default)]
pub struct Sketch {
    /// True while steps and messages are left out. Bands are always recorded.
    pub is_skipping: bool,
    tape: Tape,
    bands: Bands,
    /// The syncs in flight on each lane, oldest first.
    syncs: BTreeMap<u32, VecDeque<u64>>,
    sync_count: u64,
}

impl Sketch {
    /// Adds a step. It receives the message that was sent with the identity `came`, if one was.
    pub fn step(&mut self, at: u64, lane: u32, kind: &str, came: impl Hash, text: &str) {
        if !self.is_skipping {
            let kind = self.tape.kind(kind);
            let came = self.tape.sending_of(came);
            self.tape.step(Step { at, lane, kind, about: About::default(), came }, text);
        }
    }

    /// Adds a line to the text of the last step.
    pub fn line(&mut self, line: &str) {
        if !self.is_skipping {
            self.tape.add_line(line);
        }
    }

    /// Adds a message that the last step sends.
    pub fn send(&mut self, to: Option<u32>, kind: &str, identity: impl Hash) {
        if !self.is_skipping {
            self.tape.send(to.unwrap_or(NONE), kind, About::default(), identity);
        }
    }

    pub fn start(&mut self, at: u64, lane: u32) {
        self.bands.end(at, (lane, 0));
    }

    pub fn stop(&mut self, at: u64, lane: u32, loses_power: bool) {
        self.syncs.remove(&lane);
        if loses_power { self.bands.crash(at, lane) } else { self.bands.stop(at, lane) }
    }

    pub fn role(&mut self, at: u64, lane: u32, role: BandKind, term: u64) {
        self.bands.enter_state(at, (lane, GROUP), role, term);
    }

    pub fn wrote(&mut self, at: u64, lane: u32) {
        self.bands.wrote(at, lane);
    }

    pub fn syncs(&mut self, lane: u32) {
        self.sync_count += 1;
        self.syncs.entry(lane).or_default().push_back(self.sync_count);
        self.bands.barrier(lane, self.sync_count);
    }

    /// Completes the oldest sync of a lane.
    pub fn synced(&mut self, at: u64, lane: u32) {
        if let Some(id) = self.syncs.get_mut(&lane).and_then(VecDeque::pop_front) {
            self.bands.completed(at, lane, id);
        }
    }

    pub fn waits(&mut self, at: u64, lane: u32, request: u64) {
        self.bands.asks(at, (lane, GROUP), request);
    }

    pub fn stops_waiting(&mut self, at: u64, request: u64, how: BandKind) {
        self.bands.settles(at, request, how);
    }

    /// Renders the page. `facts` describes the run, and gets the members that describe the drawing.
    pub fn page(mut self, end: u64, mut facts: Value) -> String {
        self.bands.finish(end);
        let (columns, numbers) = columns_of(&self.tape, &self.bands.over).packed();
        facts["guest"] = json!(true);
        facts["end"] = json!(end);
        facts["groups"] = json!([{ "id": GROUP }]);
        facts["events"] = json!([]);
        facts["kinds"] = json!(self.tape.words);
        facts["bands"] = json!(BandKind::WORDS);
        facts["columns"] = json!(columns);
        rendered(&facts, &numbers, &self.tape)
    }
}

/// The one group to which all roles and requests belong.
const GROUP: u32 = 1;

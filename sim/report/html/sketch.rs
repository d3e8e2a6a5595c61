//! Draws Chronon nodes that ran outside the simulator, with the recorder of simulated runs.

use std::fmt::Display;
use std::hash::Hash;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::{GroupStatus, NodeEffect, NodeInput, NodeStatus, PeerMessage};
use chronon_core::types::{GroupId, NodeId, Now};
use chronon_testbed::page::bands::BandKind;
use chronon_testbed::page::columns::NONE;
use chronon_testbed::page::render::{columns_of, rendered};
use chronon_testbed::page::tape::{About, Step};
use serde_json::{Value, json};

use crate::config::Setup;
use crate::oracle::{Observed, Oracle as _};
use crate::report::html::abridged::abridged;
use crate::report::html::recorder::Recorder;
use crate::report::html::states::{record_step, replica};
use crate::time::WorldTime;
use crate::words::Words;

/// A drawing in progress. Times are nanoseconds and must not decrease.
pub(crate) struct ClusterSketch {
    /// True while steps and messages are left out. Roles are always recorded.
    pub(crate) is_skipping: bool,
    recorder: Recorder,
    /// The latest status of each replica, by lane and group.
    replicas: SortedMap<(u32, GroupId), GroupStatus>,
    has_node_steps: bool,
    /// The number of unanswered requests of each lane and group.
    waiting: SortedMap<(u32, u32), usize>,
}

/// Formats a value in trace notation, with long hashes and payloads cut.
pub(crate) fn abridged_text(value: &impl Display) -> String {
    abridged(value)
}

impl ClusterSketch {
    /// Returns a group's id in the page. There, 0 means all groups, so group 0 needs another id.
    pub(crate) fn id_of(group: GroupId) -> u32 {
        if group.get() == 0 { GROUP_ZERO } else { group.get() }
    }

    /// `nodes` must ascend and include every sender of a message. They get the first lanes.
    pub(crate) fn new(nodes: Vec<NodeId>) -> Self {
        // The recorder reads only the nodes and the clients of a configuration.
        let config = Setup { nodes, ..Setup::default() };
        let recorder = Recorder::new(&config, 0, Words::none());
        let replicas = SortedMap::new();
        let waiting = SortedMap::new();
        Self { is_skipping: false, recorder, replicas, has_node_steps: false, waiting }
    }

    pub(crate) fn start(&mut self, at: u64, lane: u32, text: &str) {
        self.lose_sight(at, lane);
        self.recorder.record().bands.start(at, lane);
        self.other_step(at, lane, "start", 0, || (text.to_owned(), Vec::new()));
    }

    /// Shows a node as down from now on.
    pub(crate) fn stop(&mut self, at: u64, lane: u32, kind: &str, text: &str) {
        self.recorder.record().bands.stop(at, lane);
        self.other_step(at, lane, kind, 0, || (text.to_owned(), Vec::new()));
    }

    /// Ends the bands of a node whose state is unknown from now on.
    pub(crate) fn lose_sight(&mut self, at: u64, lane: u32) {
        let mut record = self.recorder.record();
        for ((_, group), _) in self.replicas.remove_where(|(of, _), _| *of == lane) {
            record.bands.end(at, (lane, Self::id_of(group)));
        }
        record.bands.end(at, (lane, 0));
    }

    /// Adds a step of a node, which has no `status` after a panic. Returns the replicas that have
    /// entered a role or a view.
    pub(crate) fn node_step(
        &mut self,
        at: u64,
        node: NodeId,
        input: &NodeInput,
        effects: &[NodeEffect],
        status: Option<&NodeStatus>,
    ) -> Vec<GroupStatus> {
        let lane = self.recorder.record().lane(node);
        if !self.is_skipping && !std::mem::replace(&mut self.has_node_steps, true) {
            let mut record = self.recorder.record();
            self.replicas
                .iter()
                .for_each(|((lane, _), status)| record.tape.change(*lane, replica(&drawn(status))));
        }
        if !self.is_skipping {
            if let NodeInput::Disk(done) = input {
                self.observe(at, &Observed::DiskCompleted { node, done });
            }
            self.observe(at, &Observed::Input { node, boot: 0, now: Now::default(), input });
            if let Some((step, group)) = self.recorder.record().tape.steps.last_mut().zip(group_of(input)) {
                step.about.group = Self::id_of(group);
            }
        }
        let Some(status) = status else { return Vec::new() };
        let mut changed = Vec::new();
        let mut entered = Vec::new();
        for new in &status.groups {
            let old = self.replicas.insert((lane, new.group), *new);
            changed.extend((old != Some(*new)).then(|| drawn(new)));
            entered
                .extend(old.is_none_or(|old| (old.role, old.view) != (new.role, new.view)).then_some(*new));
        }
        if self.is_skipping {
            record_step(&mut self.recorder.record().bands, at, lane, status.phase, &changed);
            return entered;
        }
        self.observe(at, &Observed::Step { node, effects, status, changed: &changed });
        let is_sent = |effect: &&NodeEffect| matches!(effect, NodeEffect::Send { .. });
        let sent = effects.iter().rev().filter(is_sent);
        for (effect, sending) in sent.zip(self.recorder.record().tape.sendings.iter_mut().rev()) {
            if let NodeEffect::Send { message: PeerMessage::Group { group, .. }, .. } = effect {
                sending.about.group = Self::id_of(*group);
            }
        }
        for effect in effects {
            if let NodeEffect::Disk(op) = effect {
                self.observe(at, &Observed::DiskSubmitted { node, op });
            }
        }
        entered
    }

    /// Adds any other step. `texts` returns its input and its effects.
    pub(crate) fn other_step(
        &mut self,
        at: u64,
        lane: u32,
        kind: &str,
        group: u32,
        texts: impl FnOnce() -> (String, Vec<String>),
    ) {
        if !self.is_skipping {
            let tape = &mut self.recorder.record().tape;
            let (input, effects) = texts();
            let kind = tape.kind(kind);
            let about = About { group, ..About::default() };
            tape.step(Step { at, lane, kind, about, came: NONE }, &input);
            effects.iter().for_each(|effect| tape.add_line(effect));
        }
    }

    /// Adds a message that the last step sends.
    pub(crate) fn send(&mut self, to: Option<u32>, kind: &str, group: u32, identity: impl Hash) {
        if !self.is_skipping {
            let about = About { group, ..About::default() };
            self.recorder.record().tape.send(to.unwrap_or(NONE), kind, about, identity);
        }
    }

    /// Makes the last step the arrival of the message that was sent with `identity`, if one was.
    pub(crate) fn receive(&mut self, identity: impl Hash) {
        let tape = &mut self.recorder.record().tape;
        let came = tape.sending_of(identity);
        if let Some(step) = tape.steps.last_mut() {
            step.came = came;
        }
    }

    /// Counts a request of a lane. The lane has a band while any request to the group is open.
    pub(crate) fn waits(&mut self, at: u64, lane: u32, group: u32) {
        let count = self.waiting.entry((lane, group)).or_default();
        *count += 1;
        if *count == 1 && !self.is_skipping {
            self.recorder.record().bands.asks(at, (lane, group), operation(lane, group));
        }
    }

    pub(crate) fn stops_waiting(&mut self, at: u64, lane: u32, group: u32) {
        let count = self.waiting.entry((lane, group)).or_default();
        *count -= 1;
        if *count == 0 {
            self.recorder.record().bands.settles(at, operation(lane, group), BandKind::Waiting);
        }
    }

    /// Renders the page. `facts` describes the run, and gets the members that describe the drawing.
    pub(crate) fn page(self, end: u64, mut facts: Value) -> String {
        let mut record = self.recorder.record();
        record.bands.finish(end);
        let (columns, numbers) = columns_of(&record.tape, &record.bands.over).packed();
        facts["end"] = json!(end);
        facts["events"] = json!([]);
        facts["kinds"] = json!(record.tape.words);
        facts["bands"] = json!(BandKind::WORDS);
        facts["columns"] = json!(columns);
        rendered(&facts, &numbers, &record.tape)
    }

    fn observe(&mut self, at: u64, seen: &Observed<'_>) {
        self.recorder.observe(WorldTime::from_nanos(at), seen, &mut Vec::new());
    }
}

fn drawn(status: &GroupStatus) -> GroupStatus {
    GroupStatus { group: GroupId::new(ClusterSketch::id_of(status.group)), ..*status }
}

fn group_of(input: &NodeInput) -> Option<GroupId> {
    match input {
        NodeInput::Message { message: PeerMessage::Group { group, .. }, .. }
        | NodeInput::SideEffectDone { group, .. }
        | NodeInput::LookUp { group, .. } => Some(*group),
        NodeInput::Client { request, .. } => Some(request.group),
        NodeInput::Query { query, .. } => Some(query.group),
        NodeInput::Work { work, .. } => Some(work.group),
        NodeInput::Order { order, .. } => Some(order.group),
        NodeInput::Message { .. } | NodeInput::Disk(_) | NodeInput::Timeout | NodeInput::Leave => None,
    }
}

fn operation(lane: u32, group: u32) -> u64 {
    u64::from(lane) << 32 | u64::from(group)
}

/// The id of group 0 in the page. The page's script has the same constant.
const GROUP_ZERO: u32 = 0xffff_fffe;

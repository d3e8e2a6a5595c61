//! A passive oracle that records the steps, messages and intervals for the HTML report.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use chronon_core::collections::sorted::{Order as _, SortedMap};
use chronon_core::consensus::raft::RaftMessage;
use chronon_core::consensus::{GroupMessage, VsrMessage};
use chronon_core::engine::{DiskOp, DiskOpId};
use chronon_core::node::{Answer, GroupStatus, NodeEffect, NodeInput, NodeStatus, PeerMessage, Route};
use chronon_core::types::{EntryHeader, GroupId, Hash, NodeId, Op};
use chronon_testbed::page::bands::{BandKind, Bands};
use chronon_testbed::page::columns::NONE;
use chronon_testbed::page::tape::{About, Step, Tape};

use super::abridged::abridged;
use super::states::{record_step, record_submission, replica};
use crate::config::Setup;
use crate::env::net::{Label, MessageKind, Subject};
use crate::oracle::{Counts, Kind, Observed, Oracle, Violation};
use crate::time::WorldTime;
use crate::words::{Words, with_words};
use crate::workload::client::Session;

/// The recorded data. The caller shares it with the oracle, so it survives a panic of the world.
#[derive(Debug)]
pub(super) struct Record {
    /// The nodes, ascending. Their lanes come first.
    nodes: Vec<NodeId>,
    /// The clients, ascending.
    clients: Vec<u32>,
    pub(super) tape: Tape,
    pub(super) bands: Bands,
    /// Number of node steps still to skip. Only roles and crashes are recorded for them.
    steps_to_skip: u64,
    /// The latest status of each replica during the skipped steps, by lane and group.
    known: SortedMap<(u32, GroupId), GroupStatus>,
    /// Pending disk operations by lane and id: the step kind of the completion, and the operation's
    /// text.
    disk_ops: SortedMap<(u32, DiskOpId), (&'static str, String)>,
    /// The distinct entries seen at each group and op, in order of appearance.
    versions: HashMap<(u32, u64), Vec<Hash>>,
    /// The lane of the node that is in the middle of a step.
    pub(super) stepping: Option<u32>,
    words: Words,
}

/// The oracle, which is a shared handle to the [`Record`].
#[derive(Clone, Debug)]
pub(super) struct Recorder(Arc<Mutex<Record>>);

impl Recorder {
    /// Creates a recorder for `config` that skips the first `steps_to_skip` node steps.
    pub(super) fn new(config: &Setup, steps_to_skip: u64, words: Words) -> Self {
        let nodes = config.nodes.clone();
        let clients = config.client_ids();
        let tape = Tape::default();
        let bands = Bands::default();
        let known = SortedMap::new();
        let disk_ops = SortedMap::new();
        let versions = HashMap::new();
        let stepping = None;
        let record =
            Record { nodes, clients, tape, bands, steps_to_skip, known, disk_ops, versions, stepping, words };
        Self(Arc::new(Mutex::new(record)))
    }

    /// Locks and returns the recorded data.
    pub(super) fn record(&self) -> MutexGuard<'_, Record> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Oracle for Recorder {
    fn observe(&mut self, at: WorldTime, seen: &Observed<'_>, _found: &mut Vec<Violation>) {
        let at = at.as_nanos();
        let mut record = self.record();
        if record.steps_to_skip > 0 { record.skip(at, seen) } else { record.see(at, seen) }
    }

    fn wants(&self, _kind: Kind) -> bool {
        true
    }

    fn invariants(&self) -> &'static [&'static str] {
        &[]
    }

    fn count(&self, _counts: &mut Counts) {}

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}

impl Record {
    /// Returns the lane of `node`.
    pub(super) fn lane(&self, node: NodeId) -> u32 {
        let place = self.nodes.binary_search(&node);
        place.unwrap_or_else(|_| panic!("node {node} is not in this run")) as u32
    }

    fn lane_of_client(&self, route: u64) -> Option<u32> {
        let place = self.clients.binary_search(&Session::asks_on(Route(route)).client).ok()?;
        Some((self.nodes.len() + place) as u32)
    }

    fn skip(&mut self, at: u64, seen: &Observed<'_>) {
        match seen {
            Observed::Start { node, .. } => self.bands.start(at, self.lane(*node)),
            Observed::Crash { node, .. } => self.bands.crash(at, self.lane(*node)),
            Observed::Step { node, status, changed, .. } => {
                let lane = self.lane(*node);
                record_step(&mut self.bands, at, lane, status.phase, changed);
                self.known.extend(changed.iter().map(|status| ((lane, status.group), *status)));
                self.steps_to_skip -= 1;
                if self.steps_to_skip == 0 {
                    let known = std::mem::take(&mut self.known);
                    known
                        .into_iter()
                        .for_each(|((lane, _), status)| self.tape.change(lane, replica(&status)));
                }
            }
            _ => {}
        }
    }

    fn see(&mut self, at: u64, seen: &Observed<'_>) {
        match seen {
            Observed::Start { node, boot } => {
                let lane = self.lane(*node);
                self.bands.start(at, lane);
                self.node_event(at, lane, "start", &format!("node {node} boot {boot}"));
            }
            Observed::Crash { node, boot, .. } => {
                let lane = self.lane(*node);
                self.bands.crash(at, lane);
                self.disk_ops.retain(|(of, _), _| *of != lane);
                self.node_event(at, lane, "crash", &format!("node {node} boot {boot}"));
            }
            Observed::Rot { node, file, offset, harmed, .. } => {
                let text = format!("{file} at {offset}: {} bytes of a flush", harmed.len());
                self.node_event(at, self.lane(*node), "rot", &text);
            }
            Observed::DiskLost { node } => {
                self.node_event(at, self.lane(*node), "disk-lost", &format!("node {node}"));
            }
            Observed::Input { node, input, .. } => self.input(at, self.lane(*node), input),
            Observed::Step { node, effects, status, changed } => {
                self.stepped(at, self.lane(*node), effects, status, changed);
            }
            Observed::DiskSubmitted { node, op } => {
                let lane = self.lane(*node);
                record_submission(&mut self.bands, at, lane, op);
                self.disk_ops.insert((lane, op.id()), (answer_to(op), abridged(op)));
            }
            Observed::DiskCompleted { node, done } => self.bands.completed(at, self.lane(*node), done.id.0),
            Observed::Invoke { operation, process, group, command } => {
                let Some(lane) = self.lane_of_client(*process) else { return };
                let about = About { group: group.get(), ..About::default() };
                self.bands.asks(at, (lane, about.group), *operation);
                let text = with_words(abridged(command), self.words.command(*group, command));
                self.add(at, lane, "asks", about, NONE, &text);
                self.tape.send(
                    NONE,
                    MessageKind::Request.word(),
                    about,
                    ("ask", process, command.number.get()),
                );
            }
            Observed::Return { operation, process, group, command, answer } => {
                self.bands.settles(at, *operation, BandKind::Waiting);
                let whose = (*process, group.get(), command.number.get());
                self.client_reply(at, whose, answer);
            }
            Observed::Repeated { process, group, command, answer, .. } => {
                let whose = (*process, group.get(), command.number.get());
                self.client_reply(at, whose, answer);
            }
            Observed::Abandoned { operation, process } => {
                self.bands.settles(at, *operation, BandKind::Abandoned);
                if let Some(lane) = self.lane_of_client(*process) {
                    let about =
                        About { group: Session::asks_on(Route(*process)).group.get(), ..About::default() };
                    self.add(at, lane, "gives-up", about, NONE, &format!("operation {operation}"));
                }
            }
            // These appear in the timeline or in the text of a step.
            Observed::Begin { .. }
            | Observed::Epoch { .. }
            | Observed::Asked { .. }
            | Observed::Told { .. }
            | Observed::Applied { .. }
            | Observed::ToldOfTheDead { .. }
            | Observed::Recorded { .. }
            | Observed::Executed { .. }
            | Observed::Healed
            | Observed::Stalled { .. }
            | Observed::End => {}
        }
    }

    fn input(&mut self, at: u64, lane: u32, input: &NodeInput) {
        let mut text = with_words(abridged(input), self.words.input(input));
        let (word, about, came) = match input {
            NodeInput::Message { from, message } => {
                let came = self.tape.sending_of((self.lane(*from), lane, said(&text)));
                (Label::of(message).word(), self.about(message), came)
            }
            NodeInput::Client { route, request } => {
                let came = self.tape.sending_of(("ask", route.0, request.command.number.get()));
                let about = About { group: request.group.get(), ..About::default() };
                (MessageKind::Request.word(), about, came)
            }
            NodeInput::Query { query, .. } => (first_word(&text), about_group(query.group.get()), NONE),
            NodeInput::Order { order, .. } => (first_word(&text), about_group(order.group.get()), NONE),
            NodeInput::Work { work, .. } => (first_word(&text), about_group(work.group.get()), NONE),
            NodeInput::SideEffectDone { group, .. } | NodeInput::LookUp { group, .. } => {
                (first_word(&text), about_group(group.get()), NONE)
            }
            NodeInput::Disk(done) => {
                let (word, op) = self.disk_ops.remove(&(lane, done.id)).unwrap_or(("disk", String::new()));
                text = format!("{text} {op}");
                (word, About::default(), NONE)
            }
            NodeInput::Timeout | NodeInput::Leave => (first_word(&text), About::default(), NONE),
        };
        self.add(at, lane, word, about, came, &text);
        self.stepping = Some(lane);
    }

    fn stepped(
        &mut self,
        at: u64,
        lane: u32,
        effects: &[NodeEffect],
        status: &NodeStatus,
        changed: &[GroupStatus],
    ) {
        self.stepping = None;
        record_step(&mut self.bands, at, lane, status.phase, changed);
        changed.iter().for_each(|status| self.tape.change(lane, replica(status)));
        for effect in effects {
            let text = with_words(abridged(effect), self.words.effect(effect));
            self.tape.add_line(&text);
            match effect {
                NodeEffect::Send { to, message } => {
                    // A message to an unknown node is a failure that the report must be able to
                    // show.
                    let to = self.nodes.binary_search(to).map_or(NONE, |place| place as u32);
                    let word = Label::of(message).word();
                    let about = self.about(message);
                    self.tape.send(to, word, about, (lane, to, said(&text)));
                }
                NodeEffect::Reply { route, reply } => {
                    let Some(to) = self.lane_of_client(route.0) else { continue };
                    let about = About { ops: ops_of(&reply.answer), ..about_group(reply.group.get()) };
                    let identity = ("answer", route.0, reply.number.get());
                    self.tape.send(to, MessageKind::Reply.word(), about, identity);
                }
                _ => {}
            }
        }
    }

    /// Returns the group and the range of ops that a message concerns.
    fn about(&mut self, message: &PeerMessage) -> About {
        let PeerMessage::Group { group, body } = message else {
            return about_group(Subject::of_message(message).group);
        };
        let named = |header: &EntryHeader| (header.op().get(), Some(header.hash()));
        let unnamed = |op: &Op| (op.get(), None);
        let between = |first: Option<&EntryHeader>, last: Option<&EntryHeader>| {
            [first, last].map(|header| header.map_or((0, None), named))
        };
        let mut ends = match body {
            GroupMessage::Raft(message) => match message {
                RaftMessage::AppendEntries { entries, .. } => between(
                    entries.first().map(|entry| entry.header()),
                    entries.last().map(|entry| entry.header()),
                ),
                RaftMessage::AppendAccepted { op, hash, .. }
                | RaftMessage::QueryEntry { op, hash, .. }
                | RaftMessage::EntryAbsent { op, hash, .. } => [(op.get(), Some(*hash)); 2],
                RaftMessage::AppendRejected { prev_op: op, .. } | RaftMessage::CatchUp { to: op, .. } => {
                    [unnamed(op); 2]
                }
                _ => [(0, None); 2],
            },
            GroupMessage::Vsr(message) => match message {
                VsrMessage::Prepare { entry, .. } => [named(entry.header()); 2],
                VsrMessage::PrepareOk { from, to, hash, .. } => [unnamed(from), (to.get(), Some(*hash))],
                VsrMessage::RequestEntries { from, to } => [from, to].map(unnamed),
                VsrMessage::Entries { entries, .. } => between(
                    entries.first().map(|entry| entry.header()),
                    entries.last().map(|entry| entry.header()),
                ),
                VsrMessage::StartView { headers, .. } => between(headers.first(), headers.last()),
                VsrMessage::DoViewChange(message) => {
                    let first = message.suffix.first();
                    let last = message.suffix.last();
                    between(first.map(|entry| &entry.header), last.map(|entry| &entry.header))
                }
                VsrMessage::Covered { to } => [unnamed(to); 2],
                VsrMessage::ReadIndex { index, .. } => [unnamed(index); 2],
                VsrMessage::StartViewChange { .. }
                | VsrMessage::RequestReadIndex { .. }
                | VsrMessage::ConfirmView { .. }
                | VsrMessage::ViewConfirmed { .. }
                | VsrMessage::HandOver { .. } => [(0, None); 2],
            },
        };
        ends.order_by_key(|(op, _)| *op);
        let [(first, _), (last, hash)] = ends;
        let version = hash.map_or(0, |hash| self.version((group.get(), last), hash));
        About { group: group.get(), ops: [first, last], version }
    }

    /// Returns the index of `hash` among the entries seen at this group and op.
    fn version(&mut self, place: (u32, u64), hash: Hash) -> u32 {
        let known = self.versions.entry(place).or_default();
        let number = known.iter().position(|other| *other == hash).unwrap_or_else(|| {
            known.push(hash);
            known.len() - 1
        });
        number as u32
    }

    /// Records a reply that reaches a client.
    fn client_reply(&mut self, at: u64, (process, group, number): (u64, u32, u64), answer: &Answer) {
        let Some(lane) = self.lane_of_client(process) else { return };
        let came = self.tape.sending_of(("answer", process, number));
        let about = About { ops: ops_of(answer), ..about_group(group) };
        let text = with_words(abridged(answer), self.words.answer(GroupId::new(group), answer));
        self.add(at, lane, "hears", about, came, &text);
    }

    /// Records an event of a node that is not a step, such as a crash.
    fn node_event(&mut self, at: u64, lane: u32, word: &str, text: &str) {
        self.add(at, lane, word, About::default(), NONE, &format!("{word} {text}"));
    }

    fn add(&mut self, at: u64, lane: u32, word: &str, about: About, came: u32, text: &str) {
        let kind = self.tape.kind(word);
        self.tape.step(Step { at, lane, kind, about, came }, text);
    }
}

fn about_group(group: u32) -> About {
    About { group, ..About::default() }
}

fn ops_of(answer: &Answer) -> [u64; 2] {
    match answer {
        Answer::Committed { op, .. } => [op.get(); 2],
        _ => [0; 2],
    }
}

/// Extracts the message from the text of an input or effect, so that sender and receiver give the
/// same string.
fn said(text: &str) -> &str {
    text.split_once(" message=").map_or(text, |(_, said)| said)
}

/// Returns the step kind for the completion of `op`.
fn answer_to(op: &DiskOp) -> &'static str {
    match op {
        DiskOp::Read { .. } => "disk-read",
        DiskOp::Write { .. } => "disk-write",
        DiskOp::Barrier { .. } => "disk-barrier",
        DiskOp::Allocate { .. } | DiskOp::Put { .. } => "disk-file",
    }
}

/// Returns the first word of a text in trace notation.
fn first_word(text: &str) -> &str {
    text.split(['{', '(']).next().unwrap_or(text)
}

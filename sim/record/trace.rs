//! The trace of a run: a running BLAKE3 hash of every event's raw fields, and optional text lines.
//!
//! Each node, each client and the world have their own hash, and the trace hash combines them. This
//! shows that a change which does not concern a node leaves that node's history intact.
//!
//! Hashing is always on, but lines are formatted only on request. Two runs of one seed must have
//! the same hash, in debug and release builds. Nothing that depends on addresses or on the machine
//! may be hashed.

use std::fmt::{Display, Write};
use std::ops::Range;

use chronon_core::engine::{At, DiskOp, DiskOutcome, LogLookup, LookupResult};
use chronon_core::kernel::{Attempt, AttemptDone, AttemptResult};
use chronon_core::node::{
    About, AdminOp, AdminRequest, Answer, NodeEffect, NodeInput, PeerMessage, QueryAnswer, Reply, Work,
    WorkAnswer, WorkerRequest,
};
use chronon_core::types::{Hash, NodeId};

use crate::env::disk::without_zeros;
use crate::env::net::Subject;
use crate::time::WorldTime;
use crate::words::{Words, with_words};

/// The owner of one part of the trace.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Entity {
    /// The world as a whole: faults, the start of healing, and the end of the run.
    World,
    /// A node.
    Node(NodeId),
    /// A client, counted from 1.
    Client(u32),
}

/// One running hash per entity, and the lines that have not been taken yet.
#[derive(Clone, Debug)]
pub struct Trace {
    /// Sorted in ascending order.
    entities: Vec<Entity>,
    /// The hash of each entity, in the order of `entities`.
    parts: Vec<Part>,
    nodes: usize,
    lines: Option<Vec<String>>,
    words: Words,
}

impl Trace {
    /// Creates a trace for `nodes` and `clients`, both ascending. It records text if `lines` is
    /// true.
    pub fn new(nodes: &[NodeId], clients: &[u32], lines: bool) -> Self {
        let mut entities = vec![Entity::World];
        entities.extend(nodes.iter().copied().map(Entity::Node));
        entities.extend(clients.iter().copied().map(Entity::Client));
        let parts = vec![Part::default(); entities.len()];
        Self { entities, parts, nodes: nodes.len(), lines: lines.then(Vec::new), words: Words::none() }
    }

    /// Shows the bodies of commands and replies in these words. The hash does not change.
    pub(crate) fn with_words(self, words: Words) -> Self {
        Self { words, ..self }
    }

    pub(crate) fn words(&self) -> &Words {
        &self.words
    }

    /// Returns the hash of all events so far.
    pub fn hash(&self) -> Hash {
        let mut hasher = blake3::Hasher::new();
        for part in &self.parts {
            hasher.update(part.hash().as_bytes());
        }
        Hash::from_bytes(*hasher.finalize().as_bytes())
    }

    /// Returns the current hash of each entity.
    pub fn parts(&self) -> Vec<(Entity, Hash)> {
        self.entities.iter().copied().zip(self.parts.iter().map(Part::hash)).collect()
    }

    /// Starts recording text lines.
    pub fn keep_lines(&mut self) {
        self.lines.get_or_insert_default();
    }

    /// Returns and clears the recorded lines. The result is empty unless lines are enabled.
    pub fn take_lines(&mut self) -> Vec<String> {
        self.lines.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Records an input of the node with index `place`.
    pub fn input(&mut self, at: WorldTime, place: usize, input: &NodeInput) {
        let part = &mut self.parts[FIRST_NODE + place];
        part.begin(STEP, at);
        part.input(input);
        if let (Some(lines), Entity::Node(node)) = (&mut self.lines, self.entities[FIRST_NODE + place]) {
            let mut line = format!("{at} node {node} <- ");
            let _ = write!(Abridged::of(&mut line), "{input}");
            lines.push(with_words(line, self.words.input(input)));
        }
    }

    /// Records the effects of that node's last input.
    pub fn effects(&mut self, place: usize, effects: &[NodeEffect]) {
        let part = &mut self.parts[FIRST_NODE + place];
        effects.iter().for_each(|effect| part.effect(effect));
        part.trim();
        if let Some(line) = self.lines.as_mut().and_then(|lines| lines.last_mut()) {
            for effect in effects {
                let mut text = String::new();
                let _ = write!(Abridged::of(&mut text), "\n{:>20} -> {effect}", "");
                line.push_str(&with_words(text, self.words.effect(effect)));
            }
        }
    }

    /// Records any other event of `whom`. The time, `what` and `numbers` are hashed; `line` is only
    /// displayed.
    pub fn note(
        &mut self,
        at: WorldTime,
        whom: Entity,
        what: &'static str,
        numbers: [u64; 2],
        line: impl Display,
    ) {
        let part = self.part(whom);
        part.begin(NOTE | (what.len() as u64) << TAG_BITS, at);
        part.words([0, numbers[0], numbers[1]]);
        part.buffer.extend_from_slice(what.as_bytes());
        part.trim();
        if let Some(lines) = &mut self.lines {
            lines.push(format!("{at} {what} {line}"));
        }
    }

    /// Adds a line about the outcome of a fault. It is not hashed, because the fault's consequences
    /// are.
    pub fn remark(&mut self, at: WorldTime, line: impl Display) {
        if let Some(lines) = &mut self.lines {
            lines.push(format!("{at} fault {line}"));
        }
    }

    fn part(&mut self, whom: Entity) -> &mut Part {
        let among = match whom {
            Entity::World => 0..1,
            Entity::Node(_) => FIRST_NODE..FIRST_NODE + self.nodes,
            Entity::Client(_) => FIRST_NODE + self.nodes..self.entities.len(),
        };
        // With so few entities, a linear search is faster than a binary one.
        let place = self.entities[among.clone()].iter().position(|entity| *entity == whom);
        let place = place.unwrap_or_else(|| panic!("{whom:?} is not in this trace"));
        &mut self.parts[among.start + place]
    }
}

/// A writer that truncates long quoted strings, because disk reads alone would fill a gigabyte. A
/// checksum replaces the omitted part, so different lines stay different.
struct Abridged<'a> {
    line: &'a mut String,
    /// Inside a string: its length so far, and the checksum of the omitted characters.
    within: Option<(usize, u32)>,
}

impl<'a> Abridged<'a> {
    fn of(line: &'a mut String) -> Self {
        Self { line, within: None }
    }
}

impl Write for Abridged<'_> {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        if let Some((length, rest)) = &mut self.within
            && !text.contains('"')
            && text.is_ascii()
        {
            let (shown, omitted) = text.split_at(SHOWN_MAX.saturating_sub(*length).min(text.len()));
            self.line.push_str(shown);
            (*length, *rest) = (*length + text.len(), crc32c::crc32c_append(*rest, omitted.as_bytes()));
            return Ok(());
        }
        for character in text.chars() {
            match &mut self.within {
                // The notation never has a quotation mark inside a string.
                Some((length, rest)) if character == '"' => {
                    if *length > SHOWN_MAX {
                        write!(self.line, "... {} more, {rest:08x}", *length - SHOWN_MAX)?;
                    }
                    self.within = None;
                }
                Some((length, rest)) => {
                    *length += 1;
                    if *length > SHOWN_MAX {
                        *rest = crc32c::crc32c_append(*rest, character.encode_utf8(&mut [0; 4]).as_bytes());
                        continue;
                    }
                }
                None if character == '"' => self.within = Some((0, 0)),
                None => {}
            }
            self.line.push(character);
        }
        Ok(())
    }
}

/// The running hash of one entity.
#[derive(Clone, Debug, Default)]
struct Part {
    hasher: blake3::Hasher,
    buffer: Vec<u8>,
    /// The time of the previous event.
    last: WorldTime,
}

impl Part {
    fn hash(&self) -> Hash {
        let mut hasher = self.hasher.clone();
        hasher.update(&self.buffer);
        Hash::from_bytes(*hasher.finalize().as_bytes())
    }

    /// Starts an event at `at`, hashing the time since the previous one.
    fn begin(&mut self, tag: u64, at: WorldTime) {
        self.words([tag, at.since(self.last)]);
        self.last = at;
    }

    fn input(&mut self, input: &NodeInput) {
        match input {
            NodeInput::Timeout => self.words([1]),
            NodeInput::Leave => self.words([25]),
            NodeInput::Message { from, message } => self.message(2, from.get(), message),
            NodeInput::Disk(done) => {
                let outcome = match &done.outcome {
                    DiskOutcome::Done => 1,
                    // The bytes need no hashing: they follow from the writes and crashes, which are
                    // in the trace.
                    DiskOutcome::Read(data) => 2 | (data.as_slice().len() as u64) << 3,
                    DiskOutcome::Missing => 3,
                    DiskOutcome::Full => 4,
                    DiskOutcome::Failed => 5,
                };
                self.words([3 | outcome << TAG_BITS, done.id.0]);
            }
            NodeInput::Client { route, request } => self.subject(4, route.0, Subject::of_request(request)),
            NodeInput::Query { route, query } => {
                let about = match query.about {
                    About::State => 0,
                    About::Dead => 1,
                };
                let group = u64::from(query.group.get());
                let body = bytes_word(query.body.as_slice());
                self.words([17 | about << TAG_BITS, route.0, group, body]);
            }
            NodeInput::SideEffectDone { group, done } => {
                let AttemptDone { place, number, token, result } = done;
                let (kind, told) = word_of(result);
                let which = u64::from(place.index) << 32 | u64::from(*number);
                let group = u64::from(group.get());
                let told = bytes_word(told);
                self.words([19 | kind << TAG_BITS, group, place.op.get(), which, token.0, told]);
            }
            NodeInput::Order { route, order: AdminRequest { group, deed } } => {
                let (kind, of) = match deed {
                    AdminOp::Skip(place) => (0, [place.op.get(), u64::from(place.index)]),
                    AdminOp::Activate(schema) => (1, [u64::from(schema.0), 0]),
                    AdminOp::Change(change) => (2, [bytes_word(change.to_string().as_bytes()), 0]),
                    AdminOp::Redrive(id) => (3, [bytes_word(id.0.as_bytes()), 0]),
                    AdminOp::Discard(id) => (4, [bytes_word(id.0.as_bytes()), 0]),
                    AdminOp::Lead(node) => (5, [node.get(), 0]),
                };
                self.words([21 | kind << TAG_BITS, route.0, u64::from(group.get()), of[0], of[1]]);
            }
            NodeInput::Work { route, work: Work { group, wish, .. } } => {
                let (kind, of) = match wish {
                    WorkerRequest::Claim { queue, most, lease } => {
                        (0, [bytes_word(queue.as_bytes()), u64::from(*most), lease.as_nanos()])
                    }
                    WorkerRequest::Renew { held, lease } => {
                        (1, [held.place.op.get(), u64::from(held.place.index), lease.as_nanos()])
                    }
                    WorkerRequest::End { held, result } => {
                        let (kind, told) = word_of(result);
                        (2 + kind, [held.place.op.get(), u64::from(held.place.index), bytes_word(told)])
                    }
                };
                self.words([23 | kind << TAG_BITS, route.0, u64::from(group.get()), of[0], of[1], of[2]]);
            }
            NodeInput::LookUp { route, group, sought: LogLookup { at, room } } => {
                let (kind, at) = match at {
                    At::Op(op) => (0, op.get()),
                    At::Time(time) => (1, time.as_nanos()),
                };
                self.words([14 | kind << TAG_BITS, route.0, u64::from(group.get()), at, u64::from(*room)]);
            }
        }
    }

    fn effect(&mut self, effect: &NodeEffect) {
        match effect {
            NodeEffect::Send { to, message } => self.message(5, to.get(), message),
            NodeEffect::Disk(op) => self.disk_op(op),
            NodeEffect::Reply { route, reply } => {
                self.subject(7, route.0, Subject::of_reply(reply));
                self.answer(&reply.answer);
            }
            NodeEffect::AdminReply { route, group, answer } => {
                self.subject(7, route.0, Subject::of_reply(&Reply::for_operator(*group, answer.clone())));
                self.answer(answer);
            }
            NodeEffect::Answer { route, answer, .. } => {
                let (kind, op, body) = match answer {
                    QueryAnswer::State { op, body } => (0, op.get(), bytes_word(body.as_slice())),
                    QueryAnswer::Busy => (1, 0, 0),
                    QueryAnswer::UnknownGroup => (2, 0, 0),
                    QueryAnswer::Malformed => (3, 0, 0),
                    QueryAnswer::TooLong { max } => (4, u64::from(*max), 0),
                    QueryAnswer::Panicked { what } => (6, bytes_word(what.as_bytes()), 0),
                    QueryAnswer::Halted(halt) => (5, halt.place.op.get(), u64::from(halt.place.index)),
                };
                self.words([18 | kind << TAG_BITS, route.0, op, body]);
            }
            NodeEffect::Execute { group, attempt } => {
                let Attempt { place, number, token, .. } = attempt;
                let which = u64::from(place.index) << 32 | u64::from(*number);
                self.words([20, u64::from(group.get()), place.op.get(), which, token.0]);
            }
            NodeEffect::Worked { route, answer, .. } => {
                let (kind, of) = match answer {
                    WorkAnswer::Granted(attempts) => {
                        let places = attempts.iter().map(|attempt| attempt.place.op.get());
                        (0, [attempts.len() as u64, places.sum()])
                    }
                    WorkAnswer::Renewed => (1, [0, 0]),
                    WorkAnswer::Recorded => (2, [0, 0]),
                    WorkAnswer::Unknown => (3, [0, 0]),
                    WorkAnswer::Stale { why } => (4, [bytes_word(why.as_bytes()), 0]),
                    WorkAnswer::NotPrimary { view, primary } => (5, [view.get(), primary.get()]),
                    WorkAnswer::Busy => (6, [0, 0]),
                    WorkAnswer::UnknownGroup => (7, [0, 0]),
                    WorkAnswer::Halted(halt) => (8, [halt.place.op.get(), u64::from(halt.place.index)]),
                };
                self.words([24 | kind << TAG_BITS, route.0, of[0], of[1]]);
            }
            NodeEffect::Found { route, found } => {
                let (kind, [first, count]) = match found {
                    LookupResult::Entries(entries) => {
                        let first = entries.first().map_or(0, |entry| entry.op().get());
                        (0, [first, entries.len() as u64])
                    }
                    LookupResult::Later => (1, [0; 2]),
                    LookupResult::Gone => (2, [0; 2]),
                    LookupResult::Unreadable => (3, [0; 2]),
                    LookupResult::Refused => (4, [0; 2]),
                };
                self.words([15 | kind << TAG_BITS, route.0, first, count]);
            }
            NodeEffect::Meet { node, address } => {
                self.words([22, node.get(), bytes_word(address.as_bytes())]);
            }
            NodeEffect::Halt(reason) => self.words([8, bytes_word(reason.to_string().as_bytes())]),
        }
    }

    /// Hashes only a message's subject. Its contents can differ only after an earlier difference:
    /// entries are identified by a hash that both sides compute, and disk contents are in the
    /// trace.
    fn message(&mut self, tag: u64, peer: u64, message: &PeerMessage) {
        self.subject(tag, peer, Subject::of_message(message));
    }

    fn answer(&mut self, answer: &Answer) {
        match answer {
            Answer::Committed { op, outcome } => {
                use chronon_core::kernel::Outcome;
                let outcome = match outcome {
                    Outcome::Registered { session } => session.get(),
                    Outcome::Done(body) => bytes_word(body.as_slice()) << 1,
                    Outcome::Refused(body) => bytes_word(body.as_slice()) << 1 | 1,
                    Outcome::Evicted => u64::MAX,
                    Outcome::OutOfOrder { expected } => expected.get() << 33,
                    Outcome::Skipped => u64::MAX - 1,
                };
                self.words([1, op.get(), outcome]);
            }
            Answer::NotPrimary { view, primary } => self.words([2, view.get(), primary.get()]),
            Answer::Busy => self.words([3]),
            Answer::Full => self.words([6]),
            Answer::UnknownGroup => self.words([4]),
            Answer::TooLong { max } => self.words([5, u64::from(*max)]),
            Answer::Halted(halt) => self.words([7, halt.place.op.get(), u64::from(halt.place.index)]),
            Answer::Declined { why } => self.words([8, bytes_word(why.as_bytes())]),
            Answer::NotYet { why } => self.words([9, bytes_word(why.as_bytes())]),
            Answer::NoTime => self.words([10]),
        }
    }

    fn disk_op(&mut self, op: &DiskOp) {
        use chronon_core::engine::FileId;
        let place = |file: &FileId| match file {
            FileId::Manifest => 0,
            FileId::Segment(slot) => (u64::from(*slot) << 2 | 1) << TAG_BITS,
            FileId::Snapshot(slot) => (u64::from(*slot) << 2 | 2) << TAG_BITS,
            FileId::Reserve => 3 << TAG_BITS,
            FileId::Archive { group, number } => (u64::from(group.get()) << 32 ^ number << 3 | 4) << TAG_BITS,
        };
        match op {
            DiskOp::Allocate { id, file, bytes } => self.words([9 | place(file), id.0, *bytes]),
            DiskOp::Put { id, file, data } => {
                let data = data.as_slice();
                self.words([16 | place(file), id.0, data.len() as u64, bytes_word(without_zeros(data))]);
            }
            DiskOp::Write { id, file, offset, data } => {
                self.written([place(file), id.0, *offset], &data.joined());
            }
            DiskOp::Barrier { id } => self.words([11, id.0]),
            DiskOp::Read { id, file, offset, bytes } => {
                self.words([12 | place(file), id.0, *offset, u64::from(*bytes)]);
            }
        }
    }

    /// Hashes a disk write. A flush is represented by its embedded hash, which an oracle verifies.
    fn written(&mut self, [place, id, offset]: [u64; 3], data: &[u8]) {
        let length = data.len() as u64;
        match data.get(FLUSH_HASH).filter(|_| data.starts_with(FLUSH_MAGIC)) {
            Some(hash) => {
                self.words([10 | place, id, offset, length]);
                self.buffer.extend_from_slice(hash);
            }
            None => self.words([13 | place, id, offset, length, bytes_word(without_zeros(data))]),
        }
    }

    fn subject(&mut self, tag: u64, peer: u64, subject: Subject) {
        let Subject { kind, group, view, op, bytes } = subject;
        let first = tag | (kind as u64) << TAG_BITS | u64::from(group) << (2 * TAG_BITS);
        self.words([first, peer, view, op, bytes]);
    }

    /// Hashes words, the first of which holds a tag. Most words are small, and then take 4 bytes
    /// instead of 8.
    fn words<const N: usize>(&mut self, mut words: [u64; N]) {
        if words.iter().fold(0, |all, word| all | word) >> u32::BITS == 0 {
            self.buffer.extend_from_slice(words.map(|word| (word as u32).to_le_bytes()).as_flattened());
        } else {
            words[0] |= LONG;
            self.buffer.extend_from_slice(words.map(u64::to_le_bytes).as_flattened());
        }
    }

    fn trim(&mut self) {
        if self.buffer.len() >= BUFFER_BYTES {
            self.hasher.update(&self.buffer);
            self.buffer.clear();
        }
    }
}

/// Returns the outcome of an attempt as a number, and its response or error.
fn word_of(result: &AttemptResult) -> (u64, &[u8]) {
    match result {
        AttemptResult::Done(answer) => (0, answer.as_slice()),
        AttemptResult::Failed { why, .. } => (1, why.as_slice()),
        AttemptResult::Refused(why) => (2, why.as_slice()),
    }
}

/// Packs the length and a checksum of `bytes` into one word.
fn bytes_word(bytes: &[u8]) -> u64 {
    (bytes.len() as u64) << 32 | u64::from(crc32c::crc32c(bytes))
}

/// Maximum number of characters shown per string: 128 bytes in hex.
const SHOWN_MAX: usize = 256;
/// The buffer size for hashing. BLAKE3 is several times faster on long inputs.
const BUFFER_BYTES: usize = 16 << 10;
/// Number of low bits in an event's first word that hold its tag.
const TAG_BITS: u32 = 8;
/// A bit that no tag uses. It marks words that are hashed with 8 bytes each.
const LONG: u64 = 0x80;
/// The index of the first node. The world has index 0.
const FIRST_NODE: usize = 1;
const STEP: u64 = 0x53;
const NOTE: u64 = 0x4e;
const FLUSH_MAGIC: &[u8] = b"CHRNFLSH";
/// The position of a flush's hash, which covers all its meaningful bytes.
const FLUSH_HASH: Range<usize> = 16..48;

#[cfg(test)]
mod tests {
    use chronon_core::engine::{DiskDone, DiskOp, DiskOpId, DiskOutcome};
    use chronon_core::node::{NodeEffect, NodeInput};

    use chronon_core::types::{Blob, NodeId};

    use super::{Entity, Trace};
    use crate::time::WorldTime;

    const NODES: [NodeId; 2] = [NodeId::new(1), NodeId::new(2)];

    const BARRIER: NodeEffect = NodeEffect::Disk(DiskOp::Barrier { id: DiskOpId(7) });

    #[test]
    fn any_difference_changes_the_hash() {
        let of = |at, place, effects: &[NodeEffect]| {
            let mut trace = Trace::new(&NODES, &[1], false);
            trace.input(WorldTime::from_nanos(at), place, &NodeInput::Timeout);
            trace.effects(place, effects);
            trace.hash()
        };
        let hashes = [of(1, 0, &[]), of(2, 0, &[]), of(1 << 40, 0, &[]), of(1, 1, &[]), of(1, 0, &[BARRIER])];
        for (index, hash) in hashes.iter().enumerate() {
            assert!(!hashes[..index].contains(hash), "trace {index} hashes like another one");
        }
    }

    #[test]
    fn events_of_one_entity_do_not_change_the_hashes_of_others() {
        let mut trace = Trace::new(&NODES, &[1], false);
        let before = trace.parts();
        trace.input(WorldTime::from_nanos(5), 1, &NodeInput::Timeout);
        let changed: Vec<Entity> = before
            .iter()
            .zip(trace.parts())
            .filter(|((_, was), (_, is))| was != is)
            .map(|((entity, _), _)| *entity)
            .collect();
        assert_eq!(changed, [Entity::Node(NODES[1])]);
    }

    #[test]
    fn long_strings_are_cut_in_lines_and_still_differ() {
        let line = |last: u8| {
            let mut data = vec![0; 100_000];
            data[99_999] = last;
            let read = DiskDone { id: DiskOpId(7), outcome: DiskOutcome::Read(Blob::from(data)) };
            let mut trace = Trace::new(&NODES, &[1], true);
            trace.input(WorldTime::from_nanos(5), 0, &NodeInput::Disk(read));
            trace.effects(0, &[BARRIER]);
            trace.take_lines().concat()
        };
        let shown = line(1);
        assert!(shown.len() < 500 && shown.contains("00... 199744 more, "), "{shown}");
        assert!(shown.contains("barrier{id=7}"), "{shown}");
        assert_ne!(shown, line(2));
    }

    #[test]
    fn lines_are_kept_only_when_asked_for_and_do_not_touch_the_hash() {
        let mut silent = Trace::new(&NODES, &[1], false);
        let mut telling = Trace::new(&NODES, &[1], true);
        for trace in [&mut silent, &mut telling] {
            trace.input(WorldTime::from_nanos(5), 1, &NodeInput::Timeout);
            trace.effects(1, &[BARRIER]);
            trace.note(WorldTime::from_nanos(6), Entity::Node(NODES[1]), "crash", [2, 1], "node 2");
        }
        telling.remark(WorldTime::from_nanos(7), "wipe node 1: spared");
        assert_eq!(silent.hash(), telling.hash());
        assert!(silent.take_lines().is_empty());
        let lines = telling.take_lines();
        assert_eq!(lines.len(), 3);
        assert!(lines[0].contains("node 2 <- timeout") && lines[0].contains("barrier"), "{}", lines[0]);
        assert!(lines[1].ends_with("crash node 2"), "{}", lines[1]);
    }
}

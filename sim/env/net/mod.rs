//! The simulated network, in which each directed link between two endpoints is independent.
//!
//! A message's delay, loss and duplication are drawn from a key of its link, kind, group, view, op
//! and attempt, so they do not depend on other messages. Delays have long tails, so messages are
//! reordered. Faults temporarily cut a link, make it lossy or hold its messages back. Drop rules
//! discard messages of one kind.

mod raft;

use std::fmt;
use std::sync::Arc;

use chronon_core::consensus::VsrMessage;
use chronon_core::node::{Message, Reply, Request};
use chronon_core::types::NodeId;

use crate::random::{Key, Purpose, Randomness};
use crate::time::WorldTime;
pub(crate) use raft::Label;
pub use raft::RaftKind;

/// One end of a link.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub enum Endpoint {
    /// A node.
    Node(NodeId),
    /// A client, counted from 1.
    Client(u32),
}

impl Endpoint {
    /// Returns the endpoint's number in the keys of random draws, which does not depend on other
    /// endpoints.
    pub fn word(self) -> u64 {
        match self {
            Self::Node(node) => node.get(),
            Self::Client(client) => 1 << 32 | u64::from(client),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(f, "{node}"),
            Self::Client(client) => write!(f, "c{client}"),
        }
    }
}

/// The kinds of messages that nodes and clients send, named as in traces.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub enum MessageKind {
    /// A heartbeat from one node to another.
    Heartbeat,
    /// An entry for a backup to store.
    Prepare,
    /// An acknowledgement of entries.
    PrepareOk,
    /// A request to leave the current view.
    StartViewChange,
    /// A replica's log, sent to the new primary in a view change.
    DoViewChange,
    /// The start of a view.
    StartView,
    /// A request for entries.
    RequestEntries,
    /// A reply that the requested entries exist only in a snapshot.
    Covered,
    /// A reply with the requested entries.
    Entries,
    /// A request for a snapshot.
    RequestSnapshot,
    /// A chunk of a snapshot.
    SnapshotChunk,
    /// A request for a piece of an archive chunk.
    RequestChunk,
    /// A piece of an archive chunk.
    ChunkPiece,
    /// A reply that the requested chunk is no longer retained.
    ChunkGone,
    /// A request for a read index.
    RequestReadIndex,
    /// A primary's request to confirm that it still leads.
    ConfirmView,
    /// A reply that confirms the primary's view.
    ViewConfirmed,
    /// A read index.
    ReadIndex,
    /// A client's request.
    Request,
    /// A reply to a client.
    Reply,
    /// A primary's announcement of a leadership transfer.
    HandOver,
    /// A replica's state digests.
    Digests,
}

impl MessageKind {
    /// Every kind with its name in scenarios.
    pub const WORDS: [(Self, &'static str); 22] = [
        (Self::Heartbeat, "heartbeat"),
        (Self::Prepare, "prepare"),
        (Self::PrepareOk, "prepare-ok"),
        (Self::StartViewChange, "start-view-change"),
        (Self::DoViewChange, "do-view-change"),
        (Self::StartView, "start-view"),
        (Self::RequestEntries, "request-entries"),
        (Self::Covered, "covered"),
        (Self::Entries, "entries"),
        (Self::RequestSnapshot, "request-snapshot"),
        (Self::SnapshotChunk, "snapshot-chunk"),
        (Self::RequestChunk, "request-chunk"),
        (Self::ChunkPiece, "chunk-piece"),
        (Self::ChunkGone, "chunk-gone"),
        (Self::RequestReadIndex, "request-read-index"),
        (Self::ConfirmView, "confirm-view"),
        (Self::ViewConfirmed, "view-confirmed"),
        (Self::ReadIndex, "read-index"),
        (Self::Request, "request"),
        (Self::Reply, "reply"),
        (Self::HandOver, "hand-over"),
        (Self::Digests, "digests"),
    ];
    /// The kinds that random faults target: all except digests, which nothing waits for.
    pub const AIMED_AT: &[(Self, &'static str)] = Self::WORDS.split_at(Self::WORDS.len() - 1).0;

    /// Returns true for the kinds that no Raft group sends.
    pub(crate) fn is_vsr_only(self) -> bool {
        matches!(
            self,
            Self::Prepare
                | Self::PrepareOk
                | Self::StartViewChange
                | Self::DoViewChange
                | Self::StartView
                | Self::HandOver
        )
    }

    /// Returns the name used in scenarios.
    pub fn word(self) -> &'static str {
        let known = Self::WORDS.into_iter().find(|(kind, _)| *kind == self);
        known.expect("every variant of this enum must be listed in its table of names").1
    }
}

/// The identity of a message, used to key random draws and to match drop rules.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Subject {
    /// The message's kind.
    pub kind: MessageKind,
    /// The group, or zero for a heartbeat.
    pub group: u32,
    /// The view, the index of a chunk, or the low half of the client's id.
    pub view: u64,
    /// The op, the request number, or a heartbeat's sequence number.
    pub op: u64,
    /// The total size of its payloads in bytes.
    pub bytes: u64,
}

impl Subject {
    /// Returns the identity of a message between nodes. A Raft message has the kind of its
    /// [counterpart](RaftKind::counterpart).
    pub fn of_message(message: &Message) -> Self {
        Label::of(message).subject
    }

    fn of_plain(message: &Message) -> Self {
        match message {
            Message::Heartbeat(beat) => {
                let view = beat.boot.incarnation.get();
                Self { kind: MessageKind::Heartbeat, group: 0, view, op: beat.sequence, bytes: 0 }
            }
            Message::RequestSnapshot(request) => {
                let view = request.chunks.first().copied().map_or(0, u64::from);
                let (group, op) = (request.group.get(), request.at_least.get());
                Self { kind: MessageKind::RequestSnapshot, group, view, op, bytes: 0 }
            }
            Message::SnapshotChunk(chunk) => {
                let (group, view, op) = (chunk.group.get(), u64::from(chunk.index), chunk.name.op.get());
                let bytes = chunk.bytes.as_slice().len() as u64;
                Self { kind: MessageKind::SnapshotChunk, group, view, op, bytes }
            }
            Message::RequestChunk(request) => {
                let (group, view, op) = (request.group.get(), request.offset, request.number);
                Self { kind: MessageKind::RequestChunk, group, view, op, bytes: 0 }
            }
            Message::ChunkPiece(piece) => {
                let (group, view, op) = (piece.group.get(), piece.offset, piece.number);
                let bytes = piece.bytes.as_slice().len() as u64;
                Self { kind: MessageKind::ChunkPiece, group, view, op, bytes }
            }
            Message::ChunkGone(gone) => {
                let (group, op) = (gone.group.get(), gone.first);
                Self { kind: MessageKind::ChunkGone, group, view: 0, op, bytes: 0 }
            }
            Message::Digests(digests) => {
                let op = digests.checkpoints.last().map_or(0, |newest| newest.op.get());
                let (group, view) = (digests.group.get(), u64::from(digests.asks));
                Self { kind: MessageKind::Digests, group, view, op, bytes: 0 }
            }
            Message::Group { group, body } => Self { group: group.get(), ..Self::of_body(body) },
        }
    }

    fn of_body(body: &VsrMessage) -> Self {
        use MessageKind as Kind;
        let (kind, view, op, bytes) = match body {
            VsrMessage::Prepare { view, entry, .. } => {
                (Kind::Prepare, view.get(), entry.op().get(), entry.payload().len())
            }
            VsrMessage::PrepareOk { view, to, .. } => (Kind::PrepareOk, view.get(), to.get(), 0),
            VsrMessage::StartViewChange { view } => (Kind::StartViewChange, view.get(), 0, 0),
            VsrMessage::HandOver { view } => (Kind::HandOver, view.get(), 0, 0),
            VsrMessage::DoViewChange(message) => {
                (Kind::DoViewChange, message.view.get(), message.commit.get(), 0)
            }
            VsrMessage::StartView { view, commit, .. } => (Kind::StartView, view.get(), commit.get(), 0),
            VsrMessage::Covered { to } => (Kind::Covered, 0, to.get(), 0),
            VsrMessage::RequestReadIndex { token } => (Kind::RequestReadIndex, 0, *token, 0),
            VsrMessage::ConfirmView { view, round } => (Kind::ConfirmView, view.get(), *round, 0),
            VsrMessage::ViewConfirmed { view, round } => (Kind::ViewConfirmed, view.get(), *round, 0),
            VsrMessage::ReadIndex { token, index } => (Kind::ReadIndex, *token, index.get(), 0),
            VsrMessage::RequestEntries { from, to } => (Kind::RequestEntries, from.get(), to.get(), 0),
            VsrMessage::Entries { log_view, entries, .. } => {
                let first = entries.first().map_or(0, |entry| entry.op().get());
                let bytes = entries.iter().map(|entry| entry.payload().len()).sum();
                (Kind::Entries, log_view.get(), first, bytes)
            }
        };
        Self { kind, group: 0, view, op, bytes: bytes as u64 }
    }

    /// Returns the identity of a client's request.
    pub fn of_request(request: &Request) -> Self {
        let command = &request.command;
        Self {
            kind: MessageKind::Request,
            group: request.group.get(),
            view: command.client.get() as u64,
            op: command.number.get(),
            bytes: command.body.as_slice().len() as u64,
        }
    }

    /// Returns the identity of a reply to a client.
    pub fn of_reply(reply: &Reply) -> Self {
        Self {
            kind: MessageKind::Reply,
            group: reply.group.get(),
            view: reply.client.get() as u64,
            op: reply.number.get(),
            bytes: 0,
        }
    }
}

/// A rule that drops matching messages.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DropRule {
    /// The kind to drop, or `None` for all.
    pub kind: Option<MessageKind>,
    /// The sender, or `None` for any.
    pub from: Option<Endpoint>,
    /// The receiver, or `None` for any.
    pub to: Option<Endpoint>,
    /// Number of times that the same message is dropped on one link. Later retries pass.
    pub attempts: u32,
    /// The smallest payload size to drop, in bytes.
    pub bytes_min: u64,
    /// The total number of messages to drop. Later ones pass.
    pub count: u32,
}

impl fmt::Display for DropRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind.map_or("every message", MessageKind::word))?;
        self.write_conditions(f)
    }
}

impl DropRule {
    /// Describes all of the rule but its kind.
    pub(crate) fn write_conditions(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind: _, from, to, attempts, bytes_min, count } = self;
        from.map_or(Ok(()), |from| write!(f, " from {from}"))?;
        to.map_or(Ok(()), |to| write!(f, " to {to}"))?;
        if *bytes_min > 0 {
            write!(f, " of {bytes_min} bytes and more")?;
        }
        if *attempts < u32::MAX {
            write!(f, ", {attempts} times each")?;
        }
        if *count < u32::MAX {
            write!(f, ", {count} in all")?;
        }
        Ok(())
    }
}

/// The network.
#[derive(Clone, Debug)]
pub struct SimNet {
    model: NetModel,
    randomness: Randomness,
    /// The highest node id. Clients are indexed after the nodes.
    nodes: usize,
    endpoints: usize,
    links: Vec<Link>,
    profiles: Arc<[LinkProfile]>,
    /// One table per sender, so that one sender's traffic does not affect another's.
    attempts: Vec<Arc<[Attempts; ATTEMPT_SLOTS]>>,
    rules: Vec<(u64, Option<RaftKind>, DropRule)>,
    lost: u64,
    duplicated: u64,
}

/// The active faults of one link.
#[derive(Clone, Copy, Debug, Default)]
struct Link {
    cuts: u32,
    loss_ppm: u32,
    clogged_until: WorldTime,
}

/// The fixed properties of one link.
#[derive(Clone, Copy, Debug)]
struct LinkProfile {
    /// The key of all draws about the link's messages.
    key: Key,
    typical_ns: u64,
}

/// The number of recent transmissions of one message. The count restarts if another message takes
/// the slot. A retry then repeats the outcome of the first transmission, which a protocol must
/// tolerate too.
#[derive(Clone, Copy, Debug, Default)]
struct Attempts {
    message: u64,
    count: u32,
}

/// Number of messages per sender whose transmissions are counted.
const ATTEMPT_SLOTS: usize = 512;

impl SimNet {
    /// Creates a network for the node ids `1..=nodes` and the clients `1..=clients`. Not all of
    /// them need to exist.
    pub fn new(nodes: usize, clients: usize, model: NetModel, randomness: Randomness) -> Self {
        let endpoints = nodes + clients;
        let silent = Arc::new([Attempts::default(); ATTEMPT_SLOTS]);
        let ids = (1..=nodes as u64).map(|node| Endpoint::Node(NodeId::new(node)));
        let ends: Vec<Endpoint> = ids.chain((1..=clients as u32).map(Endpoint::Client)).collect();
        let profile = |from: Endpoint, to: Endpoint| {
            let key = randomness.key(Purpose::Message, from.word()).and(to.word());
            let own = key.draw(&[]).below(model.delay_ns + 1);
            LinkProfile { key, typical_ns: model.delay_ns / 2 + own }
        };
        let profiles = ends.iter().flat_map(|from| ends.iter().map(|to| profile(*from, *to))).collect();
        Self {
            model,
            randomness,
            nodes,
            endpoints,
            links: vec![Link::default(); endpoints * endpoints],
            profiles,
            // All senders share one table until their first write.
            attempts: (0..endpoints).map(|_| Arc::clone(&silent)).collect(),
            rules: Vec::new(),
            lost: 0,
            duplicated: 0,
        }
    }

    /// Takes all further draws from `randomness`. Each link keeps its typical delay.
    pub fn branch(&mut self, randomness: Randomness) {
        self.randomness = randomness;
    }

    /// Returns the numbers of messages lost and duplicated so far.
    pub fn losses_and_duplicates(&self) -> (u64, u64) {
        (self.lost, self.duplicated)
    }

    /// Decides what happens to a message sent now.
    pub fn fate(&mut self, now: WorldTime, from: Endpoint, to: Endpoint, subject: Subject) -> Fate {
        self.fate_of(now, from, to, subject.into())
    }

    pub(crate) fn fate_of(&mut self, now: WorldTime, from: Endpoint, to: Endpoint, label: Label) -> Fate {
        let index = self.link_index(from, to);
        let (link, profile) = (self.links[index], self.profiles[index]);
        let key = label.raft.map_or(profile.key, |kind| profile.key.and(kind as u64));
        let (message, attempt) = self.attempt(self.index(from), key, label.subject);
        let mut draw = self.randomness.draw(Purpose::Message, message, &[u64::from(attempt)]);
        let sending = message.wrapping_add(u64::from(attempt));
        let lost = draw.chance(self.model.loss_ppm.saturating_add(link.loss_ppm));
        if link.cuts > 0 || lost || self.dropped_by_rule(from, to, label, attempt) {
            self.lost += 1;
            return Fate { arrivals: [None, None], sending };
        }
        let typical = profile.typical_ns;
        let mut arrival = |typical| {
            let delayed = now.after(draw.tailed(typical));
            // Held messages arrive in any order soon after the link clears.
            delayed.max(link.clogged_until.after(if link.clogged_until > now {
                draw.below(typical + 1)
            } else {
                0
            }))
        };
        let first = arrival(typical);
        let second = arrival(typical * 4);
        let doubled = draw.chance(self.model.duplicate_ppm);
        self.duplicated += u64::from(doubled);
        Fate { arrivals: [Some(first), doubled.then_some(second)], sending }
    }

    /// Returns true if the link is cut.
    pub fn is_cut(&self, from: Endpoint, to: Endpoint) -> bool {
        self.links[self.link_index(from, to)].cuts > 0
    }

    /// Cuts one direction. Each cut needs its own [`Self::mend`].
    pub fn cut(&mut self, from: Endpoint, to: Endpoint) {
        let index = self.link_index(from, to);
        self.links[index].cuts += 1;
    }

    /// Undoes one cut of one direction.
    pub fn mend(&mut self, from: Endpoint, to: Endpoint) {
        let index = self.link_index(from, to);
        self.links[index].cuts = self.links[index].cuts.saturating_sub(1);
    }

    /// Sets the share of messages that one direction loses in addition to the model's loss.
    pub fn set_loss(&mut self, from: Endpoint, to: Endpoint, loss_ppm: u32) {
        let index = self.link_index(from, to);
        self.links[index].loss_ppm = loss_ppm;
    }

    /// Holds back the messages in one direction until `until`.
    pub fn clog(&mut self, from: Endpoint, to: Endpoint, until: WorldTime) {
        let index = self.link_index(from, to);
        self.links[index].clogged_until = self.links[index].clogged_until.max(until);
    }

    /// Adds a drop rule under an id that the caller chooses.
    pub fn add_rule(&mut self, name: u64, rule: DropRule) {
        self.rules.push((name, None, rule));
    }

    /// Adds a drop rule for one kind of Raft's messages.
    pub(crate) fn add_raft_rule(&mut self, name: u64, kind: RaftKind, rule: DropRule) {
        self.rules.push((name, Some(kind), rule));
    }

    /// Removes a drop rule.
    pub fn remove_rule(&mut self, name: u64) {
        self.rules.retain(|(of, ..)| *of != name);
    }

    /// Ends every fault, including the model's loss and duplication.
    pub fn heal(&mut self) {
        self.links.fill(Link::default());
        self.rules.clear();
        self.model.loss_ppm = 0;
        self.model.duplicate_ppm = 0;
    }

    fn index(&self, endpoint: Endpoint) -> usize {
        match endpoint {
            Endpoint::Node(node) => node.get() as usize - 1,
            Endpoint::Client(client) => self.nodes + client as usize - 1,
        }
    }

    fn link_index(&self, from: Endpoint, to: Endpoint) -> usize {
        self.index(from) * self.endpoints + self.index(to)
    }

    /// Returns the message's key and the number of its earlier transmissions.
    fn attempt(&mut self, sender: usize, profile: Key, subject: Subject) -> (u64, u32) {
        let Subject { kind, group, view, op, bytes: _ } = subject;
        let message = profile.draw(&[kind as u64, u64::from(group), view, op]).word();
        let slot = &mut Arc::make_mut(&mut self.attempts[sender])[message as usize % ATTEMPT_SLOTS];
        if slot.message != message {
            *slot = Attempts { message, count: 0 };
        }
        slot.count = slot.count.saturating_add(1);
        (message, slot.count - 1)
    }

    fn dropped_by_rule(&mut self, from: Endpoint, to: Endpoint, label: Label, attempt: u32) -> bool {
        let Label { subject, raft } = label;
        for (_, raft_kind, rule) in &mut self.rules {
            let hit = rule.kind.is_none_or(|kind| kind == subject.kind)
                && (raft_kind.is_none() || *raft_kind == raft)
                && rule.from.is_none_or(|endpoint| endpoint == from)
                && rule.to.is_none_or(|endpoint| endpoint == to)
                && subject.bytes >= rule.bytes_min
                && attempt < rule.attempts
                && rule.count > 0;
            if hit {
                rule.count -= 1;
                return true;
            }
        }
        false
    }
}

#[cfg(test)]
mod tests;

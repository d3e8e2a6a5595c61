//! The cluster's network: the testbed's links, with the identities of Chronon's messages.
//!
//! A message is identified by its kind, group, view and op. Drop rules discard messages of one kind.

mod raft;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use chronon_core::consensus::{GroupMessage, VsrMessage};
use chronon_core::node::{PeerMessage, Reply, Request};
use chronon_core::types::NodeId;
pub use chronon_testbed::env::net::{Fate, NetModel};
use chronon_testbed::env::net::{Identity, Network};

use crate::random::Randomness;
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
    pub fn of_message(message: &PeerMessage) -> Self {
        match message {
            PeerMessage::Heartbeat(beat) => {
                let view = beat.boot.incarnation.get();
                Self { kind: MessageKind::Heartbeat, group: 0, view, op: beat.sequence, bytes: 0 }
            }
            PeerMessage::RequestSnapshot(request) => {
                let view = request.chunks.first().copied().map_or(0, u64::from);
                let group = request.group.get();
                let op = request.at_least.get();
                Self { kind: MessageKind::RequestSnapshot, group, view, op, bytes: 0 }
            }
            PeerMessage::SnapshotChunk(chunk) => {
                let group = chunk.group.get();
                let view = u64::from(chunk.index);
                let op = chunk.name.op.get();
                let bytes = chunk.bytes.as_slice().len() as u64;
                Self { kind: MessageKind::SnapshotChunk, group, view, op, bytes }
            }
            PeerMessage::RequestChunk(request) => {
                let group = request.group.get();
                let view = request.offset;
                let op = request.number;
                Self { kind: MessageKind::RequestChunk, group, view, op, bytes: 0 }
            }
            PeerMessage::ChunkPiece(piece) => {
                let group = piece.group.get();
                let view = piece.offset;
                let op = piece.number;
                let bytes = piece.bytes.as_slice().len() as u64;
                Self { kind: MessageKind::ChunkPiece, group, view, op, bytes }
            }
            PeerMessage::ChunkGone(gone) => {
                let group = gone.group.get();
                let op = gone.first;
                Self { kind: MessageKind::ChunkGone, group, view: 0, op, bytes: 0 }
            }
            PeerMessage::Digests(digests) => {
                let op = digests.checkpoints.last().map_or(0, |newest| newest.op.get());
                let group = digests.group.get();
                let view = u64::from(digests.asks);
                Self { kind: MessageKind::Digests, group, view, op, bytes: 0 }
            }
            PeerMessage::Group { group, body: GroupMessage::Vsr(body) } => {
                Self { group: group.get(), ..Self::of_body(body) }
            }
            PeerMessage::Group { group, body: GroupMessage::Raft(body) } => {
                Label::of_raft(group.get(), body).subject
            }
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
    links: Network,
    /// The highest node id. Clients are indexed after the nodes.
    nodes: usize,
    rules: Vec<NamedRule>,
    distances: Arc<Distances>,
}

/// The time that is added to each message between two nodes, in either direction. The lower id comes first.
pub(crate) type Distances = BTreeMap<[NodeId; 2], u64>;

/// A drop rule, with its id and the only kind of Raft message that it matches.
type NamedRule = (u64, Option<RaftKind>, DropRule);

impl SimNet {
    /// Creates a network for the node ids `1..=nodes` and the clients `1..=clients`. Not all of
    /// them need to exist.
    pub fn new(nodes: usize, clients: usize, model: NetModel, randomness: Randomness) -> Self {
        let clients = (1..=clients as u32).map(|client| Endpoint::Client(client).word());
        let ends: Vec<u64> = (1..=nodes as u64).chain(clients).collect();
        Self {
            links: Network::new(&ends, model, randomness),
            nodes,
            rules: Vec::new(),
            distances: Arc::default(),
        }
    }

    pub(crate) fn with_distances(self, distances: &Distances) -> Self {
        Self { distances: Arc::new(distances.clone()), ..self }
    }

    pub(crate) fn distance_ns(&self, from: Endpoint, to: Endpoint) -> u64 {
        let (Endpoint::Node(from), Endpoint::Node(to)) = (from, to) else { return 0 };
        self.distances.get(&[from.min(to), from.max(to)]).copied().unwrap_or(0)
    }

    /// Takes all further draws from `randomness`. Each link keeps its typical delay.
    pub fn branch(&mut self, randomness: Randomness) {
        self.links.branch(randomness);
    }

    /// Returns the numbers of messages lost and duplicated so far.
    pub fn losses_and_duplicates(&self) -> (u64, u64) {
        self.links.losses_and_duplicates()
    }

    /// Decides what happens to a message sent now.
    pub fn fate(&mut self, now: WorldTime, from: Endpoint, to: Endpoint, subject: Subject) -> Fate {
        self.fate_of(now, from, to, subject.into())
    }

    pub(crate) fn fate_of(&mut self, now: WorldTime, from: Endpoint, to: Endpoint, label: Label) -> Fate {
        let Subject { kind, group, view, op, bytes: _ } = label.subject;
        let identity = Identity {
            family: label.raft.map(|kind| kind as u64),
            words: [kind as u64, group.into(), view, op],
        };
        let fate = self.links.fate(now, self.index(from), self.index(to), identity, |attempt| {
            Self::dropped_by_rule(&mut self.rules, from, to, label, attempt)
        });
        let distance_ns = self.distance_ns(from, to);
        Fate { arrivals: fate.arrivals.map(|arrival| Some(arrival?.after(distance_ns))), ..fate }
    }

    /// Returns true if the link is cut.
    pub fn is_cut(&self, from: Endpoint, to: Endpoint) -> bool {
        self.links.is_cut(self.index(from), self.index(to))
    }

    /// Cuts one direction. Each cut needs its own [`Self::mend`].
    pub fn cut(&mut self, from: Endpoint, to: Endpoint) {
        self.links.cut(self.index(from), self.index(to));
    }

    /// Undoes one cut of one direction.
    pub fn mend(&mut self, from: Endpoint, to: Endpoint) {
        self.links.mend(self.index(from), self.index(to));
    }

    /// Sets the share of messages that one direction loses in addition to the model's loss.
    pub fn set_loss(&mut self, from: Endpoint, to: Endpoint, loss_ppm: u32) {
        self.links.set_loss(self.index(from), self.index(to), loss_ppm);
    }

    /// Holds back the messages in one direction until `until`.
    pub fn clog(&mut self, from: Endpoint, to: Endpoint, until: WorldTime) {
        self.links.clog(self.index(from), self.index(to), until);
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
        self.links.heal();
        self.rules.clear();
    }

    fn index(&self, endpoint: Endpoint) -> usize {
        match endpoint {
            Endpoint::Node(node) => node.get() as usize - 1,
            Endpoint::Client(client) => self.nodes + client as usize - 1,
        }
    }

    fn dropped_by_rule(
        rules: &mut [NamedRule],
        from: Endpoint,
        to: Endpoint,
        label: Label,
        attempt: u32,
    ) -> bool {
        let Label { subject, raft } = label;
        for (_, raft_kind, rule) in rules {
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

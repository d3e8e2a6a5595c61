//! The node's released interface, as an adapter around [`Node::handle`].

mod io;

pub use io::{Effect, Effects, Input, Message};

use super::Node;
use super::io::{Answer, NodeEffect, NodeInput, PeerMessage, Reply};
use crate::kernel::ChrApplication;
use crate::types::{ClientId, GroupId, Marks, Now, RequestNumber};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Processes `input` at time `now` and appends the resulting effects to `effects`.
    pub fn step(&mut self, now: Now, input: Input, effects: &mut Effects) {
        let mut unconverted = core::mem::take(&mut self.unconverted);
        self.handle(now, input.into(), &mut unconverted);
        effects.extend(unconverted.drain(..).map(Effect::from));
        self.unconverted = unconverted;
    }
}

impl Reply {
    /// Returns the answer to an admin request as released effects and the requests protocol carry
    /// it: a reply to request 0 of client 0.
    #[doc(hidden)] // Unstable.
    pub fn for_operator(group: GroupId, answer: Answer) -> Self {
        Self { group, client: ClientId::new(0), number: RequestNumber::new(0), answer }
    }
}

impl From<Input> for NodeInput {
    #[inline]
    fn from(input: Input) -> Self {
        match input {
            Input::Timeout => Self::Timeout,
            Input::Leave => Self::Leave,
            Input::Message { from, message } => Self::Message { from, message: message.into() },
            Input::Disk(done) => Self::Disk(done),
            Input::Client { route, request } => Self::Client { route, request },
            Input::Query { route, query } => Self::Query { route, query },
            Input::SideEffectDone { group, done } => Self::SideEffectDone { group, done },
            Input::LookUp { route, group, sought } => Self::LookUp { route, group, sought },
            Input::Work { route, work } => Self::Work { route, work },
            Input::Order { route, order } => Self::Order { route, order },
        }
    }
}

impl From<NodeInput> for Input {
    #[inline]
    fn from(input: NodeInput) -> Self {
        match input {
            NodeInput::Timeout => Self::Timeout,
            NodeInput::Leave => Self::Leave,
            NodeInput::Message { from, message } => Self::Message { from, message: message.into() },
            NodeInput::Disk(done) => Self::Disk(done),
            NodeInput::Client { route, request } => Self::Client { route, request },
            NodeInput::Query { route, query } => Self::Query { route, query },
            NodeInput::SideEffectDone { group, done } => Self::SideEffectDone { group, done },
            NodeInput::LookUp { route, group, sought } => Self::LookUp { route, group, sought },
            NodeInput::Work { route, work } => Self::Work { route, work },
            NodeInput::Order { route, order } => Self::Order { route, order },
        }
    }
}

impl From<NodeEffect> for Effect {
    #[inline]
    fn from(effect: NodeEffect) -> Self {
        match effect {
            NodeEffect::Send { to, message } => Self::Send { to, message: message.into() },
            NodeEffect::Disk(op) => Self::Disk(op),
            NodeEffect::Reply { route, reply } => Self::Reply { route, reply },
            NodeEffect::Answer { route, number, answer } => Self::Answer { route, number, answer },
            NodeEffect::Execute { group, attempt } => Self::Execute { group, attempt },
            NodeEffect::Worked { route, group, number, answer } => {
                Self::Worked { route, group, number, answer }
            }
            NodeEffect::Found { route, found } => Self::Found { route, found },
            NodeEffect::Meet { node, address } => Self::Meet { node, address },
            NodeEffect::Halt(reason) => Self::Halt(reason),
            NodeEffect::AdminReply { route, group, answer } => {
                Self::Reply { route, reply: Reply::for_operator(group, answer) }
            }
        }
    }
}

impl From<Message> for PeerMessage {
    #[inline]
    fn from(message: Message) -> Self {
        match message {
            Message::Heartbeat(beat) => Self::Heartbeat(beat),
            Message::Group { group, body } => Self::Group { group, body: body.into() },
            Message::RequestSnapshot(request) => Self::RequestSnapshot(request),
            Message::SnapshotChunk(chunk) => Self::SnapshotChunk(chunk),
            Message::RequestChunk(request) => Self::RequestChunk(request),
            Message::ChunkPiece(piece) => Self::ChunkPiece(piece),
            Message::ChunkGone(gone) => Self::ChunkGone(gone),
            Message::Digests(digests) => Self::Digests(digests),
        }
    }
}

impl From<PeerMessage> for Message {
    #[inline]
    fn from(message: PeerMessage) -> Self {
        match message {
            PeerMessage::Heartbeat(beat) => Self::Heartbeat(beat),
            PeerMessage::Group { group, body } => Self::Group { group, body: body.into() },
            PeerMessage::RequestSnapshot(request) => Self::RequestSnapshot(request),
            PeerMessage::SnapshotChunk(chunk) => Self::SnapshotChunk(chunk),
            PeerMessage::RequestChunk(request) => Self::RequestChunk(request),
            PeerMessage::ChunkPiece(piece) => Self::ChunkPiece(piece),
            PeerMessage::ChunkGone(gone) => Self::ChunkGone(gone),
            PeerMessage::Digests(digests) => Self::Digests(digests),
        }
    }
}

//! The released inputs, effects and messages. Recordings and peer protocols up to 5 use their bytes.

use alloc::string::String;
use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::consensus::VsrMessage;
use crate::engine::{ChunkPiece, DiskDone, DiskOp, LogLookup, LookupResult, SnapshotChunk};
use crate::kernel::{Attempt, AttemptDone};
use crate::node::{
    AdminRequest, ChunkGone, Digests, HaltReason, Heartbeat, Query, QueryAnswer, Reply, Request,
    RequestChunk, RequestSnapshot, Route, Work, WorkAnswer,
};
use crate::types::{GroupId, NodeId};

/// An input to a node.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum Input {
    /// The node's deadline has passed.
    Timeout,
    /// A message from another node. The driver is responsible for authenticating the sender.
    Message {
        /// The sender.
        from: NodeId,
        /// The message.
        message: Message,
    },
    /// A disk operation completed.
    Disk(DiskDone),
    /// A client's request.
    Client {
        /// The connection for the reply.
        route: Route,
        /// The request.
        request: Request,
    },
    /// A read-only query of a group's state. Any replica can answer it.
    Query {
        /// The connection for the answer.
        route: Route,
        /// The query.
        query: Query,
    },
    /// The result of an [`Effect::Execute`].
    SideEffectDone {
        /// The group that emitted the side effect.
        group: GroupId,
        /// The attempt and its result.
        done: AttemptDone,
    },
    /// A lookup of entries that this node has applied. The node may lag behind the group's commit
    /// index.
    LookUp {
        /// The connection for the result.
        route: Route,
        /// The group whose log is searched.
        group: GroupId,
        /// The entry to find, and the size limit for the entries after it.
        sought: LogLookup,
    },
    /// A request from a worker that pulls side effects.
    Work {
        /// The connection for the answer.
        route: Route,
        /// The request.
        work: Work,
    },
    /// An admin request. The answer is a [`Reply`] to client 0.
    Order {
        /// The connection for the reply.
        route: Route,
        /// The request.
        order: AdminRequest,
    },
    /// The node is about to shut down, and transfers leadership of its groups where possible. The
    /// driver repeats this input until the node leads no group or the shutdown times out.
    Leave,
}

notation_enum!(Input {
    "timeout" => Timeout,
    "leave" => Leave,
    "message" => Message { from, message },
    "disk" => Disk(done),
    "client" => Client { route, request },
    "query" => Query { route, query },
    "side-effect-done" => SideEffectDone { group, done },
    "look-up" => LookUp { route, group, sought },
    "work" => Work { route, work },
    "order" => Order { route, order },
});

/// An action that a node asks its driver to perform. A driver should match it without a wildcard
/// arm.
#[derive(Clone, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "crate::codec::wire")]
pub enum Effect {
    /// Send a message. The network may lose, duplicate or reorder it. Anything that it claims to be
    /// durable is already durable.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// Start a disk operation.
    Disk(DiskOp),
    /// Answer a client.
    Reply {
        /// The connection that the request came from.
        route: Route,
        /// The answer.
        reply: Reply,
    },
    /// Answer an [`Input::Query`].
    Answer {
        /// The connection that the query came from.
        route: Route,
        /// The query's number.
        number: u64,
        /// The answer.
        answer: QueryAnswer,
    },
    /// Execute a side effect under a fencing token, and report the result with
    /// [`Input::SideEffectDone`]. An attempt without a timely result counts as failed.
    Execute {
        /// The group that emitted the side effect.
        group: GroupId,
        /// The attempt to execute.
        attempt: Attempt,
    },
    /// Answer an [`Input::Work`].
    Worked {
        /// The worker's connection.
        route: Route,
        /// The group that the request addressed.
        group: GroupId,
        /// The request's number.
        number: u64,
        /// The answer.
        answer: WorkAnswer,
    },
    /// Answer an [`Input::LookUp`].
    Found {
        /// The connection that the lookup came from.
        route: Route,
        /// The result.
        found: LookupResult,
    },
    /// Register the address of a node that joined a group after bootstrap.
    Meet {
        /// The node.
        node: NodeId,
        /// The address that the operator gave when adding the node.
        address: String,
    },
    /// Stop the node. It emits no further effects.
    Halt(HaltReason),
}

notation_enum!(Effect {
    "send" => Send { to, message },
    "disk" => Disk(op),
    "reply" => Reply { route, reply },
    "answer" => Answer { route, number, answer },
    "execute" => Execute { group, attempt },
    "worked" => Worked { route, group, number, answer },
    "found" => Found { route, found },
    "meet" => Meet { node, address },
    "halt" => Halt(reason),
});

/// A message between nodes.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum Message {
    /// A heartbeat, covering all groups that the two nodes share.
    Heartbeat(Heartbeat),
    /// A consensus message between two replicas of a group.
    Group {
        /// The group.
        group: GroupId,
        /// The message.
        body: VsrMessage,
    },
    /// A request for a snapshot, or for some of its chunks.
    RequestSnapshot(RequestSnapshot),
    /// A chunk of a snapshot.
    SnapshotChunk(SnapshotChunk),
    /// A request for a piece of an archive chunk.
    RequestChunk(RequestChunk),
    /// A piece of an archive chunk.
    ChunkPiece(ChunkPiece),
    /// A notice that the sender has dropped the requested archive chunk.
    ChunkGone(ChunkGone),
    /// The sender's state digests, for divergence detection.
    Digests(Digests),
}

notation_enum!(Message {
    "heartbeat" => Heartbeat(beat),
    "group" => Group { group, body },
    "request-snapshot" => RequestSnapshot(request),
    "snapshot-chunk" => SnapshotChunk(chunk),
    "request-chunk" => RequestChunk(request),
    "chunk-piece" => ChunkPiece(piece),
    "chunk-gone" => ChunkGone(gone),
    "digests" => Digests(digests),
});

/// The effects of one or more steps, in order. A driver reuses the buffer.
pub type Effects = Vec<Effect>;

//! The node's interface to its driver, as plain data.

use alloc::string::String;
use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::consensus::GroupMessage;
use crate::engine::{ChunkPiece, DiskDone, DiskOp, LogLookup, LookupResult, SnapshotChunk};
use crate::kernel::{
    Attempt, AttemptDone, AttemptResult, Command, EventPlace, Halt, Held, Outcome, Schema, SideEffectId,
};
use crate::node::digests::Digests;
use crate::node::heartbeat::Heartbeat;
use crate::node::transfer::chunk::{ChunkGone, RequestChunk};
use crate::node::transfer::snapshot::RequestSnapshot;
use crate::types::{
    Blob, ClientId, Epoch, GroupId, Membership, MembershipChange, Nanos, NodeId, Op, RequestNumber,
    Timestamp, View, Wall,
};

/// An input to a node.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum NodeInput {
    /// The node's deadline has passed.
    Timeout,
    /// A message from another node. The driver is responsible for authenticating the sender.
    Message { from: NodeId, message: PeerMessage },
    /// A disk operation completed.
    Disk(DiskDone),
    /// A client's request.
    Client { route: Route, request: Request },
    /// A read-only query of a group's state. Any replica can answer it.
    Query { route: Route, query: Query },
    /// The result of a [`NodeEffect::Execute`].
    SideEffectDone { group: GroupId, done: AttemptDone },
    /// A lookup of entries that this node has applied. The node may lag behind the group's commit
    /// index.
    LookUp { route: Route, group: GroupId, sought: LogLookup },
    /// A request from a worker that pulls side effects.
    Work { route: Route, work: Work },
    /// An admin request.
    Order { route: Route, order: AdminRequest },
    /// The node is about to shut down, and transfers leadership of its groups where possible. The
    /// driver repeats this input until the node leads no group or the shutdown times out.
    Leave,
}

notation_enum!(NodeInput {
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
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum NodeEffect {
    /// Send a message. The network may lose, duplicate or reorder it. Anything that it claims to be
    /// durable is already durable.
    Send { to: NodeId, message: PeerMessage },
    /// Start a disk operation.
    Disk(DiskOp),
    /// Answer a client.
    Reply { route: Route, reply: Reply },
    /// Answer an admin request.
    AdminReply { route: Route, group: GroupId, answer: Answer },
    /// Answer a [`NodeInput::Query`].
    Answer { route: Route, number: u64, answer: QueryAnswer },
    /// Execute a side effect under a fencing token, and report the result with
    /// [`NodeInput::SideEffectDone`]. An attempt without a timely result counts as failed.
    Execute { group: GroupId, attempt: Attempt },
    /// Answer a [`NodeInput::Work`].
    Worked { route: Route, group: GroupId, number: u64, answer: WorkAnswer },
    /// Answer a [`NodeInput::LookUp`].
    Found { route: Route, found: LookupResult },
    /// Register the address of a node that joined a group after bootstrap.
    Meet { node: NodeId, address: String },
    /// Stop the node. It emits no further effects.
    Halt(HaltReason),
}

notation_enum!(NodeEffect {
    "send" => Send { to, message },
    "disk" => Disk(op),
    "reply" => Reply { route, reply },
    "admin-reply" => AdminReply { route, group, answer },
    "answer" => Answer { route, number, answer },
    "execute" => Execute { group, attempt },
    "worked" => Worked { route, group, number, answer },
    "found" => Found { route, found },
    "meet" => Meet { node, address },
    "halt" => Halt(reason),
});

/// The driver's id for a client connection. It must not be reused within one boot of the node.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Route(pub u64);

notation_newtype!(Route);

/// A message between nodes. Its own encoding is that of `RaftService`'s `Step` call and of the Raft library.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum PeerMessage {
    /// A heartbeat, covering all groups that the two nodes share.
    Heartbeat(Heartbeat),
    /// A consensus message between two replicas of a group.
    Group { group: GroupId, body: GroupMessage },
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

notation_enum!(PeerMessage {
    "heartbeat" => Heartbeat(beat),
    "group" => Group { group, body },
    "request-snapshot" => RequestSnapshot(request),
    "snapshot-chunk" => SnapshotChunk(chunk),
    "request-chunk" => RequestChunk(request),
    "chunk-piece" => ChunkPiece(piece),
    "chunk-gone" => ChunkGone(gone),
    "digests" => Digests(digests),
});

/// A client's request.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Request {
    /// The target group.
    pub group: GroupId,
    /// The command.
    pub command: Command,
}

notation_struct!("request" => Request { group, command });

/// A worker's request, with its number and target group.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Work {
    /// A number that distinguishes this request from others on the same route.
    pub number: u64,
    /// The group that owns the side effects.
    pub group: GroupId,
    /// The requested operation.
    pub wish: WorkerRequest,
}

notation_struct!("work" => Work { number, group, wish });

/// A worker's operation on side effects whose target is `worker:QUEUE`.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum WorkerRequest {
    /// Lease side effects in order to execute them.
    Claim {
        /// The queue to take them from.
        queue: String,
        /// Maximum number to lease. One request gets at most 16.
        most: u32,
        /// Lease duration, from 100 ms to one hour. An attempt whose lease expires counts as
        /// failed.
        lease: Nanos,
    },
    /// Extend a lease.
    Renew {
        /// The leased attempt.
        held: Held,
        /// The new lease duration, counted from now.
        lease: Nanos,
    },
    /// Report the result of an attempt.
    End {
        /// The leased attempt.
        held: Held,
        /// The result.
        result: AttemptResult,
    },
}

notation_enum!(WorkerRequest {
    "claim" => Claim { queue, most, lease },
    "renew" => Renew { held, lease },
    "end" => End { held, result },
});

/// The answer to a worker's request.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum WorkAnswer {
    /// The attempts leased to the worker. Empty if none is available.
    Granted(Vec<Attempt>),
    /// The lease was extended.
    Renewed,
    /// The result is committed and applied.
    Recorded,
    /// The node stopped leading the group, and does not know whether the result was committed. If
    /// it was not, the side effect is granted again with the same idempotency key.
    Unknown,
    /// Nothing was done: the worker no longer holds this lease.
    Stale {
        /// The reason, as text.
        why: String,
    },
    /// Nothing was done: this node is not the group's primary.
    NotPrimary {
        /// The latest view this node knows.
        view: View,
        /// That view's primary. The view may not have started yet.
        primary: NodeId,
    },
    /// Nothing was done: the node is still recovering, or its leadership is not confirmed yet.
    /// Retry.
    Busy,
    /// Nothing was done: this node does not host the group.
    UnknownGroup,
    /// Nothing was done: the group is halted.
    Halted(Halt),
}

notation_enum!(WorkAnswer {
    "granted" => Granted(attempts),
    "renewed" => Renewed,
    "recorded" => Recorded,
    "unknown" => Unknown,
    "stale" => Stale { why },
    "not-primary" => NotPrimary { view, primary },
    "busy" => Busy,
    "unknown-group" => UnknownGroup,
    "halted" => Halted(halt),
});

/// An operator's request to a group.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct AdminRequest {
    /// The group.
    pub group: GroupId,
    /// The operation to perform.
    pub deed: AdminOp,
}

notation_struct!("order" => AdminRequest { group, deed });

/// An admin operation. Each is committed as an entry of the group's log unless stated otherwise.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum AdminOp {
    /// Skip the event at which the group is halted.
    Skip(EventPlace),
    /// Activate a later application schema. The builds of all voters and learners must support it.
    Activate(Schema),
    /// Change the group's membership.
    Change(MembershipChange),
    /// Retry a dead-lettered side effect with the same idempotency key.
    Redrive(SideEffectId),
    /// Delete a dead-lettered side effect.
    Discard(SideEffectId),
    /// Transfer leadership to this voter. No entry is written. The answer is [`Answer::NotYet`]
    /// until that node answers as the primary.
    Lead(NodeId),
}

notation_enum!(AdminOp {
    "skip" => Skip(place),
    "activate" => Activate(schema),
    "change" => Change(change),
    "redrive" => Redrive(id),
    "discard" => Discard(id),
    "lead" => Lead(node),
});

/// The reply to a request, which `client` and `number` identify.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Reply {
    /// The group that the request addressed.
    pub group: GroupId,
    /// The client that sent the request.
    pub client: ClientId,
    /// The request's number.
    pub number: RequestNumber,
    /// The answer.
    pub answer: Answer,
}

notation_struct!("reply" => Reply { group, client, number, answer });

/// The answer to a client or admin request.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum Answer {
    /// The command is committed and applied.
    Committed {
        /// The op of the entry that first held the command.
        op: Op,
        /// The command's outcome.
        outcome: Outcome,
    },
    /// Nothing was done: this node is not the group's primary.
    NotPrimary {
        /// The latest view this node knows.
        view: View,
        /// That view's primary. The view may not have started yet.
        primary: NodeId,
    },
    /// Nothing was done: a queue or limit is full, or the node is still recovering. Retry.
    Busy,
    /// Nothing was done: the primary's disk is full, or too few voters have disk space to form a
    /// quorum.
    Full,
    /// Nothing was done: the primary finds no majority of the voters' clocks in agreement, or they are far behind the
    /// log's time.
    NoTime,
    /// Nothing was done: this node does not host the group.
    UnknownGroup,
    /// Nothing was done: the command's body is too long.
    TooLong {
        /// The size limit in bytes.
        max: u32,
    },
    /// The group is halted. A command that is already in the log may still be executed later, so
    /// the client should retry it.
    Halted(Halt),
    /// Nothing was done: the admin request is invalid.
    Declined {
        /// The reason, as text.
        why: String,
    },
    /// The admin request cannot complete yet. Retry.
    NotYet {
        /// The condition that it waits for, as text.
        why: String,
    },
}

notation_enum!(Answer {
    "committed" => Committed { op, outcome },
    "not-primary" => NotPrimary { view, primary },
    "busy" => Busy,
    "full" => Full,
    "no-time" => NoTime,
    "unknown-group" => UnknownGroup,
    "too-long" => TooLong { max },
    "halted" => Halted(halt),
    "declined" => Declined { why },
    "not-yet" => NotYet { why },
});

/// A read-only query of a group's state.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Query {
    /// A number that distinguishes this query from others on the same route.
    pub number: u64,
    /// The target group.
    pub group: GroupId,
    /// The part of the state to query.
    pub about: About,
    /// The encoded query. Its type depends on `about`.
    pub body: Blob,
    /// The required consistency.
    pub freshness: Freshness,
}

notation_struct!("query" => Query { number, group, about, body, freshness });

/// The part of a group's state that a query reads.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum About {
    /// The application's state.
    State,
    /// The dead-lettered side effects. The body is a [`crate::kernel::DeadQuery`] and the answer a
    /// [`crate::kernel::DeadView`].
    Dead,
}

notation_enum!(About { "state" => State, "dead" => Dead });

/// The consistency level of a query.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum Freshness {
    /// The answer reflects everything committed before the query arrived, so reads are linearizable
    /// with all commands.
    Linearizable,
    /// The answer reflects the replica's local state, which may lag far behind. A restarted node
    /// answers only after the boot handshake has shown that its disk was not rolled back.
    Stale,
    /// A long poll. Like `Stale`, but the answer waits until the application reports the query as
    /// ready or the timeout expires.
    Awaited {
        /// The timeout, capped at one minute.
        patience: Nanos,
    },
}

notation_enum!(Freshness {
    "linearizable" => Linearizable,
    "stale" => Stale,
    "awaited" => Awaited { patience },
});

/// The answer to a query.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum QueryAnswer {
    /// The result, from the application or the kernel.
    State {
        /// The op that the state reflects.
        op: Op,
        /// The encoded result.
        body: Blob,
    },
    /// Too many queries are waiting, the node is still recovering, or no quorum confirmed the read
    /// index in time. Retry here or on another node.
    Busy,
    /// This node does not host the group.
    UnknownGroup,
    /// The query's body cannot be decoded.
    Malformed,
    /// The result exceeds the size limit.
    TooLong {
        /// The size limit in bytes.
        max: u32,
    },
    /// This replica is halted and has no state to query.
    Halted(Halt),
    /// The application panicked while answering. The state is unchanged.
    Panicked {
        /// The panic message.
        what: String,
    },
}

notation_enum!(QueryAnswer {
    "state" => State { op, body },
    "busy" => Busy,
    "unknown-group" => UnknownGroup,
    "malformed" => Malformed,
    "too-long" => TooLong { max },
    "halted" => Halted(halt),
    "panicked" => Panicked { what },
});

/// An operator's request to a node itself, which needs no quorum. Repeating one is safe.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum RepairRequest {
    /// Changes nothing.
    Inspect,
    /// Declares the node's wall clock right.
    AcceptClock,
    /// Continues a group that has lost its majority for good. Each surviving voter must get the same request.
    Rebuild {
        /// The group.
        group: GroupId,
        /// The voter whose log goes on.
        survivor: NodeId,
        /// The nodes that never return.
        lost: Vec<NodeId>,
        /// The latest epoch that the group is known to have had. It goes on in a later one.
        epoch: Epoch,
    },
    /// Has the node's broker drop all that it has learned from the groups, which may include lost entries.
    ResetBroker,
}

/// The node's state after a [`RepairRequest`], or the reason for its refusal.
pub type RepairAnswer = Result<NodeFacts, String>;

/// The facts by which an operator decides on a repair.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct NodeFacts {
    /// The time by which the node goes.
    pub time: Wall,
    /// The lead of its wall clock over that time, if the jump waits for an operator.
    pub held_jump: Option<Nanos>,
    /// Its replicas that have a state.
    pub replicas: Vec<ReplicaFacts>,
}

/// The end of one replica's log.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct ReplicaFacts {
    /// The group.
    pub group: GroupId,
    /// The members, as the replica knows them.
    pub membership: Membership,
    /// The members of the next epoch, if its entry is in the log.
    pub next_membership: Option<Membership>,
    /// The view whose log it holds.
    pub log_view: View,
    /// The last op that it knows to be committed.
    pub commit: Op,
    /// Its last op.
    pub head: Op,
    /// The timestamp of that op.
    pub head_time: Timestamp,
    /// The op up to which it has every payload. A view change can leave it with only the headers of later ones.
    pub held_to: Op,
    /// For each view with entries above the commit, the op of the last one.
    pub view_ends: Vec<(View, Op)>,
    /// True while it carries out a rebuild, as a quorum by itself.
    pub is_rebuilding: bool,
}

/// The reason a node stopped.
#[derive(Clone, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "crate::codec::wire")]
pub enum HaltReason {
    /// A write or an fsync barrier failed, so the node no longer knows which data is durable.
    Disk {
        /// The operation that failed.
        what: String,
    },
    /// The configuration is invalid.
    Config {
        /// Description of the problem.
        what: String,
    },
    /// The data directory is unusable in its current state.
    Storage {
        /// Description of the problem.
        what: String,
    },
    /// Applying the same log gave different outcomes on this node than on a majority of the voters.
    Diverged {
        /// The group that diverged.
        group: GroupId,
        /// The divergence happened at or before this op.
        op: Op,
    },
}

notation_enum!(HaltReason {
    "disk" => Disk { what },
    "config" => Config { what },
    "storage" => Storage { what },
    "diverged" => Diverged { group, op },
});

/// The effects of one or more steps, in order. A driver reuses the buffer.
pub type NodeEffects = Vec<NodeEffect>;

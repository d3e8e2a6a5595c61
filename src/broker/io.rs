//! The broker's interface to its driver: every [`Input`] that it takes and every [`Effect`] that it
//! emits, as plain data.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::engine::{LogLookup, LookupResult};
use chronon_core::node::{self, AdminRequest, Answer, PinnedArchive, Query, QueryAnswer, Role};
use chronon_core::types::{Assignment, Blob, Epoch, GroupId, NodeId, Protocols};
use chronon_status::{AHEAD_TOLD, GroupReport, StatusReport};
use jiff::tz::TimeZone;

use crate::api::{CallId, ConnectionId, Credential, Item, Refused, Request, Response};
use crate::drain::ServingState;
use crate::report::Report;

/// An input to a broker.
#[derive(Clone, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "calls are the most frequent input, and a box would allocate for each"
)]
pub enum Input {
    /// The broker's deadline has passed. A driver feeds all other ready inputs first, which lets
    /// the broker combine them into few commands.
    Timeout,
    /// A client's call. It gets any number of [`Effect::Item`]s and then one [`Effect::Respond`].
    Call { call: CallId, credential: Credential, request: Request },
    /// The client of an unanswered call has gone. The driver drops any further effects of the call.
    Cancel { call: CallId },
    /// A connection that an [`Authorize`](crate::api::Authorize) named has closed.
    Disconnected(ConnectionId),
    /// The driver has written or dropped this many of the bytes that the call's effects carried. It
    /// must return all of them, also after the call has ended.
    Consumed { call: CallId, bytes: usize },
    /// The answer to an [`Effect::Send`], or the reason why the connection failed.
    Reply { id: RequestId, reply: Result<NodeReply, String> },
    /// The result of an [`Effect::Post`].
    Posted { id: PostId, outcome: PostOutcome },
    /// The node has object storage. The driver sends this at most once, at the start.
    History(HistorySettings),
    /// The result of an [`Effect::Object`]: the bytes that were read, or none.
    Object { id: RequestId, result: Result<Blob, String> },
    /// The state of the local node. The driver sends it about ten times a second.
    Status(Box<LocalStatus>),
    /// The answer to an [`Effect::LoadZone`].
    Zone { name: String, zone: Zone },
    /// The name and version of the time zone table, at the start and whenever it changes.
    ZoneTable(String),
    /// The process is shutting down. The broker answers with [`Effect::Drained`].
    Drain,
}

/// An action that a broker asks its driver to perform. A driver should match it without a wildcard
/// arm.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Effect {
    /// Add an item to a call's stream. `bytes` count against the budget until [`Input::Consumed`].
    Item { call: CallId, item: Item, bytes: usize },
    /// End a call. `bytes` are as in [`Effect::Item`].
    Respond { call: CallId, result: Result<Response, Refused>, bytes: usize },
    /// End a call with a reply that does not cover these partitions, because they are down. A driver that cannot
    /// tell its client so must answer [`Refused::partitions_down`].
    RespondInPart { call: CallId, response: Response, bytes: usize, left_out: Vec<i32> },
    /// Close the connection of a call whose client reads nothing while others wait for memory.
    Disconnect { call: CallId },
    /// Send a request to a node, which may be the local one. It may be lost. The broker ignores an
    /// answer that takes longer than `timeout`.
    Send { id: RequestId, to: NodeId, request: NodeRequest, timeout: Duration },
    /// Send an HTTP request, and answer with [`Input::Posted`] within its timeout.
    Post { id: PostId, post: Box<Post> },
    /// Send a request to object storage, and answer with [`Input::Object`]. The broker ignores an answer that takes
    /// longer than `timeout`.
    Object { id: RequestId, request: ObjectRequest, timeout: Duration },
    /// Look up a time zone, and answer with [`Input::Zone`].
    LoadZone { name: String },
    /// While this is true, the local node must keep unreferenced archive chunks.
    HoldArchives(bool),
    /// Pass an assignment to the local node, and connect to all other nodes at their peer addresses.
    Assign { assignment: Box<Assignment>, nodes: BTreeMap<NodeId, String> },
    /// From now on, the local node's clocks must be this far ahead of the machine's, also after a
    /// restart. Only a broker with [`Config::clock_ahead`](crate::config::Config) emits it.
    SetClockAhead(Duration),
    /// The serving state has changed.
    Serving(ServingState),
    /// All consumers have left their groups after [`Input::Drain`].
    Drained,
    /// Log or count something. No decision depends on it.
    Report(Report),
}

/// The id of one request to a node. It is unique within a broker's life.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Hash, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct RequestId(pub u64);

/// The id of one HTTP request. It is unique within a broker's life.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Hash, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PostId(pub u64);

/// A request to a node.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum NodeRequest {
    Command(node::Request),
    Query(Query),
    LookUp {
        group: GroupId,
        sought: LogLookup,
    },
    Admin(AdminRequest),
    /// An admin request that is declined unless its group is in this epoch.
    AdminIn(Epoch, AdminRequest),
    Status,
}

/// A node's answer.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum NodeReply {
    /// The answer to a command or an admin request.
    Answer(Answer),
    Query(QueryAnswer),
    LookUp(LookupResult),
    Status(Box<StatusReport>),
}

/// The rules by which settled events move to object storage.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct HistorySettings {
    /// The newest part of the log that stays on the node. Its consensus groups share this equally.
    pub local_bytes: u64,
    /// The time for which an object stays after its last event has gone, for the backups that still read it.
    pub grace: Duration,
    /// The time that object storage gets to store or return a whole object.
    pub timeout: Duration,
}

/// A request to object storage.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum ObjectRequest {
    Put {
        key: String,
        content: Blob,
    },
    /// Reads the bytes from `start` to before `end`.
    Get {
        key: String,
        start: u64,
        end: u64,
    },
    /// Succeeds also if the object is missing.
    Delete {
        key: String,
    },
}

/// A webhook request.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Post {
    pub target: String,
    /// One of `WEBHOOK_METHODS`.
    pub method: &'static str,
    /// True if the target may be a public host that the allow-list lacks.
    pub may_be_unlisted: bool,
    /// The idempotency key, which is the same in every attempt.
    pub key: String,
    /// The fencing token, as `group:op`.
    pub token: String,
    /// The secrets with which the driver signs the request.
    pub secrets: Vec<String>,
    /// The time in the signature, in seconds since the Unix epoch.
    pub signed_at: u64,
    pub headers: Vec<(String, String)>,
    pub content_type: String,
    pub body: Bytes,
    pub timeout: Duration,
}

/// The result of a webhook request.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum PostOutcome {
    /// The status was 2xx.
    Accepted { status: u16 },
    /// There was no response, or its status asks for a retry: 408, 409, 425, 429 or 5xx.
    /// `retry_after` is zero unless the response has that header.
    Failed { status: Option<u16>, why: String, retry_after: Duration },
    /// The response had any other status.
    Rejected { status: u16, why: String },
}

/// A time zone, or the reason why the zone table has none of that name.
pub type Zone = Result<TimeZone, String>;

/// The state of the node that a broker runs on.
#[derive(Clone, Debug, Default, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct LocalStatus {
    pub report: StatusReport,
    /// The result of [`node::Node::pinned_archive`] for each group that has one.
    pub pinned: BTreeMap<GroupId, PinnedArchive>,
    /// The nodes that the driver can send requests to, in ascending order.
    pub nodes: Vec<NodeId>,
    /// The result of [`node::Node::assignment_version`], from the same moment as `report`.
    pub assignment: u64,
    /// The protocols of the node's groups.
    pub protocols: Protocols,
    /// The peer addresses that the driver knows and the last [`Effect::Assign`] lacked.
    pub addresses: Vec<(NodeId, String)>,
    /// The result of [`node::Node::broker_resets`].
    pub broker_resets: u64,
}

impl PostOutcome {
    /// Returns the HTTP status, if the receiver answered.
    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Accepted { status } | Self::Rejected { status, .. } => Some(*status),
            Self::Failed { status, .. } => *status,
        }
    }
}

impl LocalStatus {
    pub(crate) fn group(&self, group: GroupId) -> Option<&GroupReport> {
        self.report.groups.iter().find(|report| report.group == group.get())
    }

    /// Returns true if the node is the primary of `group`.
    pub(crate) fn leads(&self, group: GroupId) -> bool {
        self.group(group).is_some_and(|report| report.is(Role::Primary))
    }

    /// Returns true if the node runs but does not participate: it is not a cluster member, or its
    /// disk was rolled back.
    pub(crate) fn is_outside(&self) -> bool {
        let groups = &self.report.groups;
        let is_outside = !groups.is_empty() && groups.iter().all(|group| group.is(Role::Outside));
        is_outside || self.report.amnesia.is_some()
    }

    /// Returns true if this machine's clock agrees with the cluster's time.
    pub(crate) fn has_cluster_time(&self) -> bool {
        let report = &self.report;
        !report.clock_leaps && !report.is_outvoted() && !report.lacks_clock() && report.ahead() < AHEAD_TOLD
    }
}

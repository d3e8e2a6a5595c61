//! The commands and queries that cancel due events, limit consumer groups and tell outcomes. They need schema 3.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::events::api::answer::Delivery;
use crate::events::api::command::{MemberId, Stored};
use crate::events::api::declared::DeclaredTask;
use crate::events::api::jobs::{GroupLimits, Share};
use crate::events::api::log_command::LogId;
use crate::events::api::portions::{Holdings, Moved, PortionChange, Scope};
use crate::events::api::tasks::Workload;
use crate::events::api::trail::EventTrail;
use crate::events::name::EventName;
use crate::types::{Blob, Nanos, Timestamp};

/// A command to one partition.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub enum JobCommand {
    /// Cancels the unfinished events of a name, at most 4,096 of them.
    CancelNamed(EventName),
    /// Cancels those of at most 4,096 events that are still unfinished at these places.
    CancelAt(Vec<EventPlace>),
    /// Replaces the limits of a consumer group.
    Limit {
        /// The consumer group.
        group: String,
        /// The limits.
        limits: GroupLimits,
        /// The partition's share of them.
        share: Share,
        /// True for the copy that a split makes. It replaces no limits, and only raises the share's count.
        is_copy: bool,
    },
    /// Queues a notice that an endpoint is being paused, if its group has a failure topic and still runs.
    NoticePause {
        /// The endpoint's consumer group.
        group: String,
        /// The cause.
        why: String,
    },
    /// Removes the notices with these numbers, which are published.
    Noticed(Vec<u64>),
    /// Grants certain events to a member, for a transaction that a restore brings back.
    Reserve {
        /// The consumer group.
        group: String,
        /// The member.
        member: MemberId,
        /// The offsets of at most 4,096 events.
        offsets: Vec<u64>,
    },
    /// Queues at most 4,096 notices from a backup, except those that already wait.
    RestoreNotices(Vec<WrittenNotice>),
    /// Changes the partition's portions of a consumer group's limits. It needs schema 4.
    Move {
        /// The consumer group.
        group: String,
        /// The change.
        change: PortionChange,
    },
    /// Adds at most 4,096 results from a backup, each with its event's offset and its consumer group. It needs schema 4.
    RestoreResults(Vec<(u64, String, Blob)>),
    /// Replaces the declared tasks of a consumer group. It needs schema 4.
    Declare {
        /// The consumer group.
        group: String,
        /// The tasks that have a priority or a flow.
        tasks: Vec<DeclaredTask>,
    },
}

/// The answer to a [`JobCommand`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub enum JobAnswer {
    /// The events that were cancelled.
    Cancelled(Vec<CancelledEvent>),
    /// The member's deliveries of those events that no other member has taken.
    Reserved(Vec<Delivery>),
    /// The command has no result.
    Done,
    /// The result of a move.
    Moved(Moved),
}

/// The place of an unfinished event in its partition.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum EventPlace {
    /// It is not due yet.
    Scheduled {
        /// The due time, in milliseconds since the Unix epoch.
        due_ms: i64,
        /// The event's offset.
        offset: u64,
    },
    /// It has this sequence number.
    Ready(u64),
}

/// An event that a command has cancelled.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct CancelledEvent {
    /// Its offset.
    pub offset: u64,
    /// The state that it had.
    pub stage: CancelledStage,
}

/// The state in which an event was cancelled.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum CancelledStage {
    /// It was not due yet.
    Scheduled,
    /// It was due, and waited for a first or a further attempt.
    Waiting,
    /// A consumer held it, and may still finish the work.
    Running,
}

/// A query about jobs. Only builds that support schema 3 know it.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub enum JobQuery {
    /// Lists the consumer groups of a partition that have limits.
    Limits(String),
    /// Reads the limits and the workers of a consumer group.
    Group {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
    },
    /// Reads the results of an event, and the details of its attempts.
    Outcome {
        /// The topic.
        topic: String,
        /// The event's offset.
        offset: u64,
    },
    /// Selects the events that were cancelled while a consumer held them.
    Revoked {
        /// The topic.
        topic: String,
        /// Sequence numbers.
        seqs: Vec<u64>,
    },
    /// Lists the oldest notices for each failure topic, of the next partition that has any.
    Notices {
        /// The number of the previous page's partition, or 0.
        after: u32,
    },
    /// Lists the deliveries that a transaction acknowledges.
    StagedAcks {
        /// The transaction's number.
        transaction: u64,
        /// The `cursor` of the previous page's last row.
        after: Option<(u32, u32, u64)>,
    },
    /// Lists the notices of a partition in the order of their numbers. The answer is a [`JobView::Notices`].
    NoticesFrom {
        /// The topic.
        topic: String,
        /// The lowest number to list.
        number: u64,
    },
    /// Asks whether a consumer group has a limit of concurrency, and an event that waits for its first attempt.
    Untried {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
    },
    /// Reads the partition's portions of a consumer group's limits. It needs schema 4.
    Holdings {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
        /// The scopes to describe.
        scopes: Vec<Scope>,
        /// The lowest hash of a loan to list.
        loans_from: u64,
    },
    /// Lists the consumer groups whose limits several partitions divide.
    Divided {
        /// The `next` of the previous page, or 0.
        after: u32,
    },
    /// Asks whether the newest event of a name is within the deduplication window.
    InWindow {
        /// The topic.
        topic: String,
        /// The name.
        event: EventName,
        /// The time to judge by.
        at: Timestamp,
    },
    /// Reads the results of several events. Only builds that support schema 4 know it.
    Results {
        /// The topic.
        topic: String,
        /// The events' offsets.
        offsets: Vec<u64>,
    },
    /// Reads the cancel, the redrives and the workers of an event. It needs schema 4.
    Trail {
        /// The topic.
        topic: String,
        /// The event's offset.
        offset: u64,
        /// Its sequence number, while it is retained.
        seq: Option<u64>,
    },
    /// Lists the latest runs of a schedule, apart from those of its present plan. It needs schema 4.
    Runs {
        /// The topic.
        topic: String,
        /// The schedule's name.
        schedule: String,
    },
    /// Describes the work of the consumer groups of some partitions. Only builds that support schema 4 know it.
    Workloads(Vec<String>),
}

/// The answer to a [`JobQuery`] of the same name.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub enum JobView {
    /// Each consumer group with its limits.
    Limits(Vec<(String, GroupLimits)>),
    /// The consumer group.
    Group(GroupJobs),
    /// The outcome so far.
    Outcome(EventOutcome),
    /// The selected sequence numbers.
    Revoked(Vec<u64>),
    /// `None` after the last partition.
    Notices(Option<NoticePage>),
    /// An empty page is the last.
    StagedAcks(Vec<StagedAckRow>),
    /// True if both hold.
    Untried(bool),
    /// The portions and their use.
    Holdings(Holdings),
    /// One page.
    Divided {
        /// The names of each partition and of its consumer group.
        groups: Vec<(String, String)>,
        /// True if a consumer group may need a loan at any time.
        may_borrow: bool,
        /// `None` after the last page.
        next: Option<u32>,
    },
    /// True if it is.
    InWindow(bool),
    /// The results of the first events, as in [`EventOutcome::results`]. Empty if the partition has never had one.
    Results(Vec<Vec<(String, Blob)>>),
    /// As much as the partition remembers.
    Trail(EventTrail),
    /// Their message ids, newest first.
    Runs(Vec<String>),
    /// The groups that have a waiting event or have run a task, up to 7,000 groups and tasks.
    Workloads(Vec<Workload>),
}

/// The limits and the workers of a consumer group in one partition.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct GroupJobs {
    /// Its limits.
    pub limits: GroupLimits,
    /// The members that have given a name, each with its number of open deliveries.
    pub workers: Vec<(String, u64)>,
}

/// The details that a partition still has of an event's attempts.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct EventOutcome {
    /// The last attempts that have a worker or a stack trace, oldest first.
    pub attempts: Vec<AttemptDetail>,
    /// The last results, oldest first, each with its consumer group.
    pub results: Vec<(String, Blob)>,
    /// True if newer results may have displaced one of this event.
    pub may_lack_results: bool,
}

/// The details of the [`DeliveryAttempt`](crate::events::DeliveryAttempt) of a consumer group that ended at `at`.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct AttemptDetail {
    /// The consumer group.
    pub group: String,
    /// The end of the attempt.
    pub at: Timestamp,
    /// The worker's name, or empty.
    pub worker: String,
    /// The time from the grant to the end.
    pub duration: Option<Nanos>,
    /// The stack trace, or empty.
    pub trace: String,
}

/// Notices of one partition. For [`JobQuery::Notices`], those of one failure topic are adjacent.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct NoticePage {
    /// The partition.
    pub log: LogId,
    /// The consensus group's number for it.
    pub partition_number: u32,
    /// Each notice with its number, and with the location of its event while that is retained.
    pub rows: Vec<(u64, Notice, Option<Stored>)>,
}

/// A failure that waits to be published.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Notice {
    /// The failure topic.
    pub target: String,
    /// The consumer group.
    pub group: String,
    /// The time of the failure.
    pub at: Timestamp,
    /// Its reason.
    pub why: String,
    /// The thing that has failed.
    pub subject: NoticeSubject,
    /// The notices that the partition has dropped just before this one, because too many were waiting.
    pub dropped_before: u64,
}

/// The subject of a [`Notice`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum NoticeSubject {
    /// A delivery has become a dead letter.
    DeadLetter {
        /// The event's sequence number.
        seq: u64,
        /// The event's offset.
        offset: u64,
        /// The attempts made.
        attempts: u32,
    },
    /// The receiver of an endpoint is gone.
    PausedEndpoint,
    /// The notice comes from a backup, and is published as the old cluster would have published it.
    Restored(Box<WrittenNotice>),
}

/// A notice in the form in which it is published.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct WrittenNotice {
    /// The failure topic.
    pub target: String,
    /// The event's message id.
    pub message_id: String,
    /// The type that its meta names.
    pub kind: String,
    /// Its payload.
    pub body: String,
}

impl Notice {
    /// Returns the sequence number of the event that has failed.
    pub(in crate::events) fn failed_seq(&self) -> Option<u64> {
        match self.subject {
            NoticeSubject::DeadLetter { seq, .. } => Some(seq),
            NoticeSubject::PausedEndpoint | NoticeSubject::Restored(_) => None,
        }
    }
}

/// A delivery that a transaction acknowledges.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct StagedAckRow {
    /// Its partition.
    pub log: LogId,
    /// Its consumer group.
    pub group: String,
    /// The event's offset.
    pub offset: u64,
    /// Its position in the listing.
    pub cursor: (u32, u32, u64),
}

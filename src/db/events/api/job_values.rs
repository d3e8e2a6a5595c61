//! The values in the commands and queries that cancel due events, limit consumer groups and tell outcomes.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use crate::events::api::jobs::GroupLimits;
use crate::events::api::log_values::LogId;
use crate::events::api::values::Stored;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Blob, Nanos, Timestamp};

/// The place of an unfinished event in its partition.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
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
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CancelledEvent {
    /// Its offset.
    pub offset: u64,
    /// The state that it had.
    pub stage: CancelledStage,
}

/// The state in which an event was cancelled.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum CancelledStage {
    /// It was not due yet.
    Scheduled,
    /// It was due, and waited for a first or a further attempt.
    Waiting,
    /// A consumer held it, and may still finish the work.
    Running,
}

/// The limits and the workers of a consumer group in one partition.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GroupJobs {
    /// Its limits.
    pub limits: GroupLimits,
    /// The members that have given a name, each with its number of open deliveries.
    pub workers: Vec<(String, u64)>,
}

/// The details that a partition still has of an event's attempts.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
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
#[bincode(crate = "chronon_core::codec::wire")]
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

/// Notices of one partition. For `EventsQuery::Notices`, those of one failure topic are adjacent.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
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
#[bincode(crate = "chronon_core::codec::wire")]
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
#[bincode(crate = "chronon_core::codec::wire")]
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
#[bincode(crate = "chronon_core::codec::wire")]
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
#[bincode(crate = "chronon_core::codec::wire")]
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

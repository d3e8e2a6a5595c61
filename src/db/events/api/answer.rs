//! Replies to the commands of the events application.

use alloc::string::String;
use alloc::vec::Vec;

use crate::events::api::error::Refusal;
use crate::events::api::values::{GrantId, GroupOptions, Stored};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
// The structs of the replies have the same names as these two.
use self::{Published as PublishResult, Settled as SettleResult};
use crate::events::api::job_values::CancelledEvent;
use crate::events::api::log_values::AppendError;
use crate::events::api::portions::Moved;
use crate::events::api::typed::replies;
use chronon_core::types::{Op, Timestamp};

replies! {
    /// The reply to a successful [`EventsCommand`](crate::events::EventsCommand).
    pub enum EventsAnswer in answer {
        /// The command has no result.
        Done,
        /// The group has a partition of the topic.
        Opened,
        /// One result for each event, in order.
        Published(Vec<Published>),
        /// The event was cancelled.
        CancelledHolder { offset: u64 },
        /// The event has a new due time.
        Rescheduled {
            offset: u64,
            /// The due time, in milliseconds since the Unix epoch.
            due_ms: i64,
        },
        /// The recurring schedule was created, changed, paused or resumed.
        Recurs {
            /// The op that last created or changed the schedule.
            revision: Op,
            /// The next plan starts after this time, in milliseconds since the Unix epoch.
            until_ms: i64,
            /// The offsets of the planned occurrences that were cancelled.
            withdrawn: Vec<u64>,
        },
        /// The occurrences were published.
        Occurred {
            /// The next plan starts after this time, in milliseconds since the Unix epoch.
            until_ms: i64,
            /// One result for each occurrence, in order.
            published: Vec<PublishResult>,
        },
        /// The recurring schedule was deleted.
        Forgotten {
            /// The offsets of the planned occurrences that were cancelled.
            withdrawn: Vec<u64>,
        },
        /// The consumer group exists.
        GroupMade,
        /// The member has joined the consumer group.
        Attached {
            /// The consumer group's options.
            options: GroupOptions,
            /// The member's open deliveries.
            open: Deliveries,
        },
        /// The member has claimed deliveries, in addition to those that it already held.
        Claimed {
            /// The consumer group's options.
            options: GroupOptions,
            /// The deliveries that this command granted.
            granted: Deliveries,
        },
        /// The settlements were applied.
        Settled {
            /// One result for each settlement, in order.
            results: Vec<SettleResult>,
            /// The member's grants after the command's `after`.
            granted: Deliveries,
            /// Every event below this sequence number is settled or dead-lettered.
            floor: u64,
            /// A watermark for forwarding: below its `seq`, every grant up to its `op` has finished.
            in_hand: GrantId,
        },
        /// The member has left the consumer group.
        Detached,
        /// The number of dead letters that were redriven or discarded.
        Revived(u32),
        /// Retention has removed events, at most as many as one log entry may.
        Retained {
            /// The number of events removed.
            events: u64,
            /// Their payload and meta bytes.
            bytes: u64,
        },
        /// The consumer group was altered, paused or resumed.
        GroupChanged {
            /// Its current options.
            options: GroupOptions,
            /// True if it is paused.
            is_paused: bool,
        },
        /// The consumer group was moved to another position.
        Sought {
            /// The sequence number at which it resumes.
            seq: u64,
            /// The number of open deliveries that were revoked.
            closed: u64,
        },
        /// The consumer group was deleted.
        GroupDeleted {
            /// The number of open deliveries that were revoked.
            closed: u64,
            /// The number of dead letters that were deleted.
            dead: u64,
        },
        /// The topic's partition was deleted.
        Closed {
            /// The number of events that were not due yet.
            scheduled: u64,
            /// The number of ready events that some consumer group had not settled.
            ready: u64,
            /// The number of dead letters.
            dead: u64,
        },
        /// One result for each event, in order. `None` if the event has already arrived, or its
        /// delivery has finished at the source.
        Forwarded(Vec<Option<Published>>),
        /// The offset assigned to each message id, in order. `None` if the id is already known, its
        /// deduplication window has passed, or the id table is full.
        Remembered(Vec<Option<u64>>),
        /// One result for each event, in order. True if its holder still existed and now points to the
        /// new copy in the log.
        Carried(Vec<bool>),
        /// The offsets of the cancelled events. Empty if none was scheduled.
        Cancelled(Vec<u64>),
        /// The result of a replacement.
        Replaced {
            /// The result for the new event.
            published: PublishResult,
            /// The offsets of the events that it replaced. Empty unless it was accepted.
            cancelled: Vec<u64>,
        },
        /// True if this command created the consumer groups, and false if an earlier one did.
        Inherited(bool),
        /// The keys are behind the fence.
        Fenced,
        /// The late settlement is recorded.
        Noted,
        /// False if the command came too late, and has changed nothing.
        History(bool),
        /// The events that were cancelled.
        CancelledUnfinished(Vec<CancelledEvent>),
        /// The member's deliveries of those events that no other member has taken.
        Reserved(Vec<Delivery>),
        /// The result of a move.
        Moved(Moved),
        /// The batches were judged.
        Appended {
            /// For each batch, the sequence number of its first record, if all of its records became ready.
            results: Vec<Result<Option<u64>, AppendError>>,
            /// The items of the changes that have had no effect.
            misses: Vec<u32>,
        },
        /// For each part, the results of its events and of its acknowledgements.
        Staged(Vec<(Vec<Published>, Vec<Settled>)>),
        /// The transaction is sealed or resolved, so nothing was staged.
        TransactionOver,
        /// True if the group has accepted everything that the transaction tried to stage.
        Sealed(bool),
        /// The start of the log, or `None` if the requested one is beyond its end.
        Truncated(Option<u64>),
        /// The lowest of the events that stay.
        Compacted(Option<u64>),
    }
}

/// The result of publishing one event. Sessions store it, so a new variant goes last.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Published {
    /// The event was accepted. From now on it is in exactly one state, which can be queried.
    Accepted {
        /// Its position among all events that the partition has accepted, from 0.
        offset: u64,
        /// The due time, in milliseconds since the Unix epoch.
        due_ms: i64,
    },
    /// The partition already knows the message id.
    Duplicate {
        /// The offset of the first event with this id.
        offset: u64,
    },
    /// A split has moved the event's key. The broker sends the event on to the child, so no client sees this.
    KeyMoved,
    /// The event was refused.
    Refused(Refusal),
}

/// The result of one settlement.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Settled {
    /// The settlement was applied.
    Done,
    /// The settlement was ignored, because the member does not hold this attempt.
    Stale {
        /// The reason. Replies are hashed into the group's digest, so these texts must not change.
        why: String,
    },
}

/// Open deliveries of one member.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Deliveries {
    /// The deliveries, in grant order.
    pub deliveries: Vec<Delivery>,
    /// True if there are more than one reply holds.
    pub more: bool,
}

/// An open delivery: an event that a member holds and has not settled.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Delivery {
    /// The grant. Later attempts have higher grant ids.
    pub grant: GrantId,
    /// The attempt number, from 1.
    pub attempt: u32,
    /// The ack deadline. The attempt fails unless it is settled by then.
    pub until: Timestamp,
    /// The event's offset.
    pub offset: u64,
    /// The event's due time, in milliseconds since the Unix epoch.
    pub due_ms: i64,
    /// The event's location in the log.
    pub stored: Stored,
}

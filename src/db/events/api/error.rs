//! Errors of the events application: refused commands and refused events.

use alloc::string::{String, ToString};

use crate::events::topic::NAME_BYTES_MAX;
use crate::model::PartitionName;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::u64_of;

/// The reason that a command was refused. The state is unchanged.
///
/// The encoded value is stored in the client's session and hashed into the group's digest. The
/// texts inside its `String` fields must therefore never change. The `Display` text is not
/// replicated.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode, thiserror::Error)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum EventsError {
    /// The body is not a command of the events application.
    #[error("not a command of an event partition")]
    Malformed,
    /// The group has no partition of this topic.
    #[error("no such topic here: {0}")]
    UnknownTopic(PartitionName),
    /// The topic was deleted.
    #[error("topic {0} was deleted")]
    TopicDeleted(PartitionName),
    /// The group has another topic with this name.
    #[error("topic {topic} was deleted or recreated: this partition has it with id {id}; retry")]
    OtherTopic {
        /// The topic's name.
        topic: PartitionName,
        /// The id of the existing topic.
        id: u32,
    },
    /// A name is empty or too long.
    #[error("{what} must have 1 to {max} bytes")]
    BadName {
        /// The kind of name.
        what: String,
        /// The limit, in bytes.
        max: u32,
    },
    /// There is no such consumer group.
    #[error("no such consumer group: {0}")]
    UnknownGroup(String),
    /// There is no such recurring schedule.
    #[error("no such schedule: {0}")]
    UnknownSchedule(String),
    /// The command does not match the schedule's revision, or is not the plan that it needs next.
    #[error("schedule {0} was changed or planned concurrently; retry")]
    StalePlan(String),
    /// The consumer group has other options.
    #[error("consumer group {group} was made with {others}")]
    OtherOptions {
        /// The consumer group.
        group: String,
        /// The differences between its options and the requested ones.
        others: String,
    },
    /// The consumer group still has members.
    #[error("consumer group {group} still has members ({members}); stop them first, or force the deletion")]
    HasMembers {
        /// The consumer group.
        group: String,
        /// The number of members.
        members: u32,
    },
    /// The member never joined the consumer group, or is no longer in it.
    #[error("not a member of the consumer group any more: attach again")]
    NotAMember,
    /// A number is out of its range.
    #[error("{what} must be {allowed}")]
    OutOfRange {
        /// The name of the value.
        what: String,
        /// The allowed range.
        allowed: String,
    },
    /// A limit on a count has been reached.
    #[error("the limit of {max} {what} has been reached")]
    TooMany {
        /// The things counted.
        what: String,
        /// The limit.
        max: u32,
    },
    /// The partition does not know this message id.
    #[error("no such event is remembered: {0}")]
    UnknownEvent(String),
    /// The new due time is not before the event's expiry time.
    #[error("schedule_ts must be earlier than expires_ts, which is {0}")]
    ExpiresEarlier(i64),
    /// The event is no longer scheduled. The field names its state.
    #[error("the event is not scheduled any more: it is {0}")]
    NotScheduled(String),
}

/// Checks the length of the name of a topic or consumer group.
///
/// # Errors
/// [`EventsError::BadName`].
pub fn check_name(what: &str, name: &str) -> Result<(), EventsError> {
    if name.is_empty() || u64_of(name.len()) > u64::from(NAME_BYTES_MAX) {
        return Err(EventsError::BadName { what: what.to_string(), max: NAME_BYTES_MAX });
    }
    Ok(())
}

/// The reason that one event was refused.
///
/// The encoded value is replicated, and forwarding writes the `Display` text to the log as a dead
/// letter's reason. Neither may change.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode, thiserror::Error)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Refusal {
    /// The message id is empty.
    #[error("message_id is required")]
    NoMessageId,
    /// The message id, partition key or ordering key is too long.
    #[error("{what} exceeds {max} characters")]
    NameTooLong {
        /// The name of the field.
        what: String,
        /// The limit, in bytes.
        max: u32,
    },
    /// Its payload is too long.
    #[error("payload exceeds {max} bytes")]
    PayloadTooLong {
        /// The limit, in bytes.
        max: u32,
    },
    /// Its meta is too long.
    #[error("meta exceeds {max} bytes")]
    MetaTooLong {
        /// The limit, in bytes.
        max: u32,
    },
    /// The event would expire before it is due, or has already expired.
    #[error("expires_ts must be later than schedule_ts, and than now")]
    ExpiresTooEarly,
    /// The partition has reached `pending_max` scheduled events.
    #[error("the topic holds {max} events that are not due yet, as many as it may")]
    TooManyPending {
        /// The limit.
        max: u64,
    },
    /// The partition has reached `dedup_ids_max` message ids, and cannot evict one.
    #[error("the topic remembers {max} message ids, as many as it may, and forgets none early")]
    TooManyIds {
        /// The limit.
        max: u64,
    },
    /// An open transaction holds the message id. A retry after its end gets a final answer.
    #[error("an open transaction holds this message id; try again")]
    IdInTransaction,
    /// The partition has no room for another event of an open transaction.
    #[error("open transactions hold as many events as a partition may have; try again")]
    TooManyStaged,
}

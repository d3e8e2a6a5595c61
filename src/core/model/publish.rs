//! A partition's decision about one event.

use alloc::string::String;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

/// The result of publishing, forwarding or staging one event. Schema 3 stores it, so a new variant goes last.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum PublishOutcome {
    /// The partition has taken the event.
    Accepted {
        /// The event's position among all that the partition has accepted.
        offset: u64,
        /// The due time, in milliseconds since the Unix epoch.
        due_ms: i64,
    },
    /// The partition already knows the message id.
    Duplicate {
        /// The offset of the first event with this id.
        offset: u64,
    },
    /// A split has moved the event's key. The broker sends the event on to the child.
    KeyMoved,
    /// The partition has refused the event.
    Refused(Rejection),
}

/// The reason that a partition refused an event. Each number is the limit that the event exceeds.
/// Schema 3 stores it, so a new variant goes last.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub enum Rejection {
    /// The message id is empty.
    NoMessageId,
    /// The id or key with this field name has too many bytes.
    NameTooLong(String, u32),
    /// The payload has too many bytes.
    PayloadTooLong(u32),
    /// The meta has too many bytes.
    MetaTooLong(u32),
    /// The event would expire before it is due, or has already expired.
    ExpiresTooEarly,
    /// The partition has no room for another scheduled event.
    TooManyPending(u64),
    /// The partition has no room for another message id.
    TooManyIds(u64),
    /// An open transaction holds the message id. A retry after its end gets a final answer.
    IdInTransaction,
    /// The partition has no room for another event of an open transaction.
    TooManyStaged,
}

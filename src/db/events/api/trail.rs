//! The history of an event: its attempts, its redrives and its cancel.

use alloc::string::String;
use alloc::vec::Vec;

use crate::events::api::values::Stored;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Timestamp;

/// An attempt to deliver an event to a consumer group, once it has ended.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DeliveryAttempt {
    /// Its number, from 1. A redrive or a seek starts the count again.
    pub number: u32,
    /// The time at which its outcome was recorded.
    pub at: Timestamp,
    /// Its outcome.
    pub outcome: AttemptOutcome,
    /// The HTTP status with which a webhook's receiver answered.
    pub status: Option<u16>,
    /// The reason for a failure, cut to [`ATTEMPT_REASON_BYTES_MAX`](crate::events::ATTEMPT_REASON_BYTES_MAX).
    pub reason: String,
}

/// The outcome of a [`DeliveryAttempt`].
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum AttemptOutcome {
    /// The consumer acknowledged the event.
    Succeeded,
    /// The consumer reported a failure, left, or did not answer in time.
    Failed,
    /// A receiver answered, and the attempt does not count. Its number is used again.
    Released,
}

impl AttemptOutcome {
    /// Returns the word that users see.
    pub fn word(self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Released => "released",
        }
    }
}

/// The cancel, the redrives and the present workers of an event. A partition remembers only its latest cancels and
/// redrives, and none from before schema 4.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct EventTrail {
    /// Its cancel.
    pub cancellation: Option<Cancellation>,
    /// Its redrives, oldest first.
    pub redrives: Vec<Redrive>,
    /// Each consumer group in which a named worker holds it, with that name.
    pub workers: Vec<(String, String)>,
}

/// An event as it was when it was cancelled.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Cancellation {
    /// The event's offset.
    pub offset: u64,
    /// The time of the cancel.
    pub at: Timestamp,
    /// The due time, in milliseconds since the Unix epoch.
    pub due_ms: i64,
    /// The event's location in the log. Nothing holds that part of the log, so it may be gone.
    pub stored: Stored,
    /// Each consumer group that had made attempts, with its last ones, oldest first.
    pub attempts: Vec<(String, Vec<DeliveryAttempt>)>,
}

/// The redrive of one dead letter.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Redrive {
    /// The event's offset.
    pub offset: u64,
    /// The consumer group.
    pub group: String,
    /// The time of the redrive.
    pub at: Timestamp,
}

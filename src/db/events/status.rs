//! The status of a delivery, and the rule that sums deliveries up into the status of their event.

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

/// The status of an event, or of its delivery to one consumer group.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum EventStatus {
    /// The event is not due yet.
    Scheduled,
    /// The event is due, and a consumer group has not finished with it or the topic has no group.
    Ready,
    /// The delivery waits for a consumer.
    Buffered,
    /// A consumer holds the delivery.
    Open,
    /// The delivery failed and waits for its next attempt.
    Resting,
    /// The delivery is a dead letter.
    Dead,
    /// A consumer acknowledged it.
    Processed,
    /// The consumer group starts after the event, or the event overlapped an earlier run of its schedule.
    Skipped,
    /// The consumer group's filter does not match the event.
    Filtered,
    /// An operator discarded its dead letter.
    Discarded,
    /// A limit of the topic removed its dead letter.
    Dropped,
    /// Its time to live or the topic's retention ended before a consumer acknowledged it.
    Expired,
    /// It was cancelled before it had finished, or replaced before it was due.
    Cancelled,
}

impl EventStatus {
    /// Every status.
    pub const ALL: &[Self] = &[
        Self::Scheduled,
        Self::Ready,
        Self::Buffered,
        Self::Open,
        Self::Resting,
        Self::Dead,
        Self::Processed,
        Self::Skipped,
        Self::Filtered,
        Self::Discarded,
        Self::Dropped,
        Self::Expired,
        Self::Cancelled,
    ];

    /// Returns the word that users see and type.
    pub fn word(self) -> &'static str {
        match self {
            Self::Scheduled => "scheduled",
            Self::Ready => "ready",
            Self::Buffered => "buffered",
            Self::Open => "open",
            Self::Resting => "resting",
            Self::Dead => "dead",
            Self::Processed => "processed",
            Self::Skipped => "skipped",
            Self::Filtered => "filtered",
            Self::Discarded => "discarded",
            Self::Dropped => "dropped",
            Self::Expired => "expired",
            Self::Cancelled => "cancelled",
        }
    }

    /// Returns true if only an operator or a new consumer group can change this status.
    pub fn is_final(self) -> bool {
        !matches!(self, Self::Scheduled | Self::Ready | Self::Buffered | Self::Open | Self::Resting)
    }

    /// Sums up the deliveries of an event that is due. A failure in one group outranks an
    /// acknowledgement in another, and an acknowledgement outranks groups that never got the event.
    pub fn of_deliveries(deliveries: &[Self]) -> Self {
        const BY_RANK: [EventStatus; 7] = [
            EventStatus::Dead,
            EventStatus::Dropped,
            EventStatus::Discarded,
            EventStatus::Processed,
            EventStatus::Expired,
            EventStatus::Filtered,
            EventStatus::Skipped,
        ];
        let first = BY_RANK.into_iter().find(|status| deliveries.contains(status));
        first.filter(|_| deliveries.iter().all(|status| status.is_final())).unwrap_or(Self::Ready)
    }
}

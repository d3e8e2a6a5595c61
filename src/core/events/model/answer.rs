//! Every answer of the event database, as one type.

use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::events::api::answer::{EventsAnswer, Settled};
use crate::events::api::log_command::{AppendError, LogAnswer};
use crate::events::fates::ExtendedAnswer;
use crate::model::{PublishOutcome, Rejection};

/// The answer to a command of the tagged form. Sessions store it, so a new variant goes last.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub enum CommandAnswer {
    /// An answer that decides about no event, to a command that all schemas have.
    Base(EventsAnswer),
    /// Likewise, to a command about fates, schedules or splits.
    Extended(ExtendedAnswer),
    /// Likewise, to a command about Kafka logs or transactions.
    Log(LogAnswer),
    /// The outcome of each published or restored event.
    Published(Vec<PublishOutcome>),
    /// The outcome of each forwarded event, or `None` for one that has arrived before.
    Forwarded(Vec<Option<PublishOutcome>>),
    /// A schedule's plan was extended.
    Occurred {
        /// The end of the plan, in milliseconds since the Unix epoch.
        until_ms: i64,
        /// The outcome of each occurrence.
        outcomes: Vec<PublishOutcome>,
    },
    /// An event has replaced others.
    Replaced {
        /// The outcome of the new event.
        outcome: PublishOutcome,
        /// The offsets of the events that it has cancelled.
        cancelled: Vec<u64>,
    },
    /// The outcomes of the events and the results of the acknowledgements, for each part of a transaction.
    Staged(Vec<(Vec<PublishOutcome>, Vec<Settled>)>),
    /// The outcome of each Kafka batch.
    Appended(Vec<AppendOutcome>),
}

/// A partition's decision about one Kafka batch.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub enum AppendOutcome {
    /// The partition has taken the batch. This is the Kafka offset of its first record, if it has one yet.
    Accepted(Option<u64>),
    /// The batch does not continue its producer's sequence or transaction.
    OutOfTurn(AppendError),
    /// The partition has refused a record.
    Refused(Rejection),
}

//! Calls for people who look at events: across topics, with their content, or as they fall due.

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Timestamp;
use chronon_db::events::{EventName, EventTrail};

use super::events::{Fate, StoredEvent};
use super::placement::Coverage;

/// Reads the fates of the events that have an id, and the content of the first. An unknown id is an
/// error.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct InspectEvent {
    pub topic: String,
    pub event: EventName,
}

/// The result of an [`InspectEvent`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Inspected {
    /// At least one, in the order of [`Described`](super::Described).
    pub fates: Vec<Fate>,
    /// The first event, while it is scheduled or retained, or else cancelled and still in the log.
    pub event: Option<StoredEvent>,
    /// One for each fate.
    pub trails: Vec<EventTrail>,
}

/// Lists the first fate of an id in each topic that the caller may read, by topic. Without a partition key, it
/// also lists the scheduled events that have the id under one.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct FindEvents {
    pub event: EventName,
    pub page: String,
}

/// A row of a [`FindEvents`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct FoundEvent {
    pub partition_key: String,
    pub fate: Fate,
}

/// Like [`ListScheduled`](super::ListScheduled), over all topics that the caller may read.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListDue {
    pub limit: u32,
    pub page: String,
}

/// Like [`Replay`](super::Replay), and then goes on with the events that become ready. It holds
/// nothing back, so it misses an event that retention removes first.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Tail {
    pub topic: String,
    /// The earliest ready time in a partition that `next_seqs` does not list.
    pub since: Timestamp,
    /// Partitions by their own ids, each with the first position to read.
    pub next_seqs: Vec<(i32, u64)>,
    /// Unless it is whole, the tail passes over a partition for as long as that is down.
    pub coverage: Coverage,
}

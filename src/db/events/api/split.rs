//! The keys that a split moves from one partition, the *parent*, to a new one, the *child*.
//!
//! Each split of a partition moves the keys that have one further bit of their hash set. The parent
//! records that in its *fence*.
//!
//! A new partition count would reroute nearly every key, so the first step of routing keeps the count with which
//! the topic was created. The fence judges each event, and not the layout by which its command was routed. Refusing
//! a whole command would let later events overtake those whose keys stay.

use alloc::string::String;

use crate::events::api::jobs::JobOptions;
use crate::events::api::values::{GrantId, GroupOptions, NewEvent};
use crate::events::name::NameHash;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Hash;

/// The part of an event that decides whether a split moves it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SplitKey {
    bits: u16,
    /// True if the event has an ordering key or a partition key.
    is_keyed: bool,
}

/// The half of a partition's keys that one split moves.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct KeyHalf {
    /// The bit of the key's hash that is set in this half. It is below [`SPLIT_DEPTH_MAX`].
    pub bit: u8,
    /// True if events with an ordering key or a partition key move too, which breaks their order.
    pub moves_keys: bool,
}

/// A consumer group that a child takes over from its parent.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct InheritedGroup {
    /// Its name.
    pub name: String,
    /// Its options.
    pub options: GroupOptions,
    /// True if it is paused.
    pub is_paused: bool,
}

/// An event of a moved key, which the parent may have accepted before its fence.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct MovedEvent {
    /// Its name.
    pub name: NameHash,
    /// Its delivery at the source, if it is forwarded.
    pub grant: Option<GrantId>,
}

impl SplitKey {
    /// Returns the key of an event.
    pub fn of(event: &NewEvent) -> Self {
        Self::new(&event.ordering_key, &event.name.partition_key, None, &event.name.message_id)
    }

    pub(in crate::events) fn new(
        ordering_key: &str,
        partition_key: &str,
        job: Option<&JobOptions>,
        message_id: &str,
    ) -> Self {
        // Only their own partition holds a final step back for its parts, so no split moves a step.
        if job.is_some_and(|job| job.step.is_some()) {
            return Self { bits: 0, is_keyed: true };
        }
        let flow = job.map_or("", |job| &job.flow);
        // A flow moves as a whole, like a key. It promises no order, so every split may move it.
        let unkeyed = if flow.is_empty() { message_id } else { flow };
        let key = [ordering_key, partition_key].into_iter().find(|key| !key.is_empty());
        // The first bytes of this hash choose among a topic's original partitions.
        let [.., low, high] = *Hash::of(key.unwrap_or(unkeyed).as_bytes()).as_bytes();
        Self { bits: u16::from_le_bytes([low, high]), is_keyed: key.is_some() }
    }
}

impl KeyHalf {
    /// Returns true if the split moves this key.
    pub fn contains(self, key: SplitKey) -> bool {
        (self.moves_keys || !key.is_keyed) && key.bits.unbounded_shr(u32::from(self.bit)) & 1 == 1
    }
}

/// The number of times that the keys of one original partition can be halved.
pub const SPLIT_DEPTH_MAX: u8 = 16;

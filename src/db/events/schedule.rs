//! The timer store: the events of a partition that are not due yet.
//!
//! One ordered map holds them by due time and then by offset. Events with the same due time
//! therefore become ready in the order in which they were accepted, and the state does not depend
//! on the order of past insertions and removals. There is no second index: the message id table
//! gives an event's [`Slot`].
//!
//! Only this module creates a [`Due`], the proof that an event's time has come.
//!
//! The map is a trie over the digits of the time. A classic timing wheel inserts faster. But it would need its
//! cascades bounded for each entry, half-moved slots in snapshots, and sorting before two replicas could be
//! compared.

use alloc::vec::Vec;

use crate::events::api::values::Stored;
use crate::events::name::NameTag;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::{Numbered, RadixMap};
use chronon_core::types::{Op, Timestamp, u64_of};

/// The state that a partition stores for a scheduled or ready event.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Record {
    pub offset: u64,
    /// In milliseconds since the Unix epoch.
    pub due_ms: i64,
    pub stored: Stored,
    /// With the offset, it finds the event in the message id table. Under schema 1 an allowed
    /// duplicate has no entry there.
    pub name: NameTag,
    /// A 64-bit hash of the ordering key. Events whose hashes collide are ordered as one key.
    pub key: u64,
    /// The bytes of payload and meta.
    pub bytes: u32,
}

impl Record {
    /// Returns the earliest time at which the event may become ready.
    pub(in crate::events) fn due(&self) -> Timestamp {
        self.slot().due()
    }

    /// Returns the event's key in the schedule.
    pub(in crate::events) fn slot(&self) -> Slot {
        Slot { due_ms: self.due_ms, offset: self.offset }
    }
}

/// An event's key in the schedule.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Slot {
    /// In milliseconds since the Unix epoch.
    pub due_ms: i64,
    pub offset: u64,
}

impl Slot {
    /// The lowest slot.
    pub(in crate::events) const FIRST: Self = Self { due_ms: i64::MIN, offset: 0 };

    fn due(self) -> Timestamp {
        at_ms(self.due_ms)
    }
}

impl Numbered for Slot {
    fn number(&self) -> u128 {
        // Flip the sign bit, so that times before the epoch sort first.
        let due = self.due_ms.cast_unsigned() ^ 1 << 63;
        u128::from(due) << 64 | u128::from(self.offset)
    }

    fn fingerprint(&self) -> u8 {
        self.offset.to_le_bytes()[0]
    }
}

/// Converts milliseconds since the Unix epoch to a timestamp, saturating at both ends.
pub(in crate::events) fn at_ms(ms: i64) -> Timestamp {
    let ms = u64::try_from(ms).unwrap_or_default();
    Timestamp::from_nanos(ms.saturating_mul(NANOS_PER_MS))
}

/// An event whose time has come.
#[derive(Debug)]
pub(in crate::events) struct Due(Record);

impl Due {
    pub(in crate::events) fn record(&self) -> &Record {
        &self.0
    }
}

/// All events that are not due yet.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Schedule {
    hot: RadixMap<Slot, Waiting>,
    /// The number of events on disk. Only `len`, `next` and `take_due` know of those.
    pub(in crate::events) cold_count: u64,
    /// The earliest of them.
    pub(in crate::events) first_cold: Option<Slot>,
}

/// The fields of a [`Record`] that are not in its slot.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Waiting {
    op: Op,
    /// The event's size, the command's index in the entry and the event's index in the command, packed
    /// to save memory.
    packed: u64,
    name: NameTag,
    key: u64,
}

impl Schedule {
    pub(in crate::events) fn len(&self) -> u64 {
        self.hot_count() + self.cold_count
    }

    pub(in crate::events) fn hot_count(&self) -> u64 {
        u64_of(self.hot.len())
    }

    pub(in crate::events) fn get(&self, slot: Slot) -> Option<Record> {
        self.hot.get(&slot).map(|waiting| waiting.at(slot))
    }

    /// Returns the earliest due time.
    pub(in crate::events) fn next(&self) -> Option<Timestamp> {
        self.hot.first().map(|(slot, _)| *slot).into_iter().chain(self.first_cold).min().map(Slot::due)
    }

    /// Prefetches the memory for inserting these slots.
    pub(in crate::events) fn prefetch(&self, slots: impl Iterator<Item = Slot>) {
        self.hot.prefetch(&slots.collect::<Vec<_>>());
    }

    /// Schedules an event, or returns it if it is already due.
    pub(in crate::events) fn accept(&mut self, record: Record, now: Timestamp) -> Option<Due> {
        if record.due() <= now {
            return Some(Due(record));
        }
        let (slot, waiting) = Waiting::of(record);
        self.hot.add(slot, waiting);
        None
    }

    /// Removes the earliest event if it is due, and in memory.
    pub(in crate::events) fn take_due(&mut self, now: Timestamp) -> Option<Due> {
        let (first, _) = self.hot.first()?;
        if first.due() > now || self.first_cold.is_some_and(|cold| cold < *first) {
            return None;
        }
        self.hot.pop_first().map(|(slot, waiting)| Due(waiting.at(slot)))
    }

    /// Removes the earliest event of a deleted topic. Returns the op that holds its payload.
    pub(in crate::events) fn forget_next(&mut self) -> Option<Op> {
        self.hot.pop_first().map(|(_, waiting)| waiting.op)
    }

    /// Restores a scheduled event from a snapshot.
    pub(in crate::events) fn restore(&mut self, record: Record) {
        let (slot, waiting) = Waiting::of(record);
        self.hot.insert(slot, waiting);
    }

    /// Removes a scheduled event.
    pub(in crate::events) fn remove(&mut self, slot: Slot) -> Option<Record> {
        self.hot.remove(&slot).map(|waiting| waiting.at(slot))
    }

    /// Points an event at a new copy of its payload. Returns the old location.
    pub(in crate::events) fn relocate(&mut self, slot: Slot, stored: Stored) -> Option<Stored> {
        let waiting = self.hot.get_mut(&slot)?;
        let before = waiting.at(slot);
        *waiting = Waiting::of(Record { stored, ..before }).1;
        Some(before.stored)
    }

    /// Returns the events after `after`, earliest first.
    pub(in crate::events) fn saved(&self, after: Option<Slot>) -> impl Iterator<Item = Record> {
        self.hot.behind(after.as_ref()).map(|(slot, waiting)| waiting.at(*slot))
    }
}

impl Waiting {
    fn of(record: Record) -> (Slot, Self) {
        let Record { stored: Stored { op, index, item }, name, key, bytes, .. } = record;
        let packed = (u64::from(bytes) << INDEX_BITS | u64::from(index)) << ITEM_BITS | u64::from(item);
        (record.slot(), Self { op, packed, name, key })
    }

    fn at(self, slot: Slot) -> Record {
        let Self { op, packed, name, key } = self;
        let field =
            |shift: u32, bits: u32| u32::try_from(packed >> shift & ((1 << bits) - 1)).unwrap_or_default();
        let stored = Stored { op, index: field(ITEM_BITS, INDEX_BITS), item: field(0, ITEM_BITS) };
        let bytes = field(ITEM_BITS + INDEX_BITS, BYTES_BITS);
        Record { offset: slot.offset, due_ms: slot.due_ms, stored, name, key, bytes }
    }
}

/// A command has at most 65,536 records.
const ITEM_BITS: u32 = 16;
/// These can index more commands than fit in an entry.
const INDEX_BITS: u32 = 20;
const BYTES_BITS: u32 = 28;
/// The largest size that the schedule can hold. No command is that long.
pub(in crate::events) const EVENT_BYTES_MAX: u32 = (1 << BYTES_BITS) - 1;
const NANOS_PER_MS: u64 = 1_000_000;

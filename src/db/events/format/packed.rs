//! Events in the encoding of the log, so that a batch travels as one buffer instead of an object for each event.

use alloc::boxed::Box;
use alloc::string::ToString;
use alloc::vec::Vec;

use bytes::Bytes;

use super::envelope::{Encoding, Envelope};
use super::positional::{put_event, take_event};
use crate::events::event::{EventData, EventRef, FieldTable, OptionalFields};
use crate::events::in_place::EventInPlace;
use crate::events::name::{EventHashes, EventName};
use crate::format::tags;
use crate::model::PartitionName;
use chronon_core::codec;
use chronon_core::types::Blob;

/// A list of events. Each method that takes an index panics if the list has no such event.
#[derive(Clone, Debug, Default)]
pub struct PackedEvents {
    bytes: Vec<u8>,
    /// The end of each event in `bytes`.
    ends: Vec<usize>,
    fields: FieldTable,
    has_meta: bool,
    /// Empty, or one for each event.
    hashes: Vec<EventHashes>,
}

/// A valid event without optional fields. It shares the buffer of its log entry.
#[derive(Clone, Debug)]
pub struct PackedEvent {
    pub(super) bytes: Bytes,
    pub(super) has_meta: bool,
}

impl PackedEvents {
    /// Returns an empty list with room for `count` events of `bytes` in all.
    pub fn with_capacity(count: usize, bytes: usize) -> Self {
        Self { bytes: Vec::with_capacity(bytes), ends: Vec::with_capacity(count), ..Self::default() }
    }

    /// Copies events.
    pub fn of(events: &[EventData]) -> Self {
        let bytes = events.iter().map(|event| event.payload.0.len() + USUAL_OVERHEAD_BYTES).sum();
        let mut packed = Self::with_capacity(events.len(), bytes);
        events.iter().for_each(|event| packed.push(&event.borrowed()));
        packed
    }

    /// Appends a copy of an event.
    ///
    /// # Panics
    /// After [`Self::hash_all`].
    pub fn push(&mut self, event: &EventRef<'_>) {
        assert!(self.hashes.is_empty(), "a list is complete before it is hashed");
        if let Some(fields) = event.fields {
            self.fields.push(item_of(self.len()), Box::new(fields.clone()));
        }
        self.has_meta |= !event.meta.is_empty();
        put_event(event, &mut self.bytes);
        self.ends.push(self.bytes.len());
    }

    /// Computes the hashes that each replica would otherwise compute.
    pub fn hash_all(&mut self) {
        self.hashes = (0..self.len()).map(|index| in_place(self.encoded(index)).hashes()).collect();
    }

    /// Returns the number of events.
    #[inline]
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Returns true if there is no event.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Returns true if any event has meta.
    pub fn has_meta(&self) -> bool {
        self.has_meta
    }

    /// Returns true if any event has optional fields.
    pub fn has_fields(&self) -> bool {
        !self.fields.0.is_empty()
    }

    /// Borrows an event.
    pub fn get(&self, index: usize) -> EventRef<'_> {
        in_place(self.encoded(index)).with_fields(self.fields(index))
    }

    /// Returns a copy of an event.
    pub fn event(&self, index: usize) -> EventData {
        owned(&self.get(index), Bytes::copy_from_slice)
    }

    /// Returns the encoding of an event's positional part.
    #[inline]
    pub fn encoded(&self, index: usize) -> &[u8] {
        let start = index.checked_sub(1).map_or(0, |previous| self.ends[previous]);
        &self.bytes[start..self.ends[index]]
    }

    /// Returns the optional fields of an event.
    #[inline]
    pub fn fields(&self, index: usize) -> Option<&OptionalFields> {
        self.fields.row(item_of(index)).map(|row| &*row.fields)
    }

    /// Returns the [`ordering_hash`](crate::events::ordering_hash) of an event's key, if the list is hashed.
    #[inline]
    pub fn key_hash(&self, index: usize) -> Option<u64> {
        self.hashes.get(index).map(|hashes| hashes.key)
    }

    /// Returns the body of a command that publishes some of the events. It has their hashes if the list is hashed,
    /// and if they and the events take at most `hashed_bytes_max`.
    pub fn publish_body(
        &self,
        encoding: Encoding,
        partition: &PartitionName,
        indexes: &[usize],
        hashed_bytes_max: usize,
    ) -> Blob {
        let mut envelope = Envelope { conditions: encoding, ..Envelope::default() };
        let mut event_bytes = 0;
        let mut field_bytes = 0;
        for (item, &index) in (0..).zip(indexes) {
            event_bytes += self.encoded(index).len();
            if let Some(row) = self.fields.row(item_of(index)) {
                field_bytes += row.stored_bytes_max();
                envelope.events.0.push(row.moved_to(item));
            }
        }
        let hashed_bytes = event_bytes + field_bytes + indexes.len() * EventHashes::BYTES;
        if !self.hashes.is_empty() && hashed_bytes <= hashed_bytes_max {
            envelope.hashes = indexes.iter().map(|index| self.hashes[*index]).collect();
        }
        envelope.positions.extend(partition.position.map(Some));
        let mut body = codec::encode(&(
            tags::TAGGED,
            envelope.to_bytes(),
            tags::PUBLISH,
            &partition.topic,
            indexes.len(),
        ));
        body.reserve_exact(event_bytes);
        indexes.iter().for_each(|index| body.extend_from_slice(self.encoded(*index)));
        body.into()
    }
}

impl PackedEvent {
    /// Returns its encoding.
    #[inline]
    pub fn encoded(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns true if it has meta.
    #[inline]
    pub fn has_meta(&self) -> bool {
        self.has_meta
    }

    /// Borrows its parts.
    pub fn borrowed(&self) -> EventRef<'_> {
        in_place(&self.bytes).with_fields(None)
    }

    /// Decodes it, without copying its payload.
    pub fn decode(&self) -> EventData {
        owned(&self.borrowed(), |payload| self.bytes.slice_ref(payload))
    }
}

impl EventData {
    /// Returns the body of a command that publishes events, without their hashes.
    pub fn publish_body(encoding: Encoding, partition: &PartitionName, events: &[Self]) -> Blob {
        PackedEvents::of(events).publish_body(encoding, partition, &Vec::from_iter(0..events.len()), 0)
    }
}

#[inline]
fn in_place(mut encoded: &[u8]) -> EventInPlace<'_> {
    take_event(&mut encoded).expect("a packed event is valid")
}

#[inline]
pub(super) fn owned(event: &EventRef<'_>, keep: impl FnOnce(&[u8]) -> Bytes) -> EventData {
    // Most keys are empty, and `to_string` is slow even then.
    let key = |text: &str| if text.is_empty() { Default::default() } else { text.to_string() };
    EventData {
        name: EventName { partition_key: key(event.partition_key), message_id: event.message_id.to_string() },
        ordering_key: key(event.ordering_key),
        due: event.due,
        expires: event.expires,
        payload: Blob(keep(event.payload)),
        meta: event.meta.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
        allow_duplicate: event.allow_duplicate,
        fields: event.fields.cloned().map(Box::new),
    }
}

#[inline]
fn item_of(index: usize) -> u32 {
    u32::try_from(index).expect("a request has fewer events")
}

/// The fixed part of an event, and a message id of the usual length.
const USUAL_OVERHEAD_BYTES: usize = 96;

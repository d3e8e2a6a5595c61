//! A log of notes about events that keeps the newest within a budget of bytes.
//!
//! A note outlasts its event, because a caller may ask for a result after retention has removed the event.

use alloc::string::String;
use core::ops::Bound;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::PersistentMap;
use crate::events::api::job_calls::AttemptDetail;
use crate::types::Blob;

/// A note that a [`Journal`] can hold.
pub(in crate::events) trait Note: Clone {
    /// The budget of a journal, in bytes.
    const BYTES_MAX: usize;

    /// Returns the size of its texts.
    fn bytes(&self) -> usize;
}

/// The result that a consumer group has given for an event.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::events) struct JobResult {
    pub group: String,
    pub result: Blob,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::events) struct Journal<T> {
    /// Each note with its event's offset, numbered in the order of arrival.
    notes: PersistentMap<u64, (u64, T)>,
    /// The offset and the number of each note.
    by_offset: PersistentMap<(u64, u64), ()>,
    bytes: usize,
}

impl<T> Default for Journal<T> {
    fn default() -> Self {
        Self { notes: PersistentMap::default(), by_offset: PersistentMap::default(), bytes: 0 }
    }
}

impl<T: Note> Journal<T> {
    /// Adds a note. Returns the highest offset of the notes that it has displaced.
    pub(in crate::events) fn push(&mut self, offset: u64, note: T) -> Option<u64> {
        self.restore(self.notes.last().map_or(0, |(last, _)| last + 1), offset, note);
        let mut displaced = None;
        while self.bytes > T::BYTES_MAX {
            displaced = displaced.max(self.forget_oldest());
        }
        displaced
    }

    /// Returns the notes of an event, newest first.
    pub(in crate::events) fn of(&self, offset: u64) -> impl Iterator<Item = &T> {
        let keys = self.by_offset.range(Bound::Included(&(offset, 0))).map(|(key, ())| *key);
        keys.take_while(move |key| key.0 == offset)
            .filter_map(|key| self.notes.get(&!key.1))
            .map(|(_, note)| note)
    }

    pub(in crate::events) fn notes(&self) -> &PersistentMap<u64, (u64, T)> {
        &self.notes
    }

    pub(in crate::events) fn restore(&mut self, number: u64, offset: u64, note: T) {
        self.bytes += note.bytes() + NOTE_BYTES;
        // The inverted number puts the newest first.
        self.by_offset.insert((offset, !number), ());
        self.notes.insert(number, (offset, note));
    }

    /// Returns the offset of the note that it has removed.
    pub(in crate::events) fn forget_oldest(&mut self) -> Option<u64> {
        let (number, (offset, note)) = self.notes.pop_first()?;
        self.by_offset.remove(&(offset, !number));
        self.bytes -= note.bytes() + NOTE_BYTES;
        Some(offset)
    }
}

impl Note for AttemptDetail {
    const BYTES_MAX: usize = 4 << 20;

    fn bytes(&self) -> usize {
        self.group.len() + self.worker.len() + self.trace.len()
    }
}

impl Note for JobResult {
    const BYTES_MAX: usize = 16 << 20;

    fn bytes(&self) -> usize {
        self.group.len() + self.result.as_slice().len()
    }
}

/// The memory of a note beside its texts.
const NOTE_BYTES: usize = 160;

//! A log of notes about events. It keeps those of retained events, and the newest within a budget of bytes.
//!
//! A note may so outlast its event, because a caller may ask for a result after retention has removed the event.
//!
//! A note's *position* is the size of all notes before it, so its position alone says whether it is still kept. It is stored
//! in *parts*, each of which can move to a run as one row.
//!
//! A dead letter keeps no note. A journal shrinks only from its start, so one dead letter would keep all later
//! notes.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;

use crate::events::api::job_values::AttemptDetail;
use chronon_core::codec;
use chronon_core::codec::wire::{self, DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::types::{Blob, u64_of};

/// A note that a [`Journal`] can hold.
pub(in crate::events) trait Note: wire::Encode + wire::Decode<()> {
    /// The budget of a journal, in bytes.
    const BYTES_MAX: u64;

    /// Returns the size of its texts.
    fn bytes(&self) -> usize;
}

/// The result that a consumer group has given for an event.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct JobResult {
    pub group: String,
    pub result: Blob,
}

/// The event that a note is about.
#[derive(Clone, Copy, Debug)]
pub(in crate::events) struct Subject {
    pub offset: u64,
    /// `None` before schema 4, where only the budget counts.
    pub stay: Option<Stay>,
}

/// The place of an event among the retained ones.
#[derive(Clone, Copy, Debug)]
pub(in crate::events) struct Stay {
    pub seq: u64,
    /// The notes about the events from this sequence number on must stay.
    pub retained_from: u64,
}

/// Holds notes of one type.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Journal {
    pub(super) head: JournalHead,
    /// The parts in memory. Each has the position of its note plus its index.
    parts: PersistentMap<u64, Part>,
    /// Their offsets and positions.
    by_offset: PersistentMap<(u64, u64), ()>,
    /// The sum of their weights.
    hot_rows: u64,
    /// The highest offset in each page of notes, by the position of its first note.
    pub(super) pages: PersistentMap<u64, u64>,
    /// Likewise the highest sequence number. Empty before schema 4.
    pub(super) page_seqs: PersistentMap<u64, u64>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct JournalHead {
    /// The notes below this position are displaced.
    start: u64,
    /// The position of the next note.
    end: u64,
    /// No displaced note has a higher offset.
    lost_to: Option<u64>,
}

/// A piece of an encoded note.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Part {
    /// The offset of the note's event.
    pub offset: u64,
    index: u32,
    bytes: Blob,
}

impl Part {
    /// Returns the number of events that take as much memory.
    pub(in crate::events) fn weight(&self) -> usize {
        1 + self.bytes.as_slice().len() / NOTE_BYTES
    }
}

impl Journal {
    pub(in crate::events) fn push<T: Note>(&mut self, Subject { offset, stay }: Subject, note: &T) {
        let position = self.head.end;
        for (index, bytes) in (0..).zip(codec::encode(note).chunks(PART_BYTES)) {
            self.admit(position + u64::from(index), Part { offset, index, bytes: bytes.to_vec().into() });
        }
        let page = self.pages.last().filter(|(first, _)| position - **first < PAGE_BYTES);
        let (first, offset_max) = page.map_or((position, offset), |(first, max)| (*first, offset.max(*max)));
        self.pages.insert(first, offset_max);
        self.head.end += u64_of(note.bytes() + NOTE_BYTES);
        let mut start = self.head.end.saturating_sub(T::BYTES_MAX);
        if let Some(Stay { seq, retained_from }) = stay {
            self.page_seqs.insert(first, self.page_seqs.get(&first).map_or(seq, |most| seq.max(*most)));
            let mut pages = self.page_seqs.iter().take_while(|(first, _)| **first < start).enumerate();
            let staying = pages.find(|(index, (_, seq))| **seq >= retained_from || *index == PAGES_AT_ONCE);
            start = staying.map_or(start, |(_, (first, _))| *first);
        }
        self.head.start = self.head.start.max(start);
        self.drop_displaced();
    }

    /// Keeps the notes from before schema 4 until the events below `next_seq` have gone.
    pub(in crate::events) fn hold_earlier_pages(&mut self, next_seq: u64) {
        for (first, _) in self.pages.iter() {
            self.page_seqs.insert(*first, next_seq.saturating_sub(1));
        }
    }

    /// Returns the last `count` notes of an event, newest first. All their parts must be in memory.
    pub(in crate::events) fn newest<T: Note>(&self, offset: u64, count: usize) -> Vec<T> {
        let keys = self.by_offset.range(Bound::Included(&(offset, 0))).map(|(key, ())| *key);
        let parts = keys.take_while(|key| key.0 == offset).filter_map(|key| self.parts.get(&key.1));
        let parts: Vec<&Part> = parts.collect();
        let decode = |parts: &[&Part]| {
            let slices: Vec<&[u8]> = parts.iter().map(|part| part.bytes.as_slice()).collect();
            codec::decode(&slices.concat()).expect("a note has all its parts")
        };
        parts.chunk_by(|_, next| next.index > 0).rev().take(count).map(decode).collect()
    }

    /// Returns true if it has never had a note.
    pub(in crate::events) fn is_unused(&self) -> bool {
        self.head.end == 0
    }

    pub(in crate::events) fn may_have_lost(&self, offset: u64) -> bool {
        self.head.lost_to >= Some(offset)
    }

    pub(in crate::events) fn start(&self) -> u64 {
        self.head.start
    }

    pub(in crate::events) fn parts(&self) -> &PersistentMap<u64, Part> {
        &self.parts
    }

    pub(in crate::events) fn hot_rows(&self) -> u64 {
        self.hot_rows
    }

    /// Puts a part into memory, unless its note has been displaced.
    pub(in crate::events) fn admit(&mut self, position: u64, part: Part) {
        if !self.is_displaced(position, &part) {
            self.hot_rows += u64_of(part.weight());
            self.by_offset.insert((part.offset, position), ());
            let replaced = self.parts.insert(position, part);
            assert!(replaced.is_none(), "each part has its own position");
        }
    }

    /// Returns false if the part is not in memory.
    pub(in crate::events) fn evict(&mut self, position: u64) -> bool {
        let Some(part) = self.parts.remove(&position) else { return false };
        self.by_offset.remove(&(part.offset, position));
        self.hot_rows -= u64_of(part.weight());
        true
    }

    /// Drops one part of a deleted topic. Returns false if there is none.
    pub(in crate::events) fn forget_any(&mut self) -> bool {
        let first = self.parts.first().map(|(position, _)| *position);
        first.is_some_and(|position| self.evict(position))
    }

    fn drop_displaced(&mut self) {
        while let Some((&position, part)) = self.parts.first()
            && self.is_displaced(position, part)
        {
            self.evict(position);
        }
        while let Some((&first, &offset_max)) = self.pages.first()
            && first < self.head.start
        {
            self.head.lost_to = self.head.lost_to.max(Some(offset_max));
            self.pages.pop_first();
            self.page_seqs.remove(&first);
        }
    }

    fn is_displaced(&self, position: u64, part: &Part) -> bool {
        position < self.head.start + u64::from(part.index)
    }
}

impl Note for AttemptDetail {
    const BYTES_MAX: u64 = 4 << 20;

    fn bytes(&self) -> usize {
        self.group.len() + self.worker.len() + self.trace.len()
    }
}

impl Note for JobResult {
    const BYTES_MAX: u64 = 16 << 20;

    fn bytes(&self) -> usize {
        self.group.len() + self.result.as_slice().len()
    }
}

/// The memory of a note beside its texts.
const NOTE_BYTES: usize = 160;
/// With its offset and index, a part fits into a row.
const PART_BYTES: usize = 2000;
const PAGE_BYTES: u64 = 16 << 10;
/// The pages that one new note displaces.
const PAGES_AT_ONCE: usize = 64;

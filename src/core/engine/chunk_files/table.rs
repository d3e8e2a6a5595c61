//! The table of this disk's chunk files, and of the journal segments that lend them payloads.
//!
//! The table is not stored. After a boot, a *census* reads the map of every chunk in the background. A reader that
//! needs a chunk earlier finds it by a binary search.
//!
//! Invariants:
//! * A segment is lent from the start of the write of a chunk that borrows from it. It stays lent until a
//!   manifest without the chunk is current, or a file without the loan is durable.
//! * While any chunk's map is unknown and not written off, every segment of an earlier boot counts as lent.

use alloc::vec::Vec;
use core::ops::Bound;

use super::layout::{ChunkId, ChunkMap};
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::engine::archive::ArchiveMeta;
use crate::types::{GroupId, Op};

#[derive(Clone, Debug, Default)]
pub(in crate::engine) struct FileTable {
    chunks: SortedMap<ChunkId, ChunkFile>,
    /// The number of each known chunk, by its last op.
    numbers: SortedMap<(GroupId, Op), u64>,
    /// The chunks of earlier boots whose maps have not been read.
    unknown: SortedSet<ChunkId>,
    /// The unknown chunks whose loans are given up.
    written_off: SortedSet<ChunkId>,
    /// Earlier boots may have lent the segment slots below this one. Zero after the census.
    inherited_slots: u32,
    lenders: SortedMap<u32, Lender>,
    /// The slots and lengths of the segments whose last loan has ended.
    returned: Vec<(u32, u64)>,
}

#[derive(Clone, Debug)]
struct ChunkFile {
    first_op: Op,
    last_op: Op,
    slots: Vec<u32>,
}

#[derive(Clone, Debug, Default)]
struct Lender {
    file_bytes: u64,
    /// The bytes that each chunk borrows.
    borrowers: SortedMap<ChunkId, u64>,
    /// The number of loans of files that are being written.
    promised: usize,
}

impl FileTable {
    pub(super) fn new(archives: &[ArchiveMeta], inherited_slots: u32) -> Self {
        let chunks = |meta: &ArchiveMeta| {
            let group = meta.group;
            (meta.first..=meta.newest.number).map(move |number| (group, number))
        };
        Self { unknown: archives.iter().flat_map(chunks).collect(), inherited_slots, ..Self::default() }
    }

    /// Returns true if the file of this slot must stay as it is.
    pub(in crate::engine) fn is_lent(&self, slot: u32) -> bool {
        self.lenders.contains_key(&slot) || slot < self.inherited_slots
    }

    /// Returns true once, when the census has shown which segments of earlier boots are lent.
    pub(in crate::engine) fn end_census(&mut self) -> bool {
        self.is_complete() && core::mem::take(&mut self.inherited_slots) > 0
    }

    pub(in crate::engine) fn has_loans(&self) -> bool {
        !self.lenders.is_empty()
    }

    pub(in crate::engine) fn is_complete(&self) -> bool {
        self.unknown.len() == self.written_off.len()
    }

    pub(super) fn write_off(&mut self, chunk: ChunkId) {
        if self.is_unknown(chunk) {
            self.written_off.insert(chunk);
        }
    }

    pub(super) fn is_unknown(&self, chunk: ChunkId) -> bool {
        self.unknown.contains(&chunk)
    }

    pub(super) fn next_unknown(&self, after: Option<ChunkId>) -> Option<ChunkId> {
        self.unknown
            .range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
            .next()
            .copied()
    }

    pub(super) fn chunk_with(&self, group: GroupId, op: Op) -> Option<ChunkId> {
        let (_, number) = self.numbers.range((group, op)..=(group, Op::new(u64::MAX))).next()?;
        let chunk = (group, *number);
        self.chunks.get(&chunk).filter(|file| file.first_op <= op).map(|_| chunk)
    }

    /// Returns the middle one of the unknown chunks that may have `op`.
    pub(super) fn probe_for(&self, group: GroupId, op: Op) -> Option<ChunkId> {
        let earlier = self.numbers.range((group, Op::GENESIS)..(group, op)).next_back();
        let later = self.numbers.range((group, op)..=(group, Op::new(u64::MAX))).next();
        let until = later.map_or(u64::MAX, |(_, number)| *number);
        let from = earlier.map_or(0, |(_, number)| *number).min(until);
        let mut candidates = self.unknown.range((group, from)..(group, until)).map(|(_, number)| *number);
        let first = candidates.next()?;
        Some((group, first.midpoint(candidates.next_back().unwrap_or(first))))
    }

    /// Records a map that has been read, unless the chunk was dropped, replaced or written off meanwhile.
    pub(super) fn learn(&mut self, map: &ChunkMap) {
        if self.is_unknown(map.id()) && !self.written_off.contains(&map.id()) {
            self.begin_write(map);
            self.end_write(map, true);
        }
    }

    pub(super) fn begin_write(&mut self, map: &ChunkMap) {
        for loan in &map.loans {
            let lender = self.lenders.entry(loan.place.slot).or_default();
            lender.file_bytes = loan.place.file_bytes;
            lender.promised += 1;
        }
    }

    pub(super) fn end_write(&mut self, map: &ChunkMap, is_durable: bool) {
        let slots: SortedSet<u32> = map.loans.iter().map(|loan| loan.place.slot).collect();
        if is_durable {
            self.remove(map.id());
            let last_op = map.name.last_op;
            let file = ChunkFile { first_op: map.first_op, last_op, slots: slots.iter().copied().collect() };
            self.chunks.insert(map.id(), file);
            self.numbers.insert((map.group, last_op), map.name.number);
        }
        for loan in &map.loans {
            let lender = self.lenders.get_mut(&loan.place.slot).expect("a write keeps its lenders");
            lender.promised -= 1;
            if is_durable {
                *lender.borrowers.entry(map.id()).or_default() += u64::from(loan.bytes);
            }
        }
        slots.iter().for_each(|slot| self.return_if_unused(*slot));
    }

    /// Ends the loans of a group's chunks below `first`, which no current manifest lists.
    pub(super) fn remove_below(&mut self, group: GroupId, first: u64) {
        let range = (group, 0)..(group, first);
        let known = self.chunks.range(range.clone()).map(|(chunk, _)| chunk);
        let dropped: Vec<ChunkId> = known.chain(self.unknown.range(range)).copied().collect();
        dropped.into_iter().for_each(|chunk| self.remove(chunk));
    }

    pub(in crate::engine) fn take_returned(&mut self) -> Vec<(u32, u64)> {
        core::mem::take(&mut self.returned)
    }

    /// Returns each lent slot, with the bytes that chunks borrow and the length of its file.
    pub(in crate::engine) fn live_bytes(&self) -> impl Iterator<Item = (u32, u64, u64)> {
        self.lenders.iter().map(|(slot, lender)| (*slot, lender.borrowers.values().sum(), lender.file_bytes))
    }

    pub(in crate::engine) fn borrowers(&self, slot: u32) -> impl Iterator<Item = ChunkId> {
        self.lenders.get(&slot).into_iter().flat_map(|lender| lender.borrowers.keys().copied())
    }

    fn remove(&mut self, chunk: ChunkId) {
        self.unknown.remove(&chunk);
        self.written_off.remove(&chunk);
        let Some(file) = self.chunks.remove(&chunk) else { return };
        self.numbers.remove(&(chunk.0, file.last_op));
        for slot in file.slots {
            self.lenders.get_mut(&slot).expect("a chunk keeps its lenders").borrowers.remove(&chunk);
            self.return_if_unused(slot);
        }
    }

    fn return_if_unused(&mut self, slot: u32) {
        if let Some(lender) = self.lenders.get(&slot)
            && lender.promised == 0
            && lender.borrowers.is_empty()
        {
            self.returned.push((slot, lender.file_bytes));
            self.lenders.remove(&slot);
        }
    }
}

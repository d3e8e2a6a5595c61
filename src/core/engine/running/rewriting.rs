//! Rewrites chunk files, one at a time: to free a sparse segment, to add an index, or to join damaged copies.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Running;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::engine::archive::{ChunkHead, ChunkName, join_copies, open};
use crate::engine::chunk_files::{ChunkId, ChunkMap, Loan};
use crate::engine::disk::{DiskOpId, DiskOut};
use crate::types::GroupId;

#[derive(Clone, Debug, Default)]
pub(super) struct Rewrites {
    step: Step,
    /// The attempts in a row that have found a chunk corrupt.
    failures: SortedMap<ChunkId, u32>,
    /// The intact entries of the damaged copies of one chunk.
    salvage: Option<(ChunkId, Bytes)>,
}

#[derive(Clone, Debug, Default)]
enum Step {
    /// Looks for work as soon as a chunk can be written.
    #[default]
    Due,
    /// Waits for this many more ticks.
    Resting(u32),
    /// The bytes are those that peers have supplied.
    Reading(ChunkId, Bytes),
    Verified {
        group: GroupId,
        name: ChunkName,
        bytes: Bytes,
        loans: Vec<Loan>,
    },
    Writing(DiskOpId, Vec<Loan>),
}

impl Rewrites {
    /// Call it about once a second.
    pub(super) fn tick(&mut self) {
        if let Step::Resting(ticks) = self.step {
            self.step = ticks.checked_sub(1).map_or(Step::Due, Step::Resting);
        }
    }

    /// Returns the loans that the file of this write keeps from the file that it replaces.
    pub(super) fn kept_loans(&self, write: DiskOpId) -> Vec<Loan> {
        match &self.step {
            Step::Writing(id, loans) if *id == write => loans.clone(),
            _ => Vec::new(),
        }
    }

    /// Records the end of any chunk's write.
    pub(super) fn written(&mut self, write: DiskOpId, chunk: ChunkId, is_durable: bool) {
        self.failures.remove(&chunk);
        self.salvage.take_if(|(other, _)| *other == chunk);
        match &self.step {
            Step::Writing(id, _) if *id == write => {
                self.step = if is_durable { Step::Due } else { Step::Resting(NO_SPACE_TICKS) };
            }
            // The loans of the replaced file have ended.
            Step::Verified { group, name, .. } if (*group, name.number) == chunk => self.step = Step::Due,
            _ => {}
        }
    }

    pub(super) fn drop_below(&mut self, group: GroupId, first: u64) {
        let is_dropped = |chunk: &ChunkId| chunk.0 == group && chunk.1 < first;
        self.failures.retain(|chunk, _| !is_dropped(chunk));
        self.salvage.take_if(|(chunk, _)| is_dropped(chunk));
    }

    /// Adds a damaged copy to those of its chunk, and returns all that they hold.
    fn salvage(&mut self, chunk: ChunkId, copy: &Bytes) -> Bytes {
        let earlier = self.salvage.take().filter(|(other, _)| *other == chunk);
        let joined = join_copies(copy, &earlier.map(|(_, bytes)| bytes).unwrap_or_default());
        self.salvage = Some((chunk, joined.clone()));
        joined
    }
}

impl Running {
    pub(super) fn advance_rewrite(&mut self, ids: &mut dyn FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        let has_work = matches!(self.rewrites.step, Step::Due | Step::Verified { .. });
        if !has_work || !self.can_write_chunk() || self.is_assigning() {
            return;
        }
        if let Step::Verified { group, name, bytes, loans } = core::mem::take(&mut self.rewrites.step)
            && self.has_chunk((group, name.number))
        {
            let id = ids();
            self.archive.replace(group, name, bytes, id, out);
            self.rewrites.step = Step::Writing(id, loans);
        } else if let Some(chunk) = self.next_rewrite() {
            self.files.read_whole(chunk);
            self.rewrites.step = Step::Reading(chunk, Bytes::new());
        } else {
            self.rewrites.step = Step::Resting(0);
        }
    }

    fn next_rewrite(&self) -> Option<ChunkId> {
        let may_rewrite = |chunk: &ChunkId| {
            self.has_chunk(*chunk)
                && self.rewrites.failures.get(chunk).is_none_or(|count| *count < ATTEMPTS_MAX)
        };
        let table = &self.files.table;

        let sparse = self.sparse_segments().filter(|(_, slot)| !self.manifest.body().has_segment(*slot));
        let sparse: Vec<_> =
            sparse.filter(|(_, slot)| table.borrowers(*slot).all(|chunk| may_rewrite(&chunk))).collect();
        // On a busy node, the oldest segments are about to lose their other chunks too.
        let tolerated = if self.calm.is_on() || self.space.is_scarce() { 0 } else { SPARSE_SEGMENTS_MAX };
        let is_due = table.is_complete() && sparse.len() > tolerated && !self.does_journal_await_chunks();
        let emptiest = sparse.iter().min().filter(|_| is_due);
        let borrower = emptiest.and_then(|(_, slot)| table.borrowers(*slot).next());
        borrower.or_else(|| {
            self.files.unindexed.iter().copied().find(may_rewrite).filter(|_| !self.space.is_full())
        })
    }

    /// Returns the live percentage and the slot of each segment that is not worth its space.
    fn sparse_segments(&self) -> impl Iterator<Item = (u64, u32)> {
        self.files.table.live_bytes().filter_map(|(slot, live_bytes, file_bytes)| {
            // The released reserve must hold the copies until the segment is free.
            let is_affordable = self.space.is_full() && live_bytes <= self.config.segment_bytes;
            let percent = 100 * live_bytes / file_bytes.max(1);
            (percent < if is_affordable { FULL_LIVE_PERCENT_MIN } else { LIVE_PERCENT_MIN })
                .then_some((percent, slot))
        })
    }

    /// Returns the slots whose payloads a rewrite of this chunk copies. A full disk empties one at a time.
    fn slots_to_leave(&self, map: &ChunkMap) -> SortedSet<u32> {
        let lenders: SortedSet<u32> = map.loans.iter().map(|loan| loan.place.slot).collect();
        let sparse = self.sparse_segments().filter(|(_, slot)| lenders.contains(slot));
        if self.space.is_full() {
            let retained = sparse.filter(|(_, slot)| !self.manifest.body().has_segment(*slot));
            return retained.min().map(|(_, slot)| slot).into_iter().collect();
        }
        sparse.map(|(_, slot)| slot).collect()
    }

    fn has_chunk(&self, (group, number): ChunkId) -> bool {
        self.archive_meta(group).is_some_and(|meta| meta.has(number))
    }

    /// Takes the local bytes of the chunk that is being rewritten.
    pub(super) fn take_own_copy(&mut self, read: Option<(Arc<ChunkMap>, Bytes)>) {
        let Step::Reading(chunk @ (group, _), from_peers) = core::mem::take(&mut self.rewrites.step) else {
            panic!("only a rewrite reads a whole chunk");
        };
        if !self.has_chunk(chunk) {
            return;
        }
        let Some((map, mut bytes)) = read else {
            // The scrub or a lookup finds the chunk's name in a later chunk, and starts the repair.
            *self.rewrites.failures.entry(chunk).or_default() += 1;
            return;
        };
        let mut loans = Vec::new();
        if from_peers.is_empty() {
            let sparse = self.slots_to_leave(&map);
            loans.extend(map.loans.iter().filter(|loan| !sparse.contains(&loan.place.slot)));
        } else {
            bytes = self.rewrites.salvage(chunk, &join_copies(&bytes, &from_peers));
        }
        if let Some(head) = open(group, &bytes).filter(|head| head.is_of(group, &map.name)) {
            self.rewrites.step = Step::Verified { group, name: head.name, bytes, loans };
            return;
        }
        let failures = self.rewrites.failures.entry(chunk).or_default();
        *failures += 1;
        if *failures == ATTEMPTS_MAX && !map.is_plain() {
            self.archive.mark_corrupt(group, map.name);
        }
    }

    /// Takes a peer's damaged copy of a chunk, and returns all that the copies so far hold.
    ///
    /// A corrupt flush damages the chunks that borrow from it, so each replica may lack another entry.
    pub(super) fn salvage(&mut self, copy: &Bytes) -> Option<Bytes> {
        let head = ChunkHead::read(copy)?;
        let chunk = (head.group, head.name.number);
        let joined = self.rewrites.salvage(chunk, copy);
        let is_idle = matches!(self.rewrites.step, Step::Due | Step::Resting(_));
        if is_idle
            && self.maps_chunks()
            && self.archive.is_corrupt(chunk)
            && open(head.group, &joined).is_none()
        {
            self.files.read_whole(chunk);
            self.rewrites.step = Step::Reading(chunk, joined.clone());
        }
        Some(joined)
    }
}

/// A single read can return wrong data.
const ATTEMPTS_MAX: u32 = 2;
/// After a rewrite has found no space, other files get this many retries for themselves.
const NO_SPACE_TICKS: u32 = 2;
const SPARSE_SEGMENTS_MAX: usize = 4;
const LIVE_PERCENT_MIN: u64 = 50;
const FULL_LIVE_PERCENT_MIN: u64 = 85;

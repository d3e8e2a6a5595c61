//! The life cycle of journal segments: allocated ahead of need, and freed for reuse once nothing
//! pins them.

use alloc::collections::BTreeMap;
use alloc::vec;

use super::Running;
use crate::engine::EngineConfig;
use crate::engine::disk::{BLOCK_BYTES, DiskOp, DiskOpId, DiskOut, FileId};
use crate::engine::journal::retention::{Pins, SegmentContents};
use crate::engine::manifest::SegmentMeta;
use crate::types::{GroupId, Mark, Marks, Op, Ordinal};

/// Number of slots above the highest live one that may hold orphaned files.
const ORPHAN_SLOTS_MAX: u32 = 8;
/// Segments that return from the archive are kept for reuse up to this number.
const RETURNED_SPARES_MAX: usize = 4;
/// Target number of sealed segments after an allocation has run out of space.
const SCARCE_SEALED_TARGET: u32 = 2;
/// A nearly idle node keeps a journal of its snapshots' size divided by this. The journal's entries
/// are also in memory, and such a node has time for more snapshots.
const CALM_SHARE: u64 = 4;
/// The manifest lists every segment, and a journal may be twice this long.
const SNAPSHOT_SEGMENTS_MAX: u64 = 96;

#[derive(Clone, Copy, Debug)]
pub(super) struct PendingSpare {
    id: DiskOpId,
    meta: SegmentMeta,
    /// True if the file is newly allocated rather than recycled.
    is_new: bool,
    /// True if the slot's old file was waiting to be truncated.
    was_released: bool,
}

impl Running {
    pub(in crate::engine) fn set_floors(&mut self, floors: impl Iterator<Item = (GroupId, Op)>) {
        self.floors.extend(floors);
    }

    /// Returns the groups that pin a surplus oldest segment, and those whose snapshot is corrupt.
    pub(in crate::engine) fn pins(&self) -> Option<Pins> {
        let mut pins = self
            .oldest_surplus()
            .map(|oldest| oldest.pins(|group| self.saved(group), self.journal.promised()))
            .unwrap_or_default();
        pins.snapshots.extend(self.snapshots.corrupt());
        (pins != Pins::default()).then_some(pins)
    }

    /// Returns the oldest segment, if it is to be freed.
    fn oldest_surplus(&self) -> Option<&SegmentContents> {
        let oldest = self.journal.sealed().front()?;
        (self.surplus() > 0).then_some(oldest)
    }

    /// Returns true if entries pin a surplus oldest segment, or a snapshot is corrupt.
    fn is_pinned_by_entries(&self) -> bool {
        let is_pinned =
            |oldest: &SegmentContents| oldest.entries().any(|(group, op)| self.released(group) < op);
        self.oldest_surplus().is_some_and(is_pinned) || !self.snapshots.corrupt().is_empty()
    }

    /// Returns true if a disk with space has a journal beyond its limit, which only new chunks can shorten. Groups refuse
    /// commands meanwhile, so those chunks come before rewrites.
    pub(super) fn does_journal_await_chunks(&self) -> bool {
        let is_unsealed = |(group, op)| self.archiving(group).is_some() && self.sealed(group) < op;
        let Some(oldest) = self.journal.sealed().front() else { return false };
        !self.space.is_full() && self.is_too_long() && oldest.entries().any(is_unsealed)
    }

    /// Truncates orphaned segment files, which an earlier process freed and did not reuse.
    pub(super) fn release_orphan_segments(&mut self) {
        let body = self.manifest.body();
        let slots = 0..body.segment_slots_end() + ORPHAN_SLOTS_MAX;
        let orphans = slots.filter(|slot| !body.has_segment(*slot) && !self.keeps_segment(*slot)).collect();
        self.space.release_segments(&orphans);
    }

    /// Returns true if a segment's file has a use that the current manifest does not show.
    fn keeps_segment(&self, slot: u32) -> bool {
        let spares = [self.spare.map(|spare| spare.meta), self.pending.spare, self.installing.spare];
        self.files.table.is_lent(slot)
            || self.space.segment_being_cut() == Some(slot)
            || spares.iter().flatten().chain(&self.recycled).any(|meta| meta.slot == slot)
    }

    /// Recycles or truncates the segments that have left the journal and that no chunk borrows from any more.
    pub(super) fn reuse_returned_segments(&mut self) {
        for (slot, bytes) in self.files.table.take_returned() {
            if self.manifest.body().has_segment(slot)
                || self.keeps_segment(slot)
                || self.space.will_cut(FileId::Segment(slot))
            {
                continue;
            }
            if self.recycled.len() < RETURNED_SPARES_MAX {
                self.recycled.push(SegmentMeta { slot, bytes, generation: 0, from: 0, end: None });
            } else {
                self.space.release(FileId::Segment(slot));
            }
        }
        if self.files.table.end_census() {
            self.release_orphan_segments();
        }
    }

    /// Starts to prepare a spare segment if there is none, so that rolling never waits for the
    /// disk.
    pub(super) fn make_spare(&mut self, ids: &mut impl FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        let coming = self.spare.is_some() || self.pending.spare.is_some() || self.installing.spare.is_some();
        // The set of files in use is uncertain while a manifest is being written.
        if coming || !self.journal.wants_spare() || self.manifest.is_writing() {
            return;
        }
        // A blocked journal goes on once a segment is freed. A manifest that overflows would stop every boot.
        if !self.manifest.body().has_room_for_segment() {
            return;
        }

        let bytes = self.spare_bytes();
        let generation = self.manifest.body().next_generation;
        // If space is scarce, an existing larger file is better than a new allocation.
        let fits = |meta: &SegmentMeta| meta.bytes == bytes || (meta.bytes > bytes && self.space.is_scarce());
        // A recycled file needs no zeroing, because its content has an older generation. Only its
        // first block is rewritten: if that were unreadable, recovery could not rule out a durable
        // flush there.
        if let Some(index) = self.recycled.iter().position(fits) {
            let SegmentMeta { slot, bytes, .. } = self.recycled.swap_remove(index);
            assert!(!self.manifest.body().has_segment(slot), "a live segment is never recycled");
            let id = ids();
            let data = vec![0; BLOCK_BYTES].into();
            out.push(DiskOp::Write { id, file: FileId::Segment(slot), offset: 0, data });
            let meta = SegmentMeta { slot, bytes, generation, from: 0, end: None };
            self.spare = Some(PendingSpare { id, meta, is_new: false, was_released: false });
            out.marks.hit(Mark::SegmentRecycled);
            return;
        }
        // On a full disk, snapshots and archives get space first, because they free segments and a
        // new segment frees nothing. There are two exceptions. A blocked journal comes first,
        // because nothing that waits for it can be saved. The spare also gets every other turn,
        // because no snapshot can release an uncommitted entry of a group that accepts no new ones.
        let goes_on = self.space.is_full() && !self.journal.is_blocked() && !self.spare_comes_first;
        if !self.space.may_allocate() || (goes_on && self.is_pinned_by_entries()) {
            return;
        }
        // Keep the files of other sizes until this allocation succeeds, because it may run out of
        // space.
        let slot = self.manifest.body().free_segment_slot(|slot| self.keeps_segment(slot));
        let was_released = self.space.keep(FileId::Segment(slot));
        let meta = SegmentMeta { slot, bytes, generation, from: 0, end: None };
        let id = ids();
        out.push(DiskOp::Allocate { id, file: FileId::Segment(meta.slot), bytes: meta.bytes });
        self.spare = Some(PendingSpare { id, meta, is_new: true, was_released });
        if bytes > self.config.segment_bytes {
            out.marks.hit(Mark::SegmentMadeLong);
        }
    }

    /// Returns the spare's size. Large segments are only an optimisation, so they are not used if
    /// space is scarce.
    fn spare_bytes(&self) -> u64 {
        if self.space.is_scarce() { self.config.segment_bytes } else { self.journal.spare_bytes() }
    }

    /// Returns true if the completed operation prepared the spare segment. Then releases the
    /// recycled files of an unwanted size.
    pub(super) fn spare_made(&mut self, id: DiskOpId) -> bool {
        let Some(PendingSpare { meta, .. }) = self.spare.take_if(|spare| spare.id == id) else {
            return false;
        };
        assert!(self.pending.spare.is_none(), "one spare segment is prepared at a time");
        self.pending.spare = Some(meta);
        let wanted = self.spare_bytes();
        let is_useless = |other: &mut SegmentMeta| other.bytes != meta.bytes && other.bytes != wanted;
        for other in self.recycled.extract_if(.., is_useless) {
            self.space.release(FileId::Segment(other.slot));
        }
        true
    }

    /// Handles an out-of-space error. Returns true if it was for the spare segment. Failing to
    /// allocate a large segment does not mark the disk as full.
    pub(super) fn spare_finds_no_space(&mut self, id: DiskOpId, marks: &mut dyn Marks) -> bool {
        let Some(spare) = self.spare.take_if(|spare| spare.is_new && spare.id == id) else { return false };
        if spare.was_released {
            self.space.release(FileId::Segment(spare.meta.slot));
        }
        if spare.meta.bytes > self.config.segment_bytes {
            marks.hit(Mark::NoSpaceForLongSegment);
            self.space.found_too_little();
            return true;
        }
        if !core::mem::replace(&mut self.orphans_released, true) {
            self.release_orphan_segments();
        }
        self.space.found_none(marks);
        true
    }

    /// Frees the oldest surplus segments that nothing pins.
    pub(super) fn free_segments(&mut self) {
        if !self.pending.freed.is_empty() || !self.installing.freed.is_empty() {
            return;
        }
        let surplus = self.surplus();
        let covered = |group| self.floors.get(&group).copied().unwrap_or_default();
        let oldest = self.journal.sealed().iter().take(surplus);
        let promised = self.journal.promised();
        let count = oldest
            .take_while(|segment| {
                let needs_no_entries =
                    self.is_copied(segment) || segment.entries().all(|(group, op)| covered(group) >= op);
                needs_no_entries && segment.hard_states_superseded(promised)
            })
            .take_while(|segment| !self.awaits_confirmation(segment))
            .count();
        self.pending.freed = self.journal.sealed().range(..count).map(|segment| segment.meta).collect();
    }

    /// Returns the number of oldest segments to free: those beyond the target length, and all up to
    /// the last corrupt one or the cut. On a full disk, all sealed segments are surplus.
    fn surplus(&self) -> usize {
        let sealed = self.journal.sealed();
        if self.space.is_full() {
            return sealed.len();
        }
        let corrupt = sealed.iter().rposition(SegmentContents::is_corrupt).map_or(0, |last| last + 1);
        let most = if self.space.is_scarce() { SCARCE_SEALED_TARGET } else { u32::MAX };
        let target = u64::from(self.config.sealed_segments_target.min(most)).max(self.segments_a_snapshot());
        self.sealed_beyond(target).max(corrupt).max(self.calm_surplus()).max(self.segments_before_cut())
    }

    /// Counts the segments that a nearly idle node frees. Those in the open file would release no
    /// space.
    fn calm_surplus(&self) -> usize {
        if !self.calm.is_on() {
            return 0;
        }
        let kept = self.segments_a_snapshot() / CALM_SHARE;
        let oldest = self.journal.sealed().iter().take(self.sealed_beyond(kept));
        oldest.take_while(|segment| segment.meta.slot != self.journal.open_slot()).count()
    }

    /// Counts the oldest segments that could be freed while retaining `target` normal-size ones. A
    /// large segment counts as several.
    fn sealed_beyond(&self, target: u64) -> usize {
        let mut kept = 0;
        let is_kept = |segment: &&SegmentContents| {
            let SegmentMeta { bytes, from, end, .. } = segment.meta;
            let is_kept = kept < target;
            kept += (end.unwrap_or(bytes) - from).div_ceil(self.config.segment_bytes).max(1);
            is_kept
        };
        let sealed = self.journal.sealed();
        sealed.len() - sealed.iter().rev().take_while(is_kept).count()
    }

    /// Returns the total size of the current snapshots, in segments.
    ///
    /// Snapshots are not rewritten until the journal is that long. Snapshot writes therefore do not
    /// exceed journal writes, up to [`SNAPSHOT_SEGMENTS_MAX`].
    fn segments_a_snapshot(&self) -> u64 {
        let snapshots = self.manifest.body().snapshots.iter().map(|meta| meta.name.bytes);
        (snapshots.sum::<u64>() / self.config.segment_bytes).min(SNAPSHOT_SEGMENTS_MAX)
    }

    /// Returns the maximum number of sealed segments, regardless of lagging replicas.
    fn most_sealed(&self) -> u64 {
        let EngineConfig { sealed_segments_target, sealed_segments_max, .. } = self.config;
        u64::from(sealed_segments_max.max(sealed_segments_target)).max(2 * self.segments_a_snapshot())
    }

    /// Returns the journal's size limit, in bytes.
    pub(in crate::engine) fn journal_bytes_max(&self) -> u64 {
        self.config.segment_bytes * self.most_sealed()
    }

    fn is_copied(&self, segment: &SegmentContents) -> bool {
        let durable = self.writer.durable();
        self.copied.is_some_and(|(start, through)| start == segment.meta.start() && through <= durable)
    }

    pub(in crate::engine) fn sealed_bytes(&self) -> u64 {
        self.journal.sealed().iter().map(|segment| segment.meta.bytes).sum()
    }

    /// Returns each group's highest needed op in the oldest segment, if the journal is over its
    /// limit or has corruption.
    pub(in crate::engine) fn oldest_entries(&self) -> Option<(BTreeMap<GroupId, Op>, Ordinal)> {
        let is_too_long = self.sealed_beyond(self.most_sealed()) > 0;
        let has_corrupt = self.journal.sealed().iter().any(SegmentContents::is_corrupt);
        (is_too_long || has_corrupt).then(|| self.needed_of_oldest())?
    }

    /// Like [`Self::oldest_entries`], for a journal that is within its limit and beyond its target.
    pub(in crate::engine) fn entries_to_compact(&self) -> Option<(BTreeMap<GroupId, Op>, Ordinal)> {
        (self.surplus() > 0 && !self.is_copying() && !self.journal.is_blocked())
            .then(|| self.needed_of_oldest())?
    }

    /// Returns true if copying `bytes` of entries to the journal's end gains space. All groups together need `live_bytes`.
    pub(in crate::engine) fn may_compact(&self, bytes: u64, live_bytes: u64) -> bool {
        let is_due = if self.space.is_full() {
            // The copies and their directories must fit, because a blocked journal cannot log a
            // deletion.
            3 * bytes <= self.journal.room()
        } else {
            // A snapshot may release the entries without a copy.
            self.pins().is_none_or(|pins| pins.snapshots.is_empty())
        };
        // A busy node copies only the tails of quiet groups. The others soon release their entries.
        let is_eager = self.space.is_scarce() || self.calm.is_on() && self.does_copying_end(live_bytes);
        let share = if is_eager { 2 } else { 8 };
        is_due && share * bytes <= self.sealed_bytes()
    }

    /// Returns false if the copies of an idle node could fill as many segments as they free. It would copy them again
    /// and again. A copy may double in size by padding, and seals the segment in which it starts.
    fn does_copying_end(&self, live_bytes: u64) -> bool {
        let segment_bytes = self.config.segment_bytes;
        self.segments_before_cut() > 0
            || 4 * live_bytes <= segment_bytes
            || 2 * live_bytes + segment_bytes < self.sealed_bytes()
    }

    pub(in crate::engine) fn is_calm(&self) -> bool {
        self.calm.is_on()
    }

    /// Returns the bytes up to the journal's limit, in the second half of the way from its target.
    pub(in crate::engine) fn journal_headroom(&self) -> Option<u64> {
        let oldest = self.journal.sealed().front()?;
        let length = self.sealed_bytes() - oldest.meta.bytes + self.journal.open_bytes();
        let headroom = self.journal_bytes_max().saturating_sub(length);
        let target = u64::from(self.config.sealed_segments_target).max(self.segments_a_snapshot());
        let margin = (self.most_sealed() - target) * self.config.segment_bytes;
        (2 * headroom < margin && !self.space.is_full() && self.is_pinned_by_entries()).then_some(headroom)
    }

    fn needed_of_oldest(&self) -> Option<(BTreeMap<GroupId, Op>, Ordinal)> {
        let oldest = self.journal.sealed().front()?;
        let covered = |group| self.floors.get(&group).copied().unwrap_or_default();
        let live = oldest.entries().filter(|(group, op)| covered(*group) < *op).collect();
        Some((live, oldest.last_ordinal()))
    }

    /// Returns true if the oldest segment's live entries may be copied to the journal's end.
    pub(in crate::engine) fn may_copy_forward(&self) -> bool {
        !self.is_copying() && !self.space.is_full() && !self.journal.is_blocked()
    }

    fn is_copying(&self) -> bool {
        let oldest = self.journal.sealed().front().map(|segment| segment.meta.start());
        self.copied.is_some_and(|(start, _)| Some(start) == oldest)
    }

    pub(in crate::engine) fn note_copied_forward(&mut self) {
        let oldest = self.journal.sealed().front();
        self.copied = oldest.map(|segment| (segment.meta.start(), self.writer.last()));
        self.count_copies();
    }

    /// Returns true if the journal exceeds its limit or the disk is full. Only entries that no
    /// local snapshot covers are then retained.
    pub(in crate::engine) fn is_too_long(&self) -> bool {
        self.space.is_full() || self.sealed_beyond(self.most_sealed()) > 0
    }
}

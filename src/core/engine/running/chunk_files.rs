//! Puts the layer of chunk files between the running engine and its disk, and decides what chunks borrow.
//!
//! A large payload is written once: it stays in its journal segment, which *lends* it to the chunk. The segment
//! leaves the journal as usual, but its file is not reused meanwhile.
//!
//! * A chunk of mostly small payloads copies them all, because their segments are mostly padding.
//! * Only the maps record loans, so the manifest does not grow with the archive.
//! * Once less than half of a segment is lent, its borrowers are rewritten with copies. Groups share segments, so
//!   one group's backlog would otherwise keep another's garbage.
//! * Those rewrites wait while the journal is over its limit for lack of new chunks. On a slow disk they would take
//!   every other write, while groups refuse commands.
//! * A full disk empties fuller segments too, but one at a time, because the released reserve must hold the copies.
//! * After an allocation has failed, new chunks borrow nothing until the next restart. The journal must be able to
//!   reuse its segments.

use alloc::vec::Vec;

use super::Running;
use crate::engine::archive::Contents;
use crate::engine::chunk_files::{Completed, Loan};
use crate::engine::disk::{DiskDone, DiskOp, DiskOpId, DiskOut, DiskOutcome, FileId};
use crate::engine::journal::retention::SegmentContents;
use crate::types::slices::Slicer;
use crate::types::{Blob, EntryHeader, GroupId};

impl Running {
    /// Gives a group's chunks an index from now on. The directory takes format 17 for that.
    pub(in crate::engine) fn set_slicer(&mut self, group: GroupId, slicer: Slicer) {
        self.files.slicers.insert(group, slicer);
        self.pending.maps_chunks = !self.maps_chunks() && !self.installing.maps_chunks;
    }

    pub(in crate::engine) fn maps_chunks(&self) -> bool {
        self.manifest.body().segment_slots.is_some()
    }

    /// Returns true if new chunks borrow from the journal. Once space is scarce, the journal must be able to
    /// reuse its segments instead.
    pub(in crate::engine) fn lends(&self) -> bool {
        self.maps_chunks() && !self.space.is_scarce()
    }

    /// Translates the operations on chunks in `out`, from index `from` on, and adds those of the layer itself.
    pub(in crate::engine) fn translate_chunk_ops(
        &mut self,
        from: usize,
        ids: &mut dyn FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        let maps_chunks = self.maps_chunks();
        if maps_chunks {
            self.advance_rewrite(ids, out);
        }
        let mut index = from;
        while let Some(op) = out.ops.get_mut(index) {
            match *op {
                DiskOp::Read { id, file: FileId::Archive { group, number }, offset, bytes }
                    if maps_chunks =>
                {
                    self.files.read(id, (group, number), offset, bytes);
                    out.ops.remove(index);
                    continue;
                }
                DiskOp::Put { id, file: FileId::Archive { .. }, ref mut data } => {
                    self.translate_write(id, data)
                }
                _ => {}
            }
            index += 1;
        }
        if maps_chunks {
            self.files.submit(ids, out);
        }
    }

    fn translate_write(&mut self, id: DiskOpId, data: &mut Blob) {
        let contents =
            Contents::of(&data.0).expect("the archive writes only chunks whose headers are intact");
        if !self.maps_chunks() {
            return self.files.write_plain(id, &contents);
        }
        let is_new = contents.head.name.number >= self.next_chunk(contents.head.group);
        let is_journal_intact = !self.journal.segments().any(SegmentContents::is_corrupt);
        let loans = if is_new && self.lends() && is_journal_intact {
            self.loans_for(&contents)
        } else {
            self.rewrites.kept_loans(id)
        };
        *data = self.files.write_mapped(id, &data.0, &contents, loans);
    }

    /// Returns the loans of a new chunk. It gets none if most of its payloads are small, because their
    /// segments are mostly padding.
    fn loans_for(&self, contents: &Contents) -> Vec<Loan> {
        let loan = |(header, at): &(EntryHeader, u32)| {
            Some(Loan { at: *at, bytes: header.payload_bytes(), place: self.journal.payload_place(header)? })
        };
        let loans: Vec<Loan> = contents.entries.iter().filter_map(loan).collect();
        let lent_bytes: u64 = loans.iter().map(|loan| u64::from(loan.bytes)).sum();
        let payload_bytes: u64 =
            contents.entries.iter().map(|(header, _)| u64::from(header.payload_bytes())).sum();
        if 2 * lent_bytes >= payload_bytes { loans } else { Vec::new() }
    }

    /// Call it at each heartbeat. A large archive would otherwise take the disk from a node that is catching up. The
    /// census hurries only if space is scarce, because no inherited segment is freed before its end.
    pub(super) fn continue_census(&mut self, ids: &mut impl FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        if self.files.table.is_complete() {
            return;
        }
        let is_urgent = self.space.is_scarce() || self.space.is_full();
        self.files.pace_census(if is_urgent { usize::MAX } else { self.config.census_maps() });
        self.translate_chunk_ops(out.ops.len(), ids, out);
    }

    /// Starts the repair of the chunks whose maps are unreadable, because no inherited segment is freed until then.
    pub(super) fn repeat_census(&mut self, ids: &mut impl FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        let from = out.ops.len();
        if self.space.is_full() {
            self.files.write_off_corrupt_maps();
        }
        // A chunk's name is in the next one, so the later of two neighbours is repaired first.
        for (group, number) in self.files.repeat_census().into_iter().rev() {
            if let Some(meta) = self.archive_meta(group).copied().filter(|meta| meta.has(number)) {
                self.archive.mark_unreadable(&meta, number, ids, out);
            }
        }
        self.translate_chunk_ops(from, ids, out);
    }

    /// Ends the loans of the chunks that the current manifest has dropped.
    pub(super) fn drop_chunks_below(&mut self, group: GroupId, first: u64) {
        self.files.drop_below(group, first);
        self.rewrites.drop_below(group, first);
    }

    /// Returns the completion that the rest of the engine sees, if any.
    pub(super) fn translate_done(&mut self, done: &DiskDone) -> Option<DiskDone> {
        if !self.files.awaits_read(done.id) {
            if let Some(chunk) = self.files.on_written(done) {
                self.rewrites.written(done.id, chunk, done.outcome == DiskOutcome::Done);
            }
            return Some(done.clone());
        }
        match self.files.on_read(done)? {
            Completed::Read(done) => Some(done),
            Completed::Whole(read) => {
                self.take_own_copy(read);
                None
            }
        }
    }
}

//! The engine's methods for payloads that are not in memory: excerpts from the archive, and whole payloads
//! from the journal.

use alloc::vec::Vec;

use super::archive::{Asker, At, LogLookup, LookupResult};
use super::disk::{BLOCK_BYTES, DiskDone, DiskOp, DiskOpId, DiskOut, DiskOutcome, FileId};
use super::{Engine, EnginePhase, next_id};
use crate::types::slices::{Excerpt, ExcerptRoom, ItemRun, Slicer};
use crate::types::{Entry, EntryHeader, GroupId, Op, u64_of, usize_of};

/// A read of one payload from the journal. Its owner takes the completion, and not the engine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PayloadRead {
    pub id: DiskOpId,
    pub header: EntryHeader,
    /// The payload's offset in the first block.
    start: usize,
}

impl PayloadRead {
    /// Returns `None` if the read has failed or the payload is corrupt.
    pub(crate) fn entry(&self, done: &DiskDone) -> Option<Entry> {
        let DiskOutcome::Read(blocks) = &done.outcome else { return None };
        let payload = blocks.0.get(self.start..self.start + usize_of(self.header.payload_bytes().into()))?;
        Entry::verified(self.header, blocks.0.slice_ref(payload)).ok()
    }
}

impl Engine {
    /// Gives a group's chunks an index from now on. No release up to 0.2.0 opens the directory afterwards.
    pub(crate) fn set_slicer(&mut self, group: GroupId, slicer: Slicer) {
        if let EnginePhase::Running(running) = &mut self.phase {
            running.set_slicer(group, slicer);
        }
    }

    /// Returns true if a new chunk need not copy the payloads that are durable in the journal.
    pub(crate) fn lends_payloads(&self) -> bool {
        self.running().is_some_and(|running| running.lends())
    }

    /// Reads items from a group's archive. [`Engine::take_excerpts`] has the result, perhaps at once.
    pub(crate) fn read_excerpts(
        &mut self,
        token: u64,
        group: GroupId,
        runs: Vec<ItemRun>,
        room: ExcerptRoom,
        out: &mut DiskOut<'_>,
    ) {
        self.with_chunk_files(out, |running, _, _| {
            let runs = if running.maps_chunks() { runs } else { Vec::new() };
            running.files.read_excerpts(token, group, runs, room);
        });
    }

    pub(crate) fn take_excerpts(&mut self) -> Option<(u64, Vec<Excerpt>)> {
        let EnginePhase::Running(running) = &mut self.phase else { return None };
        running.files.answers.pop()
    }

    /// Reads and verifies a whole entry of the archive, and starts a repair if it is corrupt. Returns false if that
    /// cannot start. [`Engine::take_own_lookup`] has the result.
    pub(crate) fn look_up_for_node(
        &mut self,
        token: u64,
        group: GroupId,
        op: Op,
        out: &mut DiskOut<'_>,
    ) -> bool {
        let sought = LogLookup { at: At::Op(op), room: 0 };
        let is_begun = self.with_chunk_files(out, |running, ids, out| {
            running.archive_reaches(group, sought.at)
                && running.look_up(Asker::Node(token), group, sought, ids(), out)
        });
        is_begun.unwrap_or(false)
    }

    pub(crate) fn take_own_lookup(&mut self) -> Option<(u64, LookupResult)> {
        let EnginePhase::Running(running) = &mut self.phase else { return None };
        running.take_own_lookup()
    }

    pub(crate) fn is_cacheable(&self, read: DiskOpId) -> bool {
        self.running().is_some_and(|running| running.files.is_cacheable(read))
    }

    /// Returns true if [`Engine::read_payload`] knows where an entry's payload is.
    pub(crate) fn has_payload(&self, header: &EntryHeader) -> bool {
        self.running().is_some_and(|running| running.journal.payload_place(header).is_some())
    }

    pub(crate) fn read_payload(&mut self, header: EntryHeader, out: &mut DiskOut<'_>) -> Option<PayloadRead> {
        let place = self.running()?.journal.payload_place(&header)?;
        let start = place.offset % u64_of(BLOCK_BYTES);
        let bytes = (start + u64::from(header.payload_bytes())).next_multiple_of(u64_of(BLOCK_BYTES));
        let id = next_id(&mut self.ids);
        let file = FileId::Segment(place.slot);
        out.push(DiskOp::Read { id, file, offset: place.offset - start, bytes: u32::try_from(bytes).ok()? });
        Some(PayloadRead { id, header, start: usize_of(start) })
    }
}

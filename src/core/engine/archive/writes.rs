//! Tracks the archive chunk writes in flight.
//!
//! Each chunk links to the previous one, so writes take effect in the order in which they started,
//! even if the disk completes them in another. If one runs out of space, all later writes of its
//! group are abandoned. Their files remain, as after a crash, until those chunks are sealed again.

use alloc::collections::VecDeque;

use super::{ArchiveMeta, ChunkName};
use crate::engine::disk::DiskOpId;
use crate::types::{GroupId, Mark, Marks};

/// A chunk that is being written.
#[derive(Clone, Copy, Debug)]
pub(super) struct WritingChunk {
    pub id: DiskOpId,
    pub group: GroupId,
    pub name: ChunkName,
    /// The archive for the manifest after this write. `None` if the write repairs a corrupt chunk.
    pub meta: Option<ArchiveMeta>,
    /// True if it extends the archive with a peer's chunk.
    pub is_fetched: bool,
}

/// The writes in flight, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct ChunkWrites(VecDeque<Write>);

#[derive(Clone, Copy, Debug)]
struct Write {
    chunk: WritingChunk,
    is_over: bool,
    /// True if this write, or an earlier one of its group, ran out of space.
    is_given_up: bool,
}

impl ChunkWrites {
    pub(super) fn begin(&mut self, chunk: WritingChunk, marks: &mut dyn Marks) {
        if !self.0.is_empty() {
            marks.hit(Mark::ChunksOverlap);
        }
        self.0.push_back(Write { chunk, is_over: false, is_given_up: false });
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn has(&self, group: GroupId) -> bool {
        self.0.iter().any(|write| write.chunk.group == group)
    }

    pub(super) fn has_fetched(&self) -> bool {
        self.0.iter().any(|write| write.chunk.is_fetched)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.0.iter().map(|write| write.chunk.name.bytes).sum()
    }

    /// Returns true if a corrupt chunk of `group` is being replaced.
    pub(super) fn is_repairing(&self, group: GroupId) -> bool {
        self.0.iter().any(|write| write.chunk.group == group && write.chunk.meta.is_none())
    }

    /// Returns the archive of `group` after all writes that are not abandoned, if they append to
    /// it.
    pub(super) fn coming(&self, group: GroupId) -> Option<&ArchiveMeta> {
        let counting = self.0.iter().filter(|write| write.chunk.group == group && !write.is_given_up);
        counting.rev().find_map(|write| write.chunk.meta.as_ref())
    }

    /// Marks the write with this id as durable, if there is one.
    pub(super) fn made_durable(&mut self, id: DiskOpId, marks: &mut dyn Marks) {
        let Some(index) = self.0.iter().position(|write| write.chunk.id == id) else { return };
        if index > 0 {
            marks.hit(Mark::ChunkDurableEarly);
        }
        self.0[index].is_over = true;
    }

    /// Handles an out-of-space error. Returns true if it was for one of these writes.
    pub(super) fn found_no_space(&mut self, id: DiskOpId) -> bool {
        let Some(index) = self.0.iter().position(|write| write.chunk.id == id) else { return false };
        self.0[index].is_over = true;
        let group = self.0[index].chunk.group;
        for write in self.0.range_mut(index..).filter(|write| write.chunk.group == group) {
            write.is_given_up = true;
        }
        true
    }

    /// Removes the oldest write if it has finished. The flag is false if it was abandoned.
    pub(super) fn next_over(&mut self) -> Option<(WritingChunk, bool)> {
        self.0.pop_front_if(|write| write.is_over).map(|write| (write.chunk, !write.is_given_up))
    }
}

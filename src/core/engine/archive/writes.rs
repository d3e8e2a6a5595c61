//! Chunks on their way to the disk. Each builds on the one before it, so they count in the order in which they were begun, whatever the
//! disk finishes first; and behind one that found no space none of its group counts. The files of those stay, as after a crash, until
//! they are sealed again.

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
    /// What the manifest is to say then; nothing new when it takes the place of what rotted.
    pub meta: Option<ArchiveMeta>,
}

/// Oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct ChunkWrites(VecDeque<Write>);

#[derive(Clone, Copy, Debug)]
struct Write {
    chunk: WritingChunk,
    is_over: bool,
    /// It, or a chunk that it follows, found no space.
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

    pub(super) fn bytes(&self) -> u64 {
        self.0.iter().map(|write| write.chunk.name.bytes).sum()
    }

    /// Returns true if a corrupt chunk of `group` is being replaced.
    pub(super) fn is_repairing(&self, group: GroupId) -> bool {
        self.0.iter().any(|write| write.chunk.group == group && write.chunk.meta.is_none())
    }

    /// The archive of `group` as it is once all of them count, if they add to it.
    pub(super) fn coming(&self, group: GroupId) -> Option<&ArchiveMeta> {
        let counting = self.0.iter().filter(|write| write.chunk.group == group && !write.is_given_up);
        counting.rev().find_map(|write| write.chunk.meta.as_ref())
    }

    /// The write with this id, if there is one, has made its chunk durable.
    pub(super) fn made_durable(&mut self, id: DiskOpId, marks: &mut dyn Marks) {
        let Some(index) = self.0.iter().position(|write| write.chunk.id == id) else { return };
        if index > 0 {
            marks.hit(Mark::ChunkDurableEarly);
        }
        self.0[index].is_over = true;
    }

    /// An operation found no space: whether it was one of these.
    pub(super) fn found_no_space(&mut self, id: DiskOpId) -> bool {
        let Some(index) = self.0.iter().position(|write| write.chunk.id == id) else { return false };
        self.0[index].is_over = true;
        let group = self.0[index].chunk.group;
        for write in self.0.range_mut(index..).filter(|write| write.chunk.group == group) {
            write.is_given_up = true;
        }
        true
    }

    /// The oldest one, if it is over, and whether it counts.
    pub(super) fn next_over(&mut self) -> Option<(WritingChunk, bool)> {
        self.0.pop_front_if(|write| write.is_over).map(|write| (write.chunk, !write.is_given_up))
    }
}

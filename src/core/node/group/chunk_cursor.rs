//! Finds the op at which the next chunk of a group's archive ends.

use crate::consensus::Replica;
use crate::engine::archived_bytes;
use crate::types::Op;

/// A cursor that adds up applied entries until they fill an archive chunk.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::node) struct ChunkCursor {
    /// The end of the archive when the cursor was last reset.
    archived: Op,
    /// The last op counted so far.
    to: Op,
    bytes: u64,
    state: ChunkState,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum ChunkState {
    /// The chunk is not full yet.
    #[default]
    Growing,
    /// The chunk is full and can be sealed.
    Due,
    /// The log no longer has the entries with which the chunk starts.
    Lacking,
}

impl ChunkCursor {
    /// Returns the op range of the next chunk once it is full. The archive ends at `archived`.
    pub(in crate::node) fn due(&mut self, replica: &Replica, archived: Op) -> Option<(Op, Op)> {
        let chunk_bytes = replica.init().archive?.chunk_bytes;
        self.advance(replica, archived, chunk_bytes);
        (self.state == ChunkState::Due).then_some((archived.next(), self.to))
    }

    /// Returns true if the result of `due` may have changed. The archive's end can also move
    /// backward, when a chunk write finds no space.
    pub(in crate::node) fn is_stale(&self, applied: Op, archived: Op) -> bool {
        self.state != ChunkState::Growing || applied > self.to || archived < self.archived
    }

    /// Returns true if the log no longer has the entries with which the next chunk starts.
    pub(in crate::node) fn is_lacking(&self) -> bool {
        self.state == ChunkState::Lacking
    }

    fn advance(&mut self, replica: &Replica, archived: Op, chunk_bytes: u32) {
        let header = |op| replica.committed(op).map(|(header, _)| header);
        // A peer's snapshot may have replaced the entries that were to be sealed.
        let is_gone = self.state == ChunkState::Due && header(archived.next()).is_none();
        if self.archived != archived || self.state == ChunkState::Lacking || is_gone {
            *self = Self { archived, to: archived, ..Self::default() };
        }
        while self.state == ChunkState::Growing && self.to < replica.applied() {
            let Some(header) = header(self.to.next()) else {
                self.state = ChunkState::Lacking;
                return;
            };
            self.to = self.to.next();
            self.bytes += archived_bytes(&header);
            if self.bytes >= u64::from(chunk_bytes) {
                self.state = ChunkState::Due;
            }
        }
    }
}

//! The engine's methods for writing, reading and repairing log archives.

use bytes::Bytes;

use super::archive::{Asker, At, ChunkHead, LogLookup, Overlong, Sealed};
use super::{DiskOut, Engine, EnginePhase};
use crate::types::{GroupId, Marks, NodeId, Op};

impl Engine {
    /// Returns the last op that the current manifest lists as archived. It survives a restart.
    pub fn archived(&self, group: GroupId) -> Op {
        self.running().map_or(Op::GENESIS, |running| running.archived(group))
    }

    /// Returns the op up to which a restart does not need the journal, because the snapshot and the
    /// archive (if the group has one) both cover it.
    pub fn released(&self, group: GroupId) -> Op {
        self.running().map_or(Op::GENESIS, |running| running.released(group))
    }

    /// Returns the last op of the chunks that are durable or being written. The next chunk starts
    /// after it.
    pub fn sealing(&self, group: GroupId) -> Op {
        self.running().map_or(Op::GENESIS, |running| running.sealing(group))
    }

    /// Returns the last op of the durable chunks. The manifest may not list them all yet.
    pub fn sealed(&self, group: GroupId) -> Op {
        self.running().map_or(Op::GENESIS, |running| running.sealed(group))
    }

    /// Returns the number of the next chunk of `group`.
    pub fn next_chunk(&self, group: GroupId) -> u64 {
        self.running().map_or(1, |running| running.next_chunk(group))
    }

    /// Returns the number of the oldest retained chunk, or `None` if the archive is empty.
    pub fn first_chunk(&self, group: GroupId) -> Option<u64> {
        self.running()?.first_chunk(group)
    }

    /// Returns the next corrupt chunk after `last`, in (group, number) order and wrapping around.
    /// It must be fetched from a peer.
    pub fn rotten_chunk_behind(&self, last: (GroupId, u64)) -> Option<(GroupId, u64)> {
        self.running()?.rotten_chunk_behind(last)
    }

    /// Returns true if the chunk is corrupt and must be fetched from a peer.
    pub fn is_chunk_rotten(&self, group: GroupId, number: u64) -> bool {
        self.running().is_some_and(|running| running.is_chunk_rotten((group, number)))
    }

    /// Drops a corrupt chunk that no peer retains, and all older chunks, unless the application
    /// refers to them.
    pub fn let_go_of_rotten_chunk(&mut self, chunk: (GroupId, u64), marks: &mut dyn Marks) {
        if let EnginePhase::Running(running) = &mut self.phase {
            let (group, number) = chunk;
            running.let_go_of_rotten_chunk(group, number, marks);
        }
    }

    /// Returns true if any chunk from a peer can be written now: no other chunk write is in flight,
    /// and there may be space.
    pub fn can_write_chunk(&self) -> bool {
        self.running().is_some_and(|running| running.can_write_chunk())
    }

    /// Returns the number of the chunk that follows the writes in flight.
    pub(crate) fn coming_chunk(&self, group: GroupId) -> u64 {
        self.running().map_or(1, |running| running.coming_chunk(group))
    }

    /// Returns true if this chunk of a peer must wait until no other is being written.
    pub(crate) fn is_written_alone(&self, chunk: (GroupId, u64)) -> bool {
        self.running().is_none_or(|running| running.is_written_alone(chunk))
    }

    /// Returns true if this chunk of a peer can be written now.
    pub(crate) fn can_take_chunk(&self, chunk: (GroupId, u64)) -> bool {
        self.running().is_some_and(|running| running.can_take_chunk(chunk))
    }

    /// Returns true if [`Engine::seal_chunk`] can be called for `group` now. Starts any reads that
    /// it needs first.
    pub fn archive_ready(&mut self, group: GroupId, out: &mut DiskOut<'_>) -> bool {
        self.with_chunk_files(out, |running, mut ids, out| running.archive_ready(group, &mut ids, out))
            .unwrap_or(false)
    }

    /// Seals and writes the next chunk of `group`.
    ///
    /// `entries` are the committed entries after [`Engine::sealing`], in order, up to the one that
    /// reaches the chunk size. Missing payloads are fetched from a peer later.
    pub fn seal_chunk(&mut self, group: GroupId, entries: &[Sealed], out: &mut DiskOut<'_>) {
        self.with_chunk_files(out, |running, ids, out| running.seal_chunk(group, entries, ids(), out));
    }

    /// Sets the oldest op that the application of `group` refers to, or `None` if there is none.
    /// The archive retains the log from that op on.
    pub fn need_log(&mut self, group: GroupId, from: Option<Op>) {
        if let EnginePhase::Running(running) = &mut self.phase {
            running.need_log(group, from);
        }
    }

    /// Returns the part of the archive that exceeds its limit because the application refers to it.
    pub fn overlong(&self, group: GroupId) -> Option<Overlong> {
        self.running()?.overlong(group)
    }

    /// Returns a chunk's file size from its first bytes, or `None` if they are not that chunk's
    /// head.
    pub fn chunk_length(group: GroupId, number: u64, file: &[u8]) -> Option<u64> {
        let head = ChunkHead::read(file)?;
        (head.group == group && head.name.number == number).then_some(head.name.bytes)
    }

    /// Accepts a complete chunk from a peer and returns true if it is used.
    ///
    /// The chunk may replace a corrupt one or be the next one. With `skips` it may be a later one,
    /// and all earlier chunks are then dropped.
    pub fn take_chunk_file(
        &mut self,
        group: GroupId,
        file: &Bytes,
        skips: bool,
        out: &mut DiskOut<'_>,
    ) -> bool {
        self.with_chunk_files(out, |running, ids, out| {
            running.take_chunk_file(group, file, skips, ids(), out)
        })
        .unwrap_or(false)
    }

    /// Reads part of a chunk for a peer. `piece` is (chunk number, offset, length).
    ///
    /// The result arrives as [`super::EngineEvent::PieceRead`]. There is no event if the chunk is
    /// absent or unreadable, or if too many reads are in flight.
    pub fn read_piece(&mut self, to: NodeId, group: GroupId, piece: (u64, u64, u32), out: &mut DiskOut<'_>) {
        self.with_chunk_files(out, |running, ids, out| running.read_piece(to, group, piece, ids(), out));
    }

    /// Returns true if `at` is not past the end of the archive of `group`.
    pub fn archive_reaches(&self, group: GroupId, at: At) -> bool {
        self.running().is_some_and(|running| running.archive_reaches(group, at))
    }

    /// Starts a lookup in the archive of `group`, which must reach the entry. Returns false if it
    /// cannot start. The result arrives as [`super::EngineEvent::Found`].
    pub fn look_up(&mut self, token: u64, group: GroupId, sought: LogLookup, out: &mut DiskOut<'_>) -> bool {
        self.with_chunk_files(out, |running, ids, out| {
            running.look_up(Asker::Driver(token), group, sought, ids(), out)
        })
        .unwrap_or(false)
    }
}

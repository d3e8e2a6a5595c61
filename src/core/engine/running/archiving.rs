//! Archive handling in a running engine: pacing chunk writes, and deleting chunks once the manifest
//! has dropped them.

use bytes::Bytes;

use super::Running;
use super::changes::Changes;
use crate::engine::archive::{
    ArchiveEnd, ArchiveMeta, Asker, At, ChunkHead, LogLookup, LookupResult, Overlong, Sealed, meta_of, open,
    reaches,
};
use crate::engine::disk::{DiskOpId, DiskOut};
use crate::engine::manifest::store::ManifestStore;
use crate::types::{Archiving, GroupId, Mark, Marks, NodeId, Op, u64_of};

/// Maximum number of chunks that one manifest update adds, normally and in a hurry.
const CHUNKS_AHEAD_MAX: u64 = 2;
const HURRIED_CHUNKS_AHEAD_MAX: u64 = 16;
/// In a hurry, another chunk is sealed while those in flight total less than this many maximum-size flushes.
const HURRIED_FLUSHES: u64 = 4;

/// Returns the durable archive of `group`, even if the current manifest does not list all of it
/// yet. `changes` is newest first.
pub(super) fn durable_archive<'a>(
    changes: [&'a Changes; 2],
    manifest: &'a ManifestStore,
    group: GroupId,
) -> Option<&'a ArchiveMeta> {
    let coming = changes.into_iter().find_map(|changes| changes.archives.get(&group));
    coming.or_else(|| meta_of(&manifest.body().archives, group))
}

impl Running {
    pub(super) fn archiving(&self, group: GroupId) -> Option<Archiving> {
        self.manifest.body().init(group)?.archive
    }

    pub(super) fn archive_meta(&self, group: GroupId) -> Option<&ArchiveMeta> {
        durable_archive([&self.pending, &self.installing], &self.manifest, group)
    }

    /// Returns the last op that the current manifest lists as archived. It survives a restart.
    pub(in crate::engine) fn archived(&self, group: GroupId) -> Op {
        reaches(meta_of(&self.manifest.body().archives, group))
    }

    pub(in crate::engine) fn released(&self, group: GroupId) -> Op {
        let saved = self.saved(group);
        if self.archiving(group).is_some() { saved.min(self.archived(group)) } else { saved }
    }

    /// Returns the archive of `group` including its writes in flight. The next chunk follows it.
    fn coming_meta(&self, group: GroupId) -> Option<&ArchiveMeta> {
        self.archive.coming(group).or_else(|| self.archive_meta(group))
    }

    /// Returns the op after which the next chunk of `group` starts.
    pub(in crate::engine) fn sealing(&self, group: GroupId) -> Op {
        reaches(self.coming_meta(group))
    }

    /// Returns the last op of the durable chunks of `group`.
    pub(in crate::engine) fn sealed(&self, group: GroupId) -> Op {
        reaches(self.archive_meta(group))
    }

    /// Returns the number of the next chunk of `group`.
    pub(in crate::engine) fn next_chunk(&self, group: GroupId) -> u64 {
        self.archive_meta(group).map_or(1, |meta| meta.newest.number + 1)
    }

    /// Returns the number of the chunk that follows the writes in flight.
    pub(in crate::engine) fn coming_chunk(&self, group: GroupId) -> u64 {
        self.coming_meta(group).map_or(1, |meta| meta.newest.number + 1)
    }

    /// Returns the number of the oldest retained chunk of `group`.
    pub(in crate::engine) fn first_chunk(&self, group: GroupId) -> Option<u64> {
        self.archive_meta(group).map(|meta| meta.first)
    }

    /// Returns the next corrupt chunk after `last`.
    pub(in crate::engine) fn rotten_chunk_behind(&self, last: (GroupId, u64)) -> Option<(GroupId, u64)> {
        self.archive.next_corrupt(last)
    }

    pub(in crate::engine) fn is_chunk_rotten(&self, chunk: (GroupId, u64)) -> bool {
        self.archive.is_corrupt(chunk)
    }

    /// Drops a corrupt chunk that no peer retains, and all older chunks, unless the application
    /// refers to them.
    pub(in crate::engine) fn let_go_of_rotten_chunk(
        &mut self,
        group: GroupId,
        number: u64,
        marks: &mut dyn Marks,
    ) {
        // A write in flight has already fixed the archive's first chunk.
        if self.archive.is_writing() {
            return;
        }
        let Some(meta) = self.archive_meta(group).copied() else { return };
        let first = self.archive.first_after_corrupt(&meta, number);
        if (meta.first + 1..=meta.newest.number).contains(&first) {
            marks.hit(Mark::RottenChunkLetGo);
            self.begin_archive_at(first, meta);
        }
    }

    /// Drops the chunks below `first` from the next manifest, and returns the remaining archive.
    pub(super) fn begin_archive_at(&mut self, first: u64, meta: ArchiveMeta) -> ArchiveMeta {
        assert!(first > meta.first, "a dropped chunk never returns");
        assert!(first <= meta.newest.number, "an archive keeps its newest chunk");
        let meta = ArchiveMeta { first, ..meta };
        self.pending.shortened.insert(meta.group);
        self.pending.archives.insert(meta.group, meta);
        meta
    }

    pub(in crate::engine) fn can_write_chunk(&self) -> bool {
        !self.archive.is_writing() && self.can_seal_chunk()
    }

    /// Returns true if a peer's chunk needs the disk for itself. One that extends the archive does not, because a
    /// replica must fetch faster than its peers seal.
    pub(in crate::engine) fn is_written_alone(&self, (group, number): (GroupId, u64)) -> bool {
        self.space.is_scarce() || number != self.coming_chunk(group)
    }

    /// Fetched chunks take half of the limits of a hurry, so that other groups can still seal theirs.
    pub(in crate::engine) fn can_take_chunk(&self, chunk: (GroupId, u64)) -> bool {
        if self.is_written_alone(chunk) {
            return self.can_write_chunk();
        }
        let (chunks, bytes) = self.archive.in_flight();
        2 * bytes < HURRIED_FLUSHES * u64::from(self.config.flush_bytes_max)
            && 2 * (self.pending.chunks + u64_of(chunks)) < HURRIED_CHUNKS_AHEAD_MAX
            && self.space.may_allocate()
    }

    fn can_seal_chunk(&self) -> bool {
        let (chunks, bytes) = self.archive.in_flight();
        let is_hurried = self.is_archive_hurried();
        let has_room = bytes < HURRIED_FLUSHES * u64::from(self.config.flush_bytes_max);
        // If space is scarce, later chunks could take the space that an earlier one needs. An
        // abandoned write must also finish before its chunk is sealed again.
        let may_overlap = is_hurried && has_room && !self.space.is_scarce();
        let ahead_max = if is_hurried { HURRIED_CHUNKS_AHEAD_MAX } else { CHUNKS_AHEAD_MAX };
        (chunks == 0 || may_overlap)
            && self.pending.chunks + u64_of(chunks) < ahead_max
            && self.space.may_allocate()
    }

    /// Returns true while the journal has large segments or is too long for lack of chunks, or a replica catches up.
    /// Several chunks are then written concurrently, so that the disk syncs them together and one manifest update adds many.
    fn is_archive_hurried(&self) -> bool {
        self.manifest.body().segments.iter().any(|meta| meta.bytes > self.config.segment_bytes)
            || self.archive.is_writing_fetched()
            || self.does_journal_await_chunks()
    }

    /// Returns true if a chunk of `group` can be sealed now. Starts any reads that it needs first.
    pub(in crate::engine) fn archive_ready(
        &mut self,
        group: GroupId,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> bool {
        let meta = self.archive_meta(group).copied();
        let archiving = self.archiving(group);
        let coming = self.coming_meta(group).copied();
        let is_ready = self.can_seal_chunk() && self.archive.knows_names(group, coming.as_ref(), ids, out);
        // Only once per sealed chunk, or an unreadable head would be retried endlessly.
        if is_ready && let Some(Archiving { chunks_max, .. }) = archiving {
            self.archive.look_for_ends(meta.as_ref(), chunks_max, ids, out);
        }
        is_ready
    }

    /// Sets the oldest op that the application of `group` refers to, or `None` if there is none.
    pub(in crate::engine) fn need_log(&mut self, group: GroupId, from: Option<Op>) {
        self.archive.lengths.need(group, from);
    }

    /// Returns the part of the archive that exceeds its limit because the application refers to it.
    pub(in crate::engine) fn overlong(&self, group: GroupId) -> Option<Overlong> {
        let Archiving { chunks_max, .. } = self.archiving(group)?;
        self.archive.lengths.overlong(self.archive_meta(group)?, chunks_max)
    }

    /// Seals the next chunk of `group`. [`Running::archive_ready`] must have returned true.
    pub(in crate::engine) fn seal_chunk(
        &mut self,
        group: GroupId,
        entries: &[Sealed],
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        let Some(Archiving { chunks_max, .. }) = self.archiving(group) else { return };
        let before = self.coming_meta(group).copied();
        self.archive.seal(ArchiveEnd { group, before, chunks_max }, entries, id, out);
    }

    /// Accepts a complete chunk from a peer and returns true if it is used.
    pub(in crate::engine) fn take_chunk_file(
        &mut self,
        group: GroupId,
        file: &Bytes,
        skips: bool,
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> bool {
        let Some(Archiving { chunks_max, .. }) = self.archiving(group) else { return false };
        let may_overlap =
            || ChunkHead::read(file).is_some_and(|head| self.can_take_chunk((group, head.name.number)));
        if !self.can_write_chunk() && !may_overlap() {
            return false;
        }
        let before = self.coming_meta(group).copied();
        let verified = |file: Bytes| Some((open(group, &file)?, file));
        let Some((head, file)) = verified(file.clone()).or_else(|| verified(self.salvage(file)?)) else {
            out.marks.hit(Mark::ChunkRefused);
            return false;
        };
        self.archive.take(ArchiveEnd { group, before, chunks_max }, head, file, skips, id, out)
    }

    /// Reads a piece of a chunk for a peer.
    pub(in crate::engine) fn read_piece(
        &mut self,
        to: NodeId,
        group: GroupId,
        piece: (u64, u64, u32),
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        if let Some(meta) = self.archive_meta(group).copied() {
            self.archive.read_piece(to, &meta, piece, id, out);
        }
    }

    /// Starts a lookup of an archived entry. Returns false if it cannot start.
    pub(in crate::engine) fn look_up(
        &mut self,
        asker: Asker,
        group: GroupId,
        sought: LogLookup,
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> bool {
        let Some(meta) = self.archive_meta(group).copied() else { return false };
        self.archive.look_up(asker, &meta, sought, id, out)
    }

    pub(in crate::engine) fn take_own_lookup(&mut self) -> Option<(u64, LookupResult)> {
        self.archive.own_results.pop()
    }

    /// Returns true if `at` is not past the end of the archive of `group`.
    pub(in crate::engine) fn archive_reaches(&self, group: GroupId, at: At) -> bool {
        self.archive_meta(group).is_some_and(|meta| at.is_within(&meta.newest))
    }

    /// Processes the finished chunk writes.
    pub(super) fn take_written_chunks(&mut self, marks: &mut dyn Marks) {
        while let Some(meta) = self.archive.next_sealed(marks) {
            self.chunk_sealed(meta);
        }
    }

    /// Adds a durable chunk to the next manifest, and drops the chunks that it pushes out.
    fn chunk_sealed(&mut self, mut meta: ArchiveMeta) {
        assert!(meta.newest.number >= self.next_chunk(meta.group), "chunks join an archive in order");
        let before = self.first_chunk(meta.group).unwrap_or(meta.first);
        if before < meta.first {
            self.pending.shortened.insert(meta.group);
        }
        // Chunks may have been dropped while this one was being written.
        meta.first = meta.first.max(before);
        self.pending.archives.insert(meta.group, meta);
        self.pending.chunks += 1;
    }

    /// Deletes the dropped chunks once a manifest with these changes is current.
    pub(super) fn archives_installed(&mut self, changes: &Changes, marks: &mut dyn Marks) {
        for meta in changes.archives.values() {
            self.archive.installed(meta);
            self.drop_chunks_below(meta.group, meta.first);
        }
        let shortened = changes.archives.values().filter(|meta| changes.shortened.contains(&meta.group));
        for file in shortened.filter_map(ArchiveMeta::last_dropped) {
            marks.hit(Mark::ChunkDropped);
            self.space.release(file);
        }
    }
}

//! Archives of a running engine: which chunk may be sealed or taken now, and what a manifest in force lets go of.

use bytes::Bytes;

use super::Running;
use super::changes::Changes;
use crate::engine::EngineConfig;
use crate::engine::archive::{ArchiveMeta, At, LogLookup, Overlong, Sealed, meta_of, reaches};
use crate::engine::disk::{DiskOpId, DiskOut};
use crate::engine::manifest::ManifestBody;
use crate::engine::manifest::store::ManifestStore;
use crate::types::{Archiving, GroupId, Mark, Marks, NodeId, Op, u64_of};

/// Chunks that the manifest which is written next may have more than the one before; and the same in a hurry.
const CHUNKS_AHEAD_MAX: u64 = 2;
const HURRIED_CHUNKS_AHEAD_MAX: u64 = 16;
/// In a hurry another chunk is sealed while those on their way are shorter than so many of the longest flushes.
const HURRIED_FLUSHES: u64 = 4;

/// The archive is in a hurry while the journal has long segments: its chunks go to the disk several at once then, which makes them
/// durable together, and a manifest names many.
fn is_hurried(config: &EngineConfig, manifest: &ManifestBody) -> bool {
    manifest.segments.iter().any(|meta| meta.bytes > config.segment_bytes)
}

/// Chunks that the version behind `manifest` may have more.
fn chunks_ahead_max(config: &EngineConfig, manifest: &ManifestBody) -> u64 {
    if is_hurried(config, manifest) { HURRIED_CHUNKS_AHEAD_MAX } else { CHUNKS_AHEAD_MAX }
}

/// What is durable of the archive of `group`, whether or not a manifest in force names all of it; changes newest first.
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
        let groups = &self.manifest.body().identity.groups;
        groups.iter().find(|init| init.group == group)?.archive
    }

    pub(super) fn archive_meta(&self, group: GroupId) -> Option<&ArchiveMeta> {
        durable_archive([&self.pending, &self.installing], &self.manifest, group)
    }

    /// The op up to which the archive in force of `group` reaches: a start finds so much.
    pub(in crate::engine) fn archived(&self, group: GroupId) -> Op {
        reaches(meta_of(&self.manifest.body().archives, group))
    }

    pub(in crate::engine) fn released(&self, group: GroupId) -> Op {
        let saved = self.saved(group);
        if self.archiving(group).is_some() { saved.min(self.archived(group)) } else { saved }
    }

    /// The archive of `group` with the chunks that are on their way: the next one that is sealed follows it.
    fn coming_meta(&self, group: GroupId) -> Option<&ArchiveMeta> {
        self.archive.coming(group).or_else(|| self.archive_meta(group))
    }

    /// The op behind which the next chunk of `group` begins.
    pub(in crate::engine) fn sealing(&self, group: GroupId) -> Op {
        reaches(self.coming_meta(group))
    }

    /// The op up to which chunks of `group` are durable.
    pub(in crate::engine) fn sealed(&self, group: GroupId) -> Op {
        reaches(self.archive_meta(group))
    }

    /// The number of the chunk that the archive of `group` wants next.
    pub(in crate::engine) fn next_chunk(&self, group: GroupId) -> u64 {
        self.archive_meta(group).map_or(1, |meta| meta.newest.number + 1)
    }

    /// The number of the oldest chunk of `group` that is kept.
    pub(in crate::engine) fn first_chunk(&self, group: GroupId) -> Option<u64> {
        self.archive_meta(group).map(|meta| meta.first)
    }

    /// The next chunk behind `last` that rotted.
    pub(in crate::engine) fn rotten_chunk_behind(&self, last: (GroupId, u64)) -> Option<(GroupId, u64)> {
        self.archive.rotten_behind(last)
    }

    pub(in crate::engine) fn is_chunk_rotten(&self, chunk: (GroupId, u64)) -> bool {
        self.archive.is_rotten(chunk)
    }

    /// A chunk of `group` rotted, and peers keep it no more: it goes, with all before it, unless the application refers to that.
    pub(in crate::engine) fn let_go_of_rotten_chunk(
        &mut self,
        (group, number): (GroupId, u64),
        marks: &mut dyn Marks,
    ) {
        // What is being written says already with which chunk the archive begins.
        let Some(meta) = self.archive_meta(group).copied().filter(|_| !self.archive.is_writing()) else {
            return;
        };
        let first = self.archive.first_behind_rotten(&meta, number);
        if (meta.first + 1..=meta.newest.number).contains(&first) {
            marks.hit(Mark::RottenChunkLetGo);
            self.begin_archive_at(first, meta);
        }
    }

    /// Has the next manifest drop the chunks below `first`, and returns the remaining archive.
    pub(super) fn begin_archive_at(&mut self, first: u64, meta: ArchiveMeta) -> ArchiveMeta {
        let meta = ArchiveMeta { first, ..meta };
        self.pending.shortened.insert(meta.group);
        self.pending.archives.insert(meta.group, meta);
        meta
    }

    pub(in crate::engine) fn can_write_chunk(&self) -> bool {
        !self.archive.is_writing() && self.can_seal_chunk()
    }

    fn can_seal_chunk(&self) -> bool {
        let (chunks, bytes) = self.archive.on_their_way();
        let (config, manifest) = (&self.config, self.manifest.body());
        // Where space is scarce, later chunks could take what an earlier one needs. And one that was given up is to be over
        // before it is sealed again.
        let may_overlap = || {
            let has_room = bytes < HURRIED_FLUSHES * u64::from(config.flush_bytes_max);
            has_room && is_hurried(config, manifest) && !self.space.is_scarce()
        };
        (chunks == 0 || may_overlap())
            && self.pending.chunks + u64_of(chunks) < chunks_ahead_max(config, manifest)
            && self.space.may_allocate()
    }

    /// Whether a chunk of `group` can be sealed now; what is lacking for it is read.
    pub(in crate::engine) fn archive_ready(
        &mut self,
        group: GroupId,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> bool {
        let (meta, archiving) = (self.archive_meta(group).copied(), self.archiving(group));
        let coming = self.coming_meta(group).copied();
        let is_ready = self.can_seal_chunk() && self.archive.knows_names(group, coming.as_ref(), ids, out);
        // For each chunk that is sealed once: what cannot be read would be read again and again.
        if let Some(Archiving { chunks_max, .. }) = archiving.filter(|_| is_ready) {
            self.archive.look_for_ends(meta.as_ref(), chunks_max, ids, out);
        }
        is_ready
    }

    /// From here on the application refers to the log of `group`; `None` when it refers to none.
    pub(in crate::engine) fn need_log(&mut self, group: GroupId, from: Option<Op>) {
        self.archive.lengths.need(group, from);
    }

    /// What the archive of `group` has beyond its length, for the application refers to it.
    pub(in crate::engine) fn overlong(&self, group: GroupId) -> Option<Overlong> {
        let Archiving { chunks_max, .. } = self.archiving(group)?;
        self.archive.lengths.overlong(self.archive_meta(group)?, chunks_max)
    }

    /// Seals the next chunk of `group`; [`Running::archive_ready`] has said yes.
    pub(in crate::engine) fn seal_chunk(
        &mut self,
        group: GroupId,
        entries: &[Sealed],
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        let Some(Archiving { chunks_max, .. }) = self.archiving(group) else { return };
        let before = self.coming_meta(group).copied();
        self.archive.seal((group, before.as_ref(), chunks_max), entries, id, out);
    }

    /// Takes all bytes of a chunk that came from a peer; whether it was of use.
    pub(in crate::engine) fn take_chunk_file(
        &mut self,
        group: GroupId,
        file: &Bytes,
        skips: bool,
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> bool {
        let Some(Archiving { chunks_max, .. }) = self.archiving(group) else { return false };
        if !self.can_write_chunk() {
            return false;
        }
        let before = self.archive_meta(group).copied();
        self.archive.take((group, before.as_ref(), chunks_max), file, skips, id, out)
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

    /// Looks an entry up that the archive reaches; whether that is begun.
    pub(in crate::engine) fn look_up(
        &mut self,
        token: u64,
        group: GroupId,
        sought: LogLookup,
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> bool {
        let Some(meta) = self.archive_meta(group).copied() else { return false };
        self.archive.look_up(token, &meta, sought, id, out)
    }

    /// Whether the archive of `group` reaches the entry that `at` asks for.
    pub(in crate::engine) fn archive_reaches(&self, group: GroupId, at: At) -> bool {
        self.archive_meta(group).is_some_and(|meta| at.is_within(&meta.newest))
    }

    /// Sees to the chunks whose writes are over.
    pub(super) fn take_written_chunks(&mut self, marks: &mut dyn Marks) {
        while let Some(meta) = self.archive.next_sealed(marks) {
            self.chunk_sealed(meta);
        }
    }

    /// A chunk more is durable: the next manifest names it, and not those that it takes the place of.
    fn chunk_sealed(&mut self, mut meta: ArchiveMeta) {
        let before = self.first_chunk(meta.group).unwrap_or(meta.first);
        if before < meta.first {
            self.pending.shortened.insert(meta.group);
        }
        // Chunks may have been dropped while this one was being written.
        meta.first = meta.first.max(before);
        self.pending.archives.insert(meta.group, meta);
        self.pending.chunks += 1;
    }

    /// A manifest with these changes is in force.
    pub(super) fn archives_installed(&mut self, changes: &Changes, marks: &mut dyn Marks) {
        changes.archives.values().for_each(|meta| self.archive.installed(meta));
        let shortened = changes.archives.values().filter(|meta| changes.shortened.contains(&meta.group));
        for file in shortened.filter_map(ArchiveMeta::last_dropped) {
            marks.hit(Mark::ChunkDropped);
            self.space.let_go(file);
        }
    }
}

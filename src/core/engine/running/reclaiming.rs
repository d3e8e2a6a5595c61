//! Reclaims the disk space of unreferenced archive chunks, spare files and outdated snapshots.
//!
//! See docs/internals/storage.md.

use alloc::vec::Vec;

use super::Running;
use super::changes::Changes;
use crate::collections::sorted::SortedMap;
use crate::engine::archive::{ArchiveMeta, Overlong};
use crate::engine::disk::{DiskOpId, DiskOut, FileId};
use crate::engine::snapshot::file::SnapshotMeta;
use crate::types::{GroupId, Monotonic, Op};

/// Unreferenced chunks that an archive may keep during the grace period.
const SPARE_CHUNKS: u64 = 8;
/// The same limit after an allocation has run out of space.
const SCARCE_SPARE_CHUNKS: u64 = 2;
/// A snapshot is outdated once its archive has dropped this share of the snapshot's length.
const OUTDATED_SHARE: u64 = 4;
/// Snapshot slots in use beyond one per group: one being saved, one being received, and one
/// retained for a peer.
const SNAPSHOT_SLOTS_MORE: usize = 3;

/// Bookkeeping of the space that is still to be reclaimed.
#[derive(Clone, Debug, Default)]
pub(super) struct Reclaiming {
    /// Bytes that each archive has dropped since its group's last snapshot.
    dropped_bytes: SortedMap<GroupId, u64>,
    /// The chunk that was removed last, while the disk may hold removed chunks for reuse.
    removed: Option<FileId>,
    /// True once the orphaned files of earlier boots were truncated.
    has_swept: bool,
}

impl Reclaiming {
    /// Forgets a dropped group. Repeating its last removal could hit the chunks of a new replica.
    pub(super) fn forget(&mut self, group: GroupId) {
        self.dropped_bytes.remove(&group);
        self.removed.take_if(|file| matches!(file, FileId::Archive { group: of, .. } if *of == group));
    }

    /// Records that a manifest with these changes is current.
    pub(super) fn installed(&mut self, changes: &Changes) {
        if let Some(meta) = changes.snapshot {
            self.dropped_bytes.remove(&meta.group);
        }
        let shortened = changes.shortened.iter().filter_map(|group| changes.archives.get(group));
        self.removed = shortened.filter_map(ArchiveMeta::last_dropped).next_back().or(self.removed);
    }
}

impl Running {
    /// Drops the chunks of `group` that end below `needed`. While a reader holds the archive, only
    /// a full disk does so.
    pub(in crate::engine) fn release_archive(
        &mut self,
        now: Monotonic,
        (group, needed): (GroupId, Op),
        is_held: bool,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        let (Some(meta), Some(archiving)) = (self.archive_meta(group).copied(), self.archiving(group)) else {
            return;
        };
        let spare = match (self.space.is_full(), self.space.is_scarce()) {
            (true, _) => 0,
            (false, true) => SCARCE_SPARE_CHUNKS,
            (false, false) => SPARE_CHUNKS,
        };
        let first = self.archive.first_to_keep(now, &meta, needed, spare);
        // A repaired chunk that reached the disk after its removal would stay there.
        let waits = self.archive.is_repairing(group) || (is_held && !self.space.is_full());
        let meta = if first > meta.first && !waits {
            let dropped = (first - meta.first) * u64::from(archiving.chunk_bytes);
            *self.reclaiming.dropped_bytes.entry(group).or_default() += dropped;
            self.begin_archive_at(first, meta)
        } else {
            meta
        };
        self.archive.look_for_boundary(&meta, needed, ids, out);
    }

    /// Lists the archive's prefixes that are retained only because of references, shortest first.
    pub(in crate::engine) fn archive_cuts(&self, group: GroupId, needed: Op) -> Vec<Overlong> {
        self.archive_meta(group).map(|meta| self.archive.cuts(meta, needed)).unwrap_or_default()
    }

    /// Lists the groups whose snapshot is large and describes much data that has since been
    /// dropped. The dropped bytes amortise the new snapshot, so a state that stays large is rarely
    /// rewritten.
    pub(in crate::engine) fn outdated_snapshots(&self) -> impl Iterator<Item = GroupId> {
        let is_outdated = |meta: &&SnapshotMeta| {
            let dropped = self.reclaiming.dropped_bytes.get(&meta.group).copied().unwrap_or_default();
            let is_long = meta.name.bytes > u64::from(self.config.snapshot_chunk_bytes);
            self.calm.is_on() && is_long && dropped >= meta.name.bytes / OUTDATED_SHARE
        };
        self.manifest.body().snapshots.iter().filter(is_outdated).map(|meta| meta.group)
    }

    /// Truncates the files that only speed up a busy node.
    pub(super) fn release_spare_files(&mut self) {
        if !self.calm.is_on() && !self.space.is_full() {
            return;
        }
        // The second removal of a chunk has to follow the first: see `DiskOp::Allocate`.
        if self.space.is_idle()
            && let Some(file) = self.reclaiming.removed.take()
        {
            self.space.release(file);
        }
        if self.journal.wants_spare() {
            return;
        }
        for meta in self.recycled.drain(..) {
            self.space.release(FileId::Segment(meta.slot));
        }
        // While a manifest or a snapshot is being written, some files in use are not listed yet.
        if self.calm.is_on() && !self.reclaiming.has_swept && !self.manifest.is_writing() && !self.is_saving()
        {
            self.reclaiming.has_swept = true;
            self.release_orphan_segments();
            self.release_orphan_snapshots();
        }
    }

    fn release_orphan_snapshots(&mut self) {
        let body = self.manifest.body();
        let is_named = |slot| body.snapshots.iter().chain(&body.incoming).any(|meta| meta.slot == slot);
        for slot in (0..).take(body.groups_max() + SNAPSHOT_SLOTS_MORE) {
            if !is_named(slot) && !self.snapshots.uses(slot) {
                self.space.release(FileId::Snapshot(slot));
            }
        }
    }
}

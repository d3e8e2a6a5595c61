//! The changes that accumulate for the next version of the manifest.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::engine::archive::ArchiveMeta;
use crate::engine::boots::Amnesia;
use crate::engine::holdings::Holdings;
use crate::engine::journal::writer::Journal;
use crate::engine::manifest::{ManifestBody, SegmentMeta};
use crate::engine::snapshot::file::SnapshotMeta;
use crate::types::GroupId;

/// Differences between two manifests.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    pub spare: Option<SegmentMeta>,
    pub snapshot: Option<SnapshotMeta>,
    /// The snapshot that `snapshot` replaces.
    pub replaced: Option<SnapshotMeta>,
    /// The new incoming snapshot. `Some(None)` clears it.
    pub incoming: Option<Option<SnapshotMeta>>,
    /// The archives that have changed.
    pub archives: BTreeMap<GroupId, ArchiveMeta>,
    /// Number of chunks added.
    pub chunks: u64,
    /// The groups whose archive dropped its oldest chunks.
    pub shortened: BTreeSet<GroupId>,
    /// The oldest segments, which are being freed.
    pub freed: Vec<SegmentMeta>,
    /// True if a manifest copy is corrupt. Any new version rewrites all copies.
    pub rewrites: bool,
    /// True if this boot is to be marked as announced.
    pub announces: bool,
    /// A disk rollback that a peer detected.
    pub amnesia: Option<Amnesia>,
    /// True if a peer's disk record has changed.
    pub witnessed: bool,
    /// The reserve's new size: after its allocation, or 0 before its release.
    pub reserve: Option<u64>,
    /// True if the directory is to take format 17.
    pub maps_chunks: bool,
    /// The new set of groups.
    pub holdings: Option<Holdings>,
    /// The snapshots of the groups that it drops.
    pub dropped: Vec<SnapshotMeta>,
}

impl Changes {
    pub(super) fn is_empty(&self) -> bool {
        self.spare.is_none()
            && self.snapshot.is_none()
            && self.incoming.is_none()
            && self.archives.is_empty()
            && self.freed.is_empty()
            && !self.rewrites
            && !self.maps_chunks
            && !self.announces
            && self.amnesia.is_none()
            && !self.witnessed
            && self.reserve.is_none()
            && self.holdings.is_none()
    }

    /// Returns the snapshots that these changes add to the manifest.
    pub(super) fn snapshots(&self) -> impl Iterator<Item = &SnapshotMeta> {
        self.snapshot.iter().chain(self.incoming.iter().flatten())
    }

    pub(super) fn apply(&self, body: &mut ManifestBody, journal: &Journal) {
        if let Some(meta) = self.spare {
            assert!(meta.generation == body.next_generation, "a new segment takes the next generation");
            assert!(!body.has_segment(meta.slot), "a new segment has a file of its own");
            body.segments.push(meta);
            body.next_generation = meta.generation + 1;
        }
        if let Some(meta) = self.snapshot {
            body.snapshots.retain(|other| other.group != meta.group);
            body.snapshots.push(meta);
        }
        body.archives.retain(|meta| !self.archives.contains_key(&meta.group));
        body.archives.extend(self.archives.values());
        if let Some(holdings) = &self.holdings {
            body.snapshots.retain(|meta| holdings.get(meta.group).is_some());
            body.archives.retain(|meta| holdings.get(meta.group).is_some());
            body.holdings = holdings.clone();
        }
        if self.amnesia.is_some() {
            body.amnesia = self.amnesia.clone();
        }
        if self.announces {
            body.boots.announce();
        }
        if self.maps_chunks || body.segment_slots.is_some() {
            body.segment_slots = Some(body.segment_slots_end());
        }
        body.incoming = self.incoming.unwrap_or(body.incoming);
        body.reserve = self.reserve.unwrap_or(body.reserve);
        if !self.freed.is_empty() {
            let count = self.freed.len();
            body.start_journal_at(journal.start_after(count), journal.first_flush_after(count));
        }
    }
}

//! The engine after recovery. Routes disk completions to the journal, snapshots, archives and
//! scrub, and batches their changes into manifest updates.

mod archiving;
mod assigning;
mod changes;
mod chunk_files;
mod receiving;
mod reclaiming;
mod rewriting;
mod segments;
mod trimming;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

use archiving::durable_archive;
use changes::Changes;
use reclaiming::Reclaiming;
use segments::PendingSpare;
use trimming::Trimming;

use self::rewriting::Rewrites;
use crate::engine::archive::{ArchiveMeta, ArchiveStore};
use crate::engine::boots::{Amnesia, Witnessed};
use crate::engine::chunk_files::ChunkFiles;
use crate::engine::disk::{DiskDone, DiskOpId, DiskOut, DiskOutcome, FileId, Removal};
use crate::engine::holdings::Holdings;
use crate::engine::journal::idle::{CALM_AFTER, Calm};
use crate::engine::journal::log_writer::LogWriter;
use crate::engine::journal::writer::Journal;
use crate::engine::manifest::store::{ManifestEvent, ManifestStore};
use crate::engine::manifest::{JournalPlace, SegmentMeta};
use crate::engine::scrub::{Corruption, Live, Scrub};
use crate::engine::snapshot::body::SnapshotBody;
use crate::engine::snapshot::file::{SnapshotMeta, SnapshotName};
use crate::engine::snapshot::store::{ChunkRequest, SnapshotEvent, SnapshotStore};
use crate::engine::space::{Space, SpaceEvent};
use crate::engine::{EngineConfig, EngineError, EngineEvent};
use crate::types::{GroupId, Mark, Marks, Monotonic, Nanos, NodeId, Op, Ordinal};

/// Interval at which the peers' advancing flush numbers are written to the manifest.
const WITNESSED_WRITTEN_EVERY: Nanos = Nanos::from_secs(60);

#[derive(Clone, Debug)]
pub(in crate::engine) struct Running {
    pub config: EngineConfig,
    pub manifest: ManifestStore,
    pub journal: Journal,
    pub writer: LogWriter,
    /// The spare segment being allocated or recycled.
    spare: Option<PendingSpare>,
    /// Segment files freed since boot. They are fully allocated and in no manifest.
    recycled: Vec<SegmentMeta>,
    /// The changes for the next manifest. `installing` holds those of the one being written.
    pending: Changes,
    installing: Changes,
    /// An assignment that waits for the I/O of the groups that it drops.
    assigned: Option<Holdings>,
    /// The latest disk state that each peer has reported.
    witnessed: BTreeMap<NodeId, Witnessed>,
    /// The time at which that state was last written.
    witnessed_written_at: Monotonic,
    /// The op up to which each group no longer needs the journal.
    floors: BTreeMap<GroupId, Op>,
    /// The start of the segment whose live entries were staged again, and the last ordinal of
    /// those copies.
    copied: Option<(JournalPlace, Ordinal)>,
    pub trimming: Trimming,
    /// The frontier in the newest manifest, which may still be being written.
    recorded_frontier: Option<JournalPlace>,
    snapshots: SnapshotStore,
    archive: ArchiveStore,
    pub files: ChunkFiles,
    rewrites: Rewrites,
    scrub: Scrub,
    space: Space,
    /// See [`crate::engine::Engine::reserve_for_runs`].
    pub snapshot_bytes_with_runs: Option<u64>,
    calm: Calm,
    reclaiming: Reclaiming,
    /// True if, on a full disk, the spare segment has its turn to allocate before a snapshot.
    spare_comes_first: bool,
    /// True once the orphaned segment files of earlier boots were released.
    orphans_released: bool,
}

impl Running {
    pub(in crate::engine) fn new(
        config: EngineConfig,
        manifest: ManifestStore,
        journal: Journal,
        writer: LogWriter,
        recycled: Vec<SegmentMeta>,
        snapshots: SnapshotStore,
    ) -> Self {
        let mut space = Space::default();
        if manifest.body().reserve == 0 {
            // The previous process may have died before truncating a reserve that the manifest had
            // dropped.
            space.release(FileId::Reserve);
        }
        // It may also have died before removing any number of dropped chunks.
        manifest
            .body()
            .archives
            .iter()
            .filter_map(ArchiveMeta::last_dropped)
            .for_each(|file| space.release(file));
        manifest.body().holdings.removing.iter().for_each(|group| space.remove(Removal::Archive(*group)));
        Self {
            witnessed: manifest.body().all_witnessed(),
            witnessed_written_at: Monotonic::default(),
            scrub: Scrub::new(config.scrub_every, config.scrub_bytes_per_second),
            snapshots,
            archive: ArchiveStore::default(),
            files: ChunkFiles::new(
                &manifest.body().archives,
                manifest.body().segment_slots.unwrap_or_default(),
                config.index_cache_bytes(),
            ),
            rewrites: Rewrites::default(),
            space,
            snapshot_bytes_with_runs: None,
            calm: Calm::default(),
            reclaiming: Reclaiming::default(),
            spare_comes_first: true,
            orphans_released: false,
            config,
            manifest,
            journal,
            writer,
            spare: None,
            recycled,
            pending: Changes::default(),
            installing: Changes::default(),
            assigned: None,
            floors: BTreeMap::new(),
            copied: None,
            trimming: Trimming::default(),
            recorded_frontier: None,
        }
    }

    pub(in crate::engine) fn on_done(
        &mut self,
        now: Monotonic,
        done: &DiskDone,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<Option<EngineEvent>, EngineError> {
        let event = if self.journal.awaits(done.id) {
            // Fast path: most completions belong to flushes, and half of those change nothing yet.
            fail_stop(done)?;
            let Some(through) = self.journal.on_done(now, done.id, out.marks) else {
                return Ok(Some(EngineEvent::Written));
            };
            self.writer.mark_durable(through);
            Some(EngineEvent::Durable(through))
        } else {
            let from = out.ops.len();
            let event = self.translate_done(done).map(|done| self.take_done(&done, ids, out)).transpose()?;
            self.translate_chunk_ops(from, ids, out);
            event.flatten()
        };
        self.maintain(ids, out)?;
        Ok(event)
    }

    /// Advances an incoming snapshot, prepares a spare segment, frees old ones, and updates the
    /// manifest.
    pub(in crate::engine) fn maintain(
        &mut self,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<(), EngineError> {
        self.advance_incoming(ids, out);
        self.advance_assignment();
        self.reuse_returned_segments();
        self.make_spare(ids, out);
        self.free_segments();
        // Until a write ends, a boot could still find the older manifest, and its frontier.
        if self.recorded_frontier.is_none() && !self.manifest.is_writing() {
            self.journal.frontier.note_unrecorded();
        }
        self.write_manifest(ids, out)
    }

    /// Starts to save a snapshot of `group`, unless [`Running::can_save`] is false.
    pub(in crate::engine) fn save_snapshot(
        &mut self,
        group: GroupId,
        op: Op,
        body: SnapshotBody,
        mut ids: impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        if !self.can_save() {
            return;
        }
        let meta = SnapshotMeta { group, slot: self.free_snapshot_slot(), name: body.name(op) };
        self.space.keep(meta.file());
        self.snapshots.save(meta, body, ids(), out);
    }

    fn free_snapshot_slot(&self) -> u32 {
        let changing = || [&self.pending, &self.installing].into_iter().flat_map(Changes::snapshots);
        let is_used =
            |slot| self.snapshots.uses(slot) || changing().any(|meta: &SnapshotMeta| meta.slot == slot);
        self.manifest.body().free_snapshot_slot(is_used)
    }

    /// Returns true if [`Running::save_snapshot`] would start: the previous snapshot is current,
    /// and there may be space.
    pub(in crate::engine) fn can_save(&self) -> bool {
        !self.is_saving() && self.space.may_allocate()
    }

    fn is_saving(&self) -> bool {
        self.snapshots.is_saving() || self.pending.snapshot.is_some() || self.installing.snapshot.is_some()
    }

    /// Returns the current snapshot of `group`, unless it is known to be corrupt.
    pub(in crate::engine) fn snapshot(&self, group: GroupId) -> Option<SnapshotName> {
        let meta = self.manifest.body().snapshots.iter().find(|meta| meta.group == group)?;
        if self.is_snapshot_rotten(group) { None } else { Some(meta.name) }
    }

    /// Returns true if this snapshot is current, or retained for a peer that is fetching it.
    pub(in crate::engine) fn has_snapshot(&self, group: GroupId, name: &SnapshotName) -> bool {
        self.snapshot(group) == Some(*name) || self.snapshots.retains(group, name)
    }

    /// Reads a chunk of a snapshot for a peer.
    pub(in crate::engine) fn read_chunk(
        &mut self,
        now: Monotonic,
        request: ChunkRequest,
        mut ids: impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        self.snapshots.read_for(now, request, &self.manifest.body().snapshots, ids(), out);
    }

    /// Records that recovery found the disk full.
    pub(in crate::engine) fn lacks_space(&mut self, marks: &mut dyn Marks) {
        self.space.found_none(marks);
    }

    /// Returns true if the disk is full.
    pub(in crate::engine) fn is_full(&self) -> bool {
        self.space.is_full()
    }

    pub(in crate::engine) fn is_scarce(&self) -> bool {
        self.space.is_scarce()
    }

    /// Maintains the reserve. On a full disk, releases unneeded files and retries.
    pub(in crate::engine) fn keep_space(
        &mut self,
        now: Monotonic,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<(), EngineError> {
        if let Some(meta) = self.snapshots.release_retained(now, self.space.is_full()) {
            self.space.release(meta.file());
        }
        self.calm.observe(now, self.journal.written(), self.config.segment_bytes, CALM_AFTER);
        self.trim_journal(now, ids, out);
        self.continue_census(ids, out);
        if self.space.tries(now) {
            self.repeat_census(ids, out);
            self.rewrites.tick();
            self.try_for_space(ids, out);
        }
        self.resize_next(ids, out);
        self.maintain(ids, out)
    }

    fn try_for_space(&mut self, ids: &mut impl FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        self.spare_comes_first = !self.spare_comes_first;
        let held = self.manifest.body().reserve;
        let is_changing = self.pending.reserve.is_some() || self.installing.reserve.is_some();
        if self.space.is_full() && held > 0 && !is_changing {
            self.pending.reserve = Some(0);
            self.space.postpone_reserve();
        } else {
            self.release_spare_files();
        }
        self.try_for_reserve(ids, out);
    }

    /// Starts the next file resize. On a full disk the reserve goes first, once per retry: only its
    /// allocation ends that state, and a busy node always has a truncation or a snapshot to do.
    fn resize_next(&mut self, ids: &mut impl FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        if self.space.needs_reserve() {
            self.try_for_reserve(ids, out);
        }
        self.space.shrink(ids, out);
    }

    fn try_for_reserve(&mut self, ids: &mut impl FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        let held = self.manifest.body().reserve;
        let is_changing = self.pending.reserve.is_some() || self.installing.reserve.is_some();
        let wanted = self.reserve_wanted();
        let is_wrong = held < wanted || (held > wanted && self.calm.is_on());
        let is_wanted = is_wrong && !is_changing && !self.space.will_cut(FileId::Reserve);
        let may_be_made = !self.journal.wants_spare() && !self.is_saving() && self.space.may_resize();
        if is_wanted && may_be_made {
            self.space.make_reserve(wanted, ids, out);
        }
    }

    /// Returns the target size of the reserve: room for the journal, plus two copies of the largest snapshot.
    pub(in crate::engine) fn reserve_wanted(&self) -> u64 {
        let current = self.manifest.body().snapshots.iter().map(|meta| meta.name.file_bytes());
        let largest = current.chain(self.snapshot_bytes_with_runs).max();
        // A journal whose segments are all lent needs two new ones before it can reuse any. Moves of runs need as much.
        let has_loans = self.lends() && self.files.table.has_loans();
        let segments = if has_loans || self.snapshot_bytes_with_runs.is_some() { 3 } else { 1 };
        (segments * self.config.segment_bytes + 2 * largest.unwrap_or(0))
            .next_multiple_of(self.config.segment_bytes)
    }

    /// Advances the scrub.
    pub(in crate::engine) fn scrub(
        &mut self,
        now: Monotonic,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        let live = Live::of(&self.manifest, &self.journal);
        self.scrub.advance(now, live, ids, out);
    }

    /// Returns true if the current snapshot of `group` is corrupt.
    pub(in crate::engine) fn is_snapshot_rotten(&self, group: GroupId) -> bool {
        self.snapshots.corrupt().contains(&group)
    }

    /// Returns the op of the current snapshot of `group`.
    pub(in crate::engine) fn saved(&self, group: GroupId) -> Op {
        let meta = self.manifest.body().snapshots.iter().find(|meta| meta.group == group);
        meta.map_or(Op::GENESIS, |meta| meta.name.op)
    }

    pub(in crate::engine) fn snapshot_bytes(&self, group: GroupId) -> u64 {
        let meta = self.manifest.body().snapshots.iter().find(|meta| meta.group == group);
        meta.map_or(0, |meta| meta.name.bytes)
    }

    fn take_done(
        &mut self,
        done: &DiskDone,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<Option<EngineEvent>, EngineError> {
        match self.manifest.on_done(done, ids, out).map_err(EngineError::Storage)? {
            ManifestEvent::Step => return Ok(None),
            ManifestEvent::Installed => {
                let event = self.installed(out.marks);
                self.resize_next(ids, out);
                return Ok(event);
            }
            ManifestEvent::NotMine => {}
        }
        let live = Live::of(&self.manifest, &self.journal);
        if let Some(found) = self.scrub.on_done(done, live, ids, out) {
            return Ok(self.handle_corruption(found));
        }
        match self.space.on_done(done, out.marks) {
            SpaceEvent::NotMine => {}
            SpaceEvent::Step => {
                self.resize_next(ids, out);
                return Ok(None);
            }
            SpaceEvent::ReserveMade(bytes) => {
                self.pending.reserve = Some(bytes);
                return Ok(None);
            }
        }
        let current = &self.manifest.body().snapshots;
        if let Some(event) = self.snapshots.on_read(done, current, ids, out) {
            return Ok(event);
        }
        let archives = |group| durable_archive([&self.pending, &self.installing], &self.manifest, group);
        if let Some(event) = self.archive.on_read(done, archives, ids, out) {
            return Ok(event);
        }
        if done.outcome == DiskOutcome::Full && self.finds_no_space(done.id, out.marks) {
            return Ok(None);
        }
        fail_stop(done)?;
        if self.spare_made(done.id) || self.journal.frontier.on_done(done.id) {
            return Ok(None);
        }
        match self.snapshots.on_done(done, ids, out) {
            SnapshotEvent::Saved(meta) => {
                self.saved_own(meta);
                return Ok(None);
            }
            SnapshotEvent::Step => return Ok(None),
            SnapshotEvent::NotMine => {}
        }
        self.archive.on_done(done.id, out.marks);
        self.take_written_chunks(out.marks);
        Ok(None)
    }

    /// Handles an out-of-space error. Returns true if it was for creating a file, which leaves
    /// nothing to undo.
    fn finds_no_space(&mut self, id: DiskOpId, marks: &mut dyn Marks) -> bool {
        if self.snapshots.finds_no_space(id) || self.archive.finds_no_space(id) {
            self.space.found_none(marks);
            self.take_written_chunks(marks);
            return true;
        }
        self.spare_finds_no_space(id, marks)
    }

    /// Handles a local snapshot that became durable. A newer one from a peer may have become
    /// current meanwhile.
    fn saved_own(&mut self, meta: SnapshotMeta) {
        assert!(self.pending.snapshot.is_none(), "one snapshot at a time waits for the manifest");
        if meta.name.op > self.saved(meta.group) || self.is_snapshot_rotten(meta.group) {
            self.pending.snapshot = Some(meta);
        } else {
            self.space.release(meta.file());
        }
    }

    /// Handles the scrub's findings. Returns an event if journal records must be rewritten.
    fn handle_corruption(&mut self, found: Vec<Corruption>) -> Option<EngineEvent> {
        let mut records = Vec::new();
        let mut nameless = Vec::new();
        for corrupt in found {
            match corrupt {
                Corruption::Manifest => self.pending.rewrites = true,
                Corruption::Snapshot(group) => {
                    self.snapshots.mark_corrupt(group);
                }
                Corruption::Chunk(group, name) => self.archive.mark_corrupt(group, name),
                Corruption::Flush { generation, from, lost } => {
                    self.journal.mark_corrupt(generation, |flush| flush.from == from);
                    records.extend(lost);
                }
                Corruption::Unidentified { generation, from, ordinals } => {
                    self.journal.mark_corrupt(generation, |flush| flush.from == from);
                    nameless.push(ordinals);
                }
            }
        }
        let is_anything = !records.is_empty() || !nameless.is_empty();
        is_anything.then_some(EngineEvent::Rotten { records, nameless })
    }

    /// Acts on the changes of a manifest that has just become current.
    fn installed(&mut self, marks: &mut dyn Marks) -> Option<EngineEvent> {
        let changes = core::mem::take(&mut self.installing);
        let received = changes.snapshot.and_then(|meta| {
            marks.hit(Mark::SnapshotInForce);
            self.snapshots.renewed(meta.group);
            let received = self.snapshots.take_received(&meta)?;
            Some(EngineEvent::Received { group: meta.group, body: received })
        });
        if !changes.freed.is_empty() {
            marks.hit(Mark::SegmentsFreed);
        }
        let oldest = self.journal.sealed().iter().take(changes.freed.len()).map(|segment| &segment.meta);
        assert!(oldest.eq(&changes.freed), "segments are freed oldest first");
        self.journal.forget_sealed(changes.freed.len());
        let first_flush = self.manifest.body().first_flush;
        assert!(
            self.journal.first_flush_after(0) == first_flush,
            "the journal starts where the manifest says"
        );
        let unused = self.manifest.body().unused(&changes.freed);
        self.recycled.extend(unused.into_iter().filter(|meta| !self.files.table.is_lent(meta.slot)));
        if let Some(gone) = changes.replaced.and_then(|meta| self.snapshots.replaced(meta)) {
            let is_listed = self.manifest.body().snapshots.iter().any(|meta| meta.slot == gone.slot);
            assert!(!is_listed, "a current snapshot's file is never released");
            self.space.release(gone.file());
        }
        self.archives_installed(&changes, marks);
        self.reclaiming.installed(&changes);
        self.holdings_installed(&changes);
        match changes.reserve {
            Some(0) => self.space.release(FileId::Reserve),
            Some(_) => self.space.found(marks),
            None => {}
        }
        if let Some(meta) = changes.spare {
            self.journal.add_spare(meta);
        }
        received
    }

    /// Marks this boot as announced in the next manifest.
    pub(in crate::engine) fn announce(
        &mut self,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<(), EngineError> {
        self.pending.announces = !self.installing.announces && !self.manifest.body().boots.is_announced();
        self.write_manifest(ids, out)
    }

    /// Records in the manifest that a peer has detected a rollback of this disk.
    pub(in crate::engine) fn disown(
        &mut self,
        amnesia: Amnesia,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<(), EngineError> {
        self.pending.amnesia = Some(amnesia);
        self.write_manifest(ids, out)
    }

    /// Records a peer's disk state. A new boot is written at once. A new flush number is written
    /// periodically, or with the next manifest update.
    pub(in crate::engine) fn witness(
        &mut self,
        now: Monotonic,
        peer: NodeId,
        witnessed: Witnessed,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<(), EngineError> {
        self.witnessed.insert(peer, witnessed);
        let noted = self.manifest.body().witnessed(peer);
        let is_late = now.since(self.witnessed_written_at) >= WITNESSED_WRITTEN_EVERY;
        let is_news = noted.boot != witnessed.boot || (is_late && noted.flush != witnessed.flush);
        // A report that arrives while an earlier one is being written can wait, because the peer
        // repeats it.
        if is_news && !self.installing.witnessed {
            self.witnessed_written_at = now;
            self.pending.witnessed = true;
        }
        self.write_manifest(ids, out)
    }

    /// Drops the records of peers that fail `is_kept` from the next manifest.
    pub(in crate::engine) fn keep_witnessed(&mut self, is_kept: impl Fn(NodeId) -> bool) {
        self.witnessed.retain(|peer, _| is_kept(*peer));
    }

    fn write_manifest(
        &mut self,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<(), EngineError> {
        let frontier = self.journal.frontier.wanted();
        if self.pending.is_empty() && frontier == self.recorded_frontier {
            return Ok(());
        }
        if self.manifest.is_writing() {
            out.marks.hit(Mark::ManifestBusy);
            return Ok(());
        }
        assert!(self.installing.is_empty(), "a manifest's changes take effect before the next is written");
        let mut changes = core::mem::take(&mut self.pending);
        let replaced_by = |new: SnapshotMeta| {
            self.manifest
                .body()
                .snapshots
                .iter()
                .find(|old| old.group == new.group && old.slot != new.slot)
                .copied()
        };
        changes.replaced = changes.snapshot.and_then(replaced_by);
        let mut body = self.manifest.body().clone();
        changes.apply(&mut body, &self.journal);
        body.move_frontier(self.recorded_frontier, frontier);
        self.recorded_frontier = frontier;
        body.witnessed = self.witnessed.iter().map(|(node, witnessed)| (*node, *witnessed)).collect();
        self.manifest.write(body, ids, out).map_err(EngineError::Storage)?;
        self.installing = changes;
        Ok(())
    }
}

/// Turns a failed write, barrier or allocation into a fatal error, because the durable state is
/// unknown afterwards.
fn fail_stop(done: &DiskDone) -> Result<(), EngineError> {
    let id = done.id.0;
    match done.outcome {
        DiskOutcome::Done | DiskOutcome::Read(_) => Ok(()),
        DiskOutcome::Missing => Err(EngineError::Disk(format!("operation {id}: the file is missing"))),
        DiskOutcome::Full => Err(EngineError::Disk(format!("operation {id}: no space is left"))),
        DiskOutcome::Failed => Err(EngineError::Disk(format!("operation {id} failed"))),
    }
}

//! Bounds the journal's length.
//!
//! The node frees segments that are no longer needed, and copies the few live records of the oldest
//! segment to the journal's end. A group that retains too much of the journal rejects new commands.
//!
//! * Segments are kept down to the members' floor. A peer's copy may yet become corrupt, and a slightly lagging
//!   replica can catch up entry by entry. A replica that holds the floor back for long takes a snapshot for the
//!   others.
//! * An absent member must not fill the others' disks. Beyond `sealed_segments_max`, or on a full disk, only the
//!   node's own snapshot counts. The absent member later receives a snapshot.
//! * The target length grows with the total size of the snapshots, up to a cap. Below that, snapshot writes do not
//!   exceed journal writes. In return, a boot replays more of the log.
//! * An idle node copies records only if the copies fit in one segment or shorten the journal. It would otherwise
//!   copy them without end.

use alloc::vec::Vec;
use core::num::NonZeroU64;

use super::pacer::UNPACED_BYTES;
use crate::consensus::Replica;
use crate::engine::DiskOut;
use crate::kernel::ChrApplication;
use crate::node::{Lifecycle, Node, NodeEffects};
use crate::types::{GroupId, Mark, Marks, Nanos, Op, Protocol, u64_of};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Frees the journal segments that are no longer needed. To unpin the oldest segment, it
    /// rewrites hard states and takes one snapshot at a time.
    pub(in crate::node) fn shorten_journal(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let is_too_long = self.engine.is_too_long();
        let snapshot_threshold = self.snapshot_threshold.map(NonZeroU64::get);
        let threshold =
            |replica: &Replica| snapshot_threshold.filter(|_| replica.protocol() == Protocol::Raft);
        let mut floors = Vec::with_capacity(running.groups.len());
        for group in &mut running.groups {
            let replica = &mut group.replica;
            // A primary that received a snapshot still applies those entries one by one.
            let released = self.engine.released(replica.group()).min(replica.applied());
            replica.set_released(released, &mut self.marks);
            let floor = if is_too_long { replica.released() } else { replica.floor() };
            let retained = threshold(replica).map(|entries| replica.released().get().saturating_sub(entries));
            let floor = floor.max(Op::new(retained.unwrap_or(0)));
            if floor > replica.floor() {
                self.marks.hit(Mark::LaggardsLeft);
            }
            // A replica that still copies older chunks cannot archive its log, which would grow until the copy ends. It
            // drops what its snapshot covers and its peers have archived, and copies that too.
            let copied_later = if group.keeps_too_much && group.chunk.is_lacking() {
                self.engine.saved(replica.group()).min(replica.applied()).min(replica.released_elsewhere())
            } else {
                Op::GENESIS
            };
            let floor = floor.max(copied_later);
            replica.forget_to(floor);
            floors.push((replica.group(), floor));
        }
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        if let Err(error) = self.engine.set_floors(floors.into_iter(), out) {
            return self.halt_on_engine_error(error, effects);
        }
        let now = self.now.monotonic;
        let follows: Vec<GroupId> = running
            .groups
            .iter_mut()
            .filter_map(|group| {
                // If the archive is what lags, a snapshot would not help.
                let lags = self.engine.saved(group.id()) <= group.replica.released();
                let follows = group.is_snapshot_overdue(now) || group.keeps_too_much;
                (follows && lags).then(|| group.id())
            })
            .collect();
        let over_threshold =
            running.groups.iter().filter(|group| group.halted().is_none()).filter_map(|group| {
                let unsaved = group.replica.applied().above(self.engine.saved(group.id()));
                (unsaved >= threshold(&group.replica)?).then(|| (unsaved, group.id()))
            });
        let over_threshold = over_threshold.max();
        if let Some(pins) = self.engine.pins() {
            for id in pins.promises {
                self.with_group(id, effects, |group, ctx| group.replica.rewrite_hard_state(ctx));
            }
            self.save_oldest_snapshot(pins.snapshots);
        }
        for id in follows {
            self.marks.hit(Mark::SnapshotFollows);
            self.save_snapshot(id);
        }
        if let Some((_, id)) = over_threshold {
            self.save_snapshot(id);
        }
        self.emit_disk_ops(effects);
    }

    /// Starts the next snapshot without waiting for a heartbeat, if a group refuses commands until the journal is shorter.
    /// Every group with entries in the oldest segment needs one first.
    pub(in crate::node) fn hurry_snapshots(&mut self) {
        let Lifecycle::Running(running) = &self.lifecycle else { return };
        let is_urgent = self.engine.is_too_long()
            && !self.engine.is_full()
            && running.writing.is_none()
            && self.engine.can_save_snapshot()
            && running.groups.iter().any(|group| group.keeps_too_much);
        if is_urgent && let Some(pins) = self.engine.pins() {
            self.save_oldest_snapshot(pins.snapshots);
        }
    }

    fn save_oldest_snapshot(&mut self, groups: impl IntoIterator<Item = GroupId>) {
        let here = groups.into_iter().filter(|group| self.group(*group).is_some());
        if let Some(id) = here.min_by_key(|group| self.engine.saved(*group)) {
            self.save_snapshot(id);
        }
    }

    /// Delays the next flush if the journal grows faster than snapshots and chunks release it. The rate is that
    /// at which the rest would last for [`BRAKING_TIME`], so it falls as the limit comes nearer.
    pub(in crate::node) fn brake_near_limit(&mut self, flushed_bytes: usize) {
        if flushed_bytes >= UNPACED_BYTES
            && self.is_releasing_journal()
            && let Some(headroom) = self.engine.journal_headroom()
        {
            let span = Nanos::from_nanos(
                BRAKING_TIME.as_nanos().saturating_mul(u64_of(flushed_bytes)) / headroom.max(1),
            );
            self.pacer.brake(self.now.monotonic, span.min(self.config.timeouts.heartbeat));
        }
    }

    /// Ends the delay once the snapshot or chunk is written. The next snapshot may start only at a heartbeat.
    pub(in crate::node) fn release_idle_brake(&mut self) {
        let now = self.now.monotonic;
        if self.pacer.is_braking(now) && !self.is_releasing_journal() {
            self.pacer.release_brake(now);
        }
    }

    /// Returns true if a snapshot or chunk is being written. Otherwise waiting would release nothing.
    fn is_releasing_journal(&self) -> bool {
        let Lifecycle::Running(running) = &self.lifecycle else { return false };
        running.writing.is_some() || !self.engine.can_save_snapshot() || !self.engine.can_write_chunk()
    }

    /// Runs the engine's disk space management and scrubbing.
    pub(in crate::node) fn maintain_disk(&mut self, effects: &mut NodeEffects) {
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        if let Err(error) = self.engine.keep_space(self.now.monotonic, out) {
            return self.halt_on_engine_error(error, effects);
        }
        self.engine.scrub(self.now.monotonic, out);
        self.emit_disk_ops(effects);
    }

    /// Copies the oldest segment's live entries to the journal's end, so that the segment can be
    /// freed.
    ///
    /// This is needed when snapshots do not shorten the journal, because a group commits nothing or
    /// its archive lags. A group with too many live bytes to copy is marked, and rejects new
    /// commands.
    pub(in crate::node) fn copy_forward(&mut self, effects: &mut NodeEffects) {
        let oldest = self.engine.oldest_entries();
        let is_too_long = oldest.is_some() && self.engine.is_too_long();
        let journal_bytes = self.engine.journal_bytes_max();
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        for group in &mut running.groups {
            // The quota must leave room to fill the archive's chunks.
            let chunk_bytes = group.replica.init().archive.map_or(0, |archive| archive.chunk_bytes);
            let quota = (journal_bytes / 2).max(4 * u64::from(chunk_bytes));
            group.keeps_too_much = is_too_long && group.replica.live_bytes() > quota;
        }
        let Some((oldest, through)) = oldest.filter(|_| self.engine.may_copy_forward()) else { return };
        for (id, to) in &oldest {
            let group = running.groups.iter().find(|group| group.id() == *id);
            // A corrupt entry stays in place while there is room, because its remains may be the
            // only copy. After that only its header is copied: one group that waits for its peers
            // must not pin the shared journal.
            if group.is_none_or(|group| !is_too_long && !group.replica.is_whole(*to, through)) {
                return;
            }
            // The archive has the evicted entries, so the next snapshot releases them.
            if group.is_some_and(|group| group.replica.has_evicted(*to, through)) {
                return;
            }
        }
        // Live entries must be at most half of the journal, or copying would gain nothing. If the
        // groups together retain more, each within its quota, the journal grows to twice their
        // size.
        let live: u64 = running.groups.iter().map(|group| group.replica.live_bytes()).sum();
        if live > journal_bytes.max(self.engine.sealed_bytes()) / 2 {
            return;
        }
        self.marks.hit(Mark::CopiedForward);
        for (id, to) in oldest {
            self.with_group(id, effects, |group, ctx| group.replica.copy_entries(ctx, to, through));
        }
        self.engine.note_copied_forward();
    }
}

const BRAKING_TIME: Nanos = Nanos::from_secs(2);

//! The engine's methods for reclaiming disk space. See docs/internals/storage.md.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::{DiskOut, Engine, EngineError, EnginePhase, Overlong, Running};
use crate::types::{GroupId, Monotonic, Nanos, Op, Ordinal};

impl Engine {
    /// Drops the chunks of a group that end below the first op that it needs, after a grace period.
    /// The manifest follows with the next [`Engine::keep_space`].
    pub(crate) fn release_archive(
        &mut self,
        now: Monotonic,
        needed: (GroupId, Op),
        is_held: bool,
        out: &mut DiskOut<'_>,
    ) {
        self.with_chunk_files(out, |running, mut ids, out| {
            running.release_archive(now, needed, is_held, &mut ids, out)
        });
    }

    /// Lists the archive's prefixes that are retained only because of references, shortest first.
    pub(crate) fn archive_cuts(&self, group: GroupId, needed: Op) -> Vec<Overlong> {
        self.running().map(|running| running.archive_cuts(group, needed)).unwrap_or_default()
    }

    /// Lists the groups whose next snapshot is likely to be much smaller than the current one.
    pub(crate) fn outdated_snapshots(&self) -> Vec<GroupId> {
        self.running().into_iter().flat_map(Running::outdated_snapshots).collect()
    }

    /// Like [`Engine::oldest_entries`], but for a journal that is within its limit and beyond its target.
    pub(crate) fn entries_to_compact(&self) -> Option<(BTreeMap<GroupId, Op>, Ordinal)> {
        self.running()?.entries_to_compact()
    }

    /// Returns the size of a group's current snapshot.
    pub(crate) fn snapshot_bytes(&self, group: GroupId) -> u64 {
        self.running().map_or(0, |running| running.snapshot_bytes(group))
    }

    /// Returns true if the journal has hardly grown for some seconds.
    pub(crate) fn is_calm(&self) -> bool {
        self.running().is_some_and(Running::is_calm)
    }

    /// Returns true if an allocation has run out of space since the boot.
    pub(crate) fn is_scarce(&self) -> bool {
        self.running().is_some_and(Running::is_scarce)
    }

    /// Returns the size of the reserve on a disk with space.
    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.running().map_or(0, Running::reserve_wanted)
    }

    /// Sets the size of the largest next snapshot among the groups with runs. Only a snapshot frees their chunks.
    pub(crate) fn reserve_for_runs(&mut self, snapshot_bytes: Option<u64>) {
        if let EnginePhase::Running(running) = &mut self.phase {
            running.snapshot_bytes_with_runs = snapshot_bytes;
        }
    }

    /// Has the journal trimmed whenever it has been nearly idle for this long. `None` turns that off.
    pub(crate) fn trim_after(&mut self, period: Option<Nanos>) {
        if let EnginePhase::Running(running) = &mut self.phase {
            running.trimming.after = period;
        }
    }

    /// Starts the manifest for which a flush may be waiting. Call it after [`Engine::flush`].
    pub(crate) fn lift_frontier(&mut self, out: &mut DiskOut<'_>) -> Result<(), EngineError> {
        let is_due = self.running().is_some_and(|running| running.journal.frontier.is_lifting());
        if is_due { self.maintain(out) } else { Ok(()) }
    }

    /// Returns the bytes that the journal can take without a new file.
    pub(crate) fn journal_room(&self) -> u64 {
        self.running().map_or(0, |running| running.journal.room())
    }

    /// Returns the bytes up to the journal's limit, if they are few and this node's own snapshots or chunks lag.
    pub(crate) fn journal_headroom(&self) -> Option<u64> {
        self.running()?.journal_headroom()
    }

    /// Returns true if copying `bytes` of entries to the journal's end gains space. All groups together need `live_bytes`.
    pub(crate) fn may_compact(&self, bytes: u64, live_bytes: u64) -> bool {
        self.running().is_some_and(|running| running.may_compact(bytes, live_bytes))
    }
}

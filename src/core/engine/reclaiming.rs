//! The engine's methods for reclaiming disk space. See docs/internals/storage.md.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::{DiskOut, Engine, EnginePhase, Overlong, Running, next_id};
use crate::types::{GroupId, Monotonic, Op, Ordinal};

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
        if let EnginePhase::Running(running) = &mut self.phase {
            running.release_archive(now, needed, is_held, &mut || next_id(&mut self.ids), out);
        }
    }

    /// Lists the archive's prefixes that are retained only because of references, shortest first.
    pub(crate) fn archive_cuts(&self, group: GroupId, needed: Op) -> Vec<Overlong> {
        self.running().map(|running| running.archive_cuts(group, needed)).unwrap_or_default()
    }

    /// Lists the groups whose next snapshot is likely to be much smaller than the current one.
    pub(crate) fn outdated_snapshots(&self) -> Vec<GroupId> {
        self.running().into_iter().flat_map(Running::outdated_snapshots).collect()
    }

    /// Like [`Engine::oldest_entries`], but for a journal that is within its limit and should still
    /// shrink, because space is scarce or the node is nearly idle.
    pub(crate) fn entries_to_compact(&self) -> Option<(BTreeMap<GroupId, Op>, Ordinal)> {
        self.running()?.entries_to_compact()
    }

    /// Returns true if copying `bytes` of entries to the journal's end gains space.
    pub(crate) fn may_compact(&self, bytes: u64) -> bool {
        self.running().is_some_and(|running| running.may_compact(bytes))
    }
}

//! Returns disk space that no group refers to. See docs/internals/storage.md.

use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::engine::{DiskOut, Engine, Overlong};
use crate::kernel::ChrApplication;
use crate::node::{Group, Lifecycle, Node, NodeEffects, Running};
use crate::types::{GroupId, Mark, Marks, NodeId};

/// The part of an archive that is kept only because the application refers to some of it.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct PinnedArchive {
    /// Prefixes that would be dropped if nothing referred to them, shortest first.
    pub cuts: Vec<Overlong>,
    /// The group refuses commands for lack of space.
    pub lacks_space: bool,
    /// The bytes that this node's journal can take without a new file.
    pub journal_room: u64,
    /// Some rows of the group's state may be on disk, so a scan of it is expensive.
    pub has_runs: bool,
    /// The bytes that runs have added to the log since this node started.
    pub run_bytes: u64,
    /// Space is lacking, and runs are leaving the oldest chunks. Until they have, other copies free nothing.
    pub awaits_runs: bool,
}

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Describes the archive of a group that this node leads, so that a driver can move the
    /// references that pin it. Returns `None` if the application keeps its history anyway.
    pub fn pinned_archive(&self, id: GroupId) -> Option<PinnedArchive> {
        let Lifecycle::Running(running) = &self.lifecycle else { return None };
        let group = self.group(id).filter(|group| group.replica.leads())?;
        let cuts = self.engine.archive_cuts(id, group.releases_payloads_below()?);
        let lacks_space = running.lacks_space(group, self.config.node, &self.engine);
        Some(PinnedArchive {
            cuts,
            lacks_space,
            awaits_runs: lacks_space && group.runs.hold().is_some() && group.runs.is_leaving_chunks,
            journal_room: self.engine.journal_room(),
            has_runs: group.runs.hold().is_some(),
            run_bytes: group.runs.written_bytes,
        })
    }

    /// Suspends or resumes the dropping of unreferenced chunks, for a long read such as a backup.
    /// Archives still keep to their configured length, and a full disk overrides the hold.
    pub fn hold_archives(&mut self, is_held: bool) {
        self.holds_archives = is_held;
    }

    /// Drops unreferenced chunks, replaces outdated snapshots, and compacts the journal.
    pub(in crate::node) fn reclaim_space(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        for group in &mut running.groups {
            group.remember_release();
            if let Some(needed) = group.releases_below() {
                let is_frozen = group.queries.freezes.oldest_referenced_op().is_some_and(|op| op < needed);
                self.engine.release_archive(
                    self.now.monotonic,
                    (group.id(), needed),
                    self.holds_archives || is_frozen,
                    out,
                );
            }
        }
        self.emit_disk_ops(effects);
        for id in self.engine.outdated_snapshots() {
            self.save_snapshot(id);
        }
        self.compact_journal(effects);
    }

    /// Copies the last needed entries of the oldest segment to the journal's end. They are
    /// typically a quiet group's, too few to fill a chunk, and they pin every later segment too.
    fn compact_journal(&mut self, effects: &mut NodeEffects) {
        let Some((oldest, through)) = self.engine.entries_to_compact() else { return };
        let mut bytes = 0;
        for (id, to) in &oldest {
            // A corrupt entry keeps its place: its remains may be the only copy.
            let Some(group) = self.group(*id).filter(|group| group.replica.is_whole(*to, through)) else {
                return;
            };
            if group.replica.has_evicted(*to, through) {
                return;
            }
            bytes += group.replica.live_bytes();
        }
        let Lifecycle::Running(running) = &self.lifecycle else { return };
        let live_bytes = running.groups.iter().map(|group| group.replica.live_bytes()).sum();
        if oldest.is_empty() || !self.engine.may_compact(bytes, live_bytes) {
            return;
        }
        self.marks.hit(Mark::CopiedForward);
        for (id, to) in oldest {
            self.with_group(id, effects, |group, ctx| group.replica.copy_entries(ctx, to, through));
        }
        self.engine.note_copied_forward();
    }
}

impl<A: ChrApplication> Running<A> {
    /// Returns true if this node's disk is full, or the voters with space are no quorum.
    pub(in crate::node) fn lacks_space(&self, group: &Group<A>, me: NodeId, engine: &Engine) -> bool {
        engine.is_full() || group.lacks_space(|voter| voter != me && self.heartbeats.is_full(voter))
    }
}

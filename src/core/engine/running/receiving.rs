//! Receives a snapshot from a peer, chunk by chunk, and installs it like a local one.

use alloc::vec::Vec;

use super::Running;
use crate::engine::SnapshotChunk;
use crate::engine::disk::{DiskOpId, DiskOut};
use crate::engine::snapshot::file::{SnapshotMeta, SnapshotName};
use crate::engine::snapshot::incoming::IncomingSnapshot;
use crate::types::GroupId;

impl Running {
    /// Returns the snapshot being received, with the indexes of up to `most` missing chunks.
    pub(in crate::engine) fn incoming(&self, most: usize) -> Option<(GroupId, SnapshotName, Vec<u32>)> {
        let incoming = self.snapshots.incoming().filter(|incoming| !incoming.is_abandoned())?;
        let SnapshotMeta { group, name, .. } = *incoming.meta();
        Some((group, name, incoming.wanted(most)))
    }

    pub(in crate::engine) fn incoming_prefix(&self) -> Option<(GroupId, SnapshotName, &[u8])> {
        let incoming = self.snapshots.incoming().filter(|of| !of.is_abandoned() && !of.is_over())?;
        Some((incoming.meta().group, incoming.meta().name, incoming.prefix()))
    }

    /// Accepts a chunk from a peer, starting a transfer if there is none. Returns true if the chunk
    /// was new.
    pub(in crate::engine) fn take_chunk(&mut self, chunk: SnapshotChunk) -> bool {
        let SnapshotChunk { group, name, index, bytes } = chunk;
        let begins = self.snapshots.incoming().is_none() && self.is_wanted(group, &name);
        if begins && name.is_valid() && self.space.may_allocate() {
            let meta = SnapshotMeta { group, slot: self.free_snapshot_slot(), name };
            self.space.keep(meta.file());
            self.snapshots.set_incoming(IncomingSnapshot::new(meta));
            self.pending.incoming = Some(Some(meta));
        }
        let named = |incoming: &&mut IncomingSnapshot| {
            let meta = incoming.meta();
            meta.group == group && meta.name == name && !incoming.is_abandoned()
        };
        self.snapshots.incoming_mut().filter(named).is_some_and(|incoming| incoming.take(index, bytes))
    }

    /// Returns true if a peer's snapshot is newer than the current one, or can replace a corrupt
    /// one at the same op.
    fn is_wanted(&self, group: GroupId, name: &SnapshotName) -> bool {
        let saved = self.saved(group);
        name.op > saved || (name.op == saved && self.is_snapshot_rotten(group))
    }

    /// Abandons the incoming transfer, unless its snapshot is already being installed.
    pub(in crate::engine) fn forsake_incoming(&mut self) {
        let being_installed = [self.pending.snapshot, self.installing.snapshot];
        if let Some(incoming) = self.snapshots.incoming_mut()
            && !being_installed.contains(&Some(*incoming.meta()))
        {
            incoming.abandon();
        }
    }

    /// Advances the incoming transfer.
    pub(super) fn advance_incoming(&mut self, ids: &mut impl FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        let is_busy = self.is_saving();
        let Some(incoming) = self.snapshots.incoming_mut() else { return };
        let meta @ SnapshotMeta { group, name, .. } = *incoming.meta();
        if self.manifest.body().incoming == Some(meta) {
            incoming.named(ids(), out);
        }
        incoming.advance(ids, out);
        if incoming.is_over() {
            self.snapshots.drop_incoming();
            self.pending.incoming = Some(None);
            self.space.release(meta.file());
        } else if incoming.content().is_some() && !is_busy {
            // A local snapshot may have become current meanwhile.
            if self.is_wanted(group, &name) {
                self.pending.snapshot = Some(meta);
                self.pending.incoming = Some(None);
            } else {
                self.forsake_incoming();
            }
        }
    }
}

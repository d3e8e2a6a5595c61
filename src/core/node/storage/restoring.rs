//! Restores a peer's snapshot while its chunks arrive, so that a large state does not block the node.
//!
//! Nothing reads the partial state. The group takes it only in the step in which the snapshot has
//! become current, and so after the hash of the whole has been verified.

use crate::engine::SnapshotName;
use crate::kernel::{ChrApplication, Executor, SnapshotError, SnapshotReader};
use crate::node::{Lifecycle, Node};
use crate::types::{EntryHeader, GroupId, GroupInit, Marks, usize_of};

/// The state of the snapshot that is being fetched, as far as it has been restored.
#[derive(Clone)]
pub(in crate::node) struct Restoring<A: ChrApplication> {
    snapshot: (GroupId, SnapshotName),
    reader: Result<SnapshotReader<A>, SnapshotError>,
}

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Restores a slice of the incoming snapshot, after a new chunk.
    pub(super) fn continue_restore(&mut self) {
        let Some((id, name, prefix)) = self.engine.incoming_prefix() else { return };
        let init = self.group(id).map(|group| group.replica.init().clone());
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let Some(init) = init.or_else(|| Some(running.waiting.get(&id)?.init.clone())) else { return };
        let reader = match running.restoring.take() {
            Some(Restoring { snapshot, reader }) if snapshot == (id, name) => reader,
            _ => Ok(SnapshotReader::new(self.application.clone(), init)),
        };
        let bytes = CHUNKS_PER_STEP * usize_of(u64::from(name.chunk_bytes));
        let reader = reader.and_then(|reader| reader.advance(prefix, bytes));
        running.restoring = Some(Restoring { snapshot: (id, name), reader });
    }

    /// Restores a group's current snapshot, from where its transfer has got to if there was one.
    pub(super) fn finish_restore(
        &mut self,
        init: GroupInit,
        body: &[u8],
    ) -> Result<(Executor<A>, EntryHeader), SnapshotError> {
        let current = self.engine.snapshot(init.group).map(|name| (init.group, name));
        let begun = match &mut self.lifecycle {
            Lifecycle::Running(running) => running.restoring.take_if(|of| Some(of.snapshot) == current),
            Lifecycle::NotStarted | Lifecycle::Recovering | Lifecycle::Halted(_) => None,
        };
        match begun {
            Some(Restoring { reader, .. }) => reader?.finish(body),
            None => Executor::restore(self.application.clone(), init, body),
        }
    }
}

/// More than one, so that the restore catches up after a late chunk or a restart.
const CHUNKS_PER_STEP: usize = 2;

//! Writes a locally taken snapshot to disk.

use crate::engine::disk::{DiskDone, DiskOp, DiskOpId, DiskOut};
use crate::engine::snapshot::body::SnapshotBody;
use crate::engine::snapshot::file::SnapshotMeta;
use crate::types::usize_of;

/// A snapshot being saved. A node saves one at a time, and writes one chunk at a time so as not to
/// delay the journal.
#[derive(Clone, Debug)]
pub(in crate::engine) struct SavingSnapshot {
    meta: SnapshotMeta,
    body: SnapshotBody,
    awaited: DiskOpId,
    step: Step,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Step {
    Making,
    /// The chunk with this index is being written.
    Writing(u32),
    Barrier,
}

impl SavingSnapshot {
    pub(in crate::engine) fn start(
        meta: SnapshotMeta,
        body: SnapshotBody,
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Self {
        out.push(DiskOp::Allocate { id, file: meta.file(), bytes: meta.name.file_bytes() });
        Self { meta, body, awaited: id, step: Step::Making }
    }

    pub(in crate::engine) fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    /// Returns true if this operation is the pending allocation of the file.
    pub(in crate::engine) fn is_allocating(&self, id: DiskOpId) -> bool {
        self.step == Step::Making && id == self.awaited
    }

    /// Handles a completion. Returns the metadata once the snapshot is durable.
    pub(in crate::engine) fn on_done(
        &mut self,
        done: &DiskDone,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Option<SnapshotMeta> {
        if done.id != self.awaited {
            return None;
        }
        let next = match self.step {
            Step::Making => 0,
            Step::Writing(index) => index + 1,
            Step::Barrier => return Some(self.meta),
        };
        self.awaited = ids();
        let SnapshotMeta { group, name, .. } = self.meta;
        if next < name.chunks() {
            self.step = Step::Writing(next);
            let id = self.awaited;
            let file = self.meta.file();
            let offset = name.offset(next);
            let payload = self.body.payload(usize_of(u64::from(next)));
            out.push(DiskOp::Write { id, file, offset, data: name.seal(group, next, payload).into() });
        } else {
            self.step = Step::Barrier;
            out.push(DiskOp::Barrier { id: self.awaited });
        }
        None
    }
}

//! Reads the snapshots at startup, chunk by chunk: the current ones, and any that was partly
//! received from a peer.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::engine::disk::{DiskDone, DiskOp, DiskOpId, DiskOut, DiskOutcome};
use crate::engine::manifest::ManifestBody;
use crate::engine::snapshot::file::SnapshotMeta;
use crate::types::{Blob, GroupId, Mark, Marks, Op, u64_of};

/// The snapshots found on disk.
#[derive(Clone, Debug, Default)]
pub(in crate::engine) struct FoundSnapshots {
    /// The intact current snapshots.
    pub bodies: BTreeMap<GroupId, Bytes>,
    /// The op of each current snapshot that is corrupt.
    pub lost: BTreeMap<GroupId, Op>,
    /// The chunk payloads of the partly received snapshot. `None` if its file is missing or
    /// incomplete.
    pub incoming: Option<Vec<Option<Bytes>>>,
}

/// The state of the sequential reads.
#[derive(Clone, Debug)]
pub(in crate::engine) struct SnapshotReads {
    id: DiskOpId,
    /// The snapshots still to read, in reverse order.
    left: Vec<PendingSnapshot>,
    /// The payloads of the snapshot being read.
    payloads: Vec<Option<Bytes>>,
    /// Number of failed reads of the current chunk.
    failures: u32,
    found: FoundSnapshots,
}

#[derive(Clone, Copy, Debug)]
enum PendingSnapshot {
    Current(SnapshotMeta),
    Incoming(SnapshotMeta),
}

/// Maximum number of reads of a chunk, because a read may return bad data.
const READS_MAX: u32 = 3;

impl SnapshotReads {
    pub(in crate::engine) fn new(body: &ManifestBody) -> Self {
        let incoming = body.incoming.iter().copied().map(PendingSnapshot::Incoming);
        let current = body.snapshots.iter().rev().copied().map(PendingSnapshot::Current);
        let id = DiskOpId::default();
        let found = FoundSnapshots::default();
        Self { id, left: incoming.chain(current).collect(), payloads: Vec::new(), failures: 0, found }
    }

    /// Requests the next chunk, or returns the result if none is left.
    pub(in crate::engine) fn next(
        &mut self,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Option<FoundSnapshots> {
        let Some(PendingSnapshot::Current(meta) | PendingSnapshot::Incoming(meta)) = self.left.last() else {
            return Some(core::mem::take(&mut self.found));
        };
        self.id = ids();
        let file = meta.file();
        let offset = meta.name.offset(self.chunk());
        out.push(DiskOp::Read { id: self.id, file, offset, bytes: meta.name.length(self.chunk()) });
        None
    }

    fn chunk(&self) -> u32 {
        u32::try_from(self.payloads.len()).unwrap_or(u32::MAX)
    }

    /// Handles a completion. Returns true if it belongs to these reads.
    pub(in crate::engine) fn take(&mut self, done: &DiskDone, marks: &mut dyn Marks) -> bool {
        let Some(pending) = self.left.last().copied().filter(|_| done.id == self.id) else { return false };
        let (PendingSnapshot::Current(meta) | PendingSnapshot::Incoming(meta)) = pending;
        let SnapshotMeta { group, name, .. } = meta;
        let index = self.chunk();
        let length = u64::from(name.length(index));
        let read = match &done.outcome {
            DiskOutcome::Read(Blob(bytes)) if u64_of(bytes.len()) == length => Some(bytes),
            DiskOutcome::Read(_)
            | DiskOutcome::Done
            | DiskOutcome::Missing
            | DiskOutcome::Full
            | DiskOutcome::Failed => None,
        };
        let payload = read.and_then(|bytes| name.open(group, index, bytes));
        match pending {
            PendingSnapshot::Current(_) if payload.is_some() => {
                self.payloads.push(payload);
                self.failures = 0;
                if self.chunk() == name.chunks() {
                    let payloads = self.over().into_iter().flatten().collect();
                    match name.join(payloads) {
                        Some(body) => drop(self.found.bodies.insert(group, body)),
                        None => self.lose(&meta, marks),
                    }
                }
            }
            PendingSnapshot::Current(_) => {
                marks.hit(Mark::SnapshotReadAgain);
                self.failures += 1;
                if self.failures == READS_MAX {
                    self.over();
                    self.lose(&meta, marks);
                }
            }
            // The file was not allocated yet.
            PendingSnapshot::Incoming(_) if read.is_none() => drop(self.over()),
            PendingSnapshot::Incoming(_) => {
                self.payloads.push(payload);
                if self.chunk() == name.chunks() {
                    self.found.incoming = Some(self.over());
                }
            }
        }
        true
    }

    /// Finishes the snapshot being read and returns its payloads.
    fn over(&mut self) -> Vec<Option<Bytes>> {
        self.left.pop();
        self.failures = 0;
        core::mem::take(&mut self.payloads)
    }

    /// Records that a current snapshot is unreadable.
    fn lose(&mut self, meta: &SnapshotMeta, marks: &mut dyn Marks) {
        marks.hit(Mark::SnapshotLost);
        self.found.lost.insert(meta.group, meta.name.op);
    }
}

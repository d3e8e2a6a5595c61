//! Manages snapshot files. Each snapshot has its own file and becomes current once the manifest
//! lists it.
//!
//! ```text
//! local        file allocated -> chunks, barrier -> listed in the manifest; the old one is freed
//! from a peer  listed as incoming -> file allocated -> chunks as they arrive, barrier -> current
//! to a peer    chunk read, verified and sent; a replaced file is retained while it is fetched
//! ```

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::engine::disk::{DiskDone, DiskOp, DiskOpId, DiskOut, DiskOutcome};
use crate::engine::snapshot::body::SnapshotBody;
use crate::engine::snapshot::file::{SnapshotMeta, SnapshotName};
use crate::engine::snapshot::incoming::IncomingSnapshot;
use crate::engine::snapshot::saving::SavingSnapshot;
use crate::engine::{EngineEvent, SnapshotChunk};
use crate::types::{Blob, GroupId, Mark, Monotonic, Nanos, NodeId};

/// The in-memory state of snapshots: writes, transfers and known corruption.
#[derive(Clone, Debug, Default)]
pub(in crate::engine) struct SnapshotStore {
    saving: Option<SavingSnapshot>,
    incoming: Option<IncomingSnapshot>,
    /// Chunk reads in flight for peers.
    reads: Vec<ChunkRead>,
    /// The current snapshot that a peer requested most recently.
    fetched: Option<Fetched>,
    /// A replaced snapshot, retained because a peer was fetching it.
    retained: Option<Fetched>,
    /// The groups whose current snapshot is corrupt and must be replaced.
    corrupt: BTreeSet<GroupId>,
}

#[derive(Clone, Copy, Debug)]
struct Fetched {
    meta: SnapshotMeta,
    asked_at: Monotonic,
    /// True if a chunk is corrupt. A peer that kept requesting this snapshot would wait forever.
    is_corrupt: bool,
}

/// A peer's request for one chunk of a snapshot.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct ChunkRequest {
    pub to: NodeId,
    pub group: GroupId,
    pub name: SnapshotName,
    pub index: u32,
}

#[derive(Clone, Copy, Debug)]
struct ChunkRead {
    id: DiskOpId,
    to: NodeId,
    meta: SnapshotMeta,
    index: u32,
    /// True if this is a retry after a failed verification.
    again: bool,
}

/// The effect of a disk completion on the snapshots.
#[derive(Debug, Eq, PartialEq)]
pub(in crate::engine) enum SnapshotEvent {
    NotMine,
    Step,
    /// A local snapshot is durable, so the manifest can list it.
    Saved(SnapshotMeta),
}

/// Maximum number of concurrent chunk reads for peers. Peers retry requests beyond it.
const READS_MAX: usize = 8;
/// Time without a request after which a snapshot no longer counts as being fetched.
const FETCHED_FOR: Nanos = Nanos::from_secs(5);

impl SnapshotStore {
    /// Creates the store after recovery, from any interrupted transfer and the groups with a
    /// corrupt snapshot.
    pub(in crate::engine) fn opened(incoming: Option<IncomingSnapshot>, corrupt: BTreeSet<GroupId>) -> Self {
        Self { incoming, corrupt, ..Self::default() }
    }

    /// Returns true if `slot` is in use by a file that the manifest may not list.
    pub(in crate::engine) fn uses(&self, slot: u32) -> bool {
        let saving = self.saving.iter().map(SavingSnapshot::meta);
        let incoming = self.incoming.iter().map(IncomingSnapshot::meta);
        let retained = self.retained.iter().map(|retained| &retained.meta);
        saving.chain(incoming).chain(retained).any(|meta| meta.slot == slot)
    }

    /// Returns true if a snapshot of `group` is being saved or received.
    pub(in crate::engine) fn is_writing(&self, group: GroupId) -> bool {
        let saving = self.saving.iter().map(SavingSnapshot::meta);
        saving.chain(self.incoming.iter().map(IncomingSnapshot::meta)).any(|meta| meta.group == group)
    }

    pub(in crate::engine) fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    pub(in crate::engine) fn save(
        &mut self,
        meta: SnapshotMeta,
        body: SnapshotBody,
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        assert!(self.saving.is_none(), "one snapshot is saved at a time");
        assert!(!self.uses(meta.slot), "a new snapshot has a file of its own");
        self.saving = Some(SavingSnapshot::start(meta, body, id, out));
    }

    pub(in crate::engine) fn incoming(&self) -> Option<&IncomingSnapshot> {
        self.incoming.as_ref()
    }

    pub(in crate::engine) fn incoming_mut(&mut self) -> Option<&mut IncomingSnapshot> {
        self.incoming.as_mut()
    }

    pub(in crate::engine) fn set_incoming(&mut self, incoming: IncomingSnapshot) {
        assert!(self.incoming.is_none(), "one snapshot is received at a time");
        assert!(!self.uses(incoming.meta().slot), "a new snapshot has a file of its own");
        self.incoming = Some(incoming);
    }

    /// Forgets the incoming transfer.
    pub(in crate::engine) fn drop_incoming(&mut self) {
        assert!(
            self.incoming.as_ref().is_some_and(IncomingSnapshot::is_over),
            "a transfer ends before its file is released"
        );
        self.incoming = None;
    }

    /// Ends the incoming transfer and returns its content, if it is the newly current snapshot
    /// `meta`.
    pub(in crate::engine) fn take_received(&mut self, meta: &SnapshotMeta) -> Option<Bytes> {
        let received = self.incoming.take_if(|incoming| incoming.meta() == meta)?;
        received.content().cloned()
    }

    pub(in crate::engine) fn corrupt(&self) -> &BTreeSet<GroupId> {
        &self.corrupt
    }

    pub(in crate::engine) fn mark_corrupt(&mut self, group: GroupId) {
        self.corrupt.insert(group);
    }

    /// Clears the corruption flag of `group`, which has a new current snapshot.
    pub(in crate::engine) fn renewed(&mut self, group: GroupId) {
        self.corrupt.remove(&group);
    }

    /// Returns true if this snapshot was replaced but is retained for a peer.
    pub(in crate::engine) fn retains(&self, group: GroupId, name: &SnapshotName) -> bool {
        self.retained.is_some_and(|retained| retained.meta.group == group && retained.meta.name == *name)
    }

    /// Reads a chunk of a current or retained snapshot for a peer.
    pub(in crate::engine) fn read_for(
        &mut self,
        now: Monotonic,
        request: ChunkRequest,
        current: &[SnapshotMeta],
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        let ChunkRequest { to, group, name, index } = request;
        if index >= name.chunks() || self.reads.len() >= READS_MAX {
            return;
        }
        let named = |meta: &&SnapshotMeta| meta.group == group && meta.name == name;
        let meta = if let Some(meta) = current.iter().find(named).copied() {
            self.fetched = Some(Fetched { meta, asked_at: now, is_corrupt: false });
            meta
        } else if let Some(retained) = self.retained.as_mut().filter(|retained| named(&&retained.meta)) {
            retained.asked_at = now;
            retained.meta
        } else {
            return;
        };
        self.read(ChunkRead { id, to, meta, index, again: false }, out);
    }

    fn read(&mut self, read: ChunkRead, out: &mut DiskOut<'_>) {
        let ChunkRead { id, meta, index, .. } = read;
        let offset = meta.name.offset(index);
        let bytes = meta.name.length(index);
        out.push(DiskOp::Read { id, file: meta.file(), offset, bytes });
        self.reads.push(read);
    }

    /// Handles the replacement of `meta` and returns the snapshot whose file can be freed. If
    /// `meta` is being fetched, it is retained in place of the previously retained one.
    pub(in crate::engine) fn replaced(&mut self, meta: SnapshotMeta) -> Option<SnapshotMeta> {
        match self.fetched.take_if(|fetched| fetched.meta == meta) {
            Some(fetched) => self.retained.replace(fetched).map(|before| before.meta),
            None => Some(meta),
        }
    }

    /// Releases the retained snapshot if it is no longer fetched, if it is corrupt, or if `at_once`
    /// is set.
    pub(in crate::engine) fn release_retained(
        &mut self,
        now: Monotonic,
        at_once: bool,
    ) -> Option<SnapshotMeta> {
        let is_useless =
            |retained: &Fetched| retained.is_corrupt || now.since(retained.asked_at) >= FETCHED_FOR;
        self.retained.take_if(|retained| at_once || is_useless(retained)).map(|retained| retained.meta)
    }

    /// Handles a completion.
    pub(in crate::engine) fn on_done(
        &mut self,
        done: &DiskDone,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> SnapshotEvent {
        if let Some(incoming) = &mut self.incoming
            && incoming.on_done(done)
        {
            return SnapshotEvent::Step;
        }
        if let Some(saving) = &mut self.saving
            && let Some(meta) = saving.on_done(done, ids, out)
        {
            self.saving = None;
            return SnapshotEvent::Saved(meta);
        }
        SnapshotEvent::NotMine
    }

    /// Handles a completed or failed read. Returns `None` if the read is not the store's, otherwise
    /// the chunk for the peer if it is intact.
    pub(in crate::engine) fn on_read(
        &mut self,
        done: &DiskDone,
        current: &[SnapshotMeta],
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Option<Option<EngineEvent>> {
        let at = self.reads.iter().position(|read| read.id == done.id)?;
        let read @ ChunkRead { to, meta, index, again, .. } = self.reads.swap_remove(at);
        let SnapshotMeta { group, name, .. } = meta;
        match &done.outcome {
            DiskOutcome::Read(Blob(bytes)) if name.open(group, index, bytes).is_some() => {
                let chunk = SnapshotChunk { group, name, index, bytes: Blob(bytes.clone()) };
                return Some(Some(EngineEvent::ChunkRead { to, chunk }));
            }
            _ if !again => self.read(ChunkRead { id: ids(), again: true, ..read }, out),
            // The snapshot may have been replaced while its chunk was being read.
            _ if current.contains(&meta) => {
                out.marks.hit(Mark::RottenFoundByFetch);
                self.mark_corrupt(group);
            }
            _ => {
                if let Some(retained) = self.retained.as_mut().filter(|retained| retained.meta == meta) {
                    retained.is_corrupt = true;
                }
            }
        }
        Some(None)
    }

    /// Handles an out-of-space error. Returns true if it was for a snapshot, which is then
    /// abandoned.
    pub(in crate::engine) fn finds_no_space(&mut self, id: DiskOpId) -> bool {
        let saving = self.saving.take_if(|saving| saving.is_allocating(id));
        let is_incoming = self.incoming.as_ref().is_some_and(|incoming| incoming.is_allocating(id));
        if is_incoming && let Some(incoming) = &mut self.incoming {
            incoming.no_space();
        }
        saving.is_some() || is_incoming
    }
}

//! The storage engine: a node's write-ahead journal, manifest, snapshots and log archives.
//!
//! The engine performs no I/O itself. It emits [`DiskOp`]s and consumes [`DiskDone`]s.
//!
//! ```text
//! startup  barrier -> manifest -> snapshots -> segments -> fresh segment -> new manifest -> Opened
//! running  records staged in the LogWriter -> flush: one write, one barrier -> Durable
//!          snapshot written -> listed in the manifest -> the segments that it covers are freed
//! ```
//!
//! * The engine never silently discards acknowledged data. Recovery reports unreadable entries as
//!   faulty, and stops the node if it cannot identify data that may have been acknowledged.
//! * Before the node sends any message, the manifest records the end of the recovered journal.
//!   Nothing beyond that end is read again, and writing resumes in a fresh segment.
//! * One flush carries the staged records of all groups.
//! * A failed write or barrier stops the node and is never retried, because the durable state is
//!   unknown afterwards.
//!
//! See `docs/internals/storage.md`.

mod archive;
mod archiving;
mod assigning;
mod boots;
mod chunk_files;
mod config;
mod disk;
mod format;
mod gather;
mod holdings;
mod identity;
mod inspect;
mod journal;
mod manifest;
mod payloads;
#[doc(hidden)]
pub mod perfect_disk;
mod reclaiming;
pub(crate) mod recovery;
mod removal;
mod running;
mod scrub;
mod snapshot;
mod space;
#[cfg(test)]
mod tests;
mod zeroing;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

pub use archive::{
    At, ChunkName, ChunkPiece, InspectedChunk, InspectedRun, LogLookup, LookupResult, Overlong, Sealed,
    archived_bytes,
};
pub use boots::{Amnesia, Witnessed};
pub use config::EngineConfig;
pub use disk::{BLOCK_BYTES, DiskDone, DiskOp, DiskOpId, DiskOut, DiskOutcome, FileId, VirtualDisk};
pub use disk::{ReadFile, Removal};
pub use format::{format, format_with};
pub use gather::Gather;
pub use identity::{FormatError, Identity};
pub use inspect::{InspectedSegment, InspectedSnapshot, Inspection, identity_of, inspect, protocols_of};
pub use journal::findings::{Damage, Finding, InspectedFlush, InspectedRecord, RecordName};
pub use journal::log_writer::LogWriter;
pub use journal::record::Record;
pub use journal::retention::Pins;
pub(crate) use payloads::PayloadRead;
use recovery::opening::Opening;
pub use recovery::recovered_log::{RecoveredEntry, RecoveredLog};
use running::Running;
pub use snapshot::body::SnapshotBody;
pub use snapshot::file::SnapshotName;
use snapshot::store::ChunkRequest;
pub use zeroing::Zeroing;

use bytes::Bytes;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::{Blob, BootId, ClusterId, GroupId, Monotonic, NodeId, Op, Ordinal, Protocol};

/// A node's storage engine.
#[derive(Clone, Debug)]
pub struct Engine {
    ids: u64,
    phase: EnginePhase,
}

#[derive(Clone, Debug)]
enum EnginePhase {
    Opening(Box<Opening>),
    Running(Box<Running>),
    Halted,
}

/// The result of a disk completion.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum EngineEvent {
    /// Recovery has finished, and records can now be staged.
    Opened(Opened),
    /// Part of a flush completed, but no more records are durable yet.
    Written,
    /// Every record up to this ordinal is durable.
    Durable(Ordinal),
    /// The result of [`Engine::read_chunk`].
    ChunkRead {
        /// The peer.
        to: NodeId,
        /// The chunk, as stored on disk.
        chunk: SnapshotChunk,
    },
    /// A snapshot received from a peer is now the group's current one.
    Received {
        /// The snapshot's group.
        group: GroupId,
        /// The entire snapshot.
        body: Bytes,
    },
    /// The result of [`Engine::read_piece`].
    PieceRead {
        /// The peer.
        to: NodeId,
        /// The piece, as stored on disk.
        piece: ChunkPiece,
    },
    /// The result of [`Engine::look_up`].
    Found {
        /// The token that the caller passed.
        token: u64,
        /// The result.
        found: LookupResult,
    },
    /// The scrub found corrupt journal records. Their owners should rewrite them from memory.
    Rotten {
        /// The corrupt records that could be identified.
        records: Vec<RecordName>,
        /// Ordinal ranges (exclusive start, inclusive end) of corrupt records that could not be
        /// identified.
        nameless: Vec<(Ordinal, Ordinal)>,
    },
}

/// A chunk of a snapshot, sent between nodes.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct SnapshotChunk {
    /// The snapshot's group.
    pub group: GroupId,
    /// The snapshot's identity.
    pub name: SnapshotName,
    /// The chunk's index, from 0.
    pub index: u32,
    /// The chunk as stored on disk. It can be verified on its own.
    pub bytes: Blob,
}

notation_struct!("chunk" => SnapshotChunk { group, name, index, bytes });

/// The state that recovery found on disk.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Opened {
    /// The directory's owner.
    pub identity: Identity,
    /// The id of this boot.
    pub boot: BootId,
    /// The recorded state of each peer's disk.
    pub witnessed: BTreeMap<NodeId, Witnessed>,
    /// Set if a peer detected a rollback of this disk during an earlier boot.
    pub amnesia: Option<Amnesia>,
    /// The current snapshot of each group that has one.
    pub snapshots: BTreeMap<GroupId, Bytes>,
    /// The groups whose current snapshot is corrupt, each with the snapshot's op. The replica has
    /// acknowledged at least that op.
    pub lost: BTreeMap<GroupId, Op>,
    /// A snapshot whose transfer from a peer was interrupted.
    pub incoming: Option<(GroupId, SnapshotName)>,
    /// The recovered log of each group that has records in the journal.
    pub logs: BTreeMap<GroupId, RecoveredLog>,
}

/// A fatal storage error.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum EngineError {
    /// A write or a barrier failed.
    #[error("disk: {0}")]
    Disk(String),
    /// The directory cannot be used as it is.
    #[error("data directory: {0}")]
    Storage(String),
}

impl Engine {
    /// Creates an engine. Call [`Engine::start`] next.
    pub fn new(config: EngineConfig) -> Self {
        Self { ids: 0, phase: EnginePhase::Opening(Box::new(Opening::new(config))) }
    }

    /// Starts recovery. The directory must belong to `cluster` and `node`. `nonce` must be a new
    /// random value on each boot.
    pub fn start(&mut self, cluster: ClusterId, node: NodeId, nonce: u64, out: &mut DiskOut<'_>) {
        if let EnginePhase::Opening(opening) = &mut self.phase {
            opening.start(cluster, node, nonce, || next_id(&mut self.ids), out);
        }
    }

    /// Returns the queue for staging records, or `None` during recovery and after a fatal error.
    pub fn writer(&mut self) -> Option<&mut LogWriter> {
        match &mut self.phase {
            EnginePhase::Running(running) => Some(&mut running.writer),
            EnginePhase::Opening(_) | EnginePhase::Halted => None,
        }
    }

    /// Returns true if a flush can start now.
    pub fn wants_flush(&self) -> bool {
        self.running().is_some_and(|running| running.journal.wants_flush(&running.writer))
    }

    /// Returns the size of the records that wait for a flush.
    pub(crate) fn staged_bytes(&self) -> usize {
        self.running().map_or(0, |running| running.writer.staged_bytes())
    }

    /// Returns the number of staged bytes needed to start a flush now: 0 while the disk is idle,
    /// and `None` if no flush can start.
    pub fn flush_threshold(&self) -> Option<usize> {
        self.running().and_then(|running| running.journal.threshold())
    }

    /// Returns the start time of the oldest flush in flight, or of the wait for a spare segment.
    /// Returns `None` while the disk is full.
    pub fn owed_since(&self) -> Option<Monotonic> {
        self.running().filter(|running| !running.is_full()).and_then(|running| running.journal.owed_since())
    }

    /// Returns the time at which to call [`Engine::flush`] even if nothing is staged.
    pub fn deadline(&self) -> Option<Monotonic> {
        self.running().and_then(|running| running.journal.mark_due())
    }

    /// Starts at most one flush, so that the disk can work on it while the next one is built.
    /// [`Engine::wants_flush`] reports if another can follow immediately.
    pub fn flush(&mut self, now: Monotonic, out: &mut DiskOut<'_>) {
        if let EnginePhase::Running(running) = &mut self.phase {
            running.journal.flush(now, &mut running.writer, || next_id(&mut self.ids), out);
        }
    }

    /// Starts to save a snapshot of `group` at `op`. Does nothing unless
    /// [`Engine::can_save_snapshot`] is true; try again later.
    pub fn save_snapshot(&mut self, group: GroupId, op: Op, body: SnapshotBody, out: &mut DiskOut<'_>) {
        if let EnginePhase::Running(running) = &mut self.phase {
            running.save_snapshot(group, op, body, || next_id(&mut self.ids), out);
        }
    }

    /// Returns true if [`Engine::save_snapshot`] would start.
    pub fn can_save_snapshot(&self) -> bool {
        self.running().is_some_and(|running| running.can_save())
    }

    /// Sets the op up to which each group no longer needs the journal, and frees the segments that
    /// this releases. A floor must not exceed the group's current snapshot.
    ///
    /// # Errors
    /// [`EngineError`]. The engine has then stopped permanently.
    pub fn set_floors(
        &mut self,
        floors: impl Iterator<Item = (GroupId, Op)>,
        out: &mut DiskOut<'_>,
    ) -> Result<(), EngineError> {
        let EnginePhase::Running(running) = &mut self.phase else { return Ok(()) };
        running.set_floors(floors);
        self.maintain(out)
    }

    /// Returns the groups that keep the journal above its target length or need a new snapshot, or
    /// `None` if there are none.
    pub fn pins(&self) -> Option<Pins> {
        self.running().and_then(|running| running.pins())
    }

    /// Advances the scrub. Call it periodically.
    pub fn scrub(&mut self, now: Monotonic, out: &mut DiskOut<'_>) {
        self.with_chunk_files(out, |running, mut ids, out| running.scrub(now, &mut ids, out));
    }

    /// Maintains the reserve file, and retries allocations after the disk was full. Call it
    /// periodically.
    ///
    /// # Errors
    /// [`EngineError`]. The engine has then stopped permanently.
    pub fn keep_space(&mut self, now: Monotonic, out: &mut DiskOut<'_>) -> Result<(), EngineError> {
        let EnginePhase::Running(running) = &mut self.phase else { return Ok(()) };
        let result = running.keep_space(now, &mut || next_id(&mut self.ids), out);
        self.stopping_at(result)
    }

    /// Returns true if the disk is full. Callers must then start nothing that needs more space.
    pub fn is_full(&self) -> bool {
        self.running().is_some_and(|running| running.is_full())
    }

    /// Returns the current snapshot of `group`, unless it is known to be corrupt.
    pub fn snapshot(&self, group: GroupId) -> Option<SnapshotName> {
        self.running().and_then(|running| running.snapshot(group))
    }

    /// Returns true if chunks of this snapshot can be read.
    pub fn has_snapshot(&self, group: GroupId, name: &SnapshotName) -> bool {
        self.running().is_some_and(|running| running.has_snapshot(group, name))
    }

    /// Reads a snapshot chunk for a peer.
    ///
    /// The result arrives as [`EngineEvent::ChunkRead`]. There is no event if the snapshot is
    /// deleted or unreadable, or if too many reads are in flight.
    pub fn read_chunk(
        &mut self,
        now: Monotonic,
        to: NodeId,
        chunk: (GroupId, SnapshotName, u32),
        out: &mut DiskOut<'_>,
    ) {
        if let EnginePhase::Running(running) = &mut self.phase {
            let (group, name, index) = chunk;
            let request = ChunkRequest { to, group, name, index };
            running.read_chunk(now, request, || next_id(&mut self.ids), out);
        }
    }

    /// Returns the snapshot being received, with the indexes of up to `most` missing chunks.
    pub fn incoming(&self, most: usize) -> Option<(GroupId, SnapshotName, Vec<u32>)> {
        self.running().and_then(|running| running.incoming(most))
    }

    /// Returns the snapshot being received, with its content up to the first missing chunk.
    pub(crate) fn incoming_prefix(&self) -> Option<(GroupId, SnapshotName, &[u8])> {
        self.running()?.incoming_prefix()
    }

    /// Accepts a snapshot chunk from a peer and returns true if it was new.
    ///
    /// If no transfer is in progress, the chunk starts one. [`EngineEvent::Received`] follows once
    /// the snapshot is complete and current.
    ///
    /// # Errors
    /// [`EngineError`]. The engine has then stopped permanently.
    pub fn take_chunk(&mut self, chunk: SnapshotChunk, out: &mut DiskOut<'_>) -> Result<bool, EngineError> {
        let EnginePhase::Running(running) = &mut self.phase else { return Ok(false) };
        let is_news = running.take_chunk(chunk);
        self.maintain(out).map(|()| is_news)
    }

    /// Abandons the incoming snapshot transfer.
    ///
    /// # Errors
    /// [`EngineError`]. The engine has then stopped permanently.
    pub fn forsake_incoming(&mut self, out: &mut DiskOut<'_>) -> Result<(), EngineError> {
        let EnginePhase::Running(running) = &mut self.phase else { return Ok(()) };
        running.forsake_incoming();
        self.maintain(out)
    }

    fn maintain(&mut self, out: &mut DiskOut<'_>) -> Result<(), EngineError> {
        let EnginePhase::Running(running) = &mut self.phase else { return Ok(()) };
        let result = running.maintain(&mut || next_id(&mut self.ids), out);
        self.stopping_at(result)
    }

    /// Runs a step that may read or write archive chunks. Returns `None` unless the engine is running.
    fn with_chunk_files<T>(
        &mut self,
        out: &mut DiskOut<'_>,
        step: impl FnOnce(&mut Running, &mut dyn FnMut() -> DiskOpId, &mut DiskOut<'_>) -> T,
    ) -> Option<T> {
        let EnginePhase::Running(running) = &mut self.phase else { return None };
        let ids = &mut || next_id(&mut self.ids);
        let from = out.ops.len();
        let result = step(running, ids, out);
        running.translate_chunk_ops(from, ids, out);
        Some(result)
    }

    fn running(&self) -> Option<&Running> {
        match &self.phase {
            EnginePhase::Running(running) => Some(running),
            EnginePhase::Opening(_) | EnginePhase::Halted => None,
        }
    }

    /// Stops the engine permanently if `result` is an error.
    fn stopping_at<T>(&mut self, result: Result<T, EngineError>) -> Result<T, EngineError> {
        if result.is_err() {
            self.phase = EnginePhase::Halted;
        }
        result
    }

    /// Records in the manifest that this boot is announced. Peers may be told of it once
    /// [`Engine::is_announced`] returns true.
    ///
    /// # Errors
    /// [`EngineError::Storage`] if the manifest is too large.
    pub fn announce(&mut self, out: &mut DiskOut<'_>) -> Result<(), EngineError> {
        let EnginePhase::Running(running) = &mut self.phase else { return Ok(()) };
        let result = running.announce(&mut || next_id(&mut self.ids), out);
        self.stopping_at(result)
    }

    /// Returns true if the current manifest marks this boot as announced, so peers may be told of
    /// it.
    pub fn is_announced(&self) -> bool {
        self.running().is_some_and(|running| running.manifest.body().boots.is_announced())
    }

    /// Records the boot and flush that `peer` reports for its disk. The record is durable once
    /// [`Engine::witnessed`] returns it.
    ///
    /// # Errors
    /// [`EngineError::Storage`] if the manifest is too large.
    pub fn witness(
        &mut self,
        now: Monotonic,
        peer: NodeId,
        witnessed: Witnessed,
        out: &mut DiskOut<'_>,
    ) -> Result<(), EngineError> {
        let EnginePhase::Running(running) = &mut self.phase else { return Ok(()) };
        let result = running.witness(now, peer, witnessed, &mut || next_id(&mut self.ids), out);
        self.stopping_at(result)
    }

    /// Returns the consensus protocol of `group`, or `None` unless the engine is running.
    pub fn protocol(&self, group: GroupId) -> Option<Protocol> {
        self.running().map(|running| running.manifest.body().protocol(group))
    }

    /// Returns the current manifest's record of the disk of `peer`.
    pub fn witnessed(&self, peer: NodeId) -> Witnessed {
        self.running().map_or(Witnessed::default(), |running| running.manifest.body().witnessed(peer))
    }

    /// Drops the records of peers that fail `is_kept` from the next manifest. Use it for peers that
    /// no longer share a group with this node.
    pub fn keep_witnessed(&mut self, is_kept: impl Fn(NodeId) -> bool) {
        if let EnginePhase::Running(running) = &mut self.phase {
            running.keep_witnessed(is_kept);
        }
    }

    /// Records in the manifest that a peer has detected a rollback of this disk.
    ///
    /// # Errors
    /// [`EngineError::Storage`] if the manifest is too large.
    pub fn disown(&mut self, amnesia: Amnesia, out: &mut DiskOut<'_>) -> Result<(), EngineError> {
        let EnginePhase::Running(running) = &mut self.phase else { return Ok(()) };
        let result = running.disown(amnesia, &mut || next_id(&mut self.ids), out);
        self.stopping_at(result)
    }

    /// Checks a peer's record of this node's disk against the disk's own history.
    ///
    /// # Errors
    /// A message for the operator if this disk is a copy or an older version of the one that the
    /// peer knows.
    pub fn judge(&self, known: Witnessed) -> Result<(), String> {
        let judge = |running: &Running| running.manifest.body().boots.judge(known, running.journal.barrier());
        self.running().map_or(Ok(()), judge)
    }

    /// Returns the number of the last durable flush that holds records.
    pub fn durable_flush(&self) -> u64 {
        self.running().map_or(0, |running| running.journal.durable())
    }

    /// Returns true if the journal exceeds its limit or the disk is full. Lagging voters then no
    /// longer pin segments.
    pub fn is_too_long(&self) -> bool {
        self.running().is_some_and(|running| running.is_too_long())
    }

    /// Returns the journal's size limit, in bytes.
    pub fn journal_bytes_max(&self) -> u64 {
        self.running().map_or(0, |running| running.journal_bytes_max())
    }

    /// Returns the total size of the sealed segments, in bytes.
    pub fn sealed_bytes(&self) -> u64 {
        self.running().map_or(0, |running| running.sealed_bytes())
    }

    /// Returns the entries that still pin the oldest segment, if the journal is over its limit or
    /// has corruption. The result is the highest needed op of each group, and the segment's last
    /// ordinal.
    pub fn oldest_entries(&self) -> Option<(BTreeMap<GroupId, Op>, Ordinal)> {
        self.running()?.oldest_entries()
    }

    /// Returns true if the oldest segment's live entries may be copied to the journal's end: no
    /// copy is in progress, and there is space.
    pub fn may_copy_forward(&self) -> bool {
        self.running().is_some_and(|running| running.may_copy_forward())
    }

    /// Records that the oldest segment's live entries were staged again. The segment can be freed
    /// once they are durable.
    pub fn note_copied_forward(&mut self) {
        if let EnginePhase::Running(running) = &mut self.phase {
            running.note_copied_forward();
        }
    }

    /// Returns true if the current snapshot of `group` is corrupt, so a new one is needed even if
    /// the state has not changed.
    pub fn is_snapshot_rotten(&self, group: GroupId) -> bool {
        self.running().is_some_and(|running| running.is_snapshot_rotten(group))
    }

    /// Returns the op of the current snapshot of `group`.
    pub fn saved(&self, group: GroupId) -> Op {
        self.running().map_or(Op::GENESIS, |running| running.saved(group))
    }

    /// Handles a disk completion.
    ///
    /// # Errors
    /// [`EngineError`]. The engine has then stopped permanently.
    pub fn on_done(
        &mut self,
        now: Monotonic,
        done: DiskDone,
        out: &mut DiskOut<'_>,
    ) -> Result<Option<EngineEvent>, EngineError> {
        let result = self.take_done(now, done, out);
        self.stopping_at(result)
    }

    fn take_done(
        &mut self,
        now: Monotonic,
        done: DiskDone,
        out: &mut DiskOut<'_>,
    ) -> Result<Option<EngineEvent>, EngineError> {
        let mut ids = || next_id(&mut self.ids);
        match &mut self.phase {
            EnginePhase::Halted => Ok(None),
            EnginePhase::Opening(opening) => {
                let Some((opened, mut running)) = opening.on_done(done, &mut ids, out)? else {
                    return Ok(None);
                };
                running.maintain(&mut ids, out)?;
                running.translate_chunk_ops(out.ops.len(), &mut ids, out);
                self.phase = EnginePhase::Running(Box::new(running));
                Ok(Some(EngineEvent::Opened(opened)))
            }
            EnginePhase::Running(running) => running.on_done(now, &done, &mut ids, out),
        }
    }
}

fn next_id(ids: &mut u64) -> DiskOpId {
    *ids += 1;
    DiskOpId(*ids)
}

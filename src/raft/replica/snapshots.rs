//! Log compaction, and the transfer of a snapshot one chunk at a time.

use chronon_core::engine::{SnapshotChunk, SnapshotName};
use chronon_core::node::{PeerMessage, RequestSnapshot};
use chronon_core::types::{Hash, Monotonic, NoMarks, NodeId, Op, Protocol};

use super::PartitionReplica;
use crate::config::SNAPSHOT_BYTES_MAX;
use crate::error::RaftError;
use crate::storage::{RaftLogStorage, RaftSnapshot};

const CHUNK_BYTES: usize = 1 << 20;

/// A snapshot that is being fetched.
#[derive(Default)]
pub(super) struct Download {
    /// The peer that has the turn, and the time at which it loses it unless a chunk arrives.
    source: Option<(NodeId, Monotonic)>,
    name: Option<SnapshotName>,
    bytes: Vec<u8>,
    next_chunk: u32,
    complete: Option<RaftSnapshot>,
}

impl<S: RaftLogStorage> PartitionReplica<S> {
    /// Stores a snapshot and drops the entries that it covers. `state` must reflect exactly the
    /// entries that `ready` has returned. Does nothing if the last snapshot covers them already.
    ///
    /// # Errors
    /// [`RaftError::Invalid`] beyond [`SNAPSHOT_BYTES_MAX`], or [`RaftError::Io`].
    pub fn compact(&mut self, state: &[u8]) -> Result<(), RaftError> {
        if state.len() > SNAPSHOT_BYTES_MAX {
            return Err(RaftError::Invalid(format!(
                "the snapshot has {} bytes; the limit is {SNAPSHOT_BYTES_MAX}",
                state.len()
            )));
        }
        self.persist()?;
        let previous = self.snapshot_op();
        let Some(last) = self.core.last_applied().filter(|last| last.op() > previous) else { return Ok(()) };
        self.save(RaftSnapshot::new(self.genesis(), last, self.applied_membership.clone(), state))?;
        self.core.set_released(last.op(), &mut NoMarks);
        // The newest entries stay in memory, so that a slightly lagging peer needs no snapshot.
        let floor = Op::new(last.op().get().saturating_sub(self.config.snapshot_threshold)).max(previous);
        self.core.forget_to(self.lent.as_ref().map_or(floor, |(lent, _)| floor.min(lent.last.op())));
        Ok(())
    }

    fn save(&mut self, snapshot: RaftSnapshot) -> Result<(), RaftError> {
        self.write(|storage| storage.save_snapshot(snapshot.clone()))?;
        self.snapshot = Some(snapshot);
        Ok(())
    }

    fn genesis(&self) -> Hash {
        self.core.init().genesis_under(Protocol::Raft).hash()
    }

    /// Sends the requested chunk, or the first one if the request names another snapshot.
    pub(super) fn on_snapshot_request(&mut self, from: NodeId, request: &RequestSnapshot) {
        // A transfer that restarted at each compaction might never end.
        let mut snapshots = self.lent.iter().map(|(lent, _)| lent).chain(&self.snapshot);
        let snapshot = snapshots.find(|snapshot| snapshot.last.op() >= request.at_least).cloned();
        let Some(snapshot) = snapshot.filter(|_| self.core.membership().concerns(from)) else { return };
        self.lent = Some((snapshot.clone(), self.now.after(self.config.timeouts().abdicate)));
        let all = snapshot.as_bytes();
        let name = SnapshotName {
            op: snapshot.last.op(),
            bytes: all.len() as u64,
            chunk_bytes: CHUNK_BYTES as u32,
            hash: snapshot.hash,
        };
        let index = request.chunks.first().copied().filter(|_| request.name == Some(name)).unwrap_or(0);
        if let Some(bytes) = name.chunk_of(request.group, index, all) {
            let chunk = SnapshotChunk { group: request.group, name, index, bytes };
            self.outgoing.push((from, PeerMessage::SnapshotChunk(chunk)));
        }
    }

    /// Starts a download if one is needed, and repeats a request that got no answer.
    pub(super) fn resume_download(&mut self) {
        match self.core.needs_snapshot() {
            None => self.download = Download::default(),
            Some((peer, _)) if self.download.source.is_none_or(|(_, until)| until <= self.now) => {
                self.request_chunk(peer)
            }
            Some(_) => {}
        }
    }

    fn request_chunk(&mut self, peer: NodeId) {
        self.download.source = Some((peer, self.now.after(self.config.timeouts().primary_silence)));
        let chunks = vec![self.download.next_chunk];
        let at_least = self.core.applied().next();
        let request =
            RequestSnapshot { group: self.core.group(), at_least, name: self.download.name, chunks };
        self.outgoing.push((peer, PeerMessage::RequestSnapshot(request)));
    }

    pub(super) fn on_snapshot_chunk(&mut self, from: NodeId, chunk: &SnapshotChunk) -> Result<(), RaftError> {
        let invalid = |cause: &str| RaftError::Invalid(format!("the snapshot from node {from} {cause}"));
        if chunk.name.bytes > (SNAPSHOT_BYTES_MAX + CHUNK_BYTES) as u64
            || chunk.name.chunk_bytes as usize != CHUNK_BYTES
        {
            return Err(invalid("is too large, or has chunks of the wrong size"));
        }
        let data = chunk.name.open(chunk.group, chunk.index, &chunk.bytes.0);
        let data = data.ok_or_else(|| invalid("has a corrupt chunk"))?;
        let download = &mut self.download;
        if download.source.is_none_or(|(peer, _)| peer != from) {
            return Ok(());
        }
        if chunk.index == 0 && download.name != Some(chunk.name) {
            (download.name, download.bytes, download.next_chunk) = (Some(chunk.name), Vec::new(), 0);
        }
        if download.name != Some(chunk.name) || chunk.index != download.next_chunk {
            return Ok(());
        }
        download.bytes.extend_from_slice(&data);
        download.next_chunk += 1;
        if (download.bytes.len() as u64) < chunk.name.bytes {
            self.request_chunk(from);
            return Ok(());
        }
        match RaftSnapshot::from_bytes(std::mem::take(download).bytes.into()) {
            Ok(snapshot) if snapshot.genesis == self.genesis() => self.download.complete = Some(snapshot),
            Ok(_) => return Err(invalid("belongs to another partition")),
            Err(error) => return Err(invalid(&format!("cannot be read: {error}"))),
        }
        Ok(())
    }

    /// Installs a complete download. No record may be staged.
    pub(super) fn install_download(&mut self) -> Result<(), RaftError> {
        let Some(snapshot) = self.download.complete.take() else { return Ok(()) };
        let last = snapshot.last;
        let joins = self.core.hash_at(last.op()) == Some(last.hash());
        // The snapshot is stored before the records and messages that installing it causes.
        if self.with_core(|core, ctx| core.install_snapshot(ctx, last, &snapshot.membership)) {
            self.save(snapshot.clone())?;
            if !joins {
                self.write(|storage| storage.truncate_after(snapshot.index()))?;
            }
            self.applied_membership = snapshot.membership.clone();
            self.pending.snapshot = Some(snapshot);
            self.persist()?;
        }
        Ok(())
    }
}

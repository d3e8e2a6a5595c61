//! An in-memory snapshot that is chunked and hashed incrementally, so that no step has to process
//! all of it.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::engine::snapshot::file::{SnapshotName, payload_bytes_of};
use crate::types::{Hasher, Op, u64_of};

/// The content of a snapshot that is being built or written.
#[derive(Clone, Debug)]
pub struct SnapshotBody {
    chunk_bytes: u32,
    /// The payloads of the full chunks.
    payloads: Vec<Bytes>,
    /// The payload of the last, partial chunk.
    open: Vec<u8>,
    hasher: Hasher,
}

impl SnapshotBody {
    /// Creates an empty body. `chunk_bytes` must match the engine's configuration.
    pub fn new(chunk_bytes: u32) -> Self {
        Self { chunk_bytes, payloads: Vec::new(), open: Vec::new(), hasher: Hasher::default() }
    }

    /// Appends `piece`.
    pub fn put(&mut self, mut piece: &[u8]) {
        self.hasher.update(piece);
        let most = payload_bytes_of(self.chunk_bytes);
        while !piece.is_empty() {
            let (here, rest) = piece.split_at(piece.len().min(most - self.open.len()));
            self.open.reserve_exact(if self.open.is_empty() { most } else { 0 });
            self.open.extend_from_slice(here);
            if self.open.len() == most {
                self.payloads.push(Bytes::from(core::mem::take(&mut self.open)));
            }
            piece = rest;
        }
    }

    /// Returns the identity of this body as the snapshot at `op`.
    pub(in crate::engine) fn name(&self, op: Op) -> SnapshotName {
        let full = self.payloads.len() * payload_bytes_of(self.chunk_bytes);
        let bytes = u64_of(full + self.open.len());
        SnapshotName { op, bytes, chunk_bytes: self.chunk_bytes, hash: self.hasher.finish() }
    }

    /// Returns the payload of the chunk at `index`. The last one may be empty.
    pub(in crate::engine) fn payload(&self, index: usize) -> &[u8] {
        self.payloads.get(index).map_or(self.open.as_slice(), |payload| payload.as_ref())
    }
}

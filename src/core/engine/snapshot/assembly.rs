//! Joins and hashes the chunks of an incoming snapshot as they arrive, so that no step has to
//! process all of them.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::collections::sorted::SortedMap;
use crate::engine::snapshot::file::SnapshotName;
use crate::types::{Hasher, u64_of, usize_of};

/// The payloads that have been received.
#[derive(Clone, Debug, Default)]
pub(super) struct Assembly {
    /// The payloads of the first `joined` chunks.
    prefix: Vec<u8>,
    joined: u32,
    hasher: Hasher,
    /// The payloads after a missing one.
    ahead: SortedMap<u32, Bytes>,
}

impl Assembly {
    pub(super) fn has(&self, index: u32) -> bool {
        index < self.joined || self.ahead.contains_key(&index)
    }

    /// Returns the indexes of the missing chunks, lowest first.
    pub(super) fn missing(&self, name: &SnapshotName) -> impl Iterator<Item = u32> {
        (self.joined..name.chunks()).filter(|index| !self.has(*index))
    }

    pub(super) fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    /// Adds the verified payload of a missing chunk.
    pub(super) fn put(&mut self, name: &SnapshotName, index: u32, payload: Bytes) {
        assert!(!self.has(index), "each chunk is added once");
        self.ahead.insert(index, payload);
        while let Some(next) = self.ahead.remove(&self.joined) {
            // One allocation avoids copies. If it is refused, the buffer grows with the chunks.
            let _is_reserved = self.prefix.try_reserve_exact(usize_of(name.bytes) - self.prefix.len());
            self.prefix.extend_from_slice(&next);
            self.hasher.update(&next);
            self.joined += 1;
        }
    }

    /// Takes the content. Returns `None` if it does not match the snapshot's length and hash.
    pub(super) fn finish(&mut self, name: &SnapshotName) -> Option<Bytes> {
        assert!(self.joined >= name.chunks(), "a snapshot is checked only when it has all chunks");
        let body = Bytes::from(core::mem::take(&mut self.prefix));
        (u64_of(body.len()) == name.bytes && self.hasher.finish() == name.hash).then_some(body)
    }
}

//! Tracks the chunks read so far while a halted group reloads its own snapshot.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::engine::SnapshotName;

/// The current snapshot's name and the chunks read so far.
#[derive(Clone, Debug)]
pub(in crate::node) struct StateReads {
    pub name: SnapshotName,
    pub payloads: Vec<Bytes>,
}

impl StateReads {
    /// Starts reading the snapshot `name`.
    pub(in crate::node) fn of(name: SnapshotName) -> Self {
        Self { name, payloads: Vec::new() }
    }

    /// Returns the index of the next chunk to read.
    pub(in crate::node) fn next(&self) -> u32 {
        u32::try_from(self.payloads.len()).unwrap_or(u32::MAX)
    }
}

//! Writes a snapshot from a peer to disk as its chunks arrive.
//!
//! ```text
//! manifest lists the file -> file allocated -> chunks written -> barrier -> made current
//! ```
//!
//! After a restart, recovery finds the file through the manifest and keeps the chunks that it
//! already holds.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::engine::disk::{DiskDone, DiskOp, DiskOpId, DiskOut};
use crate::engine::snapshot::assembly::Assembly;
use crate::engine::snapshot::file::SnapshotMeta;
use crate::types::{Blob, Mark, u64_of};

/// An incoming snapshot transfer. A node runs one at a time.
#[derive(Clone, Debug)]
pub(in crate::engine) struct IncomingSnapshot {
    meta: SnapshotMeta,
    assembly: Assembly,
    /// Received chunks that wait to be written.
    unwritten: VecDeque<(u32, Blob)>,
    step: Step,
    /// True if the transfer was abandoned.
    is_abandoned: bool,
}

#[derive(Clone, Debug)]
enum Step {
    /// The manifest does not list the file yet.
    Naming,
    Making(DiskOpId),
    /// No disk operation is in flight.
    Idle,
    Writing(DiskOpId),
    Barrier(DiskOpId),
    /// The snapshot is complete and durable, with this content.
    Complete(Bytes),
    /// The transfer failed or was abandoned, and no disk operation is in flight.
    Over,
}

impl IncomingSnapshot {
    /// Starts a transfer. The manifest must list it before its file is allocated.
    pub(in crate::engine) fn new(meta: SnapshotMeta) -> Self {
        let assembly = Assembly::default();
        Self { meta, assembly, unwritten: VecDeque::new(), step: Step::Naming, is_abandoned: false }
    }

    /// Resumes a transfer after a restart, with the `payloads` found in its file. For `None`, the
    /// file is missing or too short and is allocated again.
    pub(in crate::engine) fn resumed(
        meta: SnapshotMeta,
        payloads: Option<Vec<Option<Bytes>>>,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Self {
        let mut resumed = Self::new(meta);
        match payloads {
            Some(payloads) => {
                if payloads.iter().any(Option::is_some) {
                    out.marks.hit(Mark::TransferResumed);
                }
                let found = (0..).zip(payloads).filter_map(|(index, payload)| Some((index, payload?)));
                found.for_each(|(index, payload)| resumed.assembly.put(&meta.name, index, payload));
                resumed.step = Step::Idle;
            }
            None => resumed.make_file(ids(), out),
        }
        resumed
    }

    pub(in crate::engine) fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    pub(in crate::engine) fn is_abandoned(&self) -> bool {
        self.is_abandoned
    }

    /// Allocates the file, now that the manifest lists it.
    pub(in crate::engine) fn named(&mut self, id: DiskOpId, out: &mut DiskOut<'_>) {
        if matches!(self.step, Step::Naming) {
            self.make_file(id, out);
        }
    }

    fn make_file(&mut self, id: DiskOpId, out: &mut DiskOut<'_>) {
        assert!(matches!(self.step, Step::Naming), "a transfer's file is allocated once");
        out.push(DiskOp::Allocate { id, file: self.meta.file(), bytes: self.meta.name.file_bytes() });
        self.step = Step::Making(id);
    }

    /// Returns true if this operation is the pending allocation of the file.
    pub(in crate::engine) fn is_allocating(&self, done: DiskOpId) -> bool {
        matches!(self.step, Step::Making(id) if id == done)
    }

    /// Returns the indexes of up to `most` missing chunks, lowest first.
    pub(in crate::engine) fn wanted(&self, most: usize) -> Vec<u32> {
        self.assembly.missing(&self.meta.name).take(most).collect()
    }

    /// Returns the content up to the first missing chunk. Only its chunks are verified so far.
    pub(in crate::engine) fn prefix(&self) -> &[u8] {
        self.content().map_or(self.assembly.prefix(), Bytes::as_ref)
    }

    /// Accepts a chunk. Returns true if it is valid and was missing.
    pub(in crate::engine) fn take(&mut self, index: u32, chunk: Blob) -> bool {
        let length = u64_of(chunk.as_slice().len());
        let SnapshotMeta { group, name, .. } = self.meta;
        if index >= name.chunks() || self.assembly.has(index) || length != u64::from(name.length(index)) {
            return false;
        }
        let Some(payload) = name.open(group, index, &chunk.0) else { return false };
        self.assembly.put(&name, index, payload);
        self.unwritten.push_back((index, chunk));
        true
    }

    /// Abandons the transfer. It ends once no disk operation is in flight.
    pub(in crate::engine) fn abandon(&mut self) {
        self.is_abandoned = true;
        self.unwritten.clear();
        if matches!(self.step, Step::Naming | Step::Idle | Step::Complete(_)) {
            self.step = Step::Over;
        }
    }

    /// Ends the transfer because there is no space for its file.
    pub(in crate::engine) fn no_space(&mut self) {
        assert!(matches!(self.step, Step::Making(_)), "only an allocation runs out of space");
        self.step = Step::Over;
    }

    /// Handles a completion. Returns true if it belongs to this transfer.
    pub(in crate::engine) fn on_done(&mut self, done: &DiskDone) -> bool {
        match self.step {
            Step::Making(id) | Step::Writing(id) if id == done.id => self.step = Step::Idle,
            Step::Barrier(id) if id == done.id => {
                self.step = self.assembly.finish(&self.meta.name).map_or(Step::Over, Step::Complete);
            }
            _ => return false,
        }
        // The transfer was abandoned while this operation was in flight, so its file could not be released then.
        if self.is_abandoned {
            self.step = Step::Over;
        }
        true
    }

    /// Writes the next chunk, or issues the barrier after the last.
    pub(in crate::engine) fn advance(&mut self, ids: &mut impl FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        if !matches!(self.step, Step::Idle) {
            return;
        }
        if let Some((index, data)) = self.unwritten.pop_front() {
            let id = ids();
            let offset = self.meta.name.offset(index);
            out.push(DiskOp::Write { id, file: self.meta.file(), offset, data: data.into() });
            self.step = Step::Writing(id);
        } else if self.assembly.missing(&self.meta.name).next().is_none() {
            let id = ids();
            out.push(DiskOp::Barrier { id });
            self.step = Step::Barrier(id);
        }
    }

    /// Returns the snapshot's content once it is complete and durable.
    pub(in crate::engine) fn content(&self) -> Option<&Bytes> {
        match &self.step {
            Step::Complete(body) => Some(body),
            Step::Naming
            | Step::Making(_)
            | Step::Idle
            | Step::Writing(_)
            | Step::Barrier(_)
            | Step::Over => None,
        }
    }

    pub(in crate::engine) fn is_over(&self) -> bool {
        matches!(self.step, Step::Over)
    }
}

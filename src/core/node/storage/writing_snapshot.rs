//! Serializes a snapshot incrementally, one piece per step, so that a large state does not block
//! the node.

use crate::codec::ByteWriter;
use crate::engine::SnapshotBody;
use crate::kernel::{ChrApplication, SnapshotWriter};
use crate::types::{GroupId, Monotonic, Nanos, usize_of};

/// Snapshot bytes serialized in one step, unless a single slice from the application is larger.
pub const SNAPSHOT_PIECE_BYTES_MAX: usize = 64 << 10;
/// Pause between pieces. It leaves most of the node's time for requests, and allows about 250 MB/s.
const BETWEEN_PIECES: Nanos = Nanos::from_nanos(250_000);

/// A snapshot that is being serialized, or is complete and waits for disk space.
#[derive(Clone)]
pub(in crate::node) struct WritingSnapshot<A: ChrApplication> {
    pub group: GroupId,
    pub writer: SnapshotWriter<A>,
    pub body: SnapshotBody,
    is_complete: bool,
    due: Monotonic,
}

impl<A: ChrApplication> WritingSnapshot<A> {
    /// Starts a snapshot of `group` in chunks of `chunk_bytes`. The first piece is due immediately.
    pub(in crate::node) fn new(
        now: Monotonic,
        group: GroupId,
        writer: SnapshotWriter<A>,
        chunk_bytes: u32,
    ) -> Self {
        Self { group, writer, body: SnapshotBody::new(chunk_bytes), is_complete: false, due: now }
    }

    /// Returns the time at which the next piece is due.
    pub(in crate::node) fn due(&self) -> Monotonic {
        self.due
    }

    /// Serializes one more piece, no larger than a chunk. Returns true if the snapshot is complete.
    pub(in crate::node) fn go_on(&mut self, now: Monotonic, chunk_bytes: u32) -> bool {
        if !self.is_complete {
            let most = usize_of(u64::from(chunk_bytes)).min(SNAPSHOT_PIECE_BYTES_MAX);
            // Leave spare capacity: a slice ends only after the row that reaches the limit.
            let mut piece = ByteWriter::with_capacity(most + most / 8);
            self.is_complete = !self.writer.go_on(most, &mut piece);
            self.body.put(piece.as_slice());
            self.due = now.after(BETWEEN_PIECES);
        }
        self.is_complete
    }

    /// Delays the next attempt by `span`, because the snapshot cannot be saved yet.
    pub(in crate::node) fn wait(&mut self, now: Monotonic, span: Nanos) {
        self.due = now.after(span);
    }
}

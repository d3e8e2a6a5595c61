//! Limits and intervals of the storage engine.

use crate::engine::disk::BLOCK_BYTES;
use crate::engine::identity::FormatError;
use crate::engine::snapshot::file::CHUNK_BYTES_MAX;
use crate::types::{Nanos, u64_of, usize_of};

/// Bounds and paces of the engine.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct EngineConfig {
    /// Bytes of a journal segment; a multiple of the block, at least twice the largest flush.
    pub segment_bytes: u64,
    /// A journal that fills a segment sooner than this gets segments that are four times as long.
    pub segment_hurried_within: Nanos,
    /// One that takes longer than this for a segment gets usual ones again.
    pub segment_calm_after: Nanos,
    /// Bytes of a flush at most.
    pub flush_bytes_max: u32,
    /// Flushes that may be on their way to the disk at once, unless the next one is long.
    pub flushes_in_flight_max: u32,
    /// Bytes of records from which on a flush is long: it gains nothing by waiting for more, and is laid out while the disk is busy.
    pub long_flush_bytes: u32,
    /// Sealed segments of the usual length to keep, or as many as the snapshots take, if these are more; beyond that, snapshots are taken so that the
    /// oldest can be freed.
    pub sealed_segments_target: u32,
    /// Sealed segments to keep at most, or twice as many as the snapshots take: beyond that, voters that lag behind do not keep
    /// the oldest from being freed. They get a snapshot instead.
    pub sealed_segments_max: u32,
    /// Bytes of a chunk of a snapshot; a multiple of the block.
    pub snapshot_chunk_bytes: u32,
    /// How long the journal must have been idle before a barrier mark is written.
    pub idle_mark_after: Nanos,
    /// How often the scrub reads everything, so that what rots is found while others still have it.
    pub scrub_every: Nanos,
    /// Bytes that it reads in a second at most.
    pub scrub_bytes_per_second: u64,
}

impl Default for EngineConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 32 << 20,
            segment_hurried_within: Nanos::from_millis(100),
            segment_calm_after: Nanos::from_secs(60),
            flush_bytes_max: 8 << 20,
            flushes_in_flight_max: 1,
            long_flush_bytes: 512 << 10,
            sealed_segments_target: 8,
            sealed_segments_max: 12,
            snapshot_chunk_bytes: 1 << 20,
            idle_mark_after: Nanos::from_millis(20),
            scrub_every: Nanos::from_millis(3_600_000),
            scrub_bytes_per_second: 4 << 20,
        }
    }
}

impl EngineConfig {
    /// Checks the bounds against each other, on a node with `groups` groups.
    ///
    /// # Errors
    /// [`FormatError::Segment`] when the largest flush would not fit a segment; [`FormatError::SnapshotChunk`].
    pub fn validate(&self, groups: usize) -> Result<(), FormatError> {
        let least = self.segment_bytes_least(groups);
        if self.segment_bytes < least || !self.segment_bytes.is_multiple_of(u64_of(BLOCK_BYTES)) {
            return Err(FormatError::Segment { segment_bytes: self.segment_bytes, least });
        }
        let bytes = self.snapshot_chunk_bytes;
        if !(1..=CHUNK_BYTES_MAX).contains(&u64::from(bytes))
            || !u64::from(bytes).is_multiple_of(u64_of(BLOCK_BYTES))
        {
            return Err(FormatError::SnapshotChunk { bytes });
        }
        Ok(())
    }

    /// From this length on a payload is not copied into its flush. A flush has few such, so that one system call takes all its pieces;
    /// and the zeros before one are less than half of it.
    pub(in crate::engine) fn long_payload_bytes(&self) -> usize {
        (usize_of(u64::from(self.flush_bytes_max)) / LONG_PAYLOADS_MAX).max(2 * BLOCK_BYTES)
    }
}

/// So many long payloads fill a flush.
const LONG_PAYLOADS_MAX: usize = 64;

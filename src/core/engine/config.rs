//! Limits and intervals of the storage engine.

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::engine::disk::BLOCK_BYTES;
use crate::engine::identity::FormatError;
use crate::engine::snapshot::file::CHUNK_BYTES_MAX;
use crate::types::{Nanos, u64_of, usize_of};

/// The storage engine's limits and intervals.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct EngineConfig {
    /// Size of a journal segment. Must be a multiple of the block size and at least twice the
    /// largest flush.
    pub segment_bytes: u64,
    /// A segment that fills in less than this time turns on large-segment mode, in which segments
    /// are four times as large.
    pub segment_hurried_within: Nanos,
    /// A segment that takes longer than this to fill turns large-segment mode off.
    pub segment_calm_after: Nanos,
    /// Maximum size of a flush, in bytes.
    pub flush_bytes_max: u32,
    /// Maximum number of flushes in flight. A large flush may exceed it.
    pub flushes_in_flight_max: u32,
    /// Size of staged records at which a flush counts as large. It gains nothing from more
    /// batching, so it starts even while the disk is busy.
    pub long_flush_bytes: u32,
    /// Target number of sealed segments of normal size, raised to the total size of the snapshots
    /// if that is larger. Beyond it, the node takes snapshots so that it can free the oldest
    /// segment.
    pub sealed_segments_target: u32,
    /// Maximum number of sealed segments, raised to twice the total size of the snapshots if that
    /// is larger. Beyond it, lagging voters no longer pin the oldest segment and receive a snapshot
    /// instead.
    pub sealed_segments_max: u32,
    /// Size of a snapshot chunk. Must be a multiple of the block size.
    pub snapshot_chunk_bytes: u32,
    /// Idle time after which the journal writes a barrier mark: an empty flush that records that
    /// the earlier ones are durable.
    pub idle_mark_after: Nanos,
    /// Interval between scrub passes. The scrub finds corruption while intact copies still exist.
    pub scrub_every: Nanos,
    /// Maximum read rate of the scrub.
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
    /// Checks that the limits are consistent for a node with `groups` groups.
    ///
    /// # Errors
    /// [`FormatError::Segment`] if the largest flush would not fit a segment, or
    /// [`FormatError::SnapshotChunk`] for an invalid chunk size.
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

    /// Returns the size from which a chunk may leave a payload in the journal.
    pub(in crate::engine) fn lent_payload_bytes_min(&self) -> u32 {
        (self.flush_bytes_max / 1024).max(1)
    }

    /// Returns the memory for the maps and indexes of chunks.
    pub(in crate::engine) fn index_cache_bytes(&self) -> usize {
        4 * usize_of(self.flush_bytes_max.into())
    }

    /// Returns the maps of chunks that the census reads in a heartbeat: 64 with the default segments.
    pub(in crate::engine) fn census_maps(&self) -> usize {
        usize_of(self.segment_bytes >> 19).max(4)
    }

    /// Returns the size from which a payload is written without being copied into its flush.
    ///
    /// A flush holds few such payloads, so one system call can take all of its buffers. The
    /// alignment padding before one is less than half of its size.
    pub(in crate::engine) fn long_payload_bytes(&self) -> usize {
        (usize_of(u64::from(self.flush_bytes_max)) / LONG_PAYLOADS_MAX).max(2 * BLOCK_BYTES)
    }
}

/// Maximum number of zero-copy payloads in a flush.
const LONG_PAYLOADS_MAX: usize = 64;

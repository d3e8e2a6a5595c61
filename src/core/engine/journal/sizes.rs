//! Computes the largest flush and the smallest segment that a configuration allows.

use crate::engine::config::EngineConfig;
use crate::engine::disk::BLOCK_BYTES;
use crate::engine::journal::flush::COMMIT_BYTES;
use crate::engine::journal::footer::footer_bytes;
use crate::types::u64_of;

impl EngineConfig {
    /// Returns the size of a segment that holds the largest flush and both footers.
    pub(in crate::engine) fn segment_bytes_least(&self, groups: usize) -> u64 {
        self.flush_bytes_most(groups) + 2 * u64_of(footer_bytes(groups))
    }

    /// Returns the size of the largest flush.
    pub(in crate::engine) fn flush_bytes_most(&self, groups: usize) -> u64 {
        let block = u64_of(BLOCK_BYTES);
        // Besides its records, a flush holds the previous directory (at most half of that flush),
        // the padding before large payloads (less than half of their size), two more paddings, and
        // one commit index per group.
        let commits = u64_of(groups * COMMIT_BYTES);
        (2 * u64::from(self.flush_bytes_max) + commits).next_multiple_of(block) + 2 * block
    }
}

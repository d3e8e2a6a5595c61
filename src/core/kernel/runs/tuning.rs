//! The sizes by which one node builds and reads runs. Replicas may differ in all of them.

use crate::types::{Nanos, u64_of, usize_of};

/// Unstable: the sizes of a node's runs and caches.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Tuning {
    /// A group that this node leads writes a run once it has more hot rows than this. `None` writes none.
    pub hot_rows_max: Option<u64>,
    /// Commands wait for a freeze only beyond twice `hot_rows_max` and this many rows. A small share would otherwise
    /// make each batch wait for several tiny runs.
    pub slack_rows: u64,
    /// The blocks of runs that stay in memory.
    pub cache_bytes: usize,
    /// The unit in which runs are read.
    pub block_bytes: usize,
    /// The part of a run in one log entry.
    pub piece_bytes: usize,
    /// The runs of similar size that one merge joins, at least 2.
    pub merge_runs: usize,
    /// The hot rows that one step lists.
    pub listed_rows: usize,
    /// A node with runs trims its journal once that has been nearly idle for this long.
    pub trim_after: Nanos,
    /// The largest row that fits into an entry after a full piece.
    pub fitting_bytes: usize,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            hot_rows_max: None,
            slack_rows: 1024,
            cache_bytes: 64 << 20,
            block_bytes: 4096,
            piece_bytes: 512 << 10,
            merge_runs: 8,
            listed_rows: 8192,
            trim_after: Nanos::from_secs(10),
            fitting_bytes: usize::MAX,
        }
    }
}

impl Tuning {
    /// Divides the memory of a node. The rest is for the log, snapshots, connections and rows that stay hot.
    pub fn of_memory(bytes: u64) -> Self {
        let cache_bytes = usize_of((bytes / 4).min(u64::from(u32::MAX)));
        Self { hot_rows_max: Some(bytes / MEMORY_FOR_A_HOT_ROW), cache_bytes, ..Self::default() }
    }

    /// Returns the share of one of `groups`, whose entries may have `entry_bytes_max`.
    pub(crate) fn share(self, groups: usize, entry_bytes_max: u32) -> Self {
        let groups = groups.max(1);
        let half_entry_bytes = usize_of(u64::from(entry_bytes_max / 2));
        Self {
            hot_rows_max: self.hot_rows_max.map(|rows| rows.div_ceil(u64_of(groups))),
            cache_bytes: self.cache_bytes / groups,
            piece_bytes: self.piece_bytes.min(half_entry_bytes),
            fitting_bytes: half_entry_bytes.saturating_sub(PIECE_OVERHEAD_BYTES),
            ..self
        }
    }
}

/// A hot event takes about 160 bytes. A busy group may have twice its share, and a snapshot or a new run holds
/// further copies. So hot rows take up to a quarter of the memory.
const MEMORY_FOR_A_HOT_ROW: u64 = 2560;
/// The change and the frames of a piece, with the head of its last row.
const PIECE_OVERHEAD_BYTES: usize = 256;

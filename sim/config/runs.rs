//! The sizes by which the nodes of a run move rows to disk.
//!
//! Each node draws its own cache, down to none, and its own sizes of blocks, pieces and merges. The reference
//! executions and the models keep every row in memory. A replica's replies must equal theirs, and so must its state
//! once all rows are admitted.

use std::num::NonZeroU32;

use chronon_core::kernel::runs::Tuning;
use chronon_core::types::{Nanos, NodeId};

use super::Setup;
use crate::random::{Purpose, Randomness};

impl Setup {
    /// Gives two seeds in five so little memory that most rows are on disk, or any seed if `is_forced`.
    pub(super) fn draw_hot_rows(&mut self, is_forced: bool) {
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Config, 0, &[RUNS]);
        let hot_rows = NonZeroU32::new(*draw.pick(&[2, 6, 12, 24, 64]));
        self.hot_rows = hot_rows.filter(|_| is_forced || draw.below(5) < 2);
    }

    /// Draws the sizes of one node. Replicas must agree whatever theirs are.
    pub(crate) fn run_tuning(&self, node: NodeId) -> Tuning {
        let mut tuning = Tuning::default();
        let Some(hot_rows) = self.hot_rows else { return tuning };
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Config, node.get(), &[RUNS]);
        tuning.hot_rows_max = Some(hot_rows.get().into());
        tuning.cache_bytes = *draw.pick(&[0, 1000, 10_000, 1 << 20]);
        tuning.block_bytes = *draw.pick(&[64, 256, 4096]);
        tuning.piece_bytes = *draw.pick(&[200, 1000, 4096, 1 << 16]);
        tuning.merge_runs = *draw.pick(&[2, 3, 4, 8]);
        tuning.listed_rows = *draw.pick(&[1, 4, 64, 8192]);
        tuning.slack_rows = *draw.pick(&[0, 0, 0, tuning.slack_rows]);
        tuning.trim_after =
            *draw.pick(&[Nanos::default(), Nanos::from_millis(200), Nanos::from_secs(1), tuning.trim_after]);
        tuning
    }
}

/// Draw key for the memory of the nodes.
const RUNS: u64 = 184;

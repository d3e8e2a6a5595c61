//! Keeps the merges of a busy node in proportion to its other work.
//!
//! A piece of a merge takes as long as thousands of rows. Without a ration, the merges that a burst of timers
//! leaves behind would take most of the node's thread from the deliveries of those events.

use super::tuning::Tuning;
use crate::types::u64_of;

/// The bytes that one group's merges may write.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ration {
    /// False while merges may run at full speed.
    pub is_in_force: bool,
    /// Negative after a piece that was larger than the rest.
    bytes: i64,
    hot_rows: u64,
}

impl Ration {
    pub(super) fn has_room(&self) -> bool {
        !self.is_in_force || self.bytes > 0
    }

    pub(super) fn spend(&mut self, bytes: usize) {
        if self.bytes > 0 {
            self.bytes = self.bytes.saturating_sub_unsigned(u64_of(bytes));
        }
    }

    /// Each further hot row pays for the merges that it will cause.
    pub(super) fn follow_rows(&mut self, hot_rows: u64, tuning: &Tuning) {
        let new_rows = hot_rows.saturating_sub(core::mem::replace(&mut self.hot_rows, hot_rows));
        self.earn(new_rows.saturating_mul(BYTES_FOR_A_ROW), tuning);
    }

    /// Call it each second, so that a merge also ends under commands that add no rows.
    pub(crate) fn renew(&mut self, tuning: &Tuning) {
        self.earn(portion(tuning), tuning);
    }

    fn earn(&mut self, bytes: u64, tuning: &Tuning) {
        self.bytes =
            self.bytes.saturating_add_unsigned(bytes).min((PORTIONS_MAX * portion(tuning)).cast_signed());
    }
}

fn portion(tuning: &Tuning) -> u64 {
    u64_of(tuning.piece_bytes).max(PORTION_BYTES_MIN)
}

/// An event takes about 100 bytes of a run, and is merged once for each eightfold growth of its table.
const BYTES_FOR_A_ROW: u64 = 512;
const PORTION_BYTES_MIN: u64 = 4096;
/// Enough for the rows of one heartbeat.
const PORTIONS_MAX: u64 = 8;

#[cfg(test)]
mod tests {
    use super::{Ration, Tuning};

    fn spend_all(ration: &mut Ration, tuning: &Tuning) -> usize {
        core::iter::from_fn(|| ration.has_room().then(|| ration.spend(tuning.piece_bytes))).take(100).count()
    }

    #[test]
    fn rows_and_seconds_earn_pieces_and_a_burst_saves_few() {
        let tuning = &Tuning::default();
        let ration = &mut Ration::default();
        assert_eq!(spend_all(ration, tuning), 100);
        ration.is_in_force = true;
        for (hot_rows, pieces) in [(0, 0), (2048, 2), (1000, 0), (1001, 1), (1002, 0), (1_000_000, 8)] {
            ration.follow_rows(hot_rows, tuning);
            assert_eq!(spend_all(ration, tuning), pieces, "{hot_rows} rows");
        }
        ration.renew(tuning);
        assert_eq!(spend_all(ration, tuning), 1);
    }
}

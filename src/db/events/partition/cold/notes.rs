//! Moves a partition's results and details of attempts between memory and runs.
//!
//! A note never changes, and only a query reads it. A displaced one stays on disk until a command admits it, which drops it.

use core::ops::Bound;

use super::{OWN_ROW, Partition};
use crate::events::job_state::Journal;
use chronon_core::codec;
use chronon_core::kernel::runs::{Needs, Row, RowBatch, RowKey};

impl Partition {
    pub(super) fn list_notes(&self, lane: u8, after: Option<RowKey>, batch: &mut RowBatch) {
        let from = after.as_ref().map_or(Bound::Unbounded, |key| Bound::Excluded(&key.position));
        for (&position, part) in self.journal(lane).parts().range(from) {
            if batch.is_full() {
                return;
            }
            // The ids of events are offsets, which never have the highest bit.
            let key = RowKey { position, id: 1 << 63 | u64::from(lane) << 60 | position };
            batch.push_joined(key, [Some(part.offset), None], &codec::encode(part), part.weight());
        }
    }

    pub(super) fn evict_note(&mut self, row: Row<'_>) -> bool {
        self.journal_mut(row.lane).evict(row.key.position)
    }

    pub(super) fn admit_note(&mut self, row: Row<'_>) {
        self.journal_mut(row.lane).admit(row.key.position, codec::decode(row.value).expect(OWN_ROW));
    }

    pub(in crate::events) fn declare_notes(&self, offset: u64, needs: &mut Needs) {
        needs.tagged(self.table_id(), offset, u64::MAX);
    }

    pub(in crate::events) fn declare_displaced_notes(&self, needs: &mut Needs) {
        for lane in NOTE_LANES {
            let start = self.journal(lane).start();
            if self.cold.table.first(lane).is_some_and(|row| row.key.position + DISPLACED_BYTES_MIN < start) {
                needs.range(self.table_id(), lane, None, start - 1, DISPLACED_ROWS_MAX);
            }
        }
    }

    fn journal(&self, lane: u8) -> &Journal {
        if lane == RESULTS { &self.jobs.results } else { &self.jobs.attempts }
    }

    fn journal_mut(&mut self, lane: u8) -> &mut Journal {
        if lane == RESULTS { &mut self.jobs.results } else { &mut self.jobs.attempts }
    }
}

const ATTEMPTS: u8 = 4;
const RESULTS: u8 = 5;
pub(super) const NOTE_LANES: [u8; 2] = [ATTEMPTS, RESULTS];
/// Displaced notes leave in batches, so that few entries wait for a read.
const DISPLACED_BYTES_MIN: u64 = 256 << 10;
const DISPLACED_ROWS_MAX: u64 = 16_384;

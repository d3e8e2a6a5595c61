//! Counts the hot rows that a freeze must leave in memory. They are outside the budget, or each would cause another freeze.
//!
//! A row can become movable without a change in its table's size, as when a delivery is acknowledged. So the counts are
//! taken again while they matter.

use alloc::collections::BTreeMap;

use crate::kernel::runs::row::{LANES, RowBatch, RowKey};
use crate::kernel::runs::tiered::Tiered;
use crate::kernel::runs::tuning::Tuning;
use crate::types::Op;

#[derive(Clone, Debug, Default)]
pub(super) struct Pins {
    /// By table.
    counts: BTreeMap<u64, Count>,
    recount: Option<Recount>,
}

#[derive(Clone, Copy, Debug)]
struct Count {
    rows: u64,
    /// The applied op at the start of the last recount.
    recounted_at: Op,
}

#[derive(Clone, Copy, Debug)]
struct Recount {
    table: u64,
    lane: u8,
    after: Option<RowKey>,
    movable_rows: u64,
}

impl Pins {
    pub(super) fn set(&mut self, table: u64, rows: u64) {
        self.counts.insert(table, Count { rows, recounted_at: Op::GENESIS });
        self.recount.take_if(|recount| recount.table == table);
    }

    /// Takes the pinned rows off the hot rows of each table.
    pub(super) fn subtract(&mut self, state: &dyn Tiered, tables: &mut [(u64, u64)]) {
        self.counts.retain(|id, count| count.rows > 0 && state.table(*id).is_some());
        for (id, hot_rows) in tables {
            if let Some(count) = self.counts.get_mut(id) {
                count.rows = count.rows.min(*hot_rows);
                *hot_rows -= count.rows;
            }
        }
    }

    /// Lists one batch of rows. Returns true if that has lowered a count.
    pub(super) fn recount(
        &mut self,
        state: &dyn Tiered,
        applied: Op,
        negligible_rows: u64,
        tuning: &Tuning,
    ) -> bool {
        let Some(mut recount) = self.recount.take().or_else(|| self.begin_recount(applied, negligible_rows))
        else {
            return false;
        };
        while recount.lane < LANES && state.table(recount.table).is_some() {
            let mut batch = RowBatch::after(recount.after, tuning);
            state.list(recount.table, recount.lane, recount.after, &mut batch);
            recount.movable_rows += batch.listed();
            if batch.is_full() {
                self.recount = Some(Recount { after: batch.last, ..recount });
                return false;
            }
            recount.lane += 1;
            recount.after = None;
        }
        let table = state.tables().into_iter().find(|(id, _)| *id == recount.table);
        let pinned_rows = table.map_or(0, |(_, hot_rows)| hot_rows.saturating_sub(recount.movable_rows));
        let count = self.counts.get_mut(&recount.table).filter(|count| pinned_rows < count.rows);
        let Some(count) = count else { return false };
        count.rows = pinned_rows;
        true
    }

    fn begin_recount(&mut self, applied: Op, negligible_rows: u64) -> Option<Recount> {
        let pinned_rows = self.counts.values().fold(0, |sum: u64, count| sum.saturating_add(count.rows));
        if pinned_rows <= negligible_rows {
            return None;
        }
        let outdated = self.counts.iter_mut().filter(|(_, count)| count.recounted_at < applied);
        let (table, count) = outdated.min_by_key(|(_, count)| count.recounted_at)?;
        count.recounted_at = applied;
        Some(Recount { table: *table, lane: 0, after: None, movable_rows: 0 })
    }
}

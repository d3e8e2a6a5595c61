//! The interface of a state whose rows can move to disk.

use alloc::vec::Vec;

use super::needs::Needs;
use super::row::{Row, RowBatch, RowKey};
use super::run::Run;
use super::table::ColdTable;
use crate::types::{Op, Timestamp};

/// A state whose rows can move between memory and disk. It has any number of tables, each with an id.
///
/// Moving a row must not change any reply. Like `apply`, all methods must be deterministic. A panic in one stops
/// the node.
pub trait Tiered {
    /// Returns the id of each table, and the number of its hot rows.
    fn tables(&self) -> Vec<(u64, u64)>;

    /// Returns the runs of a table. The state owns them, and writes them to its snapshot with [`ColdTable::parts`].
    fn table(&self, id: u64) -> Option<&ColdTable>;

    /// Like [`Self::table`].
    fn table_mut(&mut self, id: u64) -> Option<&mut ColdTable>;

    /// Adds the hot rows of a lane that follow `after` to `batch`, in ascending order, until it is full.
    fn list(&self, table: u64, lane: u8, after: Option<RowKey>, batch: &mut RowBatch);

    /// Removes a row from memory, and returns true, if [`Self::list`] would still give exactly this row.
    fn evict(&mut self, table: u64, row: Row<'_>) -> bool;

    /// Puts an evicted row back into memory.
    fn admit(&mut self, table: u64, row: Row<'_>);

    /// Declares the rows that must return to memory together with this one. Their own companions are not asked for.
    /// The default declares none.
    fn declare_companions(&self, _table: u64, _row: Row<'_>, _needs: &mut Needs) {}

    /// Tells the state that [`ColdTable::first`] may have changed. The default does nothing.
    fn follow_table(&mut self, _table: u64) {}

    /// Returns true if a timer that is due at `now` will delete data. The node then does not slow the timers of a
    /// full disk. The default returns false.
    fn is_deletion_due(&self, _now: Timestamp) -> bool {
        false
    }

    /// Returns false if no table has a run. The node asks this before each entry and query, so a state with many
    /// tables should remember the answer. True is always safe.
    fn has_runs(&self) -> bool {
        self.tables().into_iter().any(|(id, _)| self.table(id).is_some_and(|table| !table.is_empty()))
    }
}

/// Returns the op of the oldest entry that holds a part of a run.
pub(crate) fn oldest_piece(state: &dyn Tiered) -> Option<Op> {
    tables_with_runs(state).into_iter().flat_map(|table| &table.runs).filter_map(|run| run.oldest).min()
}

/// Returns the size of all runs, with their dead rows.
pub fn bytes_in_runs(state: &dyn Tiered) -> u64 {
    tables_with_runs(state).into_iter().flat_map(|table| &table.runs).map(Run::bytes).sum()
}

/// Returns the op and the size of each entry that holds a part of a run.
pub(crate) fn pieces(state: &dyn Tiered) -> impl Iterator<Item = (Op, u32)> {
    let runs = tables_with_runs(state).into_iter().flat_map(|table| &table.runs);
    runs.flat_map(|run| run.pieces.values()).map(|piece| (piece.op, piece.bytes))
}

fn tables_with_runs(state: &dyn Tiered) -> Vec<&ColdTable> {
    if !state.has_runs() {
        return Vec::new();
    }
    state.tables().into_iter().filter_map(|(id, _)| state.table(id)).collect()
}

//! A second reference execution, which moves rows to runs as the log says. It must not differ from the one that keeps
//! them in memory: neither in its replies and timers, nor in its state once all rows are back.

use bytes::Bytes;
use chronon_core::collections::PersistentMap;
use chronon_core::kernel::runs::{Tiered, Tuning, admit_all};
use chronon_core::kernel::{ChrApplication, Executor, RunWriter};
use chronon_core::types::{Entry, EntryHeader, GroupInit, Hash, Op, Timestamp};

use super::slices::saved;
use crate::panics::GUARD;

#[derive(Clone)]
pub(crate) struct WithRuns<A: ChrApplication> {
    pub(crate) executor: Executor<A>,
    /// The payloads of the entries that have changed runs.
    changes: PersistentMap<Op, Bytes>,
    /// The entries until the states are compared again.
    rests: usize,
}

impl<A: ChrApplication> WithRuns<A> {
    pub(crate) fn new(application: A, init: &GroupInit) -> Self {
        let executor = Executor::new(application, init.clone()).guarded(GUARD);
        Self { executor, changes: PersistentMap::default(), rests: 0 }
    }

    pub(crate) fn has_had_runs(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Returns the payload of an entry that has changed a run.
    pub(crate) fn change(&self, op: Op) -> Option<Bytes> {
        self.changes.get(&op).cloned()
    }

    /// Moves all that it can to disk, and returns the number of rows that stay in memory.
    pub(crate) fn count_pinned_rows(mut self, mut head: EntryHeader) -> Result<u64, String> {
        let tuning = Tuning { hot_rows_max: Some(0), ..Tuning::default() };
        let mut writer = RunWriter::default();
        for _ in 0..FREEZE_STEPS {
            let Some(entry) = writer.step(&self.executor, &head, &|op| self.change(op), &tuning) else {
                continue;
            };
            self.changes.insert(entry.op(), entry.payload().clone());
            let applied = self.executor.apply_with_runs(&entry, &|op| self.changes.get(&op).cloned());
            applied.map_err(|halt| halt.what)?;
            head = *entry.header();
        }
        let tables = self.executor.application().tiered(self.executor.state()).map(Tiered::tables);
        Ok(tables.into_iter().flatten().map(|(_, rows)| rows).sum())
    }

    /// Applies the entry after which the execution in memory has this state and digest.
    pub(crate) fn follow(&mut self, entry: &Entry, in_memory: &A::State, digest: Hash) -> Result<(), String> {
        let op = entry.op();
        if entry.header().changes_run() {
            self.changes.insert(op, entry.payload().clone());
        }
        let differs =
            |what: &str| format!("op {op}: expected rows on disk to change nothing, but with them {what}");
        let applied = self.executor.apply_with_runs(entry, &|op| self.changes.get(&op).cloned());
        applied.map_err(|halt| differs(&halt.what))?;
        if self.executor.digest() != digest {
            return Err(differs("a reply differs; the application may use a row that it has not declared"));
        }
        // All overdue times mean the next entry. A deleted table takes its overdue timers with it.
        let effective = |due: Option<Timestamp>| due.map(|due| due.max(entry.header().timestamp().next()));
        let found = effective(self.executor.next_wakeup());
        let expected = effective(self.executor.application().next_wakeup(in_memory));
        if found != expected {
            return Err(differs(&format!("the next wake-up is at {found:?} and not at {expected:?}")));
        }
        self.rests = self.rests.saturating_sub(1);
        // An application may drop a table at once, while it frees rows in memory over the wake-ups that follow.
        let is_at_rest =
            self.executor.next_wakeup().is_none_or(|due| due > entry.header().timestamp().next());
        if self.has_had_runs() && self.rests == 0 && is_at_rest {
            self.compare(in_memory).map_err(differs)?;
        }
        Ok(())
    }

    /// Passes the state through its snapshot, and puts all its rows back into memory.
    fn compare(&mut self, in_memory: &A::State) -> Result<(), &'static str> {
        let application = self.executor.application();
        let mut state = application.genesis(self.executor.init());
        for slice in saved(application, self.executor.state()) {
            let restored = application.restore(&mut state, self.executor.schema(), &slice);
            restored.map_err(|_| "the application rejects its own snapshot")?;
        }
        if application.next_wakeup(&state) != self.executor.next_wakeup() {
            return Err("a restored state has another next wake-up");
        }
        if application.oldest_referenced_op(&state) != application.oldest_referenced_op(in_memory) {
            return Err("a restored state has another oldest referenced op");
        }
        if let Some(tables) = application.tiered_mut(&mut state) {
            admit_all(tables, &|op| self.change(op));
        }
        let expected = saved(application, in_memory);
        self.rests = COMPARED_EVERY + expected.iter().map(Vec::len).sum::<usize>() / BYTES_AN_ENTRY;
        if saved(application, &state) == expected { Ok(()) } else { Err("the state differs") }
    }
}

/// The least number of entries between two comparisons. Each `BYTES_AN_ENTRY` bytes of state add one.
const COMPARED_EVERY: usize = 8;
const BYTES_AN_ENTRY: usize = 256;
/// Enough to freeze every lane of a few small tables, and to merge their runs.
const FREEZE_STEPS: usize = 80;

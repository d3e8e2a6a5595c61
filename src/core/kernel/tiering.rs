//! Applies entries to a state that has rows on disk. An entry waits until the rows that it needs have been read.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::kernel::application::ChrApplication;
use crate::kernel::executor::{Executed, Executor};
use crate::kernel::halt::Halt;
use crate::kernel::runs::{self, BlockCache, Builder, ChangeOutcome, Reads, Search, Source, Tuning};
use crate::types::{Entry, EntryHeader, Marks, NoMarks, Op, StoredKind};

/// The search for the rows of one executor's next entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct Applier {
    search: Option<Search>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Applied {
    Now,
    /// The caller must serve [`Applier::reads`], and then pass the same entry again.
    AfterReads,
}

/// Writes runs as a primary does, for an executor without a cluster.
#[derive(Clone, Debug, Default)]
pub struct RunWriter(Builder);

impl RunWriter {
    /// Takes one step. Returns the entry after `head` if that is complete, and the caller must then apply it.
    pub fn step<A: ChrApplication>(
        &mut self,
        executor: &Executor<A>,
        head: &EntryHeader,
        log: &dyn Fn(Op) -> Option<Bytes>,
        tuning: &Tuning,
    ) -> Option<Entry> {
        let state = executor.tiered()?;
        self.0.follow(head.op());
        self.0.recount_pins(state, head.op(), tuning);
        self.0.survey(state, tuning);
        let payload = self.0.step(state, log, tuning)?;
        let entry = Entry::next_of_kind(head, StoredKind::Run, head.view(), head.timestamp().next(), payload);
        self.0.proposed(entry.op());
        Some(entry)
    }

    /// Moves the pieces below `op` into later entries, so that the archive can drop theirs.
    pub fn move_pieces_below(&mut self, op: Op) {
        self.0.move_below = op;
    }
}

impl Applier {
    /// Like [`Executor::apply`], but it moves rows between memory and runs.
    pub(crate) fn apply<A: ChrApplication>(
        &mut self,
        executor: &mut Executor<A>,
        entry: &Entry,
        source: &mut Source<'_>,
        executed: &mut Vec<Executed>,
        marks: &mut dyn Marks,
    ) -> Result<Applied, Halt> {
        if let Some(mut search) = self.search.take().or_else(|| executor.search_for_entry(entry)) {
            let state = executor
                .application
                .tiered_mut(&mut executor.state)
                .expect("`tiered_mut` agrees with `tiered`");
            if !search.advance(state, source) {
                self.search = Some(search);
                return Ok(Applied::AfterReads);
            }
            search.admit(state);
        }
        if entry.header().changes_run()
            && let Some(state) = executor.application.tiered_mut(&mut executor.state)
            && runs::apply_change(state, entry.op(), entry.payload()) == ChangeOutcome::OutdatesBlocks
        {
            let live: BTreeSet<Op> = runs::pieces(state).map(|(op, _)| op).collect();
            source.cache.retain(|op| live.contains(&op));
        }
        executor.apply_in_memory(entry, executed, marks).map(|()| Applied::Now)
    }

    pub(crate) fn reads(&mut self) -> Option<&mut Reads> {
        self.search.as_mut().map(|search| &mut search.reads)
    }
}

impl<A: ChrApplication> Executor<A> {
    /// Applies an entry as a node does. `log` returns the payload of each earlier change of a run.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub fn apply_with_runs(&mut self, entry: &Entry, log: &dyn Fn(Op) -> Option<Bytes>) -> Result<(), Halt> {
        let source = &mut Source { cache: &mut BlockCache::default(), log };
        let applied = Applier::default().apply(self, entry, source, &mut Vec::new(), &mut NoMarks)?;
        assert!(applied == Applied::Now, "the log has all pieces");
        Ok(())
    }

    /// Answers a query as a node does. `log` is that of [`Self::apply_with_runs`].
    ///
    /// # Errors
    /// As [`Self::query`].
    pub fn query_with_runs(
        &self,
        request: A::QueryRequest,
        log: &dyn Fn(Op) -> Option<Bytes>,
    ) -> Result<A::QueryResponse, String> {
        let mut state = self.state.clone();
        if let Some(mut search) = self.search_for_query(&request) {
            let tables = self.application.tiered_mut(&mut state).expect("`tiered_mut` agrees with `tiered`");
            let is_complete = search.advance(tables, &mut Source { cache: &mut BlockCache::default(), log });
            assert!(is_complete, "the log has all pieces");
            search.admit_to_copy(tables);
        }
        self.query_state(&state, self.applied(), request)
    }

    /// Returns the op of the oldest entry that holds a part of a run.
    pub fn oldest_piece(&self) -> Option<Op> {
        runs::oldest_piece(self.tiered()?)
    }
}

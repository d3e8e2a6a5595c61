//! Reads the records that a page of a log refers to.

use std::sync::Arc;

use chronon_core::types::GroupId;
use chronon_db::events::{LogRun, Stored};

use crate::records::Record;
use crate::shared::CachedEntry;
use crate::task::{Catch, Context, Next, Patience, Step, Value};
use crate::units::usize_of;

/// A position in the runs of a page.
#[derive(Clone, Copy, Default)]
pub(super) struct Cursor {
    run: usize,
    /// The records of that run that were read.
    taken: u32,
}

/// Records, and the entry or excerpt that holds them.
pub(super) type Piece = (LogRun, Arc<CachedEntry>);

impl Cursor {
    pub(super) fn is_at_end(self, runs: &[LogRun]) -> bool {
        self.run == runs.len()
    }

    /// Reads the next records, all of one log entry. `later` has the runs that the caller needs after `runs`.
    pub(super) fn read<'a>(
        &mut self,
        cx: &mut Context<'_>,
        group: GroupId,
        runs: &'a [LogRun],
        later: impl Iterator<Item = &'a LogRun>,
        patience: Patience,
    ) -> Step<Arc<Vec<Piece>>> {
        let Some(first) = self.rest(runs) else { return Ok(Arc::default()) };
        let others = runs[self.run + 1..].iter().chain(later).map(|run| (run.stored, run.count));
        let holder = cx.holder(
            group,
            first.stored,
            [(first.stored, first.count)].into_iter().chain(others),
            patience,
        )?;
        let mut cursor = *self;
        let (cursor, pieces) = cx.once(|shared| {
            let op = first.stored.op;
            let mut pieces = vec![cursor.take(first, holder)];
            while let Some(rest) = cursor.rest(runs).filter(|rest| rest.stored.op == op)
                && let Some(holder) = shared.payloads.holder(group, rest.stored)
            {
                pieces.push(cursor.take(rest, Arc::clone(holder)));
            }
            (cursor, Arc::new(pieces))
        })?;
        *self = cursor;
        Ok(pieces)
    }

    /// Leaves the next records to [`read_ahead`] and returns true, if they exceed `room_bytes` and are not cached.
    pub(super) fn defer(
        self,
        cx: &mut Context<'_>,
        group: GroupId,
        runs: &[LogRun],
        room_bytes: usize,
    ) -> Step<bool> {
        let Some(run) = self.rest(runs).filter(|run| self.taken == 0 && usize_of(run.bytes) > room_bytes)
        else {
            return Ok(false);
        };
        cx.once(|shared| {
            let is_missing = shared.payloads.holder(group, run.stored).is_none();
            if is_missing {
                shared.read_ahead.offer(&mut shared.scheduler, group, run);
            }
            is_missing
        })
    }

    /// Returns the unread part of the current run.
    fn rest(self, runs: &[LogRun]) -> Option<LogRun> {
        let mut rest = *runs.get(self.run)?;
        (rest.seq, rest.stored) = nth(&rest, self.taken);
        rest.count -= self.taken;
        Some(rest)
    }

    fn take(&mut self, mut rest: LogRun, holder: Arc<CachedEntry>) -> Piece {
        let held = holder.items_from(rest.stored);
        if held < rest.count {
            rest.count = held;
            self.taken += held;
        } else {
            *self = Self { run: self.run + 1, taken: 0 };
        }
        (rest, holder)
    }
}

/// Reads records into the cache while their consumers are busy with the previous ones.
pub(crate) fn read_ahead(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat((), |cx, ()| {
        match cx.once(|shared| shared.read_ahead.runs.pop_front())? {
            // The fetch that needs these records repeats a failed read, and reports its failure.
            Some((group, run)) => {
                _ = cx.holder(group, run.stored, [(run.stored, run.count)], Patience::Short).catch()?;
            }
            None => cx.await_read_ahead()?,
        }
        Ok(Next::Again)
    })
}

/// Returns the offset and the location of a run's event.
pub(super) fn nth(run: &LogRun, index: u32) -> (u64, Stored) {
    (run.seq + u64::from(index), Stored { item: run.stored.item + index, ..run.stored })
}

/// Returns each record's offset, and the result of `map` for it.
pub(crate) fn map_records<T: Value>(
    cx: &mut Context<'_>,
    group: GroupId,
    runs: &[LogRun],
    map: impl Fn(&Record<'_>) -> T,
) -> Step<Arc<Vec<(u64, T)>>> {
    let (_, all) = cx.collect(Cursor::default(), |cx, cursor, all| {
        for (run, entry) in cursor.read(cx, group, runs, std::iter::empty(), Patience::Full)?.iter() {
            for (offset, stored) in (0..run.count).map(|index| nth(run, index)) {
                all.push((offset, entry.with_record(stored, run.due_ms, &map)?));
            }
        }
        Ok(Next::again_if(!cursor.is_at_end(runs)))
    })?;
    Ok(all)
}

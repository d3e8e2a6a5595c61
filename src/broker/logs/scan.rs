//! Reads the records that a page of a log refers to.

use std::sync::Arc;

use chronon_core::events::{LogRun, Stored};
use chronon_core::types::GroupId;

use crate::records::Record;
use crate::task::{Context, Next, Patience, Step, Value};

/// Returns the runs at the front that lie in one log entry.
pub(super) fn first_entry(runs: &[LogRun]) -> Option<&[LogRun]> {
    runs.chunk_by(|one, next| one.stored.op == next.stored.op).next()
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
    let (_, all) = cx.collect(0, |cx, done, all| {
        let Some(runs) = first_entry(&runs[*done..]) else { return Ok(Next::Done) };
        let entry = cx.payloads(group, runs[0].stored.op, Patience::Full)?;
        for run in runs {
            for (offset, stored) in (0..run.count).map(|index| nth(run, index)) {
                all.push((offset, entry.with_record(stored, run.due_ms, &map)?));
            }
        }
        *done += runs.len();
        Ok(Next::Again)
    })?;
    Ok(all)
}

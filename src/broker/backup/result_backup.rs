//! Saves the results of jobs with their events, and restores them. Both need schema 4.

use std::sync::Arc;

use chronon_core::kernel::Schema;
use chronon_core::types::Blob;
use chronon_db::events::{command, query};
use chronon_db::model::Feature;

use super::cut::Cut;
use super::resume;
use crate::api::{BackedUpEvent, Partition, RestoreProgress};
use crate::task::{Context, Step};
use crate::topics;

/// The results of one event, each with its consumer group.
pub(super) type Results = Vec<(String, Blob)>;

/// Reads the results of a page of events, several events at a time.
#[derive(Clone)]
pub(super) struct ResultReader {
    /// False once the partition is known to have none.
    may_have_results: bool,
    /// The position in the page of the first event of `ahead`.
    first: usize,
    ahead: Arc<Vec<Results>>,
}

impl ResultReader {
    pub(super) fn open(cx: &mut Context<'_>, cut: &Cut, partition: &Partition) -> Step<Self> {
        let (_, schema) = cut.ask(cx, partition, query::Schema)?;
        let may_have_results = schema.is_some_and(|number| Schema(*number).has(Feature::SafeDefaults));
        Ok(Self { may_have_results, first: 0, ahead: Arc::default() })
    }

    /// Returns the results of the event at position `index`, which must not fall. `offsets` start with that event.
    pub(super) fn read(
        &mut self,
        cx: &mut Context<'_>,
        cut: &Cut,
        partition: &Partition,
        index: usize,
        offsets: impl Iterator<Item = u64>,
    ) -> Step<Results> {
        if self.may_have_results && index >= self.first + self.ahead.len() {
            let offsets = offsets.take(EVENTS_AT_ONCE).collect();
            let query = query::Results { topic: partition.name(), offsets };
            let lists = cut.ask(cx, partition, query)?.1.unwrap_or_default();
            self.may_have_results = !lists.is_empty();
            self.first = index;
            self.ahead = lists;
        }
        Ok(self.ahead.get(index - self.first).cloned().unwrap_or_default())
    }
}

/// Gives restored events their results. Each row has an event's new offset.
pub(super) fn restore(cx: &mut Context<'_>, partition: &Partition, rows: &[(u64, String, Blob)]) -> Step<()> {
    if rows.is_empty() {
        return Ok(());
    }
    topics::require_newest_schema(cx, partition.group)?;
    cx.each(&Vec::from_iter(rows.chunks(RESULTS_AT_ONCE)), |cx, chunk| {
        topics::command(
            cx,
            partition,
            &command::RestoreResults { topic: partition.name(), rows: chunk.to_vec() },
        )
    })?;
    Ok(())
}

/// Adds the results that an earlier attempt has not given to the events that it has restored.
pub(super) fn complete(
    cx: &mut Context<'_>,
    progress: &RestoreProgress,
    events: &[&BackedUpEvent],
) -> Step<()> {
    let with_results = events.iter().filter(|record| !record.results.is_empty());
    let present: Vec<_> = with_results
        .filter_map(|record| Some((resume::place_of(progress, record)?, &record.results)))
        .collect();
    cx.each(&present, |cx, &((partition_id, offset), saved)| {
        let partition = topics::partition(cx, partition_id)?;
        let query = query::Outcome { topic: partition.name(), offset };
        let Some(outcome) = topics::ask(cx, &partition, query)? else {
            return Ok(());
        };
        // A result that a consumer has given since must stay its group's newest.
        let missing =
            saved.iter().filter(|(group, _)| outcome.results.iter().all(|(known, _)| known != group));
        let rows: Vec<_> = missing.map(|(group, result)| (offset, group.clone(), result.clone())).collect();
        restore(cx, &partition, &rows)
    })?;
    Ok(())
}

pub(super) fn bytes_of(results: &[(String, Blob)]) -> usize {
    results.iter().map(|(group, result)| group.len() + result.as_slice().len() + RESULT_BYTES).sum()
}

/// A query brings the notes of all its events into the node's memory.
const EVENTS_AT_ONCE: usize = 32;
/// The limit of a command.
const RESULTS_AT_ONCE: usize = 4096;
/// The bytes of a result beside its texts.
const RESULT_BYTES: usize = 32;

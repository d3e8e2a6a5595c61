//! Reads events into a reply, within the size of a page and the memory budget.

use std::sync::Arc;

use chronon_db::events::{EventData, Stored};

use crate::api::{CallId, Partition, StoredEvent, delivery_bytes};
use crate::task::Next;
use crate::task::{Context, Step};

/// The position of an event that a listing has found.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Found<'a> {
    pub partition: &'a Partition,
    pub offset: u64,
    pub due_ms: i64,
    pub stored: Stored,
}

/// The size of a page so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PageSize {
    bytes: usize,
}

impl Found<'_> {
    /// Reads the event, and returns it with its size in a response.
    pub(crate) fn read(self, cx: &mut Context<'_>) -> Step<(StoredEvent, usize)> {
        let Self { partition, offset, due_ms, stored } = self;
        let event = cx.event(partition.group, stored)?;
        let bytes = delivery_bytes(&partition.topic.name, &event);
        Ok((StoredEvent { partition: partition.clone(), offset, due_ms, event }, bytes))
    }

    /// Reads the event as the only one of a reply.
    pub(crate) fn read_for(self, cx: &mut Context<'_>, call: CallId) -> Step<StoredEvent> {
        cx.reserved(call, |cx| self.read(cx))
    }
}

impl PageSize {
    /// Reads the page's next row, which has `extra_bytes` beside its event. Returns `None` if the page
    /// or the budget is too full for it. The first row always fits, so that paging makes progress.
    pub(crate) fn add(
        &mut self,
        cx: &mut Context<'_>,
        call: CallId,
        found: Found<'_>,
        extra_bytes: usize,
    ) -> Step<Option<StoredEvent>> {
        let read = |cx: &mut Context<'_>| found.read(cx).map(|(event, bytes)| (event, bytes + extra_bytes));
        if self.bytes == 0 {
            let (event, bytes) =
                cx.reserved(call, |cx| read(cx).map(|(event, bytes)| ((event, bytes), bytes)))?;
            self.bytes = bytes + TOKEN_BYTES_MAX;
            return Ok(Some(event));
        }
        let (event, bytes) = read(cx)?;
        // Waiting for the budget here could deadlock, because this page holds a part of it.
        if self.bytes + bytes > cx.config().limits.page_bytes || !cx.try_reserve(call, bytes)? {
            return Ok(None);
        }
        self.bytes += bytes;
        Ok(Some(event))
    }
}

/// Reads events one after the other, and keeps only a verdict on each.
pub(crate) fn judge_events(
    cx: &mut Context<'_>,
    partition: &Partition,
    places: &[Stored],
    judge: impl Fn(&EventData) -> bool,
) -> Step<Arc<Vec<bool>>> {
    let ((), verdicts) = cx.collect((), |cx, (), verdicts| {
        let [next, later @ ..] = &places[verdicts.len()..] else { return Ok(Next::Done) };
        let (_, event) = cx.next_event(partition.group, *next, later.iter().copied())?;
        verdicts.push(judge(&event));
        Ok(Next::Again)
    })?;
    Ok(verdicts)
}

/// Returns the number of rows that a call asks for, where 0 means `default`.
pub(super) fn row_limit(cx: &Context<'_>, limit: u32, default: usize) -> usize {
    let wanted = if limit == 0 { default } else { crate::units::usize_of(limit).min(ROWS_MAX) };
    cx.config().limits.page_items(wanted)
}

/// The maximum number of rows in a page. A partition lists as many at once.
pub(super) const ROWS_MAX: usize = 1000;
/// Room for the token of the next page.
const TOKEN_BYTES_MAX: usize = 128;

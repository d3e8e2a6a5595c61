//! Lists the events of a topic, one page at a time: scheduled ones by due time, or any by status.

use std::cmp::Ordering;
use std::sync::Arc;

use chronon_core::collections::sorted::Order as _;
use chronon_db::events::{
    DeliveryState, EventStatus, EventsQuery, EventsView, KeptFrom, KeptView, Statuses, Stored, query,
};

use super::page::judge_events;
use super::page::{Found, PageSize, ROWS_MAX, row_limit};
use crate::api::{
    CallId, EventFilter, KnownTopic, ListEvents, ListScheduled, ListedEvent, Page, Partition, Refused,
    StoredEvent,
};
use crate::task::{Context, Next, Step};
use crate::topics;
use crate::topics::Outage;

/// A listed event, before its payload has been read.
struct Row {
    mark: Mark,
    seq: Option<u64>,
    offset: u64,
    due_ms: i64,
    stored: Stored,
    delivery: Option<(DeliveryState, EventStatus)>,
}

/// A row's position in its partition: its ready sequence number, or its due time and offset.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct Mark {
    due_ms: i64,
    number: u64,
}

/// The start of a page by status: after row `last` of the topic's partition at `index`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct Cursor {
    index: usize,
    last: Option<Mark>,
}

/// The last event of a page by due time: its due time, partition and offset.
type Last = (i64, i32, u64);

pub(crate) fn scheduled(
    cx: &mut Context<'_>,
    call: CallId,
    request: &ListScheduled,
) -> Step<Page<StoredEvent>> {
    let known = topics::existing(cx, &request.topic)?;
    scheduled_in(cx, call, &[known], request.limit, &request.page)
}

/// Merges the scheduled events of some topics by due time.
pub(super) fn scheduled_in(
    cx: &mut Context<'_>,
    call: CallId,
    all: &[Arc<KnownTopic>],
    limit: u32,
    page: &str,
) -> Step<Page<StoredEvent>> {
    let limit = row_limit(cx, limit, ROWS_MAX);
    let last = read_last(page)?;
    let at_once = cx.config().limits.page_items(PARTITIONS_AT_ONCE);
    let outage = Outage::of_topics(cx, call, all)?;
    let partitions: Arc<[Partition]> = cx.once(|shared| {
        all.iter().flat_map(|known| outage.spared(&shared.placement.partitions(known))).collect()
    })?;
    let (_, rows) = cx.repeat((0, Arc::new(Vec::new())), |cx, (index, earliest)| {
        let Some(partitions) = partitions.chunks(at_once).nth(*index) else {
            return Ok(Next::Done);
        };
        let views = topics::ask_all(cx, partitions, |partition| query::Scheduled {
            topic: partition.name(),
            after: last.map(|last| behind(last, partition.id)),
        })?;
        let rows = Arc::make_mut(earliest);
        for (partition, view) in partitions.iter().zip(views.iter()) {
            let Some(scheduled) = view else { continue };
            rows.extend(scheduled.iter().take(limit).map(|row| (partition.clone(), row.clone())));
        }
        rows.order_by_key(|(partition, row)| (row.due_ms, partition.id, row.offset));
        rows.truncate(limit);
        *index += 1;
        Ok(Next::Again)
    })?;
    let (_, events) = cx.collect(PageSize::default(), |cx, size, events| {
        let Some((partition, row)) = rows.get(events.len()) else { return Ok(Next::Done) };
        let neighbours = rows[events.len()..].iter().filter(|(other, _)| other.group == partition.group);
        cx.prefetch(partition.group, neighbours.map(|(_, row)| row.stored))?;
        let found = Found { partition, offset: row.offset, due_ms: row.due_ms, stored: row.stored };
        let Some(event) = size.add(cx, call, found, 0)? else { return Ok(Next::Done) };
        events.push(event);
        Ok(Next::Again)
    })?;
    // A partition lists a limited number at once, so more may follow a full page.
    let last = events.last().filter(|_| rows.len() == limit || events.len() < rows.len());
    let next = last.map(|last| format!("{}:{}:{}", last.due_ms, last.partition.id, last.offset));
    Ok(Page { rows: events.to_vec(), next: next.unwrap_or_default() })
}

pub(crate) fn search(
    cx: &mut Context<'_>,
    call: CallId,
    request: &ListEvents,
    filter: &EventFilter,
) -> Step<Page<ListedEvent>> {
    filter.check()?;
    let limit = row_limit(cx, request.limit, ROWS_DEFAULT);
    let start = Cursor::read(&request.page)?;
    let reads_max =
        cx.config().limits.page_items(if filter.needs_content() { FILTERED_READS_MAX } else { READS_MAX });
    let known = topics::existing(cx, &request.topic)?;
    let partitions = cx.placement().partitions(&known);
    let outage = Outage::left_out(cx, call, &partitions)?;
    let ((cursor, ..), events) =
        cx.collect((start, PageSize::default(), 0), |cx, (cursor, size, reads), events| {
            let Some(partition) = partitions.get(cursor.index).filter(|_| *reads < reads_max) else {
                return Ok(Next::Done);
            };
            let read = |cx: &mut Context<'_>| {
                let Some((rows, last_scanned)) = read_rows(cx, partition, request, filter, cursor.last)?
                else {
                    return Ok(None);
                };
                Ok(Some(Arc::new((matching(cx, partition, rows, filter)?, last_scanned))))
            };
            let scanned = if outage.spares(partition) { cx.scope(read)? } else { None };
            let Some((rows, last_scanned)) = scanned.as_deref() else {
                *cursor = Cursor { index: cursor.index + 1, last: None };
                return Ok(Next::Again);
            };
            *reads += 1;
            let room = limit - events.len();
            let (grown, listed) = cx.collect(*size, |cx, size, listed| {
                let Some(row) = rows.get(listed.len()).filter(|_| listed.len() < room) else {
                    return Ok(Next::Done);
                };
                cx.prefetch(
                    partition.group,
                    rows[listed.len()..room.min(rows.len())].iter().map(|row| row.stored),
                )?;
                let found = Found { partition, offset: row.offset, due_ms: row.due_ms, stored: row.stored };
                let extra_bytes =
                    row.delivery.as_ref().map_or(0, |(state, _)| state_bytes(state) + request.group.len());
                let Some(event) = size.add(cx, call, found, extra_bytes)? else { return Ok(Next::Done) };
                listed.push(ListedEvent { event, seq: row.seq, delivery: row.delivery.clone() });
                Ok(Next::Again)
            })?;
            *size = grown;
            events.extend(listed.iter().cloned());
            let is_cut = listed.len() < rows.len();
            cursor.last = if is_cut {
                rows[..listed.len()].last().map(|row| row.mark).or(cursor.last)
            } else {
                Some(*last_scanned)
            };
            Ok(Next::again_if(!is_cut && events.len() < limit))
        })?;
    let next = if cursor.index < partitions.len() { cursor.show() } else { String::new() };
    Ok(Page { rows: events.to_vec(), next })
}

/// Leaves out the rows that a filter excludes.
fn matching(
    cx: &mut Context<'_>,
    partition: &Partition,
    mut rows: Vec<Row>,
    filter: &EventFilter,
) -> Step<Vec<Row>> {
    rows.retain(|row| filter.admits_due(row.due_ms));
    if filter.needs_content() {
        let places: Vec<Stored> = rows.iter().map(|row| row.stored).collect();
        let verdicts = judge_events(cx, partition, &places, |event| filter.admits(event))?;
        let mut verdicts = verdicts.iter();
        rows.retain(|_| verdicts.next() == Some(&true));
    }
    Ok(rows)
}

/// Reads the rows after `last` that have the status. Also returns the position of the last row
/// scanned. Returns `None` at the end of the partition.
fn read_rows(
    cx: &mut Context<'_>,
    partition: &Partition,
    ListEvents { status, group, .. }: &ListEvents,
    filter: &EventFilter,
    last: Option<Mark>,
) -> Step<Option<(Vec<Row>, Mark)>> {
    let topic = partition.name();
    let from = last.map_or(0, |mark| mark.number + 1);
    // A list of dead letters has no due times.
    let needs_due_times = filter.due_from_ms.or(filter.due_before_ms).is_some();
    let query = match status {
        EventStatus::Scheduled => {
            let first = filter.due_from_ms.map(|from_ms| (from_ms.saturating_sub(1), u64::MAX));
            let after = last.map(|mark| (mark.due_ms, mark.number)).max(first);
            EventsQuery::Scheduled { topic, after }
        }
        EventStatus::Dead if !needs_due_times => EventsQuery::Dead { topic, group: group.clone(), from },
        _ => EventsQuery::Kept { topic, group: group.clone(), from: KeptFrom::Seq(from) },
    };
    let view = topics::ask(cx, partition, query)?;
    let by_seq = |number| Mark { due_ms: 0, number };
    let (rows, last_scanned): (Vec<Row>, _) = match view.as_deref() {
        Some(EventsView::Scheduled(rows)) => {
            let rows = rows.iter().map(|row| {
                let mark = Mark { due_ms: row.due_ms, number: row.offset };
                Row {
                    mark,
                    seq: None,
                    offset: row.offset,
                    due_ms: row.due_ms,
                    stored: row.stored,
                    delivery: None,
                }
            });
            (rows.collect(), None)
        }
        Some(EventsView::Dead(rows)) => {
            let rows = rows.iter().map(|row| {
                let delivery = Some((DeliveryState::FailedTerminal(row.letter.clone()), EventStatus::Dead));
                Row {
                    mark: by_seq(row.seq),
                    seq: Some(row.seq),
                    offset: row.offset,
                    due_ms: 0,
                    stored: row.stored,
                    delivery,
                }
            });
            (rows.collect(), None)
        }
        Some(EventsView::Kept { rows, statuses, .. }) => {
            let matching =
                rows.iter().zip(statuses).filter(|(row, statuses)| has_status(*status, row, statuses));
            let matching = matching.map(|(row, statuses)| {
                let delivery = row.delivery.clone().zip(statuses.deliveries.first().copied());
                let KeptView { seq, offset, due_ms, stored, .. } = *row;
                Row { mark: by_seq(seq), seq: Some(seq), offset, due_ms, stored, delivery }
            });
            (matching.collect(), rows.last().map(|row| by_seq(row.seq)))
        }
        // The partition has never been used, or does not have this group.
        None if !group.is_empty() && topics::partition_view(cx, partition)?.is_some() => {
            return Err(Refused::no_group(group).into());
        }
        _ => return Ok(None),
    };
    Ok(last_scanned.or(rows.last().map(|row| row.mark)).map(|mark| (rows, mark)))
}

/// Returns true if a retained event has a status: in the group that was named, or else over all
/// groups.
fn has_status(status: EventStatus, row: &KeptView, statuses: &Statuses) -> bool {
    let actual = *statuses.deliveries.first().unwrap_or(&statuses.event);
    match status {
        // A dead letter has not ended, because a redrive may follow.
        EventStatus::Ready => !row.ended && !actual.is_final(),
        _ => actual == status,
    }
}

/// Returns an upper bound on the size of a delivery's description, without its group's name.
fn state_bytes(state: &DeliveryState) -> usize {
    /// The state's name, its numbers, and the longest fixed reason.
    const FIXED_BYTES: usize = 160;
    match state {
        DeliveryState::FailedRetryable { why, .. } => FIXED_BYTES + why.len(),
        DeliveryState::FailedTerminal(letter) => FIXED_BYTES + letter.why.len(),
        _ => FIXED_BYTES,
    }
}

impl Cursor {
    fn read(text: &str) -> Result<Self, Refused> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        let mut parts = text.split('.');
        let mut read = || -> Option<Self> {
            let index = parts.next()?.parse().ok()?;
            let last = match parts.next() {
                Some(due_ms) => Some(Mark {
                    due_ms: due_ms.parse().ok()?,
                    number: parts.next()?.parse().ok().filter(|number| *number < u64::MAX)?,
                }),
                None => None,
            };
            parts.next().is_none().then_some(Self { index, last })
        };
        read().ok_or_else(|| Refused::bad_page(text))
    }

    fn show(self) -> String {
        match self.last {
            Some(Mark { due_ms, number }) => format!("{}.{due_ms}.{number}", self.index),
            None => self.index.to_string(),
        }
    }
}

fn read_last(page: &str) -> Result<Option<Last>, Refused> {
    if page.is_empty() {
        return Ok(None);
    }
    let mut parts = page.split(':');
    let mut read =
        || Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?, parts.next()?.parse().ok()?));
    read().filter(|_| parts.next().is_none()).map(Some).ok_or_else(|| Refused::bad_page(page))
}

/// Returns the position after which `partition` continues. Events with equal due times are ordered
/// by partition id.
fn behind((due_ms, of, offset): Last, partition: i32) -> (i64, u64) {
    match partition.cmp(&of) {
        Ordering::Less => (due_ms, u64::MAX),
        Ordering::Equal => (due_ms, offset),
        Ordering::Greater => (due_ms.saturating_sub(1), u64::MAX),
    }
}

/// The default number of events in a page by status.
const ROWS_DEFAULT: usize = 100;
/// The partitions whose scheduled events are merged at once. Each lists up to [`ROWS_MAX`].
const PARTITIONS_AT_ONCE: usize = 16;
/// The number of reads with rows for one page. The page then ends with what was found.
const READS_MAX: usize = 32;
/// Likewise, if a filter makes the call read the event of each row.
const FILTERED_READS_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::{Cursor, Mark, behind, read_last};

    #[test]
    fn a_page_token_reads_back_and_anything_else_is_refused() {
        for last in [None, Some(Mark { due_ms: -5, number: 7 })] {
            let cursor = Cursor { index: 2, last };
            assert_eq!(Cursor::read(&cursor.show()), Ok(cursor));
        }
        for token in ["x", "1.2", "1.2.3.4", "-1", "0.0.18446744073709551615"] {
            assert!(Cursor::read(token).is_err(), "{token}");
        }
        assert_eq!(read_last("5:1000:7"), Ok(Some((5, 1000, 7))));
        assert!(["5", "5:1000", "5:1000:7:", "5:1000:-1"].iter().all(|token| read_last(token).is_err()));
    }

    #[test]
    fn events_with_equal_due_times_continue_in_partition_order() {
        let continued = [1000, 1001, 1002].map(|partition| behind((50, 1001, 7), partition));
        assert_eq!(continued, [(50, u64::MAX), (50, 7), (49, u64::MAX)]);
    }
}

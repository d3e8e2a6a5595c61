//! Lists the events of a topic by state, one page at a time.

use chronon_core::events::{
    DeadView, DeliveryState, EventStatus, EventsQuery, EventsView, FateQuery, FateView, KeptFrom, KeptView,
    Statuses, Stored,
};

use super::Api;
use super::convert::{self, signed};
use super::fates::{delivery_fate, read_status};
use super::page::PageBudget;
use chronon_gateway::topics::{Partition, Refused};
use chronon_wire::proto::ext::{ListByStateRequest, ListByStateResponse, ListedEvent};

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

/// The start of a page: after row `last` of the topic's partition at index `place`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct Page {
    place: usize,
    last: Option<Mark>,
}

impl Api {
    pub(super) async fn list_in_state(
        &self,
        wanted: ListByStateRequest,
    ) -> Result<ListByStateResponse, Refused> {
        let ListByStateRequest { topic, state, consumer_group, limit, page } = wanted;
        let state = read_state(&state, !consumer_group.is_empty())?;
        let limit = if limit == 0 { ROWS } else { limit as usize }.min(ROWS_MAX);
        let mut page = Page::read(&page)?;
        let partitions = self.0.topics.partitions(&self.0.topics.existing(&topic).await?);
        let (mut events, mut budget) = (Vec::new(), PageBudget::default());
        for _ in 0..READS_MAX {
            let Some(partition) = partitions.get(page.place) else {
                return Ok(ListByStateResponse { events, next_page: String::new() });
            };
            let Some((rows, behind)) = self.read_rows(partition, state, &consumer_group, page.last).await?
            else {
                page = Page { place: page.place + 1, last: None };
                continue;
            };
            let mut is_cut = false;
            for row in rows {
                let mark = row.mark;
                let listed = if events.len() < limit {
                    Some(self.listed(partition, &consumer_group, row).await?)
                } else {
                    None
                };
                let Some(listed) = listed.filter(|listed| budget.admits(listed)) else {
                    is_cut = true;
                    break;
                };
                page.last = Some(mark);
                events.push(listed);
            }
            if is_cut {
                break;
            }
            page.last = Some(behind);
            if events.len() == limit {
                break;
            }
        }
        Ok(ListByStateResponse { events, next_page: page.show() })
    }

    /// Reads the rows after `last` that are in `state`. Also returns the position of the last row
    /// scanned. Returns `None` at the end of the partition.
    async fn read_rows(
        &self,
        partition: &Partition,
        state: EventStatus,
        group: &str,
        last: Option<Mark>,
    ) -> Result<Option<(Vec<Row>, Mark)>, Refused> {
        let (topic, group) = (partition.topic.name.clone(), group.to_owned());
        let unknown = || Refused::NotFound(format!("no such consumer group: {group}"));
        let from = last.map_or(0, |mark| mark.number + 1);
        let topics = &self.0.topics;
        let (view, statuses) = match state {
            EventStatus::Scheduled => {
                let after = last.map(|mark| (mark.due_ms, mark.number));
                (topics.view(partition, EventsQuery::Scheduled { topic, after }).await?, Vec::new())
            }
            EventStatus::Dead => (
                topics.view(partition, EventsQuery::Dead { topic, group: group.clone(), from }).await?,
                Vec::new(),
            ),
            _ => {
                let kept = EventsQuery::Kept { topic, group: group.clone(), from: KeptFrom::Seq(from) };
                match topics.fates(partition, &FateQuery::Rows(kept)).await? {
                    FateView::Rows(view, statuses) => (view, statuses),
                    _ => (EventsView::Unknown, Vec::new()),
                }
            }
        };
        let (rows, behind) = match view {
            EventsView::Scheduled(rows) => {
                let rows = rows.into_iter().map(|row| Row {
                    mark: Mark { due_ms: row.due_ms, number: row.offset },
                    seq: None,
                    offset: row.offset,
                    due_ms: row.due_ms,
                    stored: row.stored,
                    delivery: None,
                });
                let rows: Vec<Row> = rows.collect();
                let behind = rows.last().map(|row| row.mark);
                (rows, behind)
            }
            EventsView::Dead(rows) => {
                let rows: Vec<Row> = rows.into_iter().map(dead_row).collect();
                let behind = rows.last().map(|row| row.mark);
                (rows, behind)
            }
            EventsView::Kept { rows, .. } => {
                let behind = rows.last().map(|row| Mark { due_ms: 0, number: row.seq });
                let rows =
                    rows.into_iter().zip(statuses).filter(|(row, statuses)| is_in(state, row, statuses));
                (rows.map(ready_row).collect(), behind)
            }
            // The partition has never been used, or does not have this group.
            EventsView::Unknown if !group.is_empty() => {
                let is_used = self.partition_view(partition).await?.is_some();
                return if is_used { Err(unknown()) } else { Ok(None) };
            }
            _ => return Ok(None),
        };
        Ok(behind.map(|behind| (rows, behind)))
    }

    async fn listed(&self, partition: &Partition, group: &str, row: Row) -> Result<ListedEvent, Refused> {
        let event = self.0.payloads.get(partition.group, row.stored).await?;
        Ok(ListedEvent {
            event: Some(convert::event(partition, row.offset, row.due_ms, event)),
            ready_seq: row.seq.map(signed).unwrap_or_default(),
            delivery: row.delivery.map(|(state, status)| delivery_fate(group, &state, status)),
        })
    }
}

fn dead_row(row: DeadView) -> Row {
    Row {
        mark: Mark { due_ms: 0, number: row.seq },
        seq: Some(row.seq),
        offset: row.offset,
        due_ms: 0,
        stored: row.stored,
        delivery: Some((DeliveryState::FailedTerminal(row.letter), EventStatus::Dead)),
    }
}

fn ready_row((row, statuses): (KeptView, Statuses)) -> Row {
    Row {
        mark: Mark { due_ms: 0, number: row.seq },
        seq: Some(row.seq),
        offset: row.offset,
        due_ms: row.due_ms,
        stored: row.stored,
        delivery: row.delivery.zip(statuses.deliveries.first().copied()),
    }
}

/// Reads the state that a request asks for.
fn read_state(text: &str, has_group: bool) -> Result<EventStatus, Refused> {
    let listable = || EventStatus::ALL.iter().copied().filter(|status| *status != EventStatus::Cancelled);
    let Some(state) = read_status(text).filter(|state| listable().any(|status| status == *state)) else {
        let words: Vec<&str> = listable().map(EventStatus::word).collect();
        return Err(Refused::Invalid(format!(
            "state is {text:?}: it must be one of {}",
            words.join(", ").to_uppercase()
        )));
    };
    let needs_group =
        matches!(state, EventStatus::Buffered | EventStatus::Open | EventStatus::Resting | EventStatus::Dead);
    if needs_group && !has_group {
        return Err(Refused::Invalid(format!("consumer_group is required to list events in state {text}")));
    }
    Ok(state)
}

/// Returns true if a retained event is in a state: in the group that was named, or else over all
/// groups.
fn is_in(state: EventStatus, row: &KeptView, statuses: &Statuses) -> bool {
    match state {
        EventStatus::Ready => !row.ended,
        _ => *statuses.deliveries.first().unwrap_or(&statuses.event) == state,
    }
}

impl Page {
    fn read(text: &str) -> Result<Self, Refused> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        let mut parts = text.split('.');
        let mut read = || -> Option<Self> {
            let place = parts.next()?.parse().ok()?;
            let last = match parts.next() {
                Some(due_ms) => Some(Mark {
                    due_ms: due_ms.parse().ok()?,
                    number: parts.next()?.parse().ok().filter(|number| *number < u64::MAX)?,
                }),
                None => None,
            };
            parts.next().is_none().then_some(Self { place, last })
        };
        read().ok_or_else(|| {
            Refused::Invalid(format!(
                "page {text:?} is not a valid token; pass next_page of the previous response"
            ))
        })
    }

    fn show(self) -> String {
        match self.last {
            Some(Mark { due_ms, number }) => format!("{}.{due_ms}.{number}", self.place),
            None => self.place.to_string(),
        }
    }
}

/// The default number of events in a page.
const ROWS: usize = 100;
const ROWS_MAX: usize = 1000;
/// Maximum number of partition queries for one page. The page then ends with what was found.
const READS_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::{EventStatus, Mark, Page, read_state};

    #[test]
    fn a_page_token_round_trips_and_an_invalid_one_is_reported() {
        for last in [None, Some(Mark { due_ms: -5, number: u64::MAX - 1 })] {
            let page = Page { place: 3, last };
            assert_eq!(Page::read(&page.show()).ok(), Some(page));
        }
        assert_eq!(Page::read("").ok(), Some(Page::default()));
        for nonsense in ["a", "a.b", "1.2", "1.2.-3", "1.2.3.4"] {
            let error = Page::read(nonsense).expect_err("no page").to_string();
            assert!(error.contains(nonsense), "{error}");
        }
    }

    #[test]
    fn per_group_states_require_a_consumer_group() {
        assert_eq!(read_state("READY", false).ok(), Some(EventStatus::Ready));
        assert_eq!(read_state("DEAD", true).ok(), Some(EventStatus::Dead));
        assert!(read_state("DEAD", false).expect_err("no group").to_string().contains("consumer_group"));
        assert!(read_state("due", true).expect_err("no state").to_string().contains("SCHEDULED, READY"));
    }
}

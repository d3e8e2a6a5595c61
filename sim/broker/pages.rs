//! Shortens the pages of the core's answers.
//!
//! The core lists up to 1,000 rows at once, which few runs have. Its callers must ask until a page is empty or
//! says that it is the last, so a shorter page is a valid answer too.

use chronon_core::codec;
use chronon_core::types::Blob;
use chronon_db::builtin::{BuiltinQuery, BuiltinView};
use chronon_db::catalog::access::AccessQuery;
use chronon_db::coordinator::{Coordinated, CoordinatorAnswer, CoordinatorQuery};
use chronon_db::events::{EventsQuery, EventsView};

/// The state that a query lists. Its answer does not always show that.
#[derive(Clone, Copy)]
pub(crate) enum Listing {
    Access,
    Coordinator,
    TopicsOrEvents,
}

impl Listing {
    pub(crate) fn of(body: &Blob) -> Self {
        let Ok(BuiltinQuery::Value { key }) = codec::decode(body.as_slice()) else {
            return Self::TopicsOrEvents;
        };
        if codec::decode::<AccessQuery>(key.as_slice()).is_ok() {
            return Self::Access;
        }
        match codec::decode::<(u8, CoordinatorQuery)>(key.as_slice()) {
            Ok((_, query)) if codec::encode(&BuiltinQuery::coordinator(&query)) == body.as_slice() => {
                Self::Coordinator
            }
            _ => Self::TopicsOrEvents,
        }
    }

    /// Returns the answer with at most `rows_max` rows, or `None` if it is no page or is short enough.
    pub(crate) fn shortened(self, answer: &Blob, rows_max: usize) -> Option<Blob> {
        let view: BuiltinView = codec::decode(answer.as_slice()).ok()?;
        let value = match self {
            Self::Access => {
                let mut page = view.access()?;
                page.shorten(rows_max).then(|| codec::encode(&page))?
            }
            Self::Coordinator => {
                let mut page = view.coordinator()?.ok()?;
                match &mut page {
                    CoordinatorAnswer::Groups(rows) => cut(rows, rows_max)?,
                    CoordinatorAnswer::Prepared(rows) => cut(rows, rows_max)?,
                    _ => return None,
                }
                codec::encode(&Coordinated::Ok(page))
            }
            Self::TopicsOrEvents => return shortened_rows(view, rows_max),
        };
        Some(codec::encode(&BuiltinView::Value(Some(value.into()))).into())
    }
}

fn shortened_rows(mut view: BuiltinView, rows_max: usize) -> Option<Blob> {
    let entries = view.topic_entries();
    match &mut view {
        BuiltinView::Topics(rows) => cut(rows, rows_max)?,
        BuiltinView::Value(_) if let Some(mut rows) = entries => {
            // Every broker lists the topics all the time, so pages of one would take most of a run.
            cut(&mut rows, 3 * rows_max)?;
            view = BuiltinView::Value(Some(codec::encode(&rows).into()));
        }
        _ => {
            // The shorter answer must have the same form, which follows from that of its query.
            let request = match view {
                BuiltinView::Events(_) => BuiltinQuery::events(EventsQuery::Topics),
                _ => BuiltinQuery::events(EventsQuery::Schema),
            };
            let mut page = view.events()?;
            shorten(&mut page, rows_max)?;
            view = BuiltinView::of_events(page, &request);
        }
    }
    Some(codec::encode(&view).into())
}

/// Returns the rows in a page of scheduled events. A broker merges one page of each partition, so it must
/// not list more at once, even with tight limits.
pub(super) fn scheduled_rows(rows_max: usize) -> usize {
    rows_max.max(3)
}

fn shorten(page: &mut EventsView, rows_max: usize) -> Option<()> {
    match page {
        EventsView::Deliveries(open) => {
            cut(&mut open.deliveries, rows_max)?;
            open.more = true;
        }
        EventsView::Kept { rows, is_end, statuses } => {
            cut(rows, rows_max)?;
            statuses.truncate(rows_max);
            *is_end = false;
        }
        EventsView::Endings { rows, is_end, statuses } => {
            cut(rows, rows_max)?;
            statuses.truncate(rows_max);
            *is_end = false;
        }
        EventsView::Partitions { partitions, .. } => cut(partitions, rows_max)?,
        EventsView::Scheduled(rows) => cut(rows, scheduled_rows(rows_max))?,
        EventsView::Past { rows, statuses } => {
            cut(rows, rows_max)?;
            statuses.truncate(rows_max);
        }
        EventsView::Dead(rows) => cut(rows, rows_max)?,
        _ => return None,
    }
    Some(())
}

/// Returns `None` if there is nothing to cut.
fn cut<T>(rows: &mut Vec<T>, rows_max: usize) -> Option<()> {
    let is_longer = rows.len() > rows_max;
    rows.truncate(rows_max);
    is_longer.then_some(())
}

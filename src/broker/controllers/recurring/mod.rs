//! Plans recurring schedules. The broker on a group's primary computes the next occurrences of each
//! schedule that needs them, and submits them as a command.
//!
//! Concurrent brokers are safe: the partition rejects a plan that does not follow the schedule's
//! previous one. Reviews run in the same task, so no plan is extended while it is being replaced.

mod catch_up;
mod drift;
mod plan;
mod review;
#[cfg(test)]
mod tests;

use chronon_core::events::{EventsQuery, EventsView};
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;

use crate::task::{Context, Next, Step};
use crate::topics;
use crate::units::nanos;
pub(crate) use plan::extend;
use review::Review;

/// Plans and reviews the schedules of one group, for as long as the broker runs.
pub(super) fn run(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    let interval = cx.config().timeouts.reconcile;
    cx.repeat(Review::default(), |cx, review| {
        if !cx.leads(group)? {
            review.restart();
            cx.sleep(interval / 2)?;
            return Ok(Next::Again);
        }
        let is_reviewing = review.advance(cx, group)?;
        let freshness = if is_reviewing {
            Freshness::Stale
        } else {
            Freshness::Awaited { patience: nanos(interval * 4) }
        };
        let poll = |cx: &mut Context<'_>| topics::read(cx, group, freshness, EventsQuery::Unplanned);
        let polled = cx.attempt("poll for recurring schedules that need a plan", poll)?;
        match polled.as_ref().map(|(_, view)| &**view) {
            Some(EventsView::Recurring(wanting)) if wanting.is_empty() => return Ok(Next::Again),
            Some(EventsView::Recurring(wanting)) if cx.leads(group)? => {
                cx.each(wanting, |cx, schedule| {
                    cx.attempt("plan the next occurrences of a schedule", |cx| {
                        plan::extend(cx, group, schedule)
                    })
                })?;
            }
            _ => {}
        }
        // A schedule that cannot be planned now is listed again at once.
        cx.sleep(interval * 2 / 5)?;
        Ok(Next::Again)
    })?;
    Ok(())
}

//! Plans recurring schedules. The broker on a group's primary computes the next occurrences of each
//! schedule that needs them, and submits them as a command.
//!
//! Concurrent brokers are safe: the partition rejects a plan that does not follow the schedule's
//! previous one. Reviews run in the same task, so no plan is extended while it is being replaced.

mod attendance;
mod catch_up;
mod drift;
mod plan;
mod recount;
mod review;
mod sweep;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;

use crate::api::INTENT_TOPIC_PREFIX;
use crate::schedules::{self, Repair};
use crate::task::{Context, Next, Step};
use crate::units::nanos;
use review::Review;
use sweep::{Progress, Sweep};

/// Plans and reviews the schedules of one group, for as long as the broker runs.
pub(crate) fn run(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    let interval = cx.config().timeouts.reconcile;
    cx.repeat((Review::default(), Sweep::default()), |cx, (review, sweep)| {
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
        let began = cx.now()?;
        let progress = cx.attempt(sweep::ACTION, |cx| sweep.advance(cx, group, freshness))?;
        let is_hurried =
            cx.once(|shared| shared.dev_clock.is_advancing && shared.dev_clock.planned_at >= began)?;
        // A schedule that cannot be planned now, or that is far behind, is listed again at once.
        if !is_hurried && progress.is_none_or(|progress| progress == Progress::Finished) {
            cx.sleep(interval * 2 / 5)?;
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Moves the schedules that the planners have passed over, and finishes the edits that stored data holds. A
/// planner must not wait for other groups itself.
pub(crate) fn finish_changes(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat(Sightings::default(), |cx, sightings| {
        match cx.once(|shared| shared.moving_schedules.pop_front())? {
            Some((partition, name)) => {
                let action = "move a schedule to the partition of its key";
                cx.attempt(action, |cx| schedules::tidy_schedule(cx, &partition, &name))?;
            }
            None => {
                finish_edits(cx, sightings)?;
                cx.sleep(cx.config().timeouts.reconcile / 2)?;
            }
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

/// The topics that hold intents, by their ids.
type Sightings = Arc<SortedMap<u32, Sighting>>;

#[derive(Clone, Copy)]
struct Sighting {
    first_at: Duration,
    /// The earliest time of the next attempt.
    due_at: Duration,
}

fn finish_edits(cx: &mut Context<'_>, sightings: &mut Sightings) -> Step<()> {
    let now = cx.now()?;
    let holders: Arc<[_]> =
        cx.once(|shared| shared.catalog.with_prefix(INTENT_TOPIC_PREFIX).cloned().collect())?;
    let updated = cx.each(&holders, |cx, holder| {
        let id = holder.topic.number;
        let mut sighting = sightings.get(&id).copied().unwrap_or(Sighting { first_at: now, due_at: now });
        if sighting.due_at <= now {
            let age = now - sighting.first_at;
            let repair = cx.attempt(schedules::FINISH_EDIT, |cx| schedules::finish_edit(cx, holder))?;
            if repair == Some(Repair::Refused) {
                sighting.due_at = now + age.min(REPAIR_BACKOFF_MAX);
            }
        }
        Ok((id, sighting))
    })?;
    *sightings = Arc::new(updated.iter().copied().collect());
    Ok(())
}

const REPAIR_BACKOFF_MAX: Duration = Duration::from_secs(10);

//! The part of a restore that concerns recurring schedules.
//!
//! A schedule starts after all events and ids are restored, at the first occurrence that is not among
//! them. To the planner, the time since the backup is then an outage like any other.

use std::sync::Arc;

use super::restored_limits::{Demand, with_room};
use crate::api::{
    BackedUpEvent, CatchUp, HeldSchedule, PauseSchedule, Refused, RestoreProgress, Schedule, SetSchedule,
};
use crate::recurrence::{Terms, instant_of};
use crate::report::{Report, ScheduleNotice};
use crate::schedules;
use crate::task::{Context, Step};
use crate::units::u64_of;

pub(super) fn hold(progress: &mut RestoreProgress, declaration: &SetSchedule) {
    let held = HeldSchedule {
        declaration: declaration.clone(),
        is_paused: false,
        position_ms: None,
        next_ms: None,
        last_restored_ms: None,
    };
    progress.schedules.insert((declaration.topic.clone(), declaration.name.clone()), held);
}

/// Returns a schedule that an earlier record has declared.
pub(super) fn held<'a>(
    progress: &'a mut RestoreProgress,
    topic: &str,
    name: &str,
) -> Step<&'a mut HeldSchedule> {
    let unknown = || Refused::NotFound(format!("topic {topic} has no schedule {name} in the backup"));
    Ok(progress.schedules.get_mut(&(topic.to_owned(), name.to_owned())).ok_or_else(unknown)?)
}

/// Returns true for a future occurrence, which its schedule plans again.
pub(super) fn is_planned_again(record: &BackedUpEvent, now_ms: i64) -> bool {
    !record.planned_by.is_empty()
        && record.endings.is_empty()
        && record.due_ms > now_ms
        && instant_of(&record.event.name).is_none_or(|at| at > now_ms)
}

pub(super) fn note_event(progress: &mut RestoreProgress, record: &BackedUpEvent, now_ms: i64) {
    let Some((name, _)) = record.event.name.message_id.rsplit_once('@') else { return };
    let Some(held) = progress.schedules.get_mut(&(record.topic.clone(), name.to_owned())) else { return };
    // Only a plan gives the exact position. An older occurrence may precede a pause, so it serves only
    // the policies that make up for at most one.
    let makes_up_all =
        Terms::of(&held.declaration.event).is_ok_and(|terms| terms.options.catch_up == CatchUp::All);
    if record.planned_by.is_empty() && makes_up_all {
        return;
    }
    let instant = instant_of(&record.event.name);
    if is_planned_again(record, now_ms) {
        held.next_ms = held.next_ms.into_iter().chain(instant).min();
    } else {
        held.last_restored_ms = held.last_restored_ms.max(instant);
    }
}

pub(super) fn start_all(cx: &mut Context<'_>, progress: &mut RestoreProgress) -> Step<()> {
    let held = std::mem::take(&mut progress.schedules);
    let held: Arc<[HeldSchedule]> = cx.once(|_| held.values().cloned().collect())?;
    let gaps = cx.each(&held, start)?;
    progress.schedules_from_now += u64_of(gaps.iter().filter(|has_gap| **has_gap).count());
    Ok(())
}

/// Declares a schedule whose plan starts after `after_ms`, or else now.
fn declare(cx: &mut Context<'_>, declaration: &SetSchedule, after_ms: Option<i64>) -> Step<Schedule> {
    let topic = crate::topics::get(cx, &declaration.topic)?;
    let demand = Demand { payload_bytes: declaration.event.payload.as_slice().len(), ..Demand::default() };
    with_room(cx, &topic, demand, |cx| schedules::restore(cx, declaration, after_ms))
}

/// Returns true if the schedule may have skipped occurrences.
fn start(cx: &mut Context<'_>, held: &HeldSchedule) -> Step<bool> {
    let accounted_ms = held.position_ms.max(held.last_restored_ms);
    let after_ms = held.next_ms.map(|next_ms| next_ms - 1).or(accounted_ms).filter(|_| !held.is_paused);
    let schedule = declare(cx, &held.declaration, after_ms)?;
    if held.is_paused {
        schedules::pause(cx, &PauseSchedule { topic: schedule.topic, name: schedule.name, pauses: true })?;
        return Ok(false);
    }
    let now_ms = cx.wall_ms()?;
    let has_gap = after_ms.is_none() && !schedule.next_ms.is_empty() && !starts_after(held, now_ms);
    if has_gap {
        let notice = ScheduleNotice::RestoredFromNow;
        cx.report(Report::Schedule { topic: schedule.topic, schedule: schedule.name, notice })?;
    }
    Ok(has_gap)
}

fn starts_after(held: &HeldSchedule, now_ms: i64) -> bool {
    Terms::of(&held.declaration.event).is_ok_and(|terms| terms.options.start_ms > Some(now_ms))
}

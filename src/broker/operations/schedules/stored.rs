//! Finds and describes stored schedules, and waits for their planner.

use std::sync::Arc;

use chronon_core::events::internal::ScheduleRole;

use crate::api::internal::{Partition, Refused, Schedule};
use crate::report::Skipped;
use crate::task::{Context, Next, Step};
use crate::topics::{self, Definition, ScheduleRecord};

/// Reads a schedule.
pub(super) fn existing(cx: &mut Context<'_>, topic: &str, name: &str) -> Step<ScheduleRecord> {
    Ok(topics::locate_schedule(cx, topic, name)?.ok_or_else(|| unknown(topic, name))?)
}

/// Reads a schedule for a call that acts on it, after any move that it has to make.
pub(super) fn settled(cx: &mut Context<'_>, topic: &str, name: &str) -> Step<ScheduleRecord> {
    Ok(topics::settle_schedule(cx, topic, name)?.ok_or_else(|| unknown(topic, name))?)
}

pub(super) fn unknown(topic: &str, name: &str) -> Refused {
    Refused::NotFound(format!("topic {topic} has no schedule {name}"))
}

pub(super) fn describe(
    cx: &mut Context<'_>,
    ScheduleRecord { partition, view, .. }: &ScheduleRecord,
) -> Step<Schedule> {
    let definition = Definition::read(cx, partition.group, view)?;
    let mut next_ms = Vec::new();
    if !view.is_paused {
        // This node's clock may be behind the declaration.
        let after_ms = cx.wall_ms()?.max(definition.declared_ms);
        // A rule that this node cannot evaluate is still listed, and the planner reports it.
        let next = cx.once(|_| definition.series().due_after(after_ms, NEXT))?.unwrap_or_default();
        next_ms.extend(next.into_iter().map(|(_, due_ms)| due_ms));
    }
    Ok(Schedule {
        topic: partition.topic.name.clone(),
        name: view.name.clone(),
        rule: view.rule.clone(),
        options: definition.terms.options,
        is_paused: view.is_paused,
        next_ms,
    })
}

/// Waits until the planner has dealt with the occurrences that are due at `now_ms`. Returns the schedule as
/// it is then, and the occurrences that remain after half a request timeout.
pub(super) fn await_planner(
    cx: &mut Context<'_>,
    partition: &Partition,
    schedule: &Arc<Definition>,
    now_ms: i64,
) -> Step<(Arc<Definition>, Option<Skipped>)> {
    let deadline = cx.now()? + cx.config().timeouts.request / 2;
    cx.repeat((Arc::clone(schedule), None), |cx, (schedule, remaining)| {
        // A rule that cannot be evaluated has no occurrences to wait for. The planner reports it.
        let first = schedule.first_unplanned().unwrap_or_default();
        let Some((_, due_ms)) = first.filter(|(_, due_ms)| *due_ms <= now_ms) else { return Ok(Next::Done) };
        if cx.now()? >= deadline {
            *remaining = schedule.series().skipped(due_ms - 1, now_ms).map_err(Refused::invalid)?;
            return Ok(Next::Done);
        }
        cx.sleep(cx.config().timeouts.reconcile / 10)?;
        let Some(view) = topics::find_schedule(cx, partition, &schedule.view.name)? else {
            return Ok(Next::Done);
        };
        let current = Definition::read(cx, partition.group, &view)?;
        // The schedule has begun to move, so the caller's command will be refused.
        if !ScheduleRole::runs(current.role) {
            return Ok(Next::Done);
        }
        *schedule = current;
        Ok(Next::Again)
    })
}

/// The number of upcoming occurrences reported for a schedule.
const NEXT: usize = 3;

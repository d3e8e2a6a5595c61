//! Finds and describes stored schedules, and waits for their planner.

use std::sync::Arc;

use chronon_core::collections::sorted::Order as _;
use chronon_db::builtin::BuiltinQuery;
use chronon_db::events::{EventName, ScheduleRole, query};

use crate::api::{Partition, Refused, Schedule};
use crate::operations::ids::is_scheduled;
use crate::recurrence::occurrence_name;
use crate::report::Skipped;
use crate::schedules::{self, Definition, PLAN_INSTANTS, ScheduleRecord};
use crate::task::{Context, Next, Step};
use crate::topics;

struct Occurrence {
    name: EventName,
    /// `None` if that time has passed.
    due_by_rule_ms: Option<i64>,
    is_planned: bool,
}

/// Reads a schedule.
pub(super) fn existing(cx: &mut Context<'_>, topic: &str, name: &str) -> Step<ScheduleRecord> {
    Ok(schedules::locate_schedule(cx, topic, name)?.ok_or_else(|| unknown(topic, name))?)
}

/// Reads a schedule for a call that acts on it, after any move that it has to make.
pub(super) fn settled(cx: &mut Context<'_>, topic: &str, name: &str) -> Step<ScheduleRecord> {
    Ok(schedules::settle_schedule(cx, topic, name)?.ok_or_else(|| unknown(topic, name))?)
}

pub(super) fn unknown(topic: &str, name: &str) -> Refused {
    Refused::NotFound(format!("topic {topic} has no schedule {name}"))
}

pub(super) fn describe(
    cx: &mut Context<'_>,
    ScheduleRecord { partition, view, .. }: &ScheduleRecord,
) -> Step<Schedule> {
    let definition = Definition::read(cx, partition.group, view)?;
    let next_ms =
        if view.is_paused { Vec::new() } else { cx.scope(|cx| next_due_times(cx, partition, &definition))? };
    Ok(Schedule {
        topic: partition.topic.name.clone(),
        name: view.name.clone(),
        rule: view.rule.clone(),
        options: definition.terms.options,
        is_paused: view.is_paused,
        next_ms,
    })
}

/// Returns the next times at which an occurrence falls due. A planned occurrence is an event, which a user may
/// have cancelled or moved, so its partition decides, and the rule decides only about the others.
fn next_due_times(cx: &mut Context<'_>, partition: &Partition, definition: &Definition) -> Step<Vec<i64>> {
    // This node's clock may be behind the declaration.
    let after_ms = cx.wall_ms()?.max(definition.declared_ms);
    let occurrences = cx.once(|_| Arc::new(occurrences_after(definition, after_ms)))?;
    let planned_count = occurrences.iter().take_while(|occurrence| occurrence.is_planned).count();
    let (planned, unplanned) = occurrences.split_at(planned_count);
    let views = cx.query_each(
        planned,
        |occurrence| {
            let query = query::Named { topic: partition.name(), event: occurrence.name.clone() };
            (partition.group, BuiltinQuery::events(query))
        },
        topics::answer_in::<query::Named>,
    )?;
    let mut next_ms = Vec::from_iter(unplanned.iter().filter_map(|occurrence| occurrence.due_by_rule_ms));
    for (occurrence, view) in planned.iter().zip(views.iter()) {
        let report = view.as_ref().and_then(|named| named.events.first());
        next_ms.extend(match report {
            Some(report) if is_scheduled(report) => report.view.open.map(|(due_ms, _)| due_ms),
            Some(_) => None,
            None => occurrence.due_by_rule_ms,
        });
    }
    next_ms.retain(|due_ms| *due_ms > after_ms);
    next_ms.order();
    next_ms.truncate(NEXT);
    Ok(next_ms)
}

/// Returns the occurrences that may be among the next, the planned ones first.
fn occurrences_after(definition: &Definition, after_ms: i64) -> Vec<Occurrence> {
    // A rule that this node cannot evaluate is still listed, and the planner reports it.
    let by_rule = definition.series().due_after(after_ms, PLAN_INSTANTS + NEXT).unwrap_or_default();
    let by_rule = Vec::from_iter(by_rule.into_iter().map(|(at_ms, due_ms)| Occurrence {
        name: occurrence_name(&definition.view.name, at_ms),
        due_by_rule_ms: Some(due_ms),
        is_planned: due_ms <= definition.view.until_ms,
    }));
    let mut begun = definition.begun(after_ms);
    begun.retain(|name| by_rule.iter().all(|occurrence| occurrence.name != *name));
    let begun = begun.into_iter().map(|name| Occurrence { name, due_by_rule_ms: None, is_planned: true });
    begun.chain(by_rule).collect()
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
        let Some(view) = schedules::find_schedule(cx, partition, &schedule.view.name)? else {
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

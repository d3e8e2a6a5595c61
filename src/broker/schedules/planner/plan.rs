//! Computes the next plan of one schedule, within its partition's room and its owner's quotas.
//!
//! All times are milliseconds since the Unix epoch.

use chronon_core::types::Blob;
use chronon_db::events::{Due, Encoding, EventData, Published, RecurringView, Room, command};

use super::attendance::Attendance;
use super::catch_up::{self, Plan};
use super::drift::AT_ONCE;
use crate::access::{self, Allowance};
use crate::api::CatchUp;
use crate::format::packed;
use crate::recurrence::{billed_bytes, occurrence};
use crate::report::{Report, ScheduleNotice};
use crate::schedules::Definition;
use crate::task::{Context, Step};
use crate::units::{u64_of, usize_of};

/// Like [`next`], and charges the plan to the schedule's owner. A plan never passes an occurrence that the
/// owner cannot pay for, so a quota only delays it.
pub(super) fn next_paid(
    cx: &mut Context<'_>,
    schedule: &Definition,
    attendance: &Attendance,
    room: &mut Room,
) -> Step<Result<Option<Plan>, String>> {
    let Some(owner) = schedule.owner() else {
        return Ok(next(schedule, attendance, room, Allowance::Ahead(AT_ONCE)));
    };
    let bytes = billed_bytes(&occurrence(&schedule.view, &schedule.template, attendance.now_ms()));
    let allowance = cx.once(|shared| access::allowance(shared, owner, &schedule.view, AT_ONCE, bytes))?;
    let planned = next(schedule, attendance, room, allowance);
    if let Ok(Some(plan)) = &planned {
        cx.once(|shared| access::charge_plan(shared, owner, plan.dues.len() * bytes))?;
    }
    Ok(planned)
}

/// Continues a schedule's plan where it ends, and deducts it from `room`. Returns `None` if the next
/// occurrence has to wait for a moment.
fn next(
    schedule: &Definition,
    attendance: &Attendance,
    room: &mut Room,
    allowance: Allowance,
) -> Result<Option<Plan>, String> {
    let planned_to_ms = schedule.view.until_ms;
    let mut plan = match schedule.terms.options.catch_up {
        CatchUp::All => ahead(schedule)?,
        CatchUp::Latest | CatchUp::Skip => catch_up::plan(&schedule.series(), planned_to_ms, attendance)?,
    };
    // An occurrence that is due is never pending, so a full topic still takes it.
    let due_count = plan.dues.partition_point(|(_, due_ms)| *due_ms <= attendance.now_ms());
    let affordable = match allowance {
        Allowance::Ahead(count) => count,
        Allowance::Due(count) => count.min(due_count),
        Allowance::Spent(why) if due_count > 0 => return Err(why),
        Allowance::Spent(_) => 0,
    };
    let fitting = due_count.saturating_add(usize_of(room.pending)).min(usize_of(room.ids)).min(affordable);
    if fitting == 0 && due_count > 0 {
        return Err(
            "the topic has reached its limit of message ids; raise it with `chronon topic alter`".to_owned()
        );
    }
    if let Some(&(_, left_out_ms)) = plan.dues.get(fitting) {
        // Even an empty plan takes the schedule off the list until its next occurrence is due.
        if fitting == 0 && left_out_ms - 1 <= planned_to_ms {
            return Ok(None);
        }
        plan.dues.truncate(fitting);
        let end_ms = plan.dues.last().map_or(left_out_ms - 1, |(_, due_ms)| *due_ms);
        plan.until_ms = Some(end_ms.max(planned_to_ms + 1));
    }
    room.pending -= u64_of(plan.dues.len().saturating_sub(due_count));
    room.ids -= u64_of(plan.dues.len());
    Ok(Some(plan))
}

/// Plans a schedule that makes up for every missed occurrence.
fn ahead(schedule: &Definition) -> Result<Plan, String> {
    let series = schedule.series();
    let planned_to_ms = schedule.view.until_ms;
    let after_ms = schedule.first_unplanned()?.map_or(planned_to_ms, |(at, _)| planned_to_ms.min(at - 1));
    let after_ms = schedule.start_of_count()?.map_or(after_ms, |start| start.min(after_ms));
    let instants = series.instants(after_ms, AT_ONCE)?;
    let dues = instants.iter().map(|at| (*at, series.due_ms(*at))).collect();
    // A last instant behind the end would be planned again and again until the end has passed its jitter.
    let end_ms = instants.last().map(|last| if *last > planned_to_ms { *last } else { series.due_ms(*last) });
    let until_ms = end_ms.as_ref().map(|last| (planned_to_ms + 1).max(*last));
    Ok(Plan { dues, until_ms, skipped: None })
}

pub(super) fn command(
    schedule: &RecurringView,
    template: &EventData,
    plan: &Plan,
    encoding: Encoding,
) -> Blob {
    let event =
        |&(at, due_ms): &(i64, i64)| EventData { due: Due::At(due_ms), ..occurrence(schedule, template, at) };
    packed(encoding, |packer| command::Occur {
        topic: schedule.topic.clone(),
        schedule: schedule.name.clone(),
        revision: schedule.revision,
        after_ms: schedule.until_ms,
        until_ms: plan.until_ms.unwrap_or(i64::MAX),
        events: plan.dues.iter().map(|due| packer.pack(event(due))).collect(),
    })
}

/// Reports the occurrences that a committed plan has passed without publishing them.
pub(super) fn report_losses(
    cx: &mut Context<'_>,
    schedule: &RecurringView,
    plan: &Plan,
    published: &[Published],
) -> Step<()> {
    if let Some(skipped) = &plan.skipped {
        notify(cx, schedule, ScheduleNotice::Missed(skipped.clone()))?;
    }

    let mut refusals = published.iter().filter_map(|result| match result {
        Published::Refused(refusal) => Some(refusal.to_string()),
        Published::Accepted { .. } | Published::Duplicate { .. } | Published::KeyMoved => None,
    });
    let Some(why) = refusals.next() else { return Ok(()) };
    notify(cx, schedule, ScheduleNotice::OccurrencesRefused { count: refusals.count() + 1, why })
}

pub(super) fn notify(cx: &mut Context<'_>, schedule: &RecurringView, notice: ScheduleNotice) -> Step<()> {
    let topic = schedule.topic.topic.clone();
    cx.report(Report::Schedule { topic, schedule: schedule.name.clone(), notice })
}

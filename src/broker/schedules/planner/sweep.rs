//! Gives each schedule that needs a plan its turn.
//!
//! A sweep reads those schedules page by page, and commits the plans of a page together. Its cursor
//! moves on whatever happens to a page, so a schedule that cannot be planned holds up no other.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::node::Freshness;
use chronon_core::types::GroupId;
use chronon_db::events::{Encoding, PlanCursor, RecurringView, Room, ScheduleRole, command, query};

use super::attendance::Attendance;
use super::catch_up::Plan;
use super::plan;
use super::recount::recount;
use crate::api::{Partition, Refused};
use crate::report::{Report, ScheduleNotice};
use crate::schedules::{self, Definition};
use crate::task::{Catch, Context, Next, Step, refused};
use crate::topics;
use crate::units::u32_of;

/// The planner's state in one consensus group.
#[derive(Clone, Default)]
pub(super) struct Sweep {
    /// `None` between two sweeps.
    cursor: Option<PlanCursor>,
    attendance: Arc<Attendance>,
    /// The time before which no further stalled schedule is reported.
    quiet_until: Duration,
}

/// The state of a sweep after a page.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Progress {
    /// No schedule needs a plan.
    Idle,
    Midway,
    Finished,
}

type Row = (RecurringView, Room);
type Planned = (Arc<Definition>, Plan);

impl Sweep {
    /// Plans one page. A new sweep starts with a read of this `freshness`.
    pub(super) fn advance(
        &mut self,
        cx: &mut Context<'_>,
        group: GroupId,
        freshness: Freshness,
    ) -> Step<Progress> {
        let freshness = if self.cursor.is_some() { Freshness::Stale } else { freshness };
        let after = self.cursor.unwrap_or_default();
        let count = u32_of(cx.config().limits.page_items(PAGE_SCHEDULES));
        let query = query::Unplanned { after, count, now_ms: cx.wall_ms()? };
        let page = topics::ask_group(cx, group, freshness, query)?;
        self.cursor = page.next;
        if page.rows.is_empty() || !cx.leads(group)? {
            return Ok(Progress::Idle);
        }
        // No plan can commit, and reading the time would use up the space that is kept for acknowledgements.
        if cx.once(|shared| shared.status.pinned.get(&group).is_some_and(|pinned| pinned.lacks_space))? {
            return Err(Refused::Overloaded("the disk is full".to_owned()).into());
        }
        let now_ms = log_time_ms(cx, group, &page.rows)?;
        let break_ms = i64::try_from(cx.config().timeouts.request.as_millis()).unwrap_or(i64::MAX);
        self.attendance = cx.once(|_| {
            let mut attendance = Attendance::clone(&self.attendance);
            attendance.note(now_ms, break_ms);
            Arc::new(attendance)
        })?;
        let plans = self.compute(cx, group, &page.rows)?;
        commit(cx, group, &plans)?;
        Ok(if page.next.is_some() { Progress::Midway } else { Progress::Finished })
    }

    fn compute(&mut self, cx: &mut Context<'_>, group: GroupId, rows: &[Row]) -> Step<Arc<Vec<Planned>>> {
        let start = (0, Room::default(), self.quiet_until);
        let ((.., quiet_until), plans) = cx.collect(start, |cx, (index, room, quiet_until), plans| {
            let Some((view, partition_room)): Option<&Row> = rows.get(*index) else { return Ok(Next::Done) };
            if *index == 0 || rows[*index - 1].0.topic != view.topic {
                *room = *partition_room;
            }
            *index += 1;
            let planned = match plannable(cx, group, view, self.attendance.now_ms()).catch()? {
                // A reset of the time has revived it with the schedules that had ended.
                Ok(Some(pointer)) if is_pointer(&pointer) => {
                    Ok(Some((pointer, Plan { dues: Vec::new(), until_ms: None, skipped: None })))
                }
                Ok(Some(schedule)) => self.next_plan(cx, group, schedule, room).catch()?,
                Ok(None) => Ok(None),
                Err(error) => Err(error),
            };
            let now = cx.now()?;
            match planned {
                Ok(planned) => plans.extend(planned),
                Err(error @ Refused::Invalid(_)) if now >= *quiet_until => {
                    *quiet_until = now + cx.config().timeouts.review;
                    plan::notify(cx, view, ScheduleNotice::Stalled(error))?;
                }
                Err(error) => cx.report(Report::Retrying { action: ACTION, error })?,
            }
            Ok(Next::Again)
        })?;
        self.quiet_until = quiet_until;
        Ok(plans)
    }

    fn next_plan(
        &self,
        cx: &mut Context<'_>,
        group: GroupId,
        schedule: Arc<Definition>,
        room: &mut Room,
    ) -> Step<Option<Planned>> {
        let plan = plan::next_paid(cx, &schedule, &self.attendance, room)?.map_err(Refused::invalid)?;
        let Some(mut plan) = plan else { return Ok(None) };
        let instants = plan.dues.iter().map(|(at, _)| *at).collect();
        let fired = schedules::fired_elsewhere(cx, group, &schedule, instants, self.attendance.now_ms())?;
        plan.dues.retain(|(at, _)| !fired.contains(at));
        Ok(Some((schedule, plan)))
    }
}

/// Reads a schedule, unless it has to move or to be counted anew before it is planned.
fn plannable(
    cx: &mut Context<'_>,
    group: GroupId,
    view: &RecurringView,
    now_ms: i64,
) -> Step<Option<Arc<Definition>>> {
    let schedule = Definition::read(cx, group, view)?;
    let partition = schedules::partition_of_schedule(cx, group, view)?;
    if !is_pointer(&schedule) && schedules::awaits_move(cx, &partition, &schedule) {
        return pass_over(cx, &partition, &view.name).map(|()| None);
    }
    if !is_pointer(&schedule) && schedule.terms.counts_from_wrong_time(now_ms) {
        return cx.scope(|cx| recount(cx, &partition, &schedule, now_ms)).map(|()| None);
    }
    if !is_pointer(&schedule) && schedule.needs_id_copy(now_ms) {
        // The schedule is planned meanwhile, for as long as the other partitions answer.
        pass_over(cx, &partition, &view.name)?;
    }
    Ok(Some(schedule))
}

fn is_pointer(schedule: &Definition) -> bool {
    matches!(schedule.role, Some(ScheduleRole::Pointer { .. }))
}

/// Queues a schedule for its move, or for a copy of its ids. If the queue is full, a later sweep meets the schedule again.
pub(super) fn pass_over(cx: &mut Context<'_>, partition: &Partition, name: &str) -> Step<()> {
    cx.once(|shared| {
        let queue = &mut shared.moving_schedules;
        let is_queued = queue.iter().any(|(holder, queued)| holder.id == partition.id && queued == name);
        if !is_queued && queue.len() < MOVES_MAX {
            queue.push_back((partition.clone(), name.to_owned()));
        }
    })
}

/// Returns the time by which the partitions decide. It may differ from this node's clock.
fn log_time_ms(cx: &mut Context<'_>, group: GroupId, rows: &[Row]) -> Step<i64> {
    let (_, times) = cx.collect(0_usize, |cx, index, times| {
        let (schedule, _) = &rows[*index];
        *index += 1;
        // The cached topic serves, so that schedules go on while the catalog has no quorum.
        let time = schedules::partition_of_schedule(cx, group, schedule)
            .and_then(|partition| topics::log_time_ms(cx, &partition));
        match time.catch()? {
            Ok(now_ms) => times.push(now_ms),
            // The topic is being deleted.
            Err(Refused::NotFound(_) | Refused::Invalid(_)) if *index < rows.len() => {}
            Err(error) => return Err(error.into()),
        }
        Ok(Next::again_if(times.is_empty()))
    })?;
    Ok(times[0])
}

fn commit(cx: &mut Context<'_>, group: GroupId, plans: &[Planned]) -> Step<()> {
    topics::require_schema_for(cx, group, plans.iter().map(|(schedule, _)| &schedule.template))?;
    let answers = cx.try_execute_each(
        plans,
        |_| group,
        |(schedule, plan)| plan::command(&schedule.view, &schedule.template, plan, Encoding::default()),
    )?;
    for ((schedule, plan), answer) in plans.iter().zip(answers.iter()) {
        match answer {
            Ok(reply) => {
                let answer = topics::answer_to::<command::Occur>(reply.clone())?;
                plan::report_losses(cx, &schedule.view, plan, &answer.published)?;
            }
            Err(failure) => cx.report(Report::Retrying { action: ACTION, error: refused(failure) })?,
        }
    }
    if answers.iter().any(Result::is_ok) {
        cx.once(|shared| shared.dev_clock.planned_at = shared.now())?;
    }
    Ok(())
}

pub(super) const ACTION: &str = "plan the next occurrences of a schedule";
/// A page must take much less than the shortest grace period, which is a second.
const PAGE_SCHEDULES: usize = 128;
const MOVES_MAX: usize = 1024;

//! Computes the next occurrences of a schedule and submits them.

use chronon_core::events::{Due, EventName, EventsAnswer, EventsCommand, NewEvent, Published, RecurringView};
use chronon_core::types::GroupId;
use jiff::Timestamp;

use super::catch_up;
use super::drift::AT_ONCE;
use crate::api::{CatchUp, Partition, Refused, topic_of};
use crate::recurrence::{Series, Terms, occurrence};
use crate::report::{Report, ScheduleNotice};
use crate::task::{Context, Step, Value};
use crate::units::{millis, usize_of};
use crate::{recurrence, topics};

/// Continues a schedule's plan where it ends.
pub(crate) fn extend(cx: &mut Context<'_>, group: GroupId, schedule: &RecurringView) -> Step<()> {
    let topic = topics::existing(cx, topic_of(&schedule.topic))?;
    let partition = cx.placement().partition_of(&topic, &schedule.name);
    let template = cx.event(group, schedule.made)?;
    let terms = Terms::of(&template).map_err(Refused::Invalid)?;
    if terms.options.catch_up != CatchUp::All {
        let now_ms = topics::log_time_ms(cx, &partition)?;
        let plan = evaluate(cx, schedule, terms, |series| catch_up::plan(series, schedule.until_ms, now_ms))?;
        // A full topic would refuse an occurrence that is a millisecond early.
        if plan.dues.iter().any(|(_, due_ms)| *due_ms > now_ms) && room(cx, &partition)? == Some(0) {
            return Ok(());
        }
        return submit(cx, (&partition, schedule), &template, plan.dues, plan.until_ms);
    }
    let due_ms = |at: &i64| terms.due_ms((&topic.name, &schedule.name), *at);
    let after_ms = start_of_plan(cx, schedule, terms)?;
    let after_ms = start_of_count(cx, group, schedule, terms)?.map_or(after_ms, |start| start.min(after_ms));
    let mut instants = instants(cx, (schedule, terms), after_ms, AT_ONCE)?;
    // A refused occurrence is never planned again. One that is due needs no room.
    if let Some(room) = room(cx, &partition)? {
        let mut now_ms = cx.wall_ms()?;
        // The partition decides by the log's time, which may be behind this node's clock.
        if usize_of(room) < instants.len() && instants[0] <= now_ms {
            now_ms = topics::log_time_ms(cx, &partition)?;
        }
        let fitting = instants.partition_point(|at| due_ms(at) <= now_ms).saturating_add(usize_of(room));
        if fitting == 0 && !instants.is_empty() {
            return Ok(());
        }
        instants.truncate(fitting);
    }
    let dues = instants.iter().map(|at| (*at, due_ms(at)));
    let until_ms = instants.last().map(|last| (schedule.until_ms + 1).max(*last));
    submit(cx, (&partition, schedule), &template, dues, until_ms)
}

/// Returns the time after which the instants of the next plan lie. A schedule that was just declared,
/// resumed or restored may have an instant in the past whose jitter makes it due in the future.
fn start_of_plan(cx: &mut Context<'_>, schedule: &RecurringView, terms: Terms) -> Step<i64> {
    let until_ms = schedule.until_ms;
    if terms.options.jitter_ms == 0 || !schedule.planned.is_empty() {
        return Ok(until_ms);
    }
    let next = evaluate(cx, schedule, terms, |series| series.due_after(until_ms, 1))?;
    Ok(next.first().map_or(until_ms, |(at, _)| until_ms.min(at - 1)))
}

/// Returns the time after which the next plan starts, while instants remain that passed before the
/// declaration committed. They count, so they must occur.
fn start_of_count(
    cx: &mut Context<'_>,
    group: GroupId,
    schedule: &RecurringView,
    terms: Terms,
) -> Step<Option<i64>> {
    // An edit or a restore continues an older count. If that is this young, its ids are still known.
    let is_recent = |after_ms: &i64| (1..=COMMIT_MS_MAX).contains(&(schedule.until_ms - after_ms));
    let after_ms = terms.counted_after(&terms.options).filter(is_recent);
    let Some(after_ms) = after_ms.filter(|_| schedule.revision == schedule.made.op) else { return Ok(None) };
    if instants(cx, (schedule, terms), after_ms, 1)?.first().is_none_or(|at| *at > schedule.until_ms) {
        return Ok(None);
    }
    let (declared, _) = cx.next_event(group, schedule.made)?;
    // Each plan of such instants moves the schedule's end by one millisecond.
    match usize::try_from(schedule.until_ms - millis(declared)) {
        Ok(0) => Ok(Some(after_ms)),
        Ok(plans @ ..=LATE_PLANS_MAX) => {
            let planned = instants(cx, (schedule, terms), after_ms, plans * AT_ONCE)?;
            Ok(planned.get(plans * AT_ONCE - 1).copied())
        }
        _ => Ok(None),
    }
}

/// Returns the number of further events that a partition can schedule, if it exists.
fn room(cx: &mut Context<'_>, partition: &Partition) -> Step<Option<u64>> {
    let view = topics::partition_view(cx, partition)?;
    Ok(view.map(|view| view.config.pending_max.saturating_sub(view.scheduled)))
}

/// Returns the next `count` instants of a schedule's rule.
pub(super) fn instants(
    cx: &mut Context<'_>,
    (schedule, terms): (&RecurringView, Terms),
    after_ms: i64,
    count: usize,
) -> Step<Vec<i64>> {
    evaluate(cx, schedule, terms, |series| series.instants(after_ms, count))
}

fn evaluate<T: Value>(
    cx: &mut Context<'_>,
    schedule: &RecurringView,
    terms: Terms,
    compute: impl FnOnce(&Series<'_>) -> Result<T, String>,
) -> Step<T> {
    let zone = cx.zone(recurrence::zone_name(&schedule.rule))?;
    let RecurringView { topic, name, rule, .. } = schedule;
    Ok(cx
        .once(|_| compute(&Series { topic: topic_of(topic), name, rule, zone: &zone, terms }))?
        .map_err(Refused::Invalid)?)
}

/// Sends occurrences, each as the instant that names it and its due time. The plan reaches to
/// `until_ms`; `None` means that the rule has ended.
pub(super) fn submit(
    cx: &mut Context<'_>,
    (partition, schedule): (&Partition, &RecurringView),
    template: &NewEvent,
    dues: impl IntoIterator<Item = (i64, i64)>,
    until_ms: Option<i64>,
) -> Step<()> {
    let event = |(at, due_ms)| NewEvent { due: Due::At(due_ms), ..occurrence(schedule, template, at) };
    let occur = EventsCommand::Occur {
        topic: partition.state_name(),
        schedule: schedule.name.clone(),
        revision: schedule.revision,
        after_ms: schedule.until_ms,
        until_ms: until_ms.unwrap_or(i64::MAX),
        events: dues.into_iter().map(event).collect(),
    };
    if let (_, EventsAnswer::Occurred { published, .. }) = topics::command(cx, partition, &occur)? {
        let mut refusals = published.iter().filter_map(|result| match result {
            Published::Refused(why) => Some(why.to_string()),
            _ => None,
        });
        if let Some(why) = refusals.next() {
            notify(cx, schedule, ScheduleNotice::OccurrencesRefused { count: refusals.count() + 1, why })?;
        }
    }
    Ok(())
}

pub(super) fn notify(cx: &mut Context<'_>, of: &RecurringView, notice: ScheduleNotice) -> Step<()> {
    cx.report(Report::Schedule { topic: topic_of(&of.topic).to_owned(), schedule: of.name.clone(), notice })
}

/// Returns the instant that names an occurrence.
pub(super) fn instant_of(name: &EventName) -> Option<i64> {
    let (_, label) = name.message_id.rsplit_once('@')?;
    label.parse::<Timestamp>().ok().map(Timestamp::as_millisecond)
}

/// The longest time that a declaration is expected to take.
const COMMIT_MS_MAX: i64 = 60_000;
/// The plans that the instants of that time fill at the shortest interval, 100 ms.
const LATE_PLANS_MAX: usize = 600 / AT_ONCE + 1;

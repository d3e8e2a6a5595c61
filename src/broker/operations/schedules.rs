//! Creates, lists, pauses, deletes, triggers and backfills recurring schedules.

use chronon_core::events::{
    Due, EventsCommand, EventsQuery, EventsView, ExtendedCommand, META_BYTES_MAX, NewEvent, Published,
    RecurringView, Refusal, Rule,
};

use crate::api::{
    Backfill, Backfilled, DeleteSchedule, ListSchedules, Partition, PauseSchedule, Receipt, Refused,
    Schedule, ScheduleOptions, SetSchedule, TriggerSchedule, WEBHOOK_TOPIC_PREFIX, error_text,
};
use crate::private_meta::OPTIONS_KEY;
use crate::recurrence::{Series, Terms, occurrence};
use crate::report::{Report, ScheduleNotice};
use crate::task::{Catch, Context, Next, Step};
use crate::units::{millis, usize_of};
use crate::{recurrence, topics};

pub(crate) fn set(cx: &mut Context<'_>, request: &SetSchedule) -> Step<Schedule> {
    if request.topic.starts_with(WEBHOOK_TOPIC_PREFIX) {
        topics::get(cx, &request.topic)?.check_holds_no_webhooks()?;
    }
    set_in_any_topic(cx, request)
}

pub(super) fn set_in_any_topic(cx: &mut Context<'_>, request: &SetSchedule) -> Step<Schedule> {
    let SetSchedule { topic, name, .. } = request;
    if request.event.meta.iter().any(|(key, _)| key == OPTIONS_KEY) {
        return Err(Refused::Invalid(format!("the meta key {OPTIONS_KEY:?} is reserved; use another")).into());
    }
    let rule = rule_of(request)?;
    let zone = cx.zone(recurrence::declared_zone_name(&rule, &request.zone))?;
    if let Err(why) = cx.once(|shared| recurrence::check(&rule, &zone, shared.scheduler.wall_ms()))? {
        // A program may keep declaring a rule that an earlier release accepted, or that has ended.
        match existing(cx, topic, name).catch()? {
            Ok((_, known)) if recurrence::is_same(&known.rule, &rule) => {
                let notice = ScheduleNotice::RuleKept(why);
                cx.report(Report::Schedule { topic: topic.clone(), schedule: name.clone(), notice })?;
            }
            Ok(_) | Err(Refused::NotFound(_)) => return Err(Refused::Invalid(why).into()),
            Err(error) => return Err(error.into()),
        }
    }
    check_fits(cx, topic, &request.event)?;
    declare(cx, request, rule)
}

/// Creates a schedule from a backup, whose rule may be one that is refused for new schedules. Its
/// template has its terms, with the period that a count came to.
pub(crate) fn restore(cx: &mut Context<'_>, request: &SetSchedule) -> Step<Schedule> {
    let rule = rule_of(request)?;
    Terms::of(&request.event).map_err(Refused::Invalid)?;
    let zone = cx.zone(recurrence::zone_name(&rule))?;
    cx.once(|shared| recurrence::instants(&rule, &zone, shared.scheduler.wall_ms(), 1))?
        .map_err(Refused::Invalid)?;
    declare(cx, request, rule)
}

pub(crate) fn list(cx: &mut Context<'_>, ListSchedules { topic }: &ListSchedules) -> Step<Vec<Schedule>> {
    let known = topics::existing(cx, topic)?;
    let partitions = cx.placement().partitions(&known);
    let views = topics::views(cx, &partitions, |_, topic| EventsQuery::Recurring { topic })?;
    let views: Vec<_> = partitions.iter().zip(views.iter()).collect();
    let by_partition = cx.each(&views, |cx, (partition, view)| match view {
        EventsView::Recurring(rows) => cx.each(rows, |cx, row| describe(cx, partition, row)),
        _ => Ok(Default::default()),
    })?;
    let mut schedules: Vec<Schedule> = by_partition.iter().flat_map(|rows| rows.iter().cloned()).collect();
    schedules.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(schedules)
}

pub(crate) fn pause(
    cx: &mut Context<'_>,
    PauseSchedule { topic, name, pauses }: &PauseSchedule,
) -> Step<Schedule> {
    let (partition, _) = existing(cx, topic, name)?;
    topics::command(
        cx,
        &partition,
        &EventsCommand::Pause { topic: partition.state_name(), schedule: name.clone(), pauses: *pauses },
    )?;
    let (_, view) = existing(cx, topic, name)?;
    describe(cx, &partition, &view)
}

pub(crate) fn delete(cx: &mut Context<'_>, DeleteSchedule { topic, name }: &DeleteSchedule) -> Step<()> {
    let (partition, _) = existing(cx, topic, name)?;
    topics::command(
        cx,
        &partition,
        &EventsCommand::Forget { topic: partition.state_name(), schedule: name.clone() },
    )?;
    Ok(())
}

pub(crate) fn trigger(
    cx: &mut Context<'_>,
    TriggerSchedule { topic, name }: &TriggerSchedule,
) -> Step<Receipt> {
    let (partition, schedule) = existing(cx, topic, name)?;
    let template = cx.event(partition.group, schedule.made)?;
    let event = NewEvent { due: Due::In(0), ..occurrence(&schedule, &template, cx.wall_ms()?) };
    Ok(topics::publish_occurrences(cx, &partition, vec![event])?.swap_remove(0))
}

pub(crate) fn backfill(cx: &mut Context<'_>, request: &Backfill) -> Step<Backfilled> {
    let Backfill { topic, name, from_ms, to_ms } = request;
    if *from_ms < 1 || to_ms < from_ms || *to_ms > cx.wall_ms()? {
        return Err(Refused::Invalid(format!(
            "from_ts {from_ms} and to_ts {to_ms} must name a period in the past: 1 <= from_ts <= to_ts <= now"
        ))
        .into());
    }
    let (partition, schedule) = existing(cx, topic, name)?;
    let template = cx.event(partition.group, schedule.made)?;
    let zone = cx.zone(recurrence::zone_name(&schedule.rule))?;
    let (_, total) = cx.repeat((from_ms - 1, Backfilled::default()), |cx, (after_ms, total)| {
        let instants = cx.once(|_| recurrence::instants(&schedule.rule, &zone, *after_ms, BACKFILLED_AT_ONCE))?;
        let instants: Vec<i64> = instants.map_err(Refused::Invalid)?.into_iter().filter(|at| at <= to_ms).collect();
        let Some(last) = instants.last() else { return Ok(Next::Done) };
        if total.published + total.duplicates >= BACKFILLED_MAX {
            return Err(Refused::Invalid(format!(
                "the backfill stopped at {}, after the limit of {BACKFILLED_MAX} occurrences per request; send another request for the rest",
                recurrence::label(*after_ms)
            ))
            .into());
        }
        let events = instants.iter().map(|at| occurrence(&schedule, &template, *at)).collect();
        for receipt in topics::publish_occurrences(cx, &partition, events)? {
            match receipt.published {
                Published::Accepted { .. } => total.published += 1,
                Published::Duplicate { .. } => total.duplicates += 1,
                Published::Refused(why) => return Err(Refused::Invalid(error_text::of_refusal(&why)).into()),
            }
        }
        *after_ms = *last;
        Ok(Next::Again)
    })?;
    Ok(total)
}

fn declare(
    cx: &mut Context<'_>,
    SetSchedule { topic, name, event, options, .. }: &SetSchedule,
    rule: Rule,
) -> Step<Schedule> {
    let known = topics::get(cx, topic)?;
    let partition = cx.placement().partition_of(&known, name);
    // Placeholders: each occurrence gets its own message id and time.
    let mut event = NewEvent { due: Due::At(1), allow_duplicate: false, ..event.clone() };
    event.name.message_id.clone_from(name);
    let before = find(cx, &partition, name)?;
    let mut counted_after = None;
    if let Some(before) = before.as_ref().filter(|before| recurrence::is_same(&before.rule, &rule)) {
        let stored = cx.event(partition.group, before.made)?;
        counted_after = Terms::of(&stored).ok().and_then(|terms| terms.counted_after(options));
        if is_declared(stored, &event, options) {
            return describe(cx, &partition, before);
        }
    }
    if options.count.is_some() && counted_after.is_none() {
        // The period of a count is stored, so a wrong clock on this node would shift it permanently.
        counted_after = Some(topics::log_time_ms(cx, &partition)?);
    }
    if *options != ScheduleOptions::default() {
        let zone = cx.zone(recurrence::zone_name(&rule))?;
        let terms = cx.once(|shared| {
            Terms::resolve(
                *options,
                &rule,
                &zone,
                counted_after.unwrap_or_else(|| shared.scheduler.wall_ms()),
            )
        })?;
        event = terms.map_err(Refused::Invalid)?.stored_in(event);
    }
    let (of, schedule) = (partition.state_name(), name.clone());
    let recur = ExtendedCommand::Recur {
        topic: of,
        schedule,
        rule: rule.clone(),
        event: event.clone(),
        revision: None,
    };
    if topics::extended(cx, &partition, &recur)?.is_none() {
        // A leader of an earlier release would ignore the options.
        if Terms::of(&event) != Ok(Terms::default()) {
            return topics::refuse_feature(
                cx,
                "a schedule with a start, end, count, jitter or catch-up policy",
            );
        }
        // The command of schema 1 ends a pause.
        topics::command(
            cx,
            &partition,
            &EventsCommand::Recur { topic: partition.state_name(), schedule: name.clone(), rule, event },
        )?;
        if before.is_some_and(|before| before.is_paused) {
            let paused = pause(cx, &PauseSchedule { topic: topic.clone(), name: name.clone(), pauses: true })
                .catch()?;
            return Ok(paused.map_err(|error| {
                Refused::Invalid(format!(
                    "schedule {name} is changed, but may no longer be paused; pause it again: {error}"
                ))
            })?);
        }
    }
    let (_, view) = existing(cx, topic, name)?;
    describe(cx, &partition, &view)
}

/// Returns true if a stored template is the one that a declaration asks for.
fn is_declared(stored: NewEvent, event: &NewEvent, options: &ScheduleOptions) -> bool {
    Terms::of(&stored).is_ok_and(|terms| terms.options == *options)
        && recurrence::without_terms(stored) == *event
}

/// Refuses an event whose occurrences the topic would refuse.
fn check_fits(cx: &mut Context<'_>, topic: &str, event: &NewEvent) -> Step<()> {
    topics::get(cx, topic)?;
    // The cached topic may have older limits.
    let max = topics::existing(cx, topic)?.topic.config.payload_bytes_max;
    let meta: usize = event.meta.iter().map(|(key, value)| key.len() + value.len()).sum();
    let refusal = if event.payload.as_slice().len() > usize_of(max) {
        Refusal::PayloadTooLong { max }
    } else if meta > usize_of(META_BYTES_MAX) {
        Refusal::MetaTooLong { max: META_BYTES_MAX }
    } else {
        return Ok(());
    };
    Err(Refused::Invalid(refusal.to_string()).into())
}

/// Returns a schedule and its partition.
fn existing(cx: &mut Context<'_>, topic: &str, name: &str) -> Step<(Partition, RecurringView)> {
    let known = topics::existing(cx, topic)?;
    let partition = cx.placement().partition_of(&known, name);
    let unknown = || Refused::NotFound(format!("topic {topic} has no schedule {name}"));
    let schedule = find(cx, &partition, name)?.ok_or_else(unknown)?;
    Ok((partition, schedule))
}

fn find(cx: &mut Context<'_>, partition: &Partition, name: &str) -> Step<Option<RecurringView>> {
    match &*topics::view(cx, partition, EventsQuery::Recurring { topic: partition.state_name() })? {
        EventsView::Recurring(rows) => Ok(rows.iter().find(|row| row.name == name).cloned()),
        _ => Ok(None),
    }
}

fn describe(cx: &mut Context<'_>, partition: &Partition, view: &RecurringView) -> Step<Schedule> {
    let (RecurringView { name, rule, is_paused, .. }, topic) = (view.clone(), partition.topic.name.clone());
    let (declared_ms, terms) = cx.scope(|cx| {
        let (declared, template) = cx.next_event(partition.group, view.made)?;
        Ok((millis(declared), Terms::of(&template).map_err(Refused::Invalid)?))
    })?;
    let mut next_ms = Vec::new();
    if !is_paused {
        let zone = cx.zone(recurrence::zone_name(&rule))?;
        let series = Series { topic: &topic, name: &name, rule: &rule, zone: &zone, terms };
        // This node's clock may be behind the declaration, and nothing before that will occur.
        let after_ms = cx.wall_ms()?.max(declared_ms);
        // A rule that this node cannot evaluate is still listed, and the planner reports it.
        let next = cx.once(|_| series.due_after(after_ms, NEXT))?.unwrap_or_default();
        next_ms.extend(next.into_iter().map(|(_, due_ms)| due_ms));
    }
    Ok(Schedule { topic, name, rule, options: terms.options, is_paused, next_ms })
}

fn rule_of(SetSchedule { name, cron, zone, every_ms, .. }: &SetSchedule) -> Result<Rule, Refused> {
    if name.is_empty() {
        return Err(Refused::Invalid("name is required".to_owned()));
    }
    recurrence::rule(cron, zone, *every_ms).map_err(Refused::Invalid)
}

/// The number of upcoming occurrences reported for a schedule.
const NEXT: usize = 3;
const BACKFILLED_AT_ONCE: usize = 64;
const BACKFILLED_MAX: u32 = 10_000;

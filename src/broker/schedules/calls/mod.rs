//! Creates, lists, pauses, deletes, triggers and backfills recurring schedules.

mod declare;
mod merge;
mod stored;

use std::sync::Arc;

use chronon_db::events::{
    Due, EventData, EventsCommand, META_BYTES_MAX, NAME_BYTES_MAX, Published, Refusal, Rule,
};

use crate::access::{self, Viewer};
use crate::api::{
    Backfill, Backfilled, CallId, DeleteSchedule, Field, GetSchedule, Item, ListSchedules, ListedSchedule,
    PauseSchedule, Receipt, Refused, Schedule, SetSchedule, TriggerSchedule, UpdateSchedule,
    WEBHOOK_TOPIC_PREFIX, error_text,
};
use crate::recurrence::{self, Series, Terms, billed_bytes, occurrence};
use crate::report::{Report, ScheduleNotice};
use crate::schedules::{self, Definition, ScheduleRecord};
use crate::task::{Catch, Context, Next, Step};
use crate::topics;
use crate::topics::Outage;
use crate::units::{u32_of, usize_of};
use declare::{Past, declare};
use stored::{await_planner, describe, existing, settled, unknown};

pub(crate) fn set(cx: &mut Context<'_>, viewer: &Viewer, request: &SetSchedule) -> Step<Schedule> {
    if request.topic.starts_with(WEBHOOK_TOPIC_PREFIX) {
        topics::get(cx, &request.topic)?.check_holds_no_webhooks()?;
    }
    set_in_any_topic(cx, viewer, request)
}

pub(crate) fn set_in_any_topic(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    request: &SetSchedule,
) -> Step<Schedule> {
    let rule = check(cx, request)?;
    declare(cx, viewer, &request.topic, &request.name, Past::default(), |_, _| {
        Ok((request.clone(), rule.clone()))
    })
}

pub(crate) fn update(cx: &mut Context<'_>, viewer: &Viewer, change: &UpdateSchedule) -> Step<Schedule> {
    let UpdateSchedule { topic, name, .. } = change;
    topics::existing(cx, topic)?.check_holds_no_webhooks()?;
    declare(cx, viewer, topic, name, Past::default(), |cx, stored| {
        let stored = stored.ok_or_else(|| unknown(topic, name))?;
        merge::check_current(stored, change)?;
        let request = merge::merged(stored, change);
        let rule = check(cx, &request)?;
        Ok((request, rule))
    })
}

pub(crate) fn get(
    cx: &mut Context<'_>,
    GetSchedule { topic, name }: &GetSchedule,
) -> Step<(Schedule, Box<EventData>)> {
    let record = existing(cx, topic, name)?;
    let mut template = recurrence::without_terms(record.template(cx)?);
    template.take_field(|fields| &mut fields.origin);
    Ok((describe(cx, &record)?, Box::new(template)))
}

/// Validates a user's declaration, and returns its rule.
fn check(cx: &mut Context<'_>, request: &SetSchedule) -> Step<Rule> {
    let SetSchedule { topic, name, .. } = request;
    let rule = rule_of(request)?;
    let zone = cx.zone(recurrence::declared_zone_name(&rule, &request.zone))?;
    if let Err(why) = cx.once(|shared| recurrence::check(&rule, &zone, shared.scheduler.wall_ms()))? {
        // A program may keep declaring a rule that an earlier release accepted, or that has ended.
        match existing(cx, topic, name).catch()? {
            Ok(known) if recurrence::is_same(&known.view.rule, &rule) => {
                let notice = ScheduleNotice::RuleKept(why);
                cx.report(Report::Schedule { topic: topic.clone(), schedule: name.clone(), notice })?;
            }
            Ok(_) | Err(Refused::NotFound(_)) => {
                let field = if zone.is_err() { Field::Zone } else { Field::Cron };
                return Err(Refused::invalid_field(field, why).into());
            }
            Err(error) => return Err(error.into()),
        }
    }
    check_fits(cx, topic, &request.event)?;
    // The backup may hold the same occurrences under another key, and so in another partition.
    if topics::existing(cx, topic)?.restore.is_some() {
        return Err(Refused::invalid(format!(
            "topic {topic} takes no schedule until its restore has ended; if that was interrupted, run it again"
        ))
        .into());
    }
    Ok(rule)
}

/// Creates a schedule from a backup, whose rule may be one that is refused for new schedules. Its
/// template has its terms, with the period that a count came to.
pub(crate) fn restore(cx: &mut Context<'_>, request: &SetSchedule, after_ms: Option<i64>) -> Step<Schedule> {
    let rule = rule_of(request)?;
    let terms = Terms::of(&request.event).map_err(Refused::invalid)?;
    let zone = cx.zone(recurrence::zone_name(&rule))?;
    cx.once(|shared| recurrence::instants(&rule, &zone, shared.scheduler.wall_ms(), 1))?
        .map_err(Refused::invalid)?;
    let known = topics::get(cx, &request.topic)?;
    let home = cx.placement().partition_of(&known, &request.name);
    let series = Series { topic: &request.topic, name: &request.name, rule: &rule, zone: &zone, terms };
    let left_ms =
        cx.scope(|cx| schedules::gather_occurrences(cx, &home, series, &request.event, after_ms))?;
    declare(cx, &Viewer::default(), &request.topic, &request.name, Past { after_ms, left_ms }, |_, _| {
        Ok((request.clone(), rule.clone()))
    })
}

pub(crate) fn list(
    cx: &mut Context<'_>,
    call: CallId,
    ListSchedules { topic, after, count }: &ListSchedules,
) -> Step<Vec<ListedSchedule>> {
    let known = topics::existing(cx, topic)?;
    let outage = Outage::of_topics(cx, call, std::slice::from_ref(&known))?;
    let records = schedules::locate_schedules(cx, &known, after, usize_of(*count), &outage)?;
    let rows = cx.each(&records, |cx, record| {
        let template = record.template(cx)?;
        let job = template.job().cloned();
        let meta_bytes: usize = template.meta.iter().map(|(key, value)| key.len() + value.len()).sum();
        let meta = (meta_bytes <= LISTED_META_BYTES_MAX).then_some(template.meta);
        Ok(ListedSchedule { schedule: describe(cx, record)?, job, meta })
    })?;
    Ok(rows.to_vec())
}

pub(crate) fn pause(
    cx: &mut Context<'_>,
    PauseSchedule { topic, name, pauses }: &PauseSchedule,
) -> Step<Schedule> {
    change(cx, topic, name, |cx, record| {
        let partition = &record.partition;
        let command =
            EventsCommand::Pause { topic: partition.name(), schedule: name.clone(), pauses: *pauses };
        let execute = |cx: &mut Context<'_>| schedules::command_if(cx, partition, record.guard(), &command);
        if *pauses { stop(cx, record, execute) } else { execute(cx) }
    })?;
    let record = existing(cx, topic, name)?;
    describe(cx, &record)
}

pub(crate) fn delete(cx: &mut Context<'_>, DeleteSchedule { topic, name }: &DeleteSchedule) -> Step<()> {
    change(cx, topic, name, |cx, record| stop(cx, record, |cx| schedules::forget_schedule(cx, record)))?;
    // This removes the pointer of a schedule that ran away from its home. So does any later call for the name.
    cx.attempt("free the name of a deleted schedule", |cx| schedules::settle_schedule(cx, topic, name))?;
    Ok(())
}

/// Repeats an attempt at a change until it returns true, because no other call has come between.
fn change(
    cx: &mut Context<'_>,
    topic: &str,
    name: &str,
    attempt: impl Fn(&mut Context<'_>, &ScheduleRecord) -> Step<bool>,
) -> Step<()> {
    let deadline = cx.now()? + cx.config().timeouts.request;
    cx.repeat((), |cx, ()| {
        schedules::check_patience(cx, deadline, name)?;
        let record = settled(cx, topic, name)?;
        cx.attempt(schedules::FINISH_EDIT, |cx| schedules::finish_edits(cx, topic, name))?;
        Ok(Next::again_if(!attempt(cx, &record)?))
    })
}

/// Pauses or deletes a schedule once the occurrences that are due have been planned. An operator must
/// be able to stop one that is far behind or unreadable, so those obstacles are only reported.
fn stop(
    cx: &mut Context<'_>,
    ScheduleRecord { partition, view, .. }: &ScheduleRecord,
    execute: impl Fn(&mut Context<'_>) -> Step<bool>,
) -> Step<bool> {
    let now_ms = topics::log_time_ms(cx, partition)?;
    let notice = match Definition::read(cx, partition.group, view).catch()? {
        Ok(schedule) => await_planner(cx, partition, &schedule, now_ms)?.1.map(ScheduleNotice::Abandoned),
        Err(error) => Some(ScheduleNotice::RuleUnreadable(error.to_string())),
    };
    let is_stopped = execute(cx)?;
    if let Some(notice) = notice.filter(|_| is_stopped) {
        cx.report(Report::Schedule {
            topic: partition.topic.name.clone(),
            schedule: view.name.clone(),
            notice,
        })?;
    }
    Ok(is_stopped)
}

pub(crate) fn trigger(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    TriggerSchedule { topic, name }: &TriggerSchedule,
) -> Step<Receipt> {
    let record = settled(cx, topic, name)?;
    let template = record.template(cx)?;
    let event = EventData { due: Due::In(0), ..occurrence(&record.view, &template, cx.wall_ms()?) };
    cx.once(|shared| access::charge_burst(shared, viewer, 1, billed_bytes(&event)))??;
    Ok(topics::publish_occurrences(cx, &record.partition, None, vec![event])?.swap_remove(0))
}

pub(crate) fn backfill(
    cx: &mut Context<'_>,
    call: CallId,
    viewer: &Viewer,
    request: &Backfill,
) -> Step<Backfilled> {
    let Backfill { topic, name, from_ms, to_ms, is_job, allows_repeats } = request;
    if *from_ms < 1 || to_ms < from_ms || *to_ms > cx.wall_ms()? {
        return Err(Refused::invalid(format!(
            "from_ts {from_ms} and to_ts {to_ms} must name a period in the past: 1 <= from_ts <= to_ts <= now"
        ))
        .into());
    }
    let record = settled(cx, topic, name)?;
    let ScheduleRecord { partition, view: schedule, .. } = &record;
    let template = record.template(cx)?;
    // Under an earlier key, the schedule has published elsewhere.
    let mut others = cx.placement().partitions(&partition.topic);
    others.retain(|other| other.id != partition.id);
    let bytes = billed_bytes(&occurrence(schedule, &template, *to_ms));
    let definition = Definition::read(cx, partition.group, schedule)?;
    let series = Series { terms: definition.terms.unbounded(), ..definition.series() };
    let all = backfilled_instants(cx, request, series, access::burst_max(viewer, bytes))?;
    if !allows_repeats && let Some(first_ms) = all.first() {
        check_remembered(cx, topic, &definition, *first_ms)?;
    }
    cx.once(|shared| access::charge_burst(shared, viewer, all.len(), bytes))??;
    let at_once = cx.config().limits.page_items(BACKFILLED_AT_ONCE);
    let (_, total) = cx.repeat((0, Backfilled::default()), |cx, (index, total)| {
        if *is_job {
            // This fails once the job is cancelled, so that it stops between two commands.
            let progress = Item::Backfilling { done: *total, total: u32_of(all.len()) };
            cx.emit(call, |_| Ok((progress.clone(), size_of::<Item>())))?;
        }
        let Some(instants) = all.chunks(at_once).nth(*index) else { return Ok(Next::Done) };
        *index += 1;
        let known = schedules::known_occurrences(cx, &others, name, instants)?;
        let missing = instants.iter().zip(known).filter(|(_, is_known)| !is_known);
        let events: Vec<_> = missing.map(|(at, _)| occurrence(schedule, &template, *at)).collect();
        total.duplicates += u32_of(instants.len() - events.len());
        if events.is_empty() {
            return Ok(Next::Again);
        }
        for receipt in topics::publish_occurrences(cx, partition, Some(record.guard()), events)? {
            match receipt.published {
                Published::Accepted { .. } => total.published += 1,
                Published::Duplicate { .. } => total.duplicates += 1,
                Published::KeyMoved => unreachable!("no receipt has a moved key"),
                Published::Refused(why) => return Err(Refused::invalid(error_text::of_refusal(&why)).into()),
            }
        }
        Ok(Next::Again)
    })?;
    Ok(total)
}

/// Refuses a backfill from an instant that may have occurred although the topic does not know its id.
fn check_remembered(cx: &mut Context<'_>, topic: &str, schedule: &Definition, first_ms: i64) -> Step<()> {
    let life_ms = schedules::id_life_ms(&topics::existing(cx, topic)?.topic.config);
    let forgotten_ms = cx.wall_ms()?.saturating_sub(life_ms);
    // An occurrence ends neither before its instant, nor before its schedule exists.
    if life_ms > 0 && first_ms.max(schedules::created_ms(&schedule.template)) > forgotten_ms {
        return Ok(());
    }
    let cause = match life_ms {
        0 => "its limit on message ids may have made it forget any of them; ".to_owned(),
        _ => format!(
            "it may have forgotten those up to {}; start after that, or ",
            recurrence::label(forgotten_ms)
        ),
    };
    Err(Refused::invalid(format!(
        "topic {topic} cannot tell whether the occurrences from {} on have run, so none was published: {cause}\
         give --allow-repeats, or set `allow_repeats`, to publish them anyway",
        recurrence::label(first_ms)
    ))
    .into())
}

/// Returns the instants of a backfill, unless there are more than one call may publish.
fn backfilled_instants(
    cx: &mut Context<'_>,
    request: &Backfill,
    series: Series<'_>,
    quota_max: Option<usize>,
) -> Step<Arc<Vec<i64>>> {
    let (max, limit) = match quota_max {
        Some(max) if max < BACKFILLED_MAX => (max, "the caller's quotas allow"),
        _ => (BACKFILLED_MAX, "are allowed"),
    };
    let found = cx.once(|_| {
        let mut instants = Vec::new();
        while instants.len() <= max {
            let after_ms = instants.last().copied().unwrap_or(request.from_ms - 1);
            let mut next = series.instants(after_ms, BACKFILLED_AT_ONCE)?;
            next.retain(|at| *at <= request.to_ms);
            if next.is_empty() {
                return Ok(Arc::new(instants));
            }
            instants.append(&mut next);
        }
        let last = recurrence::label(instants[max - 1]);
        Err(format!(
            "the period has more occurrences than the {max} that {limit} in one backfill, so none was \
             published; end it at {last}, and send another request for the rest"
        ))
    })?;
    Ok(found.map_err(Refused::invalid)?)
}

/// Refuses an event whose occurrences the topic would refuse.
fn check_fits(cx: &mut Context<'_>, topic: &str, event: &EventData) -> Step<()> {
    topics::get(cx, topic)?;
    // The cached topic may have older limits.
    let max = topics::existing(cx, topic)?.topic.config.payload_bytes_max;
    let meta: usize = event.meta.iter().map(|(key, value)| key.len() + value.len()).sum();
    let (field, refusal) = if event.payload.as_slice().len() > usize_of(max) {
        (Field::Payload, Refusal::PayloadTooLong { max })
    } else if meta > usize_of(META_BYTES_MAX) {
        (Field::Meta, Refusal::MetaTooLong { max: META_BYTES_MAX })
    } else {
        return Ok(());
    };
    Err(Refused::invalid_field(field, refusal.to_string()).into())
}

fn rule_of(SetSchedule { name, cron, zone, every_ms, .. }: &SetSchedule) -> Result<Rule, Refused> {
    if name.is_empty() {
        return Err(Refused::invalid_field(Field::Name, "name is required".to_owned()));
    }
    // A zone by itself can only be too long.
    let field = if zone.len() > usize_of(NAME_BYTES_MAX) { Field::Zone } else { Field::Cron };
    recurrence::rule(cron, zone, *every_ms).map_err(|why| Refused::invalid_field(field, why))
}

const BACKFILLED_AT_ONCE: usize = 64;
const BACKFILLED_MAX: usize = 10_000;
/// It keeps the largest page of a list within a few MiB.
const LISTED_META_BYTES_MAX: usize = 512;

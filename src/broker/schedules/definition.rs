//! Reads and replaces recurring schedules in their partitions.

use std::sync::Arc;

use chronon_core::codec;
use chronon_core::types::{GroupId, Op};
use chronon_db::builtin::BuiltinError;
use chronon_db::events::{
    Declaration, Encoding, EventData, EventName, EventsAnswer, EventsCommand, EventsError, FieldTable,
    RecurringView, ScheduleGuard, SchedulePage, ScheduleRole, query,
};
use chronon_db::model::PartitionName;

use super::identity::identify;
use crate::api::{CatchUp, Partition, Refused};
use crate::io::Zone;
use crate::recurrence::{self, Series, Terms};
use crate::scheduler::Failure;
use crate::task::{Context, Next, Patience, Step, refused};
use crate::topics::{ask, try_execute};
use crate::units::{millis, u32_of};

/// A stored schedule with all that is needed to compute its occurrences.
#[derive(Clone)]
pub(crate) struct Definition {
    pub view: RecurringView,
    pub template: EventData,
    pub terms: Terms,
    pub role: Option<ScheduleRole>,
    pub declared_ms: i64,
    /// The latest time at which it has stopped in another partition.
    pub left_ms: Option<i64>,
    /// The last instant up to which its partition got the ids of the others, when it was declared.
    copied_ms: Option<i64>,
    /// The time after which its count began, if the command that stored it could not say so.
    unplanned_count_ms: Option<i64>,
    zone: Zone,
}

/// The result of a command that stores a schedule.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Revised {
    Stored {
        revision: Op,
        until_ms: i64,
    },
    /// The schedule has another revision than the command expects.
    Overtaken,
}

impl Definition {
    pub(crate) fn read(cx: &mut Context<'_>, group: GroupId, view: &RecurringView) -> Step<Arc<Self>> {
        cx.scope(|cx| {
            let (declared, mut template) = cx.next_event(group, view.made, [])?;
            identify(&mut template, &view.topic.topic, &view.name, declared);
            let role = template.take_field(|fields| &mut fields.schedule_role);
            let left_ms = template.take_field(|fields| &mut fields.schedule_left_ms);
            let copied_ms = template.take_field(|fields| &mut fields.schedule_copied_ms);
            let terms = Terms::of(&template).map_err(Refused::invalid)?;
            let zone = cx.zone(recurrence::zone_name(&view.rule))?;
            Ok(Arc::new(Self {
                view: view.clone(),
                template,
                terms,
                role,
                declared_ms: millis(declared),
                left_ms,
                copied_ms,
                unplanned_count_ms: unplanned_count(cx, group, view, terms)?,
                zone,
            }))
        })
    }

    /// Returns the identity whose quotas pay for the occurrences.
    pub(crate) fn owner(&self) -> Option<&String> {
        self.template.fields.as_ref()?.schedule_owner.as_ref()
    }

    pub(crate) fn series(&self) -> Series<'_> {
        let RecurringView { topic, name, rule, .. } = &self.view;
        Series { topic: &topic.topic, name, rule, zone: &self.zone, terms: self.terms }
    }

    /// Returns the planned occurrences whose instants have passed. Jitter or a user may have postponed them.
    pub(crate) fn begun(&self, now_ms: i64) -> Vec<EventName> {
        let has_begun = |name: &&EventName| recurrence::instant_of(name).is_some_and(|at| at <= now_ms);
        self.view.planned.iter().filter(has_begun).cloned().collect()
    }

    /// Returns the instant and the due time of the first occurrence that no plan has covered, unless the
    /// schedule is paused or has ended. Jitter may put the end of the last plan between the two.
    pub(crate) fn first_unplanned(&self) -> Result<Option<(i64, i64)>, String> {
        let RecurringView { until_ms, planned, is_paused, .. } = &self.view;
        if *is_paused || *until_ms == i64::MAX {
            return Ok(None);
        }
        let is_planned = |at: i64| {
            self.terms.options.catch_up == CatchUp::All
                && at <= *until_ms
                && planned.iter().any(|name| recurrence::instant_of(name) == Some(at))
        };
        Ok(self.series().due_after(*until_ms, 2)?.into_iter().find(|(at, _)| !is_planned(*at)))
    }

    /// Returns the last instant for which its partition knows whether it has fired in another one.
    pub(super) fn copied_until(&self, now_ms: i64) -> Option<i64> {
        // A reset of the time takes the plan back to instants from before the copy.
        self.copied_ms.filter(|_| self.declared_ms <= now_ms)
    }

    /// Returns true if later plans would need other partitions, unless their ids are copied. The copy is renewed
    /// halfway, so an outage of another partition has to outlast thousands of occurrences to hold one up.
    pub(crate) fn needs_id_copy(&self, now_ms: i64) -> bool {
        let Some(left_ms) = self.left_ms else { return false };
        let is_planning = !self.view.is_paused && self.view.until_ms < i64::MAX;
        let is_far_ahead = left_ms.saturating_sub(now_ms) > LEAD_MS_MAX;
        let is_running_out =
            |copied_ms: i64| copied_ms < left_ms && self.declared_ms.midpoint(copied_ms) <= now_ms;
        is_planning && is_far_ahead && self.copied_until(now_ms).is_none_or(is_running_out)
    }

    /// Returns true if this node can evaluate the rule.
    pub(super) fn is_readable(&self) -> bool {
        self.series().instants(self.declared_ms, 1).is_ok()
    }

    /// Returns the time after which the next plan starts, while instants remain that passed before the
    /// declaration committed. They count, so they must occur.
    pub(crate) fn start_of_count(&self) -> Result<Option<i64>, String> {
        let Self { view, declared_ms, .. } = self;
        let series = self.series();
        let Some(after_ms) = self.unplanned_count_ms else {
            return Ok(None);
        };
        if series.instants(after_ms, 1)?.first().is_none_or(|at| *at > view.until_ms) {
            return Ok(None);
        }
        // Each plan of such instants moves the schedule's end by one millisecond.
        match usize::try_from(view.until_ms - declared_ms) {
            Ok(0) => Ok(Some(after_ms)),
            Ok(plans @ ..=LATE_PLANS_MAX) => {
                let planned = series.instants(after_ms, plans * PLAN_INSTANTS)?;
                Ok(planned.get(plans * PLAN_INSTANTS - 1).copied())
            }
            _ => Ok(None),
        }
    }
}

/// Returns the start of a recent count that a command of schema 2 has stored. Such a schedule runs from its
/// commit on, so the planner goes back. That is safe only while the partition knows all of its ids.
fn unplanned_count(
    cx: &mut Context<'_>,
    group: GroupId,
    view: &RecurringView,
    terms: Terms,
) -> Step<Option<i64>> {
    let after_ms = start_of_young_count(terms, view.until_ms).filter(|after_ms| *after_ms < view.until_ms);
    if after_ms.is_none() || view.revision != view.made.op {
        return Ok(None);
    }
    let entry = cx.holder(group, view.made, [], Patience::Full)?;
    let command = entry.command(view.made.index).and_then(|body| EventsCommand::decode(body.as_slice()).ok());
    let is_declaration = matches!(command, Some(EventsCommand::Declare(_)));
    Ok(if is_declaration { None } else { after_ms })
}

/// Returns the start of a count to which the planner goes back, if a command of schema 2 stores it at `now_ms`.
fn start_of_young_count(terms: Terms, now_ms: i64) -> Option<i64> {
    let is_young = |after_ms: &i64| now_ms - after_ms <= COMMIT_MS_MAX;
    terms.counted_after(&terms.options).filter(is_young).filter(|_| terms.options.catch_up == CatchUp::All)
}

pub(crate) fn find_schedule(
    cx: &mut Context<'_>,
    partition: &Partition,
    name: &str,
) -> Step<Option<RecurringView>> {
    let query = query::Schedule { topic: partition.name(), name: name.to_owned() };
    Ok(ask(cx, partition, query)?.and_then(Arc::unwrap_or_clone))
}

/// Gives the answer to a query for a page of schedules.
type AskPage<'a> = &'a dyn Fn(&mut Context<'_>, query::Schedules) -> Step<Option<Arc<SchedulePage>>>;

/// Reads the schedules of a partition whose names follow `after`.
pub(super) fn schedule_page(
    cx: &mut Context<'_>,
    topic: &PartitionName,
    after: &str,
    count: usize,
    ask: AskPage<'_>,
) -> Step<SchedulePage> {
    let count = u32_of(cx.config().limits.page_items(count.min(PAGE_SCHEDULES)));
    let query = query::Schedules { topic: topic.clone(), after: after.to_owned(), count };
    Ok(ask(cx, query)?.map(Arc::unwrap_or_clone).unwrap_or_default())
}

/// Like [`schedule_page`], for all schedules of the partition.
pub(crate) fn all_schedules(
    cx: &mut Context<'_>,
    topic: &PartitionName,
    ask: AskPage<'_>,
) -> Step<Arc<Vec<RecurringView>>> {
    let (_, schedules) = cx.collect(String::new(), |cx, after, schedules| {
        let SchedulePage { rows, has_more } = schedule_page(cx, topic, after, PAGE_SCHEDULES, ask)?;
        if let Some(last) = rows.last() {
            after.clone_from(&last.name);
        }
        schedules.extend(rows);
        Ok(Next::again_if(has_more))
    })?;
    Ok(schedules)
}

/// Executes a command, unless the guard's schedule has changed. Returns true if it has executed it.
pub(crate) fn command_if(
    cx: &mut Context<'_>,
    partition: &Partition,
    guard: ScheduleGuard,
    command: &EventsCommand,
) -> Step<bool> {
    let body = |encoding: Encoding| Encoding { guard: Some(guard), ..encoding }.encode(command.clone());
    let Err(failure) = try_execute(cx, partition, &body)? else { return Ok(true) };
    if let Failure::Refused(error) = &failure
        && matches!(codec::decode(error.as_slice()), Ok(BuiltinError::Events(EventsError::StalePlan(_))))
    {
        return Ok(false);
    }
    Err(refused(&failure).into())
}

pub(crate) fn revise(
    cx: &mut Context<'_>,
    partition: &Partition,
    declaration: &Declaration,
    fields: &FieldTable,
) -> Step<Revised> {
    let command = EventsCommand::Declare(declaration.clone());
    let failure = match try_execute(cx, partition, &|encoding| {
        encoding.encode_with(command.clone(), fields.clone())
    })? {
        Ok((_, EventsAnswer::Recurs { revision, until_ms, .. })) => {
            return Ok(Revised::Stored { revision, until_ms });
        }
        Ok((_, other)) => return Err(Refused::unexpected(&other).into()),
        Err(failure) => failure,
    };
    let Failure::Refused(error) = &failure else { return Err(refused(&failure).into()) };
    match codec::decode(error.as_slice()) {
        Ok(BuiltinError::Events(EventsError::StalePlan(_))) => Ok(Revised::Overtaken),
        _ => Err(refused(&failure).into()),
    }
}

/// The number of occurrences in one plan.
pub(crate) const PLAN_INSTANTS: usize = 16;
/// A clock that lags no further behind a schedule's previous partition catches up before an outage is noticed.
const LEAD_MS_MAX: i64 = 2_000;
/// The longest time that a declaration is expected to take.
const COMMIT_MS_MAX: i64 = 60_000;
/// The plans that the instants of that time fill at the shortest interval, 100 ms.
const LATE_PLANS_MAX: usize = 600 / PLAN_INSTANTS + 1;
/// With their planned occurrences, the rows of a page stay far below the size of a reply.
const PAGE_SCHEDULES: usize = 500;

//! Replaces plans that have drifted from their rules. Only the primary of a group reviews its plans,
//! so nodes with different zone tables do not undo each other's work.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::PersistentMap;
use chronon_core::collections::sorted::Order as _;
use chronon_core::node::Freshness;
use chronon_core::types::{GroupId, Op};
use chronon_db::events::{Declaration, EventState, EventView, RecurringView, Rule, command, query};
use chronon_db::model::PartitionName;

use super::catch_up::Plan;
use super::drift::{self, AT_ONCE, Exception, Verdict};
use super::plan::{self, notify};
use super::sweep;
use crate::api::{Partition, Refused};
use crate::format::Packer;
use crate::recurrence::{self, Terms, Timetable, instant_of};
use crate::report::ScheduleNotice;
use crate::schedules::{self, Definition, Revised};
use crate::task::{Catch, Context, Next, Step};
use crate::topics;
use crate::units::u32_of;

/// The progress of the periodic review of one group.
#[derive(Clone, Default)]
pub(super) struct Review {
    due: Duration,
    /// The schedules of the current review, and the number that it has looked at.
    schedules: Arc<Vec<RecurringView>>,
    reviewed: usize,
    /// An op of the group that `schedules` reflects.
    listed_at: Option<Op>,
    /// A long list serves until this time, unless the zone table changes from this one.
    list_lasts: Option<(Duration, Arc<str>)>,
    /// Schedules that need no further review, by topic and name, with the version and the zone table
    /// for which that holds. This keeps the primary from replacing a plan again and again when the
    /// partition refuses one of its occurrences. Each review carries over those that still exist.
    settled: Settled,
    settled_before: Settled,
}

type Exceptions = Arc<Vec<(i64, Exception)>>;
type Settled = PersistentMap<(PartitionName, String), (Version, Arc<str>)>;

/// The state of a schedule that a review has dealt with.
#[derive(Clone, Copy)]
enum Version {
    /// Every plan of this revision.
    Revision(Op),
    /// The plan that ends at `until_ms`.
    Plan { revision: Op, until_ms: i64 },
}

impl Version {
    fn covers(self, schedule: &RecurringView) -> bool {
        match self {
            Self::Revision(revision) => revision == schedule.revision,
            Self::Plan { revision, until_ms } => {
                revision == schedule.revision && until_ms == schedule.until_ms
            }
        }
    }
}

impl Review {
    /// Makes the next review due at once, as it is when this node starts to lead the group.
    pub(super) fn restart(&mut self) {
        self.due = Duration::ZERO;
        self.reviewed = self.schedules.len();
        self.list_lasts = None;
    }

    /// Reviews a few schedules if a review is due or in progress. Returns true if more remain.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>, group: GroupId) -> Step<bool> {
        let (now, table) = cx.once(|shared| (shared.now(), Arc::clone(&shared.zones.table)))?;
        let is_resting = self.list_lasts.as_ref().is_some_and(|(until, of)| now < *until && *of == table);
        if self.reviewed == self.schedules.len() && now >= self.due && !is_resting {
            self.due = now + cx.config().timeouts.review;
            let current = |cx: &mut Context<'_>| {
                let op = Some(topics::applied_op(cx, group)?);
                Ok((
                    op,
                    if op == self.listed_at {
                        (Arc::clone(&self.schedules), u32_of(self.schedules.len()))
                    } else {
                        list(cx, group)?
                    },
                ))
            };
            if let Some((op, (schedules, row_count))) =
                cx.attempt("list recurring schedules for a review", current)?
            {
                self.listed_at = op;
                self.schedules = schedules;
                self.reviewed = 0;
                self.list_lasts = Some((now + REST_OF_ROW * row_count, Arc::clone(&table)));
                self.settled_before = std::mem::take(&mut self.settled);
            }
        }
        let all = Arc::clone(&self.schedules);
        let step = &all[self.reviewed..all.len().min(self.reviewed + STEP_SCHEDULES)];
        let key = |schedule: &RecurringView| (schedule.topic.clone(), schedule.name.clone());
        let versions = cx.each(step, |cx, schedule| match self.settled_before.get(&key(schedule)) {
            Some((version, of)) if version.covers(schedule) && *of == table => Ok(Some(*version)),
            _ => review(cx, group, schedule),
        })?;
        for (schedule, version) in step.iter().zip(versions.iter()) {
            if let Some(version) = version {
                self.settled.insert(key(schedule), (*version, Arc::clone(&table)));
            }
        }
        self.reviewed += step.len();
        Ok(self.reviewed < all.len())
    }
}

/// Returns the cron schedules, and the number of all schedules that it has read.
fn list(cx: &mut Context<'_>, group: GroupId) -> Step<(Arc<Vec<RecurringView>>, u32)> {
    let names = topics::ask_group(cx, group, Freshness::Stale, query::Topics)?;
    let ((_, row_count), schedules) = cx.collect((0, 0), |cx, (index, row_count), schedules| {
        let Some(topic) = names.get(*index) else { return Ok(Next::Done) };
        let rows = schedules::all_schedules(cx, topic, &|cx, query| {
            Ok(topics::ask_as(cx, group, Freshness::Stale, query)?.1)
        })?;
        *row_count += u32_of(rows.len());
        schedules.extend(rows.iter().filter(|row| matches!(row.rule, Rule::Cron { .. })).cloned());
        *index += 1;
        Ok(Next::Again)
    })?;
    Ok((schedules, row_count))
}

/// Returns the schedule's version if that needs no further review.
fn review(cx: &mut Context<'_>, group: GroupId, schedule: &RecurringView) -> Step<Option<Version>> {
    match verdict(cx, schedule)? {
        Ok(Verdict::Keep) => {
            Ok(Some(Version::Plan { revision: schedule.revision, until_ms: schedule.until_ms }))
        }
        Ok(Verdict::Wait) => Ok(None),
        Ok(Verdict::Replace) => match replace(cx, group, schedule).catch()? {
            Ok(revision) => Ok(revision.map(Version::Revision)),
            Err(error) => notify(cx, schedule, ScheduleNotice::PlanNotReplaced(error)).map(|()| None),
        },
        Err(why) => notify(cx, schedule, ScheduleNotice::RuleUnreadable(why))
            .map(|()| Some(Version::Revision(schedule.revision))),
    }
}

/// Declares the schedule again, which withdraws its plan, and sends a new plan. Returns the new
/// revision, or `None` if the schedule has changed since `seen`.
fn replace(cx: &mut Context<'_>, group: GroupId, seen: &RecurringView) -> Step<Option<Op>> {
    let topic = &seen.topic.topic;
    let name = &seen.name;
    let partition = schedules::partition_of_schedule(cx, group, seen)?;
    let definition = Definition::read(cx, group, seen)?;
    let event = &definition.template;
    let terms = definition.terms;
    let (has_scheduled, exceptions) = inspect(cx, &partition, (seen, terms))?;
    let is_unchanged = schedules::find_schedule(cx, &partition, name)?.as_ref() == Some(seen);
    if !is_unchanged || !has_scheduled || !cx.leads(group)? || verdict(cx, seen)? != Ok(Verdict::Replace) {
        return Ok(None);
    }

    // A plan would publish in the wrong partition, and the move makes a new one anyway.
    if schedules::awaits_move(cx, &partition, &definition) {
        return sweep::pass_over(cx, &partition, name).map(|()| None);
    }

    let mut packer = Packer::default();
    // The revision makes the partition refuse this if a user has changed the schedule meanwhile.
    let declaration = Declaration {
        topic: partition.name(),
        schedule: name.clone(),
        rule: seen.rule.clone(),
        event: packer.pack(event.clone()),
        revision: Some(seen.revision),
        after_ms: None,
        stale_from_ms: None,
        kept: definition.begun(cx.wall_ms()?),
        transfer: None,
    };
    let revised = schedules::revise(cx, &partition, &declaration, &packer.fields)?;
    // Otherwise a later review replaces the plan.
    let Revised::Stored { revision, until_ms } = revised else { return Ok(None) };
    let count = if exceptions.is_empty() { AT_ONCE } else { 2 * AT_ONCE };
    let instants = definition.series().instants(until_ms, count).map_err(Refused::invalid)?;
    let dues = drift::carry_over(&planned(seen), &exceptions, &instants, until_ms);
    let jittered = |(at, due_ms)| (at, if due_ms == at { terms.due_ms((topic, name), at) } else { due_ms });
    let dues = dues.into_iter().map(jittered).collect();
    let plan = Plan { dues, until_ms: instants.last().copied(), skipped: None };
    let schedule = RecurringView { revision, until_ms, ..seen.clone() };
    let (_, answer) = topics::execute::<command::Occur>(cx, &partition, &|encoding| {
        plan::command(&schedule, event, &plan, encoding)
    })?;
    plan::report_losses(cx, &schedule, &plan, &answer.published)?;
    notify(cx, seen, ScheduleNotice::PlanReplaced)?;
    Ok(Some(revision))
}

/// Returns true if any planned occurrence still waits, and the plan's exceptions.
fn inspect(
    cx: &mut Context<'_>,
    partition: &Partition,
    (schedule, terms): (&RecurringView, Terms),
) -> Step<(bool, Exceptions)> {
    let ((_, has_scheduled), exceptions) =
        cx.collect((0, false), |cx, (index, has_scheduled), exceptions| {
            let Some(event) = schedule.planned.get(*index) else { return Ok(Next::Done) };
            *index += 1;
            let Some(at) = instant_of(event) else { return Ok(Next::Again) };
            let view = schedules::event_view(cx, partition, event)?;
            let now_ms = cx.wall_ms()?;
            match &view {
                Some(EventView { state: EventState::Scheduled, open: Some((due_ms, _)), .. }) => {
                    *has_scheduled = true;
                    if *due_ms != terms.due_ms((&partition.topic.name, &schedule.name), at) || at <= now_ms {
                        exceptions.push((at, Exception::Due(*due_ms)));
                    }
                }
                _ if at > now_ms => exceptions.push((at, Exception::Gone)),
                _ => {}
            }
            Ok(Next::Again)
        })?;
    Ok((has_scheduled, exceptions))
}

fn verdict(cx: &mut Context<'_>, schedule: &RecurringView) -> Step<Result<Verdict, String>> {
    let Rule::Cron { expression, .. } = &schedule.rule else { return Ok(Ok(Verdict::Keep)) };
    let zone = cx.zone(recurrence::zone_name(&schedule.rule))?;
    cx.once(|shared| {
        Ok(drift::judge(&planned(schedule), &Timetable::new(expression, zone?)?, shared.scheduler.wall_ms()))
    })
}

fn planned(schedule: &RecurringView) -> Vec<i64> {
    let mut instants: Vec<i64> = schedule.planned.iter().filter_map(instant_of).collect();
    instants.order();
    instants
}

/// The number of schedules that are reviewed before plans are extended again.
const STEP_SCHEDULES: usize = 32;
/// Reviews of many schedules are this much further apart for each, so that their share of the processor stays the same.
const REST_OF_ROW: Duration = Duration::from_millis(20);

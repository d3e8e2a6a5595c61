//! Stores a new or changed schedule, so that no occurrence is lost between the two versions.
//!
//! An edit cannot rely on the ids of past occurrences, because a topic may have a short window, or a low limit of
//! ids. If it takes the plan back, as a new count does, or has a jitter, it names the first instant that it could
//! repeat. If that has fired before the commit, the partition refuses the edit, and the broker starts again.
//!
//! If the old jitter still holds back an occurrence that has no plan, the edit first stores the old schedule with
//! that occurrence due at once, and waits for the planner. An edit that breaks off there leaves a schedule that
//! fires it once.

use std::sync::Arc;

use chronon_db::events::{Declaration, Due, EarlyDue, EventData, EventName, Rule, TopicConfig};

use super::stored::{await_planner, describe, settled};
use crate::access::Viewer;
use crate::api::{Partition, Refused, Schedule, ScheduleOptions, SetSchedule};
use crate::format::Packer;
use crate::recurrence::{self, Series, Terms};
use crate::schedules::{self, Definition, Revised, ScheduleRecord};
use crate::task::{Context, Next, Step};
use crate::topics;

/// The result of one attempt.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Declared {
    Stored,
    /// The schedule has changed first, or an occurrence has fired that the edit would repeat.
    Overtaken,
}

/// The past of a restored schedule. Any other has none.
#[derive(Clone, Copy, Default)]
pub(super) struct Past {
    /// The schedule catches up with the occurrences since this time.
    pub after_ms: Option<i64>,
    /// The time up to which another partition may be the only one that knows an occurrence.
    pub left_ms: Option<i64>,
}

/// What a new revision takes over from the one that it replaces.
#[derive(Default)]
struct Handover {
    kept: Vec<EventName>,
    /// The next plan must start no later than this.
    after_ms: Option<i64>,
    spent_ms: Option<i64>,
    /// The instants after this time get other due times, so one that fires before the commit may be due again.
    shifted_after_ms: Option<i64>,
}

/// Stores the schedule that `wanted` derives from the current one.
pub(super) fn declare(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    topic: &str,
    name: &str,
    past: Past,
    wanted: impl Fn(&mut Context<'_>, Option<&Definition>) -> Step<(SetSchedule, Rule)>,
) -> Step<Schedule> {
    let known = topics::get(cx, topic)?;
    // A new schedule starts at its home, which lets only one of several concurrent declarations create it.
    let home = cx.placement().partition_of(&known, name);
    let deadline = cx.now()? + cx.config().timeouts.request;
    cx.repeat((), |cx, ()| {
        schedules::check_patience(cx, deadline, name)?;
        let record = schedules::settle_schedule(cx, topic, name)?;
        let partition = record.as_ref().map_or(&home, |record| &record.partition);
        let before =
            record.as_ref().map(|record| Definition::read(cx, partition.group, &record.view)).transpose()?;
        let (request, rule) = wanted(cx, before.as_deref())?;
        let outcome =
            Edit { viewer, partition, before, record: record.as_ref(), request, rule }.store(cx, past)?;
        Ok(Next::again_if(outcome == Declared::Overtaken))
    })?;
    let record = settled(cx, topic, name)?;
    describe(cx, &record)
}

struct Edit<'a> {
    viewer: &'a Viewer,
    partition: &'a Partition,
    before: Option<Arc<Definition>>,
    record: Option<&'a ScheduleRecord>,
    request: SetSchedule,
    rule: Rule,
}

impl Edit<'_> {
    fn store(&self, cx: &mut Context<'_>, past: Past) -> Step<Declared> {
        let Some(mut event) = self.template(cx)? else { return Ok(Declared::Stored) };
        schedules::finish_edits(cx, &self.partition.topic.name, &self.request.name)?;
        if let Some((name, _)) = self.viewer.tenant() {
            event.fields_mut().schedule_owner = Some(name.clone());
        }
        schedules::reserve_for_schedule(cx, self.partition, &self.request.name, &self.rule, &event)?;
        cx.scope(|cx| self.gather_ids(cx, &event))?;
        if let Some(left_ms) = self.record.and_then(|record| record.left_ms).max(past.left_ms) {
            event.fields_mut().schedule_left_ms = Some(left_ms);
        }
        let terms = Terms::of(&event).map_err(Refused::invalid)?;
        let count_start_ms = self.start_of_new_count(&event);
        let handover = match self.record.zip(self.before.as_ref()) {
            Some((record, before)) => self.hand_over(cx, (record, before), terms, past)?,
            None => Some(Handover { after_ms: past.after_ms, ..Handover::default() }),
        };
        let Some(handover) = handover else { return Ok(Declared::Overtaken) };
        if let Some(at_ms) = handover.spent_ms {
            event.fields_mut().schedule_early_due = Some(EarlyDue { at_ms, due_ms: at_ms });
        }
        let after_ms = handover.after_ms.into_iter().chain(count_start_ms).min();
        // A restore goes back on purpose, and brings the ids.
        let repeatable_after_ms =
            after_ms.into_iter().chain(handover.shifted_after_ms).min().filter(|_| past.after_ms.is_none());
        topics::require_schema_for(cx, self.partition.group, [&event])?;
        let mut packer = Packer::default();
        let declaration = Declaration {
            topic: self.partition.name(),
            schedule: self.request.name.clone(),
            rule: self.rule.clone(),
            event: packer.pack(event),
            revision: self.before.as_ref().map(|before| before.view.revision),
            after_ms,
            stale_from_ms: repeatable_after_ms.and_then(|after_ms| self.first_repeatable(after_ms)),
            kept: handover.kept,
            transfer: None,
        };
        match schedules::revise(cx, self.partition, &declaration, &packer.fields)? {
            Revised::Stored { .. } => Ok(Declared::Stored),
            Revised::Overtaken => Ok(Declared::Overtaken),
        }
    }

    /// Returns the template to store, with its terms, or `None` if the schedule already has it.
    fn template(&self, cx: &mut Context<'_>) -> Step<Option<EventData>> {
        let SetSchedule { name, event, options, .. } = &self.request;
        // Placeholders: each occurrence gets its own message id and time.
        let mut event = EventData { due: Due::At(1), allow_duplicate: false, ..event.clone() };
        event.name.message_id.clone_from(name);
        // A backup is input, and may have any field.
        event.take_field(|fields| &mut fields.schedule_role);
        event.take_field(|fields| &mut fields.schedule_left_ms);
        event.take_field(|fields| &mut fields.schedule_copied_ms);
        // The identity is that of the stored schedule, of the one in a backup, or new.
        let stored = self.before.as_ref().map_or(&event, |before| &before.template);
        let identity = match stored.fields.as_ref().and_then(|fields| fields.origin) {
            Some(identity) => identity,
            None => schedules::new_identity(&self.partition.topic.name, name, cx.wall_ms()?),
        };
        event.fields_mut().origin = Some(identity);
        // An administrator's edit keeps the owner, and so does a declaration that changes nothing.
        if let Some(owner) = self.before.as_ref().and_then(|before| before.owner()) {
            event.fields_mut().schedule_owner = Some(owner.clone());
        }
        let mut earlier = None;
        if let Some(before) =
            self.before.as_ref().filter(|before| recurrence::is_same(&before.view.rule, &self.rule))
        {
            if before.terms.options == *options {
                let event = before.terms.stored_in(event);
                return Ok((event != before.template).then_some(event));
            }
            earlier = Some(before.terms);
        }
        let continued = earlier.filter(|terms| terms.counted_after(options).is_some());
        let mut counted_after = continued.and_then(|terms| terms.counted_after(options));
        if *options == ScheduleOptions::default() {
            return Ok(Some(event));
        }
        if options.count.is_some() && counted_after.is_none() {
            // The period of a count is stored, so a wrong clock on this node would shift it permanently.
            counted_after = Some(topics::log_time_ms(cx, self.partition)?);
        }
        let zone = cx.zone(recurrence::zone_name(&self.rule))?;
        let start_ms = counted_after.unwrap_or(cx.wall_ms()?);
        let terms = cx.once(|_| Terms::resolve(earlier, *options, &self.rule, &zone, start_ms))??;
        Ok(Some(continued.map_or(terms, |before| terms.continuing(before)).stored_in(event)))
    }

    fn gather_ids(&self, cx: &mut Context<'_>, template: &EventData) -> Step<()> {
        let Some((record, before)) = self.record.zip(self.before.as_ref()) else { return Ok(()) };
        let terms = Terms::of(template).map_err(Refused::invalid)?;
        if recurrence::is_same(&before.view.rule, &self.rule) && before.terms == terms {
            return Ok(());
        }
        let zone = cx.zone(recurrence::zone_name(&self.rule))?;
        schedules::gather_for_edit(
            cx,
            record,
            Series { rule: &self.rule, zone: &zone, terms, ..before.series() },
        )
    }

    /// Returns the time after which a count begins that this edit starts. The instants between then and the
    /// commit count, so they must occur. A restore has its options in the template, and starts none.
    fn start_of_new_count(&self, template: &EventData) -> Option<i64> {
        let options = &self.request.options;
        let start_ms = Terms::of(template).ok()?.counted_after(options)?;
        match &self.before {
            Some(before) if before.terms.counted_after(options) == Some(start_ms) => {
                before.start_of_count().ok()?
            }
            _ => Some(start_ms),
        }
    }

    /// Returns the first instant that may fire twice if the edit commits after it.
    fn first_repeatable(&self, after_ms: i64) -> Option<i64> {
        let before = self.before.as_ref().filter(|before| !before.view.is_paused)?;
        // An edit may never fit between two such instants. They are planned only minutes ahead, so their ids last.
        let is_rapid = matches!(before.view.rule, Rule::Every { ms: ..=RAPID_MS_MAX });
        if is_rapid && keeps_recent_ids(&self.partition.topic.topic.config) {
            return None;
        }
        // A rule that cannot be evaluated is not planned.
        before.series().instants(after_ms, 1).ok()?.pop()
    }

    /// Provides for the past instants of the stored schedule, which the new one may not name. Returns `None` if that
    /// has changed the stored schedule.
    fn hand_over(
        &self,
        cx: &mut Context<'_>,
        (record, before): (&ScheduleRecord, &Arc<Definition>),
        terms: Terms,
        past: Past,
    ) -> Step<Option<Handover>> {
        let now_ms = topics::log_time_ms(cx, self.partition)?;
        // An interval that counts from another start has other instants.
        let has_same_rule = recurrence::is_same(&before.view.rule, &self.rule)
            && before.terms.unbounded() == terms.unbounded();
        let keeps_times = has_same_rule && before.terms.options == self.request.options;
        if keeps_times {
            let kept = before.begun(now_ms);
            return Ok(Some(Handover { kept, after_ms: past.after_ms, ..Handover::default() }));
        }
        let current = self.require_planned(cx, before, now_ms)?;
        let mut handover =
            Handover { kept: current.begun(now_ms), after_ms: past.after_ms, ..Handover::default() };
        let zone = cx.zone(recurrence::zone_name(&self.rule))?;
        let series = Series { rule: &self.rule, zone: &zone, terms, ..current.series() };
        if terms.options.jitter_ms > 0 {
            handover.spent_ms = first_spent(&series, &current, now_ms);
            handover.shifted_after_ms = Some(now_ms);
        }
        // A rule that cannot be evaluated has nothing to hand over.
        match current.first_unplanned() {
            // Only its jitter holds this occurrence back. Once it is due, it needs no room in the topic.
            Ok(Some((at, due_ms))) if at <= now_ms => {
                schedules::hasten_occurrence(cx, record, EarlyDue { at_ms: at, due_ms: now_ms }, due_ms)?;
                return Ok(None);
            }
            // The instant may pass before the commit, and a shorter jitter would leave it behind the plan.
            Ok(Some((at, _))) => handover.after_ms = has_same_rule.then_some(at - 1),
            Ok(None) | Err(_) => {}
        }
        Ok(Some(handover))
    }

    fn require_planned(
        &self,
        cx: &mut Context<'_>,
        before: &Arc<Definition>,
        now_ms: i64,
    ) -> Step<Arc<Definition>> {
        let (current, remaining) = await_planner(cx, self.partition, before, now_ms)?;
        let Some(remaining) = remaining else { return Ok(current) };
        Err(Refused::Unavailable(format!(
            "schedule {} is still catching up with its occurrences since {}; try again, or pause it first to skip them",
            self.request.name, remaining.from
        ))
        .into())
    }
}

/// Returns a past instant that the stored schedule has dealt with, and that the jitter of `series` makes due again.
/// Its id is no protection: a partition forgets that a window after the plan, which may be before the instant.
fn first_spent(series: &Series<'_>, stored: &Definition, now_ms: i64) -> Option<i64> {
    let (at, _) = series.due_after(stored.view.until_ms.min(now_ms), 1).ok()?.pop()?;
    (at <= now_ms && stored.series().instants(at - 1, 1).ok()? == [at]).then_some(at)
}

/// Returns true if a topic knows an id for longer than an edit and the plan that follows it take.
fn keeps_recent_ids(config: &TopicConfig) -> bool {
    schedules::id_life_ms(config) >= 3_600_000
}

const RAPID_MS_MAX: u64 = 60_000;

//! Stores a new or changed schedule, so that no occurrence is lost between the two versions.

use std::sync::Arc;

use chronon_core::builtin::BuiltinError;
use chronon_core::codec;
use chronon_core::events::internal::Declaration;
use chronon_core::events::{
    Due, EventName, EventsCommand, EventsError, ExtendedAnswer, ExtendedCommand, NewEvent, Rule,
};
use chronon_core::types::Blob;

use super::stored::{await_planner, describe, existing};
use crate::api::{Partition, Refused, Schedule, ScheduleOptions, SetSchedule};
use crate::recurrence::{self, Terms};
use crate::scheduler::Failure;
use crate::task::{Catch, Context, Next, Step, refused};
use crate::topics::{self, Definition};

/// The result of one attempt.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Declared {
    Stored,
    /// The group's schema is older than 3, so the schedule runs from now on.
    StoredFromNow,
    /// Another call has changed the schedule first.
    Overtaken,
}

/// Stores the schedule that `wanted` derives from the current one. With `after_ms`, the schedule
/// catches up with the occurrences since that time.
pub(super) fn declare(
    cx: &mut Context<'_>,
    topic: &str,
    name: &str,
    after_ms: Option<i64>,
    wanted: impl Fn(&mut Context<'_>, Option<&Definition>) -> Step<(SetSchedule, Rule)>,
) -> Step<(Schedule, Declared)> {
    let known = topics::get(cx, topic)?;
    let partition = cx.placement().partition_of(&known, name);
    let deadline = cx.now()? + cx.config().timeouts.request;
    let outcome = cx.repeat(Declared::Overtaken, |cx, outcome| {
        if cx.now()? >= deadline {
            return Err(Refused::Unavailable(format!(
                "other calls keep changing schedule {name}; try again"
            ))
            .into());
        }
        let view = topics::find_schedule(cx, &partition, name)?;
        let before = view.map(|view| Definition::read(cx, partition.group, &view)).transpose()?;
        let (request, rule) = wanted(cx, before.as_deref())?;
        *outcome = Edit { partition: &partition, before, request, rule }.store(cx, after_ms)?;
        Ok(Next::again_if(*outcome == Declared::Overtaken))
    })?;
    let (_, view) = existing(cx, topic, name)?;
    Ok((describe(cx, &partition, &view)?, outcome))
}

struct Edit<'a> {
    partition: &'a Partition,
    before: Option<Arc<Definition>>,
    request: SetSchedule,
    rule: Rule,
}

impl Edit<'_> {
    fn store(&self, cx: &mut Context<'_>, after_ms: Option<i64>) -> Step<Declared> {
        let Some(event) = self.template(cx)? else { return Ok(Declared::Stored) };
        let mut declaration = Declaration {
            topic: self.partition.state_name(),
            schedule: self.request.name.clone(),
            rule: self.rule.clone(),
            event,
            revision: None,
            after_ms,
            kept: Vec::new(),
        };
        if let Some(before) = &self.before {
            self.hand_over(cx, before, &mut declaration)?;
        }
        if !topics::decide_schema(cx, self.partition.group)? {
            return self.store_from_now(cx, declaration);
        }
        let body = || Blob::from(ExtendedCommand::Declare(declaration.clone()).body());
        let Err(failure) = topics::try_execute::<ExtendedAnswer>(cx, self.partition, body)? else {
            return Ok(Declared::Stored);
        };
        let Failure::Refused(error) = &failure else { return Err(refused(&failure).into()) };
        match codec::decode(error.as_slice()) {
            Ok(BuiltinError::Events(EventsError::StalePlan(_))) => Ok(Declared::Overtaken),
            Ok(BuiltinError::Events(EventsError::Malformed)) => self.store_from_now(cx, declaration),
            _ => Err(refused(&failure).into()),
        }
    }

    /// Returns the template to store, with its terms, or `None` if the schedule already has it.
    fn template(&self, cx: &mut Context<'_>) -> Step<Option<NewEvent>> {
        let SetSchedule { name, event, options, .. } = &self.request;
        // Placeholders: each occurrence gets its own message id and time.
        let mut event = NewEvent { due: Due::At(1), allow_duplicate: false, ..event.clone() };
        event.name.message_id.clone_from(name);
        let mut counted_after = None;
        if let Some(before) =
            self.before.as_ref().filter(|before| recurrence::is_same(&before.view.rule, &self.rule))
        {
            if before.terms.options == *options {
                let event = before.terms.stored_in(event);
                return Ok((event != before.template).then_some(event));
            }
            counted_after = before.terms.counted_after(options);
        }
        if *options == ScheduleOptions::default() {
            return Ok(Some(event));
        }
        if options.count.is_some() && counted_after.is_none() {
            // The period of a count is stored, so a wrong clock on this node would shift it permanently.
            counted_after = Some(topics::log_time_ms(cx, self.partition)?);
        }
        let zone = cx.zone(recurrence::zone_name(&self.rule))?;
        let start_ms = counted_after.unwrap_or(cx.wall_ms()?);
        let terms = cx.once(|_| Terms::resolve(*options, &self.rule, &zone, start_ms))?;
        Ok(Some(terms.map_err(Refused::Invalid)?.stored_in(event)))
    }

    /// Provides for the past instants of the stored schedule, which the new one may not name.
    fn hand_over(
        &self,
        cx: &mut Context<'_>,
        before: &Arc<Definition>,
        declaration: &mut Declaration,
    ) -> Step<()> {
        let now_ms = topics::log_time_ms(cx, self.partition)?;
        declaration.revision = Some(before.view.revision);
        // Jitter or a user may have postponed these.
        let has_begun = |name: &&EventName| recurrence::instant_of(name).is_some_and(|at| at <= now_ms);
        declaration.kept = before.view.planned.iter().filter(has_begun).cloned().collect();
        let has_same_rule = recurrence::is_same(&before.view.rule, &self.rule);
        if has_same_rule && before.terms.options == self.request.options {
            return Ok(());
        }
        self.require_planned(cx, before, now_ms)?;
        // Another jitter may move the next occurrence from the future into the past.
        if has_same_rule
            && before.terms.options.jitter_ms != self.request.options.jitter_ms
            && let Ok(Some((at, _))) = before.first_unplanned()
        {
            declaration.after_ms = Some(at - 1);
        }
        Ok(())
    }

    fn require_planned(&self, cx: &mut Context<'_>, before: &Arc<Definition>, now_ms: i64) -> Step<()> {
        let Some(remaining) = await_planner(cx, self.partition, before, now_ms)? else { return Ok(()) };
        Err(Refused::Unavailable(format!(
            "schedule {} is still catching up with its occurrences since {}; try again, or pause it first to skip them",
            self.request.name, remaining.from
        ))
        .into())
    }

    /// Uses the command of an older schema, which drops the occurrences that have not fired.
    fn store_from_now(&self, cx: &mut Context<'_>, declaration: Declaration) -> Step<Declared> {
        let Declaration { topic, schedule, rule, event, .. } = declaration;
        if let Some(before) = &self.before {
            let now_ms = topics::log_time_ms(cx, self.partition)?;
            self.require_planned(cx, before, now_ms)?;
        }
        let recur = ExtendedCommand::Recur {
            topic: topic.clone(),
            schedule: schedule.clone(),
            rule: rule.clone(),
            event: event.clone(),
            revision: None,
        };
        if topics::extended(cx, self.partition, &recur)?.is_some() {
            return Ok(Declared::StoredFromNow);
        }
        // A leader of version 0.1.0 would ignore the options.
        if Terms::of(&event) != Ok(Terms::default()) {
            return topics::refuse_feature(
                cx,
                "a schedule with a start, end, count, jitter or catch-up policy",
            );
        }
        // The command of schema 1 ends a pause.
        let pause = EventsCommand::Pause { topic: topic.clone(), schedule: schedule.clone(), pauses: true };
        topics::command(cx, self.partition, &EventsCommand::Recur { topic, schedule, rule, event })?;
        if self.before.as_ref().is_some_and(|before| before.view.is_paused)
            && let Err(error) = topics::command(cx, self.partition, &pause).catch()?
        {
            let name = &self.request.name;
            return Err(Refused::Invalid(format!(
                "schedule {name} is changed, but may no longer be paused; pause it again: {error}"
            ))
            .into());
        }
        Ok(Declared::StoredFromNow)
    }
}

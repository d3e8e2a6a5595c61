//! Commands for a partition's recurring schedules: create, plan, pause and delete.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::events::agenda::{Agenda, Alarm};
use crate::events::api::answer::{EventsAnswer, Published};
use crate::events::api::error::{EventsError, check_name};
use crate::events::api::planning::Declaration;
use crate::events::api::values::{NewEvent, Rule, Stored};
use crate::events::event::FieldTable;
use crate::events::group::Moment;
use crate::events::ids::Fate;
use crate::events::name::{EventName, NameHash};
use crate::events::partition::{IdRoom, Partition, due_ms};
use crate::events::recurring::{
    Plan, RECURRING_PAYLOAD_BYTES_MAX, Recurring, SCHEDULE_NAME_BYTES_MAX, SCHEDULES_MAX,
    SCHEDULES_MAX_BEFORE_SCHEMA_4,
};
use crate::events::schedule::at_ms;
use crate::model::Feature;
use chronon_core::collections::sorted::Order as _;
use chronon_core::types::{Timestamp, u64_of};

impl Partition {
    /// Creates or replaces a recurring schedule.
    ///
    /// # Errors
    /// The name, rule or payload is invalid, or there are too many schedules.
    pub(in crate::events) fn recur(
        &mut self,
        name: String,
        rule: Rule,
        (event, made): (&NewEvent, Stored),
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<EventsAnswer, EventsError> {
        check_schedule(&name, &rule, event)?;
        let known = self.schedule_named(&name).ok();
        if known.is_none() {
            self.check_room_for_schedule()?;
        }
        let withdrawn = known.map(|number| self.withdraw(number, moment.now, agenda)).unwrap_or_default();
        if let Some(before) = known.and_then(|number| self.recurring.get(number)) {
            self.references.remove(before.made.op);
        }
        self.references.add(made.op);
        let number = known.unwrap_or_else(|| self.recurring.next_number());
        let revision = moment.op;
        let until_ms = now_ms(moment);
        let recurring = Recurring {
            name,
            rule,
            made,
            revision,
            until_ms,
            is_paused: false,
            planned: Vec::new(),
            wants_at: None,
        };
        self.recurring.insert(number, recurring);
        agenda.want_plan(self.number, number);
        Ok(EventsAnswer::Recurs { revision, until_ms, withdrawn })
    }

    /// Like [`Self::recur`], but the schedule keeps its pause, the occurrences that are due, and the
    /// past instants that it has yet to plan.
    ///
    /// # Errors
    /// Also [`EventsError::StalePlan`], if the schedule has another revision, or has reached `stale_from_ms`.
    pub(in crate::events) fn declare(
        &mut self,
        declaration: Declaration,
        made: Stored,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<EventsAnswer, EventsError> {
        let Declaration {
            schedule: name,
            rule,
            event,
            revision,
            after_ms,
            stale_from_ms,
            kept,
            transfer,
            ..
        } = declaration;
        check_schedule(&name, &rule, &event)?;
        let number = self.schedule_named(&name).ok();
        let before = number.and_then(|number| self.recurring.get(number));
        let fired_to_ms = before.map(|before| before.until_ms.min(now_ms(moment)));
        let is_late = stale_from_ms.is_some_and(|at_ms| Some(at_ms) <= fired_to_ms);
        if is_late || revision != before.map(|before| before.revision) {
            return Err(EventsError::StalePlan(name));
        }
        let was_paused = before.is_some_and(|before| before.is_paused);
        let is_paused = transfer.map_or(was_paused, |transfer| transfer.is_paused);
        let planned_to_ms = before.map(|before| before.until_ms);
        let until_ms = planned_to_ms.into_iter().chain(after_ms).fold(now_ms(moment), i64::min).max(0);
        let until_ms =
            transfer.and_then(|transfer| transfer.until_ms).map_or(until_ms, |until_ms| until_ms.max(0));

        let staying = number.map(|number| self.detach_occurrences(number, &kept, moment)).unwrap_or_default();
        let withdrawn = number.map(|number| self.withdraw(number, moment.now, agenda)).unwrap_or_default();
        // This fails only for a new schedule, for which nothing has changed so far.
        self.recur(name.clone(), rule, (&event, made), moment, agenda)?;
        let number = self.schedule_named(&name)?;
        if let Some(known) = self.recurring.get_mut(number) {
            assert!(known.planned.is_empty(), "a declared schedule has no plan");
            if transfer.is_none() {
                known.planned = staying;
            }
            known.until_ms = until_ms;
            known.is_paused = is_paused;
        }
        if is_paused || until_ms == i64::MAX {
            agenda.want_no_plan(self.number, number);
        }
        Ok(EventsAnswer::Recurs { revision: moment.op, until_ms, withdrawn })
    }

    /// Takes the `kept` occurrences out of a schedule's plan, and those that are due but still wait
    /// for their wake-up. A withdrawal then leaves them scheduled. Returns their names.
    pub(in crate::events) fn detach_occurrences(
        &mut self,
        number: u32,
        kept: &[EventName],
        moment: Moment,
    ) -> Vec<EventName> {
        let Some(known) = self.recurring.get_mut(number) else { return Vec::new() };
        let is_due = |name: &EventName| {
            let fate = self.ids.get(NameHash::of(name)).map(|named| named.fate);
            matches!(fate, Some(Fate::Scheduled { due_ms }) if at_ms(due_ms) <= moment.now)
        };
        known.planned.extract_if(.., |name| is_due(name) || kept.contains(name)).collect()
    }

    /// Publishes the occurrences of a plan.
    ///
    /// # Errors
    /// [`EventsError::UnknownSchedule`], or [`EventsError::StalePlan`] if the schedule does not
    /// need this plan.
    pub(in crate::events) fn occur(
        &mut self,
        name: &str,
        plan: Plan,
        (events, stored): (&[NewEvent], impl Fn(u32) -> Stored),
        fields: &FieldTable,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<EventsAnswer, EventsError> {
        let number = self.schedule_named(name)?;
        let known = self.recurring.get(number).filter(|known| {
            known.wants_plan()
                && known.revision == plan.revision
                && known.until_ms == plan.after_ms
                && plan.until_ms > plan.after_ms
        });
        if known.is_none() {
            return Err(EventsError::StalePlan(name.into()));
        }
        let mut published = Vec::with_capacity(events.len());
        let mut planned = Vec::new();
        let mut dues = Vec::new();
        let id_room =
            if self.schema.has(Feature::ScheduleContinuity) { IdRoom::Checked } else { IdRoom::Unchecked };
        self.free_ids_for_plan(moment.now);
        for (item, event) in (0..).zip(events) {
            let in_place = fields.in_place(event, item);
            let hashes = in_place.hashes();
            let result = self.publish_with(id_room, (&in_place, hashes), stored(item), moment, agenda);
            self.protect_occurrence(hashes.name, at_ms(due_ms(event.due, moment)));
            if let Published::Accepted { due_ms, .. } = result {
                planned.push(event.name.clone());
                dues.push(due_ms);
            }
            published.push(result);
        }
        dues.order();
        // Asking for the next plan halfway leaves the planner enough time. A rule with no more
        // occurrences never asks again.
        let half = dues.get(dues.len() / 2).copied().unwrap_or(plan.until_ms);
        let wants_at = (plan.until_ms < i64::MAX).then(|| at_ms(half).max(moment.now.next()));
        if let Some(at) = wants_at {
            agenda.set(at, Alarm::Plan { topic: self.number, schedule: number });
        }
        agenda.want_no_plan(self.number, number);
        self.note_planned_runs(number);
        if let Some(known) = self.recurring.get_mut(number) {
            // Occurrences of the previous plan that are still scheduled may also have to be
            // cancelled.
            let before = core::mem::take(&mut known.planned);
            let keeps = |name: &EventName| self.ids.is_scheduled(name);
            known.planned = before.into_iter().filter(keeps).chain(planned).collect();
            (known.until_ms, known.wants_at) = (plan.until_ms, wants_at);
        }
        self.grant(None, moment, agenda);
        Ok(EventsAnswer::Occurred { until_ms: plan.until_ms, published })
    }

    /// Requests the next plan, after the `Plan` alarm has fired.
    pub(in crate::events) fn wants_plan(&mut self, number: u32, agenda: &mut Agenda) {
        if let Some(known) = self.recurring.get_mut(number) {
            known.wants_at = None;
            agenda.want_plan(self.number, number);
        }
    }

    /// Pauses a schedule and cancels its planned occurrences, or resumes it from now.
    ///
    /// # Errors
    /// [`EventsError::UnknownSchedule`].
    pub(in crate::events) fn pause(
        &mut self,
        name: &str,
        pauses: bool,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<EventsAnswer, EventsError> {
        let number = self.schedule_named(name)?;
        if let Some(known) = self.recurring.get(number).filter(|known| known.is_paused == pauses) {
            return Ok(known.place());
        }
        let withdrawn = self.withdraw(number, moment.now, agenda);
        let Some(known) = self.recurring.get_mut(number) else {
            return Ok(EventsAnswer::Forgotten { withdrawn });
        };
        (known.is_paused, known.revision, known.until_ms) = (pauses, moment.op, now_ms(moment));
        if !pauses {
            agenda.want_plan(self.number, number);
        }
        Ok(EventsAnswer::Recurs { revision: known.revision, until_ms: known.until_ms, withdrawn })
    }

    /// Deletes a schedule and cancels its planned occurrences.
    ///
    /// # Errors
    /// [`EventsError::UnknownSchedule`].
    pub(in crate::events) fn forget_schedule(
        &mut self,
        name: &str,
        now: Timestamp,
        agenda: &mut Agenda,
    ) -> Result<EventsAnswer, EventsError> {
        let number = self.schedule_named(name)?;
        let withdrawn = self.withdraw(number, now, agenda);
        self.jobs.trails.forget_runs(number);
        if let Some(known) = self.recurring.remove(number) {
            self.references.remove(known.made.op);
        }
        Ok(EventsAnswer::Forgotten { withdrawn })
    }

    /// Drops all schedules of a deleted topic. Their occurrences are freed with the other events.
    pub(in crate::events) fn forget_schedules(&mut self, agenda: &mut Agenda) {
        for (number, known) in core::mem::take(&mut self.recurring).after_number(None) {
            if let Some(at) = known.wants_at {
                agenda.clear(at, Alarm::Plan { topic: self.number, schedule: number });
            }
            agenda.want_no_plan(self.number, number);
            self.references.remove(known.made.op);
        }
    }

    /// Restores a schedule from a snapshot.
    pub(in crate::events) fn restore_recurring(
        &mut self,
        number: u32,
        recurring: Recurring,
        agenda: &mut Agenda,
    ) {
        if let Some(at) = recurring.wants_at {
            agenda.set(at, Alarm::Plan { topic: self.number, schedule: number });
        }
        if recurring.wants_plan() {
            agenda.want_plan(self.number, number);
        }
        self.references.add(recurring.made.op);
        self.recurring.insert(number, recurring);
    }

    /// Returns the number of the schedule with this name.
    ///
    /// # Errors
    /// [`EventsError::UnknownSchedule`].
    pub(in crate::events) fn schedule_named(&self, name: &str) -> Result<u32, EventsError> {
        self.recurring.number_of(name).ok_or_else(|| EventsError::UnknownSchedule(name.into()))
    }

    fn check_room_for_schedule(&self) -> Result<(), EventsError> {
        let (what, max) = match self.schema.has(Feature::SafeDefaults) {
            true => ("schedules in one partition (`chronon topic split` adds a partition)", SCHEDULES_MAX),
            false => ("schedules of the topic", SCHEDULES_MAX_BEFORE_SCHEMA_4),
        };
        if u64_of(self.recurring.len()) >= u64::from(max) {
            return Err(EventsError::TooMany { what: what.into(), max });
        }
        Ok(())
    }

    /// Remembers the occurrences that have run, before the plan that lists them is replaced.
    fn note_planned_runs(&mut self, number: u32) {
        let planned = self.recurring.get(number).into_iter().flat_map(|known| &known.planned);
        let past = planned.filter(|name| !self.ids.is_scheduled(name));
        let message_ids: Vec<String> = past.map(|name| name.message_id.clone()).collect();
        for message_id in message_ids {
            self.note_run(&message_id);
        }
    }

    /// Cancels the occurrences that are not due yet, and any request for a plan. Returns their
    /// offsets.
    fn withdraw(&mut self, number: u32, now: Timestamp, agenda: &mut Agenda) -> Vec<u64> {
        self.note_planned_runs(number);
        let Some(known) = self.recurring.get_mut(number) else { return Vec::new() };
        if let Some(at) = known.wants_at.take() {
            agenda.clear(at, Alarm::Plan { topic: self.number, schedule: number });
        }
        agenda.want_no_plan(self.number, number);
        let planned = core::mem::take(&mut known.planned);
        // Occurrences that are already due, or that a user has cancelled, stay as they are.
        let withdrawn = planned.iter().filter_map(|name| {
            let offset = self.cancel(name, now, agenda).ok()?;
            // A later plan may contain the same occurrence.
            self.ids.forget_cancelled(name);
            Some(offset)
        });
        withdrawn.collect()
    }
}

fn check_schedule(name: &str, rule: &Rule, event: &NewEvent) -> Result<(), EventsError> {
    check_name("a schedule's name", name)?;
    if u64_of(name.len()) > SCHEDULE_NAME_BYTES_MAX {
        let allowed = format!("1 to {SCHEDULE_NAME_BYTES_MAX} bytes long");
        return Err(EventsError::OutOfRange { what: "a schedule's name".into(), allowed });
    }
    rule.check()?;
    if u64_of(event.payload.as_slice().len()) > RECURRING_PAYLOAD_BYTES_MAX {
        let allowed = format!("{RECURRING_PAYLOAD_BYTES_MAX} bytes at most");
        return Err(EventsError::OutOfRange { what: "the payload of a schedule".into(), allowed });
    }
    Ok(())
}

fn now_ms(moment: Moment) -> i64 {
    i64::try_from(moment.now.as_nanos() / NANOS_PER_MS).unwrap_or(i64::MAX)
}

const NANOS_PER_MS: u64 = 1_000_000;

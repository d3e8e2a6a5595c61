//! The causes of schedules and their occurrences.

use chronon_broker::api::{CatchUp, Request, ScheduleOptions, SetSchedule, UpdateSchedule, WebhookTiming};
use chronon_core::types::CLOCK_JUMP_MAX;
use chronon_db::events::{
    Due, EventName, EventsCommand, Expires, FieldTable, NewEvent, Published, Refusal, Rule, ScheduleRole,
    Transfer,
};

use super::super::super::names::DISTANT_RULES;
use super::super::intents::own_meta;
use super::super::jobs::without_singleton;
use super::super::ledger::{Declared, Ledger};
use super::super::logs::Place;
use super::Effects;

impl Effects<'_> {
    pub(super) fn declared(
        &mut self,
        place: &Place,
        name: &str,
        (rule, template): (&Rule, &NewEvent),
        fields: &FieldTable,
        transfer: Option<Transfer>,
    ) {
        let role = fields.get(0).and_then(|fields| fields.schedule_role);
        let notes_copy = fields.get(0).is_some_and(|fields| fields.schedule_copied_ms.is_some());
        let hastens = fields.get(0).is_some_and(|fields| fields.schedule_early_due.is_some());
        if matches!(role, Some(ScheduleRole::Standby | ScheduleRole::Pointer { .. })) {
            return;
        }
        let job = fields.get(0).and_then(|fields| fields.job.clone());
        let terms = fields.get(0).and_then(|fields| fields.schedule_terms).unwrap_or_default();
        let declared = Declared {
            rule: rule.clone(),
            template: template.clone(),
            job,
            options: terms.options,
            counted_from_ms: terms.options.count.and(terms.from_ms),
        };
        let before = self.ledger.versions(&place.topic, name).last();
        if role.is_some() || transfer.is_some() || notes_copy {
            let is_same = before == Some(&declared);
            return self.require(is_same, || format!("a move has changed schedule {name} to {declared:?}"));
        }
        let is_caused = self.intents.any(|request| match request {
            Request::SetSchedule(call) => {
                call.topic == place.topic && call.name == name && is_set_by(&declared, call)
            }
            Request::UpdateSchedule(call) if call.topic == place.topic && call.name == name => {
                has_parts(&declared, call)
                    && before.is_some_and(|before| keeps_the_rest(before, &declared, call))
            }
            Request::ScheduleWebhook(call) => match &call.timing {
                WebhookTiming::Recurring { cron, zone, every_ms, options } => {
                    call.body == template.payload
                        && rule_of(cron, zone, *every_ms) == *rule
                        && *options == declared.options
                }
                WebhookTiming::Once(_) => false,
            },
            _ => false,
        });
        // A change first stores the schedule as it is, with an earlier due time for one occurrence.
        if hastens && before == Some(&declared) && self.intents.any(|call| is_edit(call, place, name)) {
            return;
        }
        let is_caused = is_caused || before.is_some_and(|before| is_recount(before, &declared));
        self.require(is_caused, || format!("schedule {name} of {} has become {declared:?}", place.topic));
        self.ledger.schedules.entry((place.topic.clone(), name.to_owned())).or_default().push(declared);
    }

    /// Checks a plan against the schedule's current version.
    pub(super) fn planned(&mut self, place: &Place, name: &str, events: &[NewEvent], results: &[Published]) {
        for (event, result) in events.iter().zip(results) {
            self.note_verdict(place, event, result);
            self.check_occurs_once(place, event, result);
            // The plan moves on, so a full topic must refuse it as a whole.
            let is_lost = matches!(
                result,
                Published::Refused(Refusal::TooManyPending { .. } | Refusal::TooManyIds { .. })
            );
            self.findings.check("CronOnce", !is_lost, || {
                format!("expected {:?} to wait for room in its topic, but it got {result:?}", event.name)
            });
            let declared = self.ledger.versions(&place.topic, name).last().cloned();
            let is_caused = declared.as_ref().is_some_and(|declared| {
                is_occurrence(name, declared, event) && declared.job.as_ref() == self.job_of(event)
            });
            let effect = || format!("the plan for {declared:?} has {event:?}");
            self.require(is_caused, effect);
            let Some(version) = &declared else { continue };
            self.require_by("CronOnce", is_instant(version, instant_ms(&event.name), self.ledger), effect);
            let follows_options = is_in_period(version, event) && self.follows_policy(version, event);
            self.require_by("ScheduleOptionsHold", follows_options, effect);
        }
    }

    /// Returns false for a late occurrence that the policy for catching up leaves out.
    fn follows_policy(&self, version: &Declared, event: &NewEvent) -> bool {
        let options = version.options;
        let Due::At(due_ms) = event.due else { return false };
        let grace_ms = options.grace_ms.unwrap_or(GRACE_MS) as i64;
        let allowed_ms = match options.catch_up {
            CatchUp::All => return true,
            CatchUp::Skip => grace_ms,
            CatchUp::Latest => match period_of(&version.rule) {
                Some(period_ms) if options.end_ms.is_none() && options.count.is_none() => {
                    grace_ms + period_ms + options.jitter_ms as i64
                }
                // The last occurrence of all may be of any age.
                _ => return true,
            },
        };
        // A broker decides by the time of an entry, and its plan may commit much later.
        let times = (self.group, due_ms - 1)..=(self.group, due_ms + allowed_ms);
        self.ledger.entry_times.range(times).next().is_some()
    }

    /// Returns true if the event is an occurrence that a call may publish outside a plan.
    pub(super) fn is_triggered(&self, place: &Place, event: &NewEvent) -> bool {
        let Some((name, _)) = event.name.message_id.rsplit_once('@') else { return false };
        let is_it = |topic: &str, schedule: &str| topic == place.topic && schedule == name;
        let is_asked = self.intents.any(|request| match request {
            Request::TriggerSchedule(call) => is_it(&call.topic, &call.name),
            Request::Backfill(call) => {
                is_it(&call.topic, &call.name)
                    && (call.from_ms..=call.to_ms).contains(&instant_ms(&event.name))
            }
            _ => false,
        });
        is_asked
            && self.ledger.versions(&place.topic, name).iter().any(|version| {
                is_occurrence(name, version, event)
                    && without_singleton(version.job.as_ref()).as_ref() == self.job_of(event)
            })
    }

    /// Returns true if the partition did not run this schedule. A move leaves such records behind.
    pub(super) fn is_idle_schedule(&self, place: &Place, name: &str) -> bool {
        self.window.schedules(place)[0].iter().all(|view| view.name != name)
    }

    /// Returns true if the topic has had a schedule, whose move carries the ids of its occurrences.
    pub(super) fn has_had_schedule(&self, place: &Place) -> bool {
        self.ledger.schedules.keys().any(|(topic, _)| *topic == place.topic)
    }

    pub(super) fn is_stop_asked(&self, place: &Place, command: &EventsCommand) -> bool {
        self.intents.any(|request| match (command, request) {
            (EventsCommand::Pause { schedule, pauses, .. }, Request::PauseSchedule(call)) => {
                (&call.topic, &call.name, call.pauses) == (&place.topic, schedule, *pauses)
            }
            (EventsCommand::Forget { schedule, .. }, Request::DeleteSchedule(call)) => {
                (&call.topic, &call.name) == (&place.topic, schedule)
            }
            _ => false,
        })
    }
}

pub(in super::super) fn rule_of(cron: &str, zone: &str, every_ms: u64) -> Rule {
    if every_ms > 0 {
        return Rule::Every { ms: every_ms };
    }
    Rule::Cron { expression: cron.to_owned(), zone: if zone.is_empty() { "UTC" } else { zone }.to_owned() }
}

/// Returns the time between two instants of a rule that fires within a run.
pub(in super::super) fn period_of(rule: &Rule) -> Option<i64> {
    match rule {
        Rule::Every { ms } => Some(*ms as i64),
        Rule::Cron { expression, .. } => {
            let step = expression.strip_prefix("*/")?.strip_suffix(" * * * * *")?;
            Some(1000 * step.parse::<i64>().ok()?)
        }
    }
}

/// Returns the remainder of every instant by that period. An interval counts from its start.
pub(in super::super) fn phase_of(rule: &Rule, options: &ScheduleOptions) -> i64 {
    match rule {
        Rule::Every { ms } => options.start_ms.unwrap_or(0) % *ms as i64,
        Rule::Cron { .. } => 0,
    }
}

/// Returns the last time that the count of a periodic schedule includes.
pub(super) fn counted_end_ms(version: &Declared) -> Option<i64> {
    Some(version.counted_from_ms? + i64::from(version.options.count?) * period_of(&version.rule)? - 1)
}

/// Returns the first instants of any other rule.
pub(in super::super) fn distant_instants(rule: &Rule) -> Option<[i64; 3]> {
    let (_, labels) = DISTANT_RULES.iter().find(|(text, _)| *rule == rule_of(text, "", 0))?;
    Some(labels.map(label_ms))
}

/// Returns true if a version has every part that an update gives.
pub(in super::super) fn has_parts(version: &Declared, call: &UpdateSchedule) -> bool {
    let Declared { rule, template, options, .. } = version;
    let has_rule = match rule {
        Rule::Every { ms } => call.cron.is_none() && call.every_ms.is_none_or(|given| given == *ms),
        Rule::Cron { expression, zone } => {
            call.every_ms.is_none()
                && call.cron.as_ref().is_none_or(|given| given == expression)
                && call.zone.as_ref().is_none_or(|given| given == zone)
        }
    };
    has_rule
        && call.payload.as_ref().is_none_or(|(payload, _)| *payload == template.payload)
        && call.ordering_key.as_ref().is_none_or(|key| *key == template.ordering_key)
        && call.meta.iter().flatten().all(|pair| template.meta.contains(pair))
        && call.ttl_ms.is_none_or(|ttl_ms| template.expires == Some(Expires::After(ttl_ms)))
        && call.job.as_ref().is_none_or(|job| **job == version.job.clone().unwrap_or_default())
        && with_changes(*options, call) == *options
}

fn is_edit(request: &Request, place: &Place, name: &str) -> bool {
    match request {
        Request::SetSchedule(call) => call.topic == place.topic && call.name == name,
        Request::UpdateSchedule(call) => call.topic == place.topic && call.name == name,
        Request::ScheduleWebhook(call) => call.id == name,
        _ => false,
    }
}

fn is_set_by(version: &Declared, call: &SetSchedule) -> bool {
    // The call that a backup's record stands for has its options in the template.
    let saved_terms = call.event.fields.as_ref().and_then(|fields| fields.schedule_terms);
    version.rule == rule_of(&call.cron, &call.zone, call.every_ms)
        && version.options == saved_terms.map_or(call.options, |terms| terms.options)
        && version.template.payload == call.event.payload
        && version.template.ordering_key == call.event.ordering_key
        && version.template.expires == call.event.expires
        && version.job.as_ref() == call.event.job()
        && own_meta(&version.template.meta) == own_meta(&call.event.meta)
}

/// Returns true if only the start of a count has changed, and has gone back as far as a reset of the time takes it.
fn is_recount(before: &Declared, after: &Declared) -> bool {
    let Some((wrong_ms, corrected_ms)) = before.counted_from_ms.zip(after.counted_from_ms) else {
        return false;
    };
    let jump_ms = (CLOCK_JUMP_MAX.as_nanos() / 1_000_000) as i64;
    let step_ms_min = if after.options.start_ms == Some(corrected_ms) { 0 } else { jump_ms };
    wrong_ms - corrected_ms > step_ms_min
        && *after == Declared { counted_from_ms: after.counted_from_ms, ..before.clone() }
}

fn keeps_the_rest(before: &Declared, after: &Declared, call: &UpdateSchedule) -> bool {
    let has_rule = call.cron.is_some() || call.every_ms.is_some() || call.zone.is_some();
    // The policy that catches up with everything takes no grace period.
    let options = ScheduleOptions { grace_ms: after.options.grace_ms, ..with_changes(before.options, call) };
    let count_of =
        |version: &Declared| (version.rule.clone(), version.options.start_ms, version.options.count);
    (has_rule || before.rule == after.rule)
        && (count_of(before) != count_of(after) || before.counted_from_ms == after.counted_from_ms)
        && (call.payload.is_some() || before.template.payload == after.template.payload)
        && (call.ordering_key.is_some() || before.template.ordering_key == after.template.ordering_key)
        && (call.ttl_ms.is_some() || before.template.expires == after.template.expires)
        && (call.meta.is_some()
            || call.payload.is_some()
            || own_meta(&before.template.meta) == own_meta(&after.template.meta))
        && (call.job.is_some() || before.job == after.job)
        && options == after.options
}

fn with_changes(options: ScheduleOptions, call: &UpdateSchedule) -> ScheduleOptions {
    let changes = &call.options;
    ScheduleOptions {
        start_ms: changes.start_ms.or(options.start_ms),
        end_ms: changes.end_ms.or(options.end_ms),
        count: changes.count.or(options.count),
        jitter_ms: changes.jitter_ms.unwrap_or(options.jitter_ms),
        catch_up: changes.catch_up.unwrap_or(options.catch_up),
        grace_ms: changes.grace_ms.or(options.grace_ms),
    }
}

fn is_occurrence(name: &str, version: &Declared, event: &NewEvent) -> bool {
    let template = &version.template;
    let key = if template.ordering_key.is_empty() { name } else { &template.ordering_key };
    event.name.message_id.rsplit_once('@').is_some_and(|(schedule, _)| schedule == name)
        && event.payload == template.payload
        && event.ordering_key == key
        && own_meta(&event.meta) == own_meta(&template.meta)
        && event.expires.is_some() == template.expires.is_some()
}

fn is_instant(version: &Declared, at_ms: i64, ledger: &Ledger) -> bool {
    if let Some(cron) = ledger.calendar(&version.rule) {
        return cron.instants(at_ms..=at_ms).next().is_some();
    }
    match period_of(&version.rule) {
        Some(period_ms) => at_ms % period_ms == phase_of(&version.rule, &version.options),
        None => {
            distant_instants(&version.rule).is_some_and(|first| first.contains(&at_ms) || at_ms > first[2])
        }
    }
}

fn is_in_period(version: &Declared, event: &NewEvent) -> bool {
    let at_ms = instant_ms(&event.name);
    let options = version.options;
    counted_end_ms(version).is_none_or(|end_ms| at_ms <= end_ms)
        && options.start_ms.is_none_or(|start_ms| at_ms >= start_ms)
        && options.end_ms.is_none_or(|end_ms| at_ms <= end_ms)
        && matches!(event.due, Due::At(due_ms) if (at_ms..=at_ms + options.jitter_ms as i64).contains(&due_ms))
}

pub(in super::super) fn instant_ms(occurrence: &EventName) -> i64 {
    let (_, label) = occurrence.message_id.rsplit_once('@').expect("an occurrence names its instant");
    label_ms(label)
}

pub(in super::super) fn label_ms(label: &str) -> i64 {
    label.parse::<jiff::Timestamp>().expect("the label is an instant").as_millisecond()
}

/// The default grace period of the manual.
const GRACE_MS: u64 = 60_000;

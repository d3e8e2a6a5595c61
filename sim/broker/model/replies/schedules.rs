//! The replies about recurring schedules and scheduled webhooks.

use chronon_broker::api::{
    Backfill, Backfilled, DeleteSchedule, GetSchedule, Item, ListSchedules, ListedSchedule, PauseSchedule,
    Receipt, Schedule, ScheduleOptions, ScheduleWebhook, ScheduledWebhook, SetSchedule, TriggerSchedule,
    UpdateSchedule, WebhookOutcome, WebhookTiming,
};
use chronon_broker::format::unfold;
use chronon_db::events::{
    EventData, EventName, EventStatus, EventsCommand, FateReport, NamedEvents, RecurringView,
};

use super::super::super::names::hook_topic;
use super::super::effects::{distant_instants, has_parts, period_of, phase_of, rule_of};
use super::super::logs::{Content, Place};
use super::Judge;

impl Judge<'_> {
    pub(super) fn set_schedule(&mut self, call: &SetSchedule, schedule: &Schedule) {
        self.schedule(&call.topic, &call.name, schedule);
        let rule = rule_of(&call.cron, &call.zone, call.every_ms);
        let mut versions = self.ledger.versions(&call.topic, &call.name).iter();
        let is_stored =
            versions.any(|version| version.rule == rule && version.template.payload == call.event.payload);
        self.expect(is_stored, || "the schedule in the log".to_owned());
    }

    pub(super) fn update_schedule(&mut self, call: &UpdateSchedule, schedule: &Schedule) {
        self.schedule(&call.topic, &call.name, schedule);
        let is_stored =
            self.ledger.versions(&call.topic, &call.name).iter().any(|version| has_parts(version, call));
        self.expect(is_stored, || "the change in the log".to_owned());
    }

    pub(super) fn get_schedule(&mut self, call: &GetSchedule, schedule: &Schedule, template: &EventData) {
        self.schedule(&call.topic, &call.name, schedule);
        let is_stored = self.stored_schedules(&call.topic, &call.name).iter().any(|(place, view)| {
            let content = self.window.logs.content(place.group, view.made);
            view.rule == schedule.rule
                && content.is_some_and(|content| content.payload() == template.payload.as_slice())
        });
        let has_secrets = template.fields.as_ref().is_some_and(|fields| fields.webhook_headers.is_some());
        self.expect(!has_secrets, || format!("a template without its secrets, not {template:?}"));
        self.expect_if_steady(&call.topic, is_stored, || format!("the stored template, not {template:?}"));
    }

    pub(super) fn list_schedules(&mut self, call: &ListSchedules, rows: &[ListedSchedule]) {
        for ListedSchedule { schedule, job, meta } in rows {
            self.schedule(&call.topic, &schedule.name, schedule);
            let is_stored = self.stored_schedules(&call.topic, &schedule.name).iter().any(|(place, view)| {
                let content = self.window.logs.content(place.group, view.made);
                matches!(content, Some(Content::Event(template)) if template.job() == job.as_ref()
                    && meta.as_ref().is_none_or(|meta| meta.iter().all(|pair| template.meta.contains(pair))))
            });
            self.expect_if_steady(&call.topic, is_stored, || {
                format!("the stored options and meta, not {job:?} and {meta:?}")
            });
        }
        let names: Vec<&String> = rows.iter().map(|row| &row.schedule.name).collect();
        self.expect(names.is_sorted_by(|name, next| name < next), || {
            format!("an order by name, not {names:?}")
        });
        let is_in_page = names.len() <= call.count as usize && names.iter().all(|name| **name > call.after);
        self.expect(is_in_page, || format!("only the rows that it has asked for, not {names:?}"));
        let is_full = names.len() == call.count as usize;
        let is_covered = |name: &String| {
            *name > call.after && (!is_full || names.last().is_some_and(|last| name <= *last))
        };
        for place in self.window.lasting_places(&call.topic) {
            let versions = self.window.schedules(&place);
            for name in versions[0].iter().map(|view| &view.name) {
                let is_lasting = versions.iter().all(|views| views.iter().any(|view| view.name == *name));
                self.expect(!is_lasting || !is_covered(name) || names.contains(&name), || {
                    format!("schedule {name} among {names:?}")
                });
            }
        }
    }

    pub(super) fn pause_schedule(&mut self, call: &PauseSchedule, schedule: &Schedule) {
        self.schedule(&call.topic, &call.name, schedule);
        self.in_some_partition(&call.topic, |command| {
            matches!(command, EventsCommand::Pause { schedule, pauses, .. } if *schedule == call.name && *pauses == call.pauses)
        });
    }

    pub(super) fn delete_schedule(&mut self, call: &DeleteSchedule) {
        self.in_some_partition(
            &call.topic,
            |command| matches!(command, EventsCommand::Forget { schedule, .. } if *schedule == call.name),
        );
    }

    pub(super) fn trigger_schedule(&mut self, call: &TriggerSchedule, receipt: &Receipt) {
        let verdict = (receipt.partition_id, receipt.published.clone());
        let payloads =
            self.ledger.versions(&call.topic, &call.name).iter().map(|version| &version.template.payload);
        let mut verdicts = payloads.filter_map(|payload| self.ledger.verdicts.get(payload.as_slice()));
        let is_logged = verdicts.any(|verdicts| verdicts.contains(&verdict));
        self.expect(is_logged, || format!("a verdict from the log, not {receipt:?}"));
    }

    pub(super) fn backfill(&mut self, call: &Backfill, backfilled: Backfilled) {
        let reports = Vec::from_iter(self.call.items.iter().filter_map(|item| match item {
            Item::Backfilling { done, total } => Some((done.published, done.duplicates, *total)),
            _ => None,
        }));
        let result =
            (backfilled.published, backfilled.duplicates, backfilled.published + backfilled.duplicates);
        self.expect(reports.is_sorted() && reports.last() == call.is_job.then_some(&result), || {
            format!("only a job to report, and its progress to rise to {backfilled:?}, not {reports:?}")
        });
        let count = i64::from(backfilled.published + backfilled.duplicates);
        let is_count = |(_, view): &(Place, RecurringView)| {
            if let Some(cron) = self.ledger.calendar(&view.rule) {
                return count == cron.instants(call.from_ms..=call.to_ms).count() as i64;
            }
            let Some(ms) = period_of(&view.rule) else { return count == 0 };
            let versions = self.ledger.versions(&call.topic, &call.name).iter();
            let mut phases = versions
                .filter(|version| version.rule == view.rule)
                .map(|version| phase_of(&version.rule, &version.options));
            phases.any(|phase_ms| count == (call.to_ms - phase_ms) / ms - (call.from_ms - 1 - phase_ms) / ms)
        };
        let is_true = self.stored_schedules(&call.topic, &call.name).iter().any(is_count);
        self.expect_if_steady(&call.topic, is_true, || {
            format!("one occurrence for each instant, not {backfilled:?}")
        });
        let planned = self.planned_in_period(call);
        self.expect_if_steady(
            &call.topic,
            call.allows_repeats || backfilled.duplicates as usize >= planned,
            || {
                format!(
                    "no second run of the {planned} planned occurrences of its period, not {backfilled:?}"
                )
            },
        );
    }

    /// Counts the occurrences that plans have published in the period of a backfill, if the model can tell.
    fn planned_in_period(&self, call: &Backfill) -> usize {
        let topics = self.window.logs.all_versions(&call.topic);
        // A longer window does not bring back the ids that a shorter one has forgotten.
        let has_same_memory = topics.windows(2).all(|pair| {
            let [before, after] = [&pair[0].topic, &pair[1].topic];
            before.number == after.number
                && before.config.dedup_window == after.config.dedup_window
                && before.config.dedup_ids_max == after.config.dedup_ids_max
        });
        let Some(entry) = topics.first() else { return 0 };
        if !has_same_memory || self.ledger.versions(&call.topic, &call.name).len() != 1 {
            return 0;
        }
        let prefix = format!("{}@", call.name);
        let instants = self
            .ledger
            .occurrences
            .keys()
            .filter(|(number, _)| *number == entry.topic.number)
            .filter_map(|(_, id)| {
                id.strip_prefix(&prefix)?.parse::<jiff::Timestamp>().ok().map(jiff::Timestamp::as_millisecond)
            });
        instants.filter(|at_ms| (call.from_ms..=call.to_ms).contains(at_ms)).count()
    }

    pub(super) fn schedule_webhook(&mut self, call: &ScheduleWebhook, scheduled: &ScheduledWebhook) {
        let is_named = !scheduled.id.is_empty() && (call.id.is_empty() || call.id == scheduled.id);
        self.expect(scheduled.topic == hook_topic(&call.url) && is_named, || {
            format!("its topic and id, not {scheduled:?}")
        });
        match (&call.timing, &scheduled.outcome) {
            (WebhookTiming::Once(_), WebhookOutcome::Once(replaced)) => {
                self.logged_verdict(call.body.as_slice(), &replaced.receipt);
            }
            (WebhookTiming::Recurring { .. }, WebhookOutcome::Recurring(schedule)) => {
                self.schedule(hook_topic(&call.url), &scheduled.id, schedule);
            }
            _ => self.expect(false, || format!("an outcome of its kind, not {scheduled:?}")),
        }
    }

    fn schedule(&mut self, topic: &str, name: &str, schedule: &Schedule) {
        let is_stored = self.stored_schedules(topic, name).iter().any(|(place, view)| {
            let Some(Content::Event(mut template)) = self.window.logs.content(place.group, view.made) else {
                return false;
            };
            unfold(&mut template);
            let terms = template.fields.and_then(|fields| fields.schedule_terms).unwrap_or_default();
            view.rule == schedule.rule
                && view.is_paused == schedule.is_paused
                && terms.options == schedule.options
        });
        let is_named = schedule.topic == topic && schedule.name == name;
        self.expect(is_named, || format!("its topic and name, not {schedule:?}"));
        self.expect_if_steady(topic, is_stored, || {
            format!("a version of the schedule from the time of the call, not {schedule:?}")
        });

        let next_ms = &schedule.next_ms;
        let is_next = match period_of(&schedule.rule) {
            _ if schedule.is_paused => next_ms.is_empty(),
            _ if let Some(cron) = self.ledger.calendar(&schedule.rule) => {
                next_ms.len() == 3
                    && next_ms[0] > *self.wall_ms.start()
                    && cron.instants(next_ms[0]..=next_ms[2]).eq(next_ms.iter().copied())
            }
            Some(ms) if self.is_steady && schedule.options != ScheduleOptions::default() => {
                let outlives_edit =
                    next_ms.first().is_some_and(|due_ms| self.awaits_its_jitter(schedule, *due_ms));
                self.are_next(schedule, 0, ms) || outlives_edit && self.are_next(schedule, 1, ms)
            }
            _ if schedule.options != ScheduleOptions::default() => next_ms.len() <= 3,
            Some(ms) => {
                next_ms.len() == 3
                    && next_ms[0] % ms == 0
                    && next_ms[0] > *self.wall_ms.start()
                    && next_ms.windows(2).all(|pair| pair[1] == pair[0] + ms)
            }
            None => distant_instants(&schedule.rule).is_some_and(|instants| instants == next_ms[..]),
        };
        let is_next = is_next || (!schedule.is_paused && self.follows_changed_occurrences(schedule));
        self.expect(is_next, || format!("the next due times, not those of {schedule:?}"));
        for due_ms in next_ms {
            self.expect(!self.is_vacated(schedule, *due_ms), || {
                format!("no time of an occurrence that is cancelled or moved, not {due_ms} in {schedule:?}")
            });
        }
    }

    /// Returns true if an occurrence has left its time, and each time shown is the rule's or that of an occurrence.
    fn follows_changed_occurrences(&self, schedule: &Schedule) -> bool {
        let jitter_ms = schedule.options.jitter_ms as i64;
        let states = self.occurrence_states(schedule);
        let has_change = states.iter().any(|(at_ms, due_ms)| match due_ms {
            Some(due_ms) => !(*at_ms..=at_ms + jitter_ms).contains(due_ms),
            None => at_ms + jitter_ms > *self.wall_ms.start(),
        });
        let is_possible = |shown_ms: &i64| {
            let is_by_rule = period_of(&schedule.rule).is_none_or(|ms| shown_ms % ms <= jitter_ms);
            is_by_rule || states.iter().any(|(_, due_ms)| *due_ms == Some(*shown_ms))
        };
        let next_ms = &schedule.next_ms;
        has_change && next_ms.len() <= 3 && next_ms.is_sorted() && next_ms.iter().all(is_possible)
    }

    /// Returns true if the occurrence of this instant has been planned, and nothing has been due then, all the time.
    fn is_vacated(&self, schedule: &Schedule, shown_ms: i64) -> bool {
        let name = occurrence_name(&schedule.name, shown_ms);
        let versions = self.stored_schedules(&schedule.topic, &schedule.name);
        let [(place, view)] = versions.as_slice() else { return false };
        let is_elsewhere =
            |named: &NamedEvents| named.events.first().is_some_and(|report| due_of(report) != Some(shown_ms));
        schedule.options.jitter_ms == 0
            && view.planned.contains(&name)
            && self.window.named(place, &name).iter().all(is_elsewhere)
            && self.occurrence_states(schedule).iter().all(|(_, due_ms)| *due_ms != Some(shown_ms))
    }

    /// Returns each state of each planned occurrence during the call: its instant, and its due time if it is scheduled.
    fn occurrence_states(&self, schedule: &Schedule) -> Vec<(i64, Option<i64>)> {
        let mut states = Vec::new();
        for (place, view) in self.stored_schedules(&schedule.topic, &schedule.name) {
            let mut instants = Vec::from_iter(view.planned.iter().filter_map(instant_of));
            // The plan before the last one may have occurrences left.
            if let Some(ms) = period_of(&view.rule) {
                let first_ms = (self.wall_ms.start() - schedule.options.jitter_ms as i64) / ms * ms;
                instants.extend((first_ms..=view.until_ms).step_by(ms as usize).take(PLANNED_MAX));
            }
            for at_ms in instants {
                let versions = self.window.named(&place, &occurrence_name(&schedule.name, at_ms));
                let reports = versions.iter().filter_map(|named| named.events.first());
                states.extend(reports.map(|report| (at_ms, due_of(report))));
            }
        }
        states
    }

    /// Returns true if an occurrence whose instant has passed is scheduled for this time. An edit leaves it in place.
    fn awaits_its_jitter(&self, schedule: &Schedule, due_ms: i64) -> bool {
        self.window.places(&schedule.topic).iter().any(|place| {
            let mut rows =
                self.window.scheduled(place).into_iter().flatten().filter(|row| row.due_ms == due_ms);
            rows.any(|row| {
                let Some(Content::Event(event)) = self.window.logs.content(place.group, row.stored) else {
                    return false;
                };
                instant_of(&event.name).is_some_and(|at_ms| {
                    at_ms <= self.latest_wall_ms && event.name == occurrence_name(&schedule.name, at_ms)
                })
            })
        })
    }

    /// Returns true if a schedule with options shows its next three due times, or all that are left. The first
    /// `earlier_count` of them belong to an earlier version.
    fn are_next(&self, schedule: &Schedule, earlier_count: usize, period_ms: i64) -> bool {
        let next_ms = &schedule.next_ms[earlier_count..];
        let options = schedule.options;
        let phase_ms = phase_of(&schedule.rule, &options);
        let delay_of = |due_ms: i64| (due_ms - phase_ms) % period_ms;
        let instants = Vec::from_iter(next_ms.iter().map(|due_ms| due_ms - delay_of(*due_ms)));
        let first_from = |ms: i64| ms + (phase_ms - ms).rem_euclid(period_ms);
        let is_shown = |counted_from_ms: Option<i64>| {
            let start_ms = counted_from_ms.or(options.start_ms).unwrap_or(0);
            let counted_to_ms =
                options.count.map(|count| first_from(start_ms) + i64::from(count - 1) * period_ms);
            let end_ms = counted_to_ms.into_iter().chain(options.end_ms).min().unwrap_or(i64::MAX);
            let earliest_ms = first_from(start_ms.max(self.wall_ms.start() - options.jitter_ms as i64));
            let latest_ms = first_from(start_ms.max(self.latest_wall_ms + 1));
            (earliest_ms..=latest_ms).step_by(period_ms as usize).any(|first_ms| {
                (first_ms..=end_ms)
                    .step_by(period_ms as usize)
                    .take(3 - earlier_count)
                    .eq(instants.iter().copied())
            })
        };
        let mut versions = self.ledger.versions(&schedule.topic, &schedule.name).iter();
        next_ms.iter().all(|due_ms| delay_of(*due_ms) <= options.jitter_ms as i64)
            && versions.any(|version| version.options == options && is_shown(version.counted_from_ms))
    }

    /// Returns the versions of a schedule during the call.
    fn stored_schedules(&self, topic: &str, name: &str) -> Vec<(Place, RecurringView)> {
        let mut versions = Vec::new();
        for place in self.window.places(topic) {
            let views =
                self.window.defining_schedules(&place).into_iter().flatten().filter(|view| view.name == name);
            versions.extend(views.map(|view| (place.clone(), view)));
        }
        versions.dedup();
        versions
    }

    #[track_caller]
    fn in_some_partition(&mut self, topic: &str, is_it: impl Fn(&EventsCommand) -> bool) {
        let is_logged =
            self.window.places(topic).iter().any(|place| self.acts(place).any(|act| is_it(&act.command)));
        self.expect_if_steady(topic, is_logged, || "the change in the log".to_owned());
    }
}

fn occurrence_name(schedule: &str, at_ms: i64) -> EventName {
    let label = jiff::Timestamp::from_millisecond(at_ms).map_or(at_ms.to_string(), |at| at.to_string());
    EventName { partition_key: String::new(), message_id: format!("{schedule}@{label}") }
}

fn instant_of(name: &EventName) -> Option<i64> {
    let (_, label) = name.message_id.rsplit_once('@')?;
    Some(label.parse::<jiff::Timestamp>().ok()?.as_millisecond())
}

fn due_of(report: &FateReport) -> Option<i64> {
    let (due_ms, _) = report.view.open?;
    (report.statuses.event == EventStatus::Scheduled).then_some(due_ms)
}

/// More than two plans hold.
const PLANNED_MAX: usize = 64;

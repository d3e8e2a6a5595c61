//! Requires a cause for each command that a partition executes on the modelled topics, and records
//! it in the ledger. The cause is a call that may still take effect, or a duty of a controller.

mod events;
mod groups;
mod jobs;
mod occurrences;
mod schedules;
mod transactions;

use chronon_broker::api::Request;
use chronon_core::types::{Blob, GroupId};
use chronon_db::events::{AttemptReport, EventName, EventsAnswer, EventsCommand, FieldTable, JobOptions};
use chronon_db::model::PartitionName;

use super::super::history::Findings;
use super::super::names::is_modelled;
use super::intents::Intents;
use super::ledger::{Act, Ledger};
use super::logs::Place;
use super::window::Window;
use crate::oracle::decode::events::{JobFields, is_about_jobs, is_about_logs, partition_of};
use crate::oracle::replay::Executed;
use crate::time::{MILLISECOND, WorldTime};
pub(super) use groups::is_chosen;
pub(super) use jobs::{is_marked, notice_key, saved_acks};
pub(super) use schedules::{distant_instants, has_parts, instant_ms, label_ms, period_of, phase_of, rule_of};

/// The check of one entry of an `events` group.
pub(super) struct Effects<'a> {
    pub now: WorldTime,
    /// The latest time that any clock or the entry itself has shown, in milliseconds since the Unix epoch.
    pub wall_ms_max: i64,
    pub group: GroupId,
    /// The states before and after the entry.
    pub window: Window<'a>,
    pub intents: &'a mut Intents,
    pub ledger: &'a mut Ledger,
    pub findings: &'a mut Findings,
    /// The options of the current command's events, by name and payload.
    pub jobs: Vec<((EventName, Blob), JobOptions)>,
}

impl Effects<'_> {
    pub(super) fn check(&mut self, executed: &Executed) {
        // The registration of a session is no command of the application.
        let Ok((mut command, fields)) = EventsCommand::decode_with_fields(executed.body.as_slice()) else {
            return;
        };
        let job_fields = JobFields::of(executed.body.as_slice());
        let keys = command.events_mut().into_iter().map(|event| (event.name.clone(), event.payload.clone()));
        let jobs = (0..).zip(keys).filter_map(|(item, key)| Some((key, job_fields.get(item)?.clone())));
        self.jobs = jobs.collect();
        let answer = EventsAnswer::from_body(executed.answer.as_slice()).expect("the partition has answered");
        if is_about_logs(&command) {
            self.log(&command, &answer);
        } else if is_about_jobs(&command) {
            let Some(place) = self.place(&partition_of(&mut command)) else { return };
            self.job_command(&place, &command, &answer);
        } else {
            self.command(command, answer, &fields, &job_fields.reports);
        }
    }

    fn elementary(&mut self, mut command: EventsCommand, answer: EventsAnswer, fields: &FieldTable) {
        use EventsCommand as C;
        if let C::Open { topic, id, .. } = &command {
            self.ledger.opened.insert((self.group, topic.clone()), *id);
        }
        let Some(place) = self.place(&partition_of(&mut command)) else { return };
        self.check_start(&place, &command);
        self.note_withdrawn(&place, &answer);
        match (&command, &answer) {
            (C::Publish { events, .. }, EventsAnswer::Published(results)) => {
                events.iter().zip(results).for_each(|(event, result)| self.published(&place, event, result));
                return;
            }
            (C::Restore { events, .. }, EventsAnswer::Published(results)) => {
                events
                    .iter()
                    .zip(results)
                    .for_each(|((row, _), result)| self.restored(&place, &row.event, result));
                return;
            }
            (C::Forward { source, events, .. }, EventsAnswer::Forwarded(results)) => {
                return self.forwarded(&place, source, events, results);
            }
            (C::Occur { schedule, events, after_ms, .. }, EventsAnswer::Occurred { published, until_ms }) => {
                self.planned(&place, schedule, events, published);
                return self.check_none_skipped(&place, schedule, events, after_ms + 1..=*until_ms);
            }
            (C::Recur { schedule, rule, event, .. }, _) => {
                return self.declared(&place, schedule, (rule, event), fields, None);
            }
            (
                C::Settle { group, member, settlements, .. },
                EventsAnswer::Settled { results, granted, .. },
            ) => {
                self.granted(&place, *member, granted);
                return self.settled(&place, (group, *member), settlements, results);
            }
            (C::Attach { group, member, .. }, EventsAnswer::Attached { open: granted, options }) => {
                let filters = self.ledger.filters.entry((place.topic.clone(), group.clone())).or_default();
                filters.insert(options.filter.clone());
                return self.granted(&place, *member, granted);
            }
            (C::Carry { events, .. }, _) => self.carried(&place, events),
            (C::Claim { member, .. }, EventsAnswer::Claimed { granted, .. }) => {
                return self.granted(&place, *member, granted);
            }
            (C::Forget { schedule, .. }, _) if !self.is_idle_schedule(&place, schedule) => {
                self.note_deleted(&place, schedule)
            }
            _ => {}
        }
        let is_caused = self.is_caused(&place, &command);
        self.require(is_caused, || format!("partition {} has executed {command:?}", place.id));
        self.ledger.acts.push(Act { at: self.now, partition_id: place.id, command, answer });
    }

    fn is_caused(&self, place: &Place, command: &EventsCommand) -> bool {
        use EventsCommand as C;
        let versions = || self.window.logs.all_versions(&place.topic).into_iter().map(|entry| &entry.topic);
        match command {
            C::Open { config, id, .. } => {
                versions().any(|topic| topic.number == *id && topic.config == *config)
                    // The command may have a version that a later command of the same entry replaced.
                    || versions().all(|topic| topic.number != *id || topic.config.revision != config.revision)
                        && versions().any(|topic| topic.number == *id && topic.config.revision > config.revision)
            }
            C::Close { id, .. } => versions().any(|topic| topic.number == *id && topic.is_going),
            C::Retain { age, bytes, below, .. } => self.intents.any(|request| {
                let Request::RunRetention(call) = request else { return false };
                (call.partition_id, call.age, call.bytes, call.below) == (place.id, *age, *bytes, *below)
            }),
            C::CancelHolder { event, .. } => self.is_cancel_asked(place, event),
            C::RescheduleHolder { event, due, .. } => self.is_reschedule_asked(place, event, *due),
            C::Forget { schedule, .. } if self.is_idle_schedule(place, schedule) => true,
            C::Pause { .. } | C::Forget { .. } => self.is_stop_asked(place, command),
            C::PauseGroup { .. }
            | C::AlterGroup { .. }
            | C::Seek { .. }
            | C::DeleteGroup { .. }
            | C::Redrive { .. }
            | C::Discard { .. } => self.is_asked_of_group(place, command),
            C::Remember { .. } => {
                self.has_had_schedule(place)
                    || self.intents.any(|request| matches!(request, Request::Restore(_)))
            }
            // Brokers create a group wherever it lacks, let members leave, and compact archives by themselves.
            C::MakeGroup { .. } | C::Detach { .. } | C::Carry { .. } => true,
            _ => unreachable!("{command:?} is elementary, and has an answer of its own kind"),
        }
    }

    /// Checks a command like the elementary commands that it combines.
    fn command(
        &mut self,
        command: EventsCommand,
        answer: EventsAnswer,
        fields: &FieldTable,
        reports: &[AttemptReport],
    ) {
        match (command, answer) {
            (EventsCommand::Replace { topic, event, rearms }, EventsAnswer::Replaced { published, .. }) => {
                let Some(place) = self.place(&topic) else { return };
                self.replaced(&place, &event, rearms, &published);
            }
            (EventsCommand::Cancel { topic, event }, EventsAnswer::Cancelled(offsets)) => {
                for offset in offsets {
                    let command = EventsCommand::CancelHolder { topic: topic.clone(), event: event.clone() };
                    self.elementary(command, EventsAnswer::CancelledHolder { offset }, fields);
                }
            }
            (EventsCommand::Reschedule { topic, event, offset, due, ttl_ms }, answer) => {
                let Some(place) = self.place(&topic) else { return };
                self.check_time_to_live(&place, offset, ttl_ms);
                self.elementary(EventsCommand::RescheduleHolder { topic, event, due }, answer, fields);
            }
            (EventsCommand::Declare(declaration), answer) => {
                let Some(place) = self.place(&declaration.topic) else { return };
                self.note_withdrawn(&place, &answer);
                let has_role = fields.get(0).is_some_and(|fields| fields.schedule_role.is_some());
                if let EventsAnswer::Recurs { until_ms, .. } = answer
                    && declaration.revision.is_none()
                    && !has_role
                {
                    self.check_continues(&place, &declaration.schedule, &declaration.event, until_ms);
                }
                self.declared(
                    &place,
                    &declaration.schedule,
                    (&declaration.rule, &declaration.event),
                    fields,
                    declaration.transfer,
                );
            }
            (EventsCommand::Fence { topic, half, .. }, _) => {
                let Some(place) = self.place(&topic) else { return };
                let versions = self.window.logs.all_versions(&place.topic);
                let mut splits = versions.iter().flat_map(|entry| &entry.layout.pending);
                let is_caused = splits.any(|split| split.half == half && split.parent == place.position());
                self.require(is_caused, || format!("partition {} has given up the keys {half:?}", place.id));
            }
            (
                EventsCommand::Inherit { .. } | EventsCommand::NoteStale { .. } | EventsCommand::History(_),
                _,
            ) => {}
            (command, answer) => {
                if let EventsCommand::Settle { topic, settlements, .. } = &command
                    && let EventsAnswer::Settled { results, .. } = &answer
                    && let Some(place) = self.place(topic)
                {
                    self.reported(&place, (settlements, results), reports);
                }
                self.elementary(command, answer, fields);
            }
        }
    }

    fn log(&mut self, command: &EventsCommand, answer: &EventsAnswer) {
        match (command, answer) {
            (
                EventsCommand::Append { log, transaction, batches, .. },
                EventsAnswer::Appended { results, .. },
            ) => {
                let Some(place) = self.place(&log.topic) else { return };
                for (batch, result) in batches.iter().zip(results) {
                    self.appended(&place, *transaction, batch, result);
                }
            }
            (EventsCommand::Stage { transaction, parts }, EventsAnswer::Staged(results)) => {
                self.staged(*transaction, parts, results);
            }
            (EventsCommand::Resolve { decisions, .. }, _) => {
                decisions.iter().for_each(|(number, commits)| self.resolved(*number, *commits));
            }
            (EventsCommand::RestoreLog { log, events, .. }, EventsAnswer::Published(results)) => {
                let Some(place) = self.place(&log.topic) else { return };
                for (row, result) in events.iter().zip(results) {
                    self.restored(&place, &row.restored.event, result);
                }
            }
            (EventsCommand::Truncate { log, below }, _) => {
                let Some(place) = self.place(&log.topic) else { return };
                let partition = (place.topic.clone(), place.position());
                let is_caused = self.intents.any(|request| {
                    matches!(request, Request::TruncateLog(call) if call.partition == partition && call.below == *below)
                });
                self.require(is_caused, || format!("partition {} has executed {command:?}", place.id));
            }
            (EventsCommand::Compact { log, superseded, .. }, _) => {
                let Some(place) = self.place(&log.topic) else { return };
                let is_caused = self.may_compact(&place, superseded);
                self.require(is_caused, || format!("partition {} has executed {command:?}", place.id));
            }
            _ => {}
        }
    }

    /// Returns true if some version of the topic compacts records of this age.
    fn may_compact(&self, place: &Place, superseded: &[u64]) -> bool {
        let newest = superseded.last().and_then(|seq| self.window.kept_at(place, *seq));
        let age_ms =
            newest.map_or(i64::MAX, |row| self.wall_ms_max - (row.at.as_nanos() / MILLISECOND) as i64);
        self.window.logs.all_versions(&place.topic).iter().any(|entry| {
            let settings = &entry.layout.settings;
            let lag_ms = settings.get("min.compaction.lag.ms").and_then(|text| text.parse().ok());
            settings.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
                && lag_ms <= Some(age_ms)
        })
    }

    /// Returns the partition that this group knows by `name`, if its topic is modelled.
    fn place(&self, name: &PartitionName) -> Option<Place> {
        if !is_modelled(&name.topic) {
            return None;
        }
        let number = self.ledger.opened.get(&(self.group, name.clone()))?;
        self.window.logs.place_in(self.group, name, *number)
    }

    #[track_caller]
    fn require(&mut self, is_caused: bool, effect: impl FnOnce() -> String) {
        self.require_by("EffectCaused", is_caused, effect);
    }

    /// Like [`Self::require`], for an effect that has an invariant of its own.
    #[track_caller]
    fn require_by(&mut self, invariant: &'static str, is_caused: bool, effect: impl FnOnce() -> String) {
        self.findings.check(invariant, is_caused, || {
            format!("expected a cause for each change, but {}, and nothing asked for that", effect())
        });
    }
}

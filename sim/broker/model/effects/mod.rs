//! Requires a cause for each command that a partition executes on the generator's topics, and records
//! it in the ledger. The cause is a call that may still take effect, or a duty of a controller.

mod events;
mod groups;
mod jobs;
mod occurrences;
mod schedules;
mod transactions;

use chronon_broker::api::{Request, topic_of};
use chronon_core::codec;
use chronon_core::events::{
    AttemptReport, Command, EventName, EventsAnswer, EventsCommand, ExtendedAnswer, ExtendedCommand,
    FamilyAnswer, FieldTable, JobOptions, LogAnswer, LogCommand, PublishedEvents,
};
use chronon_core::types::{Blob, GroupId};

use super::super::history::Findings;
use super::super::names::is_generated;
use super::intents::Intents;
use super::ledger::{Act, Ledger};
use super::logs::{Executed, Place};
use super::window::Window;
use crate::oracle::decode::events::{JobFields, is_tagged, open};
use crate::time::{MILLISECOND, WorldTime};
pub(super) use groups::is_chosen;
pub(super) use jobs::{is_marked, notice_key, saved_acks};
pub(super) use schedules::{distant_instants, has_parts, instant_ms, period_of, phase_of, rule_of};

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
        let Ok((mut command, fields)) = Command::decode_with_fields(executed.body.as_slice()) else { return };
        let job_fields = JobFields::of(executed.body.as_slice());
        let keys: Vec<(EventName, Blob)> = match PublishedEvents::of(&executed.body.0) {
            Some(events) => {
                (0..).map_while(|item| events.event(item)).map(|event| (event.name, event.payload)).collect()
            }
            None => command
                .owned_events()
                .into_iter()
                .map(|event| (event.name.clone(), event.payload.clone()))
                .collect(),
        };
        let jobs = (0..).zip(keys).filter_map(|(item, key)| Some((key, job_fields.get(item)?.clone())));
        self.jobs = jobs.collect();
        let answer = executed.answer.as_slice();
        match command {
            Command::Publish(_) => {
                let (folded, _) = open(executed.body.as_slice());
                let command = codec::decode(&folded).expect("the command is a publish");
                if !is_tagged(executed.body.as_slice()) {
                    self.check_untagged(&command);
                }
                self.base(command, decoded(answer), &fields);
            }
            Command::Base(command) => self.base(command, decoded(answer), &fields),
            Command::Extended(command) => {
                self.extended(command, decoded(answer), &fields, &job_fields.reports)
            }
            Command::Log(command) => self.log(&command, &decoded(answer)),
            _ => unreachable!("the model knows every family of commands"),
        }
    }

    fn base(&mut self, command: EventsCommand, answer: EventsAnswer, fields: &FieldTable) {
        use EventsCommand as C;
        if let C::Open { topic, id, .. } = &command {
            self.ledger.opened.insert((self.group, topic.clone()), *id);
        }
        let Some(place) = self.place(partition_name(&command)) else { return };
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
                    .for_each(|(row, result)| self.restored(&place, &row.event, result));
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
            C::Cancel { event, .. } => self.is_cancel_asked(place, event),
            C::Reschedule { event, due, .. } => self.is_reschedule_asked(place, event, *due),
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
            C::Publish { .. }
            | C::Restore { .. }
            | C::Forward { .. }
            | C::Occur { .. }
            | C::Recur { .. }
            | C::Settle { .. }
            | C::Attach { .. }
            | C::Claim { .. } => unreachable!("the answer to {command:?} is of its own kind"),
        }
    }

    /// Checks an extended command like the base commands that it combines.
    fn extended(
        &mut self,
        command: ExtendedCommand,
        answer: ExtendedAnswer,
        fields: &FieldTable,
        reports: &[AttemptReport],
    ) {
        match (command, answer) {
            (
                ExtendedCommand::Replace { topic, event, rearms },
                ExtendedAnswer::Replaced { published, .. },
            ) => {
                let Some(place) = self.place(&topic) else { return };
                self.replaced(&place, &event, rearms, &published);
            }
            (ExtendedCommand::Cancel { topic, event }, ExtendedAnswer::Cancelled(offsets)) => {
                for offset in offsets {
                    let command = EventsCommand::Cancel { topic: topic.clone(), event: event.clone() };
                    self.base(command, EventsAnswer::Cancelled { offset }, fields);
                }
            }
            (
                ExtendedCommand::Reschedule { topic, event, offset, due, ttl_ms },
                ExtendedAnswer::Base(answer),
            ) => {
                let Some(place) = self.place(&topic) else { return };
                self.check_time_to_live(&place, offset, ttl_ms);
                self.base(EventsCommand::Reschedule { topic, event, due }, answer, fields);
            }
            (
                ExtendedCommand::Settle { topic, group, member, settlements, after, .. },
                ExtendedAnswer::Base(answer),
            ) => {
                let settlements: Vec<_> = settlements.into_iter().map(|(settlement, _)| settlement).collect();
                if let Some(place) = self.place(&topic)
                    && let EventsAnswer::Settled { results, .. } = &answer
                {
                    self.reported(&place, (&settlements, results), reports);
                }
                self.base(EventsCommand::Settle { topic, group, member, settlements, after }, answer, fields);
            }
            (ExtendedCommand::Restore { topic, events }, ExtendedAnswer::Base(answer)) => {
                let events = events.into_iter().map(|(event, _)| event).collect();
                self.base(EventsCommand::Restore { topic, events }, answer, fields);
            }
            (ExtendedCommand::Recur { topic, schedule, rule, event, .. }, ExtendedAnswer::Base(answer)) => {
                self.base(EventsCommand::Recur { topic, schedule, rule, event }, answer, fields);
            }
            (ExtendedCommand::Declare(declaration), ExtendedAnswer::Base(answer)) => {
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
            (ExtendedCommand::Job { topic, command }, ExtendedAnswer::Job(answer)) => {
                let Some(place) = self.place(&topic) else { return };
                self.job_command(&place, &command, &answer);
            }
            (ExtendedCommand::Fence { topic, half, .. }, _) => {
                let Some(place) = self.place(&topic) else { return };
                let versions = self.window.logs.all_versions(&place.topic);
                let mut splits = versions.iter().flat_map(|entry| &entry.layout.pending);
                let is_caused = splits.any(|split| split.half == half && split.parent == place.position());
                self.require(is_caused, || format!("partition {} has given up the keys {half:?}", place.id));
            }
            _ => {}
        }
    }

    fn log(&mut self, command: &LogCommand, answer: &LogAnswer) {
        match (command, answer) {
            (LogCommand::Append { log, transaction, batches }, LogAnswer::Appended(results)) => {
                let Some(place) = self.place(&log.topic) else { return };
                for (batch, result) in batches.iter().zip(results) {
                    self.appended(&place, *transaction, batch, result);
                }
            }
            (LogCommand::Stage { transaction, parts }, LogAnswer::Staged(results)) => {
                self.staged(*transaction, parts, results);
            }
            (LogCommand::Resolve { decisions, .. }, _) => {
                decisions.iter().for_each(|(number, commits)| self.resolved(*number, *commits));
            }
            (LogCommand::Restore { log, events, .. }, LogAnswer::Restored(results)) => {
                let Some(place) = self.place(&log.topic) else { return };
                for (row, result) in events.iter().zip(results) {
                    self.restored(&place, &row.restored.event, result);
                }
            }
            (LogCommand::Truncate { log, below }, _) => {
                let Some(place) = self.place(&log.topic) else { return };
                let partition = (place.topic.clone(), place.position());
                let is_caused = self.intents.any(|request| {
                    matches!(request, Request::TruncateLog(call) if call.partition == partition && call.below == *below)
                });
                self.require(is_caused, || format!("partition {} has executed {command:?}", place.id));
            }
            (LogCommand::Compact { log, superseded, .. }, _) => {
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

    /// Returns the partition that this group knows by `name`, if it belongs to the generator.
    fn place(&self, name: &str) -> Option<Place> {
        if !is_generated(topic_of(name)) {
            return None;
        }
        let number = self.ledger.opened.get(&(self.group, name.to_owned()))?;
        self.window.logs.place_in(self.group, name, *number)
    }

    #[track_caller]
    fn require(&mut self, is_caused: bool, effect: impl FnOnce() -> String) {
        self.findings.check("EffectCaused", is_caused, || {
            format!("expected a cause for each change, but {}, and nothing asked for that", effect())
        });
    }
}

fn decoded<A: FamilyAnswer>(answer: &[u8]) -> A {
    A::from_body(answer).expect("an answer is of its command's family")
}

fn partition_name(command: &EventsCommand) -> &str {
    use EventsCommand as C;
    match command {
        C::Open { topic, .. }
        | C::Publish { topic, .. }
        | C::Cancel { topic, .. }
        | C::Reschedule { topic, .. }
        | C::Recur { topic, .. }
        | C::Occur { topic, .. }
        | C::Pause { topic, .. }
        | C::Forget { topic, .. }
        | C::MakeGroup { topic, .. }
        | C::Attach { topic, .. }
        | C::Claim { topic, .. }
        | C::Settle { topic, .. }
        | C::Detach { topic, .. }
        | C::Redrive { topic, .. }
        | C::Retain { topic, .. }
        | C::Discard { topic, .. }
        | C::PauseGroup { topic, .. }
        | C::Seek { topic, .. }
        | C::AlterGroup { topic, .. }
        | C::DeleteGroup { topic, .. }
        | C::Close { topic, .. }
        | C::Restore { topic, .. }
        | C::Forward { topic, .. }
        | C::Remember { topic, .. }
        | C::Carry { topic, .. } => topic,
    }
}

//! A reference model of one partition's topics, built from the commands in its log and their
//! results.
//!
//! Periodic audits compare the model with the states that the application reports.

use std::sync::Arc;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::{Nanos, Op, Timestamp};
use chronon_db::events::{
    Carried, Declaration, EventName, EventsAnswer, EventsCommand, EventsError, EventsQuery, EventsView,
    Forwarded, Holder, KeptFrom, LogId, Settlement, StablePage, Stored, Succession,
};
use chronon_db::model::PartitionName;

use super::broken::Broken;
use super::consumers::{Consumers, count};
use super::fate::EventFate;
use super::job_state::States;
use super::logs::{Execution, Logged, Logs};
use super::plans::Plans;
use super::reports::History;
use super::sources::Rewinds;
use super::steps::{Act, Said};
use super::times::{OpTimes, Times};
use super::topic::{Topic, check_due, nanos};
use super::{Compared, fences};
use crate::oracle::decode::events::{JobFields, is_about_jobs, partition_of};
use crate::oracle::time_step::StepBack;
use crate::workload::variants::elementary;

/// The model of all topics in one partition.
#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub topics: SortedMap<PartitionName, Topic>,
    pub logs: Logs,
    /// The rewinds in all consensus groups, because a forward's source may be in any.
    pub rewinds: Rewinds,
    /// The rewinds of the last entry, until the oracle has passed them on.
    pub new_rewinds: Vec<(String, Op)>,
    /// The fields about jobs that the current command has.
    pub fields: JobFields,
    /// The states around the current entry.
    states: Option<Arc<States>>,
    pub plans: Plans,
    pub histories: SortedMap<PartitionName, History>,
    /// True once the window of a message id begins at the end of its event.
    pub counts_from_end: bool,
    /// The id of the last deleted topic of each name, and true if the name is in use again.
    closed: SortedMap<PartitionName, (u32, bool)>,
    pub times: OpTimes,
    now: u64,
    op: Op,
    /// Time up to which all timers have fired.
    woken: u64,
    audited: u64,
}

impl Model {
    pub(super) fn entry(&mut self, op: Op, now: Timestamp, wakes: bool, compared: &mut Compared) {
        let before = self.now;
        self.op = op;
        self.now = now.as_nanos();
        self.times.insert(op, self.now);
        self.topics.values_mut().for_each(|topic| topic.counts_from_end = self.counts_from_end);
        if wakes && self.now >= before.saturating_add(QUIET_NS) {
            compared.fate(EventFate::Quiet);
        }
    }

    /// Shows the model the states around the current entry, and forgets the notes on the previous one.
    pub(super) fn show(&mut self, states: States) {
        let states = Arc::new(states);
        for (name, topic) in &mut self.topics {
            topic.order.singletons.states = Some((name.clone(), Arc::clone(&states)));
            topic.order.singletons.overlaps.clear();
            topic.jobs.filtered.clear();
        }
        self.states = Some(states);
    }

    /// Returns the names of all topics.
    pub(super) fn topics(&self) -> impl Iterator<Item = &PartitionName> {
        self.topics.keys()
    }

    /// Records that all timers before `next` have fired, or all up to now if `next` is `None`.
    pub(super) fn woken(&mut self, next: Option<Timestamp>) {
        let until = next.map_or(self.now, |next| next.as_nanos().saturating_sub(1));
        self.woken = self.woken.max(until.min(self.now));
    }

    /// Records that the faults ended long ago, so that all but the latest timers must have fired.
    pub(super) fn healed(&mut self) {
        self.woken = self.woken.max(self.now.saturating_sub(LATE_NS));
    }

    /// Records and checks the command at position `index` of the current entry.
    pub(super) fn command(
        &mut self,
        index: u32,
        (mut command, result): Said,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        match result {
            Ok(answer) if is_about_jobs(&command) => {
                self.job_command(&partition_of(&mut command), (&command, &answer), compared)
            }
            Ok(answer) => self.answered(index, &command, &answer, compared),
            Err(EventsError::NotAMember) => {
                self.rejected(&command, compared);
                Ok(())
            }
            Err(EventsError::NotScheduled(_)) => {
                compared.fate(EventFate::TooLate);
                self.check_too_late(&command)
            }
            Err(EventsError::UnknownEvent(_)) => self.check_too_late(&command),
            Err(_) => Ok(()),
        }
    }

    /// Records and checks a command about logs or transactions. Returns its effects, by topic.
    pub(super) fn log_command(
        &mut self,
        logged: &Logged<'_>,
        compared: &mut Compared,
    ) -> Result<Vec<(PartitionName, Act)>, Broken> {
        let times = self.at();
        let Self { logs, topics, histories, fields, .. } = self;
        Execution { logged, fields, logs, topics, histories, times, compared, acts: Vec::new() }.run()
    }

    /// Makes the due events ready at a wake-up. `below` returns the position at which a topic stops,
    /// which matters only if the wake-up reaches its limit.
    pub(super) fn fire(&mut self, below: impl Fn(&PartitionName) -> u64) {
        self.topics.iter_mut().for_each(|(name, topic)| topic.order.wake(self.now, below(name)));
    }

    /// Records the positions of the events that the current entry must have made ready. Every
    /// delivery and listing is compared with them.
    pub(super) fn note_new_ready(&mut self, compared: &mut Compared) -> Result<(), Broken> {
        self.topics.values_mut().try_for_each(|topic| {
            let new = topic.order.take_new();
            new.into_iter().try_for_each(|(seq, offset)| topic.note_ready(seq, offset, compared))
        })
    }

    /// Checks that a cancel or reschedule was too late only if its event was no longer scheduled.
    fn check_too_late(&self, command: &EventsCommand) -> Result<(), Broken> {
        let (EventsCommand::CancelHolder { topic, event }
        | EventsCommand::RescheduleHolder { topic, event, .. }) = command
        else {
            return Ok(());
        };
        let Some(topic) = self.topics.get(topic) else { return Ok(()) };
        let waits =
            |offset: &u64| topic.due.get(offset) > Some(&self.now) && !topic.cancelled.contains(offset);
        let Some(offset) = topic.names.get(event).map(|known| known.offset).filter(waits) else {
            return Ok(());
        };
        let what = format!(
            "expected {command:?} to succeed, because event {offset} is scheduled, but it was refused"
        );
        Err(Broken::new("RefusalJustified", what))
    }

    /// Records the size of a topic's table of message ids.
    pub(super) fn counted_ids(&mut self, topic: &PartitionName, ids: u64) {
        self.topics.get_mut(topic).into_iter().for_each(|topic| topic.crowding.counted(ids));
    }

    /// Records a command that was rejected because its sender is not a member.
    fn rejected(&mut self, command: &EventsCommand, compared: &mut Compared) {
        let EventsCommand::Settle { topic, group, member, settlements, .. } = command else { return };
        let times = self.at();
        if let Some(known) = self.topics.get_mut(topic).and_then(|topic| topic.groups.get_mut(group)) {
            known.rejected(*member, settlements, times, compared);
        }
    }

    /// Records and checks the elementary commands that make up a command, and then what it adds to them.
    fn answered(
        &mut self,
        index: u32,
        command: &EventsCommand,
        answer: &EventsAnswer,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let before = match command {
            EventsCommand::Recur { topic, schedule, .. } => self.plans.state(topic, schedule),
            EventsCommand::Declare(declaration) => {
                let topic = self.topics.get(&declaration.topic);
                let kept = declaration.kept.iter().filter_map(|name| Some(topic?.names.get(name)?.offset));
                self.plans.check_declaration(declaration, answer, kept, self.now)?;
                self.plans.state(&declaration.topic, &declaration.schedule)
            }
            _ => None,
        };
        if let EventsCommand::Settle { topic, group, settlements, notes, .. } = command {
            let filtered = settlements.iter().zip(&notes.filtered).filter(|(_, is_filtered)| **is_filtered);
            let filtered = filtered.map(|(settlement, _)| (group.clone(), settlement.seq));
            self.topics.entry(topic.clone()).or_default().jobs.filtered.extend(filtered);
        }
        let is_replacement = matches!(command, EventsCommand::Replace { .. });
        for step in elementary(command.clone(), answer.clone()) {
            self.executed(index, step, is_replacement, compared)?;
        }
        match command {
            EventsCommand::Reschedule { topic, offset, ttl_ms: Some(ttl_ms), .. } => {
                self.topics.entry(topic.clone()).or_default().move_expiry(*offset, *ttl_ms, self.now);
                Ok(())
            }
            EventsCommand::Fence { topic, half, .. } => {
                let parent = self.topics.entry(topic.clone()).or_default();
                parent.fences.push(*half);
                parent.fenced_below.get_or_insert(parent.accepted);
                Ok(())
            }
            EventsCommand::Recur {
                topic, schedule, succession: Succession::KeepsPause(revision), ..
            }
            | EventsCommand::Declare(Declaration { topic, schedule, revision, .. }) => {
                if revision.is_some() && *revision != before.map(|(revision, _)| revision) {
                    let what = format!(
                        "expected a change of schedule {schedule} that requires revision {revision:?} \
                         to be rejected, but it was accepted although the schedule is at another revision: \
                         its (revision, paused) was {before:?}"
                    );
                    return Err(Broken::new("PlannedOnce", what));
                }
                let is_paused = match command {
                    EventsCommand::Declare(Declaration { transfer: Some(transfer), .. }) => {
                        transfer.is_paused
                    }
                    _ => before.is_some_and(|(_, is_paused)| is_paused),
                };
                if is_paused {
                    self.plans.keep_paused(topic, schedule);
                }
                Ok(())
            }
            EventsCommand::Cancel { topic, .. } | EventsCommand::Replace { topic, .. } => self
                .histories
                .entry(topic.clone())
                .or_default()
                .check_none_left((command, answer), self.now, compared),
            _ => Ok(()),
        }
    }

    /// Records and checks an elementary command, which may be a part of a replacement.
    fn executed(
        &mut self,
        index: u32,
        (mut command, answer): (EventsCommand, EventsAnswer),
        is_replacement: bool,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let name = &partition_of(&mut command);
        if let Some(topic) = self.topics.get_mut(name) {
            self.logs.check_staged_ids((name, topic), &command, &answer)?;
        }
        let times = self.at();
        let stored = |item| Stored { op: times.op, index, item };
        let fields = &self.fields;
        let with_job = |item| (stored(item), fields.get(item));
        self.histories.entry(name.clone()).or_default().record((&command, &answer), times.now);
        fences::check(&self.topics, (&command, &answer), (is_replacement, fields), times.now, compared)?;
        self.plans.told(&command, &answer, times.now, compared)?;
        match (command, answer) {
            (EventsCommand::Open { topic, config, id }, _) => {
                compared.generation += 1;
                if let Some((closed, is_open)) = self.closed.get_mut(&topic) {
                    if *closed >= id {
                        let what = format!(
                            "expected topic {topic} to stay deleted for all topic ids up to {closed}, \
                             but it was opened again with id {id}"
                        );
                        return Err(Broken::new("GenerationHolds", what));
                    }
                    *is_open = true;
                }
                let known =
                    self.topics.entry(topic.clone()).or_insert_with(|| Topic::new(id, config.clone()));
                known.order.singletons.states = self.states.clone().map(|states| (topic, states));
                if known.config.revision < config.revision {
                    known.configure(config, times.now);
                }
                if known.pauses.set_paused(self.op, known.config.is_paused) {
                    compared.fate(EventFate::Paused);
                }
                Ok(())
            }
            (EventsCommand::Close { topic, id }, _) => {
                let (closed, is_open) = self.closed.entry(topic.clone()).or_insert((0, false));
                *closed = id.max(*closed);
                // The request, or a duplicate, may arrive after a new topic has taken the name.
                *is_open = self.topics.get(&topic).is_some_and(|known| known.id != id);
                if !*is_open && self.topics.contains_key(&topic) {
                    self.logs.forget(&topic);
                    self.topics.remove(&topic);
                    self.histories.remove(&topic);
                    self.plans.forget(&topic);
                    compared.fate(EventFate::TopicDeleted);
                }
                Ok(())
            }
            (EventsCommand::Publish { topic, events }, EventsAnswer::Published(results))
            | (
                EventsCommand::Occur { topic, events, .. },
                EventsAnswer::Occurred { published: results, .. },
            ) => {
                let topic = self.topics.entry(topic).or_default();
                for (item, published) in (0..).zip(events.iter().zip(&results)) {
                    topic.published(published, with_job(item), times.now, compared)?;
                }
                Ok(())
            }
            (EventsCommand::Restore { topic, events }, EventsAnswer::Published(results)) => {
                let topic = self.topics.entry(topic).or_default();
                for (item, restored) in (0..).zip(events.iter().map(|(event, _)| event).zip(&results)) {
                    topic.restored(restored, with_job(item), times.now, compared)?;
                }
                Ok(())
            }
            (EventsCommand::Remember { topic, names }, EventsAnswer::Remembered(taken)) => {
                let topic = self.topics.entry(topic).or_default();
                for ((past, _), taken) in names.iter().zip(taken) {
                    topic.remembered(past, taken, times.now, compared)?;
                }
                Ok(())
            }
            (EventsCommand::Forward { topic, source, settled, events }, EventsAnswer::Forwarded(results)) => {
                let topic = self.topics.entry(topic).or_default();
                for (item, (forwarded, result)) in (0..).zip(events.iter().zip(&results)) {
                    let Forwarded { grant, event } = forwarded;
                    topic.sources.came(&source, settled, *grant, result.as_ref(), &self.rewinds, compared)?;
                    let Some(result) = result else { continue };
                    topic.published((event, result), with_job(item), times.now, compared)?;
                }
                Ok(())
            }
            (EventsCommand::Carry { topic, events, .. }, EventsAnswer::Carried(moved)) => {
                let topic = self.topics.entry(topic).or_default();
                let events = (0..).zip(&events).zip(moved).filter(|(_, moved)| *moved);
                for ((item, Carried { holder, .. }), _) in events {
                    let stored = stored(item);
                    compared.fate(EventFate::Carried);
                    match holder {
                        Holder::Recurring { .. } => {}
                        Holder::Scheduled { offset, .. } => {
                            topic.check_waits(*offset, "relocated by compaction as a scheduled event")?;
                            topic.stored.insert(*offset, stored);
                        }
                        Holder::Ready { seq } => {
                            topic.carried.insert(*seq, stored);
                        }
                    }
                }
                Ok(())
            }
            (EventsCommand::CancelHolder { topic, event }, EventsAnswer::CancelledHolder { offset }) => {
                let topic = self.topics.entry(topic).or_default();
                let known = topic.names.get(&event);
                if let Some(own) = known.map(|known| known.offset).filter(|own| *own != offset) {
                    let what = format!(
                        "expected cancelling message id {event:?} to cancel event {own}, but it cancelled event \
                         {offset}"
                    );
                    return Err(Broken::new("OwnerOnly", what));
                }
                topic.check_waits(offset, "cancelled")?;
                topic.cancel(offset, times.now);
                compared.fate(EventFate::Cancelled);
                Ok(())
            }
            (
                EventsCommand::RescheduleHolder { topic, due, .. },
                EventsAnswer::Rescheduled { offset, due_ms },
            ) => {
                let topic = self.topics.entry(topic).or_default();
                topic.check_waits(offset, "rescheduled")?;
                check_due(due, due_ms, times.now)?;
                topic.is_due_at(offset, nanos(due_ms), times.now);
                compared.fate(if topic.waited.contains(&offset) {
                    EventFate::Rescheduled
                } else {
                    EventFate::RescheduledToThePast
                });
                Ok(())
            }
            (
                EventsCommand::Recur { topic, .. }
                | EventsCommand::Pause { topic, .. }
                | EventsCommand::Forget { topic, .. },
                EventsAnswer::Recurs { withdrawn, .. } | EventsAnswer::Forgotten { withdrawn },
            ) => {
                let topic = self.topics.entry(topic).or_default();
                for offset in withdrawn {
                    topic.check_waits(offset, "withdrawn by its recurring schedule")?;
                    // The schedule may plan the same instant again, and reuse the message id.
                    topic.names.retain(|_, known| known.offset != offset);
                    topic.cancel(offset, times.now);
                }
                Ok(())
            }
            (EventsCommand::Retain { topic, age, bytes, below }, EventsAnswer::Retained { .. }) => {
                let topic = self.topics.entry(topic).or_default();
                // `RetentionHolds` checks the bounds on age and bytes.
                let below = if age.is_some() || bytes.is_some() { Some(u64::MAX) } else { below };
                let below = below.unwrap_or_default().min(topic.order.next_seq());
                topic.deleted_below = topic.deleted_below.max(below);
                Ok(())
            }
            (command, answer) => self.consumed(command, answer, times, compared),
        }
    }

    /// Records and checks a consumer's command.
    fn consumed(
        &mut self,
        command: EventsCommand,
        answer: EventsAnswer,
        times: Times,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        match (command, answer) {
            (
                EventsCommand::Attach { topic, group, member, credits, lease, .. },
                EventsAnswer::Attached { options, open },
            ) => {
                let topic = self.topics.entry(topic).or_default();
                let known = topic.groups.entry(group.clone()).or_default();
                let count = count(&open);
                known.attached(&options, (member, credits, lease), count, times, compared);
                if let Some(worker) = &self.fields.worker {
                    known.named(member, worker, times.op);
                }
                topic.told((&group, member), &open, (&self.times, times), compared)
            }
            (
                EventsCommand::Claim { topic, group, member, count: asked, lease, .. },
                EventsAnswer::Claimed { options, granted },
            ) => {
                let topic = self.topics.entry(topic).or_default();
                let known = topic.groups.entry(group.clone()).or_default();
                known.claimed(&options, (member, asked, lease), count(&granted), times, compared)?;
                if let Some(worker) = &self.fields.worker {
                    known.named(member, worker, times.op);
                }
                topic.told((&group, member), &granted, (&self.times, times), compared)
            }
            (
                EventsCommand::Settle { topic: name, group, member, settlements, .. },
                EventsAnswer::Settled { results, granted, in_hand, .. },
            ) => {
                let topic = self.topics.entry(name.clone()).or_default();
                let timing = |settlement: &Settlement| {
                    topic.timing(&group, topic.job_at(settlement.seq), settlement.granted, &self.times)
                };
                let timings: Vec<_> = settlements.iter().map(timing).collect();
                let known = topic.groups.entry(group.clone()).or_default();
                let workers = known.settled(member, (&settlements, &results), &timings, times, compared)?;
                known.says(in_hand);
                topic.told((&group, member), &granted, (&self.times, times), compared)?;
                self.note_reports((&name, &group), (&settlements, &results), &workers);
                Ok(())
            }
            (EventsCommand::Detach { topic, group, member, begun }, EventsAnswer::Detached) => {
                let known = self.topics.entry(topic).or_default().groups.entry(group).or_default();
                known.detached(member, begun, times, compared);
                Ok(())
            }
            (
                EventsCommand::Redrive { topic, group, letters }
                | EventsCommand::Discard { topic, group, letters },
                EventsAnswer::Revived(count),
            ) => {
                let known = self.topics.entry(topic).or_default().groups.entry(group).or_default();
                known.revived(&letters, count, times, compared);
                Ok(())
            }
            (
                EventsCommand::PauseGroup { topic, group, .. }
                | EventsCommand::AlterGroup { topic, group, .. },
                EventsAnswer::GroupChanged { options, is_paused },
            ) => {
                let known = self.topics.entry(topic).or_default().groups.entry(group).or_default();
                known.changed(self.op, &options, is_paused, compared);
                Ok(())
            }
            (EventsCommand::MakeGroup { topic, group, options }, EventsAnswer::GroupMade) => {
                self.topics.entry(topic).or_default().groups.entry(group).or_default().exists(&options);
                Ok(())
            }
            (EventsCommand::Seek { topic, group, .. }, EventsAnswer::Sought { seq, .. }) => {
                let topic = self.topics.entry(topic).or_default();
                topic.forget_states(&group);
                self.new_rewinds.push((group.clone(), self.op));
                topic.groups.entry(group).or_default().sought(self.op, seq);
                compared.fate(EventFate::Sought);
                Ok(())
            }
            (EventsCommand::DeleteGroup { topic, group, .. }, EventsAnswer::GroupDeleted { .. }) => {
                let topic = self.topics.entry(topic).or_default();
                topic.forget_states(&group);
                self.new_rewinds.push((group.clone(), self.op));
                topic.groups.insert(group, Consumers::deleted(self.op));
                compared.fate(EventFate::GroupDeleted);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    pub(super) fn at(&self) -> Times {
        Times { now: self.now, op: self.op, woken: self.woken, audited: self.audited }
    }

    /// Compares every state that the application reports with the model.
    pub(super) fn audit(
        &mut self,
        ask: impl Fn(EventsQuery) -> EventsView,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let times = self.at();
        self.audited = times.now;
        for (name, (id, is_open)) in &self.closed {
            compared.generation += 1;
            let view = ask(EventsQuery::Partition { topic: name.clone() });
            if !is_open && view != EventsView::Unknown {
                let what = format!("expected topic {name} with id {id} to be deleted, but it still exists");
                return Err(Broken::new("GenerationHolds", what));
            }
        }
        for (name, topic) in &mut self.topics {
            let EventsView::Partition(partition) = ask(EventsQuery::Partition { topic: name.clone() }) else {
                return Err(Broken::new(
                    "NeverSilent",
                    format!("expected topic {name} to exist, but the partition does not report it"),
                ));
            };
            topic.audit_counts(&partition, compared)?;
            let kept = |from| ask(EventsQuery::Kept { topic: name.clone(), group: String::new(), from });
            topic.audit_kept(kept, &partition, compared)?;
            topic.groups.values_mut().for_each(|group| group.lose(times.woken, compared));
            let of = |event: &EventName| EventsQuery::Event { topic: name.clone(), event: event.clone() };
            let mut names = core::mem::take(&mut topic.names);
            let mut forgotten = Vec::new();
            for (event, known) in &mut names {
                let must_be_known = topic.remembers(known, times.now);
                match ask(of(event)) {
                    EventsView::Event(Some(view)) if view.offset == known.offset => {
                        topic.judge(event, known, &view, times, compared)?;
                    }
                    // Its message id has left the deduplication window and may have been reused.
                    _ if !must_be_known => forgotten.push(event.clone()),
                    other => {
                        let found = match other {
                            EventsView::Event(Some(view)) => format!("event {}", view.offset),
                            _ => "no event".to_owned(),
                        };
                        let what = format!(
                            "expected a lookup of message id {event:?} to return event {}, but it \
                             returned {found}",
                            known.offset
                        );
                        return Err(Broken::new("NeverSilent", what));
                    }
                }
            }
            for event in forgotten {
                names.remove(&event);
            }
            let list = |group: &str| {
                ask(EventsQuery::Kept {
                    topic: name.clone(),
                    group: group.to_owned(),
                    from: KeptFrom::Seq(0),
                })
            };
            topic.audit_records(list, &partition, times, compared)?;
            topic.check_groups(&names, &partition, compared)?;
            topic.names = names;
        }
        let EventsView::Recurring(unplanned) = ask(EventsQuery::AllUnplanned) else {
            return Err(Broken::new(
                "PlannedOnce",
                "expected a list of the recurring schedules that need new occurrences, but the query \
                 returned none"
                    .to_owned(),
            ));
        };
        self.plans.audit(&unplanned, times.woken, compared)
    }

    /// Compares the logs that Kafka clients read with the model.
    pub(super) fn audit_logs(
        &self,
        ask: impl Fn(EventsQuery) -> EventsView,
        read: impl Fn(LogId) -> StablePage,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        self.logs.audit(&self.topics, ask, read, self.at(), compared)
    }

    /// Compares the reported fates with the histories.
    pub(super) fn audit_fates(
        &mut self,
        ask: impl Fn(&EventsQuery) -> EventsView,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let mut histories = self
            .histories
            .iter_mut()
            .filter_map(|(name, history)| Some((name, self.topics.get(name)?, history)));
        histories
            .try_for_each(|(name, topic, history)| history.audit((name, topic), &ask, self.now, compared))
    }

    pub(super) fn step_back(&mut self, step: StepBack) {
        for (name, topic) in &mut self.topics {
            topic.step_back(step);
            self.histories.get_mut(name).into_iter().for_each(|history| history.step_back(step, topic));
        }
        self.times.step_back(self.op, step);
        self.logs.step_back(step);
        self.plans.step_back(step);
        step.shift(&mut self.woken);
        step.shift(&mut self.audited);
    }
}

/// A wake-up this long after the previous entry counts as one on an idle partition.
const QUIET_NS: u64 = Nanos::from_secs(1).as_nanos();
/// The longest that a timer may be overdue once the faults have stopped.
const LATE_NS: u64 = Nanos::from_secs(5).as_nanos();

//! Decodes the command of a log entry, and hands it to its partition.

mod alarms;

use alloc::string::String;
use alloc::vec::Vec;

use super::event::FieldTable;
use super::group::Moment;
use super::ids::PREFETCH_MAX;
use super::in_place::{EventInPlace, PublishInPlace};
use super::model::Command;
use super::name::EventHashes;
use super::partition::Partition;
use super::recurring::Plan;
use super::schedule::Slot;
use super::{
    BATCH_MAX, Bounds, CLAIM_MAX, CREDITS_MAX, EventStatus, EventsAnswer, EventsCommand, EventsError,
    EventsState, GrantId, LEASE_MS_MAX, LEASE_MS_MIN, MemberId, NameHash, OCCURRENCES_MAX, Published,
    RestoredEvent, Settlement, Stored, TOPICS_MAX, TopicConfig, check_name, check_range, ms,
};
use crate::events::api::log_command::LogCommand;
use crate::model::{Feature, Form, PublishOutcome};
use crate::types::u64_of;

impl EventsState {
    /// Executes a command body, and returns the encoded answer.
    pub(in crate::events) fn apply(
        &mut self,
        body: &[u8],
        index: u32,
        moment: Moment,
    ) -> Result<Vec<u8>, EventsError> {
        let (mut command, envelope) =
            Command::decode_with_envelope(body).map_err(|_| EventsError::Malformed)?;
        let form = Form::of(body);
        if form == Form::Tagged && !self.schema.has(Feature::TaggedForm) {
            return Err(EventsError::Malformed);
        }
        if command.feature().is_some_and(|feature| !self.schema.has(feature)) {
            return Err(EventsError::Malformed);
        }
        if let Some(id) = envelope.topic_id {
            self.require_topic_id(command.partition_name().ok_or(EventsError::Malformed)?, id)?;
        }
        if let Some(guard) = envelope.guard {
            self.require_schedule(command.partition_name().ok_or(EventsError::Malformed)?, guard)?;
        }
        if let Some(revision) = envelope.revision_max {
            self.require_revision(command.partition_name().ok_or(EventsError::Malformed)?, revision)?;
        }
        if envelope.worker.is_some() || !envelope.reports.is_empty() {
            return match (command, envelope.worker) {
                (Command::Base(command), Some(worker)) if envelope.reports.is_empty() => {
                    Ok(form.answer(self.execute_for_worker(command, &worker, moment)?))
                }
                (Command::Extended(command), None) => {
                    Ok(form.answer(self.execute_with_reports(command, envelope.reports, moment)?))
                }
                _ => Err(EventsError::Malformed),
            };
        }
        if !envelope.changes.is_empty() {
            let Command::Log(LogCommand::Append { log, transaction: None, batches }) = command else {
                return Err(EventsError::Malformed);
            };
            let first = Stored { op: moment.op, index, item: 0 };
            return Ok(form.answer(self.append(&log, None, &batches, &envelope.changes, first, moment)?));
        }
        let fields = envelope.events;
        Ok(match command {
            Command::Publish(PublishInPlace { topic, events }) => {
                form.published(self.publish(&topic, &events, envelope.hashes, index, moment)?)
            }
            Command::Base(command) => {
                if self.schema.has(Feature::ScheduleContinuity) {
                    self.protect_occurrences(&command, moment)?;
                }
                form.answer(self.execute(command, &fields, index, moment)?)
            }
            Command::Extended(command) => {
                form.answer(self.execute_extended(command, &fields, index, moment)?)
            }
            Command::Log(command) => form.answer(self.execute_log(command, &fields, index, moment)?),
        })
    }

    pub(in crate::events) fn execute(
        &mut self,
        command: EventsCommand,
        fields: &FieldTable,
        index: u32,
        moment: Moment,
    ) -> Result<EventsAnswer, EventsError> {
        match command {
            EventsCommand::Open { topic, config, id } => self.open((topic, id), config, moment),
            EventsCommand::Close { topic, id } => Ok(self.close(&topic, id, moment)),
            // `apply` decodes `Publish` in place and does not come here.
            EventsCommand::Publish { topic, events } => {
                let events: Vec<EventInPlace<'_>> =
                    (0..).zip(&events).map(|(item, event)| fields.in_place(event, item)).collect();
                let outcomes = self.publish(&topic, &events, Vec::new(), index, moment)?;
                Ok(EventsAnswer::Published(outcomes.into_iter().map(Published::from).collect()))
            }
            EventsCommand::Forward { topic, source, settled, events } => {
                check_range("events", u64_of(events.len()), 1, BATCH_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let source = partition.advance_source(&source, settled, events.len());
                let mut results = Vec::with_capacity(events.len());
                for (item, event) in (0..).zip(&events) {
                    let stored = Stored { op: moment.op, index, item };
                    results.push(
                        partition.forward(source, event, fields, stored, moment, agenda).map(Published::from),
                    );
                }
                partition.grant(None, moment, agenda);
                Ok(EventsAnswer::Forwarded(results))
            }
            EventsCommand::Restore { topic, events } => {
                let events: Vec<_> = events.into_iter().map(|event| (event, Vec::new())).collect();
                self.restore(&topic, &events, fields, index, moment)
            }
            EventsCommand::Remember { topic, names } => {
                check_range("names", u64_of(names.len()), 1, BATCH_MAX)?;
                let (partition, _) = self.partition(&topic)?;
                let taken = names.iter().map(|past| partition.remember(past, moment.now));
                Ok(EventsAnswer::Remembered(taken.collect()))
            }
            EventsCommand::Carry { topic, id, events, ended } => {
                check_range("events", u64_of(events.len()), 0, BATCH_MAX)?;
                check_range("events that have ended", u64_of(ended.len()), 0, BATCH_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                if partition.id != id {
                    return Err(EventsError::OtherTopic { topic, id: partition.id });
                }
                let stored = |item| Stored { op: moment.op, index, item };
                let moved =
                    (0..).zip(&events).map(|(item, carried)| partition.relocate(carried, stored(item)));
                let moved = moved.collect();
                ended.into_iter().for_each(|seq| partition.evict_ended(seq, agenda));
                Ok(EventsAnswer::Carried(moved))
            }
            EventsCommand::Cancel { topic, event } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.cancel(&event, moment.now, agenda).map(|offset| EventsAnswer::Cancelled { offset })
            }
            EventsCommand::Reschedule { topic, event, due } => {
                let (partition, agenda) = self.partition(&topic)?;
                let (offset, due_ms) = partition.reschedule(&event, due, moment, agenda)?;
                partition.grant(None, moment, agenda);
                self.note_rescheduled(&topic, Slot { due_ms, offset });
                Ok(EventsAnswer::Rescheduled { offset, due_ms })
            }
            EventsCommand::Recur { topic, schedule, rule, event } => {
                let (partition, agenda) = self.partition(&topic)?;
                let made = Stored { op: moment.op, index, item: 0 };
                partition.recur(schedule, rule, (&event, made), moment, agenda)
            }
            EventsCommand::Occur { topic, schedule, revision, after_ms, until_ms, events } => {
                check_range("occurrences", u64_of(events.len()), 0, OCCURRENCES_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let stored = |item| Stored { op: moment.op, index, item };
                let plan = Plan { revision, after_ms, until_ms };
                partition.occur(&schedule, plan, (&events, stored), fields, moment, agenda)
            }
            EventsCommand::Pause { topic, schedule, pauses } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.pause(&schedule, pauses, moment, agenda)
            }
            EventsCommand::Forget { topic, schedule } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.forget_schedule(&schedule, moment.now, agenda)
            }
            EventsCommand::MakeGroup { topic, group, options } => {
                let (partition, _) = self.partition(&topic)?;
                partition.group_or_new(&group, &options, true, moment).map(|_| EventsAnswer::GroupMade)
            }
            EventsCommand::Attach { topic, group, options, insists, member, credits, lease } => {
                check_range("credits", u64::from(credits), 0, u64::from(CREDITS_MAX))?;
                check_range("a member's lease in ms", ms(lease), LEASE_MS_MIN, LEASE_MS_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let number = partition.group_or_new(&group, &options, insists, moment)?;
                let place = partition.place(number);
                let mut options = options;
                if let Some(group) = partition.groups.get_mut(&number) {
                    group.attach(place, (member, credits, lease), moment, agenda)?;
                    options.clone_from(&group.head.options);
                }
                partition.grant(Some(number), moment, agenda);
                let open = partition.deliveries(number, member, GrantId::default());
                Ok(EventsAnswer::Attached { options, open })
            }
            EventsCommand::Claim { topic, group, options, insists, member, count, lease } => {
                check_range("count", u64::from(count), 1, u64::from(CLAIM_MAX))?;
                check_range("a member's lease in ms", ms(lease), LEASE_MS_MIN, LEASE_MS_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let number = partition.group_or_new(&group, &options, insists, moment)?;
                let granted = partition.claim(number, (member, count, lease), moment, agenda)?;
                let made_with = partition.groups.get(&number).map(|group| group.head.options.clone());
                Ok(EventsAnswer::Claimed { options: made_with.unwrap_or(options), granted })
            }
            EventsCommand::Settle { topic, group, member, settlements, after } => {
                let settlements = settlements.into_iter().map(|settlement| (settlement, false)).collect();
                self.settle((&topic, &group), member, (settlements, &[]), after, moment)
            }
            EventsCommand::Detach { topic, group, member, begun } => {
                let (partition, agenda) = self.partition(&topic)?;
                let number = partition.group_named(&group)?;
                let place = partition.place(number);
                if let Some(group) = partition.groups.get_mut(&number) {
                    group.detach(place, (member, begun), moment, agenda)?;
                }
                partition.grant(Some(number), moment, agenda);
                Ok(EventsAnswer::Detached)
            }
            EventsCommand::Redrive { topic, group, letters } => {
                check_range("letters", u64_of(letters.len()), 1, BATCH_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let number = partition.group_named(&group)?;
                let count = partition.redrive(number, &letters, moment.now);
                partition.grant(Some(number), moment, agenda);
                Ok(EventsAnswer::Revived(count))
            }
            EventsCommand::Retain { topic, age, bytes, below } => {
                let (partition, agenda) = self.partition(&topic)?;
                let bounds = Bounds::ordered(moment.now, age, bytes, below);
                let (events, bytes) = partition.evict(&bounds, BATCH_MAX, moment, agenda);
                partition.apply_retention(moment, agenda);
                Ok(EventsAnswer::Retained { events, bytes })
            }
            EventsCommand::PauseGroup { topic, group, pauses } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.pause_group(&group, pauses, moment, agenda)
            }
            EventsCommand::Seek { topic, group, to } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.seek(&group, to, moment, agenda)
            }
            EventsCommand::AlterGroup { topic, group, change } => {
                let (partition, _) = self.partition(&topic)?;
                partition.alter_group(&group, &change)
            }
            EventsCommand::DeleteGroup { topic, group, force } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.delete_group(&group, force, moment, agenda)
            }
            EventsCommand::Discard { topic, group, letters } => {
                check_range("letters", u64_of(letters.len()), 1, BATCH_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let number = partition.group_named(&group)?;
                let mut count = 0;
                for seq in letters {
                    let group = partition.groups.get_mut(&number);
                    if let Some(ended) = group.and_then(|group| group.discard(seq)) {
                        partition.settled(&ended, moment.now);
                        count += 1;
                    }
                }
                partition.apply_retention(moment, agenda);
                Ok(EventsAnswer::Revived(count))
            }
        }
    }

    pub(in crate::events) fn open(
        &mut self,
        (topic, id): (String, u32),
        config: TopicConfig,
        moment: Moment,
    ) -> Result<EventsAnswer, EventsError> {
        check_name("a topic's name", &topic)?;
        if self.closed.contains_key(&id) {
            return Err(EventsError::TopicDeleted(topic));
        }
        if let Some(number) = self.numbers.get(&topic) {
            let partition = self.partitions.get_mut(number);
            if let Some(other) = partition.as_ref().filter(|known| known.id != id) {
                return Err(EventsError::OtherTopic { topic, id: other.id });
            }
            if let Some(partition) = partition.filter(|known| known.config.revision < config.revision) {
                partition.config = config;
                partition.clear_retain_alarm(&mut self.agenda);
                partition.grant(None, moment, &mut self.agenda);
            }
            return Ok(EventsAnswer::Opened);
        }
        if u64_of(self.partitions.len()) >= u64::from(TOPICS_MAX) {
            return Err(EventsError::TooMany { what: "topics".into(), max: TOPICS_MAX });
        }
        let number = self.partitions.last().map_or(1, |(last, _)| last + 1);
        self.numbers.insert(topic.clone(), number);
        let mut partition = Partition::new(number, (topic, id), config, self.schema);
        if let first_seq @ 1.. = self.rebuilds.first_seq_of(id) {
            partition.leave_gap(first_seq);
        }
        self.partitions.insert(number, partition);
        Ok(EventsAnswer::Opened)
    }

    /// Deletes a topic, even if it was never opened in this group.
    pub(in crate::events) fn close(&mut self, topic: &str, id: u32, moment: Moment) -> EventsAnswer {
        self.closed.insert(id, moment.op);
        if u64_of(self.closed.len()) > u64::from(TOPICS_MAX)
            && let Some(oldest) = self.closed.iter().min_by_key(|(_, op)| **op).map(|(id, _)| *id)
        {
            self.closed.remove(&oldest);
        }
        let number = self.number_of(topic);
        let partition = number.and_then(|number| self.partitions.get_mut(&number));
        let Some(partition) = partition.filter(|known| known.id == id) else {
            return EventsAnswer::Closed { scheduled: 0, ready: 0, dead: 0 };
        };
        self.numbers.remove(&String::from(topic));
        partition.close(moment, &mut self.agenda)
    }

    pub(in crate::events) fn publish(
        &mut self,
        topic: &str,
        events: &[EventInPlace<'_>],
        mut hashes: Vec<EventHashes>,
        index: u32,
        moment: Moment,
    ) -> Result<Vec<PublishOutcome>, EventsError> {
        check_range("events", u64_of(events.len()), 1, BATCH_MAX)?;
        let (partition, agenda) = self.partition(topic)?;
        if hashes.is_empty() {
            hashes.extend(events.iter().map(EventInPlace::hashes));
        }
        let names: Vec<NameHash> = hashes.iter().map(|hashes| hashes.name).collect();
        let mut results = Vec::with_capacity(events.len());
        for ((item, event), hashes) in (0..).zip(events).zip(hashes) {
            if results.len().is_multiple_of(PREFETCH_MAX) {
                let next = results.len()..events.len().min(results.len() + PREFETCH_MAX);
                partition.prefetch(&events[next.clone()], &names[next], moment);
            }
            let stored = Stored { op: moment.op, index, item };
            results.push(partition.publish_routed((event, hashes), stored, moment, agenda));
        }
        partition.grant(None, moment, agenda);
        Ok(results)
    }

    pub(in crate::events) fn restore(
        &mut self,
        topic: &str,
        events: &[(RestoredEvent, Vec<EventStatus>)],
        fields: &FieldTable,
        index: u32,
        moment: Moment,
    ) -> Result<EventsAnswer, EventsError> {
        check_range("events", u64_of(events.len()), 1, BATCH_MAX)?;
        let (partition, agenda) = self.partition(topic)?;
        for ending in events.iter().flat_map(|(restored, _)| &restored.endings) {
            partition.group_named(&ending.group)?;
        }
        let mut results = Vec::with_capacity(events.len());
        for (item, (restored, statuses)) in (0..).zip(events) {
            let stored = Stored { op: moment.op, index, item };
            results.push(partition.restore((restored, statuses), fields, stored, moment, agenda)?.into());
        }
        partition.grant(None, moment, agenda);
        Ok(EventsAnswer::Published(results))
    }

    pub(in crate::events) fn settle(
        &mut self,
        (topic, group): (&str, &str),
        member: MemberId,
        (settlements, statuses): (Vec<(Settlement, bool)>, &[Option<u16>]),
        after: Option<GrantId>,
        moment: Moment,
    ) -> Result<EventsAnswer, EventsError> {
        check_range("settlements", u64_of(settlements.len()), 0, BATCH_MAX)?;
        let (partition, agenda) = self.partition(topic)?;
        partition.settle((group, member), (settlements, statuses), after, moment, agenda)
    }
}

//! Decodes the command of a log entry, and hands it to its partition.

mod alarms;
mod execute;

use alloc::vec::Vec;

use super::event::FieldTable;
use super::format::{Body, Content, Encoding};
use super::group::Moment;
use super::ids::PREFETCH_MAX;
use super::in_place::{EventInPlace, PublishInPlace};
use super::partition::Partition;
use super::{
    BATCH_MAX, EventStatus, EventsAnswer, EventsError, EventsState, NameHash, RestoredEvent, Stored,
    TOPICS_MAX, TopicConfig, check_name, check_range,
};
use crate::model::{Feature, PartitionName};
use chronon_core::types::u64_of;

impl EventsState {
    /// Executes a command body, and returns the encoded answer.
    pub(in crate::events) fn apply(
        &mut self,
        body: &[u8],
        index: u32,
        moment: Moment,
    ) -> Result<Vec<u8>, EventsError> {
        let mut body = Body::decode(body).map_err(|_| EventsError::Malformed)?;
        if !body.features().all(|feature| self.schema.has(feature)) {
            return Err(EventsError::Malformed);
        }
        let Encoding { topic_id, guard, revision_max } = body.conditions;
        if topic_id.is_some() || guard.is_some() || revision_max.is_some() {
            let partition = body.content.partition().ok_or(EventsError::Malformed)?;
            topic_id.map_or(Ok(()), |id| self.require_topic_id(partition, id))?;
            guard.map_or(Ok(()), |guard| self.require_schedule(partition, guard))?;
            revision_max.map_or(Ok(()), |revision| self.require_revision(partition, revision))?;
        }
        let answer = match body.content {
            Content::Publish(publish) => self.publish(publish, index, moment)?,
            Content::Other(command) => {
                if self.schema.has(Feature::ScheduleContinuity) {
                    self.protect_occurrences(&command, moment)?;
                }
                self.execute(command, &body.fields, index, moment)?
            }
        };
        Ok(body.answer_form.encode(&answer))
    }

    pub(in crate::events) fn open(
        &mut self,
        (topic, id): (PartitionName, u32),
        config: TopicConfig,
        moment: Moment,
    ) -> Result<EventsAnswer, EventsError> {
        check_name("a topic's name", &topic.text())?;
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
    pub(in crate::events) fn close(
        &mut self,
        topic: &PartitionName,
        id: u32,
        moment: Moment,
    ) -> EventsAnswer {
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
        self.numbers.remove(topic);
        partition.close(moment, &mut self.agenda)
    }

    pub(in crate::events) fn publish(
        &mut self,
        PublishInPlace { topic, events, mut hashes }: PublishInPlace<'_>,
        index: u32,
        moment: Moment,
    ) -> Result<EventsAnswer, EventsError> {
        check_range("events", u64_of(events.len()), 1, BATCH_MAX)?;
        let (partition, agenda) = self.partition(&topic)?;
        if hashes.is_empty() {
            hashes.extend(events.iter().map(EventInPlace::hashes));
        }
        let names: Vec<NameHash> = hashes.iter().map(|hashes| hashes.name).collect();
        let mut results = Vec::with_capacity(events.len());
        for ((item, event), hashes) in (0..).zip(&events).zip(hashes) {
            if results.len().is_multiple_of(PREFETCH_MAX) {
                let next = results.len()..events.len().min(results.len() + PREFETCH_MAX);
                partition.prefetch(&events[next.clone()], &names[next], moment);
            }
            let stored = Stored { op: moment.op, index, item };
            results.push(partition.publish_routed((event, hashes), stored, moment, agenda));
        }
        partition.grant(None, moment, agenda);
        Ok(EventsAnswer::Published(results))
    }

    pub(in crate::events) fn restore(
        &mut self,
        topic: &PartitionName,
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
            results.push(partition.restore((restored, statuses), fields, stored, moment, agenda)?);
        }
        partition.grant(None, moment, agenda);
        Ok(EventsAnswer::Published(results))
    }
}

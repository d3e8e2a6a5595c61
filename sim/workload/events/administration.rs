//! Builds the commands of operators: changes of topics and consumer groups, retention, compaction
//! and the handling of dead letters.

use chronon_core::types::{GroupId, Nanos, Timestamp};
use chronon_db::events::{Carried, EventsCommand, GroupChange, Holder, Start, TopicConfig};
use chronon_db::model::{PartitionName, Retention};

use super::{EventClients, GROUPS, TOPICS};
use crate::random::Draw;

impl EventClients {
    /// Recreates a deleted topic, or pauses or resumes an existing one.
    pub(super) fn open(
        &self,
        group: GroupId,
        topic: PartitionName,
        is_paused: bool,
        draw: &mut Draw,
    ) -> EventsCommand {
        let known = self.topics.get(&(group, topic.clone())).copied();
        let (id, revision, _) = known.unwrap_or((1, 0, false));
        // Sometimes use the id of the deleted topic, like a client that has not heard of the
        // deletion.
        let id = if draw.below(4) == 0 { id.max(2) - 1 } else { id };
        let mut config = TopicConfig { revision: revision + 1, is_paused, ..self.config(&topic) };
        if self.is_unusual(draw) {
            // With the known revision, the other limits must be ignored.
            config.revision -= draw.below(2).min(revision);
            config.retention = Retention::Queue(draw.below(5));
            config.dead_max = draw.below(3) as u32;
        }
        EventsCommand::Open { topic, config, id }
    }

    /// The first topic retains every unsettled event. The second has limits on age and size.
    pub(super) fn config(&self, topic: &PartitionName) -> TopicConfig {
        let limits = self.limits;
        let is_limited = topic.topic == TOPICS[1];
        TopicConfig {
            revision: 1,
            payload_bytes_max: limits.payload_bytes_max,
            pending_max: limits.pending_max,
            dedup_window: Nanos::from_nanos(limits.dedup_window_ns),
            dedup_ids_max: limits.dedup_ids_max,
            strict: limits.strict,
            retention: Retention::of_number(limits.kept_max),
            dead_max: limits.dead_max,
            retain_age: is_limited.then_some(Nanos::from_nanos(limits.retain_age_ns)),
            retain_bytes: is_limited.then_some(limits.retain_bytes),
            expires_unsettled: is_limited && limits.expires_unsettled,
            is_paused: false,
        }
    }

    /// Removes old events by position, or sometimes by age or size.
    pub(super) fn retain(&self, topic: PartitionName, draw: &mut Draw) -> EventsCommand {
        let mut age = None;
        let mut bytes = None;
        let mut below = None;
        match if self.unusual_ppm > 0 { draw.below(3) } else { 0 } {
            0 => below = Some(draw.below(200)),
            1 => age = Some(Nanos::from_millis(draw.below(10_000))),
            _ => bytes = Some(draw.below(2_000)),
        }
        EventsCommand::Retain { topic, age, bytes, below }
    }

    /// Sometimes returns a deleted or paused topic, so that it is reopened.
    pub(super) fn wants_opening(&self, group: GroupId, draw: &mut Draw) -> Option<PartitionName> {
        let mut known = self.topics.iter().filter(|((of, _), _)| *of == group);
        let ((_, topic), _) = known.find(|(_, (_, revision, pauses))| *revision == 0 || *pauses)?;
        (draw.below(4) == 0).then(|| topic.clone())
    }

    /// Pauses, resumes, seeks, alters or deletes a consumer group, or pauses or deletes a topic.
    /// Pauses are kept short.
    pub(super) fn administer(&self, group: GroupId, draw: &mut Draw) -> EventsCommand {
        let paused = self.paused.iter().find(|(of, ..)| *of == group).filter(|_| draw.below(3) > 0);
        if let Some((_, topic, consumers)) = paused {
            return EventsCommand::PauseGroup {
                topic: topic.clone(),
                group: consumers.clone(),
                pauses: false,
            };
        }
        let topic = PartitionName::from(*draw.pick(&TOPICS));
        let consumers = (*draw.pick(&GROUPS)).to_owned();
        match draw.below(12) {
            10 => {
                let is_paused = draw.below(4) > 0;
                self.open(group, topic, is_paused, draw)
            }
            11 if draw.coin() => {
                let id = self.topics.get(&(group, topic.clone())).map_or(1, |(id, ..)| *id);
                EventsCommand::Close { topic, id }
            }
            0 | 1 => EventsCommand::PauseGroup { topic, group: consumers, pauses: draw.below(4) > 0 },
            2..=6 => {
                let to = match draw.below(5) {
                    0 => Start::Earliest,
                    1 => Start::Latest,
                    2 => Start::Since(self.some_time(group, draw)),
                    _ => Start::At(draw.below(400)),
                };
                EventsCommand::Seek { topic, group: consumers, to }
            }
            7 => {
                let attempts_max =
                    Some(draw.between(2, u64::from(self.limits.attempts_max.max(1)) + 1) as u32);
                let rest = Some(Nanos::from_millis(draw.between(50, 300)));
                let mut span = || self.is_unusual(draw).then(|| Nanos::from_millis(draw.between(10, 2000)));
                let change = GroupChange { attempts_max, rest, ack_timeout: span(), rest_max: span() };
                EventsCommand::AlterGroup { topic, group: consumers, change }
            }
            _ => EventsCommand::DeleteGroup { topic, group: consumers, force: draw.below(4) > 0 },
        }
    }

    /// Builds a compaction command. It relocates some scheduled or ready events and a schedule, and
    /// frees a finished event.
    pub(super) fn carry(&mut self, group: GroupId, topic: PartitionName, draw: &mut Draw) -> EventsCommand {
        let place = (group, topic.clone());
        let accepted = self.accepted.get(&place).into_iter().flatten().filter(|_| draw.coin());
        let scheduled =
            accepted.map(|(due_ms, offset)| Holder::Scheduled { due_ms: *due_ms, offset: *offset });
        let mut holders: Vec<Holder> = scheduled.collect();
        holders.push(Holder::Ready { seq: draw.below(60) });
        let recurring = self.recurring.get(&place);
        holders.extend(recurring.map(|(revision, _)| Holder::Recurring { schedule: 1, revision: *revision }));
        let id = self.topics.get(&place).map_or(1, |(id, ..)| *id);
        let carried = |holder| {
            let event = self.new_event(group, draw);
            Carried { holder, accepted_at: Timestamp::default(), event }
        };
        let events = holders.into_iter().map(carried).collect();
        EventsCommand::Carry { topic, id, events, ended: vec![draw.below(60)] }
    }

    /// Redrives or discards some dead letters, plus one position that may not be a dead letter.
    pub(super) fn revive(&mut self, group: GroupId, topic: PartitionName, draw: &mut Draw) -> EventsCommand {
        let consumers = (*draw.pick(&GROUPS)).to_owned();
        let dead = self.dead.entry((group, topic.clone(), consumers.clone())).or_default();
        let mut letters: Vec<u64> = (0..LETTERS).filter_map(|_| dead.pop_first()).collect();
        letters.push(draw.below(60));
        if draw.below(4) > 0 {
            EventsCommand::Redrive { topic, group: consumers, letters }
        } else {
            EventsCommand::Discard { topic, group: consumers, letters }
        }
    }
}

/// Number of known dead letters per redrive or discard.
const LETTERS: usize = 4;

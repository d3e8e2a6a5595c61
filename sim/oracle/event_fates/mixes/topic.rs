//! The commands that change, shorten, split and delete the topic.

use chronon_core::types::Timestamp;
use chronon_db::events::{
    Carried, Due, EventsCommand, EventsQuery, EventsView, Held, Holder, InheritedGroup, KeyHalf, TopicConfig,
};
use chronon_db::model::Retention;

use super::Users;
use super::jobs::Theme;
use super::samples::new_event;

impl Users {
    /// Creates the topic, or draws all of its limits anew. Each is narrow at times.
    pub(super) fn configure(&mut self) -> Option<EventsCommand> {
        let mut config = TopicConfig {
            payload_bytes_max: self.pick(&[10, 1000, 1000, 1000, 1000]),
            pending_max: self.pick(&[2, 1000, 1000]),
            dedup_window: self.span(&[0, 50, 400, 3_600_000]),
            dedup_ids_max: self.pick(&[3, 12, 1000, 1000]),
            strict: self.one_in(4),
            dead_max: self.pick(&[0, 2, 100]),
            retain_age: self.one_in(3).then(|| self.span(&[100, 600])),
            retain_bytes: self.pick(&[Some(60), None, None, None]),
            expires_unsettled: self.one_in(3),
            is_paused: self.one_in(10),
            ..TopicConfig::default()
        };
        let retentions = [Retention::Queue(0), Retention::Queue(3), Retention::Log, Retention::Log];
        config.retention = self.pick(&retentions);
        // Narrow limits would leave few events to take turns.
        if self.theme.is_some_and(|theme| theme != Theme::Everything) {
            config = TopicConfig {
                dead_max: config.dead_max,
                retention: Retention::Queue(3),
                ..TopicConfig::default()
            };
        } else if self.is_full_log {
            config.retention = Retention::Log;
            config.retain_bytes = Some(self.pick(&[60, 150]));
            config.expires_unsettled = true;
        } else if self.theme.is_some() {
            config.retain_bytes = None;
        }
        Some(self.open(config))
    }

    pub(super) fn open(&mut self, mut config: TopicConfig) -> EventsCommand {
        config.revision = self.revision;
        self.revision += 1;
        EventsCommand::Open { topic: self.topic.clone(), config, id: self.topic_id }
    }

    pub(super) fn retain(&mut self) -> Option<EventsCommand> {
        Some(EventsCommand::Retain {
            topic: self.topic.clone(),
            age: self.one_in(3).then(|| self.span(&[200])),
            bytes: self.one_in(3).then_some(50),
            below: self.draw.coin().then(|| self.seq()),
        })
    }

    /// Frees the older half of the archive, as its compaction does.
    pub(super) fn carry(&mut self) -> Option<EventsCommand> {
        let below = self.run.scripted.executor.applied();
        let EventsView::Held { held, .. } = self.run.ask(EventsQuery::Held { below, after: None }) else {
            return None;
        };
        let mut events = Vec::new();
        let mut ended = Vec::new();
        for Held { holder, ended: has_ended, .. } in
            held.iter().filter(|held| held.stored.op.get() < below.get() / 2)
        {
            match *holder {
                Holder::Ready { seq } if *has_ended => ended.push(seq),
                holder => {
                    let event = new_event("copy", Due::In(0), None);
                    events.push(Carried { holder, accepted_at: Timestamp::default(), event });
                }
            }
        }
        Some(EventsCommand::Carry { topic: self.topic.clone(), id: self.topic_id, events, ended })
    }

    pub(super) fn split_or_delete(&mut self) -> Option<EventsCommand> {
        let topic = self.topic.clone();
        let id = self.topic_id;
        Some(match self.draw.below(4) {
            0 => {
                let half = KeyHalf { bit: self.draw.below(2) as u8, moves_keys: self.draw.coin() };
                EventsCommand::Fence { topic, id, half }
            }
            1 => {
                let group =
                    InheritedGroup { name: self.group(), options: self.options(), is_paused: self.one_in(4) };
                EventsCommand::Inherit { topic, id, groups: vec![group] }
            }
            // The deletion of the previous topic arrives late.
            2 => EventsCommand::Close { topic, id: id - 1 },
            _ => {
                self.topic_id += 2;
                EventsCommand::Close { topic, id }
            }
        })
    }

    pub(super) fn has_topic(&self) -> bool {
        self.run.ask(EventsQuery::Partition { topic: self.topic.clone() }) != EventsView::Unknown
    }

    pub(super) fn next_seq(&self) -> u64 {
        match self.run.ask(EventsQuery::Partition { topic: self.topic.clone() }) {
            EventsView::Partition(partition) => partition.next_seq,
            _ => 0,
        }
    }

    /// Returns a position near the end of the ready sequence. It may be beyond the end.
    pub(super) fn seq(&mut self) -> u64 {
        (self.next_seq() + 1).saturating_sub(self.draw.below(12))
    }
}

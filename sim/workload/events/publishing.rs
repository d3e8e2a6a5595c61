//! Builds the commands of publishers: new, restored and changed events, and recurring schedules.

use chronon_core::types::{Blob, GroupId, Timestamp};
use chronon_db::events::{
    DeadLetter, Due, Ending, EventName, EventStatus, EventsCommand, Expires, MESSAGE_ID_BYTES_MAX, NameHash,
    NewEvent, PastEnd, PastName, RestoredEvent, Rule, Succession,
};
use chronon_db::model::PartitionName;

use super::{EventClients, GROUPS};
use crate::random::Draw;

impl EventClients {
    pub(super) fn publish(&mut self, group: GroupId, topic: PartitionName, draw: &mut Draw) -> EventsCommand {
        if draw.below(REMEMBERS_ONE_IN) == 0 {
            return self.remember(group, topic, draw);
        }
        let count = draw.between(1, u64::from(self.model.batch));
        let mut events: Vec<NewEvent> = (0..count).map(|_| self.new_event(group, draw)).collect();
        // A command has room for one long payload.
        if draw.below(4) == 0 {
            let mut payload = events[0].payload.as_slice().to_vec();
            let most = u64::from(self.limits.payload_bytes_max);
            let bytes = if self.is_unusual(draw) { most + draw.below(2) } else { draw.between(8, most + 10) };
            payload.resize(bytes as usize, 0x5a);
            events[0].payload = Blob::from(payload);
        } else if self.is_unusual(draw) && draw.below(4) == 0 {
            let most = MESSAGE_ID_BYTES_MAX as usize;
            let id = &mut events[0].name.message_id;
            *id = format!("{id:-<0$.0$}", *draw.pick(&[0, most, most + 1]));
        }
        if draw.below(RESTORES_ONE_IN) > 0 {
            return EventsCommand::Publish { topic, events };
        }
        let events = events
            .into_iter()
            .map(|event| (RestoredEvent { event, endings: endings(draw) }, Vec::new()))
            .collect();
        EventsCommand::Restore { topic, events }
    }

    /// Restores message ids from a backup: some that exist, and some that may be published soon.
    fn remember(&self, group: GroupId, topic: PartitionName, draw: &mut Draw) -> EventsCommand {
        let published = self.published.get(&group).copied().unwrap_or_default();
        let count = draw.between(1, 4);
        let mut past = || PastName {
            name: NameHash::of(&name(published.saturating_sub(5) + draw.below(20))),
            accepted_at: self.some_time(group, draw),
            end: *draw.pick(&[PastEnd::Settled, PastEnd::Cancelled, PastEnd::Expired]),
        };
        EventsCommand::Remember {
            topic,
            names: (0..count).map(|_| (past(), EventStatus::Processed)).collect(),
        }
    }

    pub(super) fn new_event(&mut self, group: GroupId, draw: &mut Draw) -> NewEvent {
        let model = self.model;
        let published = self.published.entry(group).or_default();
        *published += 1;
        let number = if falls(model.again_ppm, draw) { draw.below(*published + 1) } else { *published };
        let due = match draw.below(10) {
            _ if falls(model.past_ppm, draw) => over(draw),
            0..=2 => Due::In(0),
            _ if model.together_ns > 0 => self.together(group),
            3 => Due::At(draw.below(1 << 42) as i64),
            _ => self.later(draw),
        };
        let payload = number.to_le_bytes().to_vec();
        NewEvent {
            name: name(number),
            ordering_key: if self.is_unusual(draw) { String::new() } else { format!("k{}", draw.below(4)) },
            due,
            expires: falls(model.expires_ppm, draw).then(|| self.until(draw)),
            payload: Blob::from(payload),
            meta: vec![("of".to_owned(), "sim".to_owned())],
            allow_duplicate: draw.below(20) == 0,
        }
    }

    pub(super) fn change(&self, group: GroupId, topic: PartitionName, draw: &mut Draw) -> EventsCommand {
        let event = self.some_event(group, draw);
        match draw.below(3) {
            0 => EventsCommand::CancelHolder { topic, event },
            _ if falls(self.model.past_ppm, draw) => {
                EventsCommand::RescheduleHolder { topic, event, due: over(draw) }
            }
            _ => EventsCommand::RescheduleHolder { topic, event, due: self.later(draw) },
        }
    }

    /// Returns the next instant at which many events are due together, by the estimated time.
    fn together(&self, group: GroupId) -> Due {
        let apart = i64::try_from(self.model.together_ns / NANOS_PER_MS).unwrap_or(i64::MAX).max(1);
        let heard = self.heard_ms.get(&group).copied().unwrap_or_default();
        Due::At((heard / apart + 1).saturating_mul(apart))
    }

    fn later(&self, draw: &mut Draw) -> Due {
        Due::In(draw.below(self.model.delay_ns / NANOS_PER_MS + 1))
    }

    fn until(&self, draw: &mut Draw) -> Expires {
        match draw.below(8) {
            0 => Expires::At(draw.below(1 << 42) as i64),
            _ => Expires::After(draw.below(4 * self.model.ack_timeout_ns / NANOS_PER_MS + 1)),
        }
    }

    /// Draws a time within about the last 30 seconds.
    pub(super) fn some_time(&self, group: GroupId, draw: &mut Draw) -> Timestamp {
        let heard = self.heard_ms.get(&group).copied().unwrap_or_default();
        let ms = u64::try_from(heard).unwrap_or_default().saturating_sub(draw.below(30_000));
        Timestamp::from_nanos(ms.saturating_mul(NANOS_PER_MS))
    }

    pub(super) fn some_event(&self, group: GroupId, draw: &mut Draw) -> EventName {
        let published = self.published.get(&group).copied().unwrap_or_default();
        // The latest events are the most likely to be still scheduled.
        name(published.saturating_sub(draw.below(20)))
    }

    /// Creates, extends, pauses or deletes a recurring schedule.
    pub(super) fn recur(&mut self, group: GroupId, topic: PartitionName, draw: &mut Draw) -> EventsCommand {
        let schedule = RECURRING.to_owned();
        let known = self.recurring.get(&(group, topic.clone())).copied();
        let Some((revision, after_ms)) = known.filter(|_| draw.below(10) > 0) else {
            let event = self.new_event(group, draw);
            return EventsCommand::Recur {
                topic,
                schedule,
                rule: Rule::Every { ms: RECURRING_MS },
                event,
                succession: Succession::Resumes,
            };
        };
        match draw.below(10) {
            0 | 1 => EventsCommand::Pause { topic, schedule, pauses: draw.coin() },
            2 => EventsCommand::Forget { topic, schedule },
            _ => {
                let count = draw.below(6) as i64;
                let step = RECURRING_MS as i64;
                let occurrence = |nth: i64| {
                    let at = after_ms + nth * step;
                    NewEvent {
                        name: EventName { partition_key: String::new(), message_id: format!("every@{at}") },
                        ordering_key: RECURRING.to_owned(),
                        due: Due::At(at),
                        expires: None,
                        payload: Blob::from(b"again".to_vec()),
                        meta: Vec::new(),
                        allow_duplicate: false,
                    }
                };
                let events = (1..=count).map(occurrence).collect();
                let until_ms = after_ms + count.max(1) * step;
                EventsCommand::Occur { topic, schedule, revision, after_ms, until_ms, events }
            }
        }
    }
}

/// Draws the consumer groups that had finished an event before its backup.
fn endings(draw: &mut Draw) -> Vec<Ending> {
    let mut ending = |group: &&str| {
        let letter =
            DeadLetter { attempts: 1, at: Timestamp::default(), why: "before the backup".to_owned() };
        let dead = (draw.below(4) == 0).then_some(letter);
        draw.coin().then(|| Ending { group: (*group).to_owned(), dead })
    };
    GROUPS.iter().filter_map(&mut ending).collect()
}

fn falls(ppm: u32, draw: &mut Draw) -> bool {
    draw.below(1_000_000) < u64::from(ppm)
}

/// Draws a time in the past.
fn over(draw: &mut Draw) -> Due {
    Due::At(draw.below(1 << 40) as i64 - (1 << 40))
}

fn name(number: u64) -> EventName {
    EventName { partition_key: format!("p{}", number % 3), message_id: format!("m{number}") }
}

/// One publish in this many restores events from a backup.
const RESTORES_ONE_IN: u64 = 16;
/// One publish in this many restores message ids without their events.
const REMEMBERS_ONE_IN: u64 = 16;
const RECURRING: &str = "every-half-second";
const RECURRING_MS: u64 = 500;
const NANOS_PER_MS: u64 = 1_000_000;

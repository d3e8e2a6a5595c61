//! Publishes events singly and in batches, and repeats each call until it succeeds.

use std::collections::VecDeque;

use chronon_broker::api::{Publish, PublishBatch, Request, WhenFull};
use chronon_core::events::{Due, EventName, NewEvent};
use chronon_core::types::Blob;

use super::super::names::{ORDERS, RED};
use super::calls::{Caller, Turn};
use crate::config::{BrokerSetup, TimedPublish};
use crate::time::{MILLISECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Publisher {
    every_ns: u64,
    next_at: WorldTime,
    script: VecDeque<TimedPublish>,
    count: u64,
    failed: VecDeque<Request>,
    retry_at: WorldTime,
}

impl Publisher {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        Self {
            every_ns: setup.publish_every_ns,
            next_at: WorldTime::ZERO,
            script: setup.publishes.iter().copied().collect(),
            count: 0,
            failed: VecDeque::new(),
            retry_at: WorldTime::ZERO,
        }
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        if turn.now >= self.retry_at
            && let Some(request) = self.failed.pop_front()
        {
            self.retry_at = turn.in_about(100 * MILLISECOND);
            turn.call(Caller::Publisher, request);
        }
        while let Some(TimedPublish { at, delay_ns }) = self.script.pop_front_if(|next| next.at <= turn.now) {
            let due_ms =
                turn.wall_ms - (turn.now.since(at) / MILLISECOND) as i64 + (delay_ns / MILLISECOND) as i64;
            let event = self.next_event(due_ms, turn);
            turn.call(
                Caller::Publisher,
                Publish { topic: ORDERS.to_owned(), event, when_full: WhenFull::Wait },
            );
        }
        if self.every_ns > 0 && !turn.is_healed && turn.now >= self.next_at {
            self.next_at = turn.in_about(self.every_ns);
            self.publish_at_random(turn);
        }
    }

    pub(super) fn ended(&mut self, request: Request, has_succeeded: bool) {
        if !has_succeeded {
            self.failed.push_back(request);
        }
    }

    fn publish_at_random(&mut self, turn: &mut Turn<'_>) {
        let count = *turn.draw.pick(&[1, 1, 1, 2, 5]);
        let due_ms = turn.wall_ms + *turn.draw.pick(&[-1000, 0, 0, 300, 5000]);
        let events: Vec<_> = (0..count).map(|_| (ORDERS.to_owned(), self.next_event(due_ms, turn))).collect();
        if count > 1 && turn.draw.coin() {
            return turn.call(Caller::Publisher, PublishBatch { events });
        }
        for (topic, event) in events {
            let when_full = *turn.draw.pick(&[WhenFull::Wait, WhenFull::Refuse]);
            turn.call(Caller::Publisher, Publish { topic, event, when_full });
        }
    }

    fn next_event(&mut self, due_ms: i64, turn: &mut Turn<'_>) -> NewEvent {
        self.count += 1;
        let id = format!("e{}", self.count);
        let payload = format!("{id};").repeat(*turn.draw.pick(&[1, 1, 10, 150]));
        let color = *turn.draw.pick(&[RED.1, "blue"]);
        NewEvent {
            ordering_key: (*turn.draw.pick(&["", "", "a", "b"])).to_owned(),
            meta: vec![(RED.0.to_owned(), color.to_owned())],
            ..event(id, due_ms, &payload)
        }
    }
}

/// Returns an event without keys or meta.
pub(super) fn event(message_id: String, due_ms: i64, payload: &str) -> NewEvent {
    NewEvent {
        name: EventName { partition_key: String::new(), message_id },
        ordering_key: String::new(),
        due: Due::At(due_ms),
        expires: None,
        payload: Blob::from(payload.as_bytes().to_vec()),
        meta: Vec::new(),
        allow_duplicate: false,
    }
}

//! Publishes events singly and in batches, and repeats each call until it succeeds. Only a
//! publish that allows duplicates is made once.

mod edges;

use std::collections::VecDeque;

use chronon_broker::api::{Publish, PublishBatch, Request, WhenFull};
use chronon_core::types::Blob;
use chronon_db::events::{Due, EventData, Expires};

use super::super::names::{NEVER_MS, ORDERS, RED};
use super::calls::{Caller, TIMEOUT_NS, Turn};
use super::setup::{event, padded};
use crate::config::{BrokerSetup, TimedPublish};
use crate::time::{MILLISECOND, WorldTime};
pub(super) use edges::EdgePublisher;

#[derive(Clone)]
pub(super) struct Publisher {
    every_ns: u64,
    /// True to publish events that expire, allow duplicates, or wait for an edit.
    edits: bool,
    /// True until it has published more events at once than a slow subscriber handles in a lease.
    owes_burst: bool,
    /// The machine to which it sends large events at every tick, and the number that are left.
    flood: (usize, u32),
    next_at: WorldTime,
    script: VecDeque<TimedPublish>,
    count: u64,
    failed: VecDeque<Request>,
    retry_at: WorldTime,
    /// The last events that it has published around splits.
    raced: VecDeque<EventData>,
}

impl Publisher {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        Self {
            every_ns: setup.publish_every_ns,
            edits: setup.edits,
            owes_burst: setup.slow > 0 || setup.filter,
            flood: (0, 0),
            next_at: WorldTime::ZERO,
            script: setup.publishes.iter().copied().collect(),
            count: 0,
            failed: VecDeque::new(),
            retry_at: WorldTime::ZERO,
            raced: VecDeque::new(),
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
        self.go_on_flooding(turn);
        if self.every_ns > 0 && !turn.is_healed && turn.now >= self.next_at {
            self.next_at = turn.in_about(self.every_ns);
            self.publish_at_random(turn);
        }
    }

    pub(super) fn ended(&mut self, request: Request, has_succeeded: bool) {
        if !has_succeeded && !matches!(&request, Request::Publish(call) if call.event.allow_duplicate) {
            self.failed.push_back(request);
        }
    }

    /// Returns a call that it has yet to repeat.
    pub(super) fn pending(&self) -> Option<&Request> {
        self.failed.front()
    }

    /// Publishes at the next tick, to test a change that has just been confirmed.
    pub(super) fn hurry(&mut self) {
        self.next_at = WorldTime::ZERO;
    }

    /// Publishes two new events and some earlier ones again, through two brokers at once.
    pub(super) fn race(&mut self, turn: &mut Turn<'_>) {
        for keys in [["", ""], ["", "a"]] {
            let event = self.next_short_event(turn.wall_ms);
            self.raced.push_back(EventData { ordering_key: (*turn.draw.pick(&keys)).to_owned(), ..event });
        }
        self.raced.drain(..self.raced.len().saturating_sub(RACED_MAX));
        let events = self.raced.iter().map(|event| (ORDERS.to_owned(), event.clone())).collect();
        let batch = PublishBatch { events };
        let first = turn.some_machine();
        for machine in [first, (first + 1) % turn.machines] {
            turn.call_at(machine, Caller::Publisher, batch.clone().into(), TIMEOUT_NS);
        }
    }

    fn go_on_flooding(&mut self, turn: &mut Turn<'_>) {
        for _ in 0..self.flood.1.min(3) {
            self.flood.1 -= 1;
            let event = padded(self.next_short_event(turn.wall_ms), LARGE_BYTES);
            let publish = Publish { topic: ORDERS.to_owned(), event, when_full: WhenFull::Refuse };
            turn.call_at(self.flood.0, Caller::Publisher, publish.into(), TIMEOUT_NS);
        }
    }

    fn publish_at_random(&mut self, turn: &mut Turn<'_>) {
        if turn.draw.below(100) == 0 {
            self.flood = (turn.some_machine(), FLOOD);
        }
        let due_ms = turn.wall_ms + *turn.draw.pick(&[-1000, 0, 0, 300, 5000]);
        if turn.draw.below(12) == 0 && std::mem::take(&mut self.owes_burst) {
            let mut events: Vec<_> =
                (0..BURST).map(|_| (ORDERS.to_owned(), self.next_short_event(due_ms))).collect();
            events
                .iter_mut()
                .step_by(2)
                .for_each(|(_, event)| event.meta.push((RED.0.to_owned(), RED.1.to_owned())));
            return turn.call(Caller::Publisher, PublishBatch { events: events.into() });
        }
        let count = *turn.draw.pick(&[1, 1, 1, 2, 5]);
        let events: Vec<_> = (0..count).map(|_| (ORDERS.to_owned(), self.next_event(due_ms, turn))).collect();
        if count > 1 && turn.draw.coin() {
            return turn.call(Caller::Publisher, PublishBatch { events: events.into() });
        }
        for (topic, mut event) in events {
            match turn.draw.below(8) {
                _ if !self.edits => {}
                0 | 1 => event.due = Due::At(NEVER_MS),
                2 => event.expires = Some(Expires::After(turn.draw.between(1200, 3000))),
                3 | 4 => event.allow_duplicate = true,
                _ => {}
            }
            let when_full = *turn.draw.pick(&[WhenFull::Wait, WhenFull::Refuse]);
            turn.call(Caller::Publisher, Publish { topic, event, when_full });
        }
    }

    fn next_short_event(&mut self, due_ms: i64) -> EventData {
        self.count += 1;
        event(&format!("e{}", self.count), due_ms)
    }

    fn next_event(&mut self, due_ms: i64, turn: &mut Turn<'_>) -> EventData {
        let mut event = self.next_short_event(due_ms);
        event.name.partition_key = (*turn.draw.pick(&["", "", "", "k"])).to_owned();
        let label = event.name.message_id.clone();
        with_content(event, &label, turn)
    }
}

/// Gives an event a random ordering key and meta, and a payload that begins with `label`.
pub(super) fn with_content(event: EventData, label: &str, turn: &mut Turn<'_>) -> EventData {
    let bytes = *turn.draw.pick(&[0, 0, 40, 200, LARGE_BYTES]);
    let (key, value) = *turn.draw.pick(&[RED, RED, (RED.0, "blue"), ("shade", RED.1)]);
    let event = EventData {
        ordering_key: (*turn.draw.pick(&["", "", "a", "b"])).to_owned(),
        meta: vec![(key.to_owned(), value.to_owned())],
        payload: Blob::from(label.as_bytes().to_vec()),
        ..event
    };
    padded(event, bytes)
}

const LARGE_BYTES: usize = 600;
/// The number of events in a burst.
const BURST: usize = 30;
/// The number of large events that it sends to one broker to fill its budget.
const FLOOD: u32 = 12;
/// The number of events in a batch that races a split.
const RACED_MAX: usize = 12;

//! Publishes events that are at a limit or one byte beyond it, to a topic of their own, and counts the
//! stored ones after the faults. Each event first goes through the validation of the front ends.

use chronon_broker::api::{DescribeTopics, Publish, Refused, Request, Response, WhenFull};
use chronon_broker::validate::{Draft, Origin};
use chronon_core::types::Blob;
use chronon_db::events::EventData;

use super::super::calls::{Caller, Turn};
use super::super::setup::{create, event};
use crate::broker::history::event_limits::{
    CONTENT_BYTES, EventLimits, KEY_BYTES, MESSAGE_ID_BYTES, META_BYTES, RESERVED_PREFIX,
};
use crate::broker::names::EDGES;
use crate::config::BrokerSetup;
use crate::time::{MILLISECOND, WorldTime};

#[derive(Clone)]
pub(in super::super) struct EdgePublisher {
    /// The number of events that it has yet to make.
    left: u32,
    /// The call that it repeats until it gets a definite answer.
    duty: Option<Request>,
    /// `None` while a call is open, and in a run without this user.
    calls_at: Option<WorldTime>,
}

#[derive(Clone, Copy)]
enum Limit {
    ShortestId,
    LongestId,
    PartitionKey,
    OrderingKey,
    MetaKey,
    Meta,
    Content,
}

impl EdgePublisher {
    pub(in super::super) fn new(setup: &BrokerSetup) -> Self {
        let calls_at = (setup.edge_events > 0).then_some(WorldTime::ZERO);
        Self { left: setup.edge_events, duty: Some(create(EDGES, 1, 0)), calls_at }
    }

    pub(in super::super) fn tick(&mut self, turn: &mut Turn<'_>) {
        if self.calls_at.take_if(|at| *at <= turn.now).is_none() {
            return;
        }
        while self.duty.is_none() && self.left > 0 {
            self.left -= 1;
            self.duty = next_publish(self.left, turn);
        }
        match &self.duty {
            Some(request) => turn.call(Caller::EdgePublisher, request.clone()),
            None if !turn.is_healed => self.calls_at = Some(turn.now),
            None if turn.history.limits.owes_count() => {
                turn.call(Caller::EdgePublisher, DescribeTopics { topic: Some(EDGES.to_owned()) });
            }
            None => {}
        }
    }

    pub(in super::super) fn ended(&mut self, result: &Result<Response, Refused>, turn: &mut Turn<'_>) {
        self.duty.take_if(|request| {
            matches!((request, result), (_, Ok(_)) | (Request::Publish(_), Err(Refused::Invalid(_))))
        });
        self.calls_at = Some(turn.in_about(500 * MILLISECOND));
    }
}

/// Validates the event with this number, and returns its publish if a broker is to get one.
fn next_publish(number: u32, turn: &mut Turn<'_>) -> Option<Request> {
    let limit = LIMITS[number as usize / 2 % LIMITS.len()];
    let event = edge_event(number, limit, number as usize % 2, turn);
    // A simulated node takes no command of this size, so these get only the dry run of an import.
    let is_large = matches!(limit, Limit::Meta | Limit::Content);
    let draft = Draft::of(&event);
    let verdict = if is_large { draft.check_offline() } else { draft.check(Origin::User) };
    EventLimits::validated(&event, &verdict, &mut turn.history.findings);
    // A refused event goes on too, because the broker and the partition must not rely on a front end.
    (!is_large).then(|| Publish { topic: EDGES.to_owned(), event, when_full: WhenFull::Wait }.into())
}

/// Returns an event that exceeds `limit` by `excess` bytes.
fn edge_event(number: u32, limit: Limit, excess: usize, turn: &mut Turn<'_>) -> EventData {
    let label = format!("edge-{number}-");
    let mut event = event(&label, turn.wall_ms);
    // The limits count bytes, and not characters.
    let filler = *turn.draw.pick(&["x", "\u{e9}"]);
    let text = |bytes: usize| {
        let start = label.clone() + &filler.repeat((bytes - label.len()) / filler.len());
        let rest = "x".repeat(bytes - start.len());
        start + &rest
    };
    match limit {
        Limit::ShortestId => {
            let letter = char::from(b'0' + (number as usize / 2 / LIMITS.len()) as u8);
            event.name.message_id = letter.to_string().repeat(1 - excess);
        }
        Limit::LongestId => event.name.message_id = text(MESSAGE_ID_BYTES + excess),
        Limit::PartitionKey => {
            // A front end takes the key from the meta.
            event.name.partition_key = text(KEY_BYTES + excess);
            event.meta.push(("partition_key".to_owned(), event.name.partition_key.clone()));
        }
        Limit::OrderingKey => event.ordering_key = text(KEY_BYTES + excess),
        Limit::MetaKey => {
            let key = &RESERVED_PREFIX[..RESERVED_PREFIX.len() - 1 + excess];
            event.meta.push((key.to_owned(), label.clone()));
        }
        Limit::Meta => event.meta.push(("k".to_owned(), text(META_BYTES - 1 + excess))),
        Limit::Content => event.payload = Blob::from(vec![0; CONTENT_BYTES + excess]),
    }
    event
}

/// Each has two events in turn: one at the limit, and one beyond it.
const LIMITS: [Limit; 7] = [
    Limit::LongestId,
    Limit::PartitionKey,
    Limit::OrderingKey,
    Limit::MetaKey,
    Limit::ShortestId,
    Limit::Meta,
    Limit::Content,
];

//! Adds the steps of the users' events to the journeys of the HTML report.

use chronon_broker::api::{Delivered, Membership, Receipt, Refused, Request, Response, Settle, Settlements};
use chronon_broker::io::{Post, PostOutcome};
use chronon_core::collections::sorted::SortedMap;
use chronon_db::events::{Disposition, Due, EventData, Published, Settled};

use super::super::fields::{claimed_by, grant_of, header};
use super::super::names::due_text;
use super::journeys::Journeys;
use crate::time::WorldTime;

#[derive(Clone, Default)]
pub(crate) struct Trails {
    pub journeys: Journeys,
    /// The event of each delivery.
    labels: SortedMap<Slot, String>,
    /// The last event of each topic and message id.
    newest: SortedMap<(String, String), String>,
}

/// A partition, a consumer group and a position in the ready sequence.
type Slot = (i32, String, u64);

impl Trails {
    pub(crate) fn asked(&mut self, now: WorldTime, request: &Request) {
        let change = match request {
            Request::CancelEvents(call) => Some((&call.topic, &call.event, "cancel")),
            Request::RescheduleEvents(call) => Some((&call.topic, &call.event, "move")),
            Request::ReplaceEvent(call) => Some((&call.topic, &call.event.name, "replace")),
            _ => None,
        };
        if let Some((topic, name, verb)) = change
            && let Some(label) = self.newest.get(&(topic.clone(), name.message_id.clone()))
        {
            self.journeys.note(now, label, format!("a user asks to {verb} it"), None);
        }
        for (topic, event) in events_of(request) {
            let label = label_of(event);
            let due = match event.due {
                Due::At(due_ms) => format!(", {}", due_text(due_ms)),
                _ => String::new(),
            };
            self.journeys.note(now, &label, format!("published to {topic}{due}"), None);
            self.newest.insert((topic.clone(), event.name.message_id.clone()), label);
        }
    }

    pub(crate) fn answered(&mut self, now: WorldTime, request: &Request, result: &Result<Response, Refused>) {
        for (index, (_, event)) in events_of(request).into_iter().enumerate() {
            let (what, is_accepted) = verdict(result, index);
            self.journeys.answered(now, &label_of(event), what, is_accepted);
        }
        if let Request::Settle(settle) = request
            && let Ok(Response::Settle(settled)) = result
        {
            self.settled(now, settle, settled);
        }
        self.delivered(now, claimed_by(result));
    }

    pub(crate) fn delivered(&mut self, now: WorldTime, deliveries: &[Delivered]) {
        for Delivered { partition, membership, delivery, event, .. } in deliveries {
            let label = label_of(event);
            let topic = &partition.topic.name;
            let what =
                format!("delivered to group {} of {topic}, attempt {}", membership.group, delivery.attempt);
            self.journeys.note(now, &label, what, Some((partition.group, delivery.grant.op)));
            self.journeys.stored(&label, (partition.group, delivery.stored.op));
            self.labels.insert(slot(membership, delivery.grant.seq), label);
        }
    }

    /// Notes a post. After a restore, its fencing token is no op.
    pub(crate) fn posted(&mut self, now: WorldTime, post: &Post, is_restored: bool, outcome: &PostOutcome) {
        let message_id = header(post, "Chronon-Message-Id").unwrap_or_default();
        let grant = (!is_restored).then(|| grant_of(post));
        self.journeys.posted(now, &label(message_id, &post.body), grant, outcome);
    }

    fn settled(&mut self, now: WorldTime, settle: &Settle, settled: &Settlements) {
        for (settlement, result) in settle.settlements.iter().zip(&settled.results) {
            let Some(label) = self.labels.get(&slot(&settle.membership, settlement.seq)) else { continue };
            let end = match result {
                Settled::Done => "confirmed".to_owned(),
                Settled::Stale { why } => format!("ignored: {why}"),
            };
            let action = verb(&settlement.disposition);
            let what =
                format!("group {} {action} attempt {}, {end}", settle.membership.group, settlement.attempt);
            self.journeys.note(now, label, what, None);
        }
    }
}

/// Returns the events that a call sends, each with its topic.
fn events_of(request: &Request) -> Vec<(&String, &EventData)> {
    let listed = match request {
        Request::Publish(call) => return vec![(&call.topic, &call.event)],
        Request::ReplaceEvent(call) => return vec![(&call.topic, &call.event)],
        Request::PublishBatch(call) => call.events.listed(),
        Request::Transact(call) => &call.events,
        Request::Stage(call) => &call.work.events,
        _ => &[],
    };
    listed.iter().map(|(topic, event)| (topic, event)).collect()
}

/// Describes the result for the event at `index` of a call. The flag is true if the call has stored it.
fn verdict(result: &Result<Response, Refused>, index: usize) -> (String, bool) {
    let receipt = match result {
        Ok(Response::Publish(receipt)) => Ok(receipt),
        Ok(Response::ReplaceEvent(replaced)) => Ok(&replaced.receipt),
        Ok(Response::PublishBatch(receipts)) if index < receipts.len() => receipts[index].as_ref(),
        Ok(Response::Transact(staged) | Response::Stage(staged)) if !staged.is_accepted() => {
            return ("its transaction is refused".to_owned(), false);
        }
        Ok(_) => return ("the call succeeds".to_owned(), true),
        Err(refusal) => Err(refusal),
    };
    match receipt {
        Ok(Receipt { partition_id, published: Published::Accepted { offset, .. }, .. }) => {
            (format!("accepted by partition {partition_id} at offset {offset}"), true)
        }
        Ok(Receipt { published, .. }) => (format!("not accepted: {published:?}"), false),
        Err(refusal) => (format!("the call fails: {refusal}"), false),
    }
}

fn label_of(event: &EventData) -> String {
    label(&event.name.message_id, event.payload.as_slice())
}

/// Events share message ids, and the occurrences of a schedule share a payload.
fn label(message_id: &str, payload: &[u8]) -> String {
    match String::from_utf8_lossy(payload).trim_end_matches('.') {
        text if text == message_id => message_id.to_owned(),
        text => format!("{message_id} {text}"),
    }
}

fn slot(membership: &Membership, seq: u64) -> Slot {
    (membership.partition, membership.group.clone(), seq)
}

fn verb(disposition: &Disposition) -> &'static str {
    match disposition {
        Disposition::Ack => "acknowledges",
        Disposition::Nack { .. } => "fails",
        Disposition::Term { .. } => "dead-letters",
        Disposition::InProgress => "renews",
        Disposition::Release => "releases",
        Disposition::Postpone { .. } => "puts off",
    }
}

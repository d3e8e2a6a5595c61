//! Adds the steps of the generator's events to the journeys of the HTML report.

use chronon_broker::api::{
    ClaimedRecords, Delivered, Receipt, Refused, Request, Response, Settle, Settlements,
};
use chronon_broker::io::{Post, PostOutcome};
use chronon_core::collections::sorted::SortedMap;
use chronon_db::events::{EventData, Published, Settled};

use super::super::fields::header;
use super::deliveries::{Slot, slot, verb};
use super::journeys::Journeys;
use crate::time::WorldTime;

#[derive(Clone, Default)]
pub(crate) struct Trails {
    /// The event of each delivery.
    labels: SortedMap<Slot, String>,
}

impl Trails {
    pub(crate) fn asked(now: WorldTime, request: &Request, journeys: &mut Journeys) {
        for (topic, event) in events_of(request) {
            journeys.note(now, &label_of(event), format!("sent to {topic} by {}", request.name()), None);
        }
    }

    pub(crate) fn answered(
        &mut self,
        now: WorldTime,
        request: &Request,
        result: &Result<Response, Refused>,
        journeys: &mut Journeys,
    ) {
        for (index, (_, event)) in events_of(request).into_iter().enumerate() {
            let (what, is_accepted) = verdict(result, index);
            journeys.answered(now, &label_of(event), what, is_accepted);
        }
        match (request, result) {
            (Request::Settle(settle), Ok(Response::Settle(settled))) => {
                self.settled(now, settle, settled, journeys);
            }
            (
                _,
                Ok(
                    Response::Claim(claimed)
                    | Response::ClaimTopics(claimed)
                    | Response::ClaimRecords(ClaimedRecords { claimed, .. }),
                ),
            ) => self.delivered(now, &claimed.deliveries, journeys),
            _ => {}
        }
    }

    pub(crate) fn delivered(&mut self, now: WorldTime, deliveries: &[Delivered], journeys: &mut Journeys) {
        for Delivered { partition, membership, delivery, event, .. } in deliveries {
            let label = label_of(event);
            let topic = &partition.topic.name;
            let what =
                format!("delivered to group {} of {topic}, attempt {}", membership.group, delivery.attempt);
            journeys.note(now, &label, what, Some((partition.group, delivery.grant.op)));
            journeys.stored(&label, (partition.group, delivery.stored.op));
            self.labels.insert(slot(membership, delivery.grant.seq), label);
        }
    }

    pub(crate) fn posted(now: WorldTime, post: &Post, outcome: &PostOutcome, journeys: &mut Journeys) {
        let message_id = header(post, "Chronon-Message-Id").unwrap_or_default();
        // The generator restores topics, after which a fencing token is no op.
        journeys.note_post(now, &label(message_id, &post.body), None, outcome);
    }

    fn settled(&self, now: WorldTime, settle: &Settle, settled: &Settlements, journeys: &mut Journeys) {
        for (settlement, result) in settle.settlements.iter().zip(&settled.results) {
            let Some(label) = self.labels.get(&slot(&settle.membership, settlement.seq)) else { continue };
            let end = match result {
                Settled::Done => "confirmed".to_owned(),
                Settled::Stale { why } => format!("ignored: {why}"),
            };
            let action = verb(&settlement.disposition);
            let what =
                format!("group {} {action} attempt {}, {end}", settle.membership.group, settlement.attempt);
            journeys.note(now, label, what, None);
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
    format!("{message_id} {}", String::from_utf8_lossy(payload).trim_end_matches('.'))
}

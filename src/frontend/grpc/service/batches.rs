//! `BatchService`: delivers runs of events, and acknowledges ranges of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronon_broker::api::{Delivered, Item, Membership, Refused, Settle};
use chronon_broker::drain::ServingState;
use chronon_db::events::{Disposition, EventOrigin, Settled, Settlement};
use chronon_wire::batches::{Encoded, OutgoingEvent, put_run};
use chronon_wire::limits::ACKS_MAX;
use chronon_wire::proto::ext::batch_service_server::BatchService;
use chronon_wire::proto::ext::{
    AckFailure, AckRange, AckRangesRequest, AckRangesResponse, DeliveryRun, SubscribeTopicsRequest,
};
use futures_util::{StreamExt as _, stream};
use tonic::{Request, Response, Status};

use super::{Answers, Api, events, multi_topic, results, status, wrong_item};
use crate::shared::delivery_ids::{DELIVERY_ID_BYTES_MAX, delivery_id_ends, read_delivery_id};
use crate::shared::{convert, job_options};

/// The acknowledgements of one member.
#[derive(Default)]
struct MemberAcks {
    /// The index of each in the request, and its sequence number.
    places: Vec<(u32, u64)>,
    settlements: Vec<Settlement>,
}

#[tonic::async_trait]
impl BatchService for Api {
    type SubscribeStream = Answers<Encoded>;

    async fn subscribe(
        &self,
        request: Request<SubscribeTopicsRequest>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        let request = request.into_inner();
        let items = if request.topics.is_empty() {
            self.open(events::subscribe_call(request.subscription.unwrap_or_default())?).await?
        } else {
            self.open(multi_topic::subscribe_call(request)?).await?
        };
        let messages = results(items).flat_map(|item| {
            stream::iter(match item {
                Ok(Item::Deliveries(deliveries)) => batches(&deliveries).into_iter().map(Ok).collect(),
                Ok(_) => vec![Err(wrong_item())],
                Err(error) => vec![Err(status(&error))],
            })
        });
        Ok(Response::new(messages.boxed()))
    }

    async fn ack_ranges(
        &self,
        request: Request<AckRangesRequest>,
    ) -> Result<Response<AckRangesResponse>, Status> {
        let members = by_member(&request.get_ref().ranges)?;
        let failures = self.unless_cut_off(self.acknowledge_all(members)).await??;
        Ok(Response::new(AckRangesResponse { failures }))
    }
}

impl Api {
    /// An unavailable partition fails only its own deliveries.
    async fn acknowledge_all(
        &self,
        members: BTreeMap<Membership, MemberAcks>,
    ) -> Result<Vec<AckFailure>, Status> {
        let begin = |(membership, acks): (Membership, MemberAcks)| {
            let MemberAcks { places, settlements } = acks;
            (places, self.begin(Settle { membership, settlements, reports: Vec::new() }))
        };
        let calls: Vec<_> = members.into_iter().map(begin).collect();
        let mut failures = Vec::new();
        for (places, call) in calls {
            match call.reply().await {
                Ok(settlements) => {
                    let earlier = failures.len();
                    for (&(index, seq), result) in places.iter().zip(settlements.results) {
                        if let Settled::Stale { why } = result {
                            let cancelled = settlements.cancelled.contains(&seq);
                            failures.push(AckFailure { index, error: why, cancelled });
                        }
                    }
                    let stale = failures.len() - earlier;
                    for (how, count) in [("ack", places.len() - stale), ("stale", stale)] {
                        self.0.metrics.settled(how, count as u64);
                    }
                }
                Err(error @ (Refused::Unauthenticated(_) | Refused::Denied(_))) => {
                    return Err(status(&error));
                }
                // Another node can take the whole call.
                Err(error @ Refused::Unavailable(_)) if *self.0.broker.state() != ServingState::Open => {
                    return Err(status(&error));
                }
                Err(error) => {
                    let mut text = error.to_string();
                    text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX));
                    failures.extend(places.iter().map(|&(index, _)| AckFailure {
                        index,
                        error: text.clone(),
                        cancelled: false,
                    }));
                }
            }
        }
        failures.sort_by_key(|failure| failure.index);
        Ok(failures)
    }
}

fn by_member(ranges: &[AckRange]) -> Result<BTreeMap<Membership, MemberAcks>, Status> {
    let total: u64 = ranges.iter().map(|range| u64::from(range.count)).sum();
    if total > ACKS_MAX as u64 {
        return Err(Status::invalid_argument(format!(
            "the ranges have {total} deliveries, and the limit is {ACKS_MAX}; send fewer at once"
        )));
    }
    let mut members: BTreeMap<Membership, MemberAcks> = BTreeMap::new();
    let mut index = 0;
    for (position, AckRange { first_delivery_id: id, count }) in ranges.iter().enumerate() {
        let invalid = |why: &str| Status::invalid_argument(format!("ranges[{position}].{why}"));
        let first =
            Some(id).filter(|id| id.len() <= DELIVERY_ID_BYTES_MAX).and_then(|id| read_delivery_id(id));
        let (membership, grant, attempt) = first.ok_or_else(|| {
            invalid("first_delivery_id is malformed; join a run's id_prefix, a ready_seq and its id_suffix")
        })?;
        let end = grant.seq.checked_add(u64::from(*count)).filter(|_| *count > 0);
        let end = end.ok_or_else(|| invalid("count must be at least 1, and within the run"))?;
        let acks = members.entry(membership).or_default();
        acks.places.extend((index..index + count).zip(grant.seq..end));
        acks.settlements.extend((grant.seq..end).map(|seq| Settlement {
            seq,
            attempt,
            granted: grant.op,
            disposition: Disposition::Ack,
        }));
        index += count;
    }
    Ok(members)
}

/// Packs deliveries into messages. A large event gets one of its own, which a client's default limit allows.
fn batches(deliveries: &[Delivered]) -> Vec<Encoded> {
    let is_small = |delivered: &Delivered| delivered.event.bytes() < ALONE_BYTES;
    deliveries.chunk_by(|one, next| is_small(one) && is_small(next)).map(batch).collect()
}

/// Encodes a `DeliveryBatch`.
fn batch(deliveries: &[Delivered]) -> Encoded {
    let mut bytes = Vec::new();
    for run in deliveries.chunk_by(is_continued) {
        let origin = run[0].origin();
        let events: Vec<_> = run.iter().map(|delivered| event(delivered, origin)).collect();
        put_run(&run_head(&run[0]), &events, &mut bytes);
    }
    Encoded(bytes.into())
}

fn is_continued(one: &Delivered, next: &Delivered) -> bool {
    let terms = |Delivered { delivery, ack_timeout, .. }: &Delivered| {
        (delivery.grant.op, delivery.attempt, delivery.until, *ack_timeout)
    };
    Arc::ptr_eq(&one.membership, &next.membership)
        && one.delivery.grant.seq + 1 == next.delivery.grant.seq
        && terms(one) == terms(next)
}

/// Returns the run that begins with this delivery, without its events.
fn run_head(first: &Delivered) -> DeliveryRun {
    let [id_prefix, id_suffix] =
        delivery_id_ends(&first.membership, first.delivery.grant.op, first.delivery.attempt);
    let [key_prefix, key_suffix] = first.origin().text_ends();
    DeliveryRun {
        topic: first.partition.topic.name.clone(),
        partition_id: first.partition.shown_id,
        first_ready_seq: convert::signed(first.delivery.grant.seq),
        attempt: i32::try_from(first.delivery.attempt).unwrap_or(i32::MAX),
        ack_timeout_ms: i32::try_from(convert::span_ms(first.ack_timeout)).unwrap_or(i32::MAX),
        fencing_token: first.fencing_token(),
        lease_expires_ts: convert::millis(first.delivery.until),
        id_prefix,
        id_suffix,
        key_prefix,
        key_suffix,
        events: Vec::new(),
    }
}

fn event(delivered: &Delivered, run_origin: EventOrigin) -> OutgoingEvent<'_> {
    let origin = delivered.origin();
    let Delivered { delivery, accepted, event, .. } = delivered;
    let is_usual = origin == EventOrigin { offset: delivery.offset, ..run_origin };
    let event = event.borrowed();
    OutgoingEvent {
        job: event.job().map(job_options::message),
        message_id: event.message_id,
        schedule_ts: delivery.due_ms,
        payload: event.payload,
        meta: event.meta,
        offset: convert::signed(delivery.offset),
        expires_ts: convert::expires_ts(event.expires, delivery.due_ms.max(convert::millis(*accepted))),
        ordering_key: event.ordering_key,
        delivery_key: if is_usual { String::new() } else { origin.to_string() },
    }
}

/// A response thus stays below 4 MiB.
const ERROR_BYTES_MAX: usize = 512;
/// The broker sends one stream window at a time, and one event beyond it.
const ALONE_BYTES: usize = 1 << 20;

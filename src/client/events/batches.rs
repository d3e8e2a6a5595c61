//! The client's side of `BatchService`: unpacks runs of deliveries, and joins acknowledgements into ranges.

use std::sync::Arc;

use chronon_wire::limits::ACKS_MAX;
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::{AckRequest, AckResponse, Disposition};
use chronon_wire::proto::ext::batch_service_client::BatchServiceClient;
use chronon_wire::proto::ext::{AckFailure, AckRange, AckRangesRequest, BatchedEvent, DeliveryRun};
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::ack_stream::{Acks, Cancellation, outcome};
use super::connection::Gateways;
use super::error::EventsError;
use super::exchange::{PendingResponse, Requester};

/// Sends the acknowledgements of one subscription that are made at about the same time in one call.
#[derive(Clone, Debug)]
pub(super) struct RangeAcks(mpsc::Sender<Waiting>);

/// The place of a delivery in its run.
#[derive(Clone, Debug)]
pub(super) struct RunPlace {
    run: Arc<Run>,
    seq: i64,
}

#[derive(Debug)]
struct Run {
    id_prefix: String,
    id_suffix: String,
    acks: RangeAcks,
}

/// An acknowledgement. It is sent even if its caller stops waiting.
type Waiting = (RunPlace, oneshot::Sender<Sent>);

#[derive(Debug)]
enum Sent {
    /// It has a failure if the delivery was not acknowledged.
    InRange(Result<Option<AckFailure>, EventsError>),
    OnStream(PendingResponse<AckResponse>),
}

impl RangeAcks {
    pub(super) fn new(gateways: Gateways, stream: Requester<Acks>) -> Self {
        let (sender, mut queue) = mpsc::channel(ACKS_MAX);
        tokio::spawn(async move {
            let calls = Arc::new(Semaphore::new(CALLS_MAX));
            let mut burst = Vec::new();
            while queue.recv_many(&mut burst, ACKS_MAX).await > 0 {
                let burst = std::mem::take(&mut burst);
                if burst.len() >= BURST_MIN
                    && let Ok(permit) = Arc::clone(&calls).try_acquire_owned()
                {
                    let gateways = gateways.clone();
                    tokio::spawn(async move {
                        send(&gateways, burst).await;
                        drop(permit);
                    });
                } else {
                    send_singly(&stream, burst).await;
                }
            }
        });
        Self(sender)
    }

    /// Returns the deliveries of a run as `EventService.Subscribe` gives them.
    pub(super) fn unpack(&self, run: DeliveryRun) -> impl Iterator<Item = (pb::Delivery, RunPlace)> + use<> {
        let DeliveryRun { topic, id_prefix, id_suffix, key_prefix, key_suffix, events, .. } = run;
        let shared = Arc::new(Run { id_prefix, id_suffix, acks: self.clone() });
        events.into_iter().zip(run.first_ready_seq..).map(move |(event, seq)| {
            let BatchedEvent {
                message_id,
                schedule_ts,
                payload,
                meta,
                offset,
                expires_ts,
                ordering_key,
                delivery_key,
                job,
            } = event;
            let place = RunPlace { run: Arc::clone(&shared), seq };
            let event = pb::Event {
                message_id,
                schedule_ts,
                payload,
                meta,
                offset,
                expires_ts,
                ordering_key,
                job,
                topic: topic.clone(),
                partition_id: run.partition_id,
                ..pb::Event::default()
            };
            let delivery = pb::Delivery {
                event: Some(event),
                delivery_id: place.delivery_id(),
                attempt: run.attempt,
                ack_timeout_ms: run.ack_timeout_ms,
                batch: Vec::new(),
                fencing_token: run.fencing_token,
                lease_expires_ts: run.lease_expires_ts,
                ready_seq: seq,
                delivery_key: if delivery_key.is_empty() {
                    around(&key_prefix, offset, &key_suffix)
                } else {
                    delivery_key
                },
            };
            (delivery, place)
        })
    }
}

impl RunPlace {
    /// Acknowledges the delivery together with others. Returns `None` if the task for that has ended.
    pub(super) async fn ack(&self, cancellation: &Cancellation) -> Option<Result<(), EventsError>> {
        let (reply, result) = oneshot::channel();
        self.run.acks.0.send((self.clone(), reply)).await.ok()?;
        Some(match result.await.ok()? {
            Sent::InRange(Ok(Some(failure))) => {
                if failure.cancelled {
                    cancellation.announce();
                }
                Err(EventsError::Refused { why: failure.error })
            }
            Sent::InRange(result) => result.map(drop),
            Sent::OnStream(pending) => outcome(pending, cancellation).await,
        })
    }

    fn delivery_id(&self) -> String {
        around(&self.run.id_prefix, self.seq, &self.run.id_suffix)
    }

    fn order(&self) -> (*const Run, i64) {
        (Arc::as_ptr(&self.run), self.seq)
    }
}

fn around(prefix: &str, number: i64, suffix: &str) -> String {
    [prefix, &number.to_string(), suffix].concat()
}

async fn send_singly(stream: &Requester<Acks>, burst: Vec<Waiting>) {
    for (place, reply) in burst {
        let ack = AckRequest {
            delivery_id: place.delivery_id(),
            success: true,
            disposition: Disposition::Ack.into(),
            ..AckRequest::default()
        };
        let _nobody_waits = reply.send(Sent::OnStream(stream.ask(ack).await));
    }
}

async fn send(gateways: &Gateways, mut burst: Vec<Waiting>) {
    burst.sort_by_key(|(place, _)| place.order());
    let runs =
        burst.chunk_by(|(one, _), (next, _)| Arc::ptr_eq(&one.run, &next.run) && one.seq + 1 == next.seq);
    let range = |run: &[Waiting]| AckRange {
        first_delivery_id: run[0].0.delivery_id(),
        count: u32::try_from(run.len()).expect("a burst is short"),
    };
    let request = AckRangesRequest { ranges: runs.map(range).collect() };
    let answer = gateways.call(request, rpc!(BatchServiceClient::ack_ranges)).await;
    let mut failures = answer.map(|answer| answer.failures.into_iter().peekable());
    for (index, (_, reply)) in (0..).zip(burst) {
        let result = match &mut failures {
            Ok(failures) => Ok(failures.next_if(|failure| failure.index == index)),
            Err(error) => Err(error.clone()),
        };
        let _nobody_waits = reply.send(Sent::InRange(result));
    }
}

/// Fewer acknowledgements cost less on the stream than in a call of their own.
const BURST_MIN: usize = 8;
const CALLS_MAX: usize = 64;

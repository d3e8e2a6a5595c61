//! Serves Produce: verifies the batches, and drives one [`Lane`] for each partition of a connection.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use chronon_broker::api::Refused;
use chronon_broker::kafka::{Lane, NeedsKeys, Outcome, QueuedBatch};
use chronon_broker::records::{ProducedBatch, Records};
use chronon_db::coordinator::TopicPartition;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse,
};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot;
use tokio::task::{spawn_blocking, spawn_local};

use crate::errors::{Close, Code, Failure, Family, code, message};
use crate::ids;
use crate::session::{Lease, Session};
use crate::wire::Head;

/// The lanes of one connection. A partition has an entry for as long as its task runs.
pub(crate) struct Lanes {
    session: Rc<Session>,
    lanes: RefCell<BTreeMap<TopicPartition, Lane<Waiter>>>,
    /// The lanes without a task that wait for a batch to be repeated.
    obstructed: RefCell<BTreeMap<TopicPartition, Lane<Waiter>>>,
    has_logged_refusal: Cell<bool>,
}

/// The request that a batch came in.
struct Waiter {
    outcome: oneshot::Sender<Outcome>,
    records: usize,
    since: Instant,
    _lease: Rc<Lease>,
}

impl Lanes {
    pub(crate) fn new(session: Rc<Session>) -> Rc<Self> {
        Rc::new(Self {
            session,
            lanes: RefCell::default(),
            obstructed: RefCell::default(),
            has_logged_refusal: Cell::new(false),
        })
    }

    /// Verifies and queues the batches of a request. Returns its future answer.
    pub(crate) async fn begin(
        self: &Rc<Self>,
        head: Head,
        request: ProduceRequest,
        lease: &Rc<Lease>,
    ) -> Result<impl Future<Output = Result<Vec<u8>, Close>> + use<>, Close> {
        let mut topics = Vec::new();
        let since = Instant::now();
        let is_acknowledged = request.acks != 0;
        // Each call copies the id. Cut to this length, an overlong one is still invalid.
        let transactional_id =
            request.transactional_id.map(|id| Arc::<str>::from(format!("{:.256}", id.as_str())));
        for topic in request.topic_data {
            let mut partitions = Vec::new();
            for data in topic.partition_data {
                let records = data.records.unwrap_or_default();
                let verified = verify(&head, request.acks, records.clone(), lease).await?;
                // librdkafka does not show the reason to its user.
                if let Some(why) = message(&verified)
                    && !self.has_logged_refusal.replace(true)
                {
                    tracing::warn!(peer = %self.session.peer, why = why.as_str(), "refused a Kafka batch");
                }
                let pending = match verified {
                    Ok(produced) => {
                        let (outcome, pending) = oneshot::channel();
                        let records = produced.batch.records.len();
                        let ticket = Waiter { outcome, records, since, _lease: Rc::clone(lease) };
                        let transactional_id = transactional_id.clone();
                        let batch = QueuedBatch { produced, transactional_id, is_acknowledged, ticket };
                        self.push(ids::partition(&topic.name, data.index), batch);
                        Ok(pending)
                    }
                    Err(failure) => Err(failure),
                };
                partitions.push((data.index, records, pending));
            }
            topics.push((topic.name, partitions));
        }
        let session = Rc::clone(&self.session);
        let open = self.session.node.host.delay_shutdown();
        let lease = Rc::clone(lease);
        Ok(async move {
            let mut response = ProduceResponse::default();
            let _open = open;
            for (name, partitions) in topics {
                let mut topic = TopicProduceResponse::default().with_name(name);
                for (index, records, pending) in partitions {
                    let outcome = match pending {
                        Ok(pending) => {
                            pending.await.map_err(|_| Close::Internal("a batch has no outcome".to_owned()))?
                        }
                        Err(failure) => Err(failure),
                    };
                    if let Some(why) = message(&outcome).filter(|_| !is_acknowledged) {
                        return Err(Close::Unacknowledged(why.to_string()));
                    }
                    let culprits = record_errors(&outcome, records, &lease).await?;
                    topic
                        .partition_responses
                        .push(partition_response(index, &outcome).with_record_errors(culprits));
                }
                response.responses.push(topic);
            }
            response.throttle_time_ms = session.take_throttle_ms();
            if is_acknowledged { head.answer_produce(&response) } else { Ok(Vec::new()) }
        })
    }

    fn push(self: &Rc<Self>, partition: TopicPartition, batch: QueuedBatch<Waiter>) {
        let start = |partition: &TopicPartition| {
            spawn_local(Rc::clone(self).run(partition.clone()));
            self.obstructed.borrow_mut().remove(partition).unwrap_or_default()
        };
        let refusal = self.lanes.borrow_mut().entry(partition).or_insert_with_key(start).push(batch);
        if let Some((waiter, failure)) = refusal {
            self.finish(waiter, Err(failure));
        }
    }

    async fn run(self: Rc<Self>, partition: TopicPartition) {
        loop {
            let next = self.lane(&partition).next_call(&partition);
            let Some((call, mut flight)) = next else { break };
            let reply = tokio::select! {
                biased;
                () = flight.tickets[0].outcome.closed(), if flight.ends_with_client => {
                    Err(Refused::Unavailable("the client has left".to_owned()))
                }
                reply = self.session.call(call) => reply,
            };
            self.lane(&partition).finish(flight, reply, &mut |waiter, outcome| self.finish(waiter, outcome));
        }
        if let Some(lane) = self.lanes.borrow_mut().remove(&partition).filter(Lane::has_obstacle) {
            let mut obstructed = self.obstructed.borrow_mut();
            if obstructed.len() == OBSTRUCTED_MAX {
                obstructed.pop_first();
            }
            obstructed.insert(partition, lane);
        }
    }

    fn lane(&self, partition: &TopicPartition) -> RefMut<'_, Lane<Waiter>> {
        RefMut::map(self.lanes.borrow_mut(), |lanes| lanes.get_mut(partition).expect("its task is running"))
    }

    fn finish(&self, waiter: Waiter, outcome: Outcome) {
        if !outcome.as_ref().is_err_and(|failure| failure.code.is_retriable()) {
            let status = if outcome.is_ok() { "accepted" } else { "refused" };
            self.session.node.metrics.gateway.published(
                status,
                waiter.records as u64,
                waiter.since.elapsed(),
            );
        }
        // An error means that the client has left.
        let _ = waiter.outcome.send(outcome);
    }
}

/// Verifies a batch. One that may take long goes to another thread, so that it delays no other client.
async fn verify(
    head: &Head,
    acks: i16,
    records: Bytes,
    lease: &Lease,
) -> Result<Result<ProducedBatch, Failure>, Close> {
    if !(-1..=1).contains(&acks) {
        return Ok(Err(Failure::new(Code::InvalidRequiredAcks, "acks must be 0, 1 or all")));
    } else if lease.bytes() > VERIFIED_BYTES_MAX {
        return Ok(Err(Failure::new(
            Code::RecordListTooLarge,
            "the request has too many records; send smaller ones",
        )));
    }
    let is_compressed = records.get(CODEC_POSITION).is_some_and(|attributes| attributes & 7 != 0);
    let parse = if head.is_legacy() { ProducedBatch::parse_any_format } else { ProducedBatch::parse };
    // Any message of a set may be compressed.
    let parsed = if head.is_legacy() || is_compressed || records.len() > INLINE_BYTES_MAX {
        let parsing = spawn_blocking(move || parse(&records));
        parsing.await.map_err(|error| Close::Internal(error.to_string()))?
    } else {
        parse(&records)
    };
    lease.grow(parsed.as_ref().map_or(0, ProducedBatch::bytes)).await?;
    Ok(Family::Produce.flatten(Ok(parsed)))
}

/// Lists the records whose scheduling headers or missing keys have made their batch invalid.
async fn record_errors(
    outcome: &Outcome,
    batch: Bytes,
    lease: &Lease,
) -> Result<Vec<BatchIndexAndErrorMessage>, Close> {
    if code(outcome) != Code::InvalidRecord.code() || lease.bytes() > VERIFIED_BYTES_MAX {
        return Ok(Vec::new());
    }
    let needs_keys = outcome.as_ref().err().map_or(NeedsKeys::None, |failure| failure.needs_keys);
    let key_error = message(outcome);
    let listing = spawn_blocking(move || {
        // The answer already says why a batch cannot be read.
        let Ok(records) = Records::parse(&batch) else { return Vec::new() };
        let errors = (0..).zip(records.iter()).filter_map(|(index, (_, record))| {
            let needs_key = match needs_keys {
                NeedsKeys::None => false,
                NeedsKeys::WithIds => record.names_an_id(),
                NeedsKeys::All => true,
            };
            let key_error = if needs_key && record.key.is_none() { key_error.clone() } else { None };
            let why = record.header_error().map(StrBytes::from_static_str).or(key_error)?;
            let error = BatchIndexAndErrorMessage::default().with_batch_index(index);
            Some(error.with_batch_index_error_message(Some(why)))
        });
        errors.collect::<Vec<_>>()
    });
    let errors = listing.await.map_err(|error| Close::Internal(error.to_string()))?;
    lease.grow(size_of_val(errors.as_slice())).await?;
    Ok(errors)
}

fn partition_response(index: i32, outcome: &Outcome) -> PartitionProduceResponse {
    PartitionProduceResponse::default()
        .with_index(index)
        .with_error_code(code(outcome))
        .with_error_message(message(outcome))
        .with_base_offset(outcome.as_ref().map_or(-1, |offset| offset.map_or(NO_OFFSET, u64::cast_signed)))
        // Without a log start, Java retries this error for ever.
        .with_log_start_offset(if code(outcome) == Code::UnknownProducerId.code() { 0 } else { -1 })
}

/// The base offset of records that are not ready. It stays negative when a client adds a record's index.
const NO_OFFSET: i64 = -(1 << 62);
/// The memory of one request, beyond which its further batches are refused.
const VERIFIED_BYTES_MAX: usize = 48 << 20;
/// A client may name any number of partitions that do not exist.
const OBSTRUCTED_MAX: usize = 1024;
const INLINE_BYTES_MAX: usize = 64 << 10;
/// The low byte of a batch's attributes.
const CODEC_POSITION: usize = 22;

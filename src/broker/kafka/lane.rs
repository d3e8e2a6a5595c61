//! Keeps the order of the batches that one connection sends to one partition.
//!
//! The broker's calls may overtake each other, so a lane has one call in flight. The batches that queue
//! meanwhile share the next call. Each batch gets one outcome, in the order of arrival.

use std::collections::VecDeque;
use std::sync::Arc;

use chronon_db::coordinator::TopicPartition;
use chronon_db::events::{ProducerSequence, RECORDS_MAX};

use super::codes::Code;
use super::errors::{Failure, Family, each};
use crate::api::{LogError, Produce, Refused};
use crate::records::{BATCH_BYTES_MAX, EXPANDED_BYTES_MAX, ProducedBatch};

/// The waiting batches. The driver bounds them by the requests and bytes that it reads ahead.
#[derive(Clone)]
pub struct Lane<T> {
    queue: VecDeque<QueuedBatch<T>>,
    is_busy: bool,
    obstacle: Option<Obstacle>,
}

/// A batch that its producer must send again. The batches that were on their way behind it must not go first: a
/// partition that has forgotten the producer would take them, and the client would count the refused one as stored.
#[derive(Clone)]
struct Obstacle {
    batch: ProducerSequence,
    failure: Failure,
    /// The batches that may still be on their way. A client that has given the batch up gets through after these.
    followers_left: usize,
}

#[derive(Clone)]
pub struct QueuedBatch<T> {
    pub produced: ProducedBatch,
    pub transactional_id: Option<Arc<str>>,
    /// False with `acks=0`.
    pub is_acknowledged: bool,
    /// The driver's handle, which comes back with the outcome.
    pub ticket: T,
}

/// The batches of the call in flight.
#[derive(Clone)]
#[non_exhaustive]
pub struct Flight<T> {
    pub tickets: Vec<T>,
    /// True to cancel the call when the client leaves, which may then send the same batches on a new
    /// connection. A client with `acks=0` does not, and may leave at once.
    pub ends_with_client: bool,
    senders: Vec<Option<ProducerSequence>>,
}

/// The answer to a batch: its offset, if all of its records became ready at once.
pub type Outcome = Result<Option<u64>, Failure>;

impl<T> Default for Lane<T> {
    fn default() -> Self {
        Self { queue: VecDeque::new(), is_busy: false, obstacle: None }
    }
}

impl<T> Lane<T> {
    /// Queues a batch. Returns its ticket with the answer if it follows a batch that the client must repeat.
    #[must_use]
    pub fn push(&mut self, batch: QueuedBatch<T>) -> Option<(T, Failure)> {
        if let Some(sender) = batch.produced.batch.producer
            && let Some(mut obstacle) = self.obstacle.take_if(|obstacle| obstacle.batch.id == sender.id)
            && obstacle.batch.epoch == sender.epoch
            && obstacle.batch.first != sender.first
            && obstacle.followers_left > 0
        {
            obstacle.followers_left -= 1;
            return Some((batch.ticket, self.obstacle.insert(obstacle).failure.clone()));
        }
        self.queue.push_back(batch);
        None
    }

    /// Returns true if the driver must keep the lane although it is empty.
    pub fn has_obstacle(&self) -> bool {
        self.obstacle.is_some()
    }

    /// Starts a call with as many batches as it can hold, unless the lane is busy or empty.
    pub fn next_call(&mut self, partition: &TopicPartition) -> Option<(Produce, Flight<T>)> {
        let first = self.queue.front().filter(|_| !self.is_busy)?;
        let transactional_id = first.transactional_id.as_deref().map(str::to_owned);
        let count = self.count_fitting(first).max(1);
        let ends_with_client = self.queue.range(..count).all(|batch| batch.is_acknowledged);
        let senders = self.queue.range(..count).map(|batch| batch.produced.batch.producer).collect();
        let (batches, tickets) =
            self.queue.drain(..count).map(|batch| (batch.produced, batch.ticket)).unzip();
        self.is_busy = true;
        let call = Produce { partition: partition.clone(), transactional_id, batches };
        Some((call, Flight { tickets, ends_with_client, senders }))
    }

    /// Takes the last reply to the call in flight, and passes each outcome that it decides to `answer`.
    pub fn finish(
        &mut self,
        flight: Flight<T>,
        reply: Result<Vec<Result<Option<u64>, LogError>>, Refused>,
        answer: &mut dyn FnMut(T, Outcome),
    ) {
        assert!(self.is_busy, "a lane gets a reply only to its call");
        self.is_busy = false;
        let reply = reply.map_err(|refused| Family::Produce.failure(refused));
        let outcomes = each(Family::Produce, flight.tickets.len(), reply);
        assert_eq!(outcomes.len(), flight.tickets.len(), "the broker answers each batch");
        let mut obstacle: Option<Failure> = None;
        for ((ticket, sender), mut outcome) in flight.tickets.into_iter().zip(flight.senders).zip(outcomes) {
            match (&mut outcome, &obstacle) {
                (Err(failure), None) if failure.code.is_retriable() => {
                    obstacle = Some(failure.clone());
                    self.obstacle = sender.map(|batch| Obstacle {
                        batch,
                        failure: failure.clone(),
                        followers_left: FOLLOWERS_MAX,
                    });
                }
                // The obstacle has caused this gap. A client would take it for a loss of records.
                (Err(failure), Some(cause)) if is_gap(failure.code) => failure.clone_from(cause),
                _ => {}
            }
            answer(ticket, outcome);
        }
        // The client will send the failed batch again, so those behind it must not go first.
        if let Some(failure) = obstacle {
            for batch in self.queue.drain(..) {
                answer(batch.ticket, Err(failure.clone()));
            }
        }
    }

    fn count_fitting(&self, first: &QueuedBatch<T>) -> usize {
        let mut bytes = 0;
        let mut expanded_bytes = 0;
        let mut records = 0;
        for (count, QueuedBatch { produced, transactional_id, .. }) in self.queue.iter().enumerate() {
            bytes += produced.bytes();
            expanded_bytes += produced.expanded_bytes();
            records += produced.batch.records.len();
            let fits =
                bytes <= BATCH_BYTES_MAX && expanded_bytes <= EXPANDED_BYTES_MAX && records <= RECORDS_MAX;
            let is_alike = *transactional_id == first.transactional_id
                && produced.is_transactional == first.produced.is_transactional
                && produced.has_only_changes() == first.produced.has_only_changes();
            if !fits || !is_alike {
                return count;
            }
        }
        self.queue.len()
    }
}

fn is_gap(code: Code) -> bool {
    matches!(code, Code::OutOfOrderSequenceNumber | Code::UnknownProducerId)
}

/// Kafka's idempotent producers have at most five batches in flight.
const FOLLOWERS_MAX: usize = 4;

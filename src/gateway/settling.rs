//! Sends settlements (ack, nack, term and others) to partitions. Each member has one command in
//! flight, and settlements that arrive meanwhile are batched into the next.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use chronon_core::events::{
    Delivery, Disposition, EventsAnswer, EventsCommand, ExtendedCommand, GrantId, Settled, Settlement,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use super::batches::Batches;
use super::topics::{Partition, Refused, Topics};
use crate::flow_control::{Membership, Windows};

/// The batch queues of all recently active members.
#[derive(Debug)]
pub struct Settling {
    topics: Arc<Topics>,
    queues: Mutex<BTreeMap<Membership, BatchQueue>>,
    pub windows: Windows,
}

#[derive(Clone, Debug)]
struct BatchQueue {
    queue: mpsc::Sender<Waiting>,
    /// Limits the number of unanswered settlements.
    room: Arc<Semaphore>,
}

#[derive(Debug)]
struct Waiting {
    room: Option<OwnedSemaphorePermit>,
    /// An empty list only renews the member's lease.
    settlements: Vec<Settlement>,
    /// True if these acknowledge events that the group's filter left out.
    are_filtered: bool,
    reply: oneshot::Sender<Result<Ends, Refused>>,
}

/// A handle to the result of queued settlements.
#[derive(Debug)]
pub struct Begun(oneshot::Receiver<Result<Ends, Refused>>);

/// The results of settlements, and the progress of their consumer group.
#[derive(Debug)]
pub struct Ends {
    /// One result per settlement, in order.
    pub settled: Vec<Settled>,
    /// Every event below this position of the ready sequence is settled or dead.
    pub floor: u64,
    /// No delivery below this position was open as of its op.
    pub in_hand: GrantId,
}

impl Settling {
    pub fn new(topics: Arc<Topics>) -> Arc<Self> {
        Arc::new(Self { topics, queues: Mutex::default(), windows: Windows::default() })
    }

    /// Settles deliveries and waits for the results.
    pub async fn settle(
        self: &Arc<Self>,
        of: &Membership,
        settlements: Vec<Settlement>,
    ) -> Result<Ends, Refused> {
        self.begin(of, settlements).await?.end().await
    }

    /// Queues settlements. They are sent even if the caller drops the handle.
    pub async fn begin(
        self: &Arc<Self>,
        of: &Membership,
        settlements: Vec<Settlement>,
    ) -> Result<Begun, Refused> {
        self.enqueue(of, settlements, false).await
    }

    async fn enqueue(
        self: &Arc<Self>,
        of: &Membership,
        settlements: Vec<Settlement>,
        are_filtered: bool,
    ) -> Result<Begun, Refused> {
        let (reply, answer) = oneshot::channel();
        let count = u32::try_from(settlements.len().min(WAITING_MAX)).unwrap_or(u32::MAX);
        let mut waiting = Waiting { room: None, settlements, are_filtered, reply };
        // Retry with a new queue if this one was just closed for being idle.
        loop {
            let batch_queue = self.batch_queue(of).await?;
            // The semaphore is never closed.
            waiting.room = batch_queue.room.acquire_many_owned(count).await.ok();
            match batch_queue.queue.send(waiting).await {
                Ok(()) => return Ok(Begun(answer)),
                Err(mpsc::error::SendError(back)) => waiting = back,
            }
        }
    }

    /// Acknowledges an event that the group's filter excludes. If the ack is lost, the event is
    /// redelivered and filtered again.
    pub async fn ack_filtered(self: &Arc<Self>, of: &Membership, delivery: &Delivery) {
        self.answer(of, delivery, Disposition::Ack).await;
    }

    /// Releases a delivery that no consumer has seen. If the release is lost, the delivery times
    /// out.
    pub async fn give_back(self: &Arc<Self>, of: &Membership, delivery: &Delivery) {
        self.answer(of, delivery, Disposition::Release).await;
    }

    async fn answer(self: &Arc<Self>, of: &Membership, delivery: &Delivery, disposition: Disposition) {
        let Delivery { grant: GrantId { op, seq }, attempt, .. } = *delivery;
        // The gateway acknowledges on its own only what a filter leaves out.
        let is_filtered = disposition == Disposition::Ack;
        let settlement = Settlement { seq, attempt, granted: op, disposition };
        if let Err(error) = self.enqueue(of, vec![settlement], is_filtered).await {
            tracing::debug!(%error, partition = of.partition, seq, "cannot settle a delivery that was filtered out or never reached its consumer; it stays \
                 open until its lease expires");
        }
    }

    async fn batch_queue(self: &Arc<Self>, of: &Membership) -> Result<BatchQueue, Refused> {
        if let Some(batch_queue) = self.queues().get(of).filter(|batch_queue| !batch_queue.queue.is_closed())
        {
            return Ok(batch_queue.clone());
        }
        let partition = self.topics.partition(of.partition).await?;
        let mut queues = self.queues();
        if queues.len() >= QUEUES_MAX {
            return Err(Refused::Overloaded(format!(
                "this node has reached its limit of {QUEUES_MAX} consumers that settle deliveries; try again later"
            )));
        }
        let (queue, batches) = Batches::new(|waiting: &Waiting| waiting.settlements.len() * SETTLEMENT_BYTES);
        tokio::spawn(run(Arc::clone(self), partition, of.clone(), batches));
        let batch_queue = BatchQueue { queue, room: Arc::new(Semaphore::new(WAITING_MAX)) };
        queues.insert(of.clone(), batch_queue.clone());
        Ok(batch_queue)
    }

    fn queues(&self) -> std::sync::MutexGuard<'_, BTreeMap<Membership, BatchQueue>> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Begun {
    /// Waits for the results.
    pub async fn end(self) -> Result<Ends, Refused> {
        self.0.await.map_err(|_| {
            Refused::Unavailable("this node is shutting down; retry on another node".to_owned())
        })?
    }
}

async fn run(settling: Arc<Settling>, partition: Partition, of: Membership, mut batches: Batches<Waiting>) {
    while timeout(IDLE, batches.wait()).await == Ok(true) {
        send(&settling, &partition, &of, batches.take()).await;
    }
    // Close the queue before removing it, so that a late sender gets its item back and creates a
    // new queue.
    batches.close();
    settling.queues().remove(&of);
    while batches.wait().await {
        send(&settling, &partition, &of, batches.take()).await;
    }
}

/// Sends a batch as one command, and gives each caller its part of the results.
async fn send(settling: &Settling, partition: &Partition, of: &Membership, waiting: Vec<Waiting>) {
    let settlements = || waiting.iter().flat_map(|waiting| &waiting.settlements);
    let mut answer = match execute(&settling.topics, partition, of, &waiting).await {
        Ok(EventsAnswer::Settled { results, floor, in_hand, .. }) => {
            Ok((results.into_iter(), floor, in_hand))
        }
        Ok(other) => Err(Refused::Unavailable(format!("unexpected answer to settlements: {other:?}"))),
        Err(refused) => Err(refused),
    };
    if answer.is_ok() {
        let goes_on = |settlement: &&Settlement| settlement.disposition == Disposition::InProgress;
        let place =
            |settlement: &Settlement| (of.partition, GrantId { op: settlement.granted, seq: settlement.seq });
        settling.windows.settled(of, settlements().filter(|settlement| !goes_on(settlement)).map(place));
        settling.windows.extended_leases(of, settlements().filter(goes_on).map(place));
    }
    for Waiting { settlements, reply, .. } in waiting {
        let _nobody_waits = reply.send(match &mut answer {
            Ok((results, floor, in_hand)) => Ok(Ends {
                settled: results.take(settlements.len()).collect(),
                floor: *floor,
                in_hand: *in_hand,
            }),
            Err(refused) => Err(refused.clone()),
        });
    }
}

/// Executes the settlements, by the command of schema 2 if a filter left any of them out.
async fn execute(
    topics: &Topics,
    partition: &Partition,
    of: &Membership,
    waiting: &[Waiting],
) -> Result<EventsAnswer, Refused> {
    let (topic, group, member) = (&partition.topic.name, &of.group, of.member);
    let plain = || {
        let settlements = waiting.iter().flat_map(|waiting| &waiting.settlements).cloned().collect();
        EventsCommand::Settle { topic: topic.clone(), group: group.clone(), member, settlements, after: None }
    };
    if !waiting.iter().any(|waiting| waiting.are_filtered) {
        return topics.command(partition, &plain()).await.map(|(_, answer)| answer);
    }
    let mut settlements = Vec::new();
    for waiting in waiting {
        settlements.extend(waiting.settlements.iter().map(|one| (one.clone(), waiting.are_filtered)));
    }
    let marked = ExtendedCommand::Settle {
        topic: topic.clone(),
        group: group.clone(),
        member,
        settlements,
        after: None,
    };
    topics.extended_or(partition, &marked, plain).await
}

/// Maximum number of queues. The limit is needed because an acknowledgement may name any member.
const QUEUES_MAX: usize = 20_000;
/// Maximum number of queued settlements per member. Further callers wait.
const WAITING_MAX: usize = 4096;
/// The assumed size of a settlement, including a short reason. It limits a command to 1,024 of
/// them.
const SETTLEMENT_BYTES: usize = 256;
/// Time after which an unused queue is closed.
const IDLE: Duration = Duration::from_secs(60);

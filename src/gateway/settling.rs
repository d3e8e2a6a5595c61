//! How deliveries ended, on its way into partitions: what a member says while a command of it is on its way shares the next one.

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
use crate::flow_control::{Gates, Membership};

/// The ways of all members that have said something lately.
#[derive(Debug)]
pub struct Settling {
    topics: Arc<Topics>,
    ways: Mutex<BTreeMap<Membership, Way>>,
    pub gates: Gates,
}

#[derive(Clone, Debug)]
struct Way {
    queue: mpsc::Sender<Waiting>,
    /// For settlements that have no answer yet.
    room: Arc<Semaphore>,
}

#[derive(Debug)]
struct Waiting {
    room: Option<OwnedSemaphorePermit>,
    /// None at all say only that the member is there.
    settlements: Vec<Settlement>,
    /// True if these acknowledge events that the group's filter left out.
    are_filtered: bool,
    told: oneshot::Sender<Result<Ends, Refused>>,
}

/// Settlements on their way.
#[derive(Debug)]
pub struct Begun(oneshot::Receiver<Result<Ends, Refused>>);

/// What became of settlements, and how far their consumer group is.
#[derive(Debug)]
pub struct Ends {
    /// In their order.
    pub settled: Vec<Settled>,
    /// Everything below this place of the ready sequence is settled or dead.
    pub floor: u64,
    /// Nothing below this place is in hand, as of its op.
    pub in_hand: GrantId,
}

impl Settling {
    pub fn new(topics: Arc<Topics>) -> Arc<Self> {
        Arc::new(Self { topics, ways: Mutex::default(), gates: Gates::default() })
    }

    /// Settles deliveries.
    pub async fn settle(
        self: &Arc<Self>,
        of: &Membership,
        settlements: Vec<Settlement>,
    ) -> Result<Ends, Refused> {
        self.begin(of, settlements).await?.end().await
    }

    /// Puts settlements on their way, which they go whether anybody waits for their ends or not.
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
        let (told, answer) = oneshot::channel();
        let count = u32::try_from(settlements.len().min(WAITING_MAX)).unwrap_or(u32::MAX);
        let mut waiting = Waiting { room: None, settlements, are_filtered, told };
        // A way that was closed for want of use is made again.
        loop {
            let way = self.way(of).await?;
            // Nobody closes it.
            waiting.room = way.room.acquire_many_owned(count).await.ok();
            match way.queue.send(waiting).await {
                Ok(()) => return Ok(Begun(answer)),
                Err(mpsc::error::SendError(back)) => waiting = back,
            }
        }
    }

    /// Acknowledges what its consumer group is not for. One that does not arrive is delivered again, and left out again.
    pub async fn leave_out(self: &Arc<Self>, of: &Membership, delivery: &Delivery) {
        self.answer(of, delivery, Disposition::Ack).await;
    }

    /// Gives back what nobody has seen. One that does not arrive is not settled in time.
    pub async fn give_back(self: &Arc<Self>, of: &Membership, delivery: &Delivery) {
        self.answer(of, delivery, Disposition::Release).await;
    }

    async fn answer(self: &Arc<Self>, of: &Membership, delivery: &Delivery, disposition: Disposition) {
        let Delivery { grant: GrantId { op, seq }, attempt, .. } = *delivery;
        // The gateway acknowledges on its own only what a filter leaves out.
        let is_filtered = disposition == Disposition::Ack;
        let settlement = Settlement { seq, attempt, granted: op, disposition };
        if let Err(error) = self.enqueue(of, vec![settlement], is_filtered).await {
            tracing::debug!(%error, partition = of.partition, seq, "a delivery that nobody is to see is still open");
        }
    }

    async fn way(self: &Arc<Self>, of: &Membership) -> Result<Way, Refused> {
        if let Some(way) = self.ways().get(of).filter(|way| !way.queue.is_closed()) {
            return Ok(way.clone());
        }
        let partition = self.topics.partition(of.partition).await?;
        let mut ways = self.ways();
        if ways.len() >= WAYS_MAX {
            return Err(Refused::Overloaded(format!(
                "{WAYS_MAX} members of consumer groups settle deliveries here already; try again later"
            )));
        }
        let (queue, batches) = Batches::new(|waiting: &Waiting| waiting.settlements.len() * SETTLEMENT_BYTES);
        tokio::spawn(run(Arc::clone(self), partition, of.clone(), batches));
        let way = Way { queue, room: Arc::new(Semaphore::new(WAITING_MAX)) };
        ways.insert(of.clone(), way.clone());
        Ok(way)
    }

    fn ways(&self) -> std::sync::MutexGuard<'_, BTreeMap<Membership, Way>> {
        self.ways.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Begun {
    /// Waits for what becomes of them.
    pub async fn end(self) -> Result<Ends, Refused> {
        self.0.await.map_err(|_| Refused::Unavailable("the gateway stops".to_owned()))?
    }
}

async fn run(settling: Arc<Settling>, partition: Partition, of: Membership, mut batches: Batches<Waiting>) {
    while timeout(IDLE, batches.wait()).await == Ok(true) {
        send(&settling, &partition, &of, batches.take()).await;
    }
    // Closed before it is forgotten: what comes now is given back to its sender, who makes another way.
    batches.close();
    settling.ways().remove(&of);
    while batches.wait().await {
        send(&settling, &partition, &of, batches.take()).await;
    }
}

/// Makes one command of all that waits, and tells each what became of its part.
async fn send(settling: &Settling, partition: &Partition, of: &Membership, waiting: Vec<Waiting>) {
    let settlements = || waiting.iter().flat_map(|waiting| &waiting.settlements);
    let mut answer = match execute(&settling.topics, partition, of, &waiting).await {
        Ok(EventsAnswer::Settled { results, floor, in_hand, .. }) => {
            Ok((results.into_iter(), floor, in_hand))
        }
        Ok(other) => Err(Refused::Unavailable(format!("settlements were answered with {other:?}"))),
        Err(refused) => Err(refused),
    };
    if answer.is_ok() {
        let goes_on = |settlement: &&Settlement| settlement.disposition == Disposition::InProgress;
        let place =
            |settlement: &Settlement| (of.partition, GrantId { op: settlement.granted, seq: settlement.seq });
        settling.gates.settled(of, settlements().filter(|settlement| !goes_on(settlement)).map(place));
        settling.gates.prolonged(of, settlements().filter(goes_on).map(place));
    }
    for Waiting { settlements, told, .. } in waiting {
        let _nobody_waits = told.send(match &mut answer {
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

/// Members that have said something lately, at most: an acknowledgement may name any member.
const WAYS_MAX: usize = 20_000;
/// Settlements of a member that wait, at most: who settles more waits.
const WAITING_MAX: usize = 4096;
/// What a settlement counts for in a command, with some words on why: so one has 1,024 at most.
const SETTLEMENT_BYTES: usize = 256;
/// A way that nobody takes for so long is closed.
const IDLE: Duration = Duration::from_secs(60);

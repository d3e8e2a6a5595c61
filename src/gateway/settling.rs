//! How deliveries ended, on its way into partitions: what a member says while a command of it is on its way shares the next one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use chronon_core::events::{
    Delivery, Disposition, EventsAnswer, EventsCommand, GrantPlace, MemberId, Settled, Settlement,
};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::gate::Gates;
use super::topics::{Partition, Refused, Topics};

/// A member of a consumer group in one partition.
#[derive(Clone, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub(super) struct Membership {
    pub partition: i32,
    pub group: String,
    pub member: MemberId,
}

/// The ways of all members that have said something lately.
#[derive(Debug)]
pub(super) struct Settling {
    topics: Arc<Topics>,
    ways: Mutex<BTreeMap<Membership, mpsc::Sender<Waiting>>>,
    pub gates: Gates,
}

#[derive(Debug)]
struct Waiting {
    /// None says only that the member is there.
    settlement: Option<Settlement>,
    told: oneshot::Sender<Result<End, Refused>>,
}

/// A settlement on its way.
#[derive(Debug)]
pub(super) struct Begun(oneshot::Receiver<Result<End, Refused>>);

/// What became of a settlement, and how far its consumer group is.
#[derive(Debug)]
pub(super) struct End {
    pub settled: Settled,
    /// Everything below this place of the ready sequence is settled or dead.
    pub floor: u64,
    /// Nothing below this place is in hand, as of its op.
    pub in_hand: GrantPlace,
}

impl Settling {
    pub(super) fn new(topics: Arc<Topics>) -> Arc<Self> {
        Arc::new(Self { topics, ways: Mutex::default(), gates: Gates::default() })
    }

    /// Settles a delivery.
    pub(super) async fn settle(
        self: &Arc<Self>,
        of: &Membership,
        settlement: Option<Settlement>,
    ) -> Result<End, Refused> {
        self.begin(of, settlement).await?.end().await
    }

    /// Puts a settlement on its way, which it goes whether anybody waits for its end or not.
    pub(super) async fn begin(
        self: &Arc<Self>,
        of: &Membership,
        settlement: Option<Settlement>,
    ) -> Result<Begun, Refused> {
        let (told, answer) = oneshot::channel();
        let mut waiting = Waiting { settlement, told };
        // A way that was closed for want of use is made again.
        loop {
            let way = self.way(of).await?;
            match way.send(waiting).await {
                Ok(()) => return Ok(Begun(answer)),
                Err(mpsc::error::SendError(back)) => waiting = back,
            }
        }
    }

    /// Acknowledges what its consumer group is not for. One that does not arrive is delivered again, and left out again.
    pub(super) async fn leave_out(self: &Arc<Self>, of: &Membership, delivery: &Delivery) {
        self.answer(of, delivery, Disposition::Ack).await;
    }

    /// Gives back what nobody has seen. One that does not arrive is not settled in time.
    pub(super) async fn give_back(self: &Arc<Self>, of: &Membership, delivery: &Delivery) {
        self.answer(of, delivery, Disposition::Release).await;
    }

    async fn answer(self: &Arc<Self>, of: &Membership, delivery: &Delivery, disposition: Disposition) {
        let Delivery { grant: GrantPlace { op, seq }, attempt, .. } = *delivery;
        let settlement = Settlement { seq, attempt, granted: op, disposition };
        if let Err(error) = self.begin(of, Some(settlement)).await {
            tracing::debug!(%error, partition = of.partition, seq, "a delivery that nobody is to see is still open");
        }
    }

    async fn way(self: &Arc<Self>, of: &Membership) -> Result<mpsc::Sender<Waiting>, Refused> {
        if let Some(way) = self.ways().get(of).filter(|way| !way.is_closed()) {
            return Ok(way.clone());
        }
        let partition = self.topics.partition(of.partition).await?;
        let mut ways = self.ways();
        if ways.len() >= WAYS_MAX {
            return Err(Refused::Overloaded(format!(
                "{WAYS_MAX} members of consumer groups settle deliveries here already; try again later"
            )));
        }
        let (sender, queue) = mpsc::channel(QUEUE_MAX);
        tokio::spawn(run(Arc::clone(self), partition, of.clone(), queue));
        ways.insert(of.clone(), sender.clone());
        Ok(sender)
    }

    fn ways(&self) -> std::sync::MutexGuard<'_, BTreeMap<Membership, mpsc::Sender<Waiting>>> {
        self.ways.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Begun {
    /// Waits for what becomes of it.
    pub(super) async fn end(self) -> Result<End, Refused> {
        self.0.await.map_err(|_| Refused::Unavailable("the gateway stops".to_owned()))?
    }
}

async fn run(
    settling: Arc<Settling>,
    partition: Partition,
    of: Membership,
    mut queue: mpsc::Receiver<Waiting>,
) {
    let mut waiting = Vec::new();
    while let Ok(count @ 1..) = timeout(IDLE, queue.recv_many(&mut waiting, SETTLEMENTS_MAX)).await {
        tracing::trace!(count, "settlements");
        let (settlements, told): (Vec<_>, Vec<_>) =
            waiting.drain(..).map(|waiting| (waiting.settlement, waiting.told)).unzip();
        let command = EventsCommand::Settle {
            topic: partition.topic.name.clone(),
            group: of.group.clone(),
            member: of.member,
            settlements: settlements.iter().flatten().cloned().collect(),
            after: None,
        };
        let answer = match settling.topics.command(&partition, &command).await {
            Ok((_, EventsAnswer::Settled { results, floor, in_hand, .. })) => Ok((results, floor, in_hand)),
            Ok((_, other)) => Err(Refused::Unavailable(format!("settlements were answered with {other:?}"))),
            Err(refused) => Err(refused),
        };
        match answer {
            Ok((results, floor, in_hand)) => {
                let goes_on = |settlement: &&Settlement| settlement.disposition == Disposition::InProgress;
                let (go_on, ended): (Vec<_>, Vec<_>) = settlements.iter().flatten().partition(goes_on);
                let place = |settlement: &Settlement| {
                    (of.partition, GrantPlace { op: settlement.granted, seq: settlement.seq })
                };
                settling.gates.settled(of.member, ended.into_iter().map(place));
                settling.gates.prolonged(of.member, go_on.into_iter().map(place));
                let mut results = results.into_iter();
                for (settlement, told) in settlements.iter().zip(told) {
                    let settled = settlement.as_ref().and_then(|_| results.next()).unwrap_or(Settled::Done);
                    let _nobody_waits = told.send(Ok(End { settled, floor, in_hand }));
                }
            }
            Err(refused) => {
                for told in told {
                    let _nobody_waits = told.send(Err(refused.clone()));
                }
            }
        }
    }
    // Closed before it is forgotten: what comes now is given back to its sender, who makes another way.
    queue.close();
    settling.ways().remove(&of);
    while let Some(late) = queue.recv().await {
        let _nobody_waits = late.told.send(Err(Refused::Unavailable("try again".to_owned())));
    }
}

/// Members that have said something lately, at most: an acknowledgement may name any member.
const WAYS_MAX: usize = 20_000;
/// Settlements that wait, at most: who settles more waits.
const QUEUE_MAX: usize = 4096;
/// Of one command.
const SETTLEMENTS_MAX: usize = 1024;
/// A way that nobody takes for so long is closed.
const IDLE: Duration = Duration::from_secs(60);

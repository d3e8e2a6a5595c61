//! Workers that ask for each of their deliveries: members of consumer groups to which nothing comes by itself.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use chronon_core::events::{
    Deliveries, Delivery, Disposition, EventsAnswer, EventsCommand, EventsQuery, EventsView, GroupOptions,
    MemberId, Settlement,
};
use chronon_core::types::Nanos;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::consuming::{Delivered, late};
use super::payloads::Payloads;
use super::settling::Settling;
use super::topics::{Partition, Refused, Topics};
use crate::flow_control::Membership;
use crate::long_poll::Heralds;
use chronon_server::metrics::GatewayMetrics;
use chronon_wire::limits::{ANSWER_BYTES_MAX, delivery_bytes};

/// What a worker wants.
#[derive(Clone, Debug)]
pub struct Pull {
    pub group: String,
    /// Of a group that is made by it.
    pub options: GroupOptions,
    /// Whether a group that is there is to have these options.
    pub insists: bool,
    pub member: MemberId,
    pub count: u32,
    pub wait: Duration,
}

/// The answer to a claim. It fits a default gRPC client, unless its only delivery is too long for that.
#[derive(Debug, Default)]
struct Claimed {
    deliveries: Vec<Delivered>,
    bytes: usize,
    /// True once a delivery did not fit.
    is_full: bool,
}

/// What all workers share.
#[derive(Debug)]
pub struct Pulling {
    topics: Arc<Topics>,
    payloads: Arc<Payloads>,
    settling: Arc<Settling>,
    metrics: GatewayMetrics,
    heralds: Arc<Heralds>,
    /// So that none of a topic's partitions always comes first.
    turn: AtomicUsize,
    /// By partition and name: what consumer groups were made with that somebody has claimed from.
    known: Mutex<BTreeMap<(i32, String), GroupOptions>>,
}

impl Pulling {
    pub fn new(
        topics: Arc<Topics>,
        payloads: Arc<Payloads>,
        settling: Arc<Settling>,
        metrics: GatewayMetrics,
    ) -> Self {
        let (heralds, turn, known) = (Arc::default(), AtomicUsize::new(0), Mutex::default());
        Self { topics, payloads, settling, metrics, heralds, turn, known }
    }

    /// Claims deliveries of these partitions, or waits until there is one, or none for as long as it may.
    pub async fn claim(
        self: &Arc<Self>,
        mut partitions: Vec<Partition>,
        wanted: &Pull,
    ) -> Result<Vec<Delivered>, Refused> {
        let deadline = Instant::now() + wanted.wait;
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let count = partitions.len().max(1);
        partitions.rotate_left(turn % count);
        loop {
            let claimed = self.claim_or_release(partitions.clone(), wanted.clone()).await?;
            if !claimed.is_empty() || Instant::now() >= deadline {
                return Ok(claimed);
            }
            self.await_news(&partitions, wanted, deadline).await?;
        }
    }

    /// Claims in a task of its own, which releases the deliveries if the call is cancelled meanwhile.
    async fn claim_or_release(
        self: &Arc<Self>,
        partitions: Vec<Partition>,
        wanted: Pull,
    ) -> Result<Vec<Delivered>, Refused> {
        let (pulling, (answer, answered)) = (Arc::clone(self), oneshot::channel());
        tokio::spawn(async move {
            if let Err(Ok(unseen)) = answer.send(pulling.claim_now(&partitions, &wanted).await) {
                for of_one in unseen.chunk_by(|one, next| one.membership == next.membership) {
                    let settlements = of_one.iter().map(|unseen| release(&unseen.delivery)).collect();
                    pulling.give_back(&of_one[0].membership, settlements).await;
                }
            }
        });
        answered.await.map_err(|_| Refused::Unavailable("the gateway stops".to_owned()))?
    }

    /// What there is now. Of partitions that have nothing, no entry is made.
    async fn claim_now(&self, partitions: &[Partition], wanted: &Pull) -> Result<Vec<Delivered>, Refused> {
        let mut claimed = Claimed::default();
        for partition in partitions {
            let count =
                wanted.count.saturating_sub(u32::try_from(claimed.deliveries.len()).unwrap_or(u32::MAX));
            if count == 0 || claimed.is_full {
                break;
            }
            match self.claim_of(partition, wanted, count, &mut claimed).await {
                Ok(()) => {}
                Err(error) if claimed.deliveries.is_empty() => return Err(error),
                // What was claimed already is told.
                Err(error) => {
                    tracing::debug!(%error, partition = partition.id, "nothing is claimed");
                    break;
                }
            }
        }
        Ok(claimed.deliveries)
    }

    async fn claim_of(
        &self,
        partition: &Partition,
        wanted: &Pull,
        count: u32,
        claimed: &mut Claimed,
    ) -> Result<(), Refused> {
        let (topic, group) = (partition.topic.name.clone(), wanted.group.clone());
        let question = EventsQuery::Buffered { topic: topic.clone(), group: group.clone() };
        let name = (partition.id, group.clone());
        let known = self.known().get(&name).cloned();
        let (options, insists, member) = (wanted.options.clone(), wanted.insists, wanted.member);
        let is_same = known
            .as_ref()
            .is_some_and(|known| GroupOptions { start: known.start, ..options.clone() } == *known);
        // Who insists on other options is refused, whether there is something or not.
        let is_asked = insists && !is_same;
        if !is_asked && self.topics.view(partition, question).await? == EventsView::Buffered(false) {
            return Ok(());
        }
        let lease = lease(known.map_or(options.ack_timeout, |known| known.ack_timeout));
        let claim = EventsCommand::Claim { topic, group, options, insists, member, count, lease };
        let (options, granted) = match self.topics.command(partition, &claim).await? {
            (_, EventsAnswer::Claimed { options, granted }) => (options, granted),
            (_, other) => return Err(Refused::Unavailable(format!("a claim was answered with {other:?}"))),
        };
        self.note(name, &options);
        if lease < self::lease(options.ack_timeout) {
            self.stay(partition, wanted, &options).await?;
        }
        self.read(partition, wanted, &options, granted, claimed).await;
        Ok(())
    }

    /// The group was made with a longer lease than was asked for: the worker is a member for as long as what it has may be open.
    async fn stay(
        &self,
        partition: &Partition,
        wanted: &Pull,
        options: &GroupOptions,
    ) -> Result<(), Refused> {
        let attach = EventsCommand::Attach {
            topic: partition.topic.name.clone(),
            group: wanted.group.clone(),
            options: options.clone(),
            insists: false,
            member: wanted.member,
            credits: 0,
            lease: lease(options.ack_timeout),
        };
        self.topics.command(partition, &attach).await.map(|_| ())
    }

    async fn read(
        &self,
        partition: &Partition,
        wanted: &Pull,
        options: &GroupOptions,
        granted: Deliveries,
        claimed: &mut Claimed,
    ) {
        let (group, member) = (wanted.group.clone(), wanted.member);
        let membership = Arc::new(Membership { partition: partition.id, group, member });
        let heard = Instant::now();
        let mut granted = granted.deliveries.into_iter();
        while let Some(delivery) = granted.next() {
            match self.payloads.next(partition.group, delivery.stored).await {
                Ok((_, event)) if !options.want(&event) => {
                    self.settling.leave_out(&membership, &delivery).await;
                }
                Ok((accepted, event)) => {
                    claimed.bytes += delivery_bytes(&event, &partition.topic.name, &wanted.group);
                    if claimed.bytes > ANSWER_BYTES_MAX && !claimed.deliveries.is_empty() {
                        claimed.is_full = true;
                        let rest = [&delivery].into_iter().chain(granted.as_slice()).map(release).collect();
                        return self.give_back(&membership, rest).await;
                    }
                    self.metrics.delivered(delivery.attempt, late(accepted, delivery.due_ms));
                    let (partition, membership) = (partition.clone(), Arc::clone(&membership));
                    let ack_timeout = options.ack_timeout;
                    claimed.deliveries.push(Delivered {
                        partition,
                        membership,
                        delivery,
                        ack_timeout,
                        accepted,
                        event,
                        heard,
                    });
                }
                Err(error) => {
                    let offset = delivery.offset;
                    tracing::warn!(%error, partition = partition.id, offset, "what was claimed cannot be read, and is delivered again once its lease is over");
                }
            }
        }
    }

    /// Returns deliveries that the worker will not see. The replicated state does not know how long a
    /// delivery is, so a claim is granted by count and trimmed afterwards.
    async fn give_back(&self, of: &Membership, releases: Vec<Settlement>) {
        // The worker's next claim is to find them, so this waits for the commit.
        if let Err(error) = self.settling.settle(of, releases).await {
            tracing::warn!(%error, partition = of.partition, "deliveries that a claim did not return stay open until their leases end");
        }
    }

    /// A group keeps what it was made with. One that was made anew is asked for its options when somebody gets something of it.
    fn note(&self, name: (i32, String), options: &GroupOptions) {
        let mut known = self.known();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(name, options.clone());
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<(i32, String), GroupOptions>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn await_news(
        &self,
        partitions: &[Partition],
        wanted: &Pull,
        deadline: Instant,
    ) -> Result<(), Refused> {
        // Others may have been faster, or what is buffered is of no use any more.
        sleep(PAUSE).await;
        let mut waiting = JoinSet::new();
        for partition in partitions {
            let herald = self.heralds.herald(&self.topics, partition, &wanted.group)?;
            waiting.spawn(async move { herald.news().await });
        }
        let left = deadline.saturating_duration_since(Instant::now());
        // The deadline is looked at by who asked.
        drop(timeout(left, waiting.join_next()).await);
        Ok(())
    }
}

/// The settlement that ends a delivery without spending its attempt.
fn release(Delivery { grant, attempt, .. }: &Delivery) -> Settlement {
    Settlement { seq: grant.seq, attempt: *attempt, granted: grant.op, disposition: Disposition::Release }
}

/// A worker is a member for as long as a delivery may be open with it, and somewhat longer; an hour at most.
fn lease(ack_timeout: Nanos) -> Nanos {
    Nanos::from_nanos(ack_timeout.as_nanos().saturating_add(LINGERS.as_nanos())).min(LEASE_MAX)
}

const LINGERS: Nanos = Nanos::from_secs(15);
const LEASE_MAX: Nanos = Nanos::from_secs(3600);
/// Consumer groups, each in one partition, whose options are remembered.
const KNOWN_MAX: usize = 10_000;
/// Between two claims of one worker that found nothing.
const PAUSE: Duration = Duration::from_millis(20);

//! Pull consumption: workers claim deliveries from a consumer group explicitly, with long polling.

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
use crate::long_poll::Watchers;
use chronon_server::metrics::GatewayMetrics;
use chronon_wire::limits::{ANSWER_BYTES_MAX, delivery_bytes};

/// The parameters of a claim.
#[derive(Clone, Debug)]
pub struct Pull {
    pub group: String,
    /// The options with which the consumer group is created if it does not exist.
    pub options: GroupOptions,
    /// True if an existing group must have the same options.
    pub insists: bool,
    pub member: MemberId,
    pub count: u32,
    pub wait: Duration,
}

/// The answer to a claim. It fits a default gRPC client, unless its only delivery is too long for
/// that.
#[derive(Debug, Default)]
struct Claimed {
    deliveries: Vec<Delivered>,
    bytes: usize,
    /// True once a delivery did not fit.
    is_full: bool,
}

/// The state shared by all pull workers.
#[derive(Debug)]
pub struct Pulling {
    topics: Arc<Topics>,
    payloads: Arc<Payloads>,
    settling: Arc<Settling>,
    metrics: GatewayMetrics,
    watchers: Arc<Watchers>,
    /// A counter that rotates the first partition tried, for fairness.
    turn: AtomicUsize,
    /// The cached options of consumer groups, by partition and name.
    known: Mutex<BTreeMap<(i32, String), GroupOptions>>,
}

impl Pulling {
    pub fn new(
        topics: Arc<Topics>,
        payloads: Arc<Payloads>,
        settling: Arc<Settling>,
        metrics: GatewayMetrics,
    ) -> Self {
        let (watchers, turn, known) = (Arc::default(), AtomicUsize::new(0), Mutex::default());
        Self { topics, payloads, settling, metrics, watchers, turn, known }
    }

    /// Claims deliveries from `partitions`, waiting up to `wanted.wait` for the first one.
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
            self.long_poll(&partitions, wanted, deadline).await?;
        }
    }

    /// Claims in a task of its own, which releases the deliveries if the call is cancelled
    /// meanwhile.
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
        answered.await.map_err(|_| {
            Refused::Unavailable("this node is shutting down; retry on another node".to_owned())
        })?
    }

    /// Claims what is available now. Skips empty partitions, so as not to write a log entry for
    /// them.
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
                // Return what has been claimed already.
                Err(error) => {
                    tracing::debug!(%error, partition = partition.id, "cannot claim events from a partition; returning only those already claimed");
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
        // Send the claim even if the group is empty, so that conflicting options are rejected.
        let is_asked = insists && !is_same;
        if !is_asked && self.topics.view(partition, question).await? == EventsView::Buffered(false) {
            return Ok(());
        }
        let lease = lease(known.map_or(options.ack_timeout, |known| known.ack_timeout));
        let claim = EventsCommand::Claim { topic, group, options, insists, member, count, lease };
        let (options, granted) = match self.topics.command(partition, &claim).await? {
            (_, EventsAnswer::Claimed { options, granted }) => (options, granted),
            (_, other) => {
                return Err(Refused::Unavailable(format!("unexpected answer to a claim: {other:?}")));
            }
        };
        self.note(name, &options);
        if lease < self::lease(options.ack_timeout) {
            self.renew_lease(partition, wanted, &options).await?;
        }
        self.read(partition, wanted, &options, granted, claimed).await;
        Ok(())
    }

    /// Extends the worker's membership if the group's ack timeout is longer than assumed. The
    /// membership must outlast its open deliveries.
    async fn renew_lease(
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
        let received = Instant::now();
        let mut granted = granted.deliveries.into_iter();
        while let Some(delivery) = granted.next() {
            match self.payloads.next(partition.group, delivery.stored).await {
                Ok((_, event)) if !options.want(&event) => {
                    self.settling.ack_filtered(&membership, &delivery).await;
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
                        received,
                    });
                }
                Err(error) => {
                    let offset = delivery.offset;
                    tracing::warn!(%error, partition = partition.id, offset, "cannot read a claimed event; it will be redelivered when its lease expires");
                }
            }
        }
    }

    /// Returns deliveries that the worker will not see. The replicated state does not know how long
    /// a delivery is, so a claim is granted by count and trimmed afterwards.
    async fn give_back(&self, of: &Membership, releases: Vec<Settlement>) {
        // Wait for the commit, so that the worker's next claim finds them.
        if let Err(error) = self.settling.settle(of, releases).await {
            tracing::warn!(%error, partition = of.partition, "cannot release deliveries that were claimed but not returned to the worker; no other \
                 worker gets them until their leases end");
        }
    }

    /// Caches a group's options. If the group is recreated, the next claim sent to it refreshes
    /// them.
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

    async fn long_poll(
        &self,
        partitions: &[Partition],
        wanted: &Pull,
        deadline: Instant,
    ) -> Result<(), Refused> {
        // Avoid a busy loop: other workers may have won the events, or the buffered ones may be
        // obsolete.
        sleep(PAUSE).await;
        let mut waiting = JoinSet::new();
        for partition in partitions {
            let watcher = self.watchers.watcher(&self.topics, partition, &wanted.group)?;
            waiting.spawn(async move { watcher.news().await });
        }
        let left = deadline.saturating_duration_since(Instant::now());
        // The caller checks the deadline.
        drop(timeout(left, waiting.join_next()).await);
        Ok(())
    }
}

/// The settlement that ends a delivery without spending its attempt.
fn release(Delivery { grant, attempt, .. }: &Delivery) -> Settlement {
    Settlement { seq: grant.seq, attempt: *attempt, granted: grant.op, disposition: Disposition::Release }
}

/// Returns a worker's membership lease: somewhat longer than the ack timeout, and at most an hour.
fn lease(ack_timeout: Nanos) -> Nanos {
    Nanos::from_nanos(ack_timeout.as_nanos().saturating_add(LINGERS.as_nanos())).min(LEASE_MAX)
}

const LINGERS: Nanos = Nanos::from_secs(15);
const LEASE_MAX: Nanos = Nanos::from_secs(3600);
/// Maximum number of cached group options.
const KNOWN_MAX: usize = 10_000;
/// The pause after a claim that found nothing.
const PAUSE: Duration = Duration::from_millis(20);

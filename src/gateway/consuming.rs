//! Subscriptions: a member of a consumer group in each partition, whose deliveries come together in one stream.
//!
//! What is granted to the member is in the state of every replica, so it is read from the own one, which tells when there is more.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use chronon_core::events::{
    Delivery, EventsAnswer, EventsCommand, EventsQuery, EventsView, GrantId, GroupOptions, MemberId, NewEvent,
};
use chronon_core::types::{Nanos, Op, Timestamp};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::payloads::Payloads;
use super::settling::Settling;
use super::topics::{Partition, Refused, Topics};
use super::trace_context::Traced;
use crate::drain::Leaving;
use crate::flow_control::{Entry, Gate, Membership};
use chronon_server::metrics::GatewayMetrics;
use chronon_server::status_cell::StatusCell;

/// What a subscriber wants.
#[derive(Clone, Debug)]
pub struct Subscription {
    pub group: String,
    /// Of a group that is made by it.
    pub options: GroupOptions,
    /// Whether a group that is there is to have these options.
    pub insists: bool,
    pub member: MemberId,
    pub credits: u32,
    /// Whether somebody may go on as this member: then nobody says that it goes.
    pub stays: bool,
}

/// A delivery with what is delivered.
#[derive(Debug)]
pub struct Delivered {
    pub partition: Partition,
    pub membership: Arc<Membership>,
    pub delivery: Delivery,
    /// How long it may be open.
    pub ack_timeout: Nanos,
    /// When the event was accepted: with its place, that names it among the events of all clusters.
    pub accepted: Timestamp,
    pub event: NewEvent,
    /// When the gateway heard of the delivery.
    pub heard: Instant,
}

impl Delivered {
    /// What the cluster takes for the present: this machine's clock may be off.
    pub fn present(&self) -> Timestamp {
        let granted = self.delivery.until.as_nanos().saturating_sub(self.ack_timeout.as_nanos());
        let since = u64::try_from(self.heard.elapsed().as_nanos()).unwrap_or(u64::MAX);
        Timestamp::from_nanos(granted.saturating_add(since))
    }
}

/// What a member begins with.
struct Attached {
    op: Op,
    /// How its consumer group behaves.
    options: GroupOptions,
    open: Vec<Delivery>,
}

/// What all subscriptions share.
#[derive(Debug)]
pub struct Consuming {
    pub topics: Arc<Topics>,
    pub payloads: Arc<Payloads>,
    pub settling: Arc<Settling>,
    pub metrics: GatewayMetrics,
    pub status: StatusCell,
    pub leaving: Leaving,
}

impl Consuming {
    /// Delivers what the partition grants, until nobody takes it any more.
    pub async fn consume(
        self: Arc<Self>,
        partition: Partition,
        wanted: Subscription,
        gate: Arc<Gate>,
        out: mpsc::Sender<Result<Delivered, Refused>>,
    ) {
        let membership = Arc::new(Membership {
            partition: partition.id,
            group: wanted.group.clone(),
            member: wanted.member,
        });
        let _guest = self.leaving.enter();
        self.metrics.members.inc();
        let begun = Mutex::default();
        let delivering = self.deliver(&partition, wanted.clone(), &membership, &gate, (&out, &begun));
        let mut stays = wanted.stays;
        let ended = tokio::select! {
            () = gate.is_replaced() => Err(Refused::Replaced),
            ended = delivering => ended,
            ended = self.stay(&membership) => ended,
            () = self.recount(&partition, &membership, &gate) => Ok(()),
            () = out.closed() => Ok(()),
            why = self.leaving.goes() => Err(Refused::Unavailable(why)),
            // An endpoint has nowhere else to go while its partition is led here.
            why = self.leaving.is_cut_off(), if !wanted.stays => {
                // A goodbye might arrive when the member has long gone on at another gateway.
                stays = true;
                Err(Refused::Unavailable(why))
            }
        };
        self.metrics.members.dec();
        if let Err(error) = ended {
            let _nobody_listens = out.send(Err(error)).await;
        }
        if !stays && self.settling.gates.is_of(&membership, &gate) {
            let begun = *begun.lock().unwrap_or_else(PoisonError::into_inner);
            self.detach(&partition, wanted.group, wanted.member, begun).await;
        }
    }

    /// A member goes. What was granted to it later than `begun` nobody has seen.
    pub async fn detach(&self, partition: &Partition, group: String, member: MemberId, begun: GrantId) {
        let detach = EventsCommand::Detach { topic: partition.topic.name.clone(), group, member, begun };
        if let Err(error) = self.topics.command(partition, &detach).await {
            tracing::debug!(%error, partition = partition.id, "a member is left to its lease");
        }
    }

    /// What was published. Its payload may lie elsewhere by now: a slow consumer is told of its deliveries long before it gets them.
    async fn read(
        &self,
        partition: &Partition,
        wanted: &Subscription,
        delivery: &Delivery,
    ) -> Result<(Timestamp, NewEvent), Refused> {
        let read = self.payloads.next(partition.group, delivery.stored).await;
        let Err(error) = read else { return read };
        let (topic, group, member) = (partition.topic.name.clone(), wanted.group.clone(), wanted.member);
        let GrantId { op, seq } = delivery.grant;
        let after = match seq.checked_sub(1) {
            Some(seq) => GrantId { op, seq },
            None => GrantId { op: op.previous().unwrap_or_default(), seq: u64::MAX },
        };
        let question = EventsQuery::Deliveries { topic, group, member, after };
        let EventsView::Deliveries(open) = self.topics.view(partition, question).await? else {
            return Err(error);
        };
        let still = open.deliveries.iter().find(|open| open.grant == delivery.grant);
        match still.filter(|still| still.stored != delivery.stored) {
            Some(Delivery { stored, .. }) => self.payloads.next(partition.group, *stored).await,
            None => Err(error),
        }
    }

    /// Hands deliveries out; `begun` is the latest of them.
    async fn deliver(
        &self,
        partition: &Partition,
        mut wanted: Subscription,
        membership: &Arc<Membership>,
        gate: &Gate,
        (out, begun): (&mpsc::Sender<Result<Delivered, Refused>>, &Mutex<GrantId>),
    ) -> Result<(), Refused> {
        let Attached { op: mut attached, options, mut open } = self.attach(partition, &wanted).await?;
        let lease = Duration::from_nanos(options.ack_timeout.as_nanos());
        let mut after = GrantId::default();
        loop {
            let heard = Instant::now();
            for delivery in open {
                let grant = delivery.grant;
                after = after.max(grant);
                // A replica that was cut off hears of what others have had since.
                if is_over(delivery.until) && self.status.tells_time() {
                    tracing::debug!(
                        partition = partition.id,
                        seq = grant.seq,
                        "a delivery was over before it came"
                    );
                    continue;
                }
                let (accepted, event) = self.read(partition, &wanted, &delivery).await?;
                if !options.want(&event) {
                    self.settling.leave_out(membership, &delivery).await;
                    continue;
                }
                let entry = gate.enter((partition.id, grant), heard, lease).await;
                if entry == Entry::Over && wanted.credits > 0 {
                    wanted.credits = 0;
                    self.set_credits(partition, &wanted).await?;
                }
                if entry != Entry::Open {
                    self.settling.give_back(membership, &delivery).await;
                    continue;
                }
                self.metrics.delivered(delivery.attempt, late(accepted, delivery.due_ms));
                if let Some(traced) = Traced::of(&event) {
                    traced.delivered(partition, &wanted.group, &delivery);
                }
                let (partition, membership) = (partition.clone(), Arc::clone(membership));
                let ack_timeout = options.ack_timeout;
                let delivered =
                    Delivered { partition, membership, delivery, ack_timeout, accepted, event, heard };
                if out.send(Ok(delivered)).await.is_err() {
                    return Ok(());
                }
                let mut begun = begun.lock().unwrap_or_else(PoisonError::into_inner);
                *begun = grant.max(*begun);
            }
            let (topic, group, member) = (partition.topic.name.clone(), wanted.group.clone(), wanted.member);
            let question = EventsQuery::Deliveries { topic, group, member, after };
            let news = self.topics.news(partition, question);
            open = match self.following_credits(partition, &mut wanted, gate, news).await? {
                Ok((_, EventsView::Deliveries(open))) => open.deliveries,
                Ok((op, _)) if op < attached => {
                    // The own replica has not heard yet that it is a member.
                    sleep(PAUSE).await;
                    Vec::new()
                }
                Ok((_, EventsView::Unknown)) => {
                    return Err(Refused::NotFound(format!(
                        "consumer group {} of topic {} was deleted",
                        wanted.group, partition.topic.name
                    )));
                }
                Ok(_) => {
                    let again = self.attach(partition, &wanted).await?;
                    attached = again.op;
                    again.open
                }
                Err(error) => {
                    tracing::debug!(%error, partition = partition.id, "no news of deliveries");
                    sleep(PAUSE).await;
                    Vec::new()
                }
            };
        }
    }

    /// Awaits `work`, and meanwhile passes changes of the stream's credits on to the partition.
    async fn following_credits<T>(
        &self,
        partition: &Partition,
        wanted: &mut Subscription,
        gate: &Gate,
        work: impl Future<Output = T>,
    ) -> Result<T, Refused> {
        tokio::pin!(work);
        loop {
            wanted.credits = tokio::select! {
                // A stream that has had all its events keeps its credits of zero.
                share = gate.share_other_than(wanted.credits), if wanted.credits > 0 => share,
                done = &mut work => return Ok(done),
            };
            // The group's options may have been altered since the member joined.
            self.set_credits(partition, &Subscription { insists: false, ..wanted.clone() }).await?;
        }
    }

    /// A member that is there is to have other credits.
    pub async fn set_credits(&self, partition: &Partition, wanted: &Subscription) -> Result<(), Refused> {
        // What is granted by it is found where all grants are.
        self.attach(partition, wanted).await.map(|_| ())
    }

    async fn attach(&self, partition: &Partition, wanted: &Subscription) -> Result<Attached, Refused> {
        let command = EventsCommand::Attach {
            topic: partition.topic.name.clone(),
            group: wanted.group.clone(),
            options: wanted.options.clone(),
            insists: wanted.insists,
            member: wanted.member,
            credits: wanted.credits,
            lease: LEASE,
        };
        match self.topics.command(partition, &command).await? {
            (op, EventsAnswer::Attached { options, open }) => {
                Ok(Attached { op, options, open: open.deliveries })
            }
            (_, other) => Err(Refused::Unavailable(format!("a member was answered with {other:?}"))),
        }
    }

    /// Says again and again that the member is there.
    async fn stay(&self, membership: &Membership) -> Result<(), Refused> {
        loop {
            sleep(Duration::from_nanos(LEASE.as_nanos() / 3)).await;
            match self.settling.settle(membership, Vec::new()).await {
                // Whoever delivers attaches again.
                Ok(_) | Err(Refused::NotAMember) => {}
                Err(error) => tracing::debug!(%error, "a member's lease is not renewed"),
            }
        }
    }

    /// Makes room on the stream for what was settled by way of other gateways.
    async fn recount(&self, partition: &Partition, of: &Membership, gate: &Gate) {
        let mut pause = PAUSE;
        loop {
            gate.is_crowded().await;
            let (topic, group, member) = (partition.topic.name.clone(), of.group.clone(), of.member);
            let question = EventsQuery::Deliveries { topic, group, member, after: GrantId::default() };
            let seen = self.topics.glance(partition.group, question).await;
            let makes_room = match &seen {
                Ok((op, EventsView::Deliveries(still))) => gate.recount(partition.id, *op, still),
                _ => false,
            };
            // Who settles here and is slow has nothing to be found.
            pause = if makes_room { PAUSE } else { (pause * 2).min(RECOUNT_PAUSE_MAX) };
            sleep(pause).await;
        }
    }
}

/// Whether a lease is over for sure, if this machine's clock is right.
fn is_over(until: Timestamp) -> bool {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    now > Duration::from_nanos(until.as_nanos()) + CLOCKS_DIFFER
}

/// How long ago an event was due, by this machine's clock: not before it was accepted.
pub fn late(accepted: Timestamp, due_ms: i64) -> Duration {
    let due = Duration::from_millis(u64::try_from(due_ms).unwrap_or_default());
    let due = due.max(Duration::from_nanos(accepted.as_nanos()));
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    now.saturating_sub(due)
}

/// A member whose gateway is gone is one for so long.
const LEASE: Nanos = Nanos::from_secs(15);
const PAUSE: Duration = Duration::from_millis(20);
const RECOUNT_PAUSE_MAX: Duration = Duration::from_secs(1);
/// What clocks may be apart, and more.
const CLOCKS_DIFFER: Duration = Duration::from_secs(2);

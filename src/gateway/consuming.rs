//! Push subscriptions. A subscription joins its consumer group in each partition, and merges the
//! deliveries into one stream.
//!
//! Grants are part of the replicated state, so the gateway reads them from the local replica with a
//! long poll.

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
use crate::drain::DrainSignal;
use crate::flow_control::{Entry, Membership, Window};
use chronon_server::metrics::GatewayMetrics;
use chronon_server::status_cell::StatusCell;

/// The parameters of a subscription.
#[derive(Clone, Debug)]
pub struct Subscription {
    pub group: String,
    /// The options with which the consumer group is created if it does not exist.
    pub options: GroupOptions,
    /// True if an existing group must have the same options.
    pub insists: bool,
    pub member: MemberId,
    pub credits: u32,
    /// True if another stream may resume as this member. The member is then not detached when the
    /// stream ends.
    pub stays: bool,
}

/// A delivery together with its event.
#[derive(Debug)]
pub struct Delivered {
    pub partition: Partition,
    pub membership: Arc<Membership>,
    pub delivery: Delivery,
    /// Time allowed for settling the delivery.
    pub ack_timeout: Nanos,
    /// Time at which the event was accepted. With the offset, it identifies the event across
    /// clusters.
    pub accepted: Timestamp,
    pub event: NewEvent,
    /// Time at which the gateway learned of the delivery.
    pub received: Instant,
}

impl Delivered {
    /// Estimates the cluster's current time without using this machine's wall clock, which may be
    /// wrong.
    pub fn present(&self) -> Timestamp {
        let granted = self.delivery.until.as_nanos().saturating_sub(self.ack_timeout.as_nanos());
        let since = u64::try_from(self.received.elapsed().as_nanos()).unwrap_or(u64::MAX);
        Timestamp::from_nanos(granted.saturating_add(since))
    }
}

/// The result of joining a consumer group.
struct Attached {
    op: Op,
    /// The group's effective options.
    options: GroupOptions,
    open: Vec<Delivery>,
}

/// The state shared by all subscriptions.
#[derive(Debug)]
pub struct Consuming {
    pub topics: Arc<Topics>,
    pub payloads: Arc<Payloads>,
    pub settling: Arc<Settling>,
    pub metrics: GatewayMetrics,
    pub status: StatusCell,
    pub draining: DrainSignal,
}

impl Consuming {
    /// Joins the group in one partition and sends its deliveries to `out`, until the receiver is
    /// dropped or an error occurs.
    pub async fn consume(
        self: Arc<Self>,
        partition: Partition,
        wanted: Subscription,
        window: Arc<Window>,
        out: mpsc::Sender<Result<Delivered, Refused>>,
    ) {
        let membership = Arc::new(Membership {
            partition: partition.id,
            group: wanted.group.clone(),
            member: wanted.member,
        });
        let _guard = self.draining.enter();
        self.metrics.members.inc();
        let begun = Mutex::default();
        let delivering = self.deliver(&partition, wanted.clone(), &membership, &window, (&out, &begun));
        let mut stays = wanted.stays;
        let ended = tokio::select! {
            () = window.is_replaced() => Err(Refused::Replaced),
            ended = delivering => ended,
            ended = self.renew_lease(&membership) => ended,
            () = self.recount(&partition, &membership, &window) => Ok(()),
            () = out.closed() => Ok(()),
            why = self.draining.is_unavailable() => Err(Refused::Unavailable(why)),
            // An endpoint keeps going: it cannot move to another node while this one leads its
            // partition.
            why = self.draining.is_cut_off(), if !wanted.stays => {
                // Do not detach: the command could arrive after the member has resumed at another
                // gateway.
                stays = true;
                Err(Refused::Unavailable(why))
            }
        };
        self.metrics.members.dec();
        if let Err(error) = ended {
            let _nobody_listens = out.send(Err(error)).await;
        }
        if !stays && self.settling.windows.is_of(&membership, &window) {
            let begun = *begun.lock().unwrap_or_else(PoisonError::into_inner);
            self.detach(&partition, wanted.group, wanted.member, begun).await;
        }
    }

    /// Removes a member from its group. Grants after `begun` never reached the consumer.
    pub async fn detach(&self, partition: &Partition, group: String, member: MemberId, begun: GrantId) {
        let detach = EventsCommand::Detach { topic: partition.topic.name.clone(), group, member, begun };
        if let Err(error) = self.topics.command(partition, &detach).await {
            tracing::debug!(%error, partition = partition.id, "cannot remove a departed consumer from its consumer group; it is removed when its lease \
                 expires");
        }
    }

    /// Reads the event of a delivery. Compaction may have moved the payload while a slow consumer's
    /// delivery waited, so a failed read is retried at the current location.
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

    /// Sends deliveries to `out`, and records the latest one in `begun`.
    async fn deliver(
        &self,
        partition: &Partition,
        mut wanted: Subscription,
        membership: &Arc<Membership>,
        window: &Window,
        (out, begun): (&mpsc::Sender<Result<Delivered, Refused>>, &Mutex<GrantId>),
    ) -> Result<(), Refused> {
        let Attached { op: mut attached, options, mut open } = self.attach(partition, &wanted).await?;
        let lease = Duration::from_nanos(options.ack_timeout.as_nanos());
        let mut after = GrantId::default();
        loop {
            let received = Instant::now();
            for delivery in open {
                let grant = delivery.grant;
                after = after.max(grant);
                // A replica that was partitioned sees old grants, which have since gone to other
                // members.
                if is_over(delivery.until) && self.status.tells_time() {
                    tracing::debug!(
                        partition = partition.id,
                        seq = grant.seq,
                        "skipped a delivery whose lease has already expired; it counts as unacknowledged"
                    );
                    continue;
                }
                let (accepted, event) = self.read(partition, &wanted, &delivery).await?;
                if !options.want(&event) {
                    self.settling.ack_filtered(membership, &delivery).await;
                    continue;
                }
                let entry = window.enter((partition.id, grant), received, lease).await;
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
                    Delivered { partition, membership, delivery, ack_timeout, accepted, event, received };
                if out.send(Ok(delivered)).await.is_err() {
                    return Ok(());
                }
                let mut begun = begun.lock().unwrap_or_else(PoisonError::into_inner);
                *begun = grant.max(*begun);
            }
            let (topic, group, member) = (partition.topic.name.clone(), wanted.group.clone(), wanted.member);
            let question = EventsQuery::Deliveries { topic, group, member, after };
            let news = self.topics.news(partition, question);
            open = match self.following_credits(partition, &mut wanted, window, news).await? {
                Ok((_, EventsView::Deliveries(open))) => open.deliveries,
                Ok((op, _)) if op < attached => {
                    // The local replica has not applied the attach yet.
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
                    tracing::debug!(%error, partition = partition.id, "cannot poll a partition for a consumer's deliveries; retrying");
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
        window: &Window,
        work: impl Future<Output = T>,
    ) -> Result<T, Refused> {
        tokio::pin!(work);
        loop {
            wanted.credits = tokio::select! {
                // A stream that has reached its event limit stays at zero credits.
                share = window.share_other_than(wanted.credits), if wanted.credits > 0 => share,
                done = &mut work => return Ok(done),
            };
            // The group's options may have been altered since the member joined.
            self.set_credits(partition, &Subscription { insists: false, ..wanted.clone() }).await?;
        }
    }

    /// Changes the credits of an attached member.
    pub async fn set_credits(&self, partition: &Partition, wanted: &Subscription) -> Result<(), Refused> {
        // The long poll picks up any grants that this causes.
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
            (_, other) => {
                Err(Refused::Unavailable(format!("unexpected answer to joining a consumer group: {other:?}")))
            }
        }
    }

    /// Renews the member's lease periodically.
    async fn renew_lease(&self, membership: &Membership) -> Result<(), Refused> {
        loop {
            sleep(Duration::from_nanos(LEASE.as_nanos() / 3)).await;
            match self.settling.settle(membership, Vec::new()).await {
                // The delivery loop attaches again if needed.
                Ok(_) | Err(Refused::NotAMember) => {}
                Err(error) => {
                    tracing::debug!(%error, "cannot renew a consumer's membership lease; it leaves its consumer group if the \
                     lease expires")
                }
            }
        }
    }

    /// Frees window space for deliveries that were settled through other gateways.
    async fn recount(&self, partition: &Partition, of: &Membership, window: &Window) {
        let mut pause = PAUSE;
        loop {
            window.has_waiters().await;
            let (topic, group, member) = (partition.topic.name.clone(), of.group.clone(), of.member);
            let question = EventsQuery::Deliveries { topic, group, member, after: GrantId::default() };
            let seen = self.topics.stale_read(partition.group, question).await;
            let makes_room = match &seen {
                Ok((op, EventsView::Deliveries(still))) => window.recount(partition.id, *op, still),
                _ => false,
            };
            // Back off if nothing was freed: the consumer is probably just slow.
            pause = if makes_room { PAUSE } else { (pause * 2).min(RECOUNT_PAUSE_MAX) };
            sleep(pause).await;
        }
    }
}

/// Returns true if a lease has certainly expired, assuming that this machine's clock is right.
fn is_over(until: Timestamp) -> bool {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    now > Duration::from_nanos(until.as_nanos()) + CLOCK_SKEW_MAX
}

/// Returns an event's lateness by this machine's clock, counted from its due time or its
/// acceptance, whichever is later.
pub fn late(accepted: Timestamp, due_ms: i64) -> Duration {
    let due = Duration::from_millis(u64::try_from(due_ms).unwrap_or_default());
    let due = due.max(Duration::from_nanos(accepted.as_nanos()));
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    now.saturating_sub(due)
}

/// Time for which a member stays in its group after its gateway has died.
const LEASE: Nanos = Nanos::from_secs(15);
const PAUSE: Duration = Duration::from_millis(20);
const RECOUNT_PAUSE_MAX: Duration = Duration::from_secs(1);
/// A generous bound on clock skew.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(2);

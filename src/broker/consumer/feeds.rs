//! Feeds. A feed keeps one member attached to its consumer group in one partition, and queues the
//! deliveries that are granted to it.
//!
//! Grants are part of the replicated state, so a feed reads them from the local replica with a long
//! poll. It holds no payloads: its owner asks for the event of the oldest grant when it can use it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::Freshness;
use chronon_core::types::{Op, Timestamp};
use chronon_db::events::{Delivery, EventsView, GrantId, GroupOptions, Start, Stored};

use super::check::Check;
use super::joining::Join;
use crate::api::{DeliveredEvent, Refused};
use crate::report::{Holdings, Report};
use crate::scheduler::{Outcome, Owner, Waiter};
use crate::shared::{CachedEntry, Shared, UPCOMING_MAX};
use crate::task::{Context, Next, TaskId, Tasks};
use crate::topics;
use crate::units::nanos;

/// The feeds of one owner, which identifies the user of each by a `K`.
#[derive(Clone)]
pub(crate) struct Feeds<K> {
    tasks: Tasks<(FeedId, Event)>,
    feeds: SortedMap<FeedId, Feed<K>>,
}

/// The id of a feed.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub(crate) struct FeedId(u64);

/// A change that the owner of a feed must handle.
#[derive(Clone, Debug)]
pub(crate) enum FeedEvent {
    /// The feed has new grants or options, or the event of its oldest grant can be read now.
    Changed,
    /// The feed cannot continue. The owner must close it, or let it join again if it is shut out.
    Failed(Refused),
}

/// A delivery that waits in a feed.
#[derive(Clone, Debug)]
pub(crate) struct Grant {
    pub delivery: Delivery,
    /// The time at which the feed learned of it.
    pub received: Duration,
    /// The time that it then had left by this node's clock. A timeout makes that shorter than a lease.
    pub time_left: Duration,
    /// True once the event is known to match the group's filter.
    pub is_wanted: bool,
}

/// The verdict on the grants that wait in a feed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Validity {
    Valid,
    /// The feed reads its partition, and reports a change afterwards.
    Checking,
    /// The partition is paused or unreadable. The owner must release the grants.
    Withheld,
}

#[derive(Clone)]
pub(crate) struct Feed<K> {
    pub join: Arc<Join>,
    /// The group's options, once the member has joined.
    pub options: Option<Arc<GroupOptions>>,
    /// In grant order.
    pub grants: VecDeque<Grant>,
    /// The last grant that was shown to the consumer.
    pub shown: GrantId,
    /// The ack deadline of the newest grant, in the cluster's time.
    pub newest_deadline: Timestamp,
    user: K,
    requires_same_options: bool,
    has_failed_to_join: bool,
    credits: u32,
    /// The credits that the partition has confirmed. `None` if the member must attach again.
    confirmed_credits: Option<u32>,
    /// The op at which the member last joined. An older answer of the local replica is ignored.
    joined_at: Option<Op>,
    /// The last grant that was received.
    after: GrantId,
    is_attaching: bool,
    poll: Option<TaskId>,
    read: Option<TaskId>,
    check: Option<TaskId>,
    /// The last check's verdict, and the time from which it ages.
    checked: Option<(Validity, Duration)>,
    renewal: TaskId,
    /// True once the member is to leave its group.
    is_leaving: bool,
}

#[derive(Clone)]
enum Event {
    Attached(u32, Result<(Op, GroupOptions), Refused>),
    Polled(Result<(Op, Option<Arc<EventsView>>), Refused>),
    Read(GrantId, Result<Option<Stored>, Refused>),
    Checked(Result<Check, Refused>),
    /// The renewal or the departure has ended.
    Ended,
}

impl<K: Clone> Feeds<K> {
    pub(crate) fn new(owner: Owner) -> Self {
        Self { tasks: Tasks::new(owner), feeds: SortedMap::new() }
    }

    /// Returns the number of feeds, including those that are leaving their groups.
    pub(crate) fn len(&self) -> usize {
        self.feeds.len()
    }

    pub(crate) fn get(&mut self, id: FeedId) -> &mut Feed<K> {
        self.feeds.get_mut(&id).expect("an owner uses only the feeds that it has not closed")
    }

    pub(crate) fn open(
        &mut self,
        shared: &mut Shared,
        user: K,
        join: Join,
        (credits, requires_same_options): (u32, bool),
    ) -> FeedId {
        let id = FeedId(shared.scheduler.number());
        let join = Arc::new(join);
        let renewed = Arc::clone(&join);
        let renewal = self.tasks.spawn(
            shared,
            move |cx| {
                cx.repeat((), |cx, ()| {
                    cx.sleep(cx.config().timeouts.member_lease / 3)?;
                    cx.attempt("renew a consumer's membership", |cx| renewed.renew(cx))?;
                    Ok(Next::Again)
                })
            },
            move |_| (id, Event::Ended),
        );
        let feed = Feed {
            join,
            options: None,
            grants: VecDeque::new(),
            shown: GrantId::default(),
            newest_deadline: Timestamp::default(),
            user,
            requires_same_options,
            has_failed_to_join: false,
            credits,
            confirmed_credits: None,
            joined_at: None,
            after: GrantId::default(),
            is_attaching: false,
            poll: None,
            read: None,
            check: None,
            checked: None,
            renewal,
            is_leaving: false,
        };
        self.feeds.insert(id, feed);
        shared.scheduler.report(Report::Members(1));
        self.advance(shared, id, Duration::ZERO);
        id
    }

    pub(crate) fn set_credits(&mut self, shared: &mut Shared, id: FeedId, credits: u32) {
        if std::mem::replace(&mut self.get(id).credits, credits) != credits {
            self.advance(shared, id, Duration::ZERO);
        }
    }

    /// Attaches again, which fetches the group's current options.
    pub(crate) fn refresh(&mut self, shared: &mut Shared, id: FeedId) {
        self.get(id).confirmed_credits = None;
        self.advance(shared, id, Duration::ZERO);
    }

    /// Lets a feed that is shut out try again. Its consumer has been waiting since `opened_at`.
    pub(crate) fn join_again(&mut self, shared: &mut Shared, id: FeedId, opened_at: Timestamp) {
        let feed = self.get(id);
        assert!(feed.is_shut_out(), "only a feed that has never joined joins again");
        // A consumer group that this feed creates later must not skip what became ready meanwhile.
        if feed.join.options.start == Start::Latest {
            Arc::make_mut(&mut feed.join).options.start = Start::Since(opened_at);
        }
        self.advance(shared, id, JOIN_PAUSE);
    }

    /// Closes a feed. Unless `leaves` is true, the member stays in its group with its open
    /// deliveries, for another feed to resume.
    pub(crate) fn close(&mut self, shared: &mut Shared, id: FeedId, leaves: bool) {
        let Some(mut feed) = self.feeds.remove(&id) else { return };
        for task in
            [feed.poll.take(), feed.read.take(), feed.check.take(), Some(feed.renewal)].into_iter().flatten()
        {
            self.tasks.cancel(shared, task);
        }
        shared.scheduler.report(Report::Members(-1));
        if leaves {
            self.feeds.insert(id, Feed { is_leaving: true, grants: VecDeque::new(), ..feed });
            self.advance(shared, id, Duration::ZERO);
        }
    }

    /// Judges the oldest grant just before it is sent. One that has waited needs a check.
    pub(crate) fn validity(&mut self, shared: &mut Shared, id: FeedId) -> Validity {
        let feed = self.feeds.get_mut(&id).expect("an owner uses only the feeds that it has not closed");
        if feed.checked.take_if(|(verdict, _)| *verdict == Validity::Withheld).is_some() {
            return Validity::Withheld;
        }
        let valid_at = feed.grants.front().map(|grant| grant.received).max(feed.checked.map(|(_, at)| at));
        if valid_at.is_none_or(|at| shared.now() <= at + VALID_FOR) || feed.read.is_some() {
            return Validity::Valid;
        }
        if feed.check.is_none() {
            let join = Arc::clone(&feed.join);
            let end = move |check| (id, Event::Checked(check));
            feed.check =
                Some(self.tasks.spawn(shared, move |cx| Check::read(cx, &join, Freshness::Stale), end));
        }
        Validity::Checking
    }

    /// Returns the event of the oldest grant and the time at which it was accepted. If it is not
    /// cached, the feed reads it, and reports a change afterwards. `last` holds the feed's previous event.
    pub(crate) fn next_event(
        &mut self,
        shared: &mut Shared,
        id: FeedId,
        last: &mut Option<Arc<CachedEntry>>,
    ) -> Option<(Timestamp, DeliveredEvent)> {
        let feed = self.feeds.get_mut(&id)?;
        let delivery = &feed.grants.front()?.delivery;
        if !last.as_ref().is_some_and(|last| last.holds(delivery.stored)) {
            *last = shared.payloads.holder(feed.join.partition.group, delivery.stored).cloned();
        }
        let cached = last.as_ref().and_then(|holder| holder.delivered_event(delivery.stored));
        if cached.is_none() && feed.read.is_none() {
            let (join, delivery, grant) = (Arc::clone(&feed.join), delivery.clone(), delivery.grant);
            let upcoming: Vec<Stored> =
                feed.grants.iter().take(UPCOMING_MAX).map(|grant| grant.delivery.stored).collect();
            let end = move |read| (id, Event::Read(grant, read));
            feed.read = Some(self.tasks.spawn(shared, move |cx| join.load(cx, &delivery, &upcoming), end));
        }
        cached
    }

    pub(crate) fn resume(
        &mut self,
        shared: &mut Shared,
        waiter: Waiter,
        outcome: Outcome,
    ) -> Option<(K, FeedId, FeedEvent)> {
        let (id, event) = self.tasks.resume(shared, waiter, outcome)?;
        if matches!(event, Event::Attached(..)) {
            shared.dev_clock.joining.remove(&id.0);
        }
        let feed = self.feeds.get_mut(&id)?;
        let progress = match event {
            Event::Ended => {
                self.feeds.remove(&id);
                return None;
            }
            Event::Attached(credits, result) => feed.on_attached(shared, credits, result),
            Event::Polled(result) => feed.on_polled(shared, result),
            Event::Read(grant, result) => {
                // Another check could outlast the event in the cache, and the two reads would alternate.
                feed.checked = Some((Validity::Valid, shared.now()));
                feed.on_read(grant, result)
            }
            Event::Checked(result) => {
                feed.on_checked(shared, result);
                Ok(Duration::ZERO)
            }
        };
        let user = feed.user.clone();
        let is_leaving = feed.is_leaving;
        if is_leaving || progress.is_ok() {
            self.advance(shared, id, *progress.as_ref().unwrap_or(&Duration::ZERO));
        }
        (!is_leaving).then(|| (user, id, progress.map_or_else(FeedEvent::Failed, |_| FeedEvent::Changed)))
    }

    pub(crate) fn holdings(&self) -> Holdings {
        vec![("tasks of feeds", self.tasks.len()), ("feeds", self.feeds.len())]
    }

    /// Starts the requests that the feed's state calls for, after `pause`.
    fn advance(&mut self, shared: &mut Shared, id: FeedId, pause: Duration) {
        let Some(feed) = self.feeds.get_mut(&id) else { return };
        let wait = move |cx: &mut Context<'_>| if pause.is_zero() { Ok(()) } else { cx.sleep(pause) };
        // Only one membership command is in flight, so that the last one sent takes effect last.
        if !feed.is_attaching && (feed.is_leaving || feed.confirmed_credits != Some(feed.credits)) {
            feed.is_attaching = true;
            let join = Arc::clone(&feed.join);
            let credits = feed.credits;
            let shown = feed.shown;
            // The group's options may be altered after the member has joined.
            let requires_same_options = feed.requires_same_options && feed.options.is_none();
            let lease = nanos(shared.config.timeouts.member_lease);
            if feed.is_leaving {
                let leave = "remove a departed consumer from its group before its lease expires";
                self.tasks.spawn(
                    shared,
                    move |cx| cx.attempt(leave, |cx| join.detach(cx, shown)),
                    move |_| (id, Event::Ended),
                );
            } else {
                // A member that keeps failing to join must not hold the clock.
                if shared.config.clock_ahead.is_some() && pause.is_zero() {
                    shared.dev_clock.joining.insert(id.0);
                }
                self.tasks.spawn(
                    shared,
                    move |cx| {
                        wait(cx).and_then(|()| join.attach(cx, (credits, lease), requires_same_options))
                    },
                    move |result| (id, Event::Attached(credits, result)),
                );
            }
        }
        if feed.poll.is_none() && feed.joined_at.is_some() && !feed.is_leaving {
            let join = Arc::clone(&feed.join);
            let after = feed.after;
            feed.poll = Some(self.tasks.spawn(
                shared,
                move |cx| {
                    wait(cx).and_then(|()| {
                        let awaited = Freshness::Awaited { patience: nanos(cx.config().timeouts.long_poll) };
                        topics::ask_as(cx, join.partition.group, awaited, join.deliveries_after(after))
                    })
                },
                move |result| (id, Event::Polled(result)),
            ));
        }
    }
}

/// The handlers return the pause before the feed's next request.
impl<K> Feed<K> {
    /// Returns true if the member has tried to join, and has never succeeded.
    pub(crate) fn is_shut_out(&self) -> bool {
        self.has_failed_to_join && self.options.is_none()
    }

    /// Returns true if the member has never joined, and its topic has a successor. The broker's cache may have named
    /// the old topic although the new one existed before the consumer came.
    pub(crate) fn has_missed_its_topic(&self, shared: &Shared) -> bool {
        self.joined_at.is_none() && self.is_topic_recreated(shared)
    }

    fn is_topic_recreated(&self, shared: &Shared) -> bool {
        let topic = &self.join.partition.topic;
        shared.catalog.get(&topic.name).is_some_and(|known| known.topic.number > topic.topic.number)
    }

    fn on_attached(
        &mut self,
        shared: &mut Shared,
        credits: u32,
        result: Result<(Op, GroupOptions), Refused>,
    ) -> Result<Duration, Refused> {
        self.is_attaching = false;
        match result {
            // A poll goes by the name, so it may never see that the topic was gone.
            Err(_) if self.is_topic_recreated(shared) => {
                Err(Refused::NotFound(format!("topic {} was deleted", self.join.partition.topic.name)))
            }
            Ok((op, options)) => {
                self.joined_at.get_or_insert(op);
                (self.confirmed_credits, self.options) = (Some(credits), Some(Arc::new(options)));
                Ok(Duration::ZERO)
            }
            Err(error @ (Refused::Unavailable(_) | Refused::Overloaded(_))) if self.options.is_some() => {
                shared.report_retry("change a consumer's credits", error);
                self.confirmed_credits = None;
                Ok(PAUSE)
            }
            Err(error) => {
                self.has_failed_to_join = true;
                Err(error)
            }
        }
    }

    fn on_polled(
        &mut self,
        shared: &mut Shared,
        result: Result<(Op, Option<Arc<EventsView>>), Refused>,
    ) -> Result<Duration, Refused> {
        self.poll = None;
        let view = match result {
            Ok((op, view)) if Some(op) >= self.joined_at => view,
            // The local replica has not applied the attach yet.
            Ok(_) => return Ok(CATCH_UP_PAUSE),
            Err(error) => {
                shared.report_retry("poll a partition for a consumer's deliveries", error);
                return Ok(PAUSE);
            }
        };
        match view.as_deref() {
            Some(EventsView::Deliveries(open)) => {
                open.deliveries.iter().for_each(|open| self.receive(shared, open))
            }
            None => {
                let topic = &self.join.partition.topic.name;
                let group = &self.join.membership.group;
                return Err(Refused::NotFound(format!(
                    "consumer group {group} of topic {topic} was deleted"
                )));
            }
            // The member's lease has expired, and its deliveries have ended with it.
            _ => {
                self.grants.clear();
                (self.joined_at, self.confirmed_credits) = (None, None);
            }
        }
        Ok(Duration::ZERO)
    }

    fn receive(&mut self, shared: &Shared, delivery: &Delivery) {
        self.after = self.after.max(delivery.grant);
        self.newest_deadline = self.newest_deadline.max(delivery.until);
        // A replica that was partitioned shows old grants, which have since gone to other members.
        let ends = Duration::from_nanos(delivery.until.as_nanos()) + CLOCK_SKEW_MAX;
        if shared.scheduler.wall <= ends || !shared.status.has_cluster_time() {
            self.grants.push_back(Grant {
                delivery: delivery.clone(),
                received: shared.now(),
                time_left: Duration::from_nanos(delivery.until.as_nanos())
                    .saturating_sub(shared.scheduler.wall),
                is_wanted: false,
            });
        }
    }

    fn on_checked(&mut self, shared: &mut Shared, result: Result<Check, Refused>) {
        self.check = None;
        let verdict = match result {
            Ok(check) => {
                self.grants.retain(|grant| check.is_open(grant.delivery.grant));
                if check.is_paused { Validity::Withheld } else { Validity::Valid }
            }
            Err(error) => {
                shared.report_retry("check that a consumer's waiting deliveries are still open", error);
                Validity::Withheld
            }
        };
        self.checked = Some((verdict, shared.now()));
    }

    fn on_read(
        &mut self,
        grant: GrantId,
        result: Result<Option<Stored>, Refused>,
    ) -> Result<Duration, Refused> {
        self.read = None;
        if let Some(oldest) = self.grants.front_mut().filter(|oldest| oldest.delivery.grant == grant) {
            match result? {
                Some(stored) => oldest.delivery.stored = stored,
                None => drop(self.grants.pop_front()),
            }
        }
        Ok(Duration::ZERO)
    }
}

/// A grant or a check is trusted for this time, so a consumer that keeps up needs no reads.
const VALID_FOR: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(20);
const JOIN_PAUSE: Duration = Duration::from_millis(250);
/// A backup usually learns of a commit within this time.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(5);
/// A generous bound on clock skew.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(2);

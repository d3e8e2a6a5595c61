//! Push subscriptions and the settlements of all clients.
//!
//! A subscription has a feed in each of its partitions, and merges their grants into one stream.

mod lateness;
mod pump;
mod recount;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::{Op, Timestamp};
use chronon_db::events::{Delivery, Disposition, EventsView, GrantId, MemberId, Settled};

use self::recount::Recount;
use super::feeds::{Feed, FeedEvent, FeedId, Feeds};
use super::growth::{added_joins, await_catalog};
use super::joining::{Join, Lookup, member_id};
use super::opening::{await_matches, check, check_credits, resolve};
use super::settler::SETTLEMENT_BYTES;
use super::settler::{Ended, Settler};
use super::topic_set;
use super::window::Window;
use crate::api::{
    CallId, Item, Membership, Refused, Response, SetCredits, Settle, Settlements, StopSubscription,
    Subscribe, SubscribeTopics,
};
use crate::io::Effect;
use crate::report::Holdings;
use crate::router::stall_reason;
use crate::scheduler::{Outcome, Owner, Waiter};
use crate::shared::Shared;
use crate::task::{Context, TaskId, Tasks};
use crate::topics;
use crate::units::{duration, nanos, u32_of, usize_of};

/// All subscriptions of a broker.
#[derive(Clone)]
pub(crate) struct Subscriptions {
    tasks: Tasks<(CallId, Event)>,
    feeds: Feeds<CallId>,
    /// Each ticket has the call, and its part of `settling`.
    settler: Settler<(CallId, usize)>,
    /// The calls whose topic and options are being resolved.
    opening: SortedMap<CallId, Arc<Subscribe>>,
    open: SortedMap<CallId, Subscription>,
    /// The subscription that each member belongs to.
    members: BTreeMap<Arc<Membership>, CallId>,
    /// The subscriptions that have a pattern.
    following: SortedMap<CallId, Following>,
    /// The number of clients' settlements that are not answered yet.
    settling: usize,
    /// True while a task waits for the catalog to change, because a topic may be split.
    is_watching: bool,
}

#[derive(Clone)]
struct Subscription {
    /// The id that its client has given it, or empty.
    id: String,
    worker: String,
    feeds: Vec<FeedId>,
    /// The feeds that have grants. Only these are pumped, because a topic may have 1,000 partitions.
    waiting: Vec<FeedId>,
    /// The credits of each feed. `None` if they may differ.
    share: Option<u32>,
    window: Window,
    /// The window size that the partitions' credits were last derived from.
    granted_size: usize,
    /// The time since which the stream has had no room, and the task that waits for it.
    blocked: Option<(Duration, TaskId)>,
    timer: Option<(Duration, TaskId)>,
    recount: Recount,
    lateness_read: Option<TaskId>,
    /// The time by this node's wall clock at which it began.
    opened_at: Timestamp,
    /// The earliest time at which the group's options are fetched again.
    refresh_at: Duration,
    is_reported_slow: bool,
    /// False if it has asked for one partition.
    follows_splits: bool,
    /// True if its call is a `SubscribeTopics`.
    is_of_topics: bool,
    /// True once a delivery has left the window by its time. The consumer may have renewed it at another node.
    has_lost_track: bool,
}

/// A subscription that joins new topics, and outlasts the topics that it has joined.
#[derive(Clone)]
struct Following {
    request: Arc<SubscribeTopics>,
    /// The numbers of the topics that it has joined, and that still exist.
    joined: SortedSet<u32>,
    member: MemberId,
    /// The task that waits for further topics.
    search: TaskId,
}

#[derive(Clone)]
enum Event {
    Resolved(Result<Vec<Join>, Refused>),
    /// Like `Resolved`, for several topics.
    ResolvedTopics(Arc<SubscribeTopics>, Result<(MemberId, Vec<Join>), Refused>),
    /// New topics match a pattern.
    Matched(Result<Vec<Join>, Refused>),
    /// The cached catalog has this version, and had another at the last look. It concerns every call.
    Catalog(u64),
    Timer,
    Room,
    RecountDue,
    /// The open deliveries in a partition, unless the read has failed.
    Recounted(i32, Option<(Op, Option<Arc<EventsView>>)>),
    /// The time of the consumer group's last late settlement at any node.
    Lateness(Option<Timestamp>),
}

impl Subscriptions {
    pub(crate) fn new() -> Self {
        Self {
            tasks: Tasks::new(Owner::Subscriptions),
            feeds: Feeds::new(Owner::SubscriptionFeeds),
            settler: Settler::new(Owner::SubscriptionSettler),
            opening: SortedMap::new(),
            open: SortedMap::new(),
            members: BTreeMap::new(),
            following: SortedMap::new(),
            settling: 0,
            is_watching: false,
        }
    }

    /// Returns true if no member is attached or leaving, and no settlement is pending.
    pub(crate) fn is_idle(&self) -> bool {
        self.feeds.len() == 0 && self.settler.is_idle()
    }

    pub(crate) fn subscribe(&mut self, shared: &mut Shared, call: CallId, request: Subscribe) {
        shared.responses.open(call);
        let request = Arc::new(request);
        self.opening.insert(call, Arc::clone(&request));
        self.tasks.spawn(
            shared,
            move |cx| resolve(cx, &request),
            move |joins| (call, Event::Resolved(joins)),
        );
    }

    pub(crate) fn subscribe_topics(&mut self, shared: &mut Shared, call: CallId, request: SubscribeTopics) {
        shared.responses.open(call);
        let SubscribeTopics { group, options, subscription_id, credits, deliveries_max, worker, .. } =
            request.clone();
        let terms = Subscribe {
            topic: String::new(),
            group,
            partition_id: -1,
            options,
            subscription_id,
            credits,
            deliveries_max,
            worker,
        };
        let terms = Arc::new(terms);
        let request = Arc::new(request);
        self.opening.insert(call, Arc::clone(&terms));
        let wanted = Arc::clone(&request);
        let resolve = move |cx: &mut Context<'_>| {
            check(&terms)?;
            let found = topic_set::resolve(cx, &wanted.topics)?;
            let member = member_id(cx, &terms.subscription_id)?;
            Ok((member, topic_set::joins(cx, &found, (&terms.group, &terms.options), member, Lookup::First)?))
        };
        self.tasks
            .spawn(shared, resolve, move |joins| (call, Event::ResolvedTopics(Arc::clone(&request), joins)));
    }

    pub(crate) fn set_credits(
        &mut self,
        shared: &mut Shared,
        request: &SetCredits,
    ) -> Result<Response, Refused> {
        let credits = check_credits(request.credits)?;
        let ended = || Refused::NotFound("the subscription has ended".to_owned());
        self.open.get_mut(&request.subscription).ok_or_else(ended)?.window.credits = credits;
        self.pump(shared, request.subscription);
        Ok(Response::SetCredits(()))
    }

    pub(crate) fn stop(
        &mut self,
        shared: &mut Shared,
        request: &StopSubscription,
    ) -> Result<Response, Refused> {
        let named =
            self.open.iter().filter(|(_, open)| !open.id.is_empty() && open.id == request.subscription_id);
        let named = Vec::from_iter(named.map(|(call, open)| (*call, open.feeds.clone())));
        let stopped = named.into_iter().filter(|(_, feeds)| {
            feeds.iter().any(|feed| {
                let Join { partition, membership, .. } = &*self.feeds.get(*feed).join;
                partition.topic.name == request.topic && membership.group == request.group
            })
        });
        let calls = Vec::from_iter(stopped.map(|(call, _)| call));
        if calls.is_empty() {
            let why = "this node has no such subscription; it has ended, or another node has it";
            return Err(Refused::NotFound(why.to_owned()));
        }
        for call in calls {
            self.open.get_mut(&call).expect("the subscription was just found").window.stop();
            self.pump(shared, call);
        }
        Ok(Response::StopSubscription(()))
    }

    pub(crate) fn settle(&mut self, shared: &mut Shared, call: CallId, mut request: Settle) {
        let report_bytes = match request.check_reports() {
            Ok(bytes) => bytes,
            Err(error) => {
                return shared.scheduler.effects.push(Effect::Respond { call, result: Err(error), bytes: 0 });
            }
        };
        let Settle { membership, settlements, reports } = request;
        let membership = Arc::new(membership);
        if let Some(group) = topics::cached_group(shared, membership.partition)
            && shared.router.stalls.is_down(shared.now(), group)
        {
            // A stream answers in order, so waiting would hold up the settlements of other partitions.
            self.settler.settle_unanswered(shared, &membership, settlements, reports);
            let result = Err(Refused::Unavailable(stall_reason(group)));
            return shared.scheduler.effects.push(Effect::Respond { call, result, bytes: 0 });
        }
        let count = settlements.len().max(1) + report_bytes / SETTLEMENT_BYTES;
        let max = shared.config.limits.settlements;
        if self.settling > 0 && self.settling + count > max {
            let result = Err(Refused::at_limit(max, "unanswered settlements"));
            return shared.scheduler.effects.push(Effect::Respond { call, result, bytes: 0 });
        }
        self.settling += count;
        self.settler.settle(shared, &membership, (call, count), settlements, reports);
    }

    /// Releases deliveries that no consumer has seen.
    pub(crate) fn release(&mut self, shared: &mut Shared, of: &Arc<Membership>, unseen: &[Delivery]) {
        unseen.iter().for_each(|delivery| self.settler.release(shared, of, delivery));
    }

    /// Frees the window slots of the deliveries that transactions have taken over.
    pub(crate) fn note_staged_acks(&mut self, shared: &mut Shared) {
        let mut calls = Vec::new();
        for ack in std::mem::take(&mut shared.staged_acks) {
            if let Some(call) = self.members.get(&ack.membership)
                && let Some(subscription) = self.open.get_mut(call)
            {
                subscription.window.settle(shared.now(), (ack.membership.partition, ack.grant));
                calls.push(*call);
            }
        }
        calls.dedup();
        calls.into_iter().for_each(|call| self.pump(shared, call));
    }

    /// Ends a subscription whose client has gone. Does nothing for another call.
    pub(crate) fn cancel(&mut self, shared: &mut Shared, call: CallId) {
        self.end(shared, call, None, true);
    }

    /// Ends a subscription with an error. Its members leave their groups only if `leave` is true.
    /// Does nothing for another call.
    pub(crate) fn abort(&mut self, shared: &mut Shared, call: CallId, error: &Refused, leave: bool) {
        self.end(shared, call, Some(error.clone()), leave);
    }

    /// Ends all subscriptions. Their members leave their groups only if `leave` is true.
    pub(crate) fn end_all(&mut self, shared: &mut Shared, error: &Refused, leave: bool) {
        let calls: Vec<CallId> = self.opening.keys().chain(self.open.keys()).copied().collect();
        calls.into_iter().for_each(|call| self.end(shared, call, Some(error.clone()), leave));
    }

    pub(crate) fn resume(&mut self, shared: &mut Shared, waiter: Waiter, outcome: Outcome) {
        match waiter.owner {
            Owner::SubscriptionFeeds => match self.feeds.resume(shared, waiter, outcome) {
                Some((call, feed, FeedEvent::Changed)) => self.on_feed_changed(shared, call, feed),
                Some((call, feed, FeedEvent::Failed(Refused::NotFound(_))))
                    if self.is_matched(call, feed) =>
                {
                    self.drop_feed(shared, call, feed);
                }
                Some((call, feed, FeedEvent::Failed(Refused::NotFound(_))))
                    if self.feeds.get(feed).has_missed_its_topic(shared) =>
                {
                    let error = topics::recreated(&self.feeds.get(feed).join.partition.topic.name);
                    self.end(shared, call, Some(error), true);
                }
                Some((
                    call,
                    feed,
                    FeedEvent::Failed(error @ (Refused::Unavailable(_) | Refused::Overloaded(_))),
                )) if self.can_join_later(call, feed) => {
                    shared.report_retry("join a partition for a subscription", error);
                    let opened_at = self.open.get(&call).expect("the subscription has the feed").opened_at;
                    self.feeds.join_again(shared, feed, opened_at);
                }
                Some((call, _, FeedEvent::Failed(error))) => self.end(shared, call, Some(error), true),
                None => {}
            },
            Owner::SubscriptionSettler => {
                let ended = self.settler.resume(shared, waiter, outcome);
                // All requests of one command belong to the same member.
                let subscription =
                    ended.first().and_then(|first| self.members.get(&first.membership)).copied();
                ended.into_iter().for_each(|ended| self.on_settled(shared, subscription, ended));
                subscription.into_iter().for_each(|call| self.pump(shared, call));
            }
            _ => {
                if let Some((call, event)) = self.tasks.resume(shared, waiter, outcome) {
                    self.on_event(shared, call, event);
                }
            }
        }
    }

    pub(crate) fn holdings(&self) -> Holdings {
        let own = vec![
            ("tasks of subscriptions", self.tasks.len()),
            ("opening subscriptions", self.opening.len()),
            ("subscriptions", self.open.len()),
            ("members", self.members.len()),
            ("subscriptions of patterns", self.following.len()),
            ("settlements", self.settling),
        ];
        [own, self.feeds.holdings(), self.settler.holdings()].concat()
    }

    fn on_feed_changed(&mut self, shared: &mut Shared, call: CallId, id: FeedId) {
        let Some(subscription) = self.open.get_mut(&call) else { return };
        let feed = self.feeds.get(id);
        if !feed.grants.is_empty() && !subscription.waiting.contains(&id) {
            subscription.waiting.push(id);
        }
        if ack_timeout(feed) != Some(subscription.window.lease) {
            subscription.update_lease(&mut self.feeds);
        }
        self.pump(shared, call);
    }

    fn on_event(&mut self, shared: &mut Shared, call: CallId, event: Event) {
        match (event, self.open.get_mut(&call)) {
            (Event::Resolved(joins), _) => {
                if let Err(error) = joins.and_then(|joins| self.start(shared, call, joins)) {
                    self.end(shared, call, Some(error), true);
                }
            }
            (Event::ResolvedTopics(request, resolved), _) => {
                let started = resolved.and_then(|(member, joins)| {
                    let joined = joins.iter().map(topic_number).collect();
                    self.start(shared, call, joins)?;
                    if let Some(subscription) = self.open.get_mut(&call) {
                        subscription.is_of_topics = true;
                    }
                    if self.open.contains_key(&call) && topic_set::has_pattern(&request.topics) {
                        self.follow(shared, call, (request, member), joined);
                    }
                    Ok(())
                });
                started.unwrap_or_else(|error| self.end(shared, call, Some(error), true));
            }
            (Event::Matched(joins), _) => {
                if let Err(error) = joins.and_then(|joins| self.add_topics(shared, call, joins)) {
                    self.end(shared, call, Some(error), true);
                }
            }
            (Event::Catalog(version), _) => return self.follow_splits(shared, call, version),
            (Event::Timer, Some(subscription)) => subscription.timer = None,
            (Event::Room, Some(subscription)) => subscription.blocked = None,
            (Event::RecountDue, _) => self.on_recount_due(shared, call),
            (Event::Recounted(partition, view), _) => self.on_recounted(shared, call, partition, view),
            (Event::Lateness(stale_at), _) => self.on_lateness(shared, call, stale_at),
            (_, None) => {}
        }
        self.pump(shared, call);
    }

    fn start(&mut self, shared: &mut Shared, call: CallId, joins: Vec<Join>) -> Result<(), Refused> {
        let Some(request) = self.opening.get(&call).cloned() else { return Ok(()) };
        self.check_room(shared, joins.len())?;
        self.opening.remove(&call);
        let lease = duration(
            joins.first().map_or(request.options.resolve(None).ack_timeout, |join| join.options.ack_timeout),
        );
        let window = Window::new(usize_of(request.credits), lease, request.deliveries_max);
        let share = u32_of(window.size().div_ceil(joins.len().max(1)));
        self.take_over(shared, call, &joins);
        let terms = (share, request.options.constrains());
        let subscription = Subscription {
            id: request.subscription_id.clone(),
            worker: request.worker.clone(),
            feeds: joins
                .into_iter()
                .map(|join| self.feeds.open(shared, call, join.named(&request.worker), terms))
                .collect(),
            waiting: Vec::new(),
            share: Some(share),
            granted_size: window.size(),
            window,
            blocked: None,
            timer: None,
            recount: Recount::default(),
            lateness_read: None,
            opened_at: Timestamp::from_nanos(nanos(shared.scheduler.wall).as_nanos()),
            refresh_at: Duration::ZERO,
            is_reported_slow: false,
            is_of_topics: false,
            has_lost_track: false,
            follows_splits: topics::means_all(&shared.config, request.partition_id),
        };
        self.open.insert(call, subscription);
        shared.responses.send(&mut shared.scheduler, call, Item::Opened);
        if !std::mem::replace(&mut self.is_watching, true) {
            self.watch_catalog(shared, call, None);
        }
        self.join_children(shared, call)
    }

    fn watch_catalog(&mut self, shared: &mut Shared, call: CallId, seen: Option<u64>) {
        self.tasks.spawn(
            shared,
            move |cx| await_catalog(cx, seen),
            move |version| (call, Event::Catalog(version.unwrap_or_default())),
        );
    }

    /// Lets all subscriptions join the partitions that splits have added.
    fn follow_splits(&mut self, shared: &mut Shared, watcher: CallId, version: u64) {
        for call in self.open.keys().copied().collect::<Vec<_>>() {
            self.join_children(shared, call)
                .unwrap_or_else(|error| self.end(shared, call, Some(error), true));
        }
        self.is_watching = !self.open.is_empty();
        if self.is_watching {
            self.watch_catalog(shared, watcher, Some(version));
        }
    }

    fn join_children(&mut self, shared: &mut Shared, call: CallId) -> Result<(), Refused> {
        let Some(subscription) = self.open.get(&call).filter(|open| open.follows_splits) else {
            return Ok(());
        };
        let joins: Vec<_> =
            subscription.feeds.iter().map(|feed| Arc::clone(&self.feeds.get(*feed).join)).collect();
        let added = added_joins(shared, joins.iter().map(Arc::as_ref));
        if !added.is_empty() {
            self.add_feeds(shared, call, added, false)?;
            self.pump(shared, call);
        }
        Ok(())
    }

    fn check_room(&self, shared: &Shared, members: usize) -> Result<(), Refused> {
        let max = shared.config.limits.members;
        if self.members.len() + members > max {
            return Err(Refused::at_limit(max, "members of consumer groups"));
        }
        Ok(())
    }

    fn take_over(&mut self, shared: &mut Shared, call: CallId, joins: &[Join]) {
        // Take over all members before an earlier subscription ends, so that it detaches none of them.
        let take_over = |join: &Join| self.members.insert(Arc::clone(&join.membership), call);
        let replaced: Vec<CallId> = joins.iter().filter_map(take_over).collect();
        replaced.into_iter().for_each(|earlier| self.end(shared, earlier, Some(Refused::Replaced), true));
    }

    /// Starts to wait for further topics that match a subscription's patterns.
    fn follow(
        &mut self,
        shared: &mut Shared,
        call: CallId,
        (request, member): (Arc<SubscribeTopics>, MemberId),
        joined: SortedSet<u32>,
    ) {
        let wanted = Arc::clone(&request);
        let known = joined.clone();
        let search = self.tasks.spawn(
            shared,
            move |cx| await_matches(cx, &wanted, member, &known),
            move |joins| (call, Event::Matched(joins)),
        );
        self.following.insert(call, Following { request, joined, member, search });
    }

    fn add_topics(&mut self, shared: &mut Shared, call: CallId, joins: Vec<Join>) -> Result<(), Refused> {
        let Some(Following { request, mut joined, member, .. }) = self.following.remove(&call) else {
            return Ok(());
        };
        joined.retain(|number| shared.catalog.by_number(*number).is_some());
        joined.extend(joins.iter().map(topic_number));
        topic_set::check_count(joined.len())?;
        self.add_feeds(shared, call, joins, request.options.constrains())?;
        self.follow(shared, call, (request, member), joined);
        self.join_children(shared, call)
    }

    fn add_feeds(
        &mut self,
        shared: &mut Shared,
        call: CallId,
        joins: Vec<Join>,
        requires_same_options: bool,
    ) -> Result<(), Refused> {
        self.check_room(shared, joins.len())?;
        self.take_over(shared, call, &joins);
        let Some(subscription) = self.open.get_mut(&call) else { return Ok(()) };
        // The next pump gives every feed its share of the credits.
        let terms = (0, requires_same_options);
        subscription.feeds.extend(
            joins
                .into_iter()
                .map(|join| self.feeds.open(shared, call, join.named(&subscription.worker), terms)),
        );
        (subscription.granted_size, subscription.share) = (0, None);
        Ok(())
    }

    /// Returns true if a feed has failed to join, while another feed of its subscription has not.
    fn can_join_later(&mut self, call: CallId, failed: FeedId) -> bool {
        let Some(subscription) = self.open.get(&call) else { return false };
        self.feeds.get(failed).is_shut_out()
            && subscription.feeds.iter().any(|feed| !self.feeds.get(*feed).is_shut_out())
    }

    /// Returns true if a subscription has a feed only because of a pattern.
    fn is_matched(&mut self, call: CallId, feed: FeedId) -> bool {
        let topic = &self.feeds.get(feed).join.partition.topic.name;
        self.following.get(&call).is_some_and(|following| !following.request.topics.contains(topic))
    }

    /// Drops a partition whose topic or consumer group was deleted.
    fn drop_feed(&mut self, shared: &mut Shared, call: CallId, feed: FeedId) {
        self.members.remove(&self.feeds.get(feed).join.membership);
        self.feeds.close(shared, feed, false);
        if let Some(subscription) = self.open.get_mut(&call) {
            subscription.feeds.retain(|other| *other != feed);
            subscription.waiting.retain(|other| *other != feed);
            subscription.update_lease(&mut self.feeds);
        }
        self.pump(shared, call);
    }

    /// Ends a subscription that has had all the deliveries that it asked for.
    fn finish(&mut self, shared: &mut Shared, call: CallId) {
        let subscription = self.open.get(&call).expect("only an open subscription is spent");
        let response =
            if subscription.is_of_topics { Response::SubscribeTopics(()) } else { Response::Subscribe(()) };
        // Leaving would take a delivery from a consumer that still works on it.
        let leave = !subscription.has_lost_track;
        self.close(shared, call, Some(Ok(response)), leave);
    }

    fn end(&mut self, shared: &mut Shared, call: CallId, error: Option<Refused>, leave: bool) {
        // A worker then resumes at another node or with its next token. Leaving would fail the calls that it runs.
        let will_resume = matches!(error, Some(Refused::Unavailable(_) | Refused::Unauthenticated(_)))
            && self.open.get(&call).is_some_and(Subscription::is_busy_worker);
        self.close(shared, call, error.map(Err), leave && !will_resume);
    }

    fn close(
        &mut self,
        shared: &mut Shared,
        call: CallId,
        result: Option<Result<Response, Refused>>,
        leave: bool,
    ) {
        self.following
            .remove(&call)
            .into_iter()
            .for_each(|following| self.tasks.cancel(shared, following.search));
        let subscription = self.open.remove(&call);
        if subscription.is_none() && self.opening.remove(&call).is_none() {
            return;
        }
        match result {
            Some(result) => shared.responses.respond(&mut shared.scheduler, call, result),
            None => shared.responses.close(&mut shared.scheduler, call),
        }
        let Some(Subscription { feeds, blocked, timer, recount, lateness_read, .. }) = subscription else {
            return;
        };
        let waits = [blocked, timer].into_iter().flatten().map(|(_, task)| task);
        waits.chain(recount.tasks()).chain(lateness_read).for_each(|task| self.tasks.cancel(shared, task));
        for feed in feeds {
            let membership = &self.feeds.get(feed).join.membership;
            // A member that another subscription has taken over stays in its group.
            let is_own = self.members.get(membership) == Some(&call);
            if is_own {
                self.members.remove(membership);
            }
            self.feeds.close(shared, feed, leave && is_own);
        }
    }

    fn on_settled(
        &mut self,
        shared: &mut Shared,
        subscription: Option<CallId>,
        ended: Ended<(CallId, usize)>,
    ) {
        let Ended { ticket: (call, count), membership, settlements, result } = ended;
        self.settling -= count;
        let is_stale = match &result {
            // The consumer of a cancelled event has not been slow.
            Ok(applied) => settlements.iter().zip(&applied.results).any(|(settlement, settled)| {
                *settled != Settled::Done && !applied.aftermath.cancelled.contains(&settlement.seq)
            }),
            // The consumer still works on the deliveries of an earlier stream, whose member has left.
            Err(error) => matches!(error, Refused::NotAMember),
        };
        if is_stale {
            self.note_stale_settlement(shared.now(), &membership);
        }
        let subscription = subscription.and_then(|subscription| self.open.get_mut(&subscription));
        if let (Ok(applied), Some(Subscription { window, .. })) = (&result, subscription) {
            for (settlement, settled) in settlements.iter().zip(&applied.results) {
                let key = (membership.partition, GrantId { op: settlement.granted, seq: settlement.seq });
                match settlement.disposition {
                    Disposition::InProgress if *settled == Settled::Done => window.extend(shared.now(), key),
                    Disposition::InProgress => {}
                    Disposition::Release => window.release(key),
                    _ => window.settle(shared.now(), key),
                }
            }
        }
        let result = result.map(|applied| {
            Response::Settle(Settlements {
                results: applied.results,
                floor: applied.floor,
                ack_timeout: applied.aftermath.ack_timeout,
                cancelled: applied.aftermath.cancelled,
            })
        });
        shared.scheduler.effects.push(Effect::Respond { call, result, bytes: 0 });
    }

    /// Tells all subscriptions of a consumer group, because a consumer that has subscribed again may be
    /// a new member.
    fn note_stale_settlement(&mut self, now: Duration, of: &Membership) {
        let member = |id| Membership { member: MemberId(id), ..of.clone() };
        for (_, call) in self.members.range(member(0)..=member(u128::MAX)) {
            self.open.get_mut(call).into_iter().for_each(|open| open.window.note_stale_settlement(now));
        }
    }
}

impl Subscription {
    /// Returns true if a worker has open deliveries, and an id with which to resume.
    fn is_busy_worker(&self) -> bool {
        !self.worker.is_empty() && !self.id.is_empty() && self.window.has_open()
    }

    /// Sets the window's lease to the longest ack timeout of the feeds.
    fn update_lease(&mut self, feeds: &mut Feeds<CallId>) {
        let longest = self.feeds.iter().filter_map(|feed| ack_timeout(feeds.get(*feed))).max();
        self.window.lease = longest.unwrap_or(self.window.lease);
    }
}

fn ack_timeout(feed: &Feed<CallId>) -> Option<Duration> {
    feed.options.as_ref().map(|options| duration(options.ack_timeout))
}

fn topic_number(join: &Join) -> u32 {
    join.partition.topic.topic.number
}

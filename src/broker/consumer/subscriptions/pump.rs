//! Turns the grants of a subscription's feeds into deliveries on its stream.
//!
//! A grant is sent when the window has a slot and the stream has room. One that has waited for half its
//! lease is released unseen, so that another member can take it and no attempt is used.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::types::Nanos;

use super::{Event, Subscription, Subscriptions, ack_timeout};
use crate::api::{CallId, Delivered, Item};
use crate::consumer::feeds::Grant;
use crate::consumer::feeds::{Feed, FeedId, Validity};
use crate::consumer::joining::Join;
use crate::consumer::window::{Term, Window};
use crate::report::Report;
use crate::shared::Shared;
use crate::units::{duration, u32_of};

/// The reason why a feed has stopped yielding deliveries.
enum Halt {
    /// It has no grant, or waits for a slot or a read.
    Idle,
    /// Its oldest grant could be sent, but has waited so long that it is being checked.
    Checking,
    /// The stream needs this many bytes of the budget, or with 0, room in its window.
    NoRoom(usize),
}

impl Subscriptions {
    /// Sends what the subscription may have now, and arranges for the next occasion.
    pub(super) fn pump(&mut self, shared: &mut Shared, call: CallId) {
        let Some(mut subscription) = self.open.remove(&call) else { return };
        let now = shared.now();
        let lease = subscription.window.lease;
        let has_expired = subscription.window.expire(now);
        subscription.has_lost_track |= has_expired;
        if has_expired && now >= subscription.refresh_at {
            // An operator may have raised the ack timeout.
            subscription.refresh_at = now + lease;
            subscription.feeds.iter().for_each(|feed| self.feeds.refresh(shared, *feed));
            self.read_lateness(shared, call, &mut subscription);
        }
        if subscription.window.take_timed_out() {
            self.read_lateness(shared, call, &mut subscription);
        }
        // A client that reads nothing must not keep events from the other members.
        let patience = shared.config.timeouts.stalled_stream.min(lease / 2);
        let is_stalled = subscription.blocked.is_some_and(|(since, _)| now >= since + patience);
        self.release_late(shared, &subscription, is_stalled);
        if subscription.blocked.is_none() {
            self.send_deliveries(shared, call, &mut subscription);
        }
        let size = if is_stalled { 0 } else { subscription.window.size() };
        if size == 0 {
            self.release_late(shared, &subscription, true);
        }
        self.adjust_credits(shared, &mut subscription, size);

        subscription.waiting.retain(|feed| !self.feeds.get(*feed).grants.is_empty());
        let oldest = subscription.waiting.iter().filter_map(|feed| {
            let feed = self.feeds.get(*feed);
            let first_end = feed.grants.front()?.received + half_lease(feed, lease);
            let timed = feed.grants.iter().filter(|_| !subscription.window.has_slot());
            Some(
                timed
                    .filter_map(|grant| timeout_nears(grant, half_lease(feed, lease)))
                    .fold(first_end, Duration::min),
            )
        });
        let oldest = oldest.min();
        if oldest.is_some() && !subscription.window.has_slot() {
            self.plan_recount(shared, call, &mut subscription);
        }
        let has_open = subscription.window.has_open();
        if has_open && now >= subscription.recount.routine_at {
            self.start_routine_recount(shared, call, &mut subscription);
        }
        let recounts = has_open.then_some(subscription.recount.routine_at);
        let stalls = subscription.blocked.filter(|_| !is_stalled).map(|(since, _)| since + patience);
        let deadlines = [oldest, subscription.window.deadline(), stalls, recounts];
        if let Some(at) = deadlines.into_iter().flatten().min()
            && subscription.timer.is_none_or(|(set_at, _)| at < set_at)
        {
            subscription.timer.into_iter().for_each(|(_, task)| self.tasks.cancel(shared, task));
            subscription.timer = Some((at, self.tasks.timer(shared, at, (call, Event::Timer))));
        }
        let is_spent = subscription.window.is_spent();
        self.open.insert(call, subscription);
        if is_spent {
            self.finish(shared, call);
        }
    }

    /// Releases the grants that have waited for half their lease, or all of them.
    fn release_late(&mut self, shared: &mut Shared, subscription: &Subscription, all: bool) {
        let now = shared.now();
        for feed in &subscription.waiting {
            let feed = self.feeds.get(*feed);
            let patience = half_lease(feed, subscription.window.lease);
            while let Some(late) = feed.grants.pop_front_if(|grant| all || now >= grant.received + patience) {
                self.settler.release(shared, &feed.join.membership, &late.delivery);
            }
            if !subscription.window.has_slot() {
                feed.grants.retain(|grant| {
                    let is_late = timeout_nears(grant, patience).is_some_and(|at| now >= at);
                    if is_late {
                        self.settler.release(shared, &feed.join.membership, &grant.delivery);
                    }
                    !is_late
                });
            }
        }
    }

    fn send_deliveries(&mut self, shared: &mut Shared, call: CallId, subscription: &mut Subscription) {
        // Serve the feed whose grant has waited longest first.
        subscription
            .waiting
            .sort_by_cached_key(|feed| self.feeds.get(*feed).grants.front().map(|grant| grant.received));
        let mut deliveries = Vec::new();
        let mut checking = 0;
        for feed in &subscription.waiting {
            let halt = self.take_from(shared, call, *feed, &mut subscription.window, &mut deliveries);
            // A feed keeps a slot during its check, or younger grants would always overtake it.
            checking += usize::from(matches!(halt, Halt::Checking));
            if let Halt::NoRoom(bytes) = halt {
                let wait = self.tasks.spawn(
                    shared,
                    move |cx| cx.await_room(call, bytes),
                    move |_| (call, Event::Room),
                );
                subscription.blocked = Some((shared.now(), wait));
                break;
            }
            if checking > 0 && checking >= subscription.window.free_slots() {
                break;
            }
        }
        if !deliveries.is_empty() {
            shared.responses.send(&mut shared.scheduler, call, Item::Deliveries(deliveries));
        }
    }

    fn take_from(
        &mut self,
        shared: &mut Shared,
        call: CallId,
        id: FeedId,
        window: &mut Window,
        deliveries: &mut Vec<Delivered>,
    ) -> Halt {
        let feed = self.feeds.get(id);
        let (join, Some(options)) = (Arc::clone(&feed.join), feed.options.clone()) else { return Halt::Idle };
        let Join { partition, membership, .. } = &*join;
        let mut holder = None;
        loop {
            let Some(grant) = self.feeds.get(id).grants.front() else { return Halt::Idle };
            // An event that the filter excludes needs no slot.
            if (grant.is_wanted || options.filter.is_empty()) && !window.has_slot() {
                return Halt::Idle;
            }
            if !shared.responses.has_window(call) {
                return Halt::NoRoom(0);
            }
            match self.feeds.validity(shared, id) {
                Validity::Valid => {}
                Validity::Checking => return Halt::Checking,
                Validity::Withheld => {
                    for grant in self.feeds.get(id).grants.drain(..) {
                        self.settler.release(shared, membership, &grant.delivery);
                    }
                    return Halt::Idle;
                }
            }
            let Some((accepted, event)) = self.feeds.next_event(shared, id, &mut holder) else {
                return Halt::Idle;
            };
            let feed = self.feeds.get(id);
            let Some(mut grant) = feed.grants.pop_front() else { return Halt::Idle };
            if !options.filter.is_empty() && !event.matches(&options.filter) {
                self.settler.filter_out(shared, membership, &grant.delivery);
                continue;
            }
            let bytes = event.delivery_bytes(&partition.topic.name) + membership.group.len();
            if !window.has_slot() || !shared.responses.try_reserve(call, bytes) {
                grant.is_wanted = true;
                feed.grants.push_front(grant);
                return if window.has_slot() { Halt::NoRoom(bytes) } else { Halt::Idle };
            }
            if deliveries.is_empty() {
                deliveries.reserve(window.free_slots().min(feed.grants.len() + 1));
            }
            let term = term_of(&grant, event.timeout(), duration(options.ack_timeout));
            let delivery = grant.delivery;
            feed.shown = delivery.grant;
            window.enter((partition.id, delivery.grant), grant.received, Some(delivery.until));
            window.limit((partition.id, delivery.grant), term);
            shared.report_delivery((partition, &membership.group), &delivery, accepted, event.traced());
            let partition = partition.clone();
            let membership = Arc::clone(membership);
            let ack_timeout = options.ack_timeout;
            deliveries.push(Delivered { partition, membership, delivery, ack_timeout, accepted, event });
        }
    }

    /// Passes the window's size on to the partitions. Each change is a command, so small changes of a
    /// paced window are left out.
    fn adjust_credits(&mut self, shared: &mut Shared, subscription: &mut Subscription, size: usize) {
        let before = subscription.granted_size;
        let paced = subscription.window.paced_limit();
        if paced.is_none() || size.abs_diff(before) * 4 >= before {
            subscription.granted_size = size;
            let share = u32_of(size.div_ceil(subscription.feeds.len().max(1)));
            if subscription.share.replace(share) != Some(share) {
                subscription.feeds.iter().for_each(|feed| self.feeds.set_credits(shared, *feed, share));
            }
        }
        if let (Some(window), false, Some(feed)) =
            (paced, subscription.is_reported_slow, subscription.feeds.first())
        {
            subscription.is_reported_slow = true;
            let Join { partition, membership, .. } = &*self.feeds.get(*feed).join;
            let topic = partition.topic.name.clone();
            let group = membership.group.clone();
            shared.scheduler.report(Report::SlowConsumer { topic, group, window });
        }
    }
}

/// Returns half of a feed's ack timeout, which may be shorter than those of other topics.
fn half_lease(feed: &Feed<CallId>, longest: Duration) -> Duration {
    ack_timeout(feed).unwrap_or(longest) / 2
}

/// Returns the time at which a grant that waits for a slot is released, if its timeout would end it within the usual
/// `patience`. It would otherwise use an attempt although no consumer has seen it.
fn timeout_nears(grant: &Grant, patience: Duration) -> Option<Duration> {
    (grant.time_left < patience + patience / 2)
        .then(|| grant.received + (grant.time_left / 2).max(TIMED_PATIENCE_MIN))
}

/// Returns the limits of a grant's attempt. A timeout of its consumer group shows only in the time that it has left.
fn term_of(grant: &Grant, own_timeout: Option<Nanos>, ack_timeout: Duration) -> Term {
    let shown =
        || (grant.time_left < ack_timeout * 3 / 4).then(|| grant.time_left.max(4 * TIMED_PATIENCE_MIN));
    Term { ack_timeout, timeout: own_timeout.map(duration).or_else(shown).unwrap_or(Duration::MAX) }
}

/// A quarter of the shortest timeout. It keeps a wrong clock from releasing each grant at once.
const TIMED_PATIENCE_MIN: Duration = Duration::from_millis(250);

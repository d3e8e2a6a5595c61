//! Starts the attempts of an endpoint as far as its limits allow, and settles their outcomes.
//!
//! A grant waits in its feed while the endpoint's throttle or a limit holds it back. Its lease is
//! extended meanwhile, so that waiting uses no attempt.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::catalog::Endpoint;
use chronon_core::events::{Delivery, Disposition, EventsCommand, Forwarded, GrantId, NewEvent, Settled};
use chronon_core::types::Timestamp;

use super::forwarder::{self, Arrival, Forward};
use super::throttle::{Circuit, Entry};
use super::webhook::{self, Sent, Verdict};
use super::{Endpoints, Event, Key, Load, Served};
use crate::api::{Refused, event_bytes};
use crate::consumer::{Ended, Grant, Join, settlement};
use crate::io::{Effect, PostId, PostOutcome};
use crate::report::{EndpointChange, Report};
use crate::shared::Shared;
use crate::task::Context;
use crate::units::{duration, usize_of};
use crate::{private_meta, topics};

/// A post or a forward in flight.
#[derive(Clone)]
pub(super) struct Attempt {
    key: Key,
    /// The endpoint as it was when the attempt started.
    endpoint: Arc<Endpoint>,
    join: Arc<Join>,
    delivery: Delivery,
    bytes: usize,
    is_probe: bool,
    sent: Sent,
    /// The HTTP status, once a receiver has answered.
    status: Option<u16>,
}

/// The purpose of settlements.
#[derive(Clone)]
pub(super) enum Ticket {
    /// They record the outcome of an attempt.
    Outcome(Key),
    /// They extend the leases of waiting grants.
    Extension(Key),
}

/// The result of trying to start a lane's next attempt.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Start {
    Started,
    /// The lane has nothing to start until another event.
    Idle,
    /// The throttle allows the next attempt at this time.
    NotBefore(Duration),
}

impl Endpoints {
    pub(crate) fn on_posted(&mut self, shared: &mut Shared, id: PostId, outcome: PostOutcome) {
        if let Some(mut attempt) = self.attempts.remove(&id) {
            attempt.status = outcome.status();
            let verdict = webhook::verdict(outcome, &attempt.sent);
            self.end_attempt(shared, attempt, verdict);
        }
    }

    pub(super) fn on_forwarded(&mut self, shared: &mut Shared, id: PostId, arrival: Arrival) {
        if let Some(attempt) = self.attempts.remove(&id) {
            let disposition = forwarder::disposition(&attempt.endpoint, attempt.delivery.attempt, arrival);
            self.end_attempt(shared, attempt, Verdict::Settle(disposition));
        }
    }

    /// Starts what the endpoint may start now, and arranges for the next occasion.
    pub(super) fn pump(&mut self, shared: &mut Shared, key: &Key) {
        let Some(mut served) = self.served.remove(key) else { return };
        let (now, mut deadlines) = (shared.now(), Vec::new());
        // The throttle counts real time, which would hold an advance of the clock up for minutes.
        if shared.dev_clock.is_advancing {
            served.throttle.resume();
        }
        // Always serve the grant that has waited longest, so that the lanes share the rate.
        let mut lanes: Vec<i32> = served.lanes.keys().copied().filter(|_| !served.is_pausing).collect();
        while let Some((_, index)) = (lanes.iter().enumerate())
            .filter_map(|(index, id)| {
                Some((self.feeds.get(served.lanes[id].feed).grants.front()?.received, index))
            })
            .min()
        {
            match self.start_next(shared, key, &mut served, lanes[index]) {
                Start::Started => {}
                Start::Idle => drop(lanes.swap_remove(index)),
                Start::NotBefore(at) => {
                    deadlines.push(at);
                    break;
                }
            }
        }
        let (credits, changes_in) = served.throttle.credits(now, served.endpoint.concurrency);
        deadlines.extend(changes_in.map(|span| now + span));
        for lane in served.lanes.values_mut() {
            self.feeds.set_credits(shared, lane.feed, if served.is_pausing { 0 } else { credits });
            let feed = self.feeds.get(lane.feed);
            if now < served.released_until {
                for grant in feed.grants.drain(..) {
                    self.settler.release(shared, &feed.join.membership, &grant.delivery);
                }
            }
            let (Some(oldest), Some(options)) = (feed.grants.front(), &feed.options) else { continue };
            let interval = duration(options.ack_timeout) / 3;
            // A new lane extends at once: an earlier primary may have used up most of the leases.
            let due = |extended_at: Duration| oldest.received.max(extended_at) + interval;
            if lane.extended_at.is_none_or(|at| now >= due(at)) {
                lane.extended_at = Some(now);
                let waiting =
                    feed.grants.iter().map(|grant| settlement(&grant.delivery, Disposition::InProgress));
                self.settler.settle(
                    shared,
                    &feed.join.membership,
                    Ticket::Extension(key.clone()),
                    waiting.collect(),
                );
            }
            deadlines.extend(lane.extended_at.map(due));
        }
        if let Some(at) = deadlines.into_iter().min()
            && served.timer.is_none_or(|(set_at, _)| at < set_at)
        {
            served.timer.into_iter().for_each(|(_, task)| self.tasks.cancel(shared, task));
            served.timer = Some((at, self.tasks.timer(shared, at, Event::Timer(key.clone()))));
        }
        self.served.insert(key.clone(), served);
    }

    fn start_next(&mut self, shared: &mut Shared, key: &Key, served: &mut Served, partition: i32) -> Start {
        let (now, endpoint) = (shared.now(), Arc::clone(&served.endpoint));
        let Some(lane) = served.lanes.get_mut(&partition) else { return Start::Idle };
        let feed = self.feeds.get(lane.feed);
        let (join, Some(options)) = (Arc::clone(&feed.join), feed.options.clone()) else {
            return Start::Idle;
        };
        if feed
            .grants
            .pop_front_if(|grant| self.started.contains(&(join.membership.member, grant.delivery.grant)))
            .is_some()
        {
            return Start::Started;
        }
        // Each endpoint gets a part of the node's limits, so that a hanging receiver starves no other.
        let node_max = Load { count: shared.config.limits.posts, bytes: shared.config.buffers.posts };
        let own_max =
            Load { count: node_max.count / ENDPOINTS_THAT_HANG, bytes: node_max.bytes / ENDPOINTS_THAT_HANG };
        // After a view change, the new primary has these deliveries too.
        if lane.in_flight >= usize_of(endpoint.concurrency)
            || !served.load.admits(0, own_max)
            || !shared.status.leads(join.partition.group)
        {
            return Start::Idle;
        }
        if let Some(until) = served.throttle.suspended_until(now) {
            return Start::NotBefore(until);
        }
        let mut fits = |bytes| {
            let (fits_own, fits_node) =
                (served.load.admits(bytes, own_max), self.load.admits(bytes, node_max));
            if fits_own && !fits_node {
                self.starved.insert(key.clone());
            }
            fits_own && fits_node
        };
        // An event that is known not to fit is not read again. Two waiting lanes would otherwise evict
        // each other's entries from a full cache without end.
        if !fits(self.feeds.get(lane.feed).grants.front().map_or(0, |grant| grant.bytes)) {
            return Start::Idle;
        }
        let Some((accepted, event)) = self.feeds.next_event(shared, lane.feed) else { return Start::Idle };
        let bytes = event_bytes(&event);
        self.feeds.get(lane.feed).grants.front_mut().into_iter().for_each(|grant| grant.bytes = bytes);
        if !fits(bytes) {
            return Start::Idle;
        }
        let is_probe = match served.throttle.enter(now, duration(endpoint.timeout) + PROBE_GRACE) {
            Entry::Go { is_probe } => is_probe,
            Entry::Wait(span) => return Start::NotBefore(now + span),
        };
        let feed = self.feeds.get(lane.feed);
        let Some(Grant { delivery, received, .. }) = feed.grants.pop_front() else { return Start::Idle };
        feed.shown = delivery.grant;
        lane.in_flight += 1;
        served.load.add(bytes);
        self.load.add(bytes);
        self.started.insert((join.membership.member, delivery.grant));
        shared.report_delivery((&join.partition, &join.membership.group), &delivery, accepted, &event);
        // This machine's wall clock may be wrong, so estimate the cluster's time from the grant.
        let granted =
            Duration::from_nanos(delivery.until.as_nanos()).saturating_sub(duration(options.ack_timeout));
        let (present, watermark) = (granted + (now - received), lane.watermark);
        // A receiver compares the time of a signature with a clock that was not advanced.
        let present = present.saturating_sub(shared.scheduler.ahead);
        let attempt = Attempt {
            key: key.clone(),
            endpoint,
            join,
            delivery,
            bytes,
            is_probe,
            sent: Sent::default(),
            status: None,
        };
        self.send(shared, attempt, (accepted, event), (present, watermark));
        Start::Started
    }

    fn send(
        &mut self,
        shared: &mut Shared,
        mut attempt: Attempt,
        (accepted, mut event): (Timestamp, NewEvent),
        (present, watermark): (Duration, GrantId),
    ) {
        let id = PostId(shared.scheduler.number());
        let own_headers = private_meta::take_headers(&mut event);
        if attempt.endpoint.topic().is_none() {
            crate::records::reveal(&mut event);
        }
        let (Join { partition, membership, .. }, delivery) = (&*attempt.join, &attempt.delivery);
        let sent = match attempt.endpoint.topic() {
            Some(topic) => {
                forwarder::renamed(webhook::position(partition, delivery, accepted), event).map(|event| {
                    let (source, forwarded) =
                        (Arc::clone(membership), Forwarded { grant: delivery.grant, event });
                    self.forwarder.forward(shared, topic, Forward { id, source, watermark, forwarded });
                })
            }
            None => webhook::request(
                &attempt.endpoint,
                (partition, delivery),
                (accepted, event, own_headers),
                present,
            )
            .map(|(post, sent)| {
                attempt.sent = sent;
                shared.scheduler.effects.push(Effect::Post { id, post: Box::new(post) });
            }),
        };
        self.attempts.insert(id, attempt);
        if let Err(why) = sent {
            self.tasks.timer(shared, shared.now(), Event::Unsendable(id, why));
        }
    }

    /// Dead-letters an event that no request or forward can carry.
    pub(super) fn on_unsendable(&mut self, shared: &mut Shared, id: PostId, why: String) {
        if let Some(attempt) = self.attempts.remove(&id) {
            self.end_attempt(shared, attempt, Verdict::Settle(Disposition::Term { why }));
        }
    }

    fn end_attempt(&mut self, shared: &mut Shared, attempt: Attempt, verdict: Verdict) {
        let Attempt { key, join, delivery, bytes, .. } = &attempt;
        self.load.remove(*bytes);
        let (has_answered, result) = match &verdict {
            Verdict::Settle(Disposition::Ack) => (true, "done"),
            Verdict::Settle(Disposition::Term { .. }) | Verdict::Gone { .. } => (true, "refused"),
            Verdict::Settle(_) | Verdict::Rest(..) => (false, "failed"),
        };
        shared.scheduler.report(Report::Posted { result });
        // One failing URL must not open the circuit for the others of its origin.
        let has_answered = has_answered || (attempt.endpoint.origin().is_some() && attempt.status.is_some());
        let mut served = self.served.get_mut(key);
        if let Some(served) = &mut served {
            served.load.remove(*bytes);
            if let Some(lane) = served.lanes.get_mut(&join.partition.id) {
                lane.in_flight = lane.in_flight.saturating_sub(1);
            }
        }
        // An answer says nothing about a target that has replaced the one that gave it.
        let mut served = served.filter(|served| served.endpoint.target == attempt.endpoint.target);
        if let Some(served) = &mut served {
            served.record(shared, has_answered, attempt.is_probe);
        }
        let disposition = match (verdict, served) {
            (Verdict::Rest(span, disposition), Some(served)) => {
                if served.throttle.rest(shared.now(), shared.now() + span) {
                    served.report(shared, EndpointChange::Resting(span));
                }
                disposition
            }
            (Verdict::Settle(disposition) | Verdict::Rest(_, disposition), _) => disposition,
            (Verdict::Gone { why }, Some(served)) if !served.is_pausing => {
                served.is_pausing = true;
                let (topic, group) = (Arc::clone(&served.topic), served.endpoint.group());
                let pause = move |cx: &mut Context<'_>| {
                    let pause =
                        |topic| EventsCommand::PauseGroup { topic, group: group.clone(), pauses: true };
                    topics::across_splits(cx, &topic, |cx, partitions| {
                        topics::commands(cx, partitions, pause).map(drop)
                    })?;
                    Ok(why.clone())
                };
                let key = key.clone();
                self.tasks.spawn(shared, pause, move |result| Event::Paused(key.clone(), result));
                Disposition::Release
            }
            (Verdict::Gone { .. }, _) => Disposition::Release,
        };
        let outcome = (settlement(delivery, disposition), attempt.status);
        self.settler.settle_post(shared, &join.membership, Ticket::Outcome(key.clone()), outcome);
        for key in std::mem::take(&mut self.starved).iter().chain([key]) {
            self.pump(shared, key);
        }
    }

    /// Gives the waiting grants back once the group is paused. If the pause has failed, the next post
    /// finds out again whether the receiver is gone.
    pub(super) fn on_paused(&mut self, shared: &mut Shared, key: &Key, result: Result<String, Refused>) {
        let Some(served) = self.served.get_mut(key) else { return };
        served.is_pausing = false;
        // Grants from before the pause may still be on their way from the local replica.
        served.throttle.rest(shared.now(), shared.now() + shared.config.timeouts.reconcile);
        served.released_until = shared.now() + shared.config.timeouts.reconcile / 2;
        match result {
            Ok(why) => served.report(shared, EndpointChange::Paused { why }),
            Err(error) => shared.report_retry("pause an endpoint whose receiver is gone", error),
        }
        self.pump(shared, key);
    }

    pub(super) fn on_settled(&mut self, shared: &mut Shared, ended: Ended<Ticket>) {
        let Ended { ticket, membership, settlements, result } = ended;
        let mut grants = settlements.iter().map(|one| GrantId { op: one.granted, seq: one.seq });
        let (Ticket::Outcome(key) | Ticket::Extension(key)) = &ticket;
        let lane = self.served.get_mut(key).and_then(|served| served.lanes.get_mut(&membership.partition));
        if matches!(ticket, Ticket::Outcome(_)) {
            for grant in grants.by_ref() {
                self.started.remove(&(membership.member, grant));
            }
        }
        match (result, lane) {
            (Ok(applied), Some(lane)) => {
                lane.watermark = lane.watermark.max(applied.watermark);
                let revoked = grants.zip(applied.results).filter(|(_, result)| *result != Settled::Done);
                let revoked: Vec<GrantId> = revoked.map(|(grant, _)| grant).collect();
                self.feeds.get(lane.feed).grants.retain(|grant| !revoked.contains(&grant.delivery.grant));
            }
            (Ok(_), None) => {}
            (Err(error), _) => shared.report_retry("record a webhook's outcome or extend its lease", error),
        }
    }
}

impl Served {
    /// Tells the circuit breaker the result of an attempt.
    fn record(&mut self, shared: &mut Shared, has_answered: bool, is_probe: bool) {
        let before = self.throttle.circuit();
        if has_answered {
            self.throttle.answered();
        } else {
            self.throttle.failed(shared.now(), is_probe);
        }
        match self.throttle.circuit() {
            after if after == before => {}
            Circuit::Open { until } => {
                self.report(shared, EndpointChange::BreakerOpened(until - shared.now()))
            }
            Circuit::Closed => self.report(shared, EndpointChange::BreakerClosed),
            Circuit::HalfOpen { .. } => {}
        }
    }
}

impl Load {
    /// Returns true if one more attempt of this size stays within `max`. The first always does.
    fn admits(self, bytes: usize, max: Self) -> bool {
        self.count == 0 || (self.count < max.count && self.bytes + bytes <= max.bytes)
    }

    fn add(&mut self, bytes: usize) {
        (self.count, self.bytes) = (self.count + 1, self.bytes + bytes);
    }

    /// An attempt may end after its endpoint was dropped and served again, so this saturates.
    fn remove(&mut self, bytes: usize) {
        (self.count, self.bytes) = (self.count.saturating_sub(1), self.bytes.saturating_sub(bytes));
    }
}

/// The number of endpoints that must hang at full concurrency before others have to wait.
const ENDPOINTS_THAT_HANG: usize = 8;
/// The time allowed for a probe's result, in addition to the endpoint's timeout.
const PROBE_GRACE: Duration = Duration::from_secs(1);

//! Decides which waiting delivery of an endpoint starts next, and how many grants its lanes ask for.
//!
//! Lanes take turns. Suspects get half of the slots, so that fresh events always find one. The lease of
//! a waiting grant is extended, so that waiting uses no attempt.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::Order as _;
use chronon_db::events::Disposition;

use super::delivery::{Attempt, Ticket, Unsent};
use super::paths::PathId;
use super::queue::{FRESH_FIRST, Kind, Waiting};
use super::{Endpoints, Event, Key, Lane, Load, Served, serves};
use crate::api::event_bytes;
use crate::consumer::{Grant, settlement};
use crate::shared::{Shared, UPCOMING_MAX};
use crate::units::{duration, u32_of, usize_of};

/// The result of trying to start a delivery.
#[derive(Clone, Copy)]
enum Start {
    Started,
    /// The endpoint's filter excludes the event.
    Filtered,
    /// The delivery has become a suspect.
    Demoted,
    /// None of this kind can start in the lane until another event.
    Idle,
    NotBefore(Duration),
    /// The delivery waits for memory or for the node's limit, and smaller ones must not overtake it.
    Full,
}

impl Endpoints {
    /// Starts what the endpoint may start now, and arranges for the next occasion.
    pub(super) fn pump(&mut self, shared: &mut Shared, key: &Key) {
        let Some(mut served) = self.served.remove(key) else { return };
        let now = shared.now();
        // These count real time, which would hold an advance of the clock up for minutes.
        if shared.dev_clock.is_advancing {
            self.slow_wait_until = Duration::ZERO;
            served.throttle.resume();
            served.breaker.close();
            served.suspects_wait_until = Duration::ZERO;
        }
        served.lanes.values_mut().for_each(|lane| self.take_grants(lane));
        let mut deadlines = Vec::from_iter(served.throttle.suspended_until(now));
        for partition in served.partitions() {
            let lane = &served.lanes[&partition];
            if !lane.unsent.is_empty() && served.shuns(shared, lane) {
                self.abandon_check(shared, &mut served, partition);
            }
        }
        if served.may_send(shared) {
            self.start_all(shared, &mut served, &mut deadlines);
            deadlines.extend(self.look_behind_retries(shared, &mut served));
        }
        for lane in served.lanes.values() {
            self.feeds.set_credits(shared, lane.feed, served.credits(lane, now));
        }
        for lane in served.lanes.values_mut() {
            self.begin_check(shared, key, lane);
            deadlines.extend(self.extend_leases(shared, key, lane));
        }
        if let Some(at) = deadlines.into_iter().min()
            && served.timer.is_none_or(|(set_at, _)| at < set_at)
        {
            served.timer.into_iter().for_each(|(_, task)| self.tasks.cancel(shared, task));
            served.timer = Some((at, self.tasks.timer(shared, at, Event::Timer(key.clone()))));
        }
        self.served.insert(key.clone(), served);
    }

    /// Offers the room that an endpoint has freed to all that wait, the least served first.
    pub(super) fn share_room(&mut self, shared: &mut Shared, key: &Key) {
        self.starved.insert(key.clone());
        let mut keys = Vec::from_iter(std::mem::take(&mut self.starved));
        keys.order_by_key(|key| self.served.get(key).map(|served| (served.load.count, served.turn)));
        for key in &keys {
            self.pump(shared, key);
        }
    }

    /// Notes the duration of an attempt. Turns alone would give a quick endpoint one post for each timeout
    /// of those that fill the node, so these then wait for as long as they have shut it out.
    pub(super) fn share_time(&mut self, served: &mut Served, now: Duration, elapsed: Duration) {
        served.is_slow = elapsed >= SLOW_ATTEMPT;
        let mut starved = self.starved.iter().filter_map(|key| self.served.get(key));
        if served.is_slow && starved.any(|other| !other.is_slow && other.load.count == 0) {
            self.slow_wait_until = self.slow_wait_until.max(now + elapsed.min(SLOW_WAIT_MAX));
        }
    }

    fn take_grants(&mut self, lane: &mut Lane) {
        let feed = self.feeds.get(lane.feed);
        let Some(options) = &feed.options else { return };
        for Grant { delivery, received, .. } in feed.grants.drain(..) {
            // This machine's wall clock may be wrong, so estimate the cluster's time from the grant.
            let granted =
                Duration::from_nanos(delivery.until.as_nanos()).saturating_sub(duration(options.ack_timeout));
            if !self.started.contains(&(lane.join.membership.member, delivery.grant)) {
                lane.queue.push(Waiting { delivery, received, granted, bytes: None, path: None });
            }
        }
    }

    fn start_all(&mut self, shared: &mut Shared, served: &mut Served, deadlines: &mut Vec<Duration>) {
        let is_open = served.breaker.holds(Kind::Retry);
        let mut candidates: Vec<(i32, Kind)> = Vec::new();
        for (partition, lane) in &served.lanes {
            let kinds = FRESH_FIRST.into_iter().filter(|kind| lane.queue.count(*kind) > 0);
            candidates.extend(kinds.map(|kind| (*partition, kind)));
        }
        // Each round gives every lane one start, in the order of their last starts.
        while !candidates.is_empty() {
            candidates.sort_by_cached_key(|(partition, kind)| {
                let Lane { queue, turn, .. } = &served.lanes[partition];
                // The best probe is the newest untried event of any lane.
                let probe_rank = is_open.then(|| (*kind, Reverse(queue.news_at())));
                (probe_rank, *turn, *partition, queue.order().iter().position(|ranked| ranked == kind))
            });
            candidates.dedup();
            let mut advanced = None;
            for (partition, kind) in std::mem::take(&mut candidates) {
                if advanced == Some(partition) {
                    candidates.push((partition, kind));
                    continue;
                }
                match self.start_next(shared, served, partition, kind) {
                    Start::Started | Start::Filtered => {
                        advanced = Some(partition);
                        candidates.push((partition, kind));
                    }
                    Start::Demoted => {
                        advanced = Some(partition);
                        candidates.extend([(partition, kind), (partition, Kind::FailingPath)]);
                    }
                    Start::Idle => {}
                    Start::NotBefore(at) => deadlines.push(at),
                    Start::Full => return,
                }
            }
        }
    }

    fn start_next(&mut self, shared: &mut Shared, served: &mut Served, partition: i32, kind: Kind) -> Start {
        let now = shared.now();
        let lane = &served.lanes[&partition];
        if lane.queue.count(kind) == 0 || !served.has_slot(shared, kind) {
            return Start::Idle;
        }
        if served.shuns(shared, lane) {
            return Start::NotBefore(now + shared.config.timeouts.reconcile);
        }
        let next_probe = served.next_probe(lane, kind);
        // The untried event may still have to be read, and the receiver must not get both.
        if kind == Kind::Retry && next_probe.is_some() && served.has_untried_probe() {
            return Start::Idle;
        }
        let mut ready_at =
            served.throttle.ready_at(kind).max(lane.waits_until).max(next_probe.unwrap_or_default());
        if kind != Kind::Fresh {
            ready_at = ready_at.max(served.suspects_wait_until);
        }
        if served.is_slow {
            ready_at = ready_at.max(self.slow_wait_until);
        }
        if now < ready_at {
            return Start::NotBefore(ready_at);
        }

        let lane = served.lanes.get_mut(&partition).expect("a candidate has a lane");
        let waiting = lane.queue.peek(kind, served.breaker.pick(kind)).expect("the kind has a delivery");
        let grant = waiting.delivery.grant;
        // An idle endpoint reads its next event while it waits for room, or it would lose its turn to the read.
        let reads_ahead = waiting.bytes.is_none() && served.load.count == 0;
        // An event that is known not to fit is not read again. Waiting lanes would otherwise evict
        // each other's entries from a full cache.
        if !self.has_room(shared, &served.key, served.load, waiting.bytes.unwrap_or_default()) && !reads_ahead
        {
            return Start::Full;
        }
        let Some((accepted, event)) = shared.payloads.get(lane.join.partition.group, waiting.delivery.stored)
        else {
            if lane.read.is_none() {
                let join = Arc::clone(&lane.join);
                let delivery = waiting.delivery.clone();
                let upcoming: Vec<_> =
                    lane.queue.iter().take(UPCOMING_MAX).map(|waiting| waiting.delivery.stored).collect();
                let key = served.key.clone();
                let end = move |result| Event::Read(key.clone(), partition, grant, result);
                lane.read =
                    Some(self.tasks.spawn(shared, move |cx| join.load(cx, &delivery, &upcoming), end));
            }
            return Start::Idle;
        };
        if self.feeds.get(lane.feed).options.as_ref().is_some_and(|options| !event.matches(&options.filter)) {
            let excluded = lane.queue.remove(grant).expect("the delivery was just found");
            self.settler.filter_out(shared, &lane.join.membership, &excluded.delivery);
            return Start::Filtered;
        }
        let bytes = event_bytes(&event);
        waiting.bytes = Some(bytes);
        waiting.path = served.endpoint.origin().and_then(|_| PathId::of(&event));
        if kind == Kind::Fresh && waiting.path.is_some_and(|path| served.paths.is_failing(path)) {
            lane.queue.demote(grant);
            return Start::Demoted;
        }
        if !self.has_room(shared, &served.key, served.load, bytes) {
            return Start::Full;
        }

        served.throttle.start(now);
        if next_probe.is_some() {
            served.breaker.probe(now, kind);
        }
        served.turn = shared.scheduler.number();
        lane.turn = served.turn;
        let attempt = Attempt {
            key: served.key.clone(),
            join: Arc::clone(&lane.join),
            waiting: lane.queue.start(kind, grant),
            kind,
            is_single: event.job().is_some_and(|job| job.attempts_max == Some(1)),
            bytes,
            started_at: now,
        };
        self.occupy(served, &attempt);
        let has_passed_gate = served.breaker.holds(kind);
        self.send_if_confirmed(shared, served, Unsent { attempt, has_passed_gate, accepted, event });
        Start::Started
    }

    /// Returns true if an endpoint with this load may add an attempt. Otherwise it is woken when one ends.
    fn has_room(&mut self, shared: &Shared, key: &Key, load: Load, bytes: usize) -> bool {
        let node_max = Load::node_max(shared);
        // The last quarter is kept for endpoints with nothing in flight, however many others hang.
        let usable = if load.count == 0 { node_max } else { node_max.part(3, 4) };
        let fits_endpoint = load.admits(bytes, node_max.part(1, ENDPOINT_SHARES));
        let fits_node = self.load.admits(bytes, usable);
        if fits_endpoint && !fits_node {
            self.starved.insert(key.clone());
        }
        fits_endpoint && fits_node
    }

    /// Extends the leases of a lane's waiting grants if that is due. Returns the next such time.
    fn extend_leases(&mut self, shared: &mut Shared, key: &Key, lane: &mut Lane) -> Option<Duration> {
        let unsent = || lane.unsent.iter().map(|unsent| &unsent.attempt.waiting);
        let since = unsent().map(|waiting| waiting.received).chain(lane.queue.waiting_since()).min()?;
        let ack_timeout = duration(self.feeds.get(lane.feed).options.as_ref()?.ack_timeout);
        let interval = (ack_timeout / 3).min(EXTENSION_INTERVAL_MAX);
        let due = |extended_at: Duration| since.max(extended_at) + interval;
        // A new lane extends at once: an earlier primary may have used up most of the leases.
        if lane.extended_at.is_none_or(|at| shared.now() >= due(at)) {
            lane.extended_at = Some(shared.now());
            let extend = |waiting: &Waiting| settlement(&waiting.delivery, Disposition::InProgress);
            let extensions: Vec<_> = unsent().chain(lane.queue.iter()).map(extend).collect();
            for chunk in extensions.chunks(EXTENSIONS_PER_REQUEST) {
                self.settler.settle(
                    shared,
                    &lane.join.membership,
                    Ticket::Extension(key.clone()),
                    chunk.to_vec(),
                    Vec::new(),
                );
            }
        }
        lane.extended_at.map(due)
    }
}

impl Served {
    fn has_slot(&self, shared: &Shared, kind: Kind) -> bool {
        let slots = usize_of(self.endpoint.concurrency);
        // After a view change, the new primary has these deliveries too.
        if self.load.count >= slots || !serves(shared, &self.topic) {
            return false;
        }
        let suspects_max = Load::node_max(shared).part(1, 2 * ENDPOINT_SHARES);
        kind == Kind::Fresh
            || (self.suspect_load.count < slots.div_ceil(2) && self.suspect_load.admits(0, suspects_max))
    }

    /// Returns true for the lane of a stalled partition. Its attempts would wait for their checks, in slots that the
    /// other lanes can use.
    fn shuns(&self, shared: &Shared, lane: &Lane) -> bool {
        self.lanes.len() > 1 && shared.router.stalls.is_stalled(shared.now(), lane.join.partition.group)
    }

    /// Returns the time of the next probe, if the breaker holds back this kind of delivery in a lane.
    fn next_probe(&self, lane: &Lane, kind: Kind) -> Option<Duration> {
        // Retries that fill a lane hide the events behind them, which alone can show an outage.
        let is_clogged = kind == Kind::Retry && lane.queue.count(kind) >= self.look_ahead_max();
        self.breaker.next_probe(kind).filter(|_| !is_clogged || self.breaker.holds(Kind::Fresh))
    }

    fn has_untried_probe(&self) -> bool {
        let mut held = [Kind::Fresh, Kind::FailingPath].into_iter().filter(|kind| self.breaker.holds(*kind));
        held.any(|kind| self.lanes.values().any(|lane| lane.queue.count(kind) > 0))
    }

    /// Returns the most grants that a lane holds beyond those that it is about to post.
    fn look_ahead_max(&self) -> usize {
        // An outage of the cluster costs each open delivery an attempt.
        if self.endpoint.attempts_max == 1 {
            return 0;
        }
        (ENDPOINT_LOOK_AHEAD / self.lanes.len()).clamp(LANE_LOOK_AHEAD_MIN, LANE_LOOK_AHEAD_MAX)
    }

    /// Returns the number of deliveries that a lane may have open.
    fn credits(&self, lane: &Lane, now: Duration) -> u32 {
        if self.is_pausing || self.throttle.suspended_until(now).is_some() {
            return 0;
        }
        let usual = self.throttle.credits(self.endpoint.concurrency);
        let mut suspects = lane.queue.count(Kind::Retry) + lane.queue.count(Kind::FailingPath);
        if usual < self.endpoint.concurrency {
            suspects += lane.suspects_in_flight;
        }
        let look_ahead = match suspects {
            // A lost lease would cost the next events their only attempts.
            _ if self.breaker.holds(Kind::Fresh) && self.breaker.is_each_attempt_last() => suspects,
            _ if self.breaker.holds(Kind::Fresh) => self.look_ahead_max(),
            0 => 0,
            // Each change of the credits is a command, so they change in large steps.
            _ => (2 * suspects).next_power_of_two().max(LOOK_AHEAD_STEP),
        };
        usual + u32_of(look_ahead.min(self.look_ahead_max()))
    }
}

/// Each endpoint gets one of this many parts of the node's limits.
const ENDPOINT_SHARES: usize = 8;
/// It is below 2 s, so that a timeout of 2 s counts even if the clock runs slow.
const SLOW_ATTEMPT: Duration = Duration::from_millis(1900);
const SLOW_WAIT_MAX: Duration = Duration::from_secs(10);
/// The lanes of an endpoint share this look-ahead. It is bounded, because its leases are extended in the log.
const ENDPOINT_LOOK_AHEAD: usize = 3000;
const LANE_LOOK_AHEAD_MIN: usize = 32;
const LANE_LOOK_AHEAD_MAX: usize = 1000;
const LOOK_AHEAD_STEP: usize = 16;
/// A lease is 15 seconds longer than the timeout of a post, so the rest of it always covers one.
const EXTENSION_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// The settler combines requests as far as a command allows, but splits none.
const EXTENSIONS_PER_REQUEST: usize = 32;

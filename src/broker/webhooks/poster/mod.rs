//! The endpoint controller, which delivers a topic's events to webhooks and to other topics.
//!
//! An endpoint is a consumer group, with the usual retries and dead letters. It has one member in each
//! partition, a *lane*. The primary of the topic's first partition runs all lanes, so that one node counts
//! the concurrency and the rate for the whole topic. A new primary resumes as the same member,
//! with the same open deliveries. It therefore waits for no lease, and events that were never posted
//! use no attempt. Requests that were in flight are posted again with the same idempotency key.
//!
//! This file matches the lanes to the catalog and to the node's leadership. A grant waits in its
//! lane's `queue`, gets a slot in `admission`, is confirmed by `recheck`, and is sent by `delivery`.

mod admission;
mod breaker;
mod delivery;
mod forwarder;
mod headers;
mod paths;
mod queue;
mod recheck;
mod throttle;
mod untried;
mod webhook;

use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::Hash;
use chronon_db::catalog::Endpoint;
use chronon_db::events::{Disposition, GrantId, GroupOptions, MemberId, Stored};
use chronon_status::EndpointReport;

use crate::api::{KnownTopic, Partition, Refused};
use crate::consumer::{Check, FeedEvent, FeedId, Feeds, Join, Settler};
use crate::io::PostId;
use crate::report::{EndpointChange, Holdings, Report};
use crate::scheduler::{Outcome, Owner, Waiter, id_of};
use crate::shared::Shared;
use crate::task::{TaskId, Tasks};
use crate::topics;
use breaker::Breaker;
use delivery::{InFlight, Ticket, Unsent};
use forwarder::Forwarder;
use paths::Paths;
use queue::Queue;
use throttle::Throttle;
use untried::Lookout;

/// The endpoints that this node serves.
#[derive(Clone)]
pub(crate) struct Endpoints {
    tasks: Tasks<Event>,
    feeds: Feeds<Key>,
    settler: Settler<Ticket>,
    forwarder: Forwarder,
    served: SortedMap<Key, Served>,
    /// The posts and forwards in flight, which may outlive their lanes.
    attempts: SortedMap<PostId, InFlight>,
    /// Their deliveries, until the outcome is committed. A new lane does not post these again.
    started: SortedSet<(MemberId, GrantId)>,
    load: Load,
    /// The endpoints that wait for the node's limits.
    starved: SortedSet<Key>,
    /// The time until which slow endpoints leave the node to the others.
    slow_wait_until: Duration,
    is_enabled: bool,
}

/// The number of a topic and the name of its endpoint.
type Key = (u32, Arc<str>);

/// One endpoint on this node.
#[derive(Clone)]
struct Served {
    key: Key,
    topic: Arc<KnownTopic>,
    endpoint: Arc<Endpoint>,
    /// One breaker covers all lanes, because a receiver that is down is down for all of them.
    breaker: Breaker,
    lookout: Lookout,
    throttle: Throttle,
    paths: Paths,
    lanes: SortedMap<i32, Lane>,
    load: Load,
    /// The part of `load` that is not fresh.
    suspect_load: Load,
    suspects_wait_until: Duration,
    /// Orders the endpoints by their last starts.
    turn: u64,
    /// True if its last attempt took long.
    is_slow: bool,
    /// True from a 410 until the group is paused.
    is_pausing: bool,
    timer: Option<(Duration, TaskId)>,
}

#[derive(Clone)]
struct Lane {
    feed: FeedId,
    join: Arc<Join>,
    queue: Queue,
    /// The attempts that wait for `check`. They count as in flight.
    unsent: Vec<Unsent>,
    check: Option<TaskId>,
    /// The start of the last check, if that found the consumer group running.
    confirmed_at: Option<Duration>,
    read: Option<TaskId>,
    suspects_in_flight: usize,
    /// Orders the lanes by their last starts.
    turn: u64,
    /// The end of the pause after a failed check.
    waits_until: Duration,
    /// The position below which the group has no open deliveries.
    watermark: GrantId,
    /// The time at which the leases of the waiting grants were last extended.
    extended_at: Option<Duration>,
    is_altering: bool,
    /// The time at which the lane last sent its credits without a change.
    refreshed_at: Duration,
}

/// Attempts in flight.
#[derive(Clone, Copy, Default)]
struct Load {
    count: usize,
    bytes: usize,
}

#[derive(Clone)]
enum Event {
    Reconcile,
    Timer(Key),
    Altered(Key, i32),
    Read(Key, i32, GrantId, Result<Option<Stored>, Refused>),
    Checked(Key, i32, Result<Check, Refused>),
    LookedBehind(Key, Result<bool, Refused>),
    Unsendable(PostId, String),
    Paused(Key, Result<String, Refused>),
}

impl Endpoints {
    pub(crate) fn start(shared: &mut Shared) -> Self {
        let mut tasks = Tasks::new(Owner::Endpoints);
        tasks.timer(shared, shared.now(), Event::Reconcile);
        Self {
            tasks,
            feeds: Feeds::new(Owner::EndpointFeeds),
            settler: Settler::new(Owner::EndpointSettler),
            forwarder: Forwarder::new(),
            served: SortedMap::new(),
            attempts: SortedMap::new(),
            started: SortedSet::new(),
            load: Load::default(),
            starved: SortedSet::new(),
            slow_wait_until: Duration::ZERO,
            is_enabled: true,
        }
    }

    /// Stops or resumes serving. Attempts in flight still end and are settled.
    pub(crate) fn enable(&mut self, shared: &mut Shared, is_enabled: bool) {
        if std::mem::replace(&mut self.is_enabled, is_enabled) != is_enabled {
            self.reconcile(shared);
        }
    }

    /// Closes all lanes, and leaves their members attached. The next reconciliation opens them again.
    pub(crate) fn close_lanes(&mut self, shared: &mut Shared) {
        let is_enabled = self.is_enabled;
        self.enable(shared, false);
        self.is_enabled = is_enabled;
    }

    /// Returns true if no outcome waits to be committed.
    pub(crate) fn is_idle(&self) -> bool {
        self.settler.is_idle()
    }

    pub(crate) fn resume(&mut self, shared: &mut Shared, waiter: Waiter, outcome: Outcome) {
        match waiter.owner {
            Owner::EndpointFeeds => match self.feeds.resume(shared, waiter, outcome) {
                Some((key, _, FeedEvent::Changed)) => self.pump(shared, &key),
                Some((key, feed, FeedEvent::Failed(error))) => {
                    let partition = self.feeds.get(feed).join.partition.id;
                    self.fail_lane(shared, &key, partition, error);
                }
                None => {}
            },
            Owner::EndpointSettler => {
                let ended = self.settler.resume(shared, waiter, outcome);
                ended.into_iter().for_each(|ended| self.on_settled(shared, ended));
            }
            Owner::Forwarder => {
                let arrivals = self.forwarder.resume(shared, waiter, outcome);
                arrivals.into_iter().for_each(|(id, arrival)| self.on_forwarded(shared, id, arrival));
                for id in self.forwarder.take_stale() {
                    self.on_not_sent(shared, id, Disposition::Release);
                }
            }
            _ => match self.tasks.resume(shared, waiter, outcome) {
                None => {}
                Some(Event::Reconcile) => {
                    self.reconcile(shared);
                    self.tasks.timer(
                        shared,
                        shared.now() + shared.config.timeouts.reconcile / 2,
                        Event::Reconcile,
                    );
                }
                Some(Event::Timer(key)) => {
                    self.served.get_mut(&key).into_iter().for_each(|served| served.timer = None);
                    self.pump(shared, &key);
                }
                Some(Event::Altered(key, partition)) => {
                    if let Some(lane) =
                        self.served.get_mut(&key).and_then(|served| served.lanes.get_mut(&partition))
                    {
                        lane.is_altering = false;
                        self.feeds.refresh(shared, lane.feed);
                    }
                }
                Some(Event::Read(key, partition, grant, Ok(stored))) => {
                    let served = self.served.get_mut(&key).expect("a lane's read ends with the lane");
                    served.lane(partition).on_read(grant, stored);
                    self.pump(shared, &key);
                }
                Some(Event::Read(key, partition, _, Err(error))) => {
                    self.fail_lane(shared, &key, partition, error)
                }
                Some(Event::Checked(key, partition, result)) => {
                    self.on_checked(shared, &key, partition, result)
                }
                Some(Event::LookedBehind(key, found)) => self.on_looked_behind(shared, &key, found),
                Some(Event::Unsendable(id, why)) => self.on_not_sent(shared, id, Disposition::Term { why }),
                Some(Event::Paused(key, result)) => self.on_paused(shared, &key, result),
            },
        }
    }

    pub(crate) fn holdings(&self) -> Holdings {
        let own = vec![
            ("endpoints", self.served.len()),
            ("attempts", self.attempts.len()),
            ("started deliveries", self.started.len()),
            ("slots of posts", self.load.count),
            ("bytes of posts", self.load.bytes),
        ];
        [own, self.feeds.holdings(), self.settler.holdings(), self.forwarder.holdings()].concat()
    }

    /// Opens the lanes of the endpoints that this node serves, and closes all others.
    fn reconcile(&mut self, shared: &mut Shared) {
        let with_endpoints =
            shared.catalog.topics().filter(|known| self.is_enabled && !known.topic.endpoints.is_empty());
        let mut wanted = SortedMap::new();
        for topic in with_endpoints.filter(|topic| serves(shared, topic)) {
            let partitions = shared.placement.partitions(topic);
            for endpoint in &topic.topic.endpoints {
                let key = (topic.topic.number, Arc::from(endpoint.name.as_str()));
                wanted.insert(key, (endpoint.clone(), partitions.clone()));
            }
        }
        for (key, mut served) in std::mem::take(&mut self.served) {
            if wanted.contains_key(&key) {
                self.served.insert(key, served);
                continue;
            }
            // The members stay for the next primary, unless the endpoint was removed.
            let leaves = self.is_enabled && serves(shared, &served.topic);
            for id in served.partitions() {
                self.close_lane(shared, &mut served, id, leaves);
            }
        }
        for (key, (endpoint, partitions)) in wanted {
            self.serve(shared, &key, endpoint, partitions);
            self.pump(shared, &key);
        }
        let now = shared.now();
        shared
            .scheduler
            .report(Report::Endpoints(self.served.values().map(|served| served.status(now)).collect()));
    }

    /// Closes a lane, which the next reconciliation opens again.
    fn fail_lane(&mut self, shared: &mut Shared, key: &Key, partition: i32, error: Refused) {
        let mut served = self.served.remove(key).expect("a lane belongs to a served endpoint");
        self.close_lane(shared, &mut served, partition, false);
        served.report(shared, EndpointChange::Failed(error));
        self.served.insert(key.clone(), served);
    }

    fn close_lane(&mut self, shared: &mut Shared, served: &mut Served, partition: i32, leaves: bool) {
        self.abandon_check(shared, served, partition);
        let lane = served.lanes.remove(&partition).expect("only an open lane is closed");
        if let Some(task) = lane.read {
            self.tasks.cancel(shared, task);
        }
        self.feeds.close(shared, lane.feed, leaves);
    }

    fn serve(&mut self, shared: &mut Shared, key: &Key, endpoint: Endpoint, partitions: Vec<Partition>) {
        let served = self.served.entry(key.clone()).or_insert_with(|| Served {
            topic: Arc::clone(&partitions[0].topic),
            key: key.clone(),
            breaker: breaker_of(&endpoint),
            lookout: Lookout::DueAt(Duration::ZERO),
            throttle: Throttle::default(),
            paths: Paths::default(),
            endpoint: Arc::new(endpoint.clone()),
            lanes: SortedMap::new(),
            load: Load::default(),
            is_slow: false,
            is_pausing: false,
            suspect_load: Load::default(),
            suspects_wait_until: Duration::ZERO,
            turn: 0,
            timer: None,
        });
        served.topic = Arc::clone(&partitions[0].topic);
        if *served.endpoint != endpoint {
            // A changed endpoint gets a closed circuit.
            served.breaker = breaker_of(&endpoint);
            served.throttle = Throttle::default();
            served.endpoint = Arc::new(endpoint.clone());
        }
        let now = shared.now();
        served.throttle.set_rate(endpoint.rate);
        let credits = served.throttle.credits(endpoint.concurrency);
        for partition in partitions {
            let lane = served.lanes.entry(partition.id).or_insert_with(|| {
                let member = member_of(&partition, &endpoint);
                let join = Join::new(partition.clone(), endpoint.group(), member, endpoint.group_options());
                let feed = self.feeds.open(shared, key.clone(), join, (credits, false));
                Lane::new(feed, Arc::clone(&self.feeds.get(feed).join), now)
            });
            // All nodes share the member, so a late command of a deposed primary may have replaced its
            // credits, even with zero.
            if now >= lane.refreshed_at + shared.config.timeouts.member_lease {
                lane.refreshed_at = now;
                self.feeds.refresh(shared, lane.feed);
            }
            // The call that changed the endpoint may have failed before it reached this partition.
            let differs = |options: &Arc<GroupOptions>| topics::endpoint_group_differs(&endpoint, options);
            if !lane.is_altering && self.feeds.get(lane.feed).options.as_ref().is_some_and(differs) {
                lane.is_altering = true;
                let endpoint = Arc::clone(&served.endpoint);
                let key = key.clone();
                let id = partition.id;
                let action = "apply an endpoint's settings to its consumer group";
                self.tasks.spawn(
                    shared,
                    move |cx| {
                        cx.attempt(action, |cx| {
                            topics::reconcile_endpoint_group(cx, &partition, &endpoint.name)
                        })
                    },
                    move |_| Event::Altered(key.clone(), id),
                );
            }
        }
    }
}

impl Served {
    fn lane(&mut self, partition: i32) -> &mut Lane {
        self.lanes.get_mut(&partition).expect("a lane's tasks and unsent attempts end with the lane")
    }

    fn partitions(&self) -> Vec<i32> {
        self.lanes.keys().copied().collect()
    }

    /// Returns false during a pause for a 410, and from a change in the catalog until its reconciliation.
    fn may_send(&self, shared: &Shared) -> bool {
        let current = shared.catalog.by_number(self.topic.topic.number);
        !self.is_pausing && current.is_some_and(|known| known.topic.endpoints.contains(&self.endpoint))
    }

    fn report(&self, shared: &mut Shared, change: EndpointChange) {
        let topic = self.topic.name.clone();
        let endpoint = self.endpoint.name.clone();
        shared.scheduler.report(Report::Endpoint { topic, endpoint, change });
    }

    fn status(&self, now: Duration) -> EndpointReport {
        let breaker = match self.throttle.suspended_until(now) {
            Some(until) => breaker::open_report(until - now),
            None => self.breaker.report(now),
        };
        let topic = self.topic.name.clone();
        let endpoint = self.endpoint.name.clone();
        EndpointReport { topic, endpoint, breaker, failures: self.breaker.failures() }
    }
}

impl Lane {
    fn new(feed: FeedId, join: Arc<Join>, now: Duration) -> Self {
        Self {
            feed,
            join,
            queue: Queue::default(),
            unsent: Vec::new(),
            check: None,
            confirmed_at: None,
            read: None,
            suspects_in_flight: 0,
            turn: 0,
            waits_until: Duration::ZERO,
            watermark: GrantId::default(),
            extended_at: None,
            is_altering: false,
            refreshed_at: now,
        }
    }

    /// Records the location of a grant's event, or that the delivery is no longer open.
    fn on_read(&mut self, grant: GrantId, stored: Option<Stored>) {
        self.read = None;
        match (self.queue.find(grant), stored) {
            (Some(waiting), Some(stored)) => waiting.delivery.stored = stored,
            (Some(_), None) => _ = self.queue.remove(grant),
            (None, _) => {}
        }
    }
}

impl Load {
    fn node_max(shared: &Shared) -> Self {
        Self { count: shared.config.limits.posts, bytes: shared.config.buffers.posts }
    }

    fn part(self, shares: usize, all_shares: usize) -> Self {
        Self { count: self.count / all_shares * shares, bytes: self.bytes / all_shares * shares }
    }

    /// Returns true if one more attempt of this size stays within `max`. The first always does.
    fn admits(self, bytes: usize, max: Self) -> bool {
        self.count == 0 || (self.count < max.count && self.bytes + bytes <= max.bytes)
    }

    fn add(&mut self, bytes: usize) {
        self.count += 1;
        self.bytes += bytes;
    }

    /// An attempt may end after its endpoint was dropped and served again, so this saturates.
    fn remove(&mut self, bytes: usize) {
        self.count = self.count.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}

/// Returns true if this node serves the endpoints of a topic.
fn serves(shared: &Shared, topic: &Arc<KnownTopic>) -> bool {
    shared.status.leads(shared.placement.nth(topic, 0).group)
}

fn breaker_of(endpoint: &Endpoint) -> Breaker {
    Breaker::new(endpoint.failures_max, endpoint.attempts_max == 1)
}

/// Returns an endpoint's member id in a partition, which is the same on every node.
fn member_of(partition: &Partition, endpoint: &Endpoint) -> MemberId {
    MemberId(id_of(&Hash::of_pieces(&[b"endpoint", &partition.id.to_le_bytes(), endpoint.name.as_bytes()])))
}

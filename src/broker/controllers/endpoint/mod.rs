//! The endpoint controller, which delivers a topic's events to webhooks and to other topics.
//!
//! An endpoint is a consumer group, with the usual retries and dead letters. Its only member in a
//! partition, a *lane*, is run by that partition's primary. A new primary resumes as the same member,
//! with the same open deliveries. It therefore waits for no lease, and events that were never posted
//! use no attempt. Requests that were in flight are posted again with the same idempotency key.
//!
//! This file matches the lanes to the catalog and to the node's leadership. `delivery.rs` posts.

mod delivery;
mod forwarder;
mod headers;
mod throttle;
mod webhook;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronon_core::catalog::Endpoint;
use chronon_core::events::{GrantId, GroupOptions, MemberId};
use chronon_core::types::Hash;
use chronon_status::{BreakerReport, EndpointReport};

use crate::api::{KnownTopic, Partition, Refused};
use crate::consumer::{FeedEvent, FeedId, Feeds, Join, Settler};
use crate::io::PostId;
use crate::report::{EndpointChange, Report};
use crate::scheduler::{Outcome, Owner, Waiter, id_of};
use crate::shared::Shared;
use crate::task::{TaskId, Tasks};
use crate::topics;
use crate::units::usize_of;
use delivery::{Attempt, Ticket};
use forwarder::Forwarder;
use throttle::{Circuit, Throttle};

/// The endpoints of the partitions that this node leads.
#[derive(Clone)]
pub(crate) struct Endpoints {
    tasks: Tasks<Event>,
    feeds: Feeds<Key>,
    settler: Settler<Ticket>,
    forwarder: Forwarder,
    served: BTreeMap<Key, Served>,
    /// The posts and forwards in flight, which may outlive their lanes.
    attempts: BTreeMap<PostId, Attempt>,
    /// Their deliveries, until the outcome is committed. A new lane does not post these again.
    started: BTreeSet<(MemberId, GrantId)>,
    load: Load,
    /// The endpoints that wait for the node's limits.
    starved: BTreeSet<Key>,
    is_enabled: bool,
}

/// The number of a topic and the name of its endpoint.
type Key = (u32, Arc<str>);

/// One endpoint on this node.
#[derive(Clone)]
struct Served {
    topic: Arc<KnownTopic>,
    endpoint: Arc<Endpoint>,
    /// One throttle covers all lanes, because a receiver that is down is down for all of them.
    throttle: Throttle,
    lanes: BTreeMap<i32, Lane>,
    load: Load,
    /// True from a 410 until the group is paused.
    is_pausing: bool,
    /// Grants that arrive before this time are from before the pause, and are released.
    released_until: Duration,
    timer: Option<(Duration, TaskId)>,
}

#[derive(Clone)]
struct Lane {
    feed: FeedId,
    in_flight: usize,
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
            served: BTreeMap::new(),
            attempts: BTreeMap::new(),
            started: BTreeSet::new(),
            load: Load::default(),
            starved: BTreeSet::new(),
            is_enabled: true,
        }
    }

    /// Stops or resumes serving. Attempts in flight still end and are settled.
    pub(crate) fn enable(&mut self, shared: &mut Shared, is_enabled: bool) {
        if std::mem::replace(&mut self.is_enabled, is_enabled) != is_enabled {
            self.reconcile(shared);
        }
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
                    self.feeds.close(shared, feed, false);
                    if let Some(served) = self.served.get_mut(&key) {
                        served.lanes.retain(|_, lane| lane.feed != feed);
                        served.report(shared, EndpointChange::Failed(error));
                    }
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
                Some(Event::Unsendable(id, why)) => self.on_unsendable(shared, id, why),
                Some(Event::Paused(key, result)) => self.on_paused(shared, &key, result),
            },
        }
    }

    /// Opens a lane for each endpoint in each partition that this node leads, and closes all others.
    fn reconcile(&mut self, shared: &mut Shared) {
        let with_endpoints =
            shared.catalog.topics().filter(|known| self.is_enabled && !known.topic.endpoints.is_empty());
        let mut wanted = BTreeMap::new();
        for topic in with_endpoints {
            let mut led = shared.placement.partitions(topic);
            led.retain(|partition| shared.status.leads(partition.group));
            for endpoint in topic.topic.endpoints.iter().filter(|_| !led.is_empty()) {
                let key = (topic.topic.number, Arc::from(endpoint.name.as_str()));
                wanted.insert(key, (endpoint.clone(), led.clone()));
            }
        }
        for (key, served) in &mut self.served {
            let led = wanted.get(key).map_or(&[][..], |(_, led)| led);
            for (_, lane) in
                served.lanes.extract_if(.., |id, _| led.iter().all(|partition| partition.id != *id))
            {
                // The member stays for the next primary, unless the endpoint was removed.
                let group = self.feeds.get(lane.feed).join.partition.group;
                self.feeds.close(shared, lane.feed, self.is_enabled && shared.status.leads(group));
            }
        }
        self.served.retain(|key, _| wanted.contains_key(key));
        for (key, (endpoint, led)) in wanted {
            self.serve(shared, &key, endpoint, led);
            self.pump(shared, &key);
        }
        let now = shared.now();
        shared
            .scheduler
            .report(Report::Endpoints(self.served.values().map(|served| served.status(now)).collect()));
    }

    fn serve(&mut self, shared: &mut Shared, key: &Key, endpoint: Endpoint, led: Vec<Partition>) {
        let served = self.served.entry(key.clone()).or_insert_with(|| Served {
            topic: Arc::clone(&led[0].topic),
            throttle: Throttle::new(endpoint.failures_max),
            endpoint: Arc::new(endpoint.clone()),
            lanes: BTreeMap::new(),
            load: Load::default(),
            is_pausing: false,
            released_until: Duration::ZERO,
            timer: None,
        });
        served.topic = Arc::clone(&led[0].topic);
        if *served.endpoint != endpoint {
            // A changed endpoint gets a closed circuit.
            (served.throttle, served.endpoint) =
                (Throttle::new(endpoint.failures_max), Arc::new(endpoint.clone()));
        }
        served.throttle.set_rate(endpoint.rate, (led.len(), usize_of(served.topic.topic.partitions)));
        let now = shared.now();
        let (credits, _) = served.throttle.credits(now, endpoint.concurrency);
        for partition in led {
            let lane = served.lanes.entry(partition.id).or_insert_with(|| {
                let member = member_of(&partition, &endpoint);
                let join = Join::new(partition.clone(), endpoint.group(), member, endpoint.group_options());
                let feed = self.feeds.open(shared, key.clone(), join, (credits, false));
                let (watermark, extended_at) = Default::default();
                Lane { feed, in_flight: 0, watermark, extended_at, is_altering: false, refreshed_at: now }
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
                let (endpoint, key, id) = (Arc::clone(&served.endpoint), key.clone(), partition.id);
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
    fn report(&self, shared: &mut Shared, change: EndpointChange) {
        let (topic, endpoint) = (self.topic.name.clone(), self.endpoint.name.clone());
        shared.scheduler.report(Report::Endpoint { topic, endpoint, change });
    }

    fn status(&self, now: Duration) -> EndpointReport {
        let open = |until: Duration| BreakerReport::Open {
            ms: u64::try_from(until.saturating_sub(now).as_millis()).unwrap_or(u64::MAX),
        };
        let breaker = match (self.throttle.suspended_until(now), self.throttle.circuit()) {
            (Some(until), _) | (None, Circuit::Open { until }) => open(until),
            (None, Circuit::HalfOpen { .. }) => BreakerReport::HalfOpen,
            (None, Circuit::Closed) => BreakerReport::Closed,
        };
        let (topic, endpoint) = (self.topic.name.clone(), self.endpoint.name.clone());
        EndpointReport { topic, endpoint, breaker, failures: self.throttle.failures() }
    }
}

/// Returns an endpoint's member id in a partition, which is the same on every node.
fn member_of(partition: &Partition, endpoint: &Endpoint) -> MemberId {
    MemberId(id_of(&Hash::of_pieces(&[b"endpoint", &partition.id.to_le_bytes(), endpoint.name.as_bytes()])))
}

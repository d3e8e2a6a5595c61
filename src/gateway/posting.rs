//! Delivers a topic's events to its webhook endpoints.
//!
//! An endpoint is a consumer group, with the usual retries and dead letters. Its only member in a
//! partition is run by that partition's primary.
//!
//! A new primary resumes as the same member, with the same open deliveries. It therefore waits for
//! no lease, and events that were never posted use no attempt. Requests that were in flight are
//! posted again with the same idempotency key.
//!
//! If a target keeps failing, its circuit breaker opens (`throttle.rs`). The member's credits drop
//! to zero, so nothing is granted and no attempts are used. Deliveries already granted wait in the
//! gateway.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::catalog::Endpoint;
use chronon_core::events::{Disposition, GrantId, MemberId, Published, Settled, Settlement};
use chronon_core::types::{Hash, Nanos};
use http::StatusCode;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::consuming::{Consuming, Delivered, Subscription};
use super::forwarding::Forwarding;
use super::headers::{self, EventHeaders};
use super::publishing::Publishing;
use super::settling::Ends;
use super::signature;
use super::topics::{Partition, Refused};
use crate::endpoint_throttles::EndpointThrottle;
use crate::flow_control::Membership;
use chronon_server::metrics::GatewayMetrics;
use chronon_server::poster::{Post, Posted, Poster};
use chronon_server::status_cell::StatusCell;
use chronon_wire::status::{BreakerReport, EndpointReport};

/// The task that posts events to endpoints.
#[derive(Debug)]
pub struct Posting {
    pub consuming: Arc<Consuming>,
    pub publishing: Arc<Publishing>,
    pub poster: Arc<Poster>,
    /// Maximum number of requests in flight, across all endpoints.
    pub posts_max: usize,
    pub room: Semaphore,
    pub status: StatusCell,
    pub metrics: GatewayMetrics,
}

/// The task that serves one endpoint in one partition.
struct Running {
    partition: Partition,
    throttle: Arc<EndpointThrottle>,
    task: JoinHandle<()>,
}

/// The endpoints that this node serves, by topic and name, each with the partitions that it leads.
type Wanted = BTreeMap<(String, String), (Endpoint, Vec<Partition>)>;

impl Drop for Running {
    fn drop(&mut self) {
        // The consuming task notices the closed channel and ends too.
        self.task.abort();
    }
}

impl Posting {
    /// Serves all endpoints for as long as the gateway runs.
    pub async fn run(self: Arc<Self>) {
        let mut throttles: BTreeMap<(String, String), Arc<EndpointThrottle>> = BTreeMap::new();
        let mut running: BTreeMap<(i32, String), Running> = BTreeMap::new();
        loop {
            match self.wanted().await {
                Ok(wanted) => self.reconcile(&wanted, &mut throttles, &mut running),
                Err(error) => {
                    tracing::debug!(%error, "cannot read the webhook endpoints from the catalog, so changes to them do not apply \
                     yet; retrying")
                }
            }
            self.report_breakers(&throttles);
            sleep(POLL_INTERVAL).await;
        }
    }

    fn reconcile(
        self: &Arc<Self>,
        wanted: &Wanted,
        throttles: &mut BTreeMap<(String, String), Arc<EndpointThrottle>>,
        running: &mut BTreeMap<(i32, String), Running>,
    ) {
        // A changed endpoint gets a new throttle, with a closed circuit.
        throttles.retain(|name, throttle| {
            wanted.get(name).is_some_and(|(endpoint, _)| *endpoint == throttle.endpoint)
        });
        let mut places = BTreeMap::new();
        for (name, (endpoint, partitions)) in wanted {
            let share = (self.posts_max / ENDPOINTS_THAT_HANG).max(1);
            let throttle = throttles
                .entry(name.clone())
                .or_insert_with(|| Arc::new(EndpointThrottle::new(endpoint.clone(), share)));
            let all = partitions.first().map_or(1, |first| first.topic.topic.partitions as usize);
            throttle.set_share(partitions.len(), all);
            let place = |partition: &Partition| {
                ((partition.id, endpoint.name.clone()), (partition.clone(), Arc::clone(throttle)))
            };
            places.extend(partitions.iter().map(place));
        }
        running.retain(|place, running| {
            let is_same =
                |(_, throttle): &(Partition, Arc<EndpointThrottle>)| Arc::ptr_eq(throttle, &running.throttle);
            let next = places.get(place);
            if next.is_none() && self.status.leads(running.partition.group) {
                // The endpoint was removed, so remove its member from the consumer group.
                drop(tokio::spawn(
                    Arc::clone(self).leave(running.partition.clone(), Arc::clone(&running.throttle)),
                ));
            }
            !running.task.is_finished() && next.is_some_and(is_same)
        });
        for (place, (partition, throttle)) in places {
            running.entry(place).or_insert_with(|| {
                let serve_endpoint =
                    Arc::clone(self).serve_endpoint(partition.clone(), Arc::clone(&throttle));
                Running { partition, throttle, task: tokio::spawn(serve_endpoint) }
            });
        }
    }

    /// Publishes the state of the circuit breakers to the metrics and the status report.
    fn report_breakers(&self, throttles: &BTreeMap<(String, String), Arc<EndpointThrottle>>) {
        let reports: Vec<EndpointReport> =
            throttles.iter().map(|((topic, _), throttle)| throttle.report(topic)).collect();
        self.metrics.breakers(reports.iter().map(|report| {
            let open = match report.breaker {
                BreakerReport::Closed => 0,
                BreakerReport::HalfOpen => 1,
                BreakerReport::Open { .. } => 2,
            };
            (report.topic.as_str(), report.endpoint.as_str(), open)
        }));
        self.status.set_endpoints(reports);
    }

    /// Returns the endpoints of the partitions that this node leads.
    async fn wanted(&self) -> Result<Wanted, Refused> {
        let topics = &self.consuming.topics;
        let mut wanted = Wanted::new();
        for topic in topics.list_stale().await?.iter().filter(|topic| !topic.topic.endpoints.is_empty()) {
            let mut partitions = topics.partitions(topic);
            partitions.retain(|partition| self.status.leads(partition.group));
            if partitions.is_empty() {
                continue;
            }
            for endpoint in &topic.topic.endpoints {
                let name = (topic.name.clone(), endpoint.name.clone());
                wanted.insert(name, (endpoint.clone(), partitions.clone()));
            }
        }
        Ok(wanted)
    }

    async fn leave(self: Arc<Self>, partition: Partition, throttle: Arc<EndpointThrottle>) {
        let member = member_of(&partition, &throttle.endpoint);
        self.consuming.detach(&partition, throttle.endpoint.group(), member, GrantId::default()).await;
    }

    async fn serve_endpoint(self: Arc<Self>, partition: Partition, throttle: Arc<EndpointThrottle>) {
        let endpoint = &throttle.endpoint;
        let member = member_of(&partition, endpoint);
        let (group, options, credits) = (endpoint.group(), endpoint.group_options(), throttle.credits());
        let mut wanted = Subscription { group, options, insists: false, member, credits, stays: true };
        let membership = Membership { partition: partition.id, group: endpoint.group(), member };
        let window = self.consuming.settling.windows.open([membership], endpoint.concurrency, u64::MAX);
        let (sender, mut delivered) = mpsc::channel(1);
        tracing::debug!(partition = partition.id, endpoint = endpoint.name, "posting");
        let consume = Arc::clone(&self.consuming).consume(partition.clone(), wanted.clone(), window, sender);
        tokio::spawn(consume);
        let forwarding = Forwarding::new(&self.publishing, &partition, endpoint).map(Arc::new);
        loop {
            tokio::select! {
                delivered = delivered.recv() => match delivered {
                    Some(Ok(delivered)) => {
                        let deliver = Arc::clone(&self).deliver(Arc::clone(&throttle), forwarding.clone(), delivered);
                        drop(tokio::spawn(deliver));
                    }
                    Some(Err(error)) => {
                        tracing::warn!(%error, endpoint = endpoint.name, "the task that posts events to an endpoint failed, and will restart");
                    }
                    None => return,
                },
                credits = throttle.credits_other_than(wanted.credits) => {
                    let other = Subscription { credits, ..wanted.clone() };
                    match self.consuming.set_credits(&partition, &other).await {
                        Ok(()) => wanted = other,
                        Err(error) => {
                            tracing::debug!(%error, endpoint = endpoint.name, "cannot change the number of deliveries that an endpoint may have in \
                                 flight; retrying");
                            sleep(POLL_INTERVAL).await;
                        }
                    }
                }
            }
        }
    }

    async fn deliver(
        self: Arc<Self>,
        throttle: Arc<EndpointThrottle>,
        forwarding: Option<Arc<Forwarding>>,
        delivered: Delivered,
    ) {
        let membership = Arc::clone(&delivered.membership);
        let (grant, attempt) = (delivered.delivery.grant, delivered.delivery.attempt);
        let settlement = |disposition| Settlement { seq: grant.seq, attempt, granted: grant.op, disposition };
        let goes_on = Duration::from_nanos(delivered.ack_timeout.as_nanos() / 3);
        let turn = async {
            let leave = throttle.enter().await;
            (leave, (throttle.room.acquire().await, self.room.acquire().await))
        };
        tokio::pin!(turn);
        let (leave, room) = loop {
            if !self.status.leads(delivered.partition.group) {
                // The new primary has this delivery too.
                return;
            }
            tokio::select! {
                turn = &mut turn => break turn,
                () = sleep(goes_on) => {}
            }
            // Extend the lease, so that waiting here does not use up an attempt.
            match self.consuming.settling.settle(&membership, vec![settlement(Disposition::InProgress)]).await
            {
                Ok(Ends { settled, .. }) if settled == [Settled::Done] => {}
                Ok(_) | Err(Refused::NotAMember) => return,
                Err(error) => {
                    tracing::debug!(%error, "cannot extend the lease of a queued webhook post; if it expires, the event is \
                     delivered again")
                }
            }
        };
        let disposition = match &forwarding {
            Some(forwarding) => forward(forwarding, &throttle.endpoint, &delivered).await,
            None => self.post(&throttle.endpoint, delivered).await,
        };
        let (has_answered, result) = match disposition {
            Disposition::Ack => (true, "done"),
            Disposition::Term { .. } => (true, "refused"),
            Disposition::Nack { .. } | Disposition::Release | Disposition::InProgress => (false, "failed"),
        };
        drop(room);
        throttle.leave(leave, has_answered);
        self.metrics.posted(result);
        match self.consuming.settling.settle(&membership, vec![settlement(disposition)]).await {
            Ok(Ends { in_hand, .. }) => forwarding.iter().for_each(|forwarding| forwarding.advance(in_hand)),
            Err(error) => {
                tracing::debug!(%error, group = membership.group, "cannot record the outcome of a webhook post; the event will be posted again");
            }
        }
    }

    async fn post(&self, endpoint: &Endpoint, delivered: Delivered) -> Disposition {
        let seconds = delivered.present().as_nanos() / 1_000_000_000;
        let Delivered { partition, delivery, accepted, event, .. } = delivered;
        // Include the accept time: a cluster restored from a backup reuses offsets, and may post to
        // the same receiver.
        let place = format!("{}:{}:{:x}", partition.id, delivery.offset, accepted.as_nanos());
        let key = headers::webhook_id(&place, &endpoint.name);
        let token = format!("{}:{}", partition.group, delivery.grant.op);
        let described = match EventHeaders::of(&partition.topic.name, &event) {
            Ok(described) => described,
            Err(why) => return Disposition::Term { why },
        };
        let mut headers: Vec<(&str, String)> =
            signature::headers(&endpoint.secrets, &key, seconds, event.payload.as_slice());
        headers.push(("Chronon-Due", delivery.due_ms.to_string()));
        headers.push(("Chronon-Attempt", delivery.attempt.to_string()));
        headers.extend(described.iter().map(|(name, value)| (name, value.to_owned())));
        let posted = self.poster.post(Post {
            target: &endpoint.target,
            key: &key,
            token: &token,
            headers: &headers,
            content_type: headers::content_type(&event),
            body: event.payload.0.clone(),
            wants_answer: false,
            timeout: Duration::from_nanos(endpoint.timeout.as_nanos()),
        });
        match posted.await {
            Posted::Done(_) => Disposition::Ack,
            Posted::Failed { why, rest } => {
                let rest = u64::try_from(rest.as_nanos()).unwrap_or(u64::MAX);
                Disposition::Nack {
                    rest: (rest > 0).then(|| Nanos::from_nanos(rest)),
                    why: described.explain(why),
                }
            }
            Posted::Refused { status: StatusCode::GONE, why } => Disposition::Term { why },
            // Retry: errors such as a wrong password or a misconfigured proxy are not caused by the
            // event.
            Posted::Refused { why, .. } => Disposition::Nack { rest: None, why: described.explain(why) },
        }
    }
}

/// Returns an endpoint's member id in a partition, which is the same on every node.
fn member_of(partition: &Partition, endpoint: &Endpoint) -> MemberId {
    let hash = Hash::of_pieces(&[b"endpoint", &partition.id.to_le_bytes(), endpoint.name.as_bytes()]);
    let (first, _) = hash.as_bytes().split_first_chunk().expect("a hash has 32 bytes");
    MemberId(u128::from_le_bytes(*first))
}

/// Forwards an event to another topic. Terminates the delivery only if the event certainly did not
/// arrive.
async fn forward(forwarding: &Forwarding, endpoint: &Endpoint, delivered: &Delivered) -> Disposition {
    let is_last = endpoint.attempts_max > 0 && delivered.delivery.attempt >= endpoint.attempts_max;
    match forwarding.forward(delivered).await {
        Ok(None | Some(Published::Accepted { .. } | Published::Duplicate { .. })) => Disposition::Ack,
        Ok(Some(Published::Refused(refusal))) => Disposition::Term { why: refusal.to_string() },
        Err(Refused::Invalid(why)) => Disposition::Term { why },
        Err(Refused::NotFound(why)) if is_last => Disposition::Term { why },
        Err(other) => Disposition::Nack { rest: None, why: other.to_string() },
    }
}

/// The number of endpoints that must hang at full concurrency before others have to wait.
const ENDPOINTS_THAT_HANG: usize = 8;
/// The interval between checks for changed endpoints.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

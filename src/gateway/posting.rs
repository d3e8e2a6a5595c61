//! Endpoints: what a topic's events are posted to. Of each partition that it leads, a node is the member of the consumer group that an
//! endpoint is; retries and dead letters are those of every group.
//!
//! Whoever leads a partition goes on as the member that its last leader was, with what was open with that: nothing waits for a lease, and
//! nothing that was not posted has spent an attempt. What was on its way is posted once more, under the same key.
//!
//! A target that fails again and again is left alone (`valve.rs`): its groups have no credits then, so nothing is granted and no attempts
//! are spent. What was granted already waits in hand.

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
use crate::endpoint_throttles::Tap;
use crate::flow_control::Membership;
use chronon_server::metrics::GatewayMetrics;
use chronon_server::poster::{Post, Posted, Poster};
use chronon_server::status_cell::StatusCell;
use chronon_wire::status::{BreakerReport, EndpointReport};

/// Posts what endpoints are to have.
#[derive(Debug)]
pub struct Posting {
    pub consuming: Arc<Consuming>,
    pub publishing: Arc<Publishing>,
    pub poster: Arc<Poster>,
    /// Requests that may be under way, of all endpoints.
    pub posts_max: usize,
    pub room: Semaphore,
    pub status: StatusCell,
    pub metrics: GatewayMetrics,
}

/// An endpoint of a partition that is seen to.
struct Running {
    partition: Partition,
    tap: Arc<Tap>,
    task: JoinHandle<()>,
}

/// By topic and name: the endpoints of which this node posts something, with the partitions.
type Wanted = BTreeMap<(String, String), (Endpoint, Vec<Partition>)>;

impl Drop for Running {
    fn drop(&mut self) {
        // Whoever delivers to it notices that nobody listens, and leaves the group.
        self.task.abort();
    }
}

impl Posting {
    /// Sees to all endpoints, as long as the gateway runs.
    pub async fn run(self: Arc<Self>) {
        let mut taps: BTreeMap<(String, String), Arc<Tap>> = BTreeMap::new();
        let mut running: BTreeMap<(i32, String), Running> = BTreeMap::new();
        loop {
            match self.wanted().await {
                Ok(wanted) => self.see_to_all(&wanted, &mut taps, &mut running),
                Err(error) => tracing::debug!(%error, "the catalog does not tell of endpoints"),
            }
            self.tell(&taps);
            sleep(LOOK_EACH).await;
        }
    }

    fn see_to_all(
        self: &Arc<Self>,
        wanted: &Wanted,
        taps: &mut BTreeMap<(String, String), Arc<Tap>>,
        running: &mut BTreeMap<(i32, String), Running>,
    ) {
        // One that is changed begins anew, and is believed to answer.
        taps.retain(|name, tap| wanted.get(name).is_some_and(|(endpoint, _)| *endpoint == tap.endpoint));
        let mut places = BTreeMap::new();
        for (name, (endpoint, partitions)) in wanted {
            let share = (self.posts_max / ENDPOINTS_THAT_HANG).max(1);
            let tap = taps.entry(name.clone()).or_insert_with(|| Arc::new(Tap::new(endpoint.clone(), share)));
            let all = partitions.first().map_or(1, |first| first.topic.topic.partitions as usize);
            tap.set_share(partitions.len(), all);
            let place = |partition: &Partition| {
                ((partition.id, endpoint.name.clone()), (partition.clone(), Arc::clone(tap)))
            };
            places.extend(partitions.iter().map(place));
        }
        running.retain(|place, running| {
            let is_same = |(_, tap): &(Partition, Arc<Tap>)| Arc::ptr_eq(tap, &running.tap);
            let next = places.get(place);
            if next.is_none() && self.status.leads(running.partition.group) {
                // There is no such endpoint any more: its group is to have no member that nobody is.
                drop(tokio::spawn(
                    Arc::clone(self).leave(running.partition.clone(), Arc::clone(&running.tap)),
                ));
            }
            !running.task.is_finished() && next.is_some_and(is_same)
        });
        for (place, (partition, tap)) in places {
            running.entry(place).or_insert_with(|| {
                let see_to = Arc::clone(self).see_to(partition.clone(), Arc::clone(&tap));
                Running { partition, tap, task: tokio::spawn(see_to) }
            });
        }
    }

    /// Whoever asks the node is told how its endpoints are.
    fn tell(&self, taps: &BTreeMap<(String, String), Arc<Tap>>) {
        let reports: Vec<EndpointReport> = taps.iter().map(|((topic, _), tap)| tap.report(topic)).collect();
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

    /// The endpoints of the partitions that the own node leads.
    async fn wanted(&self) -> Result<Wanted, Refused> {
        let topics = &self.consuming.topics;
        let mut wanted = Wanted::new();
        for topic in topics.list_as_known().await?.iter().filter(|topic| !topic.topic.endpoints.is_empty()) {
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

    async fn leave(self: Arc<Self>, partition: Partition, tap: Arc<Tap>) {
        let member = member_of(&partition, &tap.endpoint);
        self.consuming.detach(&partition, tap.endpoint.group(), member, GrantId::default()).await;
    }

    async fn see_to(self: Arc<Self>, partition: Partition, tap: Arc<Tap>) {
        let endpoint = &tap.endpoint;
        let member = member_of(&partition, endpoint);
        let (group, options, credits) = (endpoint.group(), endpoint.group_options(), tap.credits());
        let mut wanted = Subscription { group, options, insists: false, member, credits, stays: true };
        let membership = Membership { partition: partition.id, group: endpoint.group(), member };
        let gate = self.consuming.settling.gates.open([membership], endpoint.concurrency, u64::MAX);
        let (sender, mut delivered) = mpsc::channel(1);
        tracing::debug!(partition = partition.id, endpoint = endpoint.name, "posting");
        let consume = Arc::clone(&self.consuming).consume(partition.clone(), wanted.clone(), gate, sender);
        tokio::spawn(consume);
        let forwarding = Forwarding::new(&self.publishing, &partition, endpoint).map(Arc::new);
        loop {
            tokio::select! {
                delivered = delivered.recv() => match delivered {
                    Some(Ok(delivered)) => {
                        let deliver = Arc::clone(&self).deliver(Arc::clone(&tap), forwarding.clone(), delivered);
                        drop(tokio::spawn(deliver));
                    }
                    Some(Err(error)) => {
                        tracing::warn!(%error, endpoint = endpoint.name, "posting has stopped, and begins again");
                    }
                    None => return,
                },
                credits = tap.credits_other_than(wanted.credits) => {
                    let other = Subscription { credits, ..wanted.clone() };
                    match self.consuming.set_credits(&partition, &other).await {
                        Ok(()) => wanted = other,
                        Err(error) => {
                            tracing::debug!(%error, endpoint = endpoint.name, "the credits stay as they were");
                            sleep(LOOK_EACH).await;
                        }
                    }
                }
            }
        }
    }

    async fn deliver(
        self: Arc<Self>,
        tap: Arc<Tap>,
        forwarding: Option<Arc<Forwarding>>,
        delivered: Delivered,
    ) {
        let membership = Arc::clone(&delivered.membership);
        let (grant, attempt) = (delivered.delivery.grant, delivered.delivery.attempt);
        let settlement = |disposition| Settlement { seq: grant.seq, attempt, granted: grant.op, disposition };
        let goes_on = Duration::from_nanos(delivered.ack_timeout.as_nanos() / 3);
        let turn = async {
            let leave = tap.enter().await;
            (leave, (tap.room.acquire().await, self.room.acquire().await))
        };
        tokio::pin!(turn);
        let (leave, room) = loop {
            if !self.status.leads(delivered.partition.group) {
                // Whoever leads now has it as well.
                return;
            }
            tokio::select! {
                turn = &mut turn => break turn,
                () = sleep(goes_on) => {}
            }
            // It is not its receiver's fault that it waits here: no attempt is spent by that.
            match self.consuming.settling.settle(&membership, vec![settlement(Disposition::InProgress)]).await
            {
                Ok(Ends { settled, .. }) if settled == [Settled::Done] => {}
                Ok(_) | Err(Refused::NotAMember) => return,
                Err(error) => tracing::debug!(%error, "a post that waits is not prolonged"),
            }
        };
        let disposition = match &forwarding {
            Some(forwarding) => forward(forwarding, &tap.endpoint, &delivered).await,
            None => self.post(&tap.endpoint, delivered).await,
        };
        let (has_answered, result) = match disposition {
            Disposition::Ack => (true, "done"),
            Disposition::Term { .. } => (true, "refused"),
            Disposition::Nack { .. } | Disposition::Release | Disposition::InProgress => (false, "failed"),
        };
        drop(room);
        tap.leave(leave, has_answered);
        self.metrics.posted(result);
        match self.consuming.settling.settle(&membership, vec![settlement(disposition)]).await {
            Ok(Ends { in_hand, .. }) => forwarding.iter().for_each(|forwarding| forwarding.hear(in_hand)),
            Err(error) => {
                tracing::debug!(%error, group = membership.group, "a post is not settled, and will be made again");
            }
        }
    }

    async fn post(&self, endpoint: &Endpoint, delivered: Delivered) -> Disposition {
        let seconds = delivered.present().as_nanos() / 1_000_000_000;
        let Delivered { partition, delivery, accepted, event, .. } = delivered;
        // A cluster that is restored from a backup counts offsets anew, and may post to the same receiver.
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
            // A wrong password, or a proxy that knows no such path, is nothing that the event is to blame for.
            Posted::Refused { why, .. } => Disposition::Nack { rest: None, why: described.explain(why) },
        }
    }
}

/// The member that an endpoint is in a partition, whoever posts.
fn member_of(partition: &Partition, endpoint: &Endpoint) -> MemberId {
    let hash = Hash::of_pieces(&[b"endpoint", &partition.id.to_le_bytes(), endpoint.name.as_bytes()]);
    let (first, _) = hash.as_bytes().split_first_chunk().expect("a hash has 32 bytes");
    MemberId(u128::from_le_bytes(*first))
}

/// Publishes an event to another topic. Only one that cannot have arrived is given up.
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

/// So many endpoints may wait for answers with all that they can, before others wait for them.
const ENDPOINTS_THAT_HANG: usize = 8;
/// How soon a change of endpoints is seen.
const LOOK_EACH: Duration = Duration::from_millis(500);

//! Forwards events from one topic to another exactly once, regardless of retries.
//!
//! The target partition remembers which events it has received from each source. It forgets an event
//! once the source's watermark shows that it is settled.
//!
//! An event becomes a dead letter only if the target has refused it. After a lost reply, its fate is unknown.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronon_db::catalog::Endpoint;
use chronon_db::events::{
    Disposition, Due, EventData, Forwarded, GrantId, MESSAGE_ID_BYTES_MAX, MovedEvent, NameHash, Published,
    Refusal, Source, SplitKey, command,
};

use crate::api::{KnownTopic, Membership, Partition, Refused, event_bytes};
use crate::batches::Batches;
use crate::format::packed;
use crate::io::PostId;
use crate::report::Holdings;
use crate::scheduler::{Outcome, Owner, Waiter};
use crate::shared::Shared;
use crate::task::{Context, Step, Tasks};
use crate::topics::{self, Routed};
use crate::units::usize_of;

/// All forwards in flight.
#[derive(Clone)]
pub(super) struct Forwarder {
    tasks: Tasks<Event>,
    /// A route has a queue exactly while it has a task.
    queues: BTreeMap<Route, Queue>,
    stale: Vec<PostId>,
}

/// One event on its way.
#[derive(Clone)]
pub(super) struct Forward {
    pub id: PostId,
    pub source: Arc<Membership>,
    /// The position below which the source has no open deliveries.
    pub watermark: GrantId,
    /// The delivery at the source.
    pub grant: GrantId,
    pub event: EventData,
    pub queued_at: Duration,
}

/// The result of a forward. `Ok(None)` means that the event was forwarded before.
pub(super) type Arrival = Result<Option<Published>, Refused>;

/// A source, and the id of the target partition.
type Route = (Arc<Membership>, i32);

#[derive(Clone)]
struct Queue {
    target: Partition,
    waiting: Batches<Forward>,
    in_flight: Vec<PostId>,
}

#[derive(Clone)]
enum Event {
    TargetFound(Box<Forward>, Result<Arc<KnownTopic>, Refused>),
    /// The route's command has ended, or with `None`, its first batch is complete.
    Sent(Route, Option<Result<Vec<Option<Published>>, Refused>>),
}

/// The forwards of one batch.
struct Command {
    source: Source,
    settled: GrantId,
    events: Vec<(GrantId, EventData)>,
}

impl Forwarder {
    pub(super) fn new() -> Self {
        Self { tasks: Tasks::new(Owner::Forwarder), queues: BTreeMap::new(), stale: Vec::new() }
    }

    /// Returns the forwards that were not sent, because they had waited so long that their deliveries may
    /// have been paused or ended.
    pub(super) fn take_stale(&mut self) -> Vec<PostId> {
        std::mem::take(&mut self.stale)
    }

    pub(super) fn forward(&mut self, shared: &mut Shared, topic: &str, forward: Forward) {
        if let Some(known) = shared.catalog.get(topic).cloned() {
            return self.enqueue(shared, &known, forward);
        }
        let topic = topic.to_owned();
        let forward = Box::new(forward);
        self.tasks.spawn(
            shared,
            move |cx| topics::get(cx, &topic),
            move |found| Event::TargetFound(forward.clone(), found),
        );
    }

    /// Returns the forwards that have ended.
    pub(super) fn resume(
        &mut self,
        shared: &mut Shared,
        waiter: Waiter,
        outcome: Outcome,
    ) -> Vec<(PostId, Arrival)> {
        match self.tasks.resume(shared, waiter, outcome) {
            None => Vec::new(),
            Some(Event::TargetFound(forward, Ok(known))) => {
                self.enqueue(shared, &known, *forward);
                Vec::new()
            }
            Some(Event::TargetFound(forward, Err(error))) => vec![(forward.id, Err(error))],
            Some(Event::Sent(route, answer)) => {
                let ids = self.send_next(shared, route);
                answer.map_or_else(Vec::new, |answer| arrivals(ids, answer))
            }
        }
    }

    pub(super) fn holdings(&self) -> Holdings {
        vec![
            ("tasks of forwards", self.tasks.len()),
            ("queues of forwards", self.queues.len()),
            ("stale forwards", self.stale.len()),
        ]
    }

    fn enqueue(&mut self, shared: &mut Shared, topic: &Arc<KnownTopic>, forward: Forward) {
        let target = shared.placement.partition_for(topic, &forward.event);
        let queue = self.queues.entry((Arc::clone(&forward.source), target.id)).or_insert_with_key(|route| {
            self.tasks.timer(shared, shared.now(), Event::Sent(route.clone(), None));
            Queue { target, waiting: Batches::default(), in_flight: Vec::new() }
        });
        let bytes = event_bytes(&forward.event);
        queue.waiting.push(forward, bytes);
    }

    /// Sends the route's next batch, if it has one. Returns the forwards of the previous batch.
    fn send_next(&mut self, shared: &mut Shared, route: Route) -> Vec<PostId> {
        let Some(mut queue) = self.queues.remove(&route) else { return Vec::new() };
        let mut batch = Vec::new();
        while batch.is_empty() && !queue.waiting.is_empty() {
            batch = queue.waiting.take(&shared.config.limits);
            let stale = batch.extract_if(.., |forward| shared.now() > forward.queued_at + QUEUED_MAX);
            self.stale.extend(stale.map(|forward| forward.id));
        }
        let ended = std::mem::replace(&mut queue.in_flight, batch.iter().map(|forward| forward.id).collect());
        let Some(settled) = batch.iter().map(|forward| forward.watermark).max() else { return ended };
        let source = Source { partition: route.0.partition.unsigned_abs(), group: route.0.group.clone() };
        let target = queue.target.clone();
        let events = batch.into_iter().map(|forward| (forward.grant, forward.event)).collect();
        let command = Command { source, settled, events };
        self.queues.insert(route.clone(), queue);
        self.tasks.spawn(
            shared,
            move |cx| topics::route(cx, &target, &command),
            move |answer| Event::Sent(route.clone(), Some(answer)),
        );
        ended
    }
}

impl Routed for Command {
    type Result = Option<Published>;

    fn keys(&self) -> Vec<SplitKey> {
        self.events.iter().map(|(_, event)| event.split_key()).collect()
    }

    fn concerns(&self, cx: &mut Context<'_>, former: &Partition, subset: &[usize]) -> Step<Vec<bool>> {
        let moved = |(grant, event): &(GrantId, EventData)| MovedEvent {
            name: NameHash::of(&event.name),
            grant: Some(*grant),
        };
        topics::may_know(
            cx,
            former,
            Some(&self.source),
            subset.iter().map(|index| moved(&self.events[*index])),
        )
    }

    fn send(
        &self,
        cx: &mut Context<'_>,
        to: &Partition,
        subset: Option<&[usize]>,
    ) -> Step<Vec<Option<Self::Result>>> {
        topics::require_schema_for(cx, to.group, self.events.iter().map(|(_, event)| event))?;
        let body = |encoding| {
            packed(encoding, |packer| {
                let pack = |(grant, event): &(GrantId, EventData)| Forwarded {
                    grant: *grant,
                    event: packer.pack(event.clone()),
                };
                let events = match subset {
                    Some(subset) => subset.iter().map(|index| &self.events[*index]).map(pack).collect(),
                    None => self.events.iter().map(pack).collect(),
                };
                command::Forward {
                    topic: to.name(),
                    source: self.source.clone(),
                    settled: self.settled,
                    events,
                }
            })
        };
        match topics::execute::<command::Forward>(cx, to, &body)?.1 {
            results if results.len() == subset.map_or(self.events.len(), <[_]>::len) => Ok(results
                .into_iter()
                .map(|outcome| (outcome != Some(Published::KeyMoved)).then_some(outcome))
                .collect()),
            other => Err(Refused::unexpected(&other).into()),
        }
    }
}

fn arrivals(ids: Vec<PostId>, answer: Result<Vec<Option<Published>>, Refused>) -> Vec<(PostId, Arrival)> {
    let error = match answer {
        Ok(results) => return ids.into_iter().zip(results.into_iter().map(Ok)).collect(),
        // The error concerns the whole batch, so retry instead of dead-lettering each event.
        Err(Refused::Invalid(fault)) if ids.len() > 1 => Refused::Unavailable(fault.why),
        Err(error) => error,
    };
    ids.into_iter().map(|id| (id, Err(error.clone()))).collect()
}

/// Settles a forward. It is dead-lettered only if the event has certainly not arrived.
pub(super) fn disposition(endpoint: &Endpoint, attempt: u32, arrival: Arrival) -> Disposition {
    let is_last = endpoint.attempts_max > 0 && attempt >= endpoint.attempts_max;
    match arrival {
        Ok(None | Some(Published::Accepted { .. } | Published::Duplicate { .. })) => Disposition::Ack,
        Ok(Some(Published::KeyMoved)) => unreachable!("routing follows a moved key to its partition"),
        // The transaction may still abort, and a later attempt then arrives.
        Ok(Some(Published::Refused(Refusal::IdInTransaction))) => {
            let why = "an open transaction has its message id".to_owned();
            if is_last { Disposition::Term { why } } else { Disposition::Nack { rest: None, why } }
        }
        Ok(Some(Published::Refused(rejection))) => Disposition::Term { why: rejection.to_string() },
        Err(Refused::Invalid(fault)) => Disposition::Term { why: fault.why },
        Err(Refused::NotFound(why)) if is_last => Disposition::Term { why },
        Err(other) => Disposition::Nack { rest: None, why: other.to_string() },
    }
}

/// Returns the event to forward: due immediately, with a message id derived from its `position` in
/// the source. The error is the reason why it must not be forwarded.
pub(super) fn renamed(position: String, event: EventData) -> Result<EventData, String> {
    let mut event = EventData { allow_duplicate: false, due: Due::In(0), ..event };
    // The copy is another event, with a delivery key of its own.
    event.take_field(|fields| &mut fields.origin);
    event.edit_job(|job| job.singleton.clear());
    event.take_field(|fields| &mut fields.webhook_terms);
    let named = format!("{position}:{}", event.name.message_id);
    // The position alone is unique.
    event.name.message_id = if named.len() <= usize_of(MESSAGE_ID_BYTES_MAX) { named } else { position };

    let hops = event.meta.iter().position(|(key, _)| key == HOPS);
    let before = hops.and_then(|index| event.meta[index].1.parse::<u32>().ok()).unwrap_or_default();
    if before >= HOPS_MAX {
        return Err(format!("it went from topic to topic {HOPS_MAX} times"));
    }
    match hops {
        Some(index) => event.meta[index].1 = (before + 1).to_string(),
        None => event.meta.push((HOPS.to_owned(), (before + 1).to_string())),
    }
    Ok(event)
}

/// The meta key that counts how often an event has been forwarded.
const HOPS: &str = "chronon-hops";
const HOPS_MAX: u32 = 16;
/// The longest wait of a forward for the batch before it.
const QUEUED_MAX: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use chronon_core::types::Nanos;
    use chronon_db::events::Refusal;
    use chronon_db::model::EndpointSecrets;

    use super::{Disposition, Endpoint, Published, Refused, disposition};

    fn endpoint(attempts_max: u32) -> Endpoint {
        Endpoint {
            name: "onward".to_owned(),
            target: "topic:missing".to_owned(),
            concurrency: 1,
            timeout: Nanos::from_secs(1),
            is_ordered: false,
            attempts_max,
            rest: Nanos::from_secs(1),
            rest_max: Nanos::from_secs(1),
            secrets: EndpointSecrets::default(),
            rate: 0,
            failures_max: 0,
        }
    }

    #[test]
    fn a_forward_waits_for_the_transaction_that_holds_its_id() {
        let after = |rejection| disposition(&endpoint(3), 1, Ok(Some(Published::Refused(rejection))));
        assert!(matches!(after(Refusal::IdInTransaction), Disposition::Nack { .. }));
        assert!(matches!(after(Refusal::TooManyIds { max: 7 }), Disposition::Term { .. }));
    }

    #[test]
    fn a_forward_to_a_missing_topic_is_dead_lettered_only_at_its_last_attempt() {
        let is_dead = |attempts_max, attempt| {
            let missing = Err(Refused::NotFound("no such topic".to_owned()));
            matches!(disposition(&endpoint(attempts_max), attempt, missing), Disposition::Term { .. })
        };
        assert_eq!([2, 3, 4].map(|attempt| is_dead(3, attempt)), [false, true, true]);
        assert!(!is_dead(0, 9), "0 means no limit");
    }
}

//! Serves `Publish` and `PublishBatch`. Single events that arrive together, or while all of their
//! group's sessions are busy, are combined into one command for each partition.
//!
//! All consensus groups share one budget. A stalled group keeps only a part of it, and only for the
//! request timeout, so that publishes to the other groups go on.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::GroupId;
use chronon_db::events::{EventData, PackedEvents};

use crate::api::{
    CallId, KnownTopic, Partition, Publish, PublishBatch, Receipt, Refused, Response, TopicRun, WhenFull,
    event_bytes, packed_bytes,
};
use crate::batches::Batches;
use crate::io::Effect;
use crate::report::Holdings;
use crate::router::stall_reason;
use crate::scheduler::{Outcome, Owner, Waiter};
use crate::shared::{Placement, Shared};
use crate::task::{Catch, Tasks};
use crate::topics::{self, PublishCommand};
use crate::units::usize_of;

/// All publishes that are not answered yet.
#[derive(Clone)]
pub(crate) struct Publisher {
    tasks: Tasks<Event>,
    /// Single events that wait for the memory budget, in order of arrival.
    overflow: VecDeque<(String, Single)>,
    /// Single events whose topic is being looked up.
    unrouted: SortedMap<String, Vec<Single>>,
    lanes: SortedMap<GroupId, Lane>,
    is_flush_due: bool,
    /// The calls of each command in flight, and the bytes that they are charged.
    commands: SortedMap<u64, (Vec<CallId>, usize)>,
    batches: SortedMap<CallId, Batch>,
    /// The calls of any kind whose clients have left since the last sweep.
    cancelled: SortedSet<CallId>,
}

#[derive(Clone)]
struct Single {
    call: CallId,
    event: EventData,
    bytes: usize,
    arrived: Duration,
}

/// The single events for one consensus group.
#[derive(Clone, Default)]
struct Lane {
    queues: SortedMap<i32, (Partition, Batches<Single>)>,
    /// The partitions that have a queue, in the order in which they are served.
    turns: VecDeque<i32>,
    queued_bytes: usize,
    in_flight: usize,
}

/// A `PublishBatch` call.
#[derive(Clone)]
struct Batch {
    /// The events, until their topics are known.
    events: PackedEvents,
    runs: Vec<TopicRun>,
    results: Vec<Result<Receipt, Refused>>,
    /// The indexes of the events of each partition that has not answered.
    parts: SortedMap<i32, Vec<usize>>,
    failure: Option<Refused>,
    bytes: usize,
}

/// The indexes of a batch's events for each partition, by its topic's number and its position.
type Parts = SortedMap<(u32, u32), (Partition, Vec<usize>)>;
type Found = Result<Arc<KnownTopic>, Refused>;

#[derive(Clone)]
enum Event {
    Flush,
    /// The end of a lookup, with the last publish that was waiting when it began.
    TopicFound(String, CallId, Found),
    Published {
        command: u64,
        group: GroupId,
        receipts: Result<Vec<Receipt>, Refused>,
    },
    BatchTopicsFound(CallId, Result<SortedMap<String, Found>, Refused>),
    BatchPublished {
        call: CallId,
        partition: i32,
        bytes: usize,
        receipts: Result<Vec<Receipt>, Refused>,
    },
}

impl Publisher {
    pub(crate) fn new() -> Self {
        let (overflow, unrouted, lanes, commands, batches) = Default::default();
        Self {
            tasks: Tasks::new(Owner::Publisher),
            overflow,
            unrouted,
            lanes,
            is_flush_due: false,
            commands,
            batches,
            cancelled: SortedSet::new(),
        }
    }

    pub(crate) fn publish(&mut self, shared: &mut Shared, call: CallId, request: Publish) {
        let Publish { topic, event, when_full } = request;
        let single = Single { call, bytes: event_bytes(&event) + CALL_BYTES, event, arrived: shared.now() };
        if when_full == WhenFull::Wait && !self.overflow.is_empty() {
            return self.overflow.push_back((topic, single));
        }
        match (shared.admit_publish(single.bytes), when_full) {
            (Ok(()), _) => self.route(shared, topic, single),
            (Err(_), WhenFull::Wait) => self.overflow.push_back((topic, single)),
            (Err(full), WhenFull::Refuse) => respond(shared, call, Err(full)),
        }
    }

    pub(crate) fn publish_batch(
        &mut self,
        shared: &mut Shared,
        call: CallId,
        PublishBatch { events }: PublishBatch,
    ) {
        let bytes = events.bytes() + CALL_BYTES;
        if let Err(full) = shared.admit_publish(bytes) {
            return respond(shared, call, Err(full));
        }
        let names: SortedSet<&String> = events.runs.iter().map(|run| &run.topic).collect();
        let names: Vec<String> = names.into_iter().cloned().collect();
        let batch = Batch {
            events: events.packed,
            runs: events.runs,
            results: Vec::new(),
            parts: SortedMap::new(),
            failure: None,
            bytes,
        };
        self.batches.insert(call, batch);
        self.tasks.spawn(
            shared,
            move |cx| {
                let found = cx.each(&names, |cx, name| match topics::get(cx, name).catch()? {
                    // These concern only the events of that topic.
                    found @ (Ok(_) | Err(Refused::Invalid(_) | Refused::NotFound(_))) => Ok(found),
                    Err(other) => Err(other.into()),
                })?;
                Ok(names.iter().cloned().zip(found.iter().cloned()).collect())
            },
            move |found| Event::BatchTopicsFound(call, found),
        );
    }

    pub(crate) fn resume(&mut self, shared: &mut Shared, waiter: Waiter, outcome: Outcome) {
        match self.tasks.resume(shared, waiter, outcome) {
            None => return,
            Some(Event::Flush) => self.flush(shared),
            Some(Event::TopicFound(name, last_call, found)) => {
                let mut singles = self.unrouted.remove(&name).unwrap_or_default();
                // The topic may have been created between the lookup and a later publish.
                if matches!(found, Err(Refused::NotFound(_))) {
                    let covered =
                        singles.iter().position(|single| single.call == last_call).map_or(0, |last| last + 1);
                    self.look_up(shared, name, singles.split_off(covered));
                }
                for single in singles {
                    match &found {
                        Ok(topic) => self.enqueue(shared, topic, single),
                        Err(error) => {
                            shared.publish_bytes -= single.bytes;
                            respond(shared, single.call, Err(error.clone()));
                        }
                    }
                }
            }
            Some(Event::Published { command, group, receipts }) => {
                self.on_published(shared, command, group, receipts)
            }
            Some(Event::BatchTopicsFound(call, found)) => self.send_batch(shared, call, found),
            Some(Event::BatchPublished { call, partition, bytes, receipts }) => {
                self.on_batch_published(shared, call, partition, bytes, receipts);
            }
        }
        self.admit_overflow(shared);
    }

    /// Handles the departure of a client. The next sweep drops its event, unless that has been sent.
    pub(crate) fn cancel(&mut self, call: CallId) {
        self.cancelled.insert(call);
    }

    /// Drops the queued events whose clients have left, and refuses those that a stalled group may not keep.
    pub(crate) fn sweep(&mut self, shared: &mut Shared) {
        let cancelled = std::mem::take(&mut self.cancelled);
        if !cancelled.is_empty() {
            self.overflow.retain(|(_, single)| !cancelled.contains(&single.call));
            for singles in self.unrouted.values_mut() {
                for single in singles.extract_if(.., |single| cancelled.contains(&single.call)) {
                    shared.publish_bytes -= single.bytes;
                }
            }
        }
        for (group, lane) in &mut self.lanes {
            lane.sweep(shared, *group, &cancelled, shared.config.timeouts.request);
        }
    }

    /// Admits waiting events as far as the budget allows.
    pub(crate) fn admit_overflow(&mut self, shared: &mut Shared) {
        while let Some((topic, single)) =
            self.overflow.pop_front_if(|(_, single)| shared.admit_publish(single.bytes).is_ok())
        {
            self.route(shared, topic, single);
        }
    }

    pub(crate) fn holdings(&self) -> Holdings {
        vec![
            ("tasks of publishes", self.tasks.len()),
            ("publishes that wait for memory", self.overflow.len()),
            ("publishes that wait for their topic", self.unrouted.len()),
            ("queued bytes of lanes", self.lanes.values().map(|lane| lane.queued_bytes).sum()),
            ("sessions of lanes", self.lanes.values().map(|lane| lane.in_flight).sum()),
            ("commands of publishes", self.commands.len()),
            ("batches", self.batches.len()),
        ]
    }

    fn route(&mut self, shared: &mut Shared, topic: String, single: Single) {
        // Earlier events of the topic may still wait for its lookup, and must not be overtaken.
        if let Some(waiting) = self.unrouted.get_mut(&topic) {
            return waiting.push(single);
        }
        if let Some(known) = shared.catalog.get(&topic).cloned() {
            return self.enqueue(shared, &known, single);
        }
        self.look_up(shared, topic, vec![single]);
    }

    fn look_up(&mut self, shared: &mut Shared, topic: String, singles: Vec<Single>) {
        let Some(last_call) = singles.last().map(|single| single.call) else { return };
        self.unrouted.insert(topic.clone(), singles);
        let name = topic.clone();
        self.tasks.spawn(
            shared,
            move |cx| topics::get(cx, &name),
            move |found| Event::TopicFound(topic.clone(), last_call, found),
        );
    }

    fn enqueue(&mut self, shared: &mut Shared, topic: &Arc<KnownTopic>, single: Single) {
        let partition = shared.placement.partition_for(topic, &single.event);
        let Lane { queues, turns, queued_bytes, .. } = self.lanes.entry(partition.group).or_default();
        if queue_bytes_max(shared, partition.group).is_some_and(|max| *queued_bytes > max) {
            shared.publish_bytes -= single.bytes;
            return respond(shared, single.call, Err(Refused::Overloaded(stall_reason(partition.group))));
        }
        *queued_bytes += single.bytes;
        let (_, queue) = queues.entry(partition.id).or_insert_with(|| {
            turns.push_back(partition.id);
            (partition, Batches::default())
        });
        let bytes = single.bytes - CALL_BYTES;
        queue.push(single, bytes);
        self.flush_soon(shared);
    }

    fn flush_soon(&mut self, shared: &mut Shared) {
        if !std::mem::replace(&mut self.is_flush_due, true) {
            self.tasks.timer(shared, shared.now(), Event::Flush);
        }
    }

    /// Sends a command for each queue in turn, while its group has a free session.
    fn flush(&mut self, shared: &mut Shared) {
        self.is_flush_due = false;
        let limits = shared.config.limits;
        for (&group, lane) in &mut self.lanes {
            while lane.in_flight < limits.sessions
                && let Some(id) = lane.turns.pop_front()
                && let Some((partition, mut queue)) = lane.queues.remove(&id)
            {
                let singles = queue.take(&limits);
                if !queue.is_empty() {
                    lane.queues.insert(id, (partition.clone(), queue));
                    lane.turns.push_back(id);
                }
                let bytes: usize = singles.iter().map(|single| single.bytes).sum();
                lane.queued_bytes -= bytes;
                assert!(lane.turns.len() == lane.queues.len(), "each queue has one turn");
                assert!(lane.queues.is_empty() == (lane.queued_bytes == 0), "a lane counts its queued bytes");
                let (calls, events) = singles.into_iter().map(|single| (single.call, single.event)).unzip();
                let command = shared.scheduler.number();
                let commands = PublishCommand::of(shared, &partition, events);
                self.commands.insert(command, (calls, bytes));
                lane.in_flight += 1;
                self.tasks.spawn(
                    shared,
                    move |cx| topics::publish(cx, &partition, &commands),
                    move |receipts| Event::Published { command, group, receipts },
                );
            }
        }
    }

    fn on_published(
        &mut self,
        shared: &mut Shared,
        command: u64,
        group: GroupId,
        receipts: Result<Vec<Receipt>, Refused>,
    ) {
        let Some((calls, bytes)) = self.commands.remove(&command) else { return };
        shared.publish_bytes -= bytes;
        match receipts {
            Ok(receipts) => {
                assert!(receipts.len() == calls.len(), "each publish gets a receipt");
                for (call, receipt) in calls.into_iter().zip(receipts) {
                    respond(shared, call, Ok(Response::Publish(receipt)));
                }
            }
            Err(error) => calls.into_iter().for_each(|call| respond(shared, call, Err(error.clone()))),
        }
        let lane = self.lanes.entry(group).or_default();
        lane.in_flight -= 1;
        // In a stalled group, the next command may wait for a whole request timeout of its own.
        lane.sweep(shared, group, &SortedSet::new(), shared.config.timeouts.request / 2);
        if !lane.turns.is_empty() {
            self.flush_soon(shared);
        }
    }

    /// Publishes to all partitions of a batch concurrently, since each waits for its own commit.
    fn send_batch(
        &mut self,
        shared: &mut Shared,
        call: CallId,
        found: Result<SortedMap<String, Found>, Refused>,
    ) {
        let Some(batch) = self.batches.get_mut(&call) else { return };
        let mut events = std::mem::take(&mut batch.events);
        let mut parts = Parts::new();
        match found {
            Ok(found) => {
                batch.results.resize_with(events.len(), || Err(Refused::invalid(String::new())));
                PublishCommand::prepare(shared, &mut events);
                for TopicRun { topic, indexes } in std::mem::take(&mut batch.runs) {
                    match &found[&topic] {
                        Ok(topic) => route_run(&shared.placement, topic, &events, indexes, &mut parts),
                        Err(error) => batch.results[indexes].fill(Err(error.clone())),
                    }
                }
            }
            Err(error) => batch.failure = Some(error),
        }
        for (_, (partition, indexes)) in parts {
            let id = partition.id;
            let bytes = packed_bytes(&events, indexes.iter().copied());
            let commands = PublishCommand::of_packed(shared, &partition, &events, &indexes);
            batch.parts.insert(id, indexes);
            self.tasks.spawn(
                shared,
                move |cx| topics::publish(cx, &partition, &commands),
                move |receipts| Event::BatchPublished { call, partition: id, bytes, receipts },
            );
        }
        self.end_batch_if_done(shared, call);
    }

    fn on_batch_published(
        &mut self,
        shared: &mut Shared,
        call: CallId,
        partition: i32,
        bytes: usize,
        receipts: Result<Vec<Receipt>, Refused>,
    ) {
        let Some(batch) = self.batches.get_mut(&call) else { return };
        // Another part may wait for a stalled group.
        batch.bytes -= bytes;
        shared.publish_bytes -= bytes;
        let indexes = batch.parts.remove(&partition).into_iter().flatten();
        match receipts {
            Ok(receipts) => {
                indexes.zip(receipts).for_each(|(index, receipt)| batch.results[index] = Ok(receipt))
            }
            Err(error @ Refused::Invalid(_)) => {
                indexes.for_each(|index| batch.results[index] = Err(error.clone()))
            }
            Err(unknown @ Refused::Unavailable(_)) => batch.failure = Some(unknown),
            Err(other) => batch.failure = batch.failure.take().or(Some(other)),
        }
        self.end_batch_if_done(shared, call);
    }

    fn end_batch_if_done(&mut self, shared: &mut Shared, call: CallId) {
        if self.batches.get(&call).is_some_and(|batch| batch.parts.is_empty())
            && let Some(Batch { results, failure, bytes, .. }) = self.batches.remove(&call)
        {
            shared.publish_bytes -= bytes;
            let result = match failure {
                None => Ok(Response::PublishBatch(results)),
                Some(error) if results.iter().any(Result::is_ok) => Err(topics::partly_stored(&error)),
                Some(error) => Err(error),
            };
            respond(shared, call, result);
        }
    }
}

impl Lane {
    fn sweep(
        &mut self,
        shared: &mut Shared,
        group: GroupId,
        cancelled: &SortedSet<CallId>,
        wait_max: Duration,
    ) {
        let bytes_max = queue_bytes_max(shared, group);
        if bytes_max.is_none() && cancelled.is_empty() {
            return;
        }
        let mut kept_bytes = 0;
        for (_, queue) in self.queues.values_mut() {
            queue.retain(|single| {
                if cancelled.contains(&single.call) {
                    return false;
                }
                let has_expired = shared.now() >= single.arrived + wait_max;
                if bytes_max.is_some_and(|max| has_expired || kept_bytes > max) {
                    respond(shared, single.call, Err(Refused::Overloaded(stall_reason(group))));
                    return false;
                }
                kept_bytes += single.bytes;
                true
            });
        }
        shared.publish_bytes -= self.queued_bytes - kept_bytes;
        self.queued_bytes = kept_bytes;
        self.queues.retain(|_, (_, queue)| !queue.is_empty());
        self.turns.retain(|partition| self.queues.contains_key(partition));
    }
}

/// Adds consecutive events of one topic to the parts of their batch.
fn route_run(
    placement: &Placement,
    topic: &Arc<KnownTopic>,
    events: &PackedEvents,
    indexes: Range<usize>,
    parts: &mut Parts,
) {
    let partition_count = usize_of(topic.topic.partitions).max(1);
    let share = indexes.len() / partition_count;
    let mut assign = |position: u32, assigned: Range<usize>| {
        let empty_part = || (placement.nth(topic, position), Vec::with_capacity(share));
        parts.entry((topic.topic.number, position)).or_insert_with(empty_part).1.extend(assigned);
    };
    if partition_count == 1 && topic.layout.splits.is_empty() {
        return assign(0, indexes);
    }
    for index in indexes {
        assign(placement.position_for(topic, &events.get(index), events.key_hash(index)), index..index + 1);
    }
}

/// Returns the limit of a lane, if its group is stalled.
fn queue_bytes_max(shared: &Shared, group: GroupId) -> Option<usize> {
    shared.router.stalls.queue_bytes_max(shared.now(), group, shared.config.buffers.publishes)
}

fn respond(shared: &mut Shared, call: CallId, result: Result<Response, Refused>) {
    shared.scheduler.effects.push(Effect::Respond { call, result, bytes: 0 });
}

/// The memory that a waiting call takes beside its events.
const CALL_BYTES: usize = 256;

#[cfg(test)]
mod tests {
    use chronon_core::types::{Blob, ClusterId, GroupInit, NodeId};
    use chronon_db::catalog::{Layout, Topic};
    use chronon_db::events::{Due, EventName, TopicConfig};

    use super::{CallId, EventData, GroupId, Owner, Publisher, Refused, Shared, Single, Waiter};
    use crate::config::{Config, TopicPolicy};

    fn shared() -> Shared {
        let node = NodeId::new(1);
        let init = |(group, kind): (u32, &str)| GroupInit {
            cluster: ClusterId::new(1),
            group: GroupId::new(group),
            kind: kind.to_owned(),
            voters: vec![node],
            sessions_max: 16,
            archive: None,
        };
        let mut config =
            Config::new(node, [(0, "catalog"), (1, "events")].map(init).into(), TopicPolicy::default());
        config.buffers.publishes = 10_000;
        Shared::new(config, [0; 32]).unwrap()
    }

    fn enqueue(publisher: &mut Publisher, shared: &mut Shared, call: u64) {
        let config = TopicConfig::default();
        let topic = Topic { number: 1, partitions: 1, config, endpoints: Vec::new(), is_going: false };
        let topic = shared.placement.known("t".to_owned(), topic, Layout::default());
        let event = EventData {
            name: EventName { partition_key: String::new(), message_id: call.to_string() },
            ordering_key: String::new(),
            due: Due::In(0),
            expires: None,
            payload: Blob::default(),
            meta: Vec::new(),
            allow_duplicate: false,
            fields: None,
        };
        let single = Single { call: CallId(call), event, bytes: 1000, arrived: shared.now() };
        shared.admit_publish(single.bytes).unwrap();
        publisher.enqueue(shared, &topic, single);
    }

    #[test]
    fn a_lane_sends_no_cancelled_surplus_or_expired_event() {
        let shared = &mut shared();
        let mut publisher = Publisher::new();
        let waiter = Waiter { owner: Owner::Calls, task: 0, turn: 0 };
        shared.router.command(&mut shared.scheduler, waiter, GroupId::new(1), Blob::default());
        (0..10).for_each(|call| enqueue(&mut publisher, shared, call));
        publisher.cancel(CallId(4));
        publisher.sweep(shared);
        assert_eq!(shared.publish_bytes, 9000);

        shared.scheduler.now = shared.router.stalls.threshold();
        publisher.sweep(shared);
        enqueue(&mut publisher, shared, 10);
        assert_eq!(shared.publish_bytes, 3000);

        shared.scheduler.now = shared.config.timeouts.request;
        publisher.sweep(shared);
        publisher.flush(shared);
        assert_eq!(shared.publish_bytes, 0);
        assert!(publisher.commands.is_empty());
    }

    #[test]
    fn an_event_behind_a_command_that_timed_out_does_not_wait_again() {
        let shared = &mut shared();
        let mut publisher = Publisher::new();
        let group = GroupId::new(1);
        let waiter = Waiter { owner: Owner::Calls, task: 0, turn: 0 };
        shared.router.command(&mut shared.scheduler, waiter, group, Blob::default());
        enqueue(&mut publisher, shared, 0);
        publisher.flush(shared);
        shared.scheduler.now = shared.config.timeouts.attempt;
        enqueue(&mut publisher, shared, 1);

        shared.scheduler.now = shared.config.timeouts.request;
        let command = *publisher.commands.keys().next().unwrap();
        publisher.on_published(shared, command, group, Err(Refused::Unavailable(String::new())));
        assert_eq!(shared.publish_bytes, 0);
    }
}

//! The calls and replies of version 0.2.0 that hold events. Their [`NewEvent`] has no optional fields.

use std::sync::Arc;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::events::Settlement;
use chronon_core::events::internal::EventData;
use chronon_core::events::{DeadLetter, Delivery, DeliveryState, EventStatus, NewEvent, Settled};
use chronon_core::model::PartitionName;
use chronon_core::types::{Nanos, Timestamp};

use crate::api::internal::{self, Acknowledgement, Fate, Membership, Partition, ScheduleOptions, WhenFull};
use crate::format::fold;

/// Publishes an event, batched with concurrent ones.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Publish {
    pub topic: String,
    pub event: NewEvent,
    pub when_full: WhenFull,
}

/// Publishes events, each to its topic. Those of one partition keep their order, and go into one
/// log entry if they fit. The reply has a result for each event; an error is the reason why that
/// event is invalid.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PublishBatch {
    pub events: Vec<(String, NewEvent)>,
}

/// Publishes an event, and cancels the scheduled events of its id.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ReplaceEvent {
    pub topic: String,
    pub event: NewEvent,
    /// True to publish the event even if the last one of its id has become due, as a debounce needs.
    /// The answer is otherwise a duplicate, so that a retry never causes a second delivery.
    pub rearms: bool,
}

/// Creates or changes a schedule. An unchanged declaration changes nothing, and a pause stays.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SetSchedule {
    pub topic: String,
    pub name: String,
    /// A cron expression, or empty.
    pub cron: String,
    /// The time zone of the expression. Empty means UTC.
    pub zone: String,
    /// A fixed interval, or 0.
    pub every_ms: u64,
    /// The template of the occurrences. Each gets its own message id and due time.
    pub event: NewEvent,
    pub options: ScheduleOptions,
}

/// Acknowledges deliveries and publishes events, all or none. A duplicate event is no obstacle.
#[derive(Clone, Debug, Default, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Transact {
    /// At most 4,096.
    pub acks: Vec<Acknowledgement>,
    /// At most 4,096 with their topics, and `TRANSACT_BYTES_MAX` in all.
    pub events: Vec<(String, NewEvent)>,
}

/// Adds work to a named transaction. It is safe to repeat, except for events with `allow_duplicate`.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Stage {
    pub id: String,
    pub work: Transact,
}

/// An event as the log holds it.
#[derive(Clone, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct StoredEvent {
    pub partition: Partition,
    pub offset: u64,
    /// The current due time, or 0 for a dead letter.
    pub due_ms: i64,
    pub event: NewEvent,
}

/// A row of a `ListEvents`.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListedEvent {
    pub event: StoredEvent,
    /// The position in the ready sequence, unless the event is scheduled.
    pub seq: Option<u64>,
    pub delivery: Option<(DeliveryState, EventStatus)>,
}

/// A dead letter with its event.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Letter {
    pub event: StoredEvent,
    pub seq: u64,
    pub letter: DeadLetter,
}

/// The result of an `InspectEvent`.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Inspected {
    /// At least one, in the order of a `Described`.
    pub fates: Vec<Fate>,
    /// The first event, while it is scheduled or retained.
    pub event: Option<StoredEvent>,
}

/// A delivery together with its event.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Delivered {
    pub partition: Partition,
    pub membership: Arc<Membership>,
    pub delivery: Delivery,
    /// The time allowed for settling the delivery.
    pub ack_timeout: Nanos,
    /// The time at which the event was accepted. With the offset, it identifies the event across
    /// clusters.
    pub accepted: Timestamp,
    pub event: NewEvent,
}

/// Settles deliveries of one member, batched with its concurrent calls. Any node takes it.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Settle {
    pub membership: Membership,
    pub settlements: Vec<Settlement>,
}

/// The results of a `Settle`.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Settlements {
    /// One result per settlement, in order.
    pub results: Vec<Settled>,
    /// Every event below this position of the ready sequence is settled or dead.
    pub floor: u64,
}

impl Transact {
    /// Returns the size that budgets and quotas charge.
    pub fn bytes(&self) -> usize {
        internal::Transact::from(self.clone()).bytes()
    }
}

/// Returns the key that determines an event's partition.
pub fn routing_key(event: &NewEvent) -> &str {
    let NewEvent { ordering_key, name, .. } = event;
    [ordering_key, &name.partition_key].into_iter().find(|key| !key.is_empty()).unwrap_or(&name.message_id)
}

/// Returns the encoded size of an event in a command. Budgets charge an event this much.
pub fn event_bytes(event: &NewEvent) -> usize {
    internal::event_bytes(&working(event.clone()))
}

/// Returns an upper bound on the size of an event in a response, without its group's name.
pub fn delivery_bytes(topic: &str, event: &NewEvent) -> usize {
    internal::delivery_bytes(topic, &working(event.clone()))
}

/// Splits the name that a group has for a partition into the topic, and the position if it has one.
pub fn read_state_name(name: &str) -> (&str, Option<u32>) {
    let partition = PartitionName::decode(name);
    (partition.topic, partition.position)
}

impl From<Publish> for internal::Publish {
    fn from(Publish { topic, event, when_full }: Publish) -> Self {
        Self { topic, event: working(event), when_full }
    }
}

impl From<PublishBatch> for internal::PublishBatch {
    fn from(PublishBatch { events }: PublishBatch) -> Self {
        Self { events: with_topics(events).into() }
    }
}

impl From<ReplaceEvent> for internal::ReplaceEvent {
    fn from(ReplaceEvent { topic, event, rearms }: ReplaceEvent) -> Self {
        Self { topic, event: working(event), rearms, coverage: internal::Coverage::Whole }
    }
}

impl From<SetSchedule> for internal::SetSchedule {
    fn from(SetSchedule { topic, name, cron, zone, every_ms, event, options }: SetSchedule) -> Self {
        Self { topic, name, cron, zone, every_ms, event: working(event), options }
    }
}

impl From<Transact> for internal::Transact {
    fn from(Transact { acks, events }: Transact) -> Self {
        Self { acks, events: with_topics(events) }
    }
}

impl From<Stage> for internal::Stage {
    fn from(Stage { id, work }: Stage) -> Self {
        Self { id, work: work.into() }
    }
}

impl From<internal::SetSchedule> for SetSchedule {
    fn from(schedule: internal::SetSchedule) -> Self {
        let internal::SetSchedule { topic, name, cron, zone, every_ms, event, options } = schedule;
        Self { topic, name, cron, zone, every_ms, event: folded(event), options }
    }
}

impl From<internal::StoredEvent> for StoredEvent {
    fn from(stored: internal::StoredEvent) -> Self {
        let internal::StoredEvent { partition, offset, due_ms, event } = stored;
        Self { partition, offset, due_ms, event: folded(event) }
    }
}

impl From<internal::ListedEvent> for ListedEvent {
    fn from(listed: internal::ListedEvent) -> Self {
        Self { event: listed.event.into(), seq: listed.seq, delivery: listed.delivery }
    }
}

impl From<internal::Letter> for Letter {
    fn from(dead: internal::Letter) -> Self {
        Self { event: dead.event.into(), seq: dead.seq, letter: dead.letter }
    }
}

impl From<internal::Inspected> for Inspected {
    fn from(inspected: internal::Inspected) -> Self {
        Self { fates: inspected.fates, event: inspected.event.map(StoredEvent::from) }
    }
}

impl From<internal::Delivered> for Delivered {
    fn from(delivered: internal::Delivered) -> Self {
        let internal::Delivered { partition, membership, delivery, ack_timeout, accepted, event } = delivered;
        Self { partition, membership, delivery, ack_timeout, accepted, event: folded(event.into_data()) }
    }
}

impl From<Settle> for internal::Settle {
    fn from(Settle { membership, settlements }: Settle) -> Self {
        Self { membership, settlements, reports: Vec::new() }
    }
}

impl From<internal::Settlements> for Settlements {
    fn from(settlements: internal::Settlements) -> Self {
        Self { results: settlements.results, floor: settlements.floor }
    }
}

/// Converts a user's event. Private keys stay in its meta, so that the broker refuses them.
pub(super) fn working(event: NewEvent) -> EventData {
    EventData::from_parts(event, None)
}

/// Returns an event with the optional fields of version 0.2.0 in its meta, and without later ones.
pub(super) fn folded(mut event: EventData) -> NewEvent {
    fold(&mut event);
    event.into_parts().0
}

fn with_topics(events: Vec<(String, NewEvent)>) -> Vec<(String, EventData)> {
    events.into_iter().map(|(topic, event)| (topic, working(event))).collect()
}

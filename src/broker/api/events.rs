//! Calls that publish, change and read events.

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Timestamp;
use chronon_db::events::{
    DeliveryState, Due, EventData, EventName, EventRef, EventStatus, FateReport, KeptFrom, OptionalFields,
    PackedEvents, Published,
};

use super::packed::{DeliveredEvent, EventBatch};
use super::placement::Coverage;
use super::topics::Partition;

/// Publishes an event, batched with concurrent ones.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Publish {
    pub topic: String,
    pub event: EventData,
    pub when_full: WhenFull,
}

/// The behaviour of a publish when the memory budget is exhausted.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum WhenFull {
    /// Wait. The front end must bound such calls, as a stream with backpressure does.
    Wait,
    /// Reject the event.
    Refuse,
}

/// Publishes events, each to its topic. Those of one partition keep their order, and go into one
/// log entry if they fit. The reply has a result for each event; an error says that the
/// event is invalid, or that its topic does not exist.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PublishBatch {
    pub events: EventBatch,
}

/// The result of publishing an event.
#[derive(Clone, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Receipt {
    /// The partition's id as clients see it.
    pub partition_id: i32,
    pub published: Published,
    /// True for a duplicate of a cancelled event, which will never be delivered.
    pub was_cancelled: bool,
}

/// Publishes an event, and cancels the scheduled events of its id.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ReplaceEvent {
    pub topic: String,
    pub event: EventData,
    /// True to publish the event even if the last one of its id has become due, as a debounce needs.
    /// The answer is otherwise a duplicate, so that a retry never causes a second delivery.
    pub rearms: bool,
    /// A partial replacement takes it on trust that no partition that is down has an event of the id.
    pub coverage: Coverage,
}

/// The result of a [`ReplaceEvent`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Replaced {
    pub receipt: Receipt,
    /// The number of cancelled events.
    pub count: usize,
}

/// Cancels every scheduled event of an id. The reply is the offset of one of them.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CancelEvents {
    pub topic: String,
    pub event: EventName,
}

/// Moves every scheduled event of an id. The reply describes the first.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct RescheduleEvents {
    pub topic: String,
    pub event: EventName,
    pub due: Due,
}

/// An event and its new due time.
#[derive(Clone, Copy, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Rescheduled {
    pub offset: u64,
    pub due_ms: i64,
}

/// Reads an event that is not due yet.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GetScheduled {
    pub topic: String,
    pub event: EventName,
}

/// An event as the log holds it.
#[derive(Clone, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct StoredEvent {
    pub partition: Partition,
    pub offset: u64,
    /// The current due time, or 0 for a dead letter.
    pub due_ms: i64,
    pub event: EventData,
}

/// One page of a listing.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Page<T> {
    pub rows: Vec<T>,
    /// The token of the next page, or empty at the end.
    pub next: String,
}

/// Lists the events of a topic that are not due yet, by due time.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListScheduled {
    pub topic: String,
    /// 0 means the default.
    pub limit: u32,
    pub page: String,
}

/// Lists the events of a topic that have a status.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListEvents {
    pub topic: String,
    pub status: EventStatus,
    /// The consumer group whose status counts, or empty for the status over all groups.
    pub group: String,
    /// 0 means the default.
    pub limit: u32,
    pub page: String,
}

/// A row of a [`ListEvents`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListedEvent {
    pub event: StoredEvent,
    /// The position in the ready sequence, unless the event is scheduled.
    pub seq: Option<u64>,
    pub delivery: Option<(DeliveryState, EventStatus)>,
}

/// Reads the fates of the events that have an id.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DescribeEvents {
    pub topic: String,
    pub event: EventName,
    /// True to describe up to 16 events and to look for the id under other partition keys.
    pub in_full: bool,
}

/// The events of an id: scheduled ones by due time, then unfinished ones, then the newest.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Described {
    pub events: Vec<Fate>,
    /// The statuses of the further events that were found.
    pub others: Vec<EventStatus>,
    /// True if there are yet more.
    pub more: bool,
    /// Partition keys under which the id is scheduled as well.
    pub other_partition_keys: Vec<String>,
}

/// The fate of one event.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Fate {
    pub partition: Partition,
    /// The partition's report, with the verdicts of the groups' filters applied.
    pub report: FateReport,
    /// For each delivery of the report, the reason why it is not granted.
    pub obstacles: Vec<Option<Obstacle>>,
}

/// A reason why a buffered delivery is not granted.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Obstacle {
    TopicPaused,
    GroupPaused,
    NoConsumer,
}

/// Streams the fate of an event and each change of it. When the event has finished, the stream goes
/// on with another unfinished event of its id, such as its replacement.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct WatchEvent {
    pub topic: String,
    pub event: EventName,
}

/// Streams a topic's retained events in the order in which they became ready. Consumer groups are
/// not affected.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Replay {
    pub topic: String,
    /// -1 means all partitions.
    pub partition_id: i32,
    pub from: KeptFrom,
    /// The exclusive upper bound on the ready time.
    pub until: Option<Timestamp>,
    /// The maximum number of events.
    pub count: u64,
    /// The nanoseconds in which one second of the original timing is replayed. 0 means as fast as
    /// possible.
    pub nanos_per_second: u64,
    /// A partial replay streams the partitions that are up, and its end names the others.
    pub coverage: Coverage,
}

/// Streams pages of a partition's retained events. An empty page is the last.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SyncPartition {
    pub partition_id: i32,
    pub from_seq: u64,
    /// The stream ends after this many payload bytes.
    pub bytes_max: usize,
}

/// Returns the key that determines an event's partition.
pub fn routing_key<'a>(event: &EventRef<'a>) -> &'a str {
    [event.ordering_key, event.partition_key, event.flow()]
        .into_iter()
        .find(|key| !key.is_empty())
        .unwrap_or(event.message_id)
}

/// Returns the encoded size of an event in a command, or more if it has optional fields.
/// Budgets charge an event this much.
pub fn event_bytes(event: &EventData) -> usize {
    let meta: usize = event.meta.iter().map(|(key, value)| key.len() + value.len() + 16).sum();
    let names = event.name.message_id.len() + event.name.partition_key.len() + event.ordering_key.len();
    let fixed = if event.expires.is_some() { 66 } else { 54 };
    event.payload.as_slice().len() + names + meta + fixed + event.fields.as_deref().map_or(0, field_bytes)
}

/// Returns the sum of [`event_bytes`] for some events of a list.
pub(crate) fn packed_bytes(events: &PackedEvents, indexes: impl IntoIterator<Item = usize>) -> usize {
    indexes
        .into_iter()
        .map(|index| events.encoded(index).len() + events.fields(index).map_or(0, field_bytes))
        .sum()
}

impl EventBatch {
    /// Returns the sum of [`event_bytes`].
    pub(crate) fn bytes(&self) -> usize {
        packed_bytes(&self.packed, 0..self.packed.len())
    }
}

impl DeliveredEvent {
    /// See [`event_bytes`].
    #[inline]
    pub fn bytes(&self) -> usize {
        self.packed().map_or_else(|| event_bytes(self), |packed| packed.encoded().len())
    }

    /// See [`delivery_bytes`].
    pub(crate) fn delivery_bytes(&self, topic: &str) -> usize {
        self.bytes() + topic.len() + DELIVERY_BYTES
    }
}

/// Returns an upper bound on the size of optional fields in any stored form. Older forms are text.
fn field_bytes(fields: &OptionalFields) -> usize {
    /// Keys, lengths and decimal numbers.
    const FIXED_BYTES: usize = 320;
    fields.to_bytes().len() * 4 / 3 + FIXED_BYTES
}

/// Returns an upper bound on the size of an event in a response, without its group's name.
pub fn delivery_bytes(topic: &str, event: &EventData) -> usize {
    event_bytes(event) + topic.len() + DELIVERY_BYTES
}

/// Tags, lengths, times, counters, and the numbers in a delivery id, and the delivery key.
const DELIVERY_BYTES: usize = 228;

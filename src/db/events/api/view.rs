//! The rows and states that queries return.

use alloc::string::String;
use alloc::vec::Vec;

use crate::events::api::split::KeyHalf;
use crate::events::api::values::{DeadLetter, GroupOptions, Holder, MemberId, Rule, Stored};
use crate::events::name::EventName;
use crate::events::topic::TopicConfig;
use crate::model::PartitionName;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Op, Timestamp};

/// The start of a listing of retained events.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum KeptFrom {
    /// This sequence number.
    Seq(u64),
    /// The first event that became ready at or after this time.
    Time(Timestamp),
}

/// The state of an event and of its deliveries.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct EventView {
    /// The event's offset.
    pub offset: u64,
    /// The time at which it was accepted.
    pub accepted_at: Timestamp,
    /// Its state.
    pub state: EventState,
    /// Its due time, in milliseconds since the Unix epoch, and its location in the log. Present
    /// while it is scheduled or retained.
    pub open: Option<(i64, Stored)>,
    /// For a ready event, its delivery state in each consumer group.
    pub deliveries: Vec<(String, DeliveryState)>,
}

/// The state of an event in one consumer group.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum DeliveryState {
    /// The group's starting position is after the event.
    Skipped,
    /// The event waits for a member with a free credit.
    Buffered,
    /// A member holds the delivery.
    Processing {
        /// The member.
        member: MemberId,
        /// The attempt number.
        attempt: u32,
        /// The ack deadline. The attempt fails unless it is settled by then.
        until: Timestamp,
    },
    /// The last attempt failed, and the delivery is backing off.
    FailedRetryable {
        /// The number of attempts made.
        attempts: u32,
        /// The end of the backoff.
        until: Timestamp,
        /// The reason for the failure.
        why: String,
    },
    /// It is a dead letter.
    FailedTerminal(DeadLetter),
    /// The event expired before the group settled it.
    Expired,
    /// An operator discarded the dead letter.
    Discarded,
    /// The group is done with it. [`EventsQuery`](crate::events::EventsQuery) tells an acknowledgement
    /// from a filtered delivery and from a dropped dead letter.
    Processed,
}

/// A partition, its counts and its consumer groups.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PartitionView {
    /// The topic's configuration.
    pub config: TopicConfig,
    /// The offset of the next event that is accepted.
    pub next_offset: u64,
    /// The sequence number of the next event that becomes ready.
    pub next_seq: u64,
    /// Events that are not due yet.
    pub scheduled: u64,
    /// Events that are ready, and not settled by all consumer groups.
    pub ready: u64,
    /// Retained ready events, settled or not.
    pub kept: u64,
    /// Bytes of their payloads and meta.
    pub kept_bytes: u64,
    /// The sequence number of the oldest retained event.
    pub first_seq: u64,
    /// Message ids in the deduplication table.
    pub ids: u64,
    /// If the deduplication table is full and evicts, the time at which the next id to be evicted
    /// was accepted.
    pub ids_since: Option<Timestamp>,
    /// The consumer groups.
    pub groups: Vec<GroupView>,
}

/// A consumer group in one partition.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GroupView {
    /// Its name.
    pub name: String,
    /// Its options.
    pub options: GroupOptions,
    /// True if it is paused, so that nothing is granted.
    pub is_paused: bool,
    /// Every event below this sequence number is settled or dead-lettered.
    pub floor: u64,
    /// Ready events that the group has not settled.
    pub lag: u64,
    /// Deliveries that are open.
    pub open: u64,
    /// Deliveries that are backing off after a failure.
    pub resting: u64,
    /// Dead letters.
    pub dead: u64,
    /// Dead letters that a limit of the topic removed.
    pub dead_dropped: u64,
    /// Events that expired before the group settled them.
    pub expired: u64,
    /// Members.
    pub members: u32,
}

/// An event that is not due yet.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ScheduledView {
    /// The event's offset.
    pub offset: u64,
    /// The due time, in milliseconds since the Unix epoch.
    pub due_ms: i64,
    /// The event's location in the log.
    pub stored: Stored,
}

/// A recurring schedule.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct RecurringView {
    /// Its topic.
    pub topic: PartitionName,
    /// Its name.
    pub name: String,
    /// The rule that gives the times of its occurrences.
    pub rule: Rule,
    /// The log location of the command that holds its event template.
    pub made: Stored,
    /// The op that last created or changed it.
    pub revision: Op,
    /// The end of its plan, in milliseconds since the Unix epoch; [`i64::MAX`] if it has no more
    /// occurrences.
    pub until_ms: i64,
    /// True if it is paused.
    pub is_paused: bool,
    /// The occurrences of its last plan.
    pub planned: Vec<EventName>,
}

/// A retained ready event.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct KeptView {
    /// The event's sequence number.
    pub seq: u64,
    /// The event's offset.
    pub offset: u64,
    /// The due time, in milliseconds since the Unix epoch.
    pub due_ms: i64,
    /// The time at which it became ready.
    pub at: Timestamp,
    /// The event's location in the log.
    pub stored: Stored,
    /// Every consumer group has settled it, or it has expired for those that had not.
    pub ended: bool,
    /// Its delivery state in the consumer group that the query named.
    pub delivery: Option<DeliveryState>,
}

/// A dead letter.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DeadView {
    /// The event's sequence number.
    pub seq: u64,
    /// The event's offset.
    pub offset: u64,
    /// The attempt count, time and reason.
    pub letter: DeadLetter,
    /// The event's location in the log.
    pub stored: Stored,
}

/// A reference from a partition's state to a payload in the log.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Held {
    /// The topic.
    pub topic: PartitionName,
    /// The topic's id.
    pub id: u32,
    /// The state that holds the reference.
    pub holder: Holder,
    /// The payload's location in the log.
    pub stored: Stored,
    /// The bytes of payload and meta. 0 for a recurring schedule.
    pub bytes: u32,
    /// True if the event has finished and is retained only for future consumer groups.
    pub ended: bool,
}

/// The cursor of `EventsQuery::Held`: the partition number and the holder that were examined
/// last.
pub type HeldPlace = (u32, Holder);

/// The state of an event.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum EventState {
    /// It is not due yet.
    Scheduled,
    /// It is due. A consumer group has not settled it, or the topic has no group, or it is retained
    /// for future groups.
    Ready {
        /// The event's sequence number.
        seq: u64,
    },
    /// All consumer groups have finished with it, and it is no longer retained.
    Settled,
    /// It was cancelled before it was due.
    Cancelled,
    /// It expired, or retention removed it, before all consumer groups had settled it.
    Expired {
        /// The event's sequence number.
        seq: u64,
    },
}

/// Unstable: the parts of a consensus group's state that must agree with the catalog.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Inventory {
    /// A page of the partitions, by name. An empty page is the last.
    pub partitions: Vec<PartitionFacts>,
    /// The oldest transactions that have work here.
    pub transactions: Vec<u64>,
    /// The first sequence number after the last rebuild, until a command has bounded the topics that it concerns.
    pub unbounded_rebuild: Option<u64>,
}

/// Unstable: one partition of an [`Inventory`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PartitionFacts {
    /// Its name in the group.
    pub name: PartitionName,
    /// The id of its topic.
    pub topic_id: u32,
    /// The keys that it has handed to its children.
    pub fence: Vec<KeyHalf>,
    /// True if it has copied the consumer groups of its parent.
    pub has_inherited: bool,
}

/// Unstable: some events, and the bytes of their payloads and meta.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Payloads {
    /// Their number.
    pub events: u64,
    /// Their total size.
    pub bytes: u64,
}

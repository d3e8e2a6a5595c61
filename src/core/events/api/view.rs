//! Read-only queries of the events application, and their results.

use alloc::string::String;
use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::events::api::answer::Deliveries;
use crate::events::api::command::{
    DeadLetter, Ending, GrantId, GroupOptions, Holder, MemberId, PastName, Rule, Stored,
};
use crate::events::name::EventName;
use crate::events::topic::TopicConfig;
use crate::types::{Op, Timestamp};

/// A query to a consensus group of kind `events`.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum EventsQuery {
    /// Lists a member's open deliveries after a grant. As a long poll, it waits until there is one.
    Deliveries {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
        /// The member.
        member: MemberId,
        /// The last grant that the member has seen.
        after: GrantId,
    },
    /// Checks for events that wait to be granted. As a long poll, it waits until there is one.
    Buffered {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
    },
    /// Reads the state of an event.
    Event {
        /// The topic.
        topic: String,
        /// The event.
        event: EventName,
    },
    /// Reads the state of an event. As a long poll, it waits until the state differs from `known`.
    Watch {
        /// The topic.
        topic: String,
        /// The event.
        event: EventName,
        /// The last result that the caller has seen.
        known: Option<EventView>,
    },
    /// Reads a partition's counters and consumer groups.
    Partition {
        /// The topic.
        topic: String,
    },
    /// Lists the partitions whose topic names sort after this one.
    PartitionsAfter(String),
    /// Lists the topics that have a partition in this group.
    Topics,
    /// Lists events that are not due yet, by due time and then by offset.
    Scheduled {
        /// The topic.
        topic: String,
        /// The last row of the previous page: its due time, in milliseconds since the Unix epoch,
        /// and its offset.
        after: Option<(i64, u64)>,
    },
    /// Lists retained ready events, in sequence order.
    Kept {
        /// The topic.
        topic: String,
        /// A consumer group whose delivery state each row includes, or empty for none.
        group: String,
        /// The position of the first row.
        from: KeptFrom,
    },
    /// Lists retained ready events in sequence order, each with the consumer groups that have
    /// finished with it.
    Endings {
        /// The topic.
        topic: String,
        /// The sequence number of the first row.
        from: u64,
    },
    /// Lists the message ids of finished events that are no longer retained, in offset order.
    Past {
        /// The topic.
        topic: String,
        /// The last offset of the previous page.
        after: Option<u64>,
    },
    /// Lists the recurring schedules of a topic.
    Recurring {
        /// The topic.
        topic: String,
    },
    /// Lists the recurring schedules of all topics that need a plan. As a long poll, it waits until
    /// there is one.
    Unplanned,
    /// Lists the dead letters of a consumer group.
    Dead {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
        /// The sequence number of the first row.
        from: u64,
    },
    /// Lists the payloads below an op that any topic still refers to. Compaction uses it.
    Held {
        /// The exclusive upper bound.
        below: Op,
        /// The cursor from the previous page.
        after: Option<HeldPlace>,
    },
}

/// The start of a listing of retained events.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum KeptFrom {
    /// This sequence number.
    Seq(u64),
    /// The first event that became ready at or after this time.
    Time(Timestamp),
}

/// The result of an [`EventsQuery`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum EventsView {
    /// The group has no partition of this topic, or the partition has no such consumer group.
    Unknown,
    /// The member never joined the consumer group, or is no longer in it.
    NotAMember,
    /// The member's open deliveries.
    Deliveries(Deliveries),
    /// True if an event waits to be granted.
    Buffered(bool),
    /// The event's state, or `None` if its message id is not known.
    Event(Option<EventView>),
    /// The partition.
    Partition(PartitionView),
    /// Partitions by topic.
    Partitions {
        /// The time of the group's next timer.
        next_alarm: Option<Timestamp>,
        /// One page of partitions.
        partitions: Vec<(String, PartitionView)>,
    },
    /// The names of the topics.
    Topics(Vec<String>),
    /// One page of events that are not due yet.
    Scheduled(Vec<ScheduledView>),
    /// One page of retained ready events.
    Kept {
        /// The events, in sequence order.
        rows: Vec<KeptView>,
        /// True if no later event is ready yet.
        is_end: bool,
    },
    /// One page of retained ready events, with their finished deliveries.
    Endings {
        /// The events in sequence order, each with the consumer groups that will not receive it, or
        /// not again.
        rows: Vec<(KeptView, Vec<Ending>)>,
        /// True if no later event is ready yet.
        is_end: bool,
    },
    /// One page of message ids, each with its event's offset.
    Past(Vec<(u64, PastName)>),
    /// One page of recurring schedules.
    Recurring(Vec<RecurringView>),
    /// One page of dead letters.
    Dead(Vec<DeadView>),
    /// References into the log.
    Held {
        /// One page of references.
        held: Vec<Held>,
        /// The cursor for the next page, or `None` at the end.
        next: Option<HeldPlace>,
    },
}

/// The state of an event and of its deliveries.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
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
#[bincode(crate = "crate::codec::wire")]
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
    /// The group is done with it. [`FateQuery`](crate::events::FateQuery) tells an acknowledgement
    /// from a filtered delivery and from a dropped dead letter.
    Processed,
}

/// A partition, its counts and its consumer groups.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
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
#[bincode(crate = "crate::codec::wire")]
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
#[bincode(crate = "crate::codec::wire")]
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
#[bincode(crate = "crate::codec::wire")]
pub struct RecurringView {
    /// Its topic.
    pub topic: String,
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
#[bincode(crate = "crate::codec::wire")]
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
#[bincode(crate = "crate::codec::wire")]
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
#[bincode(crate = "crate::codec::wire")]
pub struct Held {
    /// The topic.
    pub topic: String,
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

/// The cursor of [`EventsQuery::Held`]: the partition number and the holder that were examined
/// last.
pub type HeldPlace = (u32, Holder);

/// The state of an event.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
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

//! Queries about fates, and their answers.

use alloc::string::String;
use alloc::vec::Vec;

use super::EventStatus;
use super::activity::Activity;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::events::api::command::{Source, Stored};
use crate::events::api::job_calls::{JobQuery, JobView};
use crate::events::api::log_command::{LogId, Saving};
use crate::events::api::log_view::{Hold, LogPage, LogRead, ProducerView, StablePage};
use crate::events::api::planning::{PlanCursor, SchedulePage, UnplannedPage};
use crate::events::api::trail::DeliveryAttempt;
use crate::events::api::view::{EventView, EventsQuery, EventsView, RecurringView};
use crate::events::history::api::{HistoryObject, HistoryView, UnusedObjects};
use crate::events::name::EventName;
use crate::events::rebuild::Inventory;
use crate::events::references::Payloads;
use crate::events::split::MovedEvent;
use crate::types::{Op, Timestamp};

/// A query about fates. It works under both schemas; schema 1 has recorded less.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub enum FateQuery {
    /// Asks whether schema 2 is active.
    IsTracking,
    /// Lists the events of a name.
    Named {
        /// The topic.
        topic: String,
        /// The name.
        event: EventName,
    },
    /// Reads one event of a name. As a long poll, it waits until the report differs from `known`.
    Event {
        /// The topic.
        topic: String,
        /// The name.
        event: EventName,
        /// The event's offset.
        offset: u64,
        /// The last report that the caller has seen.
        known: Option<FateReport>,
    },
    /// Selects the offsets whose name has only cancelled events.
    Cancelled {
        /// The topic.
        topic: String,
        /// Offsets from `Published::Duplicate` answers.
        offsets: Vec<u64>,
    },
    /// Answers a `Kept`, `Endings` or `Past` query, and adds the statuses of each row.
    Rows(EventsQuery),
    /// Reads the timers and unfinished deliveries of all topics.
    Activity {
        /// Topics and consumer groups whose ack timeouts and backoffs do not count as timers.
        ignored: Vec<(String, String)>,
    },
    /// Asks the parent of a split which events of moved keys it may already have.
    MayKnow {
        /// The topic.
        topic: String,
        /// The source of the events, if they are forwarded.
        source: Option<Source>,
        /// The events.
        events: Vec<MovedEvent>,
    },
    /// Reads partitions as logs. As a long poll, it waits until one has grown beyond its read's start.
    Logs {
        /// The reads.
        reads: Vec<LogRead>,
        /// Once the runs have this size, further reads get none.
        bytes_max: u32,
    },
    /// Lists schedules that need a plan. As a long poll, it waits until any schedule does.
    Unplanned {
        /// The end of the previous page.
        after: PlanCursor,
        /// The most rows.
        count: u32,
        /// The time by which message ids count as expired.
        now_ms: i64,
    },
    /// Reads one recurring schedule. Only builds that support schema 3 know this query.
    Schedule {
        /// The topic.
        topic: String,
        /// The schedule's name.
        name: String,
    },
    /// Asks for the active schema. Only builds that support schema 3 know this query.
    Schema,
    /// Asks when a consumer last settled too late. Only builds that support schema 3 know this query.
    StaleSettlement {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
    },
    /// Selects the events of a source that were forwarded to this partition. Only builds that support schema 3
    /// know this query.
    Arrived {
        /// The topic.
        topic: String,
        /// The source.
        source: Source,
        /// The sequence numbers there of events that the source has not finished.
        seqs: Vec<u64>,
    },
    /// The partitions that have forgotten message ids within their window. Schema 3 counts them.
    ForgottenIds,
    /// Lists the work of a transaction. Only builds that support schema 3 know this query.
    Staged {
        /// The transaction's number.
        transaction: u64,
        /// The `partition_number` and `offset` of the last row of the previous page.
        after: Option<(u32, u64)>,
    },
    /// Lists the partitions whose names sort after this one, and the unresolved transactions.
    InventoryAfter(String),
    /// A query about jobs. Only builds that support schema 3 know it.
    Jobs(JobQuery),
    /// Lists the partitions that have a hold, and those among these that exist. Only builds that support schema 3
    /// know this query.
    Holds(Vec<LogId>),
    /// Lists the latest producers of a partition. Only builds that support schema 3 know this query.
    Producers(LogId),
    /// Counts the events on disk whose payloads lie below each op. It may count too few. Only builds that support
    /// schema 3 know this query.
    ColdPayloads(Vec<Op>),
    /// Asks how much of the log is in object storage. Only builds that support schema 3 know this query.
    History,
    /// Finds the object that holds an entry. Only builds that support schema 3 know this query.
    HistoryObject(Op),
    /// Lists some savings of a partition, from this page on. Only builds that support schema 3 know this query.
    Savings(LogId, u64),
    /// Examines some objects that end after this op. Only builds that support schema 3 know this query.
    UnusedObjects(Op),
    /// Asks for the newest schema that the answering node supports. Only builds that support schema 4 know this query.
    SupportedSchema,
    /// Lists recurring schedules by name. Only builds that support schema 4 know this query.
    Schedules {
        /// The topic.
        topic: String,
        /// The last name of the previous page, or empty.
        after: String,
        /// The most rows.
        count: u32,
    },
}

/// The answer to a [`FateQuery`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub enum FateView {
    /// The group has no partition of the topic.
    Unknown,
    /// True if schema 2 is active.
    IsTracking(bool),
    /// The events of the name.
    Named(NamedEvents),
    /// The event, unless it is forgotten.
    Event(Option<FateReport>),
    /// The selected offsets.
    Cancelled(Vec<u64>),
    /// The answer to the inner query, and one entry for each of its rows.
    Rows(EventsView, Vec<Statuses>),
    /// The timers and unfinished deliveries.
    Activity(Activity),
    /// The knowledge of the parent of a split.
    MayKnow {
        /// For each event, true if only a command to the parent can tell whether it is a duplicate.
        events: Vec<bool>,
        /// False once the parent has forgotten every message id of a moved key.
        holds_moved_ids: bool,
    },
    /// One page for each read.
    Logs(Vec<LogPage>),
    /// Schedules that need a plan.
    Unplanned(UnplannedPage),
    /// The schedule, if it exists.
    Schedule(Option<RecurringView>),
    /// The number of the active schema.
    Schema(u32),
    /// The time of the consumer group's last settlement that came too late.
    StaleSettlement(Option<Timestamp>),
    /// The selected sequence numbers.
    Arrived(Vec<u64>),
    /// The name of each such partition, and the number of ids.
    ForgottenIds(Vec<(String, u64)>),
    /// The work of a transaction.
    Staged(StagedPage),
    /// The parts of the state that must agree with the catalog.
    Inventory(Inventory),
    /// The answer to a query about jobs.
    Jobs(JobView),
    /// Partitions with their holds.
    Holds(Vec<(LogId, Hold)>),
    /// The producers, in the order of their last batches.
    Producers(Vec<ProducerView>),
    /// A count for each op.
    ColdPayloads(Vec<Payloads>),
    /// The progress of the uploads.
    History(HistoryView),
    /// The object, if there is one.
    HistoryObject(Option<HistoryObject>),
    /// It stands for [`Self::Logs`] while one of those logs has an open transaction.
    StableLogs(Vec<StablePage>),
    /// In ascending order. An empty list is the last.
    Savings(Vec<Saving>),
    /// The answer to the query of the same name.
    UnusedObjects(UnusedObjects),
    /// A page of schedules.
    Schedules(SchedulePage),
}

impl FateView {
    /// Returns the answer to [`FateQuery::Logs`].
    pub fn into_log_pages(self) -> Option<Vec<StablePage>> {
        match self {
            Self::Logs(pages) => Some(pages.into_iter().map(StablePage::from).collect()),
            Self::StableLogs(pages) => Some(pages),
            _ => None,
        }
    }
}

/// The work that a transaction has staged in one consensus group.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct StagedPage {
    /// The topic id of each partition with work.
    pub topic_ids: Vec<u32>,

    /// Some of the events. An empty page is the last.
    pub rows: Vec<StagedRow>,
}

/// A staged event.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct StagedRow {
    /// Its partition.
    pub log: LogId,
    /// The consensus group's number for that partition.
    pub partition_number: u32,
    /// Its offset.
    pub offset: u64,
    /// Its due time.
    pub due_ms: i64,
    /// Its expiry time.
    pub expires_ms: Option<i64>,
    /// Its position in the log.
    pub stored: Stored,
}

/// The events that one partition knows under a name.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub struct NamedEvents {
    /// Scheduled events first, then the newest.
    pub events: Vec<FateReport>,
    /// True if the name has more events than the answer holds.
    pub more: bool,
    /// The log positions of some scheduled events that have the same message id under another,
    /// non-empty partition key.
    pub under_other_keys: Vec<Stored>,
}

/// The fate of one event.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub struct FateReport {
    /// Offset, times, attempts and failure reasons.
    pub view: EventView,
    /// The status of the event, and of each entry of `view.deliveries`.
    pub statuses: Statuses,
    /// For each entry of `view.deliveries`, its last attempts, oldest first.
    pub attempts: Vec<Vec<DeliveryAttempt>>,
}

/// The status of an event and of its deliveries.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub struct Statuses {
    /// The event's status over all consumer groups.
    pub event: EventStatus,
    /// One status for each delivery or ending that the row lists, in the same order.
    pub deliveries: Vec<EventStatus>,
}

//! The read-only queries of a consensus group of kind `events`. `format/queries.rs` has their bytes.
//!
//! A query about a partition or a consumer group that does not exist gets [`EventsView::Unknown`].

use alloc::string::String;
use alloc::vec::Vec;

use super::fate_view::FateReport;
use super::log_values::LogId;
use super::log_view::LogRead;
use super::planning::PlanCursor;
use super::portions::Scope;
use super::query_answer::{EventsView, view};
use super::typed::requests;
use super::values::{GrantId, MemberId, Source};
use super::view::{EventView, HeldPlace, KeptFrom};
use crate::events::api::split::MovedEvent;
use crate::events::name::EventName;
use crate::model::PartitionName;
use chronon_core::types::{Op, Timestamp};

requests! {
    /// A query to a consensus group of kind `events`.
    pub enum EventsQuery in query -> EventsView in view {
        // The group and its partitions
        /// Asks for the active schema.
        Schema -> Schema,
        /// Asks for the newest schema that the answering node supports. Version 0.3.0 lacks it.
        SupportedSchema -> Schema,
        /// Reads a partition's counters and consumer groups.
        Partition { topic: PartitionName } -> Partition,
        /// Lists the partitions whose topic names sort after this one.
        PartitionsAfter(PartitionName) -> Partitions,
        /// Lists the topics that have a partition in this group.
        Topics -> Topics,
        /// Lists the partitions whose names sort after this one, and the unresolved transactions.
        InventoryAfter(PartitionName) -> Inventory,
        /// Reads the timers and unfinished deliveries of all topics.
        Activity {
            /// Topics and consumer groups whose ack timeouts and backoffs do not count as timers.
            ignored: Vec<(PartitionName, String)>,
        } -> Activity,
        /// Lists the partitions that have forgotten message ids within their window.
        ForgottenIds -> ForgottenIds,

        // Events by name or offset
        /// Reads the state of an event.
        Event { topic: PartitionName, event: EventName } -> Event,
        /// Lists the events of a name.
        Named { topic: PartitionName, event: EventName } -> Named,
        /// Reads one event of a name. As a long poll, it waits until the report differs from `known`.
        Fate {
            topic: PartitionName,
            event: EventName,
            offset: u64,
            /// The last report that the caller has seen.
            known: Option<FateReport>,
        } -> Fate,
        /// Selects the offsets whose name has only cancelled events.
        Cancelled {
            topic: PartitionName,
            /// Offsets from `Published::Duplicate` answers.
            offsets: Vec<u64>,
        } -> Cancelled,
        /// Asks the parent of a split which events of moved keys it may already have.
        MayKnow {
            topic: PartitionName,
            /// The source of the events, if they are forwarded.
            source: Option<Source>,
            events: Vec<MovedEvent>,
        } -> MayKnow,
        /// Selects the events of a source that were forwarded to this partition.
        Arrived {
            topic: PartitionName,
            source: Source,
            /// The sequence numbers there of events that the source has not finished.
            seqs: Vec<u64>,
        } -> Arrived,
        /// Asks whether the newest event of a name is within the deduplication window.
        InWindow {
            topic: PartitionName,
            event: EventName,
            /// The time to judge by.
            at: Timestamp,
        } -> InWindow,
        /// Reads the results of an event, and the details of its attempts.
        Outcome { topic: PartitionName, offset: u64 } -> Outcome,
        /// Reads the results of several events. Version 0.3.0 lacks it.
        Results {
            topic: PartitionName,
            /// The events' offsets.
            offsets: Vec<u64>,
        } -> Results,
        /// Reads the cancel, the redrives and the workers of an event. It needs schema 4.
        Trail {
            topic: PartitionName,
            offset: u64,
            /// Its sequence number, while it is retained.
            seq: Option<u64>,
        } -> Trail,
        /// Selects the events that were cancelled while a consumer held them.
        Revoked {
            topic: PartitionName,
            /// Sequence numbers.
            seqs: Vec<u64>,
        } -> Revoked,

        // Lists of events
        /// Lists events that are not due yet, by due time and then by offset.
        Scheduled {
            topic: PartitionName,
            /// The last row of the previous page: its due time, in milliseconds since the Unix epoch,
            /// and its offset.
            after: Option<(i64, u64)>,
        } -> Scheduled,
        /// Lists retained ready events, in sequence order.
        Kept {
            topic: PartitionName,
            /// A consumer group whose delivery state each row includes, or empty for none.
            group: String,
            /// The position of the first row.
            from: KeptFrom,
        } -> Kept,
        /// Lists retained ready events in sequence order, each with the consumer groups that have
        /// finished with it.
        Endings {
            topic: PartitionName,
            /// The sequence number of the first row.
            from: u64,
        } -> Endings,
        /// Lists the message ids of finished events that are no longer retained, in offset order.
        Past {
            topic: PartitionName,
            /// The last offset of the previous page.
            after: Option<u64>,
        } -> Past,
        /// Lists the dead letters of a consumer group.
        Dead {
            topic: PartitionName,
            group: String,
            /// The sequence number of the first row.
            from: u64,
        } -> Dead,

        // Recurring schedules
        /// Reads one recurring schedule.
        Schedule { topic: PartitionName, name: String } -> Schedule,
        /// Lists recurring schedules by name. Version 0.3.0 lacks it.
        Schedules {
            topic: PartitionName,
            /// The last name of the previous page, or empty.
            after: String,
            /// The most rows.
            count: u32,
        } -> Schedules,
        /// Lists schedules that need a plan. As a long poll, it waits until any schedule does.
        Unplanned {
            /// The end of the previous page.
            after: PlanCursor,
            /// The most rows.
            count: u32,
            /// The time by which message ids count as expired.
            now_ms: i64,
        } -> Unplanned,
        /// Lists the latest runs of a schedule, apart from those of its present plan. It needs schema 4.
        Runs { topic: PartitionName, schedule: String } -> Runs,

        // Consumer groups
        /// Lists a member's open deliveries after a grant. As a long poll, it waits until there is one.
        Deliveries {
            topic: PartitionName,
            group: String,
            member: MemberId,
            /// The last grant that the member has seen.
            after: GrantId,
        } -> Whole,
        /// Checks whether a claim is worth its command. As a long poll, it waits until it is.
        Buffered { topic: PartitionName, group: String } -> Buffered,
        /// Asks when a consumer last settled too late.
        StaleSettlement { topic: PartitionName, group: String } -> StaleSettlement,
        /// Lists the consumer groups of a partition that have limits.
        Limits(PartitionName) -> Limits,
        /// Reads the limits and the workers of a consumer group.
        GroupJobs { topic: PartitionName, group: String } -> GroupJobs,
        /// Asks whether a consumer group has a limit of concurrency, and an event that waits for its first attempt.
        Untried { topic: PartitionName, group: String } -> Untried,
        /// Reads the partition's portions of a consumer group's limits. It needs schema 4.
        Holdings {
            topic: PartitionName,
            group: String,
            /// The scopes to describe.
            scopes: Vec<Scope>,
            /// The lowest hash of a loan to list.
            loans_from: u64,
        } -> Holdings,
        /// Lists the consumer groups whose limits several partitions divide.
        Divided {
            /// The `next` of the previous page, or 0.
            after: u32,
        } -> Divided,
        /// Lists the oldest notices for each failure topic, of the next partition that has any.
        Notices {
            /// The number of the previous page's partition, or 0.
            after: u32,
        } -> Notices,
        /// Lists the notices of a partition in the order of their numbers.
        NoticesFrom {
            topic: PartitionName,
            /// The lowest number to list.
            number: u64,
        } -> Notices,
        /// Describes the work of the consumer groups of some partitions. Version 0.3.0 lacks it.
        Workloads(Vec<PartitionName>) -> Workloads,

        // Kafka logs and transactions
        /// Reads partitions as logs. As a long poll, it waits until one has grown beyond its read's start.
        Logs {
            reads: Vec<LogRead>,
            /// Once the runs have this size, further reads get none.
            bytes_max: u32,
        } -> Logs,
        /// Lists the partitions that have a hold, and those among these that exist.
        Holds(Vec<LogId>) -> Holds,
        /// Lists the latest producers of a partition.
        Producers(LogId) -> Producers,
        /// Lists the work of a transaction.
        Staged {
            transaction: u64,
            /// The `partition_number` and `offset` of the last row of the previous page.
            after: Option<(u32, u64)>,
        } -> Staged,
        /// Lists the deliveries that a transaction acknowledges.
        StagedAcks {
            transaction: u64,
            /// The `cursor` of the previous page's last row.
            after: Option<(u32, u32, u64)>,
        } -> StagedAcks,
        /// Lists some savings of a partition.
        Savings { log: LogId, from_page: u64 } -> Savings,

        // Storage
        /// Lists the payloads below an op that any topic still refers to. Compaction uses it.
        Held {
            /// The exclusive upper bound.
            below: Op,
            /// The cursor from the previous page.
            after: Option<HeldPlace>,
        } -> Held,
        /// Counts the events on disk whose payloads lie below each op. It may count too few.
        ColdPayloads(Vec<Op>) -> ColdPayloads,
        /// Asks how much of the log is in object storage.
        History -> History,
        /// Finds the object that holds an entry.
        HistoryObject(Op) -> HistoryObject,
        /// Examines some objects that end after this op.
        UnusedObjects(Op) -> UnusedObjects,

        // Only brokers of version 0.3.0 ask these.
        /// Asks whether schema 2 is active.
        IsTracking -> IsTracking,
        /// Reads the state of an event. As a long poll, it waits until the state differs from `known`.
        Watch {
            topic: PartitionName,
            event: EventName,
            /// The last result that the caller has seen.
            known: Option<EventView>,
        } -> Event,
        /// Lists the recurring schedules of a topic.
        Recurring { topic: PartitionName } -> Recurring,
        /// Lists the recurring schedules of all topics that need a plan. As a long poll, it waits until
        /// there is one.
        AllUnplanned -> Recurring,
    }
}

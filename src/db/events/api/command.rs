//! The commands of a consensus group of kind `events`. `format/commands.rs` has their bytes.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use super::answer::{EventsAnswer, answer};
use super::job_values::{EventPlace, WrittenNotice};
use super::jobs::{AttemptReport, DeclaredTask, GroupLimits, Share};
use super::log_values::{
    Grace, HoldChange, LogId, PlacedEvent, RecordBatch, RecordChange, Saving, StagedPart,
};
use super::planning::Declaration;
use super::portions::PortionChange;
use super::typed::requests;
use super::values::{
    Carried, Due, Forwarded, GrantId, GroupChange, GroupOptions, MemberId, Mode, NewEvent, PastName,
    RestoredEvent, Rule, Settlement, Source, Start,
};
use crate::events::api::history::HistoryCommand;
use crate::events::api::split::{InheritedGroup, KeyHalf};
use crate::events::name::EventName;
use crate::events::status::EventStatus;
use crate::events::topic::TopicConfig;
use crate::model::{Feature, PartitionName};
use chronon_core::types::{Blob, Nanos, Op};

requests! {
    /// A command to a consensus group of kind `events`.
    pub enum EventsCommand in command -> EventsAnswer in answer {
        // Partitions
        /// Creates the topic's partition in this group, or updates its configuration. The configuration
        /// with the highest revision wins.
        Open {
            topic: PartitionName,
            config: TopicConfig,
            /// The topic's id. A topic that is recreated under the same name has a higher one.
            id: u32,
        } -> Opened,
        /// Deletes the topic's partition with its events, timers, recurring schedules and consumer
        /// groups. A topic with this id cannot be opened again.
        Close { topic: PartitionName, id: u32 } -> Closed,
        /// Gives the child of a split the consumer groups of its parent. Only the first one has an effect.
        Inherit {
            topic: PartitionName,
            id: u32,
            /// At most 256.
            groups: Vec<InheritedGroup>,
        } -> Inherited,
        /// Makes the parent of a split answer new events of some keys with `Published::KeyMoved`.
        Fence { topic: PartitionName, id: u32, half: KeyHalf } -> Fenced,
        /// Lets the topics that are created after a rebuild begin at sequence number 0.
        BoundLostTopics {
            /// The rebuild, by the first sequence number of the partitions that its lost entries may have opened.
            first_seq: u64,
            /// The highest id of a topic, as read after that rebuild.
            topic_id_max: u32,
        } -> Done,

        // Events
        /// Publishes events. Each has its own result.
        Publish {
            topic: PartitionName,
            /// At most 4,096 events.
            events: Vec<NewEvent>,
        } -> Published,
        /// Accepts events from a partition of another topic, each exactly once, regardless of the
        /// deduplication window.
        Forward {
            topic: PartitionName,
            /// The source of the events.
            source: Source,
            /// The source's watermark: below its `seq`, every grant up to its `op` has finished.
            settled: GrantId,
            /// At most 4,096 events.
            events: Vec<Forwarded>,
        } -> Forwarded,
        /// Publishes an event and cancels the scheduled events of its name.
        ///
        /// The answer is a duplicate if the name's last event has already become due. A retry after a
        /// lost answer therefore never causes a second delivery, unless it `rearms`.
        Replace {
            topic: PartitionName,
            /// The new event. Its `allow_duplicate` is not consulted.
            event: NewEvent,
            /// True to publish it even if the last event of its name has become due.
            rearms: bool,
        } -> Replaced,
        /// Cancels the scheduled events of a name, at most 4,096 of them.
        Cancel { topic: PartitionName, event: EventName } -> Cancelled,
        /// Cancels the unfinished events of a name, at most 4,096 of them.
        CancelUnfinished { topic: PartitionName, event: EventName } -> CancelledUnfinished,
        /// Cancels those of at most 4,096 events that are still unfinished at these places.
        CancelAt { topic: PartitionName, places: Vec<EventPlace> } -> CancelledUnfinished,
        /// Moves one scheduled event to another time.
        Reschedule {
            topic: PartitionName,
            event: EventName,
            /// The event's offset, which selects it among the events of that name.
            offset: u64,
            due: Due,
            /// The time to live that the event was published with. It then counts from the new due
            /// time. `None` leaves the expiry time as it is.
            ttl_ms: Option<u64>,
        } -> Rescheduled,

        // Recurring schedules
        /// Creates or changes a recurring schedule, and loses no occurrence.
        Declare(Declaration) -> Recurs,
        /// Publishes the next occurrences of a schedule that needs a plan.
        Occur {
            topic: PartitionName,
            schedule: String,
            /// The schedule's current revision. A plan for another revision is refused.
            revision: Op,
            /// The end of the previous plan, in milliseconds since the Unix epoch.
            after_ms: i64,
            /// The end of this plan; [`i64::MAX`] if the rule has no more occurrences.
            until_ms: i64,
            /// One event for each occurrence, at most 64.
            events: Vec<NewEvent>,
        } -> Occurred,
        /// Pauses a recurring schedule and cancels its planned occurrences, or resumes it from now.
        Pause {
            topic: PartitionName,
            schedule: String,
            /// True to pause, false to resume.
            pauses: bool,
        } -> Recurs,
        /// Deletes a recurring schedule and cancels its planned occurrences.
        Forget { topic: PartitionName, schedule: String } -> Forgotten,

        // Consumer groups
        /// Creates a consumer group. If it exists, it must have these options.
        MakeGroup { topic: PartitionName, group: String, options: GroupOptions } -> GroupMade,
        /// Changes a consumer group's options. Open deliveries keep their deadlines.
        AlterGroup { topic: PartitionName, group: String, change: GroupChange } -> GroupChanged,
        /// Pauses or resumes a consumer group. A paused group gets no grants, but can settle its open
        /// deliveries.
        PauseGroup {
            topic: PartitionName,
            group: String,
            /// True to pause, false to resume.
            pauses: bool,
        } -> GroupChanged,
        /// Moves a consumer group to another position. Open deliveries are revoked, and late
        /// settlements for them are refused. Events from that position on are delivered, again if
        /// necessary, with their attempt counts reset. Dead letters stay dead.
        Seek { topic: PartitionName, group: String, to: Start } -> Sought,
        /// Deletes a consumer group with its deliveries and dead letters. An event that no other group
        /// has settled waits for a future group, like one published to a topic without groups.
        DeleteGroup {
            topic: PartitionName,
            group: String,
            /// True to delete the group even if it has members.
            force: bool,
        } -> GroupDeleted,
        /// Replaces the limits of a consumer group.
        Limit {
            topic: PartitionName,
            group: String,
            limits: GroupLimits,
            /// The partition's share of them.
            share: Share,
            /// True for the copy that a split makes. It replaces no limits, and only raises the share's count.
            is_copy: bool,
        } -> Done,
        /// Changes the partition's portions of a consumer group's limits. It needs schema 4.
        MovePortions { topic: PartitionName, group: String, change: PortionChange } -> Moved,
        /// Replaces the declared tasks of a consumer group. It needs schema 4.
        DeclareTasks {
            topic: PartitionName,
            group: String,
            /// The tasks that have a priority or a flow.
            tasks: Vec<DeclaredTask>,
        } -> Done,

        // Deliveries
        /// Joins a consumer group, creating the group if necessary. An existing member keeps its open
        /// deliveries.
        Attach {
            topic: PartitionName,
            group: String,
            /// The consumer group's options, used if this command creates it.
            options: GroupOptions,
            /// True to refuse the command if the group exists with other options.
            insists: bool,
            member: MemberId,
            /// The limit on the member's open deliveries. With 0 it is granted nothing more.
            credits: u32,
            /// The membership lasts this long after the member's last command: 100 ms to 1 hour.
            lease: Nanos,
            /// The member's name for operators.
            worker: Option<String>,
        } -> Attached,
        /// Pulls buffered deliveries. This attaches the member with no credits, so nothing is pushed to
        /// it.
        Claim {
            topic: PartitionName,
            group: String,
            /// The consumer group's options, used if this command creates it.
            options: GroupOptions,
            /// True to refuse the command if the group exists with other options.
            insists: bool,
            member: MemberId,
            /// The maximum number of new deliveries, 1 to 1,000.
            count: u32,
            /// As in `Attach`.
            lease: Nanos,
            /// The member's name for operators.
            worker: Option<String>,
        } -> Claimed,
        /// Reports the outcomes of deliveries and renews the member's lease. With no settlements it is a heartbeat.
        /// It accepts the acknowledgement of an attempt that has timed out, even from a former member, if no
        /// later attempt has begun.
        Settle {
            topic: PartitionName,
            group: String,
            member: MemberId,
            /// At most 4,096 settlements.
            settlements: Vec<Settlement>,
            /// The reply lists the member's grants after this one.
            after: Option<GrantId>,
            notes: SettleNotes,
        } -> Settled,
        /// Leaves a consumer group. The member's open deliveries become available to any member.
        Detach {
            topic: PartitionName,
            group: String,
            member: MemberId,
            /// The last grant that the member began to process. Later grants use no attempt.
            begun: GrantId,
        } -> Detached,
        /// Records that a former member has settled too late. Its settlement was refused, and so could record nothing.
        NoteStale { topic: PartitionName, group: String } -> Noted,
        /// Delivers dead letters again, with their attempt counts reset.
        Redrive {
            topic: PartitionName,
            group: String,
            /// Sequence numbers, at most 4,096.
            letters: Vec<u64>,
        } -> Revived,
        /// Deletes dead letters.
        Discard {
            topic: PartitionName,
            group: String,
            /// Sequence numbers, at most 4,096.
            letters: Vec<u64>,
        } -> Revived,
        /// Queues a notice that an endpoint is being paused, if its group has a failure topic and still runs.
        NoticePause {
            topic: PartitionName,
            /// The endpoint's consumer group.
            group: String,
            /// The cause.
            why: String,
        } -> Done,
        /// Removes the notices with these numbers, which are published.
        Noticed { topic: PartitionName, numbers: Vec<u64> } -> Done,

        // Kafka logs and transactions
        /// Accepts record batches, each as a whole or not at all.
        Append {
            log: LogId,
            /// The number of the transaction that stages the records, if any.
            transaction: Option<u64>,
            /// At most `RECORDS_MAX` records in all. `Stored::item` counts across the batches.
            batches: Vec<RecordBatch>,
            /// The records that change scheduled events, in ascending order. A transaction has none.
            changes: Vec<RecordChange>,
        } -> Appended,
        /// Stages events and acknowledgements.
        Stage {
            /// The transaction's number. With `None` they take effect at once, unless one is refused.
            transaction: Option<u64>,
            /// At most 4,096 events and as many acknowledgements. `Stored::item` counts across the parts.
            parts: Vec<StagedPart>,
        } -> Whole,
        /// Refuses all further staging of the transaction with this number.
        Seal(u64) -> Whole,
        /// Applies the coordinator's decisions. Those that are already applied have no effect.
        Resolve {
            /// Transaction numbers in the order of their decisions, with true for a commit.
            decisions: Vec<(u64, bool)>,
            /// Every transaction below this number is complete.
            floor: u64,
        } -> Done,
        /// Raises the start of a log.
        Truncate {
            log: LogId,
            /// The new start. `None` means the end of the log.
            below: Option<u64>,
        } -> Truncated,
        /// Removes ready events for key compaction, except those that a consumer group still needs.
        Compact {
            log: LogId,
            /// At most 4,096 events whose key has a later ready event.
            superseded: Vec<u64>,
            /// At most 4,096 tombstones. They stay unless the partition's grace period covers them and has ended.
            tombstones: Vec<u64>,
            /// The length of a grace period.
            retention: Nanos,
        } -> Compacted,
        /// Records the end of a pass of key compaction.
        Cleaned {
            log: LogId,
            /// Below this sequence number, each key has at most one event.
            below: u64,
            /// True if tombstones remain there.
            has_tombstones: bool,
            /// The grace period whose tombstones the pass has removed.
            ended: Option<Grace>,
        } -> Done,
        /// Moves the point from which the limit on the count of settled events removes none.
        Hold {
            log: LogId,
            change: HoldChange,
            /// The coordinator's revision from whose offsets the move follows.
            revision: u64,
        } -> Done,
        /// Lets unknown producers go on at any sequence number.
        Readmit {
            log: LogId,
            /// The highest id of a producer that may have written to an earlier topic of the same name.
            producer_max: i64,
        } -> Done,

        // Retention and storage
        /// Removes the oldest ready events that exceed any of the given bounds. Unsettled events stay,
        /// unless the topic has `expires_unsettled`.
        Retain {
            topic: PartitionName,
            /// Removes events that have been ready for this long.
            age: Option<Nanos>,
            /// Removes events while the partition retains more bytes than this.
            bytes: Option<u64>,
            /// Removes events below this sequence number.
            below: Option<u64>,
        } -> Retained,
        /// Compacts the archive. It re-appends events to the log, so that their old entries are no
        /// longer needed; their state does not change. It also removes finished events that were
        /// retained only for future consumer groups.
        Carry {
            topic: PartitionName,
            id: u32,
            /// The events to relocate, at most 4,096.
            events: Vec<Carried>,
            /// The sequence numbers of the finished events to remove, at most 4,096.
            ended: Vec<u64>,
        } -> Carried,
        /// Changes the list of objects, which concerns all topics.
        History(HistoryCommand) -> History,

        // Restores
        /// Accepts events from a backup.
        Restore {
            topic: PartitionName,
            /// At most 4,096, each with the status of each of its endings.
            events: Vec<(RestoredEvent, Vec<EventStatus>)>,
        } -> Published,
        /// Accepts the names of finished events from a backup.
        Remember {
            topic: PartitionName,
            /// At most 4,096, each with its event's final status.
            names: Vec<(PastName, EventStatus)>,
        } -> Remembered,
        /// Accepts events from a backup at their former sequence numbers, as far as those are free.
        RestoreLog {
            log: LogId,
            /// At most 4,096, by ascending sequence number.
            events: Vec<PlacedEvent>,
            /// Later events get at least this sequence number.
            end: u64,
        } -> Published,
        /// Lets the records of a backup count at their former size. It precedes them.
        RestoreSavings {
            log: LogId,
            /// At most 4,096.
            savings: Vec<Saving>,
        } -> Done,
        /// Queues at most 4,096 notices from a backup, except those that already wait.
        RestoreNotices { topic: PartitionName, notices: Vec<WrittenNotice> } -> Done,
        /// Adds at most 4,096 results from a backup, each with its event's offset and its consumer group. It needs schema 4.
        RestoreResults { topic: PartitionName, rows: Vec<(u64, String, Blob)> } -> Done,
        /// Grants certain events to a member, for a transaction that a restore brings back.
        Reserve {
            topic: PartitionName,
            group: String,
            member: MemberId,
            /// The offsets of at most 4,096 events.
            offsets: Vec<u64>,
        } -> Reserved,

        // Only the logs of earlier releases have these.
        /// Cancels the event that holds a name, if it is not due yet.
        CancelHolder { topic: PartitionName, event: EventName } -> CancelledHolder,
        /// Moves that event to another time.
        RescheduleHolder { topic: PartitionName, event: EventName, due: Due } -> Rescheduled,
        /// Creates or replaces a recurring schedule, and withdraws the occurrences that have not fired.
        Recur {
            topic: PartitionName,
            schedule: String,
            /// The rule that gives the times of the occurrences.
            rule: Rule,
            /// The template for each occurrence. The occurrence supplies the name and the due time.
            event: NewEvent,
            succession: Succession,
        } -> Recurs,
    }
}

/// The details that a consumer sends with its settlements. Each list may be empty.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct SettleNotes {
    /// For each settlement, true if it is an `Ack` for an event that a filter left out.
    pub filtered: Vec<bool>,
    /// For each settlement, the HTTP status with which a receiver answered.
    pub statuses: Vec<Option<u16>>,
    /// The results and stack traces of some.
    pub reports: Vec<AttemptReport>,
}

/// The way in which [`EventsCommand::Recur`] treats the schedule that it replaces.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Succession {
    /// It replaces any revision, and ends a pause.
    #[default]
    Resumes,
    /// A paused schedule stays paused. With a revision, the command is refused unless the schedule has that one.
    KeepsPause(Option<Op>),
}

impl EventsCommand {
    /// Returns the events in the order of their `Stored::item`, unless they are in record batches.
    pub fn events_mut(&mut self) -> Vec<&mut NewEvent> {
        match self {
            Self::Publish { events, .. } | Self::Occur { events, .. } => events.iter_mut().collect(),
            Self::Recur { event, .. } | Self::Replace { event, .. } => vec![event],
            Self::Declare(declaration) => vec![&mut declaration.event],
            Self::Forward { events, .. } => events.iter_mut().map(|row| &mut row.event).collect(),
            Self::Carry { events, .. } => events.iter_mut().map(|row| &mut row.event).collect(),
            Self::Restore { events, .. } => events.iter_mut().map(|(row, _)| &mut row.event).collect(),
            Self::RestoreLog { events, .. } => events.iter_mut().map(|row| &mut row.restored.event).collect(),
            Self::Stage { parts, .. } => parts.iter_mut().flat_map(|part| &mut part.events).collect(),
            _ => Vec::new(),
        }
    }

    /// Returns the partitions that the command names.
    pub fn partitions_mut(&mut self) -> Vec<&mut PartitionName> {
        match self {
            Self::Open { topic, .. }
            | Self::Close { topic, .. }
            | Self::Inherit { topic, .. }
            | Self::Fence { topic, .. }
            | Self::Publish { topic, .. }
            | Self::Forward { topic, .. }
            | Self::Replace { topic, .. }
            | Self::Cancel { topic, .. }
            | Self::CancelUnfinished { topic, .. }
            | Self::CancelAt { topic, .. }
            | Self::Reschedule { topic, .. }
            | Self::Occur { topic, .. }
            | Self::Pause { topic, .. }
            | Self::Forget { topic, .. }
            | Self::MakeGroup { topic, .. }
            | Self::AlterGroup { topic, .. }
            | Self::PauseGroup { topic, .. }
            | Self::Seek { topic, .. }
            | Self::DeleteGroup { topic, .. }
            | Self::Limit { topic, .. }
            | Self::MovePortions { topic, .. }
            | Self::DeclareTasks { topic, .. }
            | Self::Attach { topic, .. }
            | Self::Claim { topic, .. }
            | Self::Settle { topic, .. }
            | Self::Detach { topic, .. }
            | Self::NoteStale { topic, .. }
            | Self::Redrive { topic, .. }
            | Self::Discard { topic, .. }
            | Self::NoticePause { topic, .. }
            | Self::Noticed { topic, .. }
            | Self::Retain { topic, .. }
            | Self::Carry { topic, .. }
            | Self::Restore { topic, .. }
            | Self::Remember { topic, .. }
            | Self::RestoreNotices { topic, .. }
            | Self::RestoreResults { topic, .. }
            | Self::Reserve { topic, .. }
            | Self::CancelHolder { topic, .. }
            | Self::RescheduleHolder { topic, .. }
            | Self::Recur { topic, .. } => vec![topic],
            Self::Append { log, .. }
            | Self::Truncate { log, .. }
            | Self::Compact { log, .. }
            | Self::Cleaned { log, .. }
            | Self::Hold { log, .. }
            | Self::Readmit { log, .. }
            | Self::RestoreLog { log, .. }
            | Self::RestoreSavings { log, .. } => vec![&mut log.topic],
            Self::Declare(declaration) => vec![&mut declaration.topic],
            Self::Stage { parts, .. } => parts.iter_mut().map(|part| &mut part.log.topic).collect(),
            Self::Seal(_) | Self::Resolve { .. } | Self::BoundLostTopics { .. } | Self::History(_) => {
                Vec::new()
            }
        }
    }

    /// Returns the feature of schema 3 or later without which the command is malformed, as it is for an earlier build.
    pub(in crate::events) fn feature(&self) -> Option<Feature> {
        match self {
            Self::MakeGroup { options, .. } | Self::Attach { options, .. } | Self::Claim { options, .. } => {
                (options.mode == Mode::Kafka).then_some(Feature::SafeDefaults)
            }
            Self::MovePortions { .. } | Self::RestoreResults { .. } | Self::DeclareTasks { .. } => {
                Some(Feature::SafeDefaults)
            }
            Self::CancelUnfinished { .. }
            | Self::CancelAt { .. }
            | Self::Limit { .. }
            | Self::NoticePause { .. }
            | Self::Noticed { .. }
            | Self::Reserve { .. }
            | Self::RestoreNotices { .. } => Some(Feature::Jobs),
            Self::Declare(_) => Some(Feature::ScheduleContinuity),
            Self::NoteStale { .. } => Some(Feature::StaleSettlements),
            Self::History(_) => Some(Feature::History),
            Self::Hold { .. } | Self::Readmit { .. } => Some(Feature::LogHolds),
            Self::RestoreSavings { .. } => Some(Feature::RecordRetention),
            Self::BoundLostTopics { .. } => Some(Feature::Rebuilds),
            _ => None,
        }
    }

    /// Returns true if the command is accepted while a quorum's disks are full: it frees space, or lets consumers
    /// go on.
    pub(in crate::events) fn frees_space(&self) -> bool {
        match self {
            Self::Open { .. }
            | Self::Close { .. }
            | Self::BoundLostTopics { .. }
            | Self::Cancel { .. }
            | Self::CancelHolder { .. }
            | Self::CancelUnfinished { .. }
            | Self::CancelAt { .. }
            | Self::Forget { .. }
            | Self::MakeGroup { .. }
            | Self::Seek { .. }
            | Self::DeleteGroup { .. }
            | Self::Limit { .. }
            | Self::MovePortions { .. }
            | Self::DeclareTasks { .. }
            | Self::Attach { .. }
            | Self::Claim { .. }
            | Self::Settle { .. }
            | Self::Detach { .. }
            | Self::NoteStale { .. }
            | Self::Discard { .. }
            | Self::Noticed { .. }
            | Self::Seal(_)
            | Self::Resolve { .. }
            | Self::Truncate { .. }
            | Self::Compact { .. }
            | Self::Cleaned { .. }
            | Self::Hold { .. }
            | Self::Readmit { .. }
            | Self::Retain { .. }
            | Self::Carry { .. }
            | Self::History(_)
            | Self::RestoreSavings { .. } => true,
            Self::Inherit { .. }
            | Self::Fence { .. }
            | Self::Publish { .. }
            | Self::Forward { .. }
            | Self::Replace { .. }
            | Self::Reschedule { .. }
            | Self::RescheduleHolder { .. }
            | Self::Declare(_)
            | Self::Recur { .. }
            | Self::Occur { .. }
            | Self::Pause { .. }
            | Self::AlterGroup { .. }
            | Self::PauseGroup { .. }
            | Self::Redrive { .. }
            | Self::NoticePause { .. }
            | Self::Append { .. }
            | Self::Stage { .. }
            | Self::Restore { .. }
            | Self::Remember { .. }
            | Self::RestoreLog { .. }
            | Self::RestoreNotices { .. }
            | Self::RestoreResults { .. }
            | Self::Reserve { .. } => false,
        }
    }
}

//! The answers to queries.

use alloc::string::String;
use alloc::vec::Vec;

use super::answer::Deliveries;
use super::fate_view::{Activity, FateReport, NamedEvents, StagedPage, Statuses};
use super::job_values::{EventOutcome, GroupJobs, NoticePage, StagedAckRow};
use super::jobs::GroupLimits;
use super::log_values::{LogId, Saving};
use super::log_view::{Hold, ProducerView, StablePage};
use super::planning::{SchedulePage, UnplannedPage};
use super::portions::Holdings;
use super::tasks::Workload;
use super::trail::EventTrail;
use super::typed::replies;
use super::values::{Ending, PastName};
use super::view::{
    DeadView, EventView, Held as HeldPayload, HeldPlace, Inventory, KeptView, PartitionView, Payloads,
    RecurringView, ScheduledView,
};
use crate::events::api::history::{HistoryObject, HistoryView, UnusedObjects};
use crate::model::PartitionName;
use chronon_core::types::{Blob, Timestamp};

replies! {
    /// The result of an [`EventsQuery`](crate::events::EventsQuery).
    pub enum EventsView in view {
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
            partitions: Vec<(PartitionName, PartitionView)>,
        },
        /// The names of the topics.
        Topics(Vec<PartitionName>),
        /// One page of events that are not due yet.
        Scheduled(Vec<ScheduledView>),
        /// One page of retained ready events.
        Kept {
            /// The events, in sequence order.
            rows: Vec<KeptView>,
            /// True if no later event is ready yet.
            is_end: bool,
            /// One for each row.
            statuses: Vec<Statuses>,
        },
        /// One page of retained ready events, with their finished deliveries.
        Endings {
            /// The events in sequence order, each with the consumer groups that will not receive it, or
            /// not again.
            rows: Vec<(KeptView, Vec<Ending>)>,
            /// True if no later event is ready yet.
            is_end: bool,
            /// One for each row.
            statuses: Vec<Statuses>,
        },
        /// One page of message ids.
        Past {
            /// Each with its event's offset.
            rows: Vec<(u64, PastName)>,
            /// One for each row.
            statuses: Vec<Statuses>,
        },
        /// One page of recurring schedules.
        Recurring(Vec<RecurringView>),
        /// One page of dead letters.
        Dead(Vec<DeadView>),
        /// References into the log.
        Held {
            /// One page of references.
            held: Vec<HeldPayload>,
            /// The cursor for the next page, or `None` at the end.
            next: Option<HeldPlace>,
        },
        /// True if schema 2 is active.
        IsTracking(bool),
        /// The events of the name.
        Named(NamedEvents),
        /// The event, unless it is forgotten.
        Fate(Option<FateReport>),
        /// The selected offsets.
        Cancelled(Vec<u64>),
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
        Logs(Vec<StablePage>),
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
        ForgottenIds(Vec<(PartitionName, u64)>),
        /// The work of a transaction.
        Staged(StagedPage),
        /// The parts of the state that must agree with the catalog.
        Inventory(Inventory),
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
        /// In ascending order. An empty list is the last.
        Savings(Vec<Saving>),
        /// The unused ones among the examined objects.
        UnusedObjects(UnusedObjects),
        /// A page of schedules.
        Schedules(SchedulePage),
        /// Each consumer group with its limits.
        Limits(Vec<(String, GroupLimits)>),
        /// The consumer group.
        GroupJobs(GroupJobs),
        /// The outcome so far.
        Outcome(EventOutcome),
        /// The selected sequence numbers.
        Revoked(Vec<u64>),
        /// `None` after the last partition.
        Notices(Option<NoticePage>),
        /// An empty page is the last.
        StagedAcks(Vec<StagedAckRow>),
        /// True if both hold.
        Untried(bool),
        /// The portions and their use.
        Holdings(Holdings),
        /// One page.
        Divided {
            /// The names of each partition and of its consumer group.
            groups: Vec<(PartitionName, String)>,
            /// True if a consumer group may need a loan at any time.
            may_borrow: bool,
            /// `None` after the last page.
            next: Option<u32>,
        },
        /// True if it is.
        InWindow(bool),
        /// The results of the first events, as in [`EventOutcome::results`]. Empty if the partition has never had one.
        Results(Vec<Vec<(String, Blob)>>),
        /// As much as the partition remembers.
        Trail(EventTrail),
        /// Their message ids, newest first.
        Runs(Vec<String>),
        /// The groups that have a waiting event or have run a task, up to 7,000 groups and tasks.
        Workloads(Vec<Workload>),
    }
}

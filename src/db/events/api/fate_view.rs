//! The reports about the fates of events.

use alloc::string::String;
use alloc::vec::Vec;

use super::log_values::LogId;
use super::trail::DeliveryAttempt;
use super::values::Stored;
use super::view::EventView;
use crate::events::status::EventStatus;
use crate::model::PartitionName;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Timestamp;

/// The work that a transaction has staged in one consensus group.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct StagedPage {
    /// The topic id of each partition with work.
    pub topic_ids: Vec<u32>,

    /// Some of the events. An empty page is the last.
    pub rows: Vec<StagedRow>,
}

/// A staged event.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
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
#[bincode(crate = "chronon_core::codec::wire")]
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
#[bincode(crate = "chronon_core::codec::wire")]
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
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Statuses {
    /// The event's status over all consumer groups.
    pub event: EventStatus,
    /// One status for each delivery or ending that the row lists, in the same order.
    pub deliveries: Vec<EventStatus>,
}

/// The timers and unfinished deliveries of a consensus group.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Activity {
    /// The time of the first timer of any kind.
    pub first_timer: Option<Timestamp>,
    /// The time of the first timer that concerns an event. Members' leases do not.
    pub first_event_timer: Option<Timestamp>,
    /// True if a recurring schedule waits for its next plan.
    pub needs_plan: bool,
    /// The consumer groups that have a subscriber or a delivery to make.
    pub groups: Vec<GroupActivity>,
}

/// The unfinished deliveries of a consumer group in one partition.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GroupActivity {
    /// The topic.
    pub topic: PartitionName,
    /// The consumer group.
    pub group: String,
    /// True if a member has credits, so that events are pushed to it.
    pub has_subscriber: bool,
    /// True if an event could be granted now.
    pub has_buffered: bool,
    /// The number of open deliveries.
    pub open: u64,
    /// The number of unsettled events that are not backing off or waiting for a limit.
    pub unfinished: u64,
}

//! The types by which brokers declare and plan recurring schedules.

use alloc::string::String;
use alloc::vec::Vec;

use super::values::{NewEvent, Rule};
use super::view::RecurringView;
use crate::events::name::{EventName, NameHash};
use crate::model::PartitionName;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Op;

/// A new or changed schedule that continues where its predecessor's plan ends.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Declaration {
    /// The topic.
    pub topic: PartitionName,
    /// The schedule's name.
    pub schedule: String,
    /// The instants that it means.
    pub rule: Rule,
    /// The event that is published at each.
    pub event: NewEvent,
    /// The revision that the schedule must have, or `None` if it must not exist.
    pub revision: Option<Op>,
    /// The next plan starts after this time, if that is earlier than it would start otherwise.
    pub after_ms: Option<i64>,
    /// The first instant of the replaced revision that the next plan could repeat. Once that has fired, the declaration
    /// is stale, because the partition may forget its id.
    pub stale_from_ms: Option<i64>,
    /// Planned occurrences that stay although they are not due.
    pub kept: Vec<EventName>,
    /// Set for a step of a move between partitions. The occurrences that stay then leave the schedule's plan.
    pub transfer: Option<Transfer>,
}

/// The state that a step of a move gives a schedule, whatever it had before.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Transfer {
    /// The end of its plan. With `None`, that follows the rules of any declaration.
    pub until_ms: Option<i64>,
    /// True if it is paused.
    pub is_paused: bool,
}

/// The part that a partition's record of a schedule has in a move. Only brokers interpret it.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum ScheduleRole {
    /// It holds the place of a schedule that may arrive.
    Standby,
    /// It has stopped, and still defines the schedule.
    Leaving {
        /// The position of the partition that takes over.
        position: u32,
        /// True if the schedule is paused.
        is_paused: bool,
    },
    /// It holds the name of a schedule that runs elsewhere.
    Pointer {
        /// The position of that partition.
        position: u32,
    },
    /// It runs here, because the partition of its key has no room.
    Staying,
}

impl ScheduleRole {
    /// Returns true if a record with this role, or with none, publishes occurrences.
    pub fn runs(role: Option<Self>) -> bool {
        matches!(role, None | Some(Self::Staying))
    }
}

/// The condition of a command that its partition has a schedule at a revision.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ScheduleGuard {
    /// The result of [`NameHash::of_schedule`].
    pub name: NameHash,
    /// The revision.
    pub revision: Op,
}

/// A position among the schedules of a consensus group. The default precedes them all.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PlanCursor {
    pub(in crate::events) topic: u32,
    pub(in crate::events) schedule: u32,
}

/// Some of the schedules that need a plan. Those of one partition are adjacent.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct UnplannedPage {
    /// Each schedule, with the room in its partition.
    pub rows: Vec<(RecurringView, Room)>,
    /// The position after which the next page starts, unless this is the last.
    pub next: Option<PlanCursor>,
}

/// The number of further events that a partition accepts.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Room {
    /// By its limit of events that are not due.
    pub pending: u64,
    /// By its limit of message ids. This is a lower bound.
    pub ids: u64,
    /// Version 0.3.0 expects these bytes, which are zero.
    reserved: u64,
}

impl Room {
    pub(in crate::events) fn new(pending: u64, ids: u64) -> Self {
        Self { pending, ids, reserved: 0 }
    }
}

/// The declared options of a schedule, and the period that they came to when they were declared.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ScheduleTerms {
    /// The options.
    pub options: ScheduleOptions,
    /// The start of the period, in milliseconds since the Unix epoch.
    pub from_ms: Option<i64>,
    /// Its end.
    pub to_ms: Option<i64>,
}

/// An occurrence that is due earlier than its jitter would make it.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct EarlyDue {
    /// Its instant, in milliseconds since the Unix epoch.
    pub at_ms: i64,
    /// Its due time.
    pub due_ms: i64,
}

/// Limits on the instants of a rule, and on their timing. The default has none.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ScheduleOptions {
    /// The earliest instant, in milliseconds since the Unix epoch.
    pub start_ms: Option<i64>,
    /// The latest instant.
    pub end_ms: Option<i64>,
    /// The number of instants from the start or the declaration, whichever is later. Those that a
    /// pause or the catch-up policy leaves out count too.
    pub count: Option<u32>,
    /// Each occurrence is due up to this much after its instant, by a hash of its topic and id.
    pub jitter_ms: u64,
    /// The policy for missed occurrences.
    pub catch_up: CatchUp,
    /// An occurrence is missed if the cluster cannot publish it within this time. The default is a
    /// minute. [`CatchUp::All`] takes none.
    pub grace_ms: Option<u64>,
}

/// The occurrences that fire after the cluster has missed some.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum CatchUp {
    /// Every one.
    #[default]
    All,
    /// Only the last one, and only if no later one is due.
    Latest,
    /// None.
    Skip,
}

impl CatchUp {
    /// All policies.
    pub const ALL: [Self; 3] = [Self::All, Self::Latest, Self::Skip];

    /// Returns the word that users see and type.
    pub fn word(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Latest => "latest",
            Self::Skip => "skip",
        }
    }

    /// Reverses [`Self::word`].
    pub fn of_word(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|policy| policy.word() == word)
    }
}

/// Some schedules of a partition, in the order of their names.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SchedulePage {
    /// The schedules.
    pub rows: Vec<RecurringView>,
    /// True if further ones follow.
    pub has_more: bool,
}

//! The types by which brokers declare and plan recurring schedules.

use alloc::string::String;
use alloc::vec::Vec;

use super::command::{NewEvent, Rule};
use super::view::RecurringView;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::events::name::EventName;
use crate::types::Op;

/// A new or changed schedule that continues where its predecessor's plan ends.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Declaration {
    /// The topic.
    pub topic: String,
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
    /// Planned occurrences that stay although they are not due.
    pub kept: Vec<EventName>,
}

/// A position among the schedules of a consensus group. The default precedes them all.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct PlanCursor {
    pub(in crate::events) topic: u32,
    pub(in crate::events) schedule: u32,
}

/// Some of the schedules that need a plan. Those of one partition are adjacent.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct UnplannedPage {
    /// Each schedule, with the room in its partition.
    pub rows: Vec<(RecurringView, Room)>,
    /// The position after which the next page starts, unless this is the last.
    pub next: Option<PlanCursor>,
}

/// The number of further events that a partition accepts.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Room {
    /// By its limit of events that are not due.
    pub pending: u64,
    /// By its limit of message ids. This is a lower bound.
    pub ids: u64,
}

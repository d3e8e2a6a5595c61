//! The portions into which the partitions of a topic divide the limits of a consumer group. They need schema 4.

use alloc::vec::Vec;

use crate::events::api::jobs::Rate;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Nanos;

/// The hash of the flow or the task that a limit applies to, or `None` for the whole group.
pub type Scope = Option<u64>;

/// The part of a scope's concurrency and rate that one partition holds. Brokers move it with [`PortionChange`].
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Portion {
    /// The deliveries that the partition may have open.
    pub slots: u32,
    /// The slots, and those that it has lost while deliveries still used them.
    pub owned_slots: u32,
    /// Its part of the [`Rate::units`].
    pub rate_units: u32,
}

/// A step in a round of moves. A round lowers the portions first, and then hands out what that has freed.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PortionChange {
    /// The round.
    pub round: u64,
    /// The only direction in which the numbers change.
    pub direction: Direction,
    /// The new portions of at most [`SCOPES_MAX`] scopes.
    pub amounts: Vec<Amount>,
}

/// The new portion of one scope.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Amount {
    /// The scope.
    pub scope: Scope,
    /// The new [`Portion::slots`].
    pub slots: u32,
    /// The new [`Portion::rate_units`].
    pub rate_units: u32,
    /// With a higher rate, the time for which earlier grants of other partitions have used that up.
    pub paced_for: Nanos,
}

/// The direction of a [`PortionChange`].
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Direction {
    /// It begins a round that is higher than the partition's, and thereby ends all earlier ones.
    Lower {
        /// The partitions that the round knows of. A partition that knows of more refuses it.
        count: u32,
        /// The partitions that the topic had before any split. They are the homes of flows and tasks.
        original_count: u32,
    },
    /// It belongs to the partition's current round.
    Raise,
}

/// A partition's portion of the limits of one scope, and its use of that portion.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Holding {
    /// The concurrency of the scope, over all partitions.
    pub concurrency: Option<u32>,
    /// The rate of the scope, over all partitions.
    pub rate: Option<Rate>,
    /// The portion.
    pub portion: Portion,
    /// The deliveries that use a slot.
    pub open: u64,
    /// The events that wait for a grant. For a flow or a task, it is a lower bound. A paused group has none.
    pub waiting: u64,
    /// True if the scope's spare limits belong here. Every partition is a home of the whole group.
    pub is_home: bool,
    /// True if the next change lets the partition forget its loan of this scope.
    pub is_obsolete: bool,
}

/// The state of a consumer group's limits in one partition.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Holdings {
    /// The last round of moves. Only that round may raise a portion.
    pub round: u64,
    /// True if the partition needs a broker to watch its portions.
    pub is_divided: bool,
    /// True if flows or tasks have limits, and no round has yet told the partition their homes.
    pub lacks_homes: bool,
    /// True if a subscription, an endpoint or a worker with deliveries is in the group.
    pub has_members: bool,
    /// One for each scope of the query.
    pub scopes: Vec<Holding>,
    /// The first [`LOANS_PAGE`] flows and tasks with a loan, from the hash that the query gives.
    pub loans: Vec<u64>,
}

/// The result of a [`PortionChange`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Moved {
    /// The change has taken effect. Each amount has one result.
    Done(Vec<MovedPortion>),
    /// A later round has begun, the limits have changed, or the topic has been split.
    Outdated,
    /// The group has no limits in this partition.
    Unlimited,
}

/// The result of one [`Amount`].
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct MovedPortion {
    /// The portion before the change.
    pub before: Portion,
    /// The state after it.
    pub after: Holding,
    /// The time for which the partition's grants have used up its rate.
    pub paced_for: Nanos,
}

/// The loans in one answer.
pub const LOANS_PAGE: usize = 256;
/// The scopes of one change or query: a page of loans, and the whole group.
pub const SCOPES_MAX: usize = LOANS_PAGE + 1;

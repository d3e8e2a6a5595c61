//! Recurring schedules, which publish an event by a cron expression or at an interval.
//!
//! The partition stores the rule as data. A planner outside the core, which has the time zone
//! table, computes the next occurrences and submits them as a command, so all replicas agree on
//! them.
//!
//! ```text
//! Recur --> needs a plan --Occur--> planned --half have fired--> needs a plan --> ...
//! ```
//!
//! An occurrence is an ordinary event whose message id contains its time, so none is published
//! twice. Changing or pausing a schedule cancels its planned occurrences; a later plan may publish
//! them again.

mod table;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::events::api::answer::EventsAnswer;
use crate::events::api::error::{EventsError, check_name};
use crate::events::api::values::{Rule, Stored};
use crate::events::name::EventName;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Op, TimeReset, Timestamp};
pub(in crate::events) use table::Schedules;

/// A recurring schedule.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Recurring {
    pub name: String,
    pub rule: Rule,
    /// The log location of the command that holds its event template.
    pub made: Stored,
    /// The op that last created or changed it.
    pub revision: Op,
    /// The end of its plan, in milliseconds since the Unix epoch.
    pub until_ms: i64,
    pub is_paused: bool,
    /// The occurrences of the last plan.
    pub planned: Vec<EventName>,
    /// The time at which it needs the next plan. `None` means now, unless it is paused or has no
    /// more occurrences.
    pub wants_at: Option<Timestamp>,
}

impl Recurring {
    pub(in crate::events) fn wants_plan(&self) -> bool {
        !self.is_paused && self.wants_at.is_none() && self.until_ms < i64::MAX
    }

    /// Makes a schedule plan again from the new time, even if it has ended: the wrong time may have ended it. Its
    /// planned occurrences stay, and later plans meet their ids.
    pub(in crate::events) fn reset_time(&mut self, reset: TimeReset) {
        self.until_ms = self.until_ms.min(reset.to_ms());
        self.wants_at = None;
    }

    pub(in crate::events) fn place(&self) -> EventsAnswer {
        EventsAnswer::Recurs { revision: self.revision, until_ms: self.until_ms, withdrawn: Vec::new() }
    }
}

/// The fields of an `Occur` command that identify a plan.
#[derive(Clone, Copy, Debug)]
pub(in crate::events) struct Plan {
    pub revision: Op,
    pub after_ms: i64,
    pub until_ms: i64,
}

impl Rule {
    /// Validates the rule.
    ///
    /// # Errors
    /// [`EventsError::OutOfRange`], [`EventsError::BadName`].
    pub(in crate::events) fn check(&self) -> Result<(), EventsError> {
        match self {
            Self::Every { ms } if !(EVERY_MS_MIN..=EVERY_MS_MAX).contains(ms) => {
                Err(EventsError::OutOfRange {
                    what: "the interval of a schedule".into(),
                    allowed: format!("{EVERY_MS_MIN} ms to {EVERY_MS_MAX} ms"),
                })
            }
            Self::Every { .. } => Ok(()),
            Self::Cron { expression, zone } => {
                check_name("a cron expression", expression)?;
                check_name("a time zone", zone)
            }
        }
    }
}

/// The maximum number of recurring schedules in a partition.
pub(in crate::events) const SCHEDULES_MAX: u32 = 100_000;
pub(in crate::events) const SCHEDULES_MAX_BEFORE_SCHEMA_4: u32 = 1000;
/// Leaves room for a time in the message id of an occurrence.
pub(in crate::events) const SCHEDULE_NAME_BYTES_MAX: u64 = 80;
/// The maximum payload of a recurring schedule. A plan repeats it for every occurrence.
pub const RECURRING_PAYLOAD_BYTES_MAX: u64 = 64 << 10;
const EVERY_MS_MIN: u64 = 100;
/// Ten years.
const EVERY_MS_MAX: u64 = 3650 * 24 * 3600 * 1000;

//! Fate tracking: the true status of every event and delivery, and every event that shares an id.
//!
//! Schema 1 cannot tell a dropped dead letter or a filtered delivery from an acknowledged one, and
//! it forgets an event that was accepted with `allow_duplicate`. Schema 2 records both. It adds
//! commands ([`ExtendedCommand`]) and queries ([`FateQuery`]) as types of their own, so the enums
//! that users match keep their variants. Schema 2 also accepts late acknowledgements; see
//! `group/late.rs`.
//!
//! Invariants:
//! * Until schema 2 is active, nothing in this module changes the state. Answers and snapshots are
//!   then byte for byte those of a build that knows only schema 1.
//! * An event or delivery is [`EventStatus::Processed`] only if a consumer acknowledged it.
//! * Every scheduled event can be found, moved and cancelled by its name.

mod activity;
mod commands;
mod execute;
mod jobs;
mod queries;
mod report;
mod status;
#[cfg(test)]
mod tests;

pub use activity::{Activity, GroupActivity};
pub use commands::{ExtendedAnswer, ExtendedCommand};
pub use queries::{FateQuery, FateReport, FateView, NamedEvents, StagedPage, StagedRow, Statuses};

use crate::events::status::EventStatus;
pub(super) use report::EVENTS_MAX as NAMED_EVENTS_MAX;

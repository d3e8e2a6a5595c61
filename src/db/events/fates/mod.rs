//! Fate tracking: the true status of every event and delivery, and every event that shares an id.
//!
//! Schema 1 cannot tell a dropped dead letter or a filtered delivery from an acknowledged one, and
//! it forgets an event that was accepted with `allow_duplicate`. Later schemas record both.
//!
//! Invariants:
//! * While old entries replay under schema 1, nothing in this module changes the state.
//! * An event or delivery is [`EventStatus::Processed`] only if a consumer acknowledged it.
//! * Every scheduled event can be found, moved and cancelled by its name.

mod activity;
mod execute;
mod jobs;
mod report;
mod status;
#[cfg(test)]
mod tests;

pub(super) use execute::check_final;
pub(super) use jobs::{check_notice, check_result, notice_page, out_of_range};
pub(super) use report::EVENTS_MAX as NAMED_EVENTS_MAX;

use crate::events::status::EventStatus;

//! Rows that would be due at once without asking for it. A delivery cannot be taken back, so a row that may have
//! lost its time is published only on request.

use std::time::Duration;

use clap::ValueEnum;

use super::row::{Event, Immediate};
use chronon_client::events::{EventId, Events, EventsError};

/// The treatment of those rows.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(super) enum Past {
    Publish,
    Skip,
    Refuse,
}

/// Returns the treatment of a row, given the value of `--past`.
pub(super) fn treatment(flag: Option<Past>, cause: Immediate) -> Past {
    match (flag, cause) {
        // A row without any column for a time has lost none.
        (None | Some(Past::Skip), Immediate::NoTime) => Past::Publish,
        (None, Immediate::Passed(late)) if late <= GRACE => Past::Publish,
        (None, Immediate::Passed(_) | Immediate::Placeholder | Immediate::EmptyTime) => Past::Refuse,
        (Some(given), _) => given,
    }
}

/// Returns true if the topic knows the event's id, as after an earlier import of the same file.
pub(super) async fn is_stored(events: &Events, Event { message, .. }: &Event) -> Result<bool, EventsError> {
    let key = message.meta.get("partition_key").cloned().unwrap_or_default();
    match events
        .fate(&message.topic, EventId::from(message.message_id.as_str()).with_partition_key(key))
        .await
    {
        Ok(fate) => Ok(fate.is_some()),
        // The topic may be new, and the caller may have the right to publish but not to read.
        Err(EventsError::NotFound { .. } | EventsError::Refused { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// A program that writes rows for "now" needs some time, and has a clock of its own.
const GRACE: Duration = Duration::from_secs(60);

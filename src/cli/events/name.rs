//! The topic, id and partition key by which commands name an event.

use chronon_text::escape_line;
use clap::Args;

use super::fate::key_flags;
use chronon_client::events::{Coverage, EventId, Events};
use chronon_wire::proto::ext;

/// The arguments that identify an event.
#[derive(Args, Debug)]
pub(super) struct NameArgs {
    /// The topic.
    pub(super) topic: String,
    /// The event's message id.
    pub(super) id: String,
    /// The event's `partition_key` metadata, if it was published with one.
    #[arg(long, value_name = "KEY")]
    pub(super) partition_key: Option<String>,
}

impl NameArgs {
    pub(super) fn event(&self) -> EventId {
        EventId::from(self.id.as_str()).with_partition_key(self.partition_key.clone().unwrap_or_default())
    }

    /// Lists the events that a change would apply to. Without `--partition-key`, refuses an id that
    /// is scheduled under a partition key too: the user may mean either.
    pub(super) async fn unambiguous(&self, events: &Events) -> anyhow::Result<ext::IdDescription> {
        // A partition that is down may have the id under another key.
        let events =
            if self.partition_key.is_some() { events.clone() } else { events.with_coverage(Coverage::Whole) };
        let description = events.describe(&self.topic, self.event()).await?.unwrap_or_default();
        let keys = &description.other_partition_keys;
        anyhow::ensure!(
            self.partition_key.is_some() || keys.is_empty(),
            "{} is scheduled under a partition key; nothing was changed: choose {}{}",
            escape_line(&self.id),
            key_flags(keys),
            if description.events.is_empty() {
                ""
            } else {
                ", or --partition-key \"\" for the event without one"
            }
        );
        Ok(description)
    }

    pub(super) fn request(&self) -> ext::GetEventRequest {
        ext::GetEventRequest {
            topic: self.topic.clone(),
            message_id: self.id.clone(),
            partition_key: self.partition_key.clone().unwrap_or_default(),
        }
    }
}

//! The flags that select events by key, flow, metadata and due time.

use chronon_text::Time;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use crate::events::pairs::{self, pair};
use crate::times::ZoneArgs;
use chronon_wire::proto::ext::EventFilter;

/// Conditions that an event must all meet. An empty value is refused, because it would select more, not less.
#[derive(Args, Debug)]
pub(in crate::events) struct FilterArgs {
    /// Select only events with this ordering key or partition key.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    key: Option<String>,
    /// Select only events of this flow.
    #[arg(long, value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    flow: Option<String>,
    /// Select only events with this metadata; may be repeated, and all must match.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    meta: Vec<(String, String)>,
    /// Select only events that are due at or after this time, as in 2026-12-24T18:00:00Z.
    #[arg(long, value_name = "TIME")]
    due_from: Option<Time>,
    /// Select only events that are due before this time.
    #[arg(long, value_name = "TIME")]
    due_before: Option<Time>,
    #[command(flatten)]
    zone: ZoneArgs,
}

impl FilterArgs {
    /// Returns the filter, or `None` if no flag is given.
    pub(in crate::events) fn resolve(&self) -> anyhow::Result<Option<EventFilter>> {
        let [due_from_ts, due_before_ts] =
            self.zone.millis([self.due_from.as_ref(), self.due_before.as_ref()])?;
        let filter = EventFilter {
            key: self.key.clone().unwrap_or_default(),
            flow: self.flow.clone().unwrap_or_default(),
            meta: pairs::conditions("--meta", &self.meta)?,
            due_from_ts,
            due_before_ts,
        };
        Ok(Some(filter).filter(|filter| *filter != EventFilter::default()))
    }
}

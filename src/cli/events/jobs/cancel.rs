//! `chronon event cancel`: cancels unfinished events, by id or by a filter.

use clap::{ArgGroup, Args};
use serde_json::{Value, json};

use super::filter::FilterArgs;
use crate::events::name::NameArgs;
use crate::events::{ServerArgs, block_on, connect};
use crate::output::{Answer, counted, progress};
use chronon_client::events::{Coverage, Events};
use chronon_wire::proto::ext;

#[derive(Args, Debug)]
#[command(
    group = ArgGroup::new("conditions").args(CONDITIONS).multiple(true),
    group = ArgGroup::new("selection").args(CONDITIONS).args(["id", "all"]).multiple(true).required(true),
    override_usage = "chronon event cancel [OPTIONS] <TOPIC> <ID|FILTER...|--all>"
)]
pub(in crate::events) struct CancelArgs {
    /// The topic.
    topic: String,
    /// The event's message id.
    #[arg(conflicts_with_all = ["conditions", "zone", "all", "dry_run"])]
    id: Option<String>,
    /// The event's `partition_key` metadata, if it was published with one.
    #[arg(long, value_name = "KEY", conflicts_with_all = ["conditions", "all"])]
    partition_key: Option<String>,
    #[command(flatten)]
    filter: FilterArgs,
    /// Cancel every unfinished event of the topic.
    #[arg(long, conflicts_with = "conditions")]
    all: bool,
    /// Count the selected events without cancelling them.
    #[arg(long)]
    dry_run: bool,
}

pub(in crate::events) fn cancel(args: &CancelArgs, server: &ServerArgs) -> anyhow::Result<Answer> {
    let filter = args.filter.resolve()?;
    block_on(async {
        let events = connect(server).await?;
        let topic = args.topic.clone();
        let Some(id) = args.id.clone() else {
            let request = ext::CancelMatchingRequest { topic, filter, all: args.all, dry_run: args.dry_run };
            return matching(&events, request).await;
        };
        let name = NameArgs { topic, id, partition_key: args.partition_key.clone() };
        name.unambiguous(&events).await?;
        let cancelled = events.cancel_unfinished(&name.topic, name.event()).await?;
        let mut json = counts(&cancelled);
        json["id"] = json!(name.id);
        Ok(Answer::line(format!("{} is cancelled{}", name.id, states(&cancelled)), json))
    })
}

async fn matching(events: &Events, request: ext::CancelMatchingRequest) -> anyhow::Result<Answer> {
    let is_dry_run = request.dry_run;
    let bar = progress("events selected");
    // The totals could not say which partitions they leave out.
    let whole = events.with_coverage(Coverage::Whole);
    let totals = whole.cancel_matching(request, |report| bar.set_position(report.matched)).await?;
    let cancelled = totals.cancelled.unwrap_or_default();
    let mut json = counts(&cancelled);
    json["scanned"] = json!(totals.scanned);
    json["matched"] = json!(totals.matched);
    let scanned = counted(totals.scanned, "unfinished event");
    let text = if is_dry_run {
        format!("{} of {scanned} selected; nothing was changed", totals.matched)
    } else {
        format!("{} of {scanned} cancelled{}", total(&cancelled), states(&cancelled))
    };
    Ok(Answer { text, json })
}

fn total(cancelled: &ext::CancelledEvents) -> u64 {
    cancelled.scheduled + cancelled.waiting + cancelled.running
}

fn counts(cancelled: &ext::CancelledEvents) -> Value {
    let ext::CancelledEvents { scheduled, waiting, running } = *cancelled;
    json!({ "cancelled": total(cancelled), "scheduled": scheduled, "waiting": waiting, "running": running })
}

/// Returns the end of a line that tells the states that the events had.
fn states(cancelled: &ext::CancelledEvents) -> String {
    let ext::CancelledEvents { scheduled, waiting, running } = *cancelled;
    let mut text = String::new();
    for (count, state) in [(scheduled, "scheduled"), (waiting, "waiting"), (running, "running")] {
        if count > 0 {
            let separator = if text.is_empty() { ":" } else { "," };
            text += &format!("{separator} {count} {state}");
        }
    }
    if running > 0 {
        text += "; a consumer learns of it at its next renewal, and may finish the work before that";
    }
    text
}

const CONDITIONS: [&str; 5] = ["key", "flow", "meta", "due_from", "due_before"];

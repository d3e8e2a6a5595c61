//! `chronon event wait` and `chronon schedule runs`.

use std::time::Duration;

use chronon_text::{escape_line, format_span};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;

use crate::events::name::NameArgs;
use crate::events::{ServerArgs, block_on, connect, fate, time};
use crate::output::{Answer, Format, print_and_exit, table};
use crate::times::fixed_span;
use chronon_client::events::Events;
use chronon_wire::proto::ext;

#[derive(Args, Debug)]
pub(in crate::events) struct WaitArgs {
    #[command(flatten)]
    name: NameArgs,
    /// Wait only for this consumer group [default: all].
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    group: Option<String>,
    /// Give up after this time [default: never].
    #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
    within: Option<Duration>,
}

/// Waits for an event to finish. Unless it is processed, prints the answer and ends the process with status 1.
pub(in crate::events) fn wait(
    args: &WaitArgs,
    server: &ServerArgs,
    output: Format,
) -> anyhow::Result<Answer> {
    let WaitArgs { name, group, within } = args;
    let within = within.unwrap_or(Duration::MAX);
    let outcome = block_on(async {
        let events = connect(server).await?;
        if let Some(group) = group {
            // A misspelled group would never finish.
            events.group_jobs(&name.topic, group).await?;
        }
        Ok(events.outcome(&name.topic, name.event(), group.as_deref(), within).await?)
    })?;
    let status = status_in(&outcome.event.clone().unwrap_or_default(), group.as_deref());
    let id = escape_line(&name.id);
    let mut answer = Answer {
        text: if outcome.finished {
            format!("{id} is {status}")
        } else {
            format!("{id} has not finished within {}: it is {status}", format_span(within))
        },
        json: json!({ "id": name.id, "status": status, "finished": outcome.finished }),
    };
    fate::add_results(&mut answer, &outcome);
    if status != "processed" {
        print_and_exit(output, &answer, 1);
    }
    Ok(answer)
}

pub(in crate::events) async fn runs(events: &Events, topic: &str, name: &str) -> anyhow::Result<Answer> {
    let runs = events.runs(topic, name).await?;
    let cells = |run: &ext::ScheduleRun| [time(run.at_ts), run.status.clone(), run.message_id.clone()];
    let row = |run: &ext::ScheduleRun| json!({ "id": run.message_id, "at": run.at_ts, "status": run.status });
    Ok(Answer {
        text: table(["at", "status", "id"], runs.iter().map(cells)),
        json: runs.iter().map(row).collect(),
    })
}

/// Returns the status of an event in a consumer group, or else its own.
fn status_in(event: &ext::DescribedEvent, group: Option<&str>) -> String {
    let mut deliveries = event.fate.iter().flat_map(|fate| &fate.deliveries).zip(&event.delivery_statuses);
    let found = deliveries.find(|(delivery, _)| Some(delivery.consumer_group.as_str()) == group);
    found.map_or(&event.status, |(_, status)| status).clone()
}

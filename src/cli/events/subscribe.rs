//! `chronon subscribe`: prints a topic's deliveries as a member of a consumer group.

use std::io::IsTerminal as _;
use std::time::Duration;

use anyhow::Context as _;
use chronon_text::escape_line;
use clap::{Args, ValueEnum};
use serde_json::json;

use super::jobs::options;
use super::pairs::{self, pair};
use super::{ServerArgs, block_on, connect, put_payload, text, time};
use crate::output::counted;
use crate::output::{Answer, Format, print};
use crate::output::{hanging, note};
use chronon_client::events::Subscribe;
use chronon_wire::proto::cronos_db as pb;

/// Receive and print a topic's events as a member of a consumer group.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon subscribe orders --group billing\n\
    chronon subscribe orders --group audit --count 10 --json\n\
    chronon subscribe orders refunds --prefix shop. --group audit")]
pub(crate) struct SubscribeArgs {
    /// One or more topics.
    #[arg(value_name = "TOPIC", required_unless_present = "prefixes")]
    topics: Vec<String>,
    /// Subscribe to every topic whose name begins with this, also to those that are created later;
    /// may be repeated.
    #[arg(long = "prefix", value_name = "PREFIX")]
    prefixes: Vec<String>,
    /// The name of the consumer group, which is created if it does not exist.
    #[arg(long)]
    group: String,
    /// The acknowledgement mode.
    #[arg(long, value_enum, default_value_t = Acks::Auto)]
    ack: Acks,
    /// Allow this many unacknowledged deliveries at once.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(i32).range(1..=10_000))]
    credits: i32,
    /// Record each attempt under this name, and show it in the list of workers.
    #[arg(long, value_name = "NAME")]
    worker: Option<String>,
    /// Exit after this many deliveries.
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    /// For a new consumer group: deliver events with the same ordering key one at a time.
    #[arg(long)]
    ordered: bool,
    /// For a new consumer group: start with the events that become ready from now on.
    #[arg(long)]
    latest: bool,
    /// For a new consumer group: dead-letter an event after this many attempts; 0 is unlimited
    /// [default: 85, which take three days].
    #[arg(long = "max-attempts", value_name = "N")]
    max_deliver: Option<u32>,
    /// Deliver only events with this metadata to the consumer group; may be repeated, and all must match.
    #[arg(long = "filter", value_name = "KEY=VALUE", value_parser = pair)]
    filters: Vec<(String, String)>,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
enum Acks {
    /// Acknowledge each event as soon as it is printed.
    Auto,
    /// Never acknowledge, so that the events are delivered again after the ack timeout.
    Manual,
}

pub(crate) fn subscribe(args: &SubscribeArgs, output: Format) -> anyhow::Result<Answer> {
    let patterns = args.prefixes.iter().map(|prefix| format!("{prefix}*"));
    let topics: Vec<String> = args.topics.iter().cloned().chain(patterns).collect();
    let is_one = args.prefixes.is_empty() && topics.len() == 1;
    if let Some(topic) = args.topics.iter().find(|topic| !is_one && topic.contains('*')) {
        anyhow::bail!(
            "topic {topic:?} has a `*`; give a pattern as --prefix, or subscribe to that topic alone"
        );
    }
    block_on(async {
        let wanted = if is_one {
            Subscribe::new(&topics[0], &args.group)
        } else {
            Subscribe::to_topics(&topics, &args.group)
        };
        let wanted = wanted.credits(args.credits).worker(args.worker.as_deref().unwrap_or_default());
        let wanted = if args.ordered { wanted.ordered(true) } else { wanted };
        let wanted = if args.latest { wanted.latest() } else { wanted };
        let wanted =
            if let Some(attempts) = args.max_deliver { wanted.max_deliver(attempts) } else { wanted };
        let filter: Vec<_> = pairs::filter(&args.filters)?;
        let wanted = filter.iter().fold(wanted, |wanted, (key, value)| wanted.filter(key, value));
        let wanted = wanted.at_most(args.count.unwrap_or_default()).renew_for(PRINT_TIME_MAX);
        let mut deliveries = connect(&args.server).await?.subscribe(wanted)?;
        if std::io::stderr().is_terminal() && output == Format::Text {
            note(format_args!(
                "waiting for events of {} as a member of {}; press Ctrl-C to stop",
                topics.join(", "),
                args.group
            ));
        }
        let mut count = 0;
        while args.count.is_none_or(|most| count < most) {
            let delivered = deliveries.next().await.context("the subscription has ended")??;
            let mut line = shown(delivered.message(), is_one);
            options::put(delivered.job(), &mut line.json);
            // A slow reader blocks the write, which must not keep the runtime from renewing.
            tokio::task::spawn_blocking(move || print(output, &line)).await?;
            count += 1;
            if args.ack == Acks::Auto
                && let Err(error) = delivered.ack().await
            {
                note(format_args!(
                    "the delivery was not acknowledged: {error}; the event may be delivered again"
                ));
            }
        }
        Ok(Answer { text: counted(count, "delivery"), json: json!({ "deliveries": count }) })
    })
}

/// Formats a delivery. Its line names the topic unless the subscription has only one.
fn shown(delivery: &pb::Delivery, is_one_topic: bool) -> Answer {
    let event = delivery.event.clone().unwrap_or_default();
    let again = if delivery.attempt > 1 { format!(" (attempt {})", delivery.attempt) } else { String::new() };
    let mut json = json!({
        "topic": event.topic, "id": event.message_id, "due": event.schedule_ts, "partition": event.partition_id,
        "offset": event.offset, "attempt": delivery.attempt, "delivery_id": delivery.delivery_id, "meta": event.meta,
    });
    put_payload(&event.payload, &mut json);
    let id = escape_line(&event.message_id);
    let payload = hanging(&text(&event.payload));
    let topic = if is_one_topic { String::new() } else { format!("{} ", escape_line(&event.topic)) };
    Answer { text: format!("{} {topic}{id} {payload}{again}", time(event.schedule_ts)), json }
}

/// The time for which a delivery is renewed while the reader of the output does not take it.
const PRINT_TIME_MAX: Duration = Duration::from_secs(10 * 60);

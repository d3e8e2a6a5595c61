//! `chronon event`: shows, watches, lists and cancels events.

use chronon_text::escape_line;
use clap::{Args, Subcommand, ValueEnum};
use serde_json::{Value, json};
use tonic::Code;

use super::fate::{self, delivery, key_flags};
use super::hint::with_endpoint_hint;
use super::jobs::cancel::{CancelArgs, cancel};
use super::jobs::filter::FilterArgs;
use super::jobs::options;
use super::jobs::outcome::{WaitArgs, wait};
use super::name::NameArgs;
use super::{ServerArgs, block_on, connect, pages, time};
use crate::output::counted;
use crate::output::rows;
use crate::output::{Answer, Format, print};
use chronon_client::events::Events;
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::job_service_client::JobServiceClient;
use chronon_wire::proto::ext::lifecycle_service_client::LifecycleServiceClient;

/// Show an event's state and result, list events by state, or cancel them.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon event show orders order-1\n\
    chronon event list orders --state dead --group billing")]
pub(crate) struct EventArgs {
    #[command(subcommand)]
    verb: EventVerb,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Subcommand)]
enum EventVerb {
    /// Show an event's state in each consumer group, with its attempts and results.
    #[command(after_help = "chronon event show orders order-1")]
    Show(NameArgs),
    /// Print an event's state whenever it changes, until the state is final.
    #[command(after_help = "chronon event watch orders order-1")]
    Watch(NameArgs),
    /// Wait until an event has finished, and print its results.
    ///
    /// The exit status is 1 unless the event is processed.
    #[command(after_help = "chronon event wait orders order-1 --group billing --within 30s")]
    Wait(WaitArgs),
    /// Cancel events that are scheduled, waiting or running, by id or by a filter.
    ///
    /// The events leave every consumer group. A filter leaves out the events that are published after the
    /// command has begun, and the occurrences that a recurring schedule has planned ahead.
    #[command(after_help = "\
        chronon event cancel orders order-1\n\
        chronon event cancel orders --flow acme --dry-run\n\
        chronon event cancel orders --all")]
    Cancel(CancelArgs),
    /// List the events of a topic that are in a given state.
    #[command(after_help = "\
        chronon event list orders --state scheduled --limit 20\n\
        chronon event list orders --state ready --flow acme --meta region=eu\n\
        chronon event list orders --state backoff --group endpoint:shop")]
    List {
        /// The topic.
        topic: String,
        /// The state to list. Buffered, open, backoff and dead need --group.
        #[arg(long, value_enum, ignore_case = true)]
        state: State,
        /// The name of the consumer group.
        #[arg(long, default_value = "", hide_default_value = true, required_if_eq_any(NEED_A_GROUP.map(|state| ("state", state))))]
        group: String,
        /// List at most this many [default: all].
        #[arg(long, value_name = "N")]
        limit: Option<usize>,
        #[command(flatten)]
        filter: FilterArgs,
    },
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
enum State {
    /// Not due yet.
    Scheduled,
    /// Due, and not yet settled by every consumer group.
    Ready,
    /// Waiting for a consumer with free capacity.
    Buffered,
    /// Delivered to a consumer, and not yet acknowledged.
    Open,
    /// Failed, and waiting for a retry; `event show` calls this `resting`.
    Backoff,
    /// Failed for good: a dead letter.
    Dead,
    /// A consumer acknowledged it.
    Processed,
    /// The consumer group starts after it.
    Skipped,
    /// The consumer group's filter does not match it.
    Filtered,
    /// An operator discarded its dead letter.
    Discarded,
    /// The topic's limit removed its dead letter.
    Dropped,
    /// Its time to live or retention ended first.
    Expired,
}

pub(crate) fn event(args: &EventArgs, output: Format) -> anyhow::Result<Answer> {
    match &args.verb {
        EventVerb::Show(name) => show(name, &args.server),
        EventVerb::Watch(name) => watch(name, &args.server, output),
        EventVerb::Wait(wanted) => wait(wanted, &args.server, output),
        EventVerb::Cancel(wanted) => cancel(wanted, &args.server),
        EventVerb::List { topic, state, group, limit, filter } => {
            let listed = list(topic, *state, group, filter, limit.unwrap_or(usize::MAX), &args.server);
            with_endpoint_hint(&args.server, Some((topic, group)), listed)
        }
    }
}

fn show(name: &NameArgs, server: &ServerArgs) -> anyhow::Result<Answer> {
    block_on(async {
        let events = connect(server).await?;
        let unknown =
            format!("no event {} is known in topic {}", escape_line(&name.id), escape_line(&name.topic));
        let description = events.describe(&name.topic, name.event()).await?.unwrap_or_default();
        match (description.events.is_empty(), description.other_partition_keys.as_slice()) {
            (false, _) => Ok(fate::of_id(&description, outcome(&events, name, &description).await?.as_ref())),
            (true, []) if name.partition_key.is_some() => anyhow::bail!(unknown),
            (true, []) => anyhow::bail!(
                "{unknown}; if it was published with `partition_key` metadata, add --partition-key"
            ),
            (true, keys) => anyhow::bail!("{unknown} without a partition key; add {}", key_flags(keys)),
        }
    })
}

/// Returns the outcome of the first event of a description. Returns `None` if another
/// event of the id has become the first meanwhile.
async fn outcome(
    events: &Events,
    name: &NameArgs,
    description: &ext::IdDescription,
) -> anyhow::Result<Option<ext::EventOutcome>> {
    let request = ext::AwaitOutcomeRequest { event: Some(name.request()), ..Default::default() };
    let place = |event: Option<&ext::DescribedEvent>| {
        event?.fate.as_ref().map(|fate| (fate.partition_id, fate.offset))
    };
    let outcome = events.for_one_event().call(request, rpc!(JobServiceClient::await_outcome)).await?;
    let is_first = place(outcome.event.as_ref()) == place(description.events.first());
    Ok(is_first.then_some(outcome))
}

fn watch(name: &NameArgs, server: &ServerArgs, output: Format) -> anyhow::Result<Answer> {
    let request = name.request();
    block_on(async {
        let events = connect(server).await?;
        let mut count = 0;
        let mut last = None;
        loop {
            let mut fates = events.call(request.clone(), rpc!(LifecycleServiceClient::watch_event)).await?;
            let is_lost = loop {
                let fate = match fates.message().await {
                    Ok(Some(fate)) => fate,
                    Ok(None) => break false,
                    // Reconnect: the next gateway starts with the event's current state.
                    Err(status) if LOST.contains(&status.code()) => break true,
                    // The next call takes a new token, or fails if there is none.
                    Err(status) if status.code() == Code::Unauthenticated => break true,
                    Err(status) => anyhow::bail!("{}", status.message()),
                };
                anyhow::ensure!(fate.found, "event {} is no longer known in topic {}", name.id, name.topic);
                if last.as_ref() != Some(&fate) {
                    print(output, &fate::of_event(&fate));
                    count += 1;
                    last = Some(fate);
                }
            };
            if !is_lost {
                break;
            }
        }
        Ok(Answer {
            text: format!("the state is final, after {}", counted(count, "step")),
            json: json!({ "steps": count }),
        })
    })
}

fn list(
    topic: &str,
    state: State,
    group: &str,
    filter: &FilterArgs,
    limit: usize,
    server: &ServerArgs,
) -> anyhow::Result<Answer> {
    let filter = filter.resolve()?;
    let search = rpc!(JobServiceClient::search);
    let listed = block_on(async {
        let events = connect(server).await?;
        pages(limit, async |limit, page| {
            let topic = topic.to_owned();
            let state = state.word().to_owned();
            let consumer_group = group.to_owned();
            let request = ext::ListByStateRequest { topic, state, consumer_group, limit, page };
            let answer = match filter.clone() {
                None => events.call(request, rpc!(LifecycleServiceClient::list_by_state)).await?,
                filter => events.call(ext::SearchRequest { listing: Some(request), filter }, search).await?,
            };
            Ok((answer.events, answer.next_page))
        })
        .await
    })?;
    let text = rows(listed.iter().map(line));
    Ok(Answer { text, json: listed.iter().map(row).collect() })
}

fn line(listed: &ext::ListedEvent) -> String {
    let event = listed.event.clone().unwrap_or_default();
    let mut line = event.message_id;
    if event.schedule_ts > 0 {
        line = format!("{} {line}", time(event.schedule_ts));
    }
    for delivery in listed.delivery.iter().filter(|delivery| !delivery.why.is_empty()) {
        line.push_str(&format!(": {}", delivery.why));
    }
    line
}

fn row(listed: &ext::ListedEvent) -> Value {
    let event = listed.event.clone().unwrap_or_default();
    let mut row = json!({
        "id": event.message_id, "due": event.schedule_ts, "partition": event.partition_id, "offset": event.offset,
        "ready_seq": listed.ready_seq, "delivery": listed.delivery.as_ref().map(delivery),
    });
    options::put(event.job.as_deref(), &mut row);
    row
}

impl State {
    /// Returns the state's name in the gRPC API.
    fn word(self) -> &'static str {
        match self {
            Self::Scheduled => "SCHEDULED",
            Self::Ready => "READY",
            Self::Buffered => "BUFFERED",
            Self::Open => "PROCESSING",
            Self::Backoff => "FAILED_RETRYABLE",
            Self::Dead => "DEAD",
            Self::Processed => "PROCESSED",
            Self::Skipped => "SKIPPED",
            Self::Filtered => "FILTERED",
            Self::Discarded => "DISCARDED",
            Self::Dropped => "DROPPED",
            Self::Expired => "EXPIRED",
        }
    }
}

const NEED_A_GROUP: [&str; 4] = ["buffered", "open", "backoff", "dead"];
/// The status codes with which a stream ends when the connection to its gateway is lost.
const LOST: [Code; 4] = [Code::Unavailable, Code::Unknown, Code::Internal, Code::Cancelled];

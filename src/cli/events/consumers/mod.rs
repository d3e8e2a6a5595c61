//! `chronon consumers`: creates, inspects and changes consumer groups.

mod kafka;

use std::time::Duration;

use chronon_text::{Time, escape_line, format_span_ms};
use clap::{ArgGroup, Args, Subcommand};
use serde_json::{Value, json};

use super::hint::{warn_of_new_group, with_endpoint_hint};
use super::jobs::limits::{self, LimitArgs};
use super::pairs::{self, pair};
use super::{ServerArgs, block_on, connect, lists};
use crate::output::Answer;
use crate::output::{counted, table};
use crate::times::{ZoneArgs, fixed_span, refuse_unix_time, span_ms, span_ms_or_unset};
use chronon_client::events::Events;
use chronon_wire::proto::cronos_db::GroupMode;
use chronon_wire::proto::ext::group_service_client::GroupServiceClient;
use chronon_wire::proto::ext::seek_group_request::To;
use chronon_wire::proto::{cronos_db as pb, ext};

/// Create, inspect, pause, rewind and delete consumer groups.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon consumers list\n\
    chronon consumers describe orders billing")]
pub(crate) struct ConsumersArgs {
    #[command(subcommand)]
    verb: ConsumersVerb,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Subcommand)]
enum ConsumersVerb {
    /// List all native consumer groups, or those of one topic.
    #[command(after_help = "chronon consumers list orders")]
    List {
        /// List only those of this topic.
        topic: Option<String>,
    },
    /// Create a consumer group ahead of its consumers, so that it misses no event.
    #[command(after_help = "\
        chronon consumers create orders billing --max-attempts 5 --ack-timeout 1m\n\
        chronon consumers create orders eu-mail --ordered --filter region=eu")]
    Create {
        #[command(flatten)]
        of: GroupName,
        /// Deliver events with the same ordering key one at a time, in order.
        #[arg(long)]
        ordered: bool,
        /// Start with the events that become ready from now on, not with the oldest retained event.
        #[arg(long)]
        latest: bool,
        /// Dead-letter an event after this many attempts; 0 is unlimited [default: 85, which take three days].
        #[arg(long = "max-attempts", value_name = "N")]
        max_deliver: Option<u32>,
        /// Treat a delivery as failed if it is not acknowledged within this time [default: 30s].
        #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
        ack_timeout: Option<Duration>,
        /// Deliver only events with this metadata; may be repeated, and all must match.
        #[arg(long = "filter", value_name = "KEY=VALUE", value_parser = pair)]
        filters: Vec<(String, String)>,
    },
    /// Show a consumer group's lag in each partition.
    #[command(after_help = "chronon consumers describe orders billing")]
    Describe(GroupName),
    /// Stop deliveries to a consumer group; open deliveries can still be acknowledged.
    #[command(after_help = "chronon consumers pause orders billing")]
    Pause(GroupName),
    /// Resume deliveries to a paused consumer group.
    #[command(after_help = "chronon consumers resume orders billing")]
    Resume(GroupName),
    /// Move a consumer group to another position, to rewind or to skip events.
    ///
    /// Open deliveries are closed. Every event from the new position on is delivered, even if it
    /// was acknowledged before.
    #[command(after_help = "\
        chronon consumers seek orders billing --to beginning\n\
        chronon consumers seek orders billing --to 2026-12-24T18:00:00Z")]
    Seek {
        #[command(flatten)]
        of: GroupName,
        /// The new position: the beginning, the end, a time at which events became ready, or an
        /// offset in each partition's sequence of ready events.
        #[arg(long, value_name = "beginning|end|TIME|OFFSET", value_parser = target)]
        to: Target,
        #[command(flatten)]
        zone: ZoneArgs,
        /// Move only the partition with this id [default: all].
        #[arg(long, value_name = "ID")]
        partition: Option<i32>,
        /// Move the partitions that are up, even if others are down. Move those later with --partition.
        #[arg(long, conflicts_with = "partition")]
        partial: bool,
    },
    /// Change a consumer group's retry settings; omitted settings keep their values.
    #[command(override_usage = "chronon consumers alter <OPTIONS> <TOPIC> <GROUP>")]
    #[command(group = ArgGroup::new("change").required(true).multiple(true))]
    #[command(after_help = "chronon consumers alter orders billing --backoff 5s --backoff-max 10m")]
    Alter {
        #[command(flatten)]
        of: GroupName,
        /// Dead-letter an event after this many attempts; 0 is unlimited.
        #[arg(long = "max-attempts", value_name = "N", group = "change")]
        max_deliver: Option<u32>,
        /// Treat a delivery as failed if it is not acknowledged within this time.
        #[arg(long, group = "change", value_name = "SPAN", value_parser = fixed_span)]
        ack_timeout: Option<Duration>,
        /// The delay before the first retry; it doubles after each further failure.
        #[arg(long, group = "change", value_name = "SPAN", value_parser = fixed_span)]
        backoff: Option<Duration>,
        /// The longest delay between retries.
        #[arg(long, group = "change", value_name = "SPAN", value_parser = fixed_span)]
        backoff_max: Option<Duration>,
    },
    /// Show or change the limits of a consumer group, or of an endpoint as `endpoint:NAME`.
    ///
    /// A flag changes one limit, and keeps the others. Waiting for a limit uses no attempt.
    #[command(after_help = "\
        chronon consumers limits orders billing\n\
        chronon consumers limits orders billing --concurrency 20 --flow-rate 10/m\n\
        chronon consumers limits orders endpoint:shop --remove flow-rate")]
    Limits {
        #[command(flatten)]
        of: GroupName,
        #[command(flatten)]
        changes: LimitArgs,
    },
    /// List the workers that claim from a consumer group, with their open deliveries.
    #[command(after_help = "chronon consumers workers orders billing")]
    Workers(GroupName),
    /// Delete a consumer group and its dead letters.
    ///
    /// Events that no other consumer group has acknowledged stay in the topic for a future group.
    #[command(after_help = "chronon consumers delete orders billing")]
    Delete {
        #[command(flatten)]
        of: GroupName,
        /// Delete the consumer group even if it has members; their subscriptions end.
        #[arg(long)]
        force: bool,
    },
    #[command(subcommand)]
    Kafka(kafka::KafkaVerb),
}

/// The topic and name that identify a consumer group.
#[derive(Args, Clone, Debug)]
pub(super) struct GroupName {
    /// The topic.
    topic: String,
    /// The consumer group.
    group: String,
}

impl GroupName {
    pub(super) fn names(&self) -> (&str, &str) {
        (&self.topic, &self.group)
    }
}

/// The `--to` of a seek, before `--zone` is applied.
#[derive(Clone, Debug)]
enum Target {
    Place(To),
    Time(Time),
}

pub(crate) fn consumers(args: &ConsumersArgs) -> anyhow::Result<Answer> {
    let named = match &args.verb {
        ConsumersVerb::List { .. } | ConsumersVerb::Create { .. } | ConsumersVerb::Kafka(_) => None,
        ConsumersVerb::Describe(of)
        | ConsumersVerb::Pause(of)
        | ConsumersVerb::Resume(of)
        | ConsumersVerb::Seek { of, .. }
        | ConsumersVerb::Alter { of, .. }
        | ConsumersVerb::Limits { of, .. }
        | ConsumersVerb::Workers(of)
        | ConsumersVerb::Delete { of, .. } => Some(of.names()),
    };
    with_endpoint_hint(&args.server, named, run(args))
}

fn run(args: &ConsumersArgs) -> anyhow::Result<Answer> {
    block_on(async {
        let events = connect(&args.server).await?;
        match &args.verb {
            ConsumersVerb::List { topic } => {
                Ok(listed(&lists::groups(&events, topic.as_deref().unwrap_or_default()).await?))
            }
            ConsumersVerb::Create { of, ordered, latest, max_deliver, ack_timeout, filters } => {
                let mode = if *ordered { GroupMode::Ordered } else { GroupMode::Shared };
                let request = pb::CreateConsumerGroupRequest {
                    topic: of.topic.clone(),
                    group_id: of.group.clone(),
                    mode: mode.into(),
                    start_offset: if *latest { -1 } else { 0 },
                    max_deliver: max_deliver.unwrap_or_default(),
                    no_attempt_limit: *max_deliver == Some(0),
                    ack_timeout_ms: span_ms_or_unset("--ack-timeout", *ack_timeout)?,
                    filter: pairs::filter(filters)?,
                    ..pb::CreateConsumerGroupRequest::default()
                };
                warn_of_new_group(&events, &of.topic, &of.group).await;
                Ok(settings_answer(&events.call(request, rpc!(GroupServiceClient::create_group)).await?))
            }
            ConsumersVerb::Kafka(verb) => kafka::run(&events, verb).await,
            ConsumersVerb::Limits { of, changes } => limits::limits(&events, of.names(), changes).await,
            ConsumersVerb::Workers(of) => limits::workers(&events, of.names()).await,
            ConsumersVerb::Describe(of) => describe(&events, of.clone()).await,
            ConsumersVerb::Pause(of) => {
                Ok(settings_answer(&events.call(request(of), rpc!(GroupServiceClient::pause_group)).await?))
            }
            ConsumersVerb::Resume(of) => {
                Ok(settings_answer(&events.call(request(of), rpc!(GroupServiceClient::resume_group)).await?))
            }
            ConsumersVerb::Seek { of: GroupName { topic, group }, to, zone, partition, partial } => {
                let to = match to {
                    Target::Place(place) => zone.find(false).map(|_| Some(*place))?,
                    Target::Time(time) => zone.millis([Some(time)])?[0].map(To::ReadyTs),
                };
                let topic = topic.clone();
                let consumer_group = group.clone();
                let request = ext::SeekGroupRequest { topic, consumer_group, to, partition_id: *partition };
                let seek = rpc!(GroupServiceClient::seek_group);
                if !partial {
                    return Ok(seek_answer(group, &events.call(request, seek).await?.partitions, &[]));
                }
                let sought = events.call_partial(request, seek).await?;
                Ok(seek_answer(group, &sought.answer.partitions, &sought.unavailable_partitions))
            }
            ConsumersVerb::Alter { of, max_deliver, ack_timeout, backoff, backoff_max } => {
                let ms = |flag, span: &Option<Duration>| span.map(|span| span_ms(flag, span)).transpose();
                let request = ext::AlterGroupRequest {
                    topic: of.topic.clone(),
                    consumer_group: of.group.clone(),
                    max_deliver: *max_deliver,
                    ack_timeout_ms: ms("--ack-timeout", ack_timeout)?,
                    backoff_ms: ms("--backoff", backoff)?,
                    backoff_max_ms: ms("--backoff-max", backoff_max)?,
                };
                Ok(settings_answer(&events.call(request, rpc!(GroupServiceClient::alter_group)).await?))
            }
            ConsumersVerb::Delete { of: GroupName { topic, group }, force } => {
                let topic = topic.clone();
                let consumer_group = group.clone();
                let request = ext::DeleteGroupRequest { topic, consumer_group, force: *force };
                let gone = events.call(request, rpc!(GroupServiceClient::delete_group)).await?;
                let text = format!(
                    "consumer group {group} is deleted: {} closed, {} removed",
                    counted(gone.closed, "delivery"),
                    counted(gone.dead, "dead letter")
                );
                Ok(Answer::line(text, json!({ "group": group, "closed": gone.closed, "dead": gone.dead })))
            }
        }
    })
}

/// Describes a consumer group and its lag.
pub(super) async fn describe(events: &Events, of: GroupName) -> anyhow::Result<Answer> {
    let request = ext::DescribeGroupRequest { topic: of.topic, consumer_group: of.group };
    Ok(lag(&events.call(request, rpc!(GroupServiceClient::describe_group)).await?))
}

fn request(of: &GroupName) -> ext::GroupRequest {
    ext::GroupRequest { topic: of.topic.clone(), consumer_group: of.group.clone() }
}

fn target(text: &str) -> Result<Target, String> {
    match text.trim() {
        "beginning" => Ok(Target::Place(To::Beginning(true))),
        "end" => Ok(Target::Place(To::End(true))),
        text if let Ok(place) = text.parse::<u32>() => {
            refuse_unix_time(text).map(|()| Target::Place(To::ReadySeq(i64::from(place))))
        }
        text => text
            .parse()
            .map(Target::Time)
            .map_err(|error| format!("expected `beginning`, `end`, an offset or a time: {error}")),
    }
}

fn word(info: &ext::GroupInfo) -> &'static str {
    if info.mode() == GroupMode::Ordered { "ordered" } else { "shared" }
}

fn settings_answer(info: &ext::GroupInfo) -> Answer {
    let span = |ms: u32| format_span_ms(ms.into());
    let text = format!(
        "consumer group {} is {}{}: {}, ack timeout {}, backoff {} to {}",
        info.consumer_group,
        word(info),
        if info.paused { " and paused" } else { "" },
        if info.max_deliver == 0 {
            "unlimited attempts".to_owned()
        } else {
            counted(info.max_deliver, "attempt")
        },
        span(info.ack_timeout_ms),
        span(info.backoff_ms),
        span(info.backoff_max_ms),
    );
    Answer::line(text, json_of(info))
}

fn json_of(info: &ext::GroupInfo) -> Value {
    let row = |row: &ext::GroupPartition| {
        json!({
            "partition": row.partition_id, "committed": row.committed_offset, "lag": row.lag, "open": row.open,
            "resting": row.resting, "backoff": row.resting,
            "dead": row.dead, "dead_dropped": row.dead_dropped, "expired": row.expired,
            "members": row.members,
        })
    };
    let total: i64 = info.partitions.iter().map(|row| row.lag).sum();
    json!({
        "topic": info.topic, "group": info.consumer_group, "mode": word(info), "paused": info.paused,
        "max_deliver": info.max_deliver, "max_attempts": info.max_deliver,
        "ack_timeout_ms": info.ack_timeout_ms, "backoff_ms": info.backoff_ms,
        "backoff_max_ms": info.backoff_max_ms, "filter": info.filter, "lag": total,
        "partitions": info.partitions.iter().map(row).collect::<Vec<Value>>(),
    })
}

fn listed(groups: &[ext::GroupInfo]) -> Answer {
    let header =
        ["topic", "consumer group", "mode", "lag", "open", "backoff", "dead", "expired", "members", "paused"];
    let cells = |info: &ext::GroupInfo| {
        let sum =
            |of: fn(&ext::GroupPartition) -> i64| info.partitions.iter().map(of).sum::<i64>().to_string();
        [
            info.topic.clone(),
            info.consumer_group.clone(),
            word(info).to_owned(),
            sum(|row| row.lag),
            sum(|row| row.open),
            sum(|row| row.resting),
            sum(|row| row.dead),
            sum(|row| row.expired),
            info.partitions.iter().map(|row| row.members).max().unwrap_or_default().to_string(),
            if info.paused { "yes" } else { "no" }.to_owned(),
        ]
    };
    Answer {
        text: table(header, groups.iter().map(cells)),
        json: json!(groups.iter().map(json_of).collect::<Vec<Value>>()),
    }
}

fn lag(info: &ext::GroupInfo) -> Answer {
    let header = ["partition", "committed", "lag", "open", "backoff", "dead", "expired", "members"];
    let cells = |row: &ext::GroupPartition| {
        let ext::GroupPartition { committed_offset, lag, open, resting, dead, expired, .. } = *row;
        [
            i64::from(row.partition_id),
            committed_offset,
            lag,
            open,
            resting,
            dead,
            expired,
            i64::from(row.members),
        ]
    };
    let table = table(header, info.partitions.iter().map(cells));
    let total: i64 = info.partitions.iter().map(|row| row.lag).sum();
    let pauses = if info.paused { " and paused" } else { "" };
    let text = format!(
        "{} is {} behind{pauses}\n{table}",
        escape_line(&info.consumer_group),
        counted(total, "event")
    );
    Answer { text, json: json_of(info) }
}

fn seek_answer(group: &str, partitions: &[ext::SoughtPartition], unavailable: &[i32]) -> Answer {
    let cells = |row: &ext::SoughtPartition| [i64::from(row.partition_id), row.ready_seq, row.closed];
    let table = table(["partition", "new offset", "closed deliveries"], partitions.iter().map(cells));
    let row = |row: &ext::SoughtPartition| json!({ "partition": row.partition_id, "ready_seq": row.ready_seq, "closed": row.closed });
    let mut json =
        json!({ "group": group, "partitions": partitions.iter().map(row).collect::<Vec<Value>>() });
    let mut summary = format!("consumer group {} has moved", escape_line(group));
    if !unavailable.is_empty() {
        let ids = Vec::from_iter(unavailable.iter().map(i32::to_string)).join(", ");
        summary +=
            &format!(", except in the partitions that are down: {ids}; move each later with --partition");
        json["unavailable_partitions"] = json!(unavailable);
    }
    Answer { text: format!("{summary}\n{table}"), json }
}

//! `chronon topic`: creates, inspects, changes and deletes topics.

use std::time::Duration;

use chronon_core::types::Protocol;
use chronon_db::model::Retention;
use chronon_text::format_span;
use clap::{Args, Subcommand};
use serde_json::json;

use super::consumers::{GroupName, describe};
use super::hint::with_endpoint_hint;
use super::layout::{self, SplitArgs, partition_count};
use super::{ServerArgs, block_on, connect, lists};
use crate::output::Answer;
use crate::output::rows;
use crate::output::{counted, table};
use crate::times::{fixed_span, span_ms, span_ms_or_unset};
use chronon_client::events::{Events, EventsError};
use chronon_wire::proto::ext::layout_service_client::LayoutServiceClient;
use chronon_wire::proto::ext::topic_service_client::TopicServiceClient;
use chronon_wire::proto::{cronos_db as pb, ext};

/// Create, inspect, change, split, pause and delete topics.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon topic create orders\n\
    chronon topic describe orders")]
pub(crate) struct TopicArgs {
    #[command(subcommand)]
    verb: TopicVerb,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Subcommand)]
enum TopicVerb {
    /// Create a topic; fails if it exists with other settings.
    #[command(after_help = "\
        chronon topic create orders\n\
        chronon topic create clicks --partitions 1 --retain-age 7d")]
    Create {
        /// The topic.
        topic: String,
        /// The number of partitions, up to 1000; only `topic split` raises it later [default: 1].
        #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true, value_parser = partition_count)]
        partitions: u32,
        /// Give each partition a new consensus group. This needs `chronon cluster placement`.
        #[arg(long)]
        dedicated: bool,
        /// The protocol of the dedicated consensus groups: vsr or raft [default: the cluster's].
        #[arg(long, value_name = "PROTOCOL", requires = "dedicated")]
        consensus: Option<Protocol>,
        /// Remember message ids for this long, to detect duplicates [default: 7d].
        #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
        dedup_window: Option<Duration>,
        /// Remember at most this many message ids per partition [default: 1000000000000].
        #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
        dedup_ids: u64,
        /// Refuse events when --dedup-ids is reached, instead of forgetting the oldest id.
        #[arg(long)]
        strict: bool,
        /// Allow at most this many scheduled events per partition [default: 1000000000000].
        #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
        pending: u64,
        /// Delete acknowledged events this long after they became ready [default: no age limit].
        #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
        retain_age: Option<Duration>,
        /// Delete the oldest acknowledged events while a partition holds more than this many bytes
        /// [default: no size limit].
        #[arg(long, value_name = "BYTES", default_value_t = 0, hide_default_value = true)]
        retain_bytes: u64,
        /// Apply --retain-age and --retain-bytes to unacknowledged events too. They may be deleted
        /// before delivery.
        #[arg(long)]
        expire_unsettled: bool,
        /// Keep acknowledged events as a Kafka topic does: only --retain-age, which is then 7d by
        /// default, and --retain-bytes delete them.
        #[arg(long)]
        log: bool,
    },
    /// List the names of all topics.
    #[command(after_help = "chronon topic list")]
    List,
    /// Show a topic's limits, partitions and consumer groups.
    #[command(after_help = "chronon topic describe orders")]
    Describe {
        /// The topic.
        topic: String,
    },
    /// Show the consensus group of each partition.
    #[command(after_help = "chronon topic layout orders")]
    Layout {
        /// The topic.
        topic: String,
    },
    /// Split partitions in two while the topic is in use; this cannot be undone.
    #[command(after_help = "\
        chronon topic split orders\n\
        chronon topic split clicks --partition 2000 --move-keys")]
    Split(SplitArgs),
    /// Change a topic's limits; omitted settings keep their values.
    #[command(override_usage = "chronon topic alter <OPTIONS> <TOPIC>")]
    #[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
    #[command(after_help = "chronon topic alter orders --dedup-window 1d --retained 10000")]
    Alter {
        /// The topic.
        topic: String,
        /// The largest payload that the topic accepts.
        #[arg(long, group = "change", value_name = "BYTES")]
        payload_bytes: Option<u32>,
        /// Remember message ids for this long, to detect duplicates.
        #[arg(long, group = "change", value_name = "SPAN", value_parser = fixed_span)]
        dedup_window: Option<Duration>,
        /// Remember at most this many message ids per partition.
        #[arg(long, group = "change", value_name = "N")]
        dedup_ids: Option<u64>,
        /// Refuse events when --dedup-ids is reached, instead of forgetting the oldest id.
        #[arg(long, group = "change", value_name = "BOOL")]
        strict: Option<bool>,
        /// Allow at most this many scheduled events per partition.
        #[arg(long, group = "change", value_name = "N")]
        pending: Option<u64>,
        /// Retain this many events per partition, for future consumer groups, after every existing
        /// group has acknowledged them.
        #[arg(long = "retained", group = "change", value_name = "N")]
        kept: Option<u64>,
        /// Keep at most this many dead letters per consumer group and partition.
        #[arg(long, group = "change", value_name = "N")]
        dead: Option<u32>,
        /// Delete acknowledged events this long after they became ready; 0s removes the limit.
        #[arg(long, group = "change", value_name = "SPAN", value_parser = fixed_span)]
        retain_age: Option<Duration>,
        /// Delete the oldest acknowledged events while a partition holds more than this many bytes;
        /// 0 removes the limit.
        #[arg(long, group = "change", value_name = "BYTES")]
        retain_bytes: Option<u64>,
        /// Apply --retain-age and --retain-bytes to unacknowledged events too. They may be deleted
        /// before delivery.
        #[arg(long, group = "change", value_name = "BOOL")]
        expire_unsettled: Option<bool>,
    },
    /// Show a consumer group's lag in each partition, like `consumers describe`.
    #[command(after_help = "chronon topic lag orders billing")]
    Lag(GroupName),
    /// Stop all deliveries of a topic; it still accepts and stores new events.
    #[command(after_help = "chronon topic pause orders")]
    Pause {
        /// The topic.
        topic: String,
    },
    /// Resume the deliveries of a paused topic.
    #[command(after_help = "chronon topic resume orders")]
    Resume {
        /// The topic.
        topic: String,
    },
    /// Delete a topic with its events, recurring schedules, consumer groups and endpoints.
    #[command(after_help = "chronon topic delete orders --confirm orders")]
    Delete {
        /// The topic.
        topic: String,
        /// The topic's name again, to confirm the deletion.
        #[arg(long, value_name = "TOPIC")]
        confirm: String,
    },
}

/// Fails if a flag of `topic create` differs from the existing topic.
fn check_applied(wanted: &ext::CreateTopicRequest, topic: &ext::TopicInfo) -> anyhow::Result<()> {
    fn differs<T: Copy + Default + PartialEq>(wanted: T, actual: T) -> bool {
        wanted != T::default() && wanted != actual
    }
    let flags = [
        ("--dedup-window", differs(wanted.dedup_window_ms, topic.dedup_window_ms)),
        ("--dedup-ids", differs(wanted.dedup_ids_max, topic.dedup_ids_max)),
        ("--strict", differs(wanted.strict, topic.strict)),
        ("--pending", differs(wanted.pending_max, topic.pending_max)),
        ("--retain-age", differs(wanted.retain_age_ms, topic.retain_age_ms)),
        ("--retain-bytes", differs(wanted.retain_bytes, topic.retain_bytes)),
        ("--expire-unsettled", differs(wanted.expires_unsettled, topic.expires_unsettled)),
        ("--log", wanted.log && Retention::of_number(topic.kept_max) != Retention::Log),
    ];
    let differing = Vec::from_iter(flags.into_iter().filter(|(_, differs)| *differs).map(|(flag, _)| flag));
    anyhow::ensure!(
        differing.is_empty(),
        "topic {} exists with other settings ({}); change them with `chronon topic alter`",
        topic.topic,
        differing.join(", ")
    );
    Ok(())
}

pub(crate) fn topic(args: &TopicArgs) -> anyhow::Result<Answer> {
    let named = if let TopicVerb::Lag(of) = &args.verb { Some(of.names()) } else { None };
    with_endpoint_hint(&args.server, named, run(args))
}

fn run(args: &TopicArgs) -> anyhow::Result<Answer> {
    block_on(async {
        let events = connect(&args.server).await?;
        match &args.verb {
            TopicVerb::Create {
                topic,
                partitions,
                dedicated,
                consensus,
                dedup_window,
                dedup_ids,
                strict,
                pending,
                retain_age,
                retain_bytes,
                expire_unsettled,
                log,
            } => {
                let request = ext::CreateTopicRequest {
                    topic: topic.clone(),
                    partitions: *partitions,
                    payload_bytes_max: 0,
                    dedup_window_ms: span_ms_or_unset("--dedup-window", *dedup_window)?,
                    dedup_ids_max: *dedup_ids,
                    strict: *strict,
                    pending_max: *pending,
                    retain_age_ms: span_ms_or_unset("--retain-age", *retain_age)?,
                    retain_bytes: *retain_bytes,
                    expires_unsettled: *expire_unsettled,
                    log: *log,
                };
                let made = create(&events, request.clone(), *dedicated, *consensus).await?;
                check_applied(&request, &made)?;
                Ok(Answer::line(format!("topic {} is ready", made.topic), json!({ "topic": made.topic })))
            }
            TopicVerb::List => {
                let topics = lists::topics(&events).await?;
                Ok(Answer { text: rows(&topics), json: json!(topics) })
            }
            TopicVerb::Describe { topic } => {
                let request = ext::DescribeTopicRequest { topic: topic.clone() };
                let info = events.call(request, rpc!(TopicServiceClient::describe_topic)).await?;
                let groups = lists::group_totals(&events, topic).await?;
                Ok(described(&info, &groups))
            }
            TopicVerb::Alter {
                topic,
                payload_bytes,
                dedup_window,
                dedup_ids,
                strict,
                pending,
                kept,
                dead,
                retain_age,
                retain_bytes,
                expire_unsettled,
            } => {
                let request = ext::AlterTopicRequest {
                    topic: topic.clone(),
                    payload_bytes_max: *payload_bytes,
                    dedup_window_ms: dedup_window.map(|span| span_ms("--dedup-window", span)).transpose()?,
                    dedup_ids_max: *dedup_ids,
                    strict: *strict,
                    pending_max: *pending,
                    kept_max: *kept,
                    dead_max: *dead,
                    retain_age_ms: retain_age.map(|span| span_ms("--retain-age", span)).transpose()?,
                    retain_bytes: *retain_bytes,
                    expires_unsettled: *expire_unsettled,
                };
                Ok(settings_answer(&events.call(request, rpc!(TopicServiceClient::alter_topic)).await?))
            }
            TopicVerb::Layout { topic } => layout::show(&events, topic).await,
            TopicVerb::Split(split) => layout::split(&events, split).await,
            TopicVerb::Lag(of) => describe(&events, of.clone()).await,
            TopicVerb::Pause { topic } => {
                let request = ext::PauseTopicRequest { topic: topic.clone() };
                Ok(settings_answer(&events.call(request, rpc!(TopicServiceClient::pause_topic)).await?))
            }
            TopicVerb::Resume { topic } => {
                let request = ext::PauseTopicRequest { topic: topic.clone() };
                Ok(settings_answer(&events.call(request, rpc!(TopicServiceClient::resume_topic)).await?))
            }
            TopicVerb::Delete { topic, confirm } => {
                let request = ext::DeleteTopicRequest { topic: topic.clone(), confirm: confirm.clone() };
                let gone = events.call(request, rpc!(TopicServiceClient::delete_topic)).await?;
                let text = format!(
                    "topic {topic} is deleted, with {}, {} and {}",
                    counted(gone.scheduled, "scheduled event"),
                    counted(gone.ready, "ready event"),
                    counted(gone.dead, "dead letter")
                );
                let json = json!({
                    "topic": topic, "scheduled": gone.scheduled, "ready": gone.ready, "dead": gone.dead,
                });
                Ok(Answer::line(text, json))
            }
        }
    })
}

async fn create(
    events: &Events,
    request: ext::CreateTopicRequest,
    is_dedicated: bool,
    protocol: Option<Protocol>,
) -> Result<ext::TopicInfo, EventsError> {
    let create = |channel, request| async move {
        if !is_dedicated {
            return TopicServiceClient::new(channel).create_topic(request).await;
        }
        let consensus = protocol.map(|protocol| protocol.to_string()).unwrap_or_default();
        let request = ext::CreateDedicatedRequest { topic: Some(request), consensus };
        LayoutServiceClient::new(channel).create_dedicated(request).await
    };
    events.call(request, create).await
}

/// Describes a topic's settings and limits.
fn settings_answer(info: &ext::TopicInfo) -> Answer {
    let is_log = Retention::of_number(info.kept_max) == Retention::Log;
    let window = Duration::from_millis(u64::try_from(info.dedup_window_ms).unwrap_or_default());
    let age = Duration::from_millis(u64::try_from(info.retain_age_ms).unwrap_or_default());
    let text = format!(
        "topic {}, revision {}{}: payloads up to {} bytes; per partition up to {} for {}{}, {} scheduled, {} \
         retained{}{}{}, {}",
        info.topic,
        info.revision,
        if info.paused { ", paused" } else { "" },
        info.payload_bytes_max,
        counted(info.dedup_ids_max, "message id"),
        format_span(window),
        if info.strict { " (strict)" } else { "" },
        info.pending_max,
        if is_log { "a log of all events".to_owned() } else { info.kept_max.to_string() },
        if age.is_zero() { String::new() } else { format!(" for {}", format_span(age)) },
        if info.retain_bytes == 0 { String::new() } else { format!(" within {} bytes", info.retain_bytes) },
        if info.expires_unsettled { " (unacknowledged events expire too)" } else { "" },
        counted(info.dead_max, "dead letter"),
    );
    let json = json!({
        "topic": info.topic, "revision": info.revision, "payload_bytes": info.payload_bytes_max,
        "dedup_window_ms": info.dedup_window_ms, "dedup_ids": info.dedup_ids_max, "strict": info.strict,
        "pending": info.pending_max, "kept": info.kept_max, "retained": info.kept_max, "dead": info.dead_max,
        "retain_age_ms": info.retain_age_ms, "retain_bytes": info.retain_bytes,
        "expires_unsettled": info.expires_unsettled, "paused": info.paused, "log": is_log,
    });
    Answer::line(text, json)
}

fn described(info: &ext::TopicInfo, groups: &[pb::ConsumerGroupMetadata]) -> Answer {
    let cells = |row: &ext::PartitionState| {
        [
            i64::from(row.partition_id),
            row.next_offset,
            row.next_ready_seq,
            row.scheduled,
            row.ready,
            row.message_ids,
        ]
    };
    let header = ["partition", "published", "became ready", "scheduled", "ready", "ids"];
    let partitions = table(header, info.partitions.iter().map(cells));
    let cells = |group: &pb::ConsumerGroupMetadata| {
        let counts =
            [group.lag, group.open, group.resting, group.dead, group.expired, i64::from(group.members)];
        std::iter::once(group.group_id.clone()).chain(counts.map(|count| count.to_string()))
    };
    let header = ["consumer group", "lag", "open", "backoff", "dead", "expired", "members"];
    let consumers = table(header, groups.iter().map(cells));
    let row = |row: &ext::PartitionState| {
        json!({
            "partition": row.partition_id, "published": row.next_offset, "became_ready": row.next_ready_seq,
            "scheduled": row.scheduled, "ready": row.ready, "ids": row.message_ids,
        })
    };
    let group = |group: &pb::ConsumerGroupMetadata| {
        json!({
            "group": group.group_id, "lag": group.lag, "open": group.open, "resting": group.resting,
            "backoff": group.resting, "dead": group.dead, "expired": group.expired, "members": group.members,
        })
    };
    let Answer { text, mut json } = settings_answer(info);
    json["partitions"] = info.partitions.iter().map(row).collect();
    json["groups"] = groups.iter().map(group).collect();
    Answer { text: format!("{text}\n\n{partitions}\n\n{consumers}"), json }
}

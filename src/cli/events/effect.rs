//! The `chronon effect` commands for pull workers: claim a topic's events and report the outcome.

use std::time::Duration;

use chronon_text::escape_line;
use clap::Args;
use serde_json::json;

use super::hint::{warn_of_new_group, with_endpoint_hint};
use super::jobs::options;
use super::{ServerArgs, block_on, connect, pages, put_payload, text, time};
use crate::args::Timeout;
use crate::output::Answer;
use crate::output::{hanging, rows};
use crate::times::{fixed_span, span_ms, span_ms_or_unset};
use chronon_wire::proto::ext::effect_service_client::EffectServiceClient;
use chronon_wire::proto::{cronos_db as pb, ext};

/// The arguments of `effect claim`.
#[derive(Args, Debug)]
pub(crate) struct ClaimArgs {
    /// The topic.
    topic: String,
    /// The consumer group, which is created if it does not exist; an endpoint's is `endpoint:NAME`.
    consumer_group: String,
    /// The worker's name. Leases belong to this name, not to a connection.
    #[arg(long, value_name = "NAME", default_value = "cli")]
    worker: String,
    /// Claim at most this many events, up to 1,000.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    count: u32,
    /// Wait this long for an event if none is ready, up to 1m [default: do not wait].
    #[arg(long = "within", value_name = "SPAN", value_parser = fixed_span)]
    within: Option<Duration>,
    /// For a new consumer group: the time after which another worker may claim an unfinished event
    /// [default: 30s].
    #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
    lease: Option<Duration>,
    /// For a new consumer group: dead-letter an event after this many attempts; 0 is unlimited
    /// [default: 85, which take three days].
    #[arg(long = "max-attempts", value_name = "N")]
    attempts: Option<u32>,
}

/// The arguments of `effect renew`.
#[derive(Args, Debug)]
pub(crate) struct DeliveryArgs {
    /// The delivery id that `chronon effect claim` printed.
    delivery: String,
}

/// The arguments of `effect complete`.
#[derive(Args, Debug)]
pub(crate) struct CompleteArgs {
    /// The delivery id that `chronon effect claim` printed.
    delivery: String,
    /// The result of the work, at most 64 KiB, which `event show` and `event wait` display.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    result: Option<String>,
}

/// The arguments of `effect fail`.
#[derive(Args, Debug)]
pub(crate) struct FailArgs {
    /// The delivery id that `chronon effect claim` printed.
    delivery: String,
    /// The reason for the failure, which `event show` and `dlq list` display.
    #[arg(default_value = "", hide_default_value = true)]
    error: String,
    /// Dead-letter the event now instead of retrying it.
    #[arg(long, conflicts_with = "retry_in")]
    give_up: bool,
    /// Retry after this delay instead of the consumer group's backoff.
    #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
    retry_in: Option<Duration>,
    /// The stack trace, which `event show` displays. The first 8 KiB are stored.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    stack: Option<String>,
}

pub(crate) fn claim(args: &ClaimArgs, server: &ServerArgs) -> anyhow::Result<Answer> {
    let within = args.within.unwrap_or_default();
    let request = ext::ClaimRequest {
        topic: args.topic.clone(),
        consumer_group: args.consumer_group.clone(),
        worker: args.worker.clone(),
        count: args.count,
        wait_ms: span_ms("--within", within)?,
        lease_ms: span_ms_or_unset("--lease", args.lease)?,
        max_deliver: args.attempts.unwrap_or_default(),
        no_attempt_limit: args.attempts == Some(0),
        ..ext::ClaimRequest::default()
    };
    // The server may hold the request for `--within`, so the timeout must cover that too.
    let server = ServerArgs { timeout: Timeout(server.timeout.0.saturating_add(within)), ..server.clone() };
    let claimed = block_on(async {
        let events = connect(&server).await?;
        warn_of_new_group(&events, &args.topic, &args.consumer_group).await;
        Ok(events.call(request, rpc!(EffectServiceClient::claim)).await?.deliveries)
    })?;
    let line = |delivery: &pb::Delivery| {
        let event = delivery.event.clone().unwrap_or_default();
        let until = time(delivery.lease_expires_ts);
        let id = &delivery.delivery_id;
        let attempt = delivery.attempt;
        let head = format!("{id} {} attempt {attempt}, until {until}", event.message_id);
        format!("{}: {}", escape_line(&head), hanging(&text(&event.payload)))
    };
    let row = |delivery: &pb::Delivery| {
        let event = delivery.event.clone().unwrap_or_default();
        let mut row = json!({
            "delivery": delivery.delivery_id, "id": event.message_id, "meta": event.meta,
            "attempt": delivery.attempt, "fencing_token": delivery.fencing_token, "until": delivery.lease_expires_ts,
        });
        put_payload(&event.payload, &mut row);
        options::put(event.job.as_deref(), &mut row);
        row
    };
    let lines: Vec<String> = claimed.iter().map(line).collect();
    Ok(Answer { text: lines.join("\n"), json: claimed.iter().map(row).collect() })
}

pub(crate) fn renew(args: &DeliveryArgs, server: &ServerArgs) -> anyhow::Result<Answer> {
    let request = ext::RenewRequest { delivery_id: args.delivery.clone() };
    let renewed = block_on(async {
        Ok(connect(server).await?.call(request, rpc!(EffectServiceClient::renew)).await?)
    })?;
    settled(&args.delivery, "is renewed", renewed)
}

pub(crate) fn complete(args: &CompleteArgs, server: &ServerArgs) -> anyhow::Result<Answer> {
    let result = args.result.clone().map(Into::into);
    let request = ext::CompleteRequest { delivery_id: args.delivery.clone(), result };
    let completed = block_on(async {
        Ok(connect(server).await?.call(request, rpc!(EffectServiceClient::complete)).await?)
    })?;
    settled(&args.delivery, "is done", completed)
}

pub(crate) fn fail(args: &FailArgs, server: &ServerArgs) -> anyhow::Result<Answer> {
    let FailArgs { delivery, error, give_up, retry_in, stack } = args;
    let request = ext::FailRequest {
        delivery_id: delivery.clone(),
        error: error.clone(),
        give_up: *give_up,
        stack: stack.clone().unwrap_or_default(),
        // A delay of 0 would mean the group's backoff.
        retry_delay_ms: retry_in
            .map_or(Ok(0), |delay| span_ms("--retry-in", delay.max(Duration::from_millis(1))))?,
    };
    let failed =
        block_on(async { Ok(connect(server).await?.call(request, rpc!(EffectServiceClient::fail)).await?) })?;
    settled(
        delivery,
        if *give_up {
            "is dead-lettered"
        } else {
            "has failed, and will be retried unless that was its last attempt"
        },
        failed,
    )
}

/// Lists the deliveries of a consumer group that are open, in backoff or dead.
pub(crate) fn list_unfinished(
    (topic, consumer_group): (&str, &str),
    server: &ServerArgs,
) -> anyhow::Result<Answer> {
    let listed = block_on(async {
        let events = connect(server).await?;
        pages(usize::MAX, async |limit, page| {
            let topic = topic.to_owned();
            let consumer_group = consumer_group.to_owned();
            let state = String::new();
            let request = ext::ListEffectsRequest { topic, consumer_group, state, limit, page };
            let answer = events.call(request, rpc!(EffectServiceClient::list)).await?;
            Ok((answer.events, answer.next_page))
        })
        .await
    });
    let listed = with_endpoint_hint(server, Some((topic, consumer_group)), listed)?;
    let place = |listed: &ext::ListedEvent| {
        let event = listed.event.clone().unwrap_or_default();
        (format!("{}:{}", event.partition_id, listed.ready_seq), event.message_id)
    };
    let line = |listed: &ext::ListedEvent| {
        let (place, id) = place(listed);
        let fate = listed.delivery.clone().unwrap_or_default();
        let word = super::fate::word_suffix(&fate);
        let ext::DeliveryFate { state, attempts, until_ts, why, .. } = fate;
        format!("{place} {id} {state} attempts {attempts}, {}: {why}{word}", time(until_ts))
    };
    let row = |listed: &ext::ListedEvent| {
        let (place, id) = place(listed);
        let fate = listed.delivery.clone().unwrap_or_default();
        let ext::DeliveryFate { state, attempts, until_ts, why, .. } = fate;
        json!({ "letter": place, "id": id, "state": state, "attempts": attempts, "ts": until_ts, "why": why, "reason": why })
    };
    let text = rows(listed.iter().map(line));
    Ok(Answer { text, json: listed.iter().map(row).collect() })
}

fn settled(delivery: &str, how: &str, answer: ext::SettleResponse) -> anyhow::Result<Answer> {
    let ext::SettleResponse { success, error, cancelled, .. } = answer;
    anyhow::ensure!(!cancelled, "delivery {}: its event was cancelled; stop the work", escape_line(delivery));
    anyhow::ensure!(success, "delivery {}: {}", escape_line(delivery), escape_line(&error));
    Ok(Answer::line(format!("{delivery} {how}"), json!({ "delivery": delivery, "success": true })))
}

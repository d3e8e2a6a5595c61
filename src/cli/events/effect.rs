//! `chronon effect`, as far as it is about topics: what workers claim, and what has not ended.

use std::time::Duration;

use chronon_text::escape_line;
use clap::Args;
use serde_json::json;

use super::hint::{warn_of_new_group, with_endpoint_hint};
use super::letters::{check_found, letter_name};
use super::{ANSWER_BYTES_MAX, ServerArgs, block_on, connect, pages, put_payload, text, time};
use crate::Answer;
use crate::output::{hanging, rows};
use crate::times::{fixed_span, span_ms, span_ms_or_unset};
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::effect_service_client::EffectServiceClient;

/// What a worker claims.
#[derive(Args, Debug)]
pub(crate) struct ClaimArgs {
    topic: String,
    /// The consumer group, which is made if there is none; `endpoint:NAME` is that of an endpoint.
    consumer_group: String,
    /// The worker's name: what it holds stays with it under that name.
    #[arg(long, default_value = "cli")]
    worker: String,
    /// So many at most, up to 1,000.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    count: u32,
    /// Wait for this span until there is one; a minute at most.
    #[arg(long = "within", value_name = "SPAN", value_parser = fixed_span)]
    within: Option<Duration>,
    /// Of a consumer group that is made by it: others may have what was not finished after this span [default: 30s].
    #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
    lease: Option<Duration>,
    /// Of a consumer group that is made by it: what fails so often is a dead letter [default: without end].
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    attempts: u32,
}

/// A delivery that was claimed.
#[derive(Args, Debug)]
pub(crate) struct DeliveryArgs {
    /// As `chronon effect claim` tells it.
    delivery: String,
}

/// A delivery that failed.
#[derive(Args, Debug)]
pub(crate) struct FailArgs {
    /// As `chronon effect claim` tells it.
    delivery: String,
    /// Why, for whoever looks.
    #[arg(default_value = "")]
    error: String,
    /// Do not try it again: it is a dead letter.
    #[arg(long, conflicts_with = "retry_in")]
    give_up: bool,
    /// Try it again after this span, and not after the group's back-off.
    #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
    retry_in: Option<Duration>,
}

/// Dead letters.
#[derive(Args, Debug)]
pub(crate) struct RetryArgs {
    topic: String,
    consumer_group: String,
    /// As PARTITION:SEQUENCE; all that are dead when none is named.
    letters: Vec<String>,
}

/// Dead letters.
#[derive(Args, Debug)]
pub(crate) struct AbandonArgs {
    topic: String,
    consumer_group: String,
    /// As PARTITION:SEQUENCE.
    #[arg(required = true)]
    letters: Vec<String>,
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
        max_deliver: args.attempts,
        ..ext::ClaimRequest::default()
    };
    // An answer may take as long as it is waited for.
    let server = ServerArgs { wait: server.wait.saturating_add(within), ..server.clone() };
    let claimed = block_on(async {
        let events = connect(&server).await?;
        warn_of_new_group(&events, &args.topic, &args.consumer_group).await;
        let ask = |channel, request| async move {
            EffectServiceClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX).claim(request).await
        };
        Ok(events.call(request, ask).await?.deliveries)
    })?;
    let line = |delivery: &pb::Delivery| {
        let event = delivery.event.clone().unwrap_or_default();
        let until = time(delivery.lease_expires_ts);
        let (id, attempt) = (&delivery.delivery_id, delivery.attempt);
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
        row
    };
    let lines: Vec<String> = claimed.iter().map(line).collect();
    Ok(Answer { text: lines.join("\n"), json: claimed.iter().map(row).collect() })
}

pub(crate) fn renew(args: &DeliveryArgs, server: &ServerArgs) -> anyhow::Result<Answer> {
    let request = ext::RenewRequest { delivery_id: args.delivery.clone() };
    let renewed = block_on(async {
        let ask = |channel, request| async move { EffectServiceClient::new(channel).renew(request).await };
        Ok(connect(server).await?.call(request, ask).await?)
    })?;
    settled(&args.delivery, "is renewed", renewed)
}

pub(crate) fn complete(args: &DeliveryArgs, server: &ServerArgs) -> anyhow::Result<Answer> {
    let request = ext::CompleteRequest { delivery_id: args.delivery.clone() };
    let completed = block_on(async {
        let ask = |channel, request| async move { EffectServiceClient::new(channel).complete(request).await };
        Ok(connect(server).await?.call(request, ask).await?)
    })?;
    settled(&args.delivery, "is done", completed)
}

pub(crate) fn fail(args: &FailArgs, server: &ServerArgs) -> anyhow::Result<Answer> {
    let FailArgs { delivery, error, give_up, retry_in } = args;
    let request = ext::FailRequest {
        delivery_id: delivery.clone(),
        error: error.clone(),
        give_up: *give_up,
        // A delay of 0 would mean the group's backoff.
        retry_delay_ms: retry_in
            .map_or(Ok(0), |delay| span_ms("--retry-in", delay.max(Duration::from_millis(1))))?,
    };
    let failed = block_on(async {
        let ask = |channel, request| async move { EffectServiceClient::new(channel).fail(request).await };
        Ok(connect(server).await?.call(request, ask).await?)
    })?;
    settled(
        delivery,
        if *give_up {
            "is given up"
        } else {
            "has failed, and is tried again unless that was its last attempt"
        },
        failed,
    )
}

/// What a consumer group has not ended: open, resting, dead.
pub(crate) fn unended((topic, consumer_group): (&str, &str), server: &ServerArgs) -> anyhow::Result<Answer> {
    let list = |channel, request| async move {
        EffectServiceClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX).list(request).await
    };
    let listed = block_on(async {
        let events = connect(server).await?;
        pages(usize::MAX, async |limit, page| {
            let (topic, consumer_group) = (topic.to_owned(), consumer_group.to_owned());
            let state = String::new();
            let request = ext::ListEffectsRequest { topic, consumer_group, state, limit, page };
            let answer = events.call(request, list).await?;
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
        let ((place, id), fate) = (place(listed), listed.delivery.clone().unwrap_or_default());
        let word = super::fate::word_suffix(&fate);
        let ext::DeliveryFate { state, attempts, until_ts, why, .. } = fate;
        format!("{place} {id} {state} attempts {attempts}, {}: {why}{word}", time(until_ts))
    };
    let row = |listed: &ext::ListedEvent| {
        let ((place, id), fate) = (place(listed), listed.delivery.clone().unwrap_or_default());
        let ext::DeliveryFate { state, attempts, until_ts, why, .. } = fate;
        json!({ "letter": place, "id": id, "state": state, "attempts": attempts, "ts": until_ts, "why": why })
    };
    let text = if listed.is_empty() { "none".to_owned() } else { rows(listed.iter().map(line)) };
    Ok(Answer { text, json: listed.iter().map(row).collect() })
}

pub(crate) fn retry(args: &RetryArgs, server: &ServerArgs) -> anyhow::Result<Answer> {
    let RetryArgs { topic, consumer_group, letters } = args;
    let request = revive(topic, consumer_group, letters)?;
    let revived = block_on(async {
        let ask = |channel, request| async move { EffectServiceClient::new(channel).retry(request).await };
        Ok(connect(server).await?.call(request, ask).await?)
    });
    let revived = with_endpoint_hint(server, Some((topic, consumer_group)), revived)?;
    check_found(letters, revived.count)?;
    let text = format!("{} are delivered again", revived.count);
    Ok(Answer { text, json: json!({ "retried": revived.count }) })
}

pub(crate) fn abandon(args: &AbandonArgs, server: &ServerArgs) -> anyhow::Result<Answer> {
    let AbandonArgs { topic, consumer_group, letters } = args;
    let request = revive(topic, consumer_group, letters)?;
    let revived = block_on(async {
        let ask = |channel, request| async move { EffectServiceClient::new(channel).abandon(request).await };
        Ok(connect(server).await?.call(request, ask).await?)
    });
    let revived = with_endpoint_hint(server, Some((topic, consumer_group)), revived)?;
    check_found(letters, revived.count)?;
    let text = format!("{} are forgotten", revived.count);
    Ok(Answer { text, json: json!({ "abandoned": revived.count }) })
}

fn revive(topic: &str, consumer_group: &str, letters: &[String]) -> anyhow::Result<ext::ReviveRequest> {
    let letters = letters.iter().map(|letter| letter_name(letter)).collect::<anyhow::Result<_>>()?;
    Ok(ext::ReviveRequest { topic: topic.to_owned(), consumer_group: consumer_group.to_owned(), letters })
}

fn settled(delivery: &str, how: &str, answer: ext::SettleResponse) -> anyhow::Result<Answer> {
    let ext::SettleResponse { success, error } = answer;
    anyhow::ensure!(success, "delivery {}: {}", escape_line(delivery), escape_line(&error));
    Ok(Answer::line(format!("{delivery} {how}"), json!({ "delivery": delivery, "success": true })))
}

//! Schedules a webhook in one call.

use std::time::Instant;

use chronon_core::types::Blob;

use super::publish::counted;
use crate::http::api::context::Context;
use crate::http::api::model::content::{CONTENT_TYPE, JSON, payload_bytes};
use crate::http::api::model::event::Receipt;
use crate::http::api::model::inputs::{WebhookInput, check_replacement};
use crate::http::api::model::job_options::length;
use crate::http::api::model::recurrence::{Repetition, occurrence_expires};
use crate::http::api::model::times::Calendar;
use crate::http::api::problem::Problem;
use crate::http::api::reply::Stored;
use crate::http::api::route::{Nothing, Route};
use chronon_broker::api::{
    Header, IfKnown, JobOptions, Replaced, ScheduleWebhook, SendWebhook, SentWebhook, WebhookOutcome,
    WebhookTerms, WebhookTiming,
};
use chronon_broker::trace_context::{TRACEPARENT, TRACESTATE};

pub(super) fn routes() -> Vec<Route> {
    let summary = "Post to a URL later; the receipt's topic and id name the event or schedule";
    vec![Route::new("POST /v1/webhooks", "scheduleWebhook", summary, schedule).with_payloads()]
}

async fn schedule(cx: Context, _: Nothing, mut input: WebhookInput) -> Result<Stored<Receipt>, Problem> {
    input.id = input.id.or_else(|| cx.idempotency_key());
    let explain = cx.gateway().webhook_refusal(&input.url);
    let mut calendar = Calendar::new(cx.now());
    let started = Instant::now();
    let (timing, expires) = match input.recurrence().resolve(Some(input.timing()), &mut calendar)? {
        Some(Repetition { cron, zone, every_ms, options }) => {
            (WebhookTiming::Recurring { cron, zone, every_ms, options }, occurrence_expires(input.ttl)?)
        }
        None => {
            if input.replace == Some(true) && input.debounce != Some(true) {
                check_replacement(&input.timing())?;
            }
            let due = calendar.due(input.timing())?;
            (WebhookTiming::Once(due), calendar.expires(due, input.ttl)?)
        }
    };
    let job = job_of(&mut input, &timing)?;
    for (field, text) in [("tenant", &input.tenant), ("method", &input.method), ("secret", &input.secret)] {
        if text.as_deref() == Some("") {
            return Err(Problem::invalid(field, "it is empty; give a value, or leave it out"));
        }
    }
    if input.id.as_deref() == Some("") {
        return Err(Problem::invalid("id", "it is empty; leave it out to get a random one"));
    }
    let (body, is_json) = payload_bytes("body", input.body, input.body_base64)?;
    let mut headers: Vec<Header> =
        input.headers.into_iter().flatten().map(|(name, value)| Header { name, value }).collect();
    if is_json && !headers.iter().any(|header| header.name.eq_ignore_ascii_case(CONTENT_TYPE)) {
        headers.push(Header::new(CONTENT_TYPE, JSON));
    }
    let is_trace =
        |header: &Header| [TRACEPARENT, TRACESTATE].iter().any(|name| header.name.eq_ignore_ascii_case(name));
    // A recurring webhook would extend the request's trace without end.
    if matches!(timing, WebhookTiming::Once(_)) && !headers.iter().any(is_trace) {
        headers.extend(cx.trace().entries().iter().map(|(name, value)| Header::new(name, value)));
    }
    let rearms = input.debounce == Some(true);
    let if_known =
        if rearms || input.replace == Some(true) { IfKnown::Replace { rearms } } else { IfKnown::Duplicate };
    let url = input.url;
    let id = input.id.unwrap_or_default();
    let body = Blob::from(body);
    let webhook = ScheduleWebhook { url, body, headers, id, timing, expires, if_known, is_allowed: false };
    let method = input.method.unwrap_or_default().to_ascii_uppercase();
    let terms = WebhookTerms { method, secret: input.secret.unwrap_or_default() };
    let tenant = input.tenant.unwrap_or_default();
    let call = SendWebhook { webhook, tenant, terms, job, coverage: cx.coverage() };
    let SentWebhook { scheduled: done, partition_key } = cx.call(call).await.map_err(explain)?;
    let partition_key = Some(partition_key).filter(|key| !key.is_empty());
    match done.outcome {
        WebhookOutcome::Once(Replaced { receipt, count }) => {
            let receipt = counted(&cx, started, Receipt::of(done.topic, done.id, receipt))?;
            Ok(Receipt { replaced: u32::try_from(count).unwrap_or(u32::MAX), partition_key, ..receipt })
        }
        WebhookOutcome::Recurring(schedule) => Ok(Receipt::of_schedule(schedule)),
    }
    .map(Receipt::stored)
}

fn job_of(input: &mut WebhookInput, timing: &WebhookTiming) -> Result<JobOptions, Problem> {
    let mut job = JobOptions::default();
    input.take_job().add_to(&mut job);
    job.wait_max = input.max_wait.map(length);
    match (input.overlap, timing, &input.id) {
        (None, ..) => {}
        (Some(overlap), WebhookTiming::Recurring { .. }, Some(id)) => overlap.add_to(&mut job, id),
        (Some(_), ..) => return Err(Problem::invalid("overlap", "it needs an `id`, and `cron` or `every`")),
    }
    Ok(job)
}

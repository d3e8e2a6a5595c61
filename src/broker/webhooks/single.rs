//! Schedules a webhook without a topic or an endpoint.
//!
//! Each origin gets a topic with one endpoint, and so its own circuit breaker, concurrency and dead
//! letters. The endpoint fixes the origin, and each event names its URL there. The webhooks of a tenant share one
//! topic instead, in which each origin is a flow. Such an origin has no state while it has no unfinished webhook.

use std::sync::Arc;

use chronon_db::events::{Due, EventData, EventName, MESSAGE_ID_BYTES_MAX};

use super::endpoints;
use crate::access::Viewer;
use crate::api::{
    CallId, Field, Header, Hosts, IfKnown, KnownTopic, POST_TIMEOUT_MAX, Partition, Receipt, Refused,
    Replaced, ScheduleWebhook, ScheduledWebhook, SendWebhook, SentWebhook, SetSchedule, WEBHOOK_METHODS,
    WEBHOOK_URL_KEY, WebhookOutcome, WebhookTerms, WebhookTiming, WebhookUrl,
};
use crate::operations::ids;
use crate::operations::ids::Consent;
use crate::schedules;
use crate::task::{Catch, Context, Step};
use crate::topics;
use crate::trace_context::{self, TRACEPARENT, TRACESTATE};
use crate::units::usize_of;
use crate::validate::refuse_step;
use crate::webhooks::webhook_topics::{self, Home};

/// Serves the call of version 0.2.0, whose ids belong to no identity.
pub(crate) fn schedule(
    cx: &mut Context<'_>,
    call: CallId,
    viewer: &Viewer,
    request: &ScheduleWebhook,
) -> Step<ScheduledWebhook> {
    let request = SendWebhook { webhook: request.clone(), ..SendWebhook::default() };
    let home = |cx: &mut Context<'_>, url: &WebhookUrl, _: &str| webhook_topics::of_origin(cx, url);
    Ok(store(cx, call, viewer, &request, &home)?.scheduled)
}

pub(crate) fn send(
    cx: &mut Context<'_>,
    call: CallId,
    viewer: &Viewer,
    request: &SendWebhook,
) -> Step<SentWebhook> {
    store(cx, call, viewer, request, &|cx, url, id| webhook_topics::choose(cx, viewer, request, (url, id)))
}

/// `home` returns the place of a webhook with a URL and an id, and creates its topic if necessary.
fn store(
    cx: &mut Context<'_>,
    call_id: CallId,
    viewer: &Viewer,
    call: &SendWebhook,
    home: &dyn Fn(&mut Context<'_>, &WebhookUrl, &str) -> Step<Home>,
) -> Step<SentWebhook> {
    let request = &call.webhook;
    let url = WebhookUrl::read(&request.url)?;
    let mut headers = request.headers.clone();
    let trace = take_trace_context(&mut headers)?;
    Header::check_all(&headers)?;
    let is_allowed = request.is_allowed || webhook_topics::reaches_public_hosts(cx, &call.tenant)?;
    check(request, &url, is_allowed)?;
    check_options(call)?;
    let id = match request.id.as_str() {
        "" => cx.once(|shared| format!("{:032x}", shared.scheduler.random_id()))?,
        id => id.to_owned(),
    };
    let Home { topic, partition_key } = cx.scope(|cx| home(cx, &url, &id))?;
    let mut event = EventData {
        name: EventName { partition_key: partition_key.clone(), message_id: id.clone() },
        ordering_key: String::new(),
        due: Due::In(0),
        expires: request.expires,
        payload: request.body.clone(),
        meta: trace.into_iter().chain([(WEBHOOK_URL_KEY.to_owned(), url.text.clone())]).collect(),
        allow_duplicate: false,
        fields: None,
    };
    if !headers.is_empty() {
        let pairs = headers.into_iter().map(|Header { name, value }| (name, value));
        event.fields_mut().webhook_headers = Some(pairs.collect());
    }
    if call.terms != WebhookTerms::default() {
        event.fields_mut().webhook_terms = Some(call.terms.clone());
    }
    event.edit_job(|job| {
        job.clone_from(&call.job);
        if job.flow.is_empty() && Hosts::are_many_in(&topic.name) {
            job.flow.clone_from(&url.origin);
        }
    });
    // The id of a webhook without a tenant may be in the topic of any origin.
    let mut other_origins = Vec::new();
    if !request.id.is_empty() && call.tenant.is_empty() {
        other_origins = cx.scope(topics::list_origins)?;
        other_origins.retain(|other| other.name != topic.name && viewer.publishes(&other.name));
    }
    let mut topic_name = topic.name.clone();
    let outcome = match request.timing.clone() {
        WebhookTiming::Once(due) => {
            let event = EventData { due, ..event };
            let consent = Consent { call: call_id, coverage: call.coverage, offer: PARTIAL_OFFER };
            let elsewhere =
                Vec::from_iter(other_origins.iter().flat_map(|other| cx.placement().partitions(other)));
            let replaced;
            (topic_name, replaced) = match request.if_known {
                IfKnown::Replace { rearms } => {
                    ids::replace_webhook(cx, consent, &topic, &elsewhere, &event, rearms)?
                }
                IfKnown::Duplicate => {
                    // No partition has an id that this call has made up.
                    let lookup = (!request.id.is_empty()).then_some(consent);
                    let (holder, receipt) = publish(cx, lookup, &topic, &elsewhere, event)?;
                    (holder, Replaced { receipt, count: 0 })
                }
            };
            WebhookOutcome::Once(replaced)
        }
        WebhookTiming::Recurring { cron, zone, every_ms, options } => {
            refuse_second_schedule(cx, viewer, &other_origins, &id)?;
            let topic = topic.name.clone();
            let name = id.clone();
            WebhookOutcome::Recurring(schedules::set_in_any_topic(
                cx,
                viewer,
                &SetSchedule { topic, name, cron, zone, every_ms, event, options },
            )?)
        }
    };
    Ok(SentWebhook { scheduled: ScheduledWebhook { topic: topic_name, id, outcome }, partition_key })
}

/// Returns the topic that has the id afterwards, and its receipt.
fn publish(
    cx: &mut Context<'_>,
    lookup: Option<Consent>,
    topic: &Arc<KnownTopic>,
    other_origins: &[Partition],
    event: EventData,
) -> Step<(String, Receipt)> {
    // The host and the flow choose the partition, but an id is unique whatever they are.
    let is_routed_by_flow = !event.flow().is_empty() && topic.topic.partitions > 1;
    if let Some(consent) = lookup
        && (is_routed_by_flow || !other_origins.is_empty())
    {
        // The cached topic may lack the children of a split.
        let current = if is_routed_by_flow { topics::existing(cx, &topic.name)? } else { Arc::clone(topic) };
        let partitions = [&cx.placement().partitions(&current), other_origins].concat();
        let named = ids::find_before_storing(cx, consent, &partitions, &event.name)?;
        if let Some((holder, receipt)) = named.duplicate(cx, &event.name)?
            && holder.topic.name != topic.name
        {
            return Ok((holder.topic.name.clone(), receipt));
        }
        if is_routed_by_flow
            && let Some((holder, _)) = named.events.iter().find(|(holder, _)| holder.topic.name == topic.name)
            && let Some(receipt) = topics::repeat_at(cx, holder, vec![event.clone()])?.swap_remove(0)
        {
            return Ok((topic.name.clone(), receipt));
        }
    }
    let partition = cx.placement().partition_for(topic, &event);
    Ok((topic.name.clone(), topics::publish_all(cx, &partition, vec![event])?.swap_remove(0)))
}

/// A schedule cannot move to another topic, so a recurring webhook with a new host would run beside the old one.
fn refuse_second_schedule(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    other_origins: &[Arc<KnownTopic>],
    id: &str,
) -> Step<()> {
    cx.each(other_origins, |cx, other| {
        if !viewer.manages(&other.name) {
            return Ok(());
        }
        match schedules::locate_schedule(cx, &other.name, id).catch()? {
            Ok(None) | Err(Refused::NotFound(_)) => Ok(()),
            Ok(Some(_)) => {
                let why = format!(
                    "a recurring webhook with this id posts to another host; delete that schedule of topic {} first, \
                     or choose another id",
                    other.name
                );
                Err(Refused::invalid_field(Field::WebhookId, why).into())
            }
            Err(error) => Err(error.into()),
        }
    })?;
    Ok(())
}

fn check_options(SendWebhook { webhook, tenant, terms, job, .. }: &SendWebhook) -> Result<(), Refused> {
    job.check()?;
    refuse_step(Some(job)).map_err(|error| Refused::invalid_event(&error, error.to_string()))?;
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let (name, why) = if tenant.len() > TENANT_BYTES_MAX || !tenant.bytes().all(is_name) {
        (
            "tenant",
            format!("tenant must have 1 to {TENANT_BYTES_MAX} letters, digits, dots, hyphens or underscores"),
        )
    } else if !terms.method.is_empty() && !WEBHOOK_METHODS.contains(&terms.method.as_str()) {
        ("method", format!("method must be one of {}", WEBHOOK_METHODS.join(", ")))
    } else if terms.method == "GET" && !webhook.body.as_slice().is_empty() {
        ("method", "a GET has no body; leave the body out, or choose another method".to_owned())
    } else if !terms.secret.is_empty() && !endpoints::is_secret(&terms.secret) {
        ("secret", "invalid secret: it must be `whsec_` followed by the base64 of 24 to 64 bytes".to_owned())
    } else if job.timeout.is_some_and(|timeout| timeout > POST_TIMEOUT_MAX) {
        ("timeout", "the timeout of a webhook must be 1 second to 10 minutes".to_owned())
    } else if job.wait_max.is_some() && webhook.if_known == IfKnown::Duplicate {
        ("max_wait", "max_wait needs debounce or replace".to_owned())
    } else {
        return Ok(());
    };
    Err(Refused::invalid_field(Field::Named(name), why))
}

/// Removes the trace context from a webhook's headers, and returns it as meta pairs.
fn take_trace_context(headers: &mut Vec<Header>) -> Result<Vec<(String, String)>, Refused> {
    let mut take = |name: &str, is_valid: fn(&str) -> bool, form: &str| {
        let given: Vec<_> = headers.extract_if(.., |header| header.name.eq_ignore_ascii_case(name)).collect();
        match given.as_slice() {
            [] => Ok(None),
            [header] if is_valid(&header.value) => Ok(Some((name.to_owned(), header.value.clone()))),
            _ => Err(Refused::invalid_field(
                Field::Headers,
                format!("header {name} must be given once, as {form}"),
            )),
        }
    };
    let example = "in 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    let parent = take(TRACEPARENT, trace_context::is_parent, example)?;
    let is_state = |text: &str| {
        trace_context::bounded_state(text) == text
            && text.bytes().all(|byte| matches!(byte, b'\t' | b' '..=b'~'))
    };
    let state = take(TRACESTATE, is_state, "at most 512 bytes of printable ASCII")?;
    if parent.is_none() && state.is_some() {
        return Err(Refused::invalid_field(
            Field::Headers,
            "header tracestate needs a traceparent; give both or neither".to_owned(),
        ));
    }
    Ok(parent.into_iter().chain(state).collect())
}

fn check(request: &ScheduleWebhook, url: &WebhookUrl, is_allowed: bool) -> Result<(), Refused> {
    let bytes = request.body.as_slice().len();
    let (field, why) = if !is_allowed {
        (
            Field::Url,
            format!(
                "this node may not post to that URL of {}: its key `webhooks` must list a prefix of the URL, and the path must have no dot segment or encoded slash",
                url.origin
            ),
        )
    } else if request.id.len() > usize_of(MESSAGE_ID_BYTES_MAX) {
        (Field::WebhookId, format!("id has {} bytes; the limit is {MESSAGE_ID_BYTES_MAX}", request.id.len()))
    } else if request.if_known != IfKnown::Duplicate && request.id.is_empty() {
        (Field::WebhookId, "a replacement needs the id of the webhook that it replaces".to_owned())
    } else if request.if_known != IfKnown::Duplicate && !matches!(request.timing, WebhookTiming::Once(_)) {
        (Field::Replace, "only a single webhook can replace or debounce; a recurring one always replaces the schedule of its id"
            .to_owned())
    } else if bytes > BODY_BYTES_MAX {
        (Field::Body, format!("the body has {bytes} bytes; the limit is {BODY_BYTES_MAX}"))
    } else {
        return Ok(());
    };
    Err(Refused::invalid_field(field, why))
}

const TENANT_BYTES_MAX: usize = 128;
const BODY_BYTES_MAX: usize = 1 << 20;
const PARTIAL_OFFER: &str = "one of them may have the id, so this attempt has stored nothing; if the id always has the same \
    host and flow, send the header `chronon-allow-partial: true`";

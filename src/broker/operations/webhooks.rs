//! Schedules a webhook without a topic or an endpoint.
//!
//! Each origin gets a topic with one endpoint, and so its own circuit breaker, concurrency and dead
//! letters. The endpoint fixes the origin, and each event names its URL there.

use std::sync::Arc;

use chronon_core::catalog::ORIGIN_SCHEME;
use chronon_core::events::internal::EventData;
use chronon_core::events::{Due, EventName, MESSAGE_ID_BYTES_MAX};

use super::{access, endpoints, ids, schedules};
use crate::access::Viewer;
use crate::api::internal::{
    Field, Header, IfKnown, KnownTopic, Refused, Replaced, ScheduleWebhook, ScheduledWebhook, SetEndpoint,
    SetSchedule, WEBHOOK_ENDPOINT, WEBHOOK_TOPIC_PREFIX, WEBHOOK_URL_KEY, WebhookOutcome, WebhookTiming,
    WebhookUrl,
};
use crate::task::{Context, Step};
use crate::topics;
use crate::trace_context::{self, TRACEPARENT, TRACESTATE};
use crate::units::usize_of;

pub(crate) fn schedule(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    request: &ScheduleWebhook,
) -> Step<ScheduledWebhook> {
    let url = WebhookUrl::read(&request.url)?;
    let mut headers = request.headers.clone();
    let trace = take_trace_context(&mut headers)?;
    Header::check_all(&headers)?;
    check(request, &url)?;
    let id = match request.id.as_str() {
        "" => cx.once(|shared| format!("{:032x}", shared.scheduler.random_id()))?,
        id => id.to_owned(),
    };
    let mut event = EventData {
        name: EventName { partition_key: String::new(), message_id: id.clone() },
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
    let outcome = match request.timing.clone() {
        WebhookTiming::Once(due) => {
            let topic = prepare(cx, &url)?;
            let event = EventData { due, ..event };
            WebhookOutcome::Once(match request.if_known {
                IfKnown::Replace { rearms } => ids::replace_in(cx, &topic, &event, rearms)?,
                IfKnown::Duplicate => {
                    let partition = cx.placement().partition_for(&topic, &event);
                    Replaced {
                        receipt: topics::publish_all(cx, &partition, vec![event])?.swap_remove(0),
                        count: 0,
                    }
                }
            })
        }
        WebhookTiming::Recurring { cron, zone, every_ms, options } => {
            let (topic, name) = (url.topic.clone(), id.clone());
            prepare(cx, &url)?;
            WebhookOutcome::Recurring(schedules::set_in_any_topic(
                cx,
                viewer,
                &SetSchedule { topic, name, cron, zone, every_ms, event, options },
            )?)
        }
    };
    Ok(ScheduledWebhook { topic: url.topic, id, outcome })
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

fn check(request: &ScheduleWebhook, url: &WebhookUrl) -> Result<(), Refused> {
    let bytes = request.body.as_slice().len();
    let (field, why) = if !request.is_allowed {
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

/// Returns the topic of an origin, and creates it or its endpoint if necessary.
fn prepare(cx: &mut Context<'_>, url: &WebhookUrl) -> Step<Arc<KnownTopic>> {
    let is_served =
        |known: &Arc<KnownTopic>| known.topic.endpoints.iter().any(|of| of.origin() == Some(&url.origin));
    if let Some(known) = cx.once(|shared| shared.catalog.get(&url.topic).cloned())?.filter(is_served) {
        return Ok(known);
    }
    access::activate_for(cx, "schedule a webhook")?;
    let all = topics::list(cx)?;
    match all.iter().find(|known| known.name == url.topic) {
        Some(known) if is_served(known) => return Ok(Arc::clone(known)),
        Some(known) if known.topic.endpoints.iter().any(|of| of.name == WEBHOOK_ENDPOINT) => {
            return Err(Refused::invalid(format!(
                "topic {0} has an endpoint {WEBHOOK_ENDPOINT} with another target; reset it with `chronon endpoint set {0} {WEBHOOK_ENDPOINT}`",
                url.topic
            ))
            .into());
        }
        Some(_) => {}
        None if all.iter().filter(|known| known.name.starts_with(WEBHOOK_TOPIC_PREFIX)).count()
            >= ORIGINS_MAX =>
        {
            return Err(Refused::invalid(format!(
                "the limit of {ORIGINS_MAX} origins of scheduled webhooks has been reached; delete a topic whose name begins with {WEBHOOK_TOPIC_PREFIX}"
            ))
            .into());
        }
        None => drop(topics::create(cx, &url.topic, 1, cx.config().policy.config.clone())?),
    }
    let request = SetEndpoint {
        topic: url.topic.clone(),
        name: WEBHOOK_ENDPOINT.to_owned(),
        target: format!("{ORIGIN_SCHEME}{}", url.origin),
        ..SetEndpoint::default()
    };
    endpoints::in_turn(cx, &request.topic, &request.name, |cx| {
        // An earlier turn may have created it, perhaps with a secret.
        if !cx.once(|shared| shared.catalog.get(&url.topic).is_some_and(is_served))? {
            endpoints::store(cx, &request)?;
        }
        Ok(())
    })?;
    topics::existing(cx, &url.topic)
}

/// Each origin keeps a member in its consumer group. Concurrent calls may exceed this slightly.
const ORIGINS_MAX: usize = 256;
const BODY_BYTES_MAX: usize = 1 << 20;

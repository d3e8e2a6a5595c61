//! Schedules a webhook without a topic or an endpoint.
//!
//! Each origin gets a topic with one endpoint, and so its own circuit breaker, concurrency and dead
//! letters. The endpoint fixes the origin, and each event names its URL there.

use std::sync::Arc;

use chronon_core::catalog::ORIGIN_SCHEME;
use chronon_core::events::{Due, EventName, MESSAGE_ID_BYTES_MAX, NewEvent};

use super::{access, endpoints, ids, schedules};
use crate::api::{
    Header, IfKnown, KnownTopic, Refused, Replaced, ScheduleWebhook, ScheduledWebhook, SetEndpoint,
    SetSchedule, WEBHOOK_ENDPOINT, WEBHOOK_TOPIC_PREFIX, WEBHOOK_URL_KEY, WebhookOutcome, WebhookTiming,
    WebhookUrl,
};
use crate::task::{Context, Step};
use crate::units::usize_of;
use crate::{private_meta, topics};

pub(crate) fn schedule(cx: &mut Context<'_>, request: &ScheduleWebhook) -> Step<ScheduledWebhook> {
    let url = WebhookUrl::parse(&request.url)?;
    check(request, &url)?;
    let id = match request.id.as_str() {
        "" => cx.once(|shared| format!("{:032x}", shared.scheduler.random_id()))?,
        id => id.to_owned(),
    };
    let headers = (!request.headers.is_empty()).then(|| private_meta::headers_pair(&request.headers));
    let event = NewEvent {
        name: EventName { partition_key: String::new(), message_id: id.clone() },
        ordering_key: String::new(),
        due: Due::In(0),
        expires: request.expires,
        payload: request.body.clone(),
        meta: headers.into_iter().chain([(WEBHOOK_URL_KEY.to_owned(), url.text.clone())]).collect(),
        allow_duplicate: false,
    };
    let outcome = match request.timing.clone() {
        WebhookTiming::Once(due) => {
            let topic = prepare(cx, &url)?;
            let event = NewEvent { due, ..event };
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
                &SetSchedule { topic, name, cron, zone, every_ms, event, options },
            )?)
        }
    };
    Ok(ScheduledWebhook { topic: url.topic, id, outcome })
}

fn check(request: &ScheduleWebhook, url: &WebhookUrl) -> Result<(), Refused> {
    Header::check_all(&request.headers)?;
    let bytes = request.body.as_slice().len();
    let why = if !request.is_allowed {
        format!(
            "this node may not post to that URL of {}: its key `webhooks` must list a prefix of the URL, and the path must have no dot segment or encoded slash",
            url.origin
        )
    } else if request.id.len() > usize_of(MESSAGE_ID_BYTES_MAX) {
        format!("id has {} bytes; the limit is {MESSAGE_ID_BYTES_MAX}", request.id.len())
    } else if request.if_known != IfKnown::Duplicate && request.id.is_empty() {
        "a replacement needs the id of the webhook that it replaces".to_owned()
    } else if request.if_known != IfKnown::Duplicate && !matches!(request.timing, WebhookTiming::Once(_)) {
        "only a single webhook can replace or debounce; a recurring one always replaces the schedule of its id"
            .to_owned()
    } else if bytes > BODY_BYTES_MAX {
        format!("the body has {bytes} bytes; the limit is {BODY_BYTES_MAX}")
    } else {
        return Ok(());
    };
    Err(Refused::Invalid(why))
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
            return Err(Refused::Invalid(format!(
                "topic {} has an endpoint {WEBHOOK_ENDPOINT} with another target; remove it",
                url.topic
            ))
            .into());
        }
        Some(_) => {}
        None if all.iter().filter(|known| known.name.starts_with(WEBHOOK_TOPIC_PREFIX)).count()
            >= ORIGINS_MAX =>
        {
            return Err(Refused::Invalid(format!(
                "the limit of {ORIGINS_MAX} origins of scheduled webhooks has been reached; delete a topic whose name begins with {WEBHOOK_TOPIC_PREFIX}"
            ))
            .into());
        }
        None => drop(topics::create(cx, &url.topic, 1, cx.config().policy.config.clone())?),
    }
    let (topic, name) = (url.topic.clone(), WEBHOOK_ENDPOINT.to_owned());
    let target = format!("{ORIGIN_SCHEME}{}", url.origin);
    endpoints::set(cx, &SetEndpoint { topic, name, target, ..SetEndpoint::default() })?;
    topics::existing(cx, &url.topic)
}

/// Each origin keeps a member in its consumer group. Concurrent calls may exceed this slightly.
const ORIGINS_MAX: usize = 256;
const BODY_BYTES_MAX: usize = 1 << 20;

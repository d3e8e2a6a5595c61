//! Chooses the topic of a scheduled webhook, and creates it with its endpoint on first use.

use std::sync::Arc;

use chronon_core::types::Hash;
use chronon_db::events::EventName;
use chronon_text::shell_word;

use super::endpoints;
use crate::access::Viewer;
use crate::api::{
    Hosts, KnownTopic, Refused, SendWebhook, SetEndpoint, WEBHOOK_ENDPOINT, WEBHOOK_OVERFLOW_TOPIC,
    WEBHOOK_TENANT_PREFIX, WEBHOOK_URL_KEY, WebhookTiming, WebhookUrl,
};
use crate::operations::ids;
use crate::scheduler::id_of;
use crate::task::{Context, Step};
use crate::topics::{self, too_many_origins, too_many_tenants};

/// The topic of a webhook, and the scope of its id there.
#[derive(Clone)]
pub(super) struct Home {
    pub topic: Arc<KnownTopic>,
    pub partition_key: String,
}

/// Returns the topic of a URL's origin.
pub(super) fn of_origin(cx: &mut Context<'_>, url: &WebhookUrl) -> Step<Home> {
    let topic = prepare(cx, &url.topic)?.ok_or_else(|| too_many_origins(""))?;
    Ok(Home { topic, partition_key: String::new() })
}

pub(super) fn choose(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    request: &SendWebhook,
    (url, id): (&WebhookUrl, &str),
) -> Step<Home> {
    if !request.tenant.is_empty() {
        let topic = prepare(cx, &format!("{WEBHOOK_TENANT_PREFIX}{}", request.tenant))?
            .ok_or_else(too_many_tenants)?;
        return Ok(Home { topic, partition_key: String::new() });
    }
    // The name of a schedule has no scope.
    if !matches!(request.webhook.timing, WebhookTiming::Once(_)) {
        return of_origin(cx, url);
    }
    let identity = viewer.tenant().map_or("", |(name, _)| name.as_str());
    if !request.webhook.id.is_empty()
        && let Some(home) = stored_under_origin(cx, url, identity, id)?
    {
        return Ok(home);
    }
    let Some(topic) = prepare(cx, &url.topic)? else {
        if !viewer.publishes(WEBHOOK_OVERFLOW_TOPIC) {
            return Err(too_many_origins(&format!(
                ", or get the right `publish` on {WEBHOOK_OVERFLOW_TOPIC}"
            ))
            .into());
        }
        let topic = prepare(cx, WEBHOOK_OVERFLOW_TOPIC)?.expect("the shared topic has no limit");
        return Ok(Home { topic, partition_key: identity.to_owned() });
    };
    if request.webhook.id.is_empty() {
        return Ok(Home { topic, partition_key: String::new() });
    }
    let is_scoped = !identity.is_empty() && !continues_unscoped(cx, &topic, url, id)?;
    Ok(Home { topic, partition_key: if is_scoped { identity.to_owned() } else { String::new() } })
}

/// Finds a webhook that version 0.3.0 has stored in the shared topic, where its id also belongs to its origin.
fn stored_under_origin(
    cx: &mut Context<'_>,
    url: &WebhookUrl,
    identity: &str,
    id: &str,
) -> Step<Option<Home>> {
    let Some(topic) = topics::find(cx, WEBHOOK_OVERFLOW_TOPIC)? else { return Ok(None) };
    let hash = Hash::of_pieces(&[url.origin.as_bytes(), b" ", identity.as_bytes()]);
    let name = EventName { partition_key: format!("{:032x}", id_of(&hash)), message_id: id.to_owned() };
    let is_stored = !ids::find(cx, None, &topic.name, &name)?.events.is_empty();
    Ok(is_stored.then_some(Home { topic, partition_key: name.partition_key }))
}

/// Returns true if an administrator has allowed a tenant to post to any public host.
pub(super) fn reaches_public_hosts(cx: &mut Context<'_>, tenant: &str) -> Step<bool> {
    if tenant.is_empty() {
        return Ok(false);
    }
    let name = format!("{WEBHOOK_TENANT_PREFIX}{tenant}");
    let is_public = |known: &Arc<KnownTopic>| {
        known.topic.endpoints.iter().any(|endpoint| Hosts::of_target(&endpoint.target) == Some(Hosts::Public))
    };
    // A cache that is out of date does no harm, because the endpoint decides again before each post.
    Ok(cx.once(|shared| shared.catalog.get(&name).is_some_and(is_public))?
        || topics::find(cx, &name)?.as_ref().is_some_and(is_public))
}

/// Returns true if a call must use the id without a scope, as version 0.2.0 did. It may repeat a call from before the
/// upgrade.
fn continues_unscoped(
    cx: &mut Context<'_>,
    topic: &Arc<KnownTopic>,
    url: &WebhookUrl,
    id: &str,
) -> Step<bool> {
    let name = EventName { partition_key: String::new(), message_id: id.to_owned() };
    let named = ids::find(cx, None, &topic.name, &name)?;
    let Some((partition, report)) = named.events.first() else { return Ok(false) };
    let Some((_, stored)) = report.view.open else { return Ok(true) };
    Ok(cx
        .event(partition.group, stored)?
        .meta
        .iter()
        .any(|(key, value)| key == WEBHOOK_URL_KEY && *value == url.text))
}

/// Returns a topic of webhooks, and creates it or its endpoint if necessary. Returns `None` if there is no room for it.
fn prepare(cx: &mut Context<'_>, name: &str) -> Step<Option<Arc<KnownTopic>>> {
    let target = Hosts::target_of_topic(name)
        .ok_or_else(|| Refused::invalid(format!("topic {name} is not for webhooks")))?;
    let is_served = |known: &Arc<KnownTopic>| {
        let serves = |hosts: Hosts<'_>| hosts.are_many() || hosts.target() == target;
        known.topic.endpoints.iter().any(|endpoint| Hosts::of_target(&endpoint.target).is_some_and(serves))
    };
    if let Some(known) = cx.once(|shared| shared.catalog.get(name).cloned())?.filter(is_served) {
        return Ok(Some(known));
    }
    match topics::find(cx, name)? {
        Some(known) if is_served(&known) => return Ok(Some(known)),
        Some(known) if known.topic.endpoints.iter().any(|endpoint| endpoint.name == WEBHOOK_ENDPOINT) => {
            return Err(Refused::invalid(format!(
                "topic {name} has an endpoint {WEBHOOK_ENDPOINT} with another target; reset it with `chronon endpoint set {} {WEBHOOK_ENDPOINT}`",
 shell_word(name)
            ))
            .into());
        }
        Some(_) => {}
        None if topics::create_for_webhooks(cx, name)? => {}
        None => return Ok(None),
    }
    let request = SetEndpoint {
        topic: name.to_owned(),
        name: WEBHOOK_ENDPOINT.to_owned(),
        target: target.clone(),
        ..SetEndpoint::default()
    };
    endpoints::in_turn(cx, name, WEBHOOK_ENDPOINT, |cx| {
        // An earlier turn may have created it, perhaps with a secret.
        if !cx.once(|shared| shared.catalog.get(name).is_some_and(is_served))? {
            endpoints::store(cx, &request)?;
        }
        Ok(())
    })?;
    topics::existing(cx, name).map(Some)
}

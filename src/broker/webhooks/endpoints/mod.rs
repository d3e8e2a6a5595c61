//! Sets, removes and lists endpoints.

mod forward_cycles;

use std::ops::RangeInclusive;
use std::time::Duration;

use chronon_db::catalog::{CatalogCommand, Endpoint, ORIGIN_SCHEME, TOPIC_SCHEME};
use chronon_text::shell_word;

use super::endpoint_groups;
pub(crate) use super::endpoint_groups::Intake;
use crate::access::Viewer;
use crate::api::{
    EndpointState, Field, Header, Hosts, ListEndpoints, Refused, RemoveEndpoint, SetEndpoint,
    WEBHOOK_ENDPOINT, WebhookUrl, signing_key,
};
use crate::operations::groups;
use crate::task::{Catch, Context, Next, Step};
use crate::topics;

/// Runs a change once no other call on this node changes the endpoint. The task must run to its end.
///
/// A change reads the endpoint, and replaces all of it. Of concurrent ones, the catalog takes one, and all others
/// would have to start again.
pub(crate) fn in_turn<T>(
    cx: &mut Context<'_>,
    topic: &str,
    name: &str,
    change: impl FnOnce(&mut Context<'_>) -> Step<T>,
) -> Step<T> {
    let key = (topic.to_owned(), name.to_owned());
    let deadline = cx.now()? + cx.config().timeouts.request;
    cx.repeat((), |cx, ()| {
        if cx.once(|shared| shared.changing_endpoints.insert(key.clone()))? {
            return Ok(Next::Done);
        }
        if cx.now()? >= deadline {
            return Err(Refused::Overloaded(format!(
                "other calls are changing endpoint {name:.255}; try again"
            ))
            .into());
        }
        cx.sleep(TURN_PAUSE)?;
        Ok(Next::Again)
    })?;
    let result = change(cx).catch()?;
    cx.once(|shared| assert!(shared.changing_endpoints.remove(&key), "only its holder ends a turn"))?;
    Ok(result?)
}

pub(crate) fn set(cx: &mut Context<'_>, request: &SetEndpoint, intake: Intake<'_>) -> Step<Endpoint> {
    let is_guarded =
        cx.once(|shared| shared.access.state.is_enabled() || shared.config.clock_ahead.is_some())?;
    if Hosts::of_target(&request.target) == Some(Hosts::Public) && !is_guarded {
        let why = "without access control, any client could then post to any public host; run `chronon auth enable` first";
        return Err(Refused::invalid_field(Field::Target, why.to_owned()).into());
    }
    if topics::find(cx, &request.topic)?.is_none() {
        // An invalid call must not create the topic.
        let target = resolve_target(request, None)?;
        let serves_many = Hosts::of_target(&target).is_some_and(Hosts::are_many);
        forward_cycles::refuse_own_topic(&request.topic, &target)?;
        check(&SetEndpoint { target, ..request.clone() })?;
        // A tenant gets its secrets and its hosts before its first webhook.
        if serves_many && !topics::create_for_webhooks(cx, &request.topic)? {
            return Err(topics::too_many_tenants().into());
        }
    }
    change(cx, request, Some(intake), &|before| resolve_target(request, before))
}

/// Like [`set`], for a target that is settled. A backup may hold one that [`set`] refuses.
pub(crate) fn store(cx: &mut Context<'_>, request: &SetEndpoint) -> Step<Endpoint> {
    check(request)?;
    change(cx, request, None, &|_| Ok(request.target.clone()))
}

fn check(request: &SetEndpoint) -> Result<(), Refused> {
    if !request.secrets.iter().all(|secret| is_secret(secret)) {
        // Do not quote the secret: the error may be logged.
        let why = "invalid secret: it must be `whsec_` followed by the base64 of 24 to 64 bytes";
        return Err(Refused::invalid_field(Field::Secrets, why.to_owned()));
    }
    Header::check_all(request.headers.as_deref().unwrap_or_default())?;
    check_origin(request)
}

/// Merges a call into the endpoint as the catalog has it. `target` derives the target from that endpoint.
/// Without an `intake`, the endpoint takes its consumer group as it is, and any target.
fn change(
    cx: &mut Context<'_>,
    request: &SetEndpoint,
    intake: Option<Intake<'_>>,
    target: &dyn Fn(Option<&Endpoint>) -> Result<String, Refused>,
) -> Step<Endpoint> {
    topics::get(cx, &request.topic)?;
    let (known, (endpoint, is_new)) = topics::update(cx, &request.topic, |cx, topic| {
        let before = topic.endpoints.iter().find(|known| known.name == request.name);
        let request = SetEndpoint { target: target(before)?, ..request.clone() };
        check(&request)?;
        let endpoint = request.resolve(before);
        if let Some(intake) = intake
            && before.is_none_or(|before| before.target != endpoint.target)
        {
            forward_cycles::refuse(cx, &request.topic, &endpoint, intake.filter)?;
        }
        if before.is_none() {
            // A refused call must leave no group, which would keep every later event.
            endpoint.check_addition(&topic.endpoints).map_err(topics::catalog_refusal)?;
            groups::check_left_over(cx, &request.topic, &endpoint)?;
        }
        let has_headers = !endpoint.secrets.headers.is_empty();
        if has_headers {
            check_headers_fit(&request, before)?;
        }
        endpoint_groups::prepare(cx, &request.topic, (&endpoint, before.is_none()), intake)?;
        let command = CatalogCommand::SetEndpoint { topic: request.topic, endpoint: endpoint.clone() };
        Ok((command, (endpoint, before.is_none())))
    })?;
    // Create the group now, so that events that become ready before posting starts are not missed.
    // It may also be left over from an earlier endpoint of the same name.
    let made = topics::across_splits(cx, &known, |cx, partitions| {
        topics::alter_endpoint_groups(cx, partitions, &endpoint)?;
        let options = endpoint_groups::options(cx, &known, &endpoint)?;
        groups::make(cx, partitions, &endpoint.group(), &options)
    })
    .catch()?;
    // A call on another node may have made the group meanwhile. The endpoint would post in that group's mode.
    if is_new
        && matches!(made, Err(Refused::Invalid(_)))
        && let Err(conflict @ Refused::Invalid(_)) =
            groups::check_left_over(cx, &request.topic, &endpoint).catch()?
    {
        remove(cx, &RemoveEndpoint { topic: request.topic.clone(), name: request.name.clone() })?;
        return Err(conflict.into());
    }
    made?;
    // Another call may have added the rest of a cycle meanwhile. At least one of the two sees that here.
    if is_new
        && let Some(intake) = intake
        && let Err(cycle @ Refused::Invalid(_)) =
            forward_cycles::refuse(cx, &request.topic, &endpoint, intake.filter).catch()?
    {
        remove(cx, &RemoveEndpoint { topic: request.topic.clone(), name: request.name.clone() })?;
        return Err(cycle.into());
    }
    Ok(endpoint)
}

pub(crate) fn remove(cx: &mut Context<'_>, RemoveEndpoint { topic, name }: &RemoveEndpoint) -> Step<()> {
    topics::change(
        cx,
        topic,
        &CatalogCommand::RemoveEndpoint { topic: topic.clone(), endpoint: name.clone() },
    )?;
    Ok(())
}

/// Lists the endpoints that the caller may change. A URL often holds a secret.
pub(crate) fn list(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    request: &ListEndpoints,
) -> Step<Vec<EndpointState>> {
    let all = topics::list(cx)?;
    let statuses = cx.statuses()?;
    let mut states = Vec::new();
    let named = all.iter().filter(|known| request.topic.as_ref().is_none_or(|topic| known.name == *topic));
    for known in named.filter(|known| viewer.manages(&known.name)) {
        for endpoint in &known.topic.endpoints {
            let reports =
                statuses.values().flatten().flat_map(|node| node.endpoints.iter().map(|of| (node.node, of)));
            let own = reports.filter(|(_, of)| of.topic == known.name && of.endpoint == endpoint.name);
            let breaker =
                own.max_by_key(|(_, of)| (of.breaker, of.failures)).map(|(node, of)| (node, of.clone()));
            states.push(EndpointState { topic: known.name.clone(), endpoint: endpoint.clone(), breaker });
        }
    }
    Ok(states)
}

/// Returns the target that a call gives or keeps. Refuses one that would misroute or double scheduled
/// webhooks.
fn resolve_target(request: &SetEndpoint, before: Option<&Endpoint>) -> Result<String, Refused> {
    let SetEndpoint { topic, name, target, .. } = request;
    // The name counts too, because the consumer group and its webhooks outlive a removed endpoint.
    let posts_webhooks = name == WEBHOOK_ENDPOINT || before.is_some_and(|before| before.origin().is_some());
    let required = Hosts::target_of_topic(topic);
    let serves_many =
        |target: &str| Hosts::are_many_in(topic) && Hosts::of_target(target).is_some_and(Hosts::are_many);
    let why = match (required, before) {
        (Some(required), _) if posts_webhooks => {
            let kept = before.map(|before| &before.target).filter(|_| target.is_empty()).unwrap_or(target);
            if serves_many(kept) {
                return Ok(kept.clone());
            }
            if target.is_empty() || *target == required {
                return Ok(required);
            }
            format!(
                "endpoint {name} posts each scheduled webhook to its own URL, so its target must stay {required}; \
                 leave the target out, as in `chronon endpoint set {} {} --secret SECRET`",
                shell_word(topic),
                shell_word(name)
            )
        }
        (Some(required), _) if *target == required || serves_many(target) => format!(
            "endpoint {name} would post each scheduled webhook a second time; change the existing endpoint with \
             `chronon endpoint set {} {WEBHOOK_ENDPOINT}`",
            shell_word(topic)
        ),
        _ if !target.is_empty() => return Ok(target.clone()),
        (_, Some(before)) => return Ok(before.target.clone()),
        (_, None) => format!(
            "topic {topic} has no endpoint {name}, and a new one needs a target; give a URL or topic:NAME"
        ),
    };
    Err(Refused::invalid_field(Field::Target, why))
}

/// Refuses an endpoint that lets events choose their URL, except in the topic of its origin.
fn check_origin(SetEndpoint { topic, target, .. }: &SetEndpoint) -> Result<(), Refused> {
    let fits = match Hosts::of_target(target) {
        None => true,
        Some(Hosts::Origin(origin)) => {
            WebhookUrl::read(origin).is_ok_and(|url| url.origin == origin && url.topic == *topic)
        }
        Some(Hosts::Listed | Hosts::Public) => Hosts::are_many_in(topic),
    };
    if fits {
        return Ok(());
    }
    Err(Refused::invalid_field(
        Field::Target,
        format!(
            "only the topic of a scheduled webhook has a target that begins with {ORIGIN_SCHEME}; give a URL"
        ),
    ))
}

/// Refuses headers for a target that cannot have them, and stored ones for another receiver.
fn check_headers_fit(request: &SetEndpoint, before: Option<&Endpoint>) -> Result<(), Refused> {
    let origin = |target: &str| target.split('/').take(3).collect::<Vec<_>>().join("/").to_ascii_lowercase();
    let is_moved = before.is_some_and(|before| origin(&before.target) != origin(&request.target));
    let why = if request.target.starts_with(TOPIC_SCHEME) {
        "an endpoint that forwards to a topic has no headers; leave them out"
    } else if is_moved && request.headers.is_none() {
        "the endpoint's headers would go to another host; give them again, or remove them"
    } else {
        return Ok(());
    };
    Err(Refused::invalid_field(Field::Headers, why.to_owned()))
}

pub(super) fn is_secret(secret: &str) -> bool {
    signing_key(secret).is_some_and(|key| KEY_BYTES.contains(&key.len()))
}

const TURN_PAUSE: Duration = Duration::from_millis(20);
/// The lengths of a signing key that Standard Webhooks allows.
const KEY_BYTES: RangeInclusive<usize> = 24..=64;

#[cfg(test)]
mod tests {
    use super::is_secret;

    #[test]
    fn invalid_secrets_are_rejected() {
        for nonsense in ["", "whsec_", "whsec_short", "not base64 at all, whatever one thinks of it"] {
            assert!(!is_secret(nonsense), "{nonsense}");
        }
    }
}

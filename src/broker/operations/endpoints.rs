//! Sets, removes and lists endpoints.

use std::ops::RangeInclusive;

use chronon_core::catalog::{CatalogCommand, Endpoint};

use super::groups;
use crate::access::Viewer;
use crate::api::{EndpointState, ListEndpoints, Refused, RemoveEndpoint, SetEndpoint, signing_key};
use crate::task::{Context, Step};
use crate::topics;

pub(crate) fn set(cx: &mut Context<'_>, request: &SetEndpoint) -> Step<Endpoint> {
    if !request.secrets.iter().all(|secret| is_secret(secret)) {
        // Do not quote the secret: the error may be logged.
        let why = "invalid secret: it must be `whsec_` followed by the base64 of 24 to 64 bytes";
        return Err(Refused::Invalid(why.to_owned()).into());
    }
    topics::get(cx, &request.topic)?;
    // The cached topic may have older endpoints.
    let before = topics::existing(cx, &request.topic)?;
    let endpoint = request.resolve(before.topic.endpoints.iter().find(|known| known.name == request.name));
    let command = CatalogCommand::SetEndpoint { topic: request.topic.clone(), endpoint: endpoint.clone() };
    let known = topics::change(cx, &request.topic, &command)?;
    // Create the group now, so that events that become ready before posting starts are not missed.
    // It may also be left over from an earlier endpoint of the same name.
    cx.each(&cx.placement().partitions(&known), |cx, partition| {
        topics::alter_endpoint_group(cx, partition, &endpoint)?;
        groups::make(cx, partition, &endpoint.group(), &endpoint.group_options())
    })?;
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

fn is_secret(secret: &str) -> bool {
    signing_key(secret).is_some_and(|key| KEY_BYTES.contains(&key.len()))
}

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

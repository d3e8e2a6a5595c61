//! Creates the topics of scheduled webhooks, within their limits.

use std::sync::Arc;

use super::catalog;
use crate::api::{
    Field, Hosts, KnownTopic, Refused, WEBHOOK_OVERFLOW_TOPIC, WEBHOOK_TENANT_PREFIX, WEBHOOK_TOPIC_PREFIX,
};
use crate::task::{Context, Step};

/// Creates the topic of an origin or a tenant. Returns false if there is no room for it.
pub(crate) fn create_for_webhooks(cx: &mut Context<'_>, name: &str) -> Step<bool> {
    let has_room = has_room_for(cx, name)?;
    if has_room {
        catalog::create(cx, name, 1, cx.config().policy.config.clone())?;
    }
    Ok(has_room)
}

/// Lists the topics of all webhooks without a tenant, with a linearizable read.
pub(crate) fn list_origins(cx: &mut Context<'_>) -> Step<Vec<Arc<KnownTopic>>> {
    // The prefix covers both schemes, and passes over the tenants.
    let mut all = catalog::list_with_prefix(cx, &format!("{WEBHOOK_TOPIC_PREFIX}http"))?.to_vec();
    all.extend(catalog::find(cx, WEBHOOK_OVERFLOW_TOPIC)?);
    Ok(all)
}

fn has_room_for(cx: &mut Context<'_>, name: &str) -> Step<bool> {
    if name == WEBHOOK_OVERFLOW_TOPIC {
        return Ok(true);
    }
    let is_tenant = Hosts::are_many_in(name);
    let is_alike = |known: &&Arc<KnownTopic>| {
        known.name.starts_with(WEBHOOK_TOPIC_PREFIX) && Hosts::are_many_in(&known.name) == is_tenant
    };
    let most = if is_tenant { TENANTS_MAX } else { ORIGINS_MAX };
    // Each webhook to a further origin comes here, and a listing of the catalog is too slow for that.
    let is_overflowing = cx.once(|shared| {
        !is_tenant
            && shared.catalog.get(WEBHOOK_OVERFLOW_TOPIC).is_some()
            && shared.catalog.topics().filter(is_alike).count() >= most
    })?;
    Ok(!is_overflowing && catalog::list(cx)?.iter().filter(is_alike).count() < most)
}

pub(crate) fn too_many_origins(other_remedy: &str) -> Refused {
    Refused::invalid(format!(
        "the limit of {ORIGINS_MAX} origins of scheduled webhooks has been reached; give a tenant, delete a topic whose name \
         begins with {WEBHOOK_TOPIC_PREFIX}{other_remedy}"
    ))
}

pub(crate) fn too_many_tenants() -> Refused {
    let why = format!(
        "the limit of {TENANTS_MAX} tenants of webhooks has been reached; delete a topic whose name begins with {WEBHOOK_TENANT_PREFIX}"
    );
    Refused::invalid_field(Field::Named("tenant"), why)
}

/// Each such topic keeps a member in its consumer group. Concurrent calls may exceed these limits slightly.
const ORIGINS_MAX: usize = 256;
const TENANTS_MAX: usize = 2000;

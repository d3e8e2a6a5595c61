//! Judges one call by the broker's copy of the access state: finds the caller's identity, and
//! compares its rights with the call's needs.

use std::borrow::Cow;
use std::sync::Arc;

use chronon_core::types::{Nanos, Timestamp};
use chronon_db::catalog::PARTITIONS_MAX;
use chronon_db::catalog::access::{AccessState, Action, Identity};

use crate::api::{
    Claims, Credential, INTENT_TOPIC_PREFIX, Need, OVERVIEW, Refused, Request, Target, WEBHOOK_TENANT_PREFIX,
    WebhookUrl,
};
use crate::shared::Shared;
use crate::units::{nanos, usize_of};

/// An authenticated caller.
#[derive(Clone, Copy, Debug)]
pub(super) struct Principal<'a> {
    pub name: &'a String,
    pub identity: &'a Identity,
}

/// The caller of a task, for listings. The default, for an unchecked call, sees everything.
#[derive(Clone, Debug, Default)]
pub(crate) struct Viewer(Option<Arc<(String, Identity)>>);

/// Returns the caller of a call that may go ahead, or `None` if the call needs no check.
pub(super) fn check<'a>(
    shared: &'a Shared,
    credential: &'a Credential,
    request: &Request,
) -> Result<Option<Principal<'a>>, Refused> {
    // It began while all was allowed. Its progress comes from the front end, never from the client.
    if matches!(request, Request::Restore(restore) if restore.progress.enables_access) {
        return Ok(None);
    }
    let access = &shared.access;
    let mut is_usable = access.is_usable(shared.now(), shared.config.timeouts.access_age_max);
    if let Request::Administer(call) = request {
        match (call.is_certified, access.state.is_enabled()) {
            // Operators must be able to repair a cluster whose catalog has no quorum, so the holder of
            // a certificate is judged by the last copy, however old it is.
            (true, true) => is_usable = true,
            (true, false) => return Ok(None),
            (false, false) if is_usable => return Err(Refused::Unauthenticated(NO_CERTIFICATE.to_owned())),
            (false, _) => {}
        }
    }
    if is_usable && !access.state.is_enabled() {
        return Ok(None);
    }
    let Some(first) = request.find_need(|_| true) else { return Ok(None) };
    if !is_usable {
        // A node that has started without a quorum can still report its status, unless it has any
        // sign of access control.
        let has_recovered = shared.status.group(shared.placement.catalog).is_some() && !shared.is_placed();
        return if first == OVERVIEW && has_recovered && access.seems_unused() {
            Ok(None)
        } else {
            Err(stale())
        };
    }
    let caller = authenticate(shared, credential)?;
    if let Some(unmet) = request.find_need(|need| authorize(shared, caller, *need).is_err()) {
        authorize(shared, caller, unmet)?;
    }
    Ok(Some(caller))
}

/// The error for a call that the broker cannot judge.
pub(super) fn stale() -> Refused {
    Refused::Unavailable(
        "this node cannot read the cluster's access rules from the catalog; retry on another node".to_owned(),
    )
}

/// Finds the identity that a credential proves now.
pub(super) fn authenticate<'a>(
    shared: &'a Shared,
    credential: &'a Credential,
) -> Result<Principal<'a>, Refused> {
    let state = &*shared.access.state;
    let now = wall_time(shared);
    let refuse = |why: &str| Refused::Unauthenticated(why.to_owned());
    let named = |name: &'a String, accepts: fn(&Identity) -> bool| {
        state
            .identities()
            .get(name)
            .filter(|known| accepts(known))
            .map(|identity| Principal { name, identity })
    };
    match credential {
        Credential::None => Err(refuse(NO_TOKEN)),
        Credential::Token(hash) => match state.token(hash) {
            Some(token) if token.has_expired(now) => Err(refuse("the token has expired; get a new one")),
            token => token
                .and_then(|token| named(&token.identity, |_| true))
                .ok_or_else(|| refuse("the token is unknown or revoked; get a new one")),
        },
        Credential::Jwt(claims) => {
            check_claims(state, claims, now).map_err(refuse)?;
            named(&claims.subject, |identity| identity.accepts_jwt)
                .ok_or_else(|| refuse("the JWT's subject is not an identity that accepts JWTs"))
        }
        Credential::Certificate(name) => {
            named(name, |identity| identity.accepts_certificate).ok_or_else(|| {
                refuse(&format!(
                    "the client certificate names no identity that accepts certificates, so {NO_TOKEN}"
                ))
            })
        }
        Credential::Rejected(why) => Err(refuse(why)),
        Credential::Unverified => {
            Err(Refused::Unavailable("access control was enabled during this call; call again".to_owned()))
        }
    }
}

pub(super) fn wall_time(shared: &Shared) -> Timestamp {
    Timestamp::from_nanos(nanos(shared.scheduler.wall).as_nanos())
}

/// Returns true if a call names a partition whose topic the broker has not cached.
pub(super) fn names_unknown_partition(shared: &Shared, request: &Request) -> bool {
    let is_unknown = |need: &Need<'_>| match need {
        Need::Sight(target) | Need::Right(_, target, _) => topic_of(shared, *target).is_err(),
        Need::Identity | Need::AnyOf(..) | Need::Somewhere(..) | Need::Worker | Need::Admin => false,
    };
    request.find_need(is_unknown).is_some()
}

fn check_claims(state: &AccessState, claims: &Claims, now: Timestamp) -> Result<(), &'static str> {
    let is_trusted = state.jwt_issuer().is_some_and(|trusted| {
        trusted.issuer == claims.issuer
            && trusted.audience == claims.audience
            && trusted.keys.contains(&claims.key)
    });
    if !is_trusted {
        Err("the JWT's issuer or key is no longer trusted; get a new one")
    } else if now.after(NOT_BEFORE_LEEWAY) < claims.not_before {
        Err("the JWT is not valid yet; check the clocks of its issuer and of this node")
    } else if now >= claims.expires {
        Err("the JWT has expired; get a new one")
    } else {
        Ok(())
    }
}

pub(super) fn authorize(
    shared: &Shared,
    Principal { name, identity }: Principal<'_>,
    need: Need<'_>,
) -> Result<(), Refused> {
    let is_met = match need {
        _ if identity.is_admin => true,
        Need::Identity => true,
        Need::Somewhere(action, group) => identity.may_somewhere(action, Some(group)),
        Need::Worker => identity.rights.iter().any(|right| right.action.writes()),
        Need::Sight(target) => topic_of(shared, target)?.is_none_or(|topic| identity.sees_topic(&topic)),
        Need::Right(action, target, group) => match topic_of(shared, target)? {
            // Brokers act on the contents of such a topic.
            Some(topic) if topic.starts_with(INTENT_TOPIC_PREFIX) => false,
            Some(topic) => identity.may(action, &topic, group),
            None => identity.may_everywhere(action, group),
        },
        Need::AnyOf(actions, topic, group) => {
            !topic.starts_with(INTENT_TOPIC_PREFIX)
                && actions.iter().any(|action| identity.may(*action, topic, group))
        }
        Need::Admin => false,
    };
    if is_met { Ok(()) } else { Err(Refused::Denied(format!("identity {name} lacks {need}"))) }
}

/// Returns the only topic of a target, or `None` if it can mean any. A topic's number is never
/// reused, so the cache cannot give a wrong answer.
fn topic_of<'a>(shared: &'a Shared, target: Target<'a>) -> Result<Option<Cow<'a, str>>, Refused> {
    let id = match target {
        Target::Topic(name) => return Ok(Some(name.into())),
        Target::Webhook(url) => return WebhookUrl::read(url).map(|url| Some(url.topic.into())),
        Target::Tenant(name) => return Ok(Some(format!("{WEBHOOK_TENANT_PREFIX}{name}").into())),
        Target::All => return Ok(None),
        Target::Partition(id) => id,
    };
    // All topics share ChronosDB's partition ids.
    if shared.config.policy.numbers_from_zero && usize_of(id) < shared.placement.groups.len() {
        return Ok(None);
    }
    let known = u32::try_from(id).ok().and_then(|id| shared.catalog.by_number(id / PARTITIONS_MAX));
    known.map(|known| Some(known.name.as_str().into())).ok_or_else(|| Refused::no_partition(id))
}

impl Viewer {
    pub(super) fn of(caller: Option<Principal<'_>>) -> Self {
        Self(caller.map(|Principal { name, identity }| Arc::new((name.clone(), identity.clone()))))
    }

    /// Returns the caller's name and identity, unless the call was not checked.
    pub(crate) fn caller(&self) -> Option<&(String, Identity)> {
        self.0.as_deref()
    }

    /// Like [`Self::caller`], unless that is an administrator.
    pub(crate) fn tenant(&self) -> Option<&(String, Identity)> {
        self.caller().filter(|(_, identity)| !identity.is_admin)
    }

    /// Returns true if the caller has proved to be an administrator.
    pub(crate) fn is_admin(&self) -> bool {
        self.caller().is_some_and(|(_, identity)| identity.is_admin)
    }

    pub(crate) fn sees_topic(&self, topic: &str) -> bool {
        self.caller().is_none_or(|(_, identity)| identity.sees_topic(topic))
    }

    pub(crate) fn sees_group(&self, topic: &str, group: &str) -> bool {
        self.caller().is_none_or(|(_, identity)| identity.sees_group(topic, group))
    }

    pub(crate) fn reads(&self, topic: &str) -> bool {
        self.caller().is_none_or(|(_, identity)| identity.may(Action::Read, topic, None))
    }

    pub(crate) fn fetches(&self, topic: &str) -> bool {
        self.caller().is_none_or(|(_, identity)| identity.may_fetch(topic))
    }

    pub(crate) fn publishes(&self, topic: &str) -> bool {
        self.caller().is_none_or(|(_, identity)| identity.may(Action::Publish, topic, None))
    }

    pub(crate) fn manages(&self, topic: &str) -> bool {
        self.caller().is_none_or(|(_, identity)| identity.may(Action::Manage, topic, None))
    }
}

/// Issuers set `nbf` to the time of issue, by a clock that may be ahead of this node's.
const NOT_BEFORE_LEEWAY: Nanos = Nanos::from_secs(60);
const NO_TOKEN: &str =
    "this cluster needs a token: pass --token or CHRONON_TOKEN, or the header `authorization: Bearer TOKEN`";
const NO_CERTIFICATE: &str = "access control is off, so the requests port needs an administrator's certificate; \
    give --tls-certificate and --tls-key from `chronon tls issue --admin NAME`";

//! Enables access control, and manages identities and tokens.

use std::ops::Bound;
use std::time::Duration;

use chronon_core::collections::sorted::Order as _;
use chronon_core::types::NodeId;
use chronon_db::catalog::access::{
    AccessAnswer, AccessCommand, AccessError, Allotment, Identity, JwtIssuer, Token, TokenId,
};

use crate::access::{Viewer, refresh};
use crate::api::{
    AccessDescription, CreateToken, DeleteIdentity, EnableAccess, GetScramKeys, KeySource, ListIdentities,
    Page, Refused, RevokeToken, SetIdentity, SetJwtIssuer, SetScramKeys,
};
use crate::task::{Context, Next, Step, refused};
use crate::units::millis;
use crate::{cluster, placement, topics};

pub(crate) fn enable(cx: &mut Context<'_>, request: &EnableAccess) -> Step<Token> {
    enable_by(cx, &AccessCommand::Enable { hash: request.hash }).and_then(added)
}

/// Turns checking on. Every member must first have applied an access command: from then on its broker
/// refuses calls unless it can read the access state, so none can miss the change.
pub(crate) fn enable_by(cx: &mut Context<'_>, command: &AccessCommand) -> Step<Option<Token>> {
    topics::seek_newest_schema(cx, cx.placement().catalog)?;
    // No identity has the empty name, so this changes only the revision.
    let first = AccessCommand::DeleteIdentity { name: String::new() };
    let executed = cx.execute_in_catalog::<AccessAnswer>(|| first.body())?;
    let (first_op, _) = executed.map_err(|failure| refused(&failure))?;
    retry(cx, |cx| {
        let statuses = cx.statuses()?;
        let catalog = cx.placement().catalog;
        let has_applied = |node| {
            let mut groups = statuses.get(&NodeId::new(node)).into_iter().flatten().flat_map(|of| &of.groups);
            groups.any(|report| report.group == catalog.get() && report.applied >= first_op.get())
        };
        let Ok(members) = cluster::latest_report(&statuses, catalog).map(|report| &report.members) else {
            return Ok(Some(
                "no node that holds the catalog answers; see `chronon cluster status`".to_owned(),
            ));
        };
        let unconfirmed = placement::guard_access(cx)?.map(NodeId::get);
        Ok(members.iter().map(|member| member.node).find(|node| !has_applied(*node)).or(unconfirmed).map(
            |node| {
                format!(
                    "node {node} does not answer or lags, and would go on without checks; start or remove it"
                )
            },
        ))
    })?;
    execute(cx, command)
}

pub(crate) fn disable(cx: &mut Context<'_>) -> Step<()> {
    if refresh(cx)?.state.is_enabled() {
        execute(cx, &AccessCommand::Disable)?;
    }
    Ok(())
}

pub(crate) fn describe(cx: &mut Context<'_>, viewer: &Viewer) -> Step<AccessDescription> {
    let state = refresh(cx)?.state;
    Ok(AccessDescription {
        is_enabled: state.is_enabled(),
        caller: viewer.caller().cloned(),
        allotment: viewer.caller().map(|(name, _)| state.allotment(name)).unwrap_or_default(),
        jwt_issuer: state.jwt_issuer().map(|trusted| trusted.issuer.clone()),
    })
}

pub(crate) fn set_identity(cx: &mut Context<'_>, request: &SetIdentity) -> Step<()> {
    let SetIdentity { name, identity, allotment } = request.clone();
    let command = if allotment == Allotment::default() {
        AccessCommand::SetIdentity { name, identity }
    } else {
        check_takes_allotment(&identity)?;
        AccessCommand::SetAllottedIdentity { name, identity, allotment }
    };
    execute(cx, &command).map(drop)
}

pub(crate) fn list_identities(
    cx: &mut Context<'_>,
    request: &ListIdentities,
) -> Step<Page<(String, Identity, Allotment)>> {
    let state = refresh(cx)?.state;
    let mut rest = state.identities().range(Bound::Excluded(&request.page));
    let page = rest.by_ref().take(cx.config().limits.page_items(IDENTITIES_PER_PAGE));
    let rows: Vec<_> =
        page.map(|(name, identity)| (name.clone(), identity.clone(), state.allotment(name))).collect();
    let next = rest.next().and(rows.last()).map(|(name, ..)| name.clone()).unwrap_or_default();
    Ok(Page { rows, next })
}

pub(crate) fn delete_identity(cx: &mut Context<'_>, DeleteIdentity { name }: &DeleteIdentity) -> Step<()> {
    if !refresh(cx)?.state.identities().contains_key(name) {
        return Err(Refused::NotFound(format!("no such identity: {name}")).into());
    }
    execute(cx, &AccessCommand::DeleteIdentity { name: name.clone() }).map(drop)
}

pub(crate) fn create_token(cx: &mut Context<'_>, request: &CreateToken) -> Step<Token> {
    let CreateToken { hash, name, identity, allotment, lifetime } = request.clone();
    let command = match identity {
        Some(identity) if allotment != Allotment::default() => {
            check_takes_allotment(&identity)?;
            AccessCommand::AddAllottedToken { hash, name, identity, allotment, lifetime }
        }
        identity => AccessCommand::AddToken { hash, name, identity, lifetime },
    };
    added(execute(cx, &command)?)
}

pub(crate) fn list_tokens(cx: &mut Context<'_>) -> Step<Vec<Token>> {
    Ok(refresh(cx)?.state.tokens().values().cloned().collect())
}

pub(crate) fn revoke_token(cx: &mut Context<'_>, RevokeToken { id }: &RevokeToken) -> Step<Token> {
    let revoked = execute(cx, &AccessCommand::RevokeToken(*id))?;
    let unknown = || Refused::NotFound(format!("no such token: {id}; `chronon token list` shows the ids"));
    Ok(revoked.ok_or_else(unknown)?)
}

pub(crate) fn set_scram_keys(cx: &mut Context<'_>, SetScramKeys { id, keys }: &SetScramKeys) -> Step<Token> {
    let token = execute(cx, &AccessCommand::SetScramKeys(*id, keys.clone()))?;
    Ok(token.ok_or_else(|| Refused::NotFound(format!("no such token: {id}")))?)
}

pub(crate) fn scram_keys(cx: &mut Context<'_>, GetScramKeys { user }: &GetScramKeys) -> Step<Vec<Token>> {
    let state = refresh(cx)?.state;
    let now_ms = cx.wall_ms()?;
    let named = TokenId::parse(user);
    let own = state.tokens().iter().filter(|(id, token)| Some(**id) == named || token.identity == *user);
    let is_usable =
        |token: &&Token| !token.scram.0.is_empty() && token.expires.is_none_or(|at| millis(at) > now_ms);
    let mut tokens: Vec<Token> = own.map(|(_, token)| token).filter(is_usable).cloned().collect();
    tokens.order_by_key(|token| std::cmp::Reverse(token.created));
    Ok(tokens)
}

/// Answers from the broker's copy, because anybody can make this call.
pub(crate) fn jwt_issuer(cx: &mut Context<'_>) -> Step<Option<JwtIssuer>> {
    let copy = cx.once(|shared| shared.access.current_at.map(|_| shared.access.clone()))?;
    Ok(copy.map_or_else(|| refresh(cx), Ok)?.state.jwt_issuer().cloned())
}

pub(crate) fn set_jwt_issuer(cx: &mut Context<'_>, request: &SetJwtIssuer) -> Step<()> {
    let command = match (request.issuer.clone(), request.source.clone()) {
        (issuer, KeySource::Given) => AccessCommand::SetJwtIssuer(issuer),
        (Some(issuer), KeySource::Url(url)) => AccessCommand::FollowJwtKeys { issuer, url, replaces: None },
        (Some(issuer), KeySource::Rotation { url, replaces }) => {
            AccessCommand::FollowJwtKeys { issuer, url, replaces: Some(*replaces) }
        }
        (None, KeySource::Url(_) | KeySource::Rotation { .. }) => {
            return Err(Refused::invalid("keys from a URL need an issuer".to_owned()).into());
        }
    };
    execute(cx, &command).map(drop)
}

/// Repeats `attempt` while it returns an obstacle, and fails with one that lasts.
fn retry(cx: &mut Context<'_>, attempt: impl Fn(&mut Context<'_>) -> Step<Option<String>>) -> Step<()> {
    let deadline = cx.now()? + OBSTACLE_TIMEOUT;
    cx.repeat((), |cx, ()| {
        let Some(obstacle) = attempt(cx)? else { return Ok(Next::Done) };
        if cx.now()? >= deadline {
            return Err(Refused::invalid(format!("cannot set up access control: {obstacle}")).into());
        }
        cx.sleep(cluster::PAUSE)?;
        Ok(Next::Again)
    })
}

/// Executes a command, and lets this broker enforce it before the caller gets the answer.
fn execute(cx: &mut Context<'_>, command: &AccessCommand) -> Step<Option<Token>> {
    let catalog = cx.placement().catalog;
    if command.grants_newest_right() {
        topics::require_newest_schema(cx, catalog)?;
    } else {
        topics::seek_newest_schema(cx, catalog)?;
    }
    let executed = cx.execute_in_catalog::<AccessAnswer>(|| command.body())?;
    let (_, answer) = executed.map_err(|failure| refused(&failure))?;
    let token = answer.map_err(|error| match error {
        AccessError::UnknownIdentity => Refused::NotFound(error.to_string()),
        _ => Refused::invalid(error.to_string()),
    })?;
    cx.attempt("read the access rules", refresh)?;
    Ok(token)
}

fn check_takes_allotment(identity: &Identity) -> Result<(), Refused> {
    if identity.is_admin {
        let why = "an administrator has no quota of partitions or dedicated groups; leave them out";
        return Err(Refused::invalid(why.to_owned()));
    }
    Ok(())
}

fn added(token: Option<Token>) -> Step<Token> {
    Ok(token.ok_or_else(|| Refused::Unavailable("the catalog answered without the new token".to_owned()))?)
}

/// The time that a member gets to apply an entry.
const OBSTACLE_TIMEOUT: Duration = Duration::from_secs(2);
/// A page of the largest identities has less than 2 MiB.
const IDENTITIES_PER_PAGE: usize = 100;

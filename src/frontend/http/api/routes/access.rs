//! Turns access control on and off, and manages identities, tokens and the JWT issuer.

use std::fmt::Write as _;

use chronon_core::types::Hash;
use chronon_db::catalog::access::{self, Allotment, JwtIssuer, Pattern, TokenId};
use serde::{Deserialize, Serialize};

use crate::http::api::context::Context;
use crate::http::api::model::content::{Raw, random};
use crate::http::api::model::numbers::{Count, Uint64};
use crate::http::api::model::paging::{ListQuery, next_page};
use crate::http::api::model::times::{DateTime, Span, long};
use crate::http::api::problem::Problem;
use crate::http::api::reply::{Created, Json};
use crate::http::api::route::{Nothing, Route};
use crate::shared::access::read_key_set;
use crate::shared::access::scram;
use crate::shared::timestamps::unix_ms;
use chronon_broker::api::{
    CreateToken, DeleteIdentity, DescribeAccess, DisableAccess, EnableAccess, KeySource, ListIdentities,
    ListTokens, RevokeToken, SetIdentity, SetJwtIssuer,
};
use chronon_wire::proto::{TOKEN_DIGITS, TOKEN_PREFIX};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new("GET /v1/me", "getMe", "Show the caller, its rights, the node and the cluster's time", me),
        Route::new(
            "POST /v1/auth/enable",
            "enableAuth",
            "Turn access control on, and get the first token",
            enable,
        ),
        Route::new("POST /v1/auth/disable", "disableAuth", "Turn access control off", disable),
        Route::new("PUT /v1/auth/jwt", "setJwtIssuer", "Accept the JWTs of an issuer", set_jwt),
        Route::new("DELETE /v1/auth/jwt", "deleteJwtIssuer", "Accept no JWTs", delete_jwt),
        Route::new("GET /v1/identities", "listIdentities", "List identities", list_identities),
        Route::new(
            "PUT /v1/identities/{name}",
            "setIdentity",
            "Create an identity, or replace its rights",
            set_identity,
        ),
        Route::new(
            "DELETE /v1/identities/{name}",
            "deleteIdentity",
            "Delete an identity with its tokens",
            delete_identity,
        ),
        Route::new("GET /v1/tokens", "listTokens", "List tokens, without their secrets", list_tokens),
        Route::new("POST /v1/tokens", "createToken", "Create a token", create_token),
        Route::new("DELETE /v1/tokens/{id}", "revokeToken", "Revoke a token", revoke_token),
    ]
}

/// The caller and the node.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Me {
    /// True while access control is on.
    auth_enabled: bool,
    /// The caller. It is null while access control is off, and everything is allowed then.
    identity: Option<Identity>,
    /// The issuer whose JWTs are accepted.
    jwt_issuer: Option<String>,
    /// The URL of that issuer's keys, if it has one. Only administrators see it.
    jwt_keys_url: Option<String>,
    /// True on a node that was started with `--dev`, whose clock can be advanced.
    dev: bool,
    /// True if the first use of a topic creates it.
    creates_topics: bool,
    /// The cluster's time, as this node knows it.
    time: DateTime,
    node: Uint64,
    version: &'static str,
}

/// A user or a program.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Identity {
    name: String,
    /// True for an administrator, who has every right.
    admin: bool,
    rights: Vec<Right>,
    quota: Quota,
    accepts_jwt: bool,
    accepts_certificate: bool,
}

/// The rights and quotas of an identity. The default is none.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
struct IdentityInput {
    admin: bool,
    rights: Vec<Right>,
    quota: Quota,
    /// True to accept a JWT whose subject is the identity's name.
    accepts_jwt: bool,
    /// True to accept a client certificate whose holder has the identity's name.
    accepts_certificate: bool,
}

/// The permission for one action.
#[derive(Deserialize, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct Right {
    action: Action,
    /// A name, or a prefix and `*`.
    #[cfg_attr(test, schema(example = "orders*"))]
    topics: String,
    /// The consumer groups, in the same form. The default is `*`.
    groups: Option<String>,
}

/// A class of calls. `manage` includes the others.
#[derive(Deserialize, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
enum Action {
    Publish,
    Consume,
    Read,
    Manage,
    /// Read `/metrics` and `/status`. Its `topics` must be `*`.
    Monitor,
    /// Declare, change, run and delete recurring schedules.
    Schedule,
}

/// The limits of an identity on each node. 0 means no limit.
#[derive(Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
struct Quota {
    /// Requests a second.
    requests: Count,
    /// Published bytes a second.
    bytes: Count,
    connections: Count,
    /// Scheduled and unsettled events in the topics that it may publish to.
    pending: Count,
    /// Partitions of the topics that it may create, in the whole cluster. 0 means the default share.
    partitions: Count,
    /// Dedicated consensus groups of those topics. With 0, it may found none.
    dedicated_groups: Count,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct IdentityQuery {
    /// The `next_page` of the previous response.
    page: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct IdentityPage {
    identities: Vec<Identity>,
    next_page: Option<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct TokenInput {
    /// The name of the identity.
    identity: String,
    /// Rights with which to create the identity. Without them, it must exist.
    rights: Option<Vec<Right>>,
    /// The token's lifetime. The default is no limit.
    expires_in: Option<Span>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Token {
    id: String,
    identity: String,
    created: DateTime,
    expires: Option<DateTime>,
    /// The secret, for `Authorization: Bearer`. Only the answer that creates the token has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct TokenList {
    tokens: Vec<Token>,
    next_page: Option<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct JwtInput {
    issuer: String,
    audience: String,
    /// The issuer's JSON Web Key Set.
    #[cfg_attr(test, schema(value_type = Object, required = false))]
    jwks: Option<Raw>,
    /// Instead of `jwks`, the URL from which the nodes fetch it, now and after each rotation.
    jwks_url: Option<String>,
}

async fn me(cx: Context, _: Nothing, _: Nothing) -> Result<Json<Me>, Problem> {
    let access = cx.call(DescribeAccess).await?;
    let config = &cx.gateway().config;
    Ok(Json(Me {
        jwt_keys_url: cx.gateway().keys.url_for(&access),
        auth_enabled: access.is_enabled,
        identity: access.caller.map(|(name, identity)| Identity::of((name, identity, access.allotment))),
        jwt_issuer: access.jwt_issuer,
        dev: config.clock_ahead.is_some(),
        creates_topics: config.policy.creates_topics,
        time: DateTime(unix_ms(cx.now())),
        node: Uint64(config.node.get()),
        version: env!("CARGO_PKG_VERSION"),
    }))
}

async fn enable(cx: Context, _: Nothing, _: Nothing) -> Result<Created<Token>, Problem> {
    let (secret, hash) = draw_secret()?;
    let token = cx.call(EnableAccess { hash }).await?;
    scram::add_first_keys(&cx.gateway().broker, &token, &secret).await;
    Ok(Created(Token { token: Some(secret), ..Token::of(token) }))
}

async fn disable(cx: Context, _: Nothing, _: Nothing) -> Result<(), Problem> {
    Ok(cx.call(DisableAccess).await?)
}

async fn set_jwt(
    cx: Context,
    _: Nothing,
    JwtInput { issuer, audience, jwks, jwks_url }: JwtInput,
) -> Result<(), Problem> {
    match (jwks, jwks_url) {
        (Some(jwks), None) => {
            let keys = read_key_set(jwks.get()).map_err(|why| Problem::invalid("jwks", why))?;
            let issuer = Some(JwtIssuer { issuer, audience, keys });
            Ok(cx.call(SetJwtIssuer { issuer, source: KeySource::Given }).await?)
        }
        (None, Some(url)) => Ok(cx.gateway().keys.trust(cx.credential(), issuer, audience, &url).await?),
        (None, None) | (Some(_), Some(_)) => {
            Err(Problem::invalid("jwks", "give either `jwks` or `jwks_url`"))
        }
    }
}

async fn delete_jwt(cx: Context, _: Nothing, _: Nothing) -> Result<(), Problem> {
    Ok(cx.call(SetJwtIssuer { issuer: None, source: KeySource::Given }).await?)
}

async fn list_identities(
    cx: Context,
    query: IdentityQuery,
    _: Nothing,
) -> Result<Json<IdentityPage>, Problem> {
    let page = cx.call(ListIdentities { page: query.page.unwrap_or_default() }).await?;
    Ok(Json(IdentityPage {
        identities: page.rows.into_iter().map(Identity::of).collect(),
        next_page: next_page(page.next),
    }))
}

async fn set_identity(cx: Context, _: Nothing, input: IdentityInput) -> Result<(), Problem> {
    let allotment = Allotment::new(input.quota.partitions.0, input.quota.dedicated_groups.0);
    Ok(cx.call(SetIdentity { name: cx.path("name"), identity: input.into_identity(), allotment }).await?)
}

async fn delete_identity(cx: Context, _: Nothing, _: Nothing) -> Result<(), Problem> {
    Ok(cx.call(DeleteIdentity { name: cx.path("name") }).await?)
}

async fn list_tokens(cx: Context, query: ListQuery, _: Nothing) -> Result<Json<TokenList>, Problem> {
    let all = cx.call(ListTokens).await?;
    let (tokens, next_page) = query.cut(all.into_iter().map(Token::of), |token| token.id.clone())?;
    Ok(Json(TokenList { tokens, next_page }))
}

async fn create_token(cx: Context, _: Nothing, input: TokenInput) -> Result<Created<Token>, Problem> {
    let (secret, hash) = draw_secret()?;
    let lifetime = long("expires_in", input.expires_in)?;
    let identity =
        input.rights.map(|rights| IdentityInput { rights, ..IdentityInput::default() }.into_identity());
    let allotment = Allotment::default();
    let token = cx.call(CreateToken { hash, name: input.identity, identity, allotment, lifetime }).await?;
    scram::add_keys(&token, &secret, |call| cx.call(call)).await;
    Ok(Created(Token { token: Some(secret), ..Token::of(token) }))
}

async fn revoke_token(cx: Context, _: Nothing, _: Nothing) -> Result<Json<Token>, Problem> {
    // Do not quote the value: it may be the secret itself.
    let invalid = || Problem::invalid("id", "it must be the 16 hexadecimal digits of a token's `id`");
    Ok(Json(Token::of(
        cx.call(RevokeToken { id: TokenId::parse(&cx.path("id")).ok_or_else(invalid)? }).await?,
    )))
}

fn draw_secret() -> Result<(String, Hash), Problem> {
    let mut secret = TOKEN_PREFIX.to_owned();
    for byte in random::<{ TOKEN_DIGITS / 2 }>()? {
        write!(secret, "{byte:02x}").expect("writing to a string cannot fail");
    }
    let hash = Hash::of(secret.as_bytes());
    Ok((secret, hash))
}

impl Token {
    fn of(token: access::Token) -> Self {
        let created = DateTime::of(token.created);
        let expires = token.expires.map(DateTime::of);
        Self {
            id: TokenId::of(&token.hash).to_string(),
            identity: token.identity,
            created,
            expires,
            token: None,
        }
    }
}

impl Identity {
    fn of((name, identity, allotment): (String, access::Identity, Allotment)) -> Self {
        let access::Identity { is_admin, rights, quota, accepts_certificate, accepts_jwt } = identity;
        let right = |access::Right { action, topics, groups }| {
            let action = match action {
                access::Action::Publish => Action::Publish,
                access::Action::Consume => Action::Consume,
                access::Action::Read => Action::Read,
                access::Action::Manage => Action::Manage,
                access::Action::Monitor => Action::Monitor,
                access::Action::Schedule => Action::Schedule,
            };
            Right { action, topics: topics.0, groups: Some(groups.0) }
        };
        let quota = Quota {
            requests: Count(quota.requests_per_s),
            bytes: Count(quota.bytes_per_s),
            connections: Count(quota.connections),
            pending: Count(quota.pending_events),
            partitions: Count(allotment.partitions),
            dedicated_groups: Count(allotment.groups),
        };
        Self {
            name,
            admin: is_admin,
            rights: rights.into_iter().map(right).collect(),
            quota,
            accepts_jwt,
            accepts_certificate,
        }
    }
}

impl IdentityInput {
    fn into_identity(self) -> access::Identity {
        let Self { admin, rights, quota, accepts_jwt, accepts_certificate } = self;
        let right = |Right { action, topics, groups }| {
            let action = match action {
                Action::Publish => access::Action::Publish,
                Action::Consume => access::Action::Consume,
                Action::Read => access::Action::Read,
                Action::Manage => access::Action::Manage,
                Action::Monitor => access::Action::Monitor,
                Action::Schedule => access::Action::Schedule,
            };
            access::Right {
                action,
                topics: Pattern(topics),
                groups: groups.map_or_else(Pattern::all, Pattern),
            }
        };
        let quota = access::Quota {
            requests_per_s: quota.requests.0,
            bytes_per_s: quota.bytes.0,
            connections: quota.connections.0,
            pending_events: quota.pending.0,
        };
        let rights = rights.into_iter().map(right).collect();
        access::Identity { is_admin: admin, rights, quota, accepts_certificate, accepts_jwt }
    }
}

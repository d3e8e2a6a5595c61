//! `AccessService`: enables access control, and manages identities, tokens and the JWT issuer.

use chronon_core::types::{Hash, Timestamp};
use chronon_db::catalog::access::{
    Action, Allotment, Identity, JwtIssuer, Pattern, Quota, Right, Token, TokenId,
};
use tonic::{Request, Response, Status};

use crate::grpc::pages::Pager;
use crate::grpc::service::{Api, given, respond};
use crate::shared::access::{read_key_set, scram};
use crate::shared::convert::{signed, span};
use chronon_broker::api::{
    CreateToken, DeleteIdentity, DescribeAccess, DisableAccess, EnableAccess, KeySource, ListIdentities,
    ListTokens, RevokeToken, SetIdentity, SetJwtIssuer,
};
use chronon_wire::proto::ext::access_service_server::AccessService;
use chronon_wire::proto::ext::{self, AccessChanged, TokenInfo};
use chronon_wire::proto::{TOKEN_DIGITS, TOKEN_PREFIX};

#[tonic::async_trait]
impl AccessService for Api {
    async fn enable(
        &self,
        request: Request<ext::EnableAccessRequest>,
    ) -> Result<Response<TokenInfo>, Status> {
        let secret = request.into_inner().secret;
        let token = self.ask(EnableAccess { hash: hash_of(&secret)? }).await?;
        scram::add_first_keys(&self.0.broker, &token, &secret).await;
        Ok(Response::new(token_info(token)))
    }

    async fn disable(
        &self,
        _request: Request<ext::DisableAccessRequest>,
    ) -> Result<Response<AccessChanged>, Status> {
        respond(self.call(DisableAccess).await.map(|()| AccessChanged {}))
    }

    async fn describe(
        &self,
        _request: Request<ext::DescribeAccessRequest>,
    ) -> Result<Response<ext::AccessDescription>, Status> {
        let described = self.ask(DescribeAccess).await?;
        let is_admin = described.caller.as_ref().is_some_and(|(_, identity)| identity.is_admin);
        Ok(Response::new(ext::AccessDescription {
            warnings: if is_admin { self.0.status.security_warnings() } else { Vec::new() },
            jwt_keys_url: self.0.keys.url_for(&described).unwrap_or_default(),
            enabled: described.is_enabled,
            caller: described
                .caller
                .map(|(name, identity)| write_identity((name, identity, described.allotment))),
            jwt_issuer: described.jwt_issuer.unwrap_or_default(),
        }))
    }

    async fn set_identity(&self, request: Request<ext::Identity>) -> Result<Response<AccessChanged>, Status> {
        let call = read_identity(request.into_inner())?;
        respond(self.call(call).await.map(|()| AccessChanged {}))
    }

    async fn list_identities(
        &self,
        request: Request<ext::ListIdentitiesRequest>,
    ) -> Result<Response<ext::ListIdentitiesResponse>, Status> {
        let page = self.ask(ListIdentities { page: request.into_inner().page }).await?;
        let identities = page.rows.into_iter().map(write_identity).collect();
        Ok(Response::new(ext::ListIdentitiesResponse { identities, next_page: page.next }))
    }

    async fn delete_identity(
        &self,
        request: Request<ext::DeleteIdentityRequest>,
    ) -> Result<Response<AccessChanged>, Status> {
        respond(
            self.call(DeleteIdentity { name: request.into_inner().name }).await.map(|()| AccessChanged {}),
        )
    }

    async fn create_token(
        &self,
        request: Request<ext::CreateTokenRequest>,
    ) -> Result<Response<TokenInfo>, Status> {
        let ext::CreateTokenRequest { secret, identity, lifetime_ms } = request.into_inner();
        let SetIdentity { name, identity, allotment } =
            read_identity(identity.ok_or_else(|| Status::invalid_argument("identity is required"))?)?;
        let identity = Some(identity)
            .filter(|identity| *identity != Identity::default() || allotment != Allotment::default());
        let lifetime = (lifetime_ms > 0).then(|| span(lifetime_ms));
        let token =
            self.ask(CreateToken { hash: hash_of(&secret)?, name, identity, allotment, lifetime }).await?;
        scram::add_keys(&token, &secret, |call| self.call(call)).await;
        Ok(Response::new(token_info(token)))
    }

    async fn list_tokens(
        &self,
        request: Request<ext::ListTokensRequest>,
    ) -> Result<Response<ext::ListTokensResponse>, Status> {
        let wanted = request.into_inner();
        let pager = Pager::new(wanted.limit, &wanted.page)?;
        let tokens = self.ask(ListTokens).await?.into_iter().map(token_info);
        let page = pager.cut(tokens.map(|token| (token.id.clone(), token)));
        Ok(Response::new(ext::ListTokensResponse { tokens: page.rows, next_page: page.next }))
    }

    async fn revoke_token(
        &self,
        request: Request<ext::RevokeTokenRequest>,
    ) -> Result<Response<TokenInfo>, Status> {
        // Do not quote the value: it may be the secret itself.
        let why = "id must be the 16 hexadecimal digits that `chronon token list` shows";
        let id = TokenId::parse(&request.into_inner().id).ok_or_else(|| Status::invalid_argument(why))?;
        respond(self.call(RevokeToken { id }).await.map(token_info))
    }

    async fn set_jwt_issuer(
        &self,
        request: Request<ext::SetJwtIssuerRequest>,
    ) -> Result<Response<AccessChanged>, Status> {
        let is_off = *request.get_ref() == ext::SetJwtIssuerRequest::default();
        let ext::SetJwtIssuerRequest { issuer, audience, key_set, key_set_url } = request.into_inner();
        let changed = if is_off {
            self.call(SetJwtIssuer { issuer: None, source: KeySource::Given }).await
        } else if key_set_url.is_empty() {
            let keys = read_key_set(&key_set).map_err(Status::invalid_argument)?;
            let issuer = Some(JwtIssuer { issuer, audience, keys });
            self.call(SetJwtIssuer { issuer, source: KeySource::Given }).await
        } else if key_set.is_empty() {
            self.0.keys.trust(self.credential(), issuer, audience, &key_set_url).await
        } else {
            return Err(Status::invalid_argument("give either key_set or key_set_url"));
        };
        respond(changed.map(|()| AccessChanged {}))
    }
}

/// Hashes a new secret. A fast hash is safe only for 256 random bits, so no other form is taken.
fn hash_of(secret: &str) -> Result<Hash, Status> {
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    match secret.strip_prefix(TOKEN_PREFIX) {
        Some(digits) if digits.len() == TOKEN_DIGITS && digits.bytes().all(is_digit) => {
            Ok(Hash::of(secret.as_bytes()))
        }
        _ => Err(Status::invalid_argument(format!(
            "secret must be `{TOKEN_PREFIX}` and {TOKEN_DIGITS} random hexadecimal digits in lower case"
        ))),
    }
}

fn token_info(token: Token) -> TokenInfo {
    let ms = |at: Timestamp| signed(at.as_nanos() / 1_000_000);
    TokenInfo {
        id: TokenId::of(&token.hash).to_string(),
        identity: token.identity,
        created_ts: ms(token.created),
        expires_ts: token.expires.map_or(0, ms),
    }
}

fn read_identity(wanted: ext::Identity) -> Result<SetIdentity, Status> {
    let ext::Identity { name, admin, rights, quota, accepts_certificate, accepts_jwt } = wanted;
    let ext::Quota { requests_per_s, bytes_per_s, connections, pending_events, partitions, dedicated_groups } =
        quota.unwrap_or_default();
    let quota = Quota { requests_per_s, bytes_per_s, connections, pending_events };
    let rights = rights.into_iter().map(read_right).collect::<Result<_, _>>()?;
    let identity = Identity { is_admin: admin, rights, quota, accepts_certificate, accepts_jwt };
    Ok(SetIdentity { name, identity, allotment: Allotment::new(partitions, dedicated_groups) })
}

fn read_right(right: ext::Right) -> Result<Right, Status> {
    let action = match right.action() {
        ext::right::Action::Publish => Action::Publish,
        ext::right::Action::Consume => Action::Consume,
        ext::right::Action::Read => Action::Read,
        ext::right::Action::Manage => Action::Manage,
        ext::right::Action::Monitor => Action::Monitor,
        ext::right::Action::Schedule => Action::Schedule,
        ext::right::Action::Unspecified => {
            return Err(Status::invalid_argument(
                "a right's action must be PUBLISH, CONSUME, READ, MANAGE, MONITOR or SCHEDULE",
            ));
        }
    };
    let groups = given(right.consumer_groups).map_or_else(Pattern::all, Pattern);
    Ok(Right { action, topics: Pattern(right.topics), groups })
}

fn write_identity((name, identity, allotment): (String, Identity, Allotment)) -> ext::Identity {
    let Identity { is_admin, rights, quota, accepts_certificate, accepts_jwt } = identity;
    let Quota { requests_per_s, bytes_per_s, connections, pending_events } = quota;
    let quota = Some(ext::Quota {
        requests_per_s,
        bytes_per_s,
        connections,
        pending_events,
        partitions: allotment.partitions,
        dedicated_groups: allotment.groups,
    });
    let rights = rights.into_iter().map(write_right).collect();
    ext::Identity { name, admin: is_admin, rights, quota, accepts_certificate, accepts_jwt }
}

fn write_right(Right { action, topics, groups }: Right) -> ext::Right {
    let action = match action {
        Action::Publish => ext::right::Action::Publish,
        Action::Consume => ext::right::Action::Consume,
        Action::Read => ext::right::Action::Read,
        Action::Manage => ext::right::Action::Manage,
        Action::Monitor => ext::right::Action::Monitor,
        Action::Schedule => ext::right::Action::Schedule,
    };
    ext::Right { action: action.into(), topics: topics.0, consumer_groups: groups.0 }
}

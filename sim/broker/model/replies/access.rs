//! The replies about access control and about the cluster itself.

use chronon_broker::api::{
    AccessDescription, ClusterState, ClusterTime, CreateToken, GetScramKeys, KeySource, ListIdentities, Page,
    SetJwtIssuer, SetScramKeys,
};
use chronon_db::catalog::access::{AccessState, Allotment, Identity, JwtIssuer, Token};

use super::super::rights::Viewer;
use super::Judge;
use crate::time::{MILLISECOND, WorldTime};

impl Judge<'_> {
    /// Checks that the access state has satisfied `holds` at some time during the call.
    #[track_caller]
    pub(super) fn access_became(&mut self, holds: impl Fn(&AccessState) -> bool) {
        let is_true = self.window.catalogs().any(|catalog| holds(&catalog.access));
        self.expect_in_catalog(is_true, || "an access state that agrees with the reply".to_owned());
    }

    pub(super) fn set_jwt_issuer(&mut self, call: &SetJwtIssuer) {
        let issuer = call.issuer.as_ref();
        self.access_became(|access| {
            let stored = (access.jwt_issuer(), access.jwt_keys_url());
            match &call.source {
                KeySource::Given => stored == (issuer, None),
                KeySource::Url(url) => stored == (issuer, Some(url)),
                // A rotation does nothing once another change has come first.
                KeySource::Rotation { url, replaces } => {
                    stored.0 == issuer || stored != (Some(replaces), Some(url))
                }
            }
        });
    }

    /// A broker answers from its copy, however old that is.
    pub(super) fn get_jwt_issuer(&mut self, issuer: Option<&JwtIssuer>) {
        let mut catalogs = self.window.logs.catalogs.since(WorldTime::ZERO);
        let is_true = catalogs.any(|catalog| catalog.access.jwt_issuer() == issuer);
        self.expect(is_true, || format!("an issuer that was set, not {issuer:?}"));
    }

    pub(super) fn describe_access(&mut self, description: &AccessDescription) {
        self.access_became(|access| {
            access.is_enabled() == description.is_enabled
                && access.jwt_issuer().map(|issuer| &issuer.issuer) == description.jwt_issuer.as_ref()
                && description.caller.iter().all(|(name, _)| access.allotment(name) == description.allotment)
        });
        let is_caller = self.some_viewer(|viewer| *viewer == Viewer(description.caller.clone()));
        self.expect(is_caller, || format!("the caller, not {description:?}"));
    }

    pub(super) fn list_identities(
        &mut self,
        call: &ListIdentities,
        page: &Page<(String, Identity, Allotment)>,
    ) {
        self.access_became(|access| {
            let later = access.identities().iter().filter(|(name, _)| **name > call.page);
            let count = if page.next.is_empty() { usize::MAX } else { page.rows.len() };
            later.take(count).eq(page.rows.iter().map(|(name, identity, _)| (name, identity)))
                && page.rows.iter().all(|(name, _, allotment)| access.allotment(name) == *allotment)
        });
    }

    pub(super) fn create_token(&mut self, call: &CreateToken, token: &Token) {
        let expires = call.lifetime.map(|lifetime| token.created.after(lifetime));
        self.expect(
            token.hash == call.hash && token.identity == call.name && token.expires == expires,
            || format!("the token as it was asked for, not {token:?}"),
        );
        self.access_became(|access| access.token(&call.hash) == Some(token));
    }

    pub(super) fn set_scram_keys(&mut self, call: &SetScramKeys, token: &Token) {
        self.expect(token.scram == call.keys, || format!("the keys, not {token:?}"));
        self.access_became(|access| access.tokens().get(&call.id) == Some(token));
    }

    pub(super) fn get_scram_keys(&mut self, call: &GetScramKeys, tokens: &[Token]) {
        let lives_at = |token: &Token, wall_ms: i64| {
            token.expires.is_none_or(|expires| (expires.as_nanos() / MILLISECOND) as i64 > wall_ms)
        };
        let wall_ms = self.wall_ms.clone();
        self.access_became(|access| {
            let usable = || {
                access
                    .tokens()
                    .values()
                    .filter(|token| token.identity == call.user && !token.scram.0.is_empty())
            };
            tokens
                .iter()
                .all(|token| usable().any(|known| known == token) && lives_at(token, *wall_ms.start()))
                && usable().all(|token| tokens.contains(token) || !lives_at(token, *wall_ms.end()))
        });
        let is_ordered = tokens.is_sorted_by(|token, next| token.created >= next.created);
        self.expect(is_ordered, || format!("the newest token first, not {tokens:?}"));
    }

    pub(super) fn get_clock(&mut self, time: ClusterTime) {
        let wall_ms = self.wall_ms.clone();
        self.expect(wall_ms.contains(&time.now_ms) && time.ahead.is_zero() && !time.can_advance, || {
            format!("a time in {wall_ms:?}, not {time:?}")
        });
    }

    pub(super) fn cluster_status(&mut self, state: &ClusterState) {
        let catalog = self.window.logs.catalog_group.get();
        for (report, kind) in &state.groups {
            let is_true = *kind == if report.group == catalog { "catalog" } else { "events" };
            self.expect(is_true, || format!("the kind of group {}, not {kind}", report.group));
        }
    }
}

//! Draws credentials, and the calls about access control.

use std::sync::Arc;

use chronon_broker::api::{
    Administer, Authorize, Claims, ConnectionId, CreateToken, Credential, DeleteIdentity, DescribeAccess,
    DisableAccess, EnableAccess, GetJwtIssuer, GetScramKeys, KeySource, ListIdentities, ListTokens,
    RevokeToken, SetIdentity, SetJwtIssuer, SetScramKeys, WatchCredential,
};
use chronon_core::types::{Hash, Nanos};
use chronon_db::catalog::access::{
    AccessCommand, AccessState, Action, Allotment, Identity, JwtAlgorithm, JwtIssuer, JwtKey, Pattern, Quota,
    Right, SavedAccess, TokenId,
};

use super::super::model::Window;
use super::super::names::{MIX_PREFIX, admin_token};
use super::scene::Scene;
use crate::time::WorldTime;

/// Draws the credential of a call. Most are the administrator's, so that the other calls get their turn.
pub(super) fn credential(scene: &mut Scene<'_>) -> Credential {
    let known = scene.memory.tokens.iter().map(|serial| hash_of(*serial));
    let valid: Vec<Hash> = known.filter(|hash| scene.logs.catalog().access.token(hash).is_some()).collect();
    match scene.draw.below(if scene.is_steady { 60 } else { 24 }) {
        0 => token(scene).map_or(Credential::None, Credential::Token),
        1..=4 | 9..=11 if !valid.is_empty() => Credential::Token(*scene.draw.pick(&valid)),
        5 | 6 => {
            let JwtIssuer { issuer, audience, mut keys } = issuer(scene);
            let not_before =
                scene.recent_time().after(Nanos::from_secs(*scene.draw.pick(&[0, 0, 0, 30, 100])));
            let expires = scene.recent_time().after(Nanos::from_secs(*scene.draw.pick(&[4, 100])));
            let key = keys.swap_remove(0);
            Credential::Jwt(Arc::new(Claims {
                subject: name(scene),
                issuer,
                audience,
                key,
                not_before,
                expires,
            }))
        }
        7 => Credential::Certificate(Arc::new(name(scene))),
        8 if scene.one_in(4) => Credential::Rejected(Arc::new("the signature is wrong".to_owned())),
        _ => Credential::Token(admin_token()),
    }
}

pub(super) fn authorize(scene: &mut Scene<'_>) -> Option<Authorize> {
    let connection = ConnectionId(scene.serial());
    Some(Authorize { method: "Generated".to_owned(), connection, shows_cluster: scene.draw.coin() })
}

pub(super) fn watch_credential(_: &mut Scene<'_>) -> Option<WatchCredential> {
    Some(WatchCredential)
}

pub(super) fn administer(scene: &mut Scene<'_>) -> Option<Administer> {
    Some(Administer { client: "192.0.2.1:1".to_owned(), is_certified: scene.draw.coin() })
}

pub(super) fn get_jwt_issuer(_: &mut Scene<'_>) -> Option<GetJwtIssuer> {
    Some(GetJwtIssuer)
}

pub(super) fn set_jwt_issuer(scene: &mut Scene<'_>) -> Option<SetJwtIssuer> {
    if scene.one_in(5) {
        return Some(SetJwtIssuer { issuer: None, source: KeySource::Given });
    }
    let url = scene.text(&["https://issuer.invalid/keys", "https://other.invalid/keys"]);
    let source = match scene.draw.below(3) {
        0 => KeySource::Given,
        1 => KeySource::Url(url),
        _ => KeySource::Rotation { url, replaces: Box::new(issuer(scene)) },
    };
    Some(SetJwtIssuer { issuer: Some(issuer(scene)), source })
}

pub(super) fn enable(scene: &mut Scene<'_>) -> Option<EnableAccess> {
    (!scene.has_officer).then(|| EnableAccess { hash: admin_token() })
}

pub(super) fn disable(scene: &mut Scene<'_>) -> Option<DisableAccess> {
    (!scene.has_officer).then_some(DisableAccess)
}

pub(super) fn describe(_: &mut Scene<'_>) -> Option<DescribeAccess> {
    Some(DescribeAccess)
}

pub(super) fn set_identity(scene: &mut Scene<'_>) -> Option<SetIdentity> {
    let name = name(scene);
    let identity = identity(scene);
    Some(SetIdentity { name, allotment: allotment(scene, &identity), identity })
}

pub(super) fn list_identities(scene: &mut Scene<'_>) -> Option<ListIdentities> {
    Some(ListIdentities { page: if scene.one_in(3) { name(scene) } else { String::new() } })
}

pub(super) fn delete_identity(scene: &mut Scene<'_>) -> Option<DeleteIdentity> {
    Some(DeleteIdentity { name: name(scene) })
}

pub(super) fn create_token(scene: &mut Scene<'_>) -> Option<CreateToken> {
    let serial = scene.serial();
    scene.memory.tokens.push(serial);
    let name = name(scene);
    let is_known = scene.logs.catalog().access.identities().contains_key(&name);
    let identity = (is_known == scene.one_in(8)).then(|| identity(scene));
    Some(CreateToken {
        hash: hash_of(serial),
        name,
        lifetime: scene.maybe_span(4, &[1000, 5000]),
        allotment: identity.as_ref().map_or(Allotment::default(), |identity| allotment(scene, identity)),
        identity,
    })
}

pub(super) fn list_tokens(_: &mut Scene<'_>) -> Option<ListTokens> {
    Some(ListTokens)
}

pub(super) fn revoke_token(scene: &mut Scene<'_>) -> Option<RevokeToken> {
    Some(RevokeToken { id: TokenId::of(&token(scene)?) })
}

pub(super) fn set_scram_keys(scene: &mut Scene<'_>) -> Option<SetScramKeys> {
    Some(SetScramKeys { id: TokenId::of(&token(scene)?), keys: scene.payload() })
}

pub(super) fn get_scram_keys(scene: &mut Scene<'_>) -> Option<GetScramKeys> {
    Some(GetScramKeys { user: name(scene) })
}

/// Draws the access state of a backup: an earlier state of this cluster, with a token that it has never had.
pub(super) fn saved(scene: &mut Scene<'_>) -> Vec<SavedAccess> {
    let catalogs = Window { logs: scene.logs, since: WorldTime::ZERO }.catalogs();
    let states: Vec<_> =
        catalogs.map(|catalog| &catalog.access).filter(|state| state.revision() > 0).collect();
    if states.is_empty() {
        return Vec::new();
    }
    let mut state = AccessState::clone(states[scene.draw.below(states.len() as u64) as usize]);
    let serial = scene.serial();
    scene.memory.tokens.push(serial);
    let name = name(scene);
    let identity = (!state.identities().contains_key(&name)).then(|| identity(scene));
    let add = AccessCommand::AddToken { hash: hash_of(serial), name, identity, lifetime: None };
    state.execute(add, scene.recent_time()).expect("the token is new, and its identity is valid");
    let mut parts = state.saved();
    parts.retain(|part| match part {
        SavedAccess::Identity { name, .. } => name.starts_with(MIX_PREFIX),
        SavedAccess::Issuer(..) | SavedAccess::Enabled => true,
    });
    parts
}

pub(super) fn name(scene: &mut Scene<'_>) -> String {
    format!("{MIX_PREFIX}user-{}", scene.draw.below(2))
}

/// Returns one of the newest tokens.
fn token(scene: &mut Scene<'_>) -> Option<Hash> {
    let age = scene.draw.below(3) as usize;
    scene.memory.tokens.iter().rev().nth(age).map(|serial| hash_of(*serial))
}

fn hash_of(serial: u64) -> Hash {
    Hash::of(format!("{MIX_PREFIX}token-{serial}").as_bytes())
}

fn identity(scene: &mut Scene<'_>) -> Identity {
    let mut limit = |choices: &[u64]| scene.maybe(10, choices).unwrap_or(0);
    let quota = Quota {
        requests_per_s: limit(&[1, 5]),
        bytes_per_s: limit(&[100, 1000]),
        connections: limit(&[1, 2]),
        pending_events: limit(&[2, 20]),
    };
    Identity {
        is_admin: scene.one_in(10),
        rights: (0..scene.draw.below(5)).map(|_| right(scene)).collect(),
        quota,
        accepts_certificate: !scene.one_in(3),
        accepts_jwt: !scene.one_in(3),
    }
}

fn allotment(scene: &mut Scene<'_>, identity: &Identity) -> Allotment {
    if identity.is_admin {
        return Allotment::default();
    }
    let partitions = scene.maybe(3, &[1, 4, 12]).unwrap_or(0);
    Allotment::new(partitions, scene.maybe(3, &[1, 4]).unwrap_or(0))
}

fn right(scene: &mut Scene<'_>) -> Right {
    let action = *scene.draw.pick(&[Action::Publish, Action::Consume, Action::Read, Action::Manage]);
    let action = if scene.memory.has_jobs && scene.one_in(5) { Action::Schedule } else { action };
    let topics = if scene.draw.coin() { scene.nearby_topic() } else { scene.text(&["*", "mix-*", "mix-*"]) };
    let groups = if matches!(action, Action::Publish | Action::Schedule) {
        "*".to_owned()
    } else {
        scene.text(&["*", "*", "red", "endpoint:*"])
    };
    Right { action, topics: Pattern(topics), groups: Pattern(groups) }
}

fn issuer(scene: &mut Scene<'_>) -> JwtIssuer {
    let mut usual_or = |usual: &str, other: &str| if scene.one_in(10) { other } else { usual }.to_owned();
    JwtIssuer {
        issuer: usual_or("https://issuer.invalid", "https://other.invalid"),
        audience: usual_or("chronon", "other"),
        keys: vec![JwtKey { id: usual_or("first", "second"), algorithm: JwtAlgorithm::EdDsa([7; 32]) }],
    }
}

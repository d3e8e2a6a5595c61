//! The commands that change the access state. Each is safe to repeat.

use alloc::string::String;

use super::error::{AccessError, IDENTITIES_MAX, TOKENS_MAX};
use super::jwt::check_url;
use super::{AccessState, Allotment, Identity, JwtIssuer, SavedAccess, Token, TokenId};
use crate::model::Feature;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::kernel::Schema;
use chronon_core::types::{Blob, Hash, Nanos, TimeReset, Timestamp, u64_of};

/// A command of the catalog's schema 2. Its log form is [`AccessCommand::body`].
///
/// While schema 1 is active, every build refuses it with
/// [`CatalogError::Malformed`](crate::catalog::CatalogError::Malformed).
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum AccessCommand {
    /// Turns checking on, and adds a token without expiry for the identity [`ADMIN`]. From schema 4 on, it
    /// deletes all other administrators and their tokens.
    Enable {
        /// The hash of the token.
        hash: Hash,
    },
    /// Turns checking off. Identities and tokens stay.
    Disable,
    /// Makes [`ADMIN`] an administrator without limits, and replaces its tokens with one that does
    /// not expire. It exceeds the limits on identities and tokens if it has to.
    Recover {
        /// The hash of the token.
        hash: Hash,
    },
    /// Creates an identity, or replaces its rights and quotas.
    SetIdentity {
        /// Its name.
        name: String,
        /// Its new state.
        identity: Identity,
    },
    /// Deletes an identity with its tokens. Does nothing for an unknown one.
    DeleteIdentity {
        /// Its name.
        name: String,
    },
    /// Adds a token.
    AddToken {
        /// The hash of the token.
        hash: Hash,
        /// The name of its identity.
        name: String,
        /// The identity to create, which must equal an existing one. With `None`, it must exist.
        identity: Option<Identity>,
        /// The time until the token expires.
        lifetime: Option<Nanos>,
    },
    /// Deletes a token. Does nothing for an unknown one.
    RevokeToken(TokenId),
    /// Sets or removes the issuer whose JWTs are accepted.
    SetJwtIssuer(Option<JwtIssuer>),
    /// Sets the [`Token::scram`] of a token. Does nothing for an unknown one.
    SetScramKeys(TokenId, Blob),
    /// Sets an issuer whose keys the nodes fetch again. It needs schema 3.
    FollowJwtKeys {
        /// The issuer, with the keys that the URL has served.
        issuer: JwtIssuer,
        /// The URL of its key set.
        url: String,
        /// For a rotation, the issuer from before the fetch. The command then does nothing if the issuer or
        /// the URL has changed since, so a slow fetch cannot undo an administrator's decision.
        replaces: Option<JwtIssuer>,
    },
    /// Like [`Self::SetIdentity`], which gives the default allotment. It needs schema 3.
    SetAllottedIdentity {
        /// Its name.
        name: String,
        /// Its new state.
        identity: Identity,
        /// Its new allotment.
        allotment: Allotment,
    },
    /// Like [`Self::AddToken`], for an identity with an allotment. It needs schema 3.
    AddAllottedToken {
        /// The hash of the token.
        hash: Hash,
        /// The name of its identity.
        name: String,
        /// The identity to create, which must equal an existing one.
        identity: Identity,
        /// Its allotment, which must equal that of an existing identity.
        allotment: Allotment,
        /// The time until the token expires.
        lifetime: Option<Nanos>,
    },
    /// Adds what the state lacks of a part of a backup. It needs schema 3.
    Restore(SavedAccess),
}

/// The answer to an [`AccessCommand`]: the token that it has added or revoked, if any. An error is
/// part of the answer, because `CatalogError` cannot gain a variant.
pub type AccessAnswer = Result<Option<Token>, AccessError>;

impl AccessCommand {
    /// Returns true if the command is accepted while a quorum's disks are full.
    pub(in crate::catalog) fn is_urgent(&self) -> bool {
        matches!(self, Self::Recover { .. } | Self::DeleteIdentity { .. } | Self::RevokeToken(_))
    }

    /// Returns true if the command gives an identity a right that needs schema 4.
    pub fn grants_newest_right(&self) -> bool {
        match self {
            Self::SetIdentity { identity, .. }
            | Self::SetAllottedIdentity { identity, .. }
            | Self::AddToken { identity: Some(identity), .. }
            | Self::AddAllottedToken { identity, .. }
            | Self::Restore(SavedAccess::Identity { identity, .. }) => identity.has_newest_right(),
            Self::Enable { .. }
            | Self::Disable
            | Self::Recover { .. }
            | Self::DeleteIdentity { .. }
            | Self::AddToken { identity: None, .. }
            | Self::RevokeToken(_)
            | Self::SetJwtIssuer(_)
            | Self::SetScramKeys(..)
            | Self::FollowJwtKeys { .. }
            | Self::Restore(SavedAccess::Issuer(..) | SavedAccess::Enabled) => false,
        }
    }
}

impl AccessState {
    /// Applies a command completely, or not at all.
    ///
    /// # Errors
    /// The command is invalid, or exceeds a limit.
    pub fn execute(&mut self, command: AccessCommand, now: Timestamp) -> AccessAnswer {
        self.execute_under(Feature::NEWEST.first_schema(), command, now)
    }

    /// Like [`Self::execute`], by the rules of `schema`.
    pub(in crate::catalog) fn execute_under(
        &mut self,
        schema: Schema,
        command: AccessCommand,
        now: Timestamp,
    ) -> AccessAnswer {
        let mut next = self.clone();
        let token = next.change(schema, command, now)?;
        next.settings.revision += 1;
        *self = next;
        Ok(token)
    }

    /// Follows a step back of consensus time. A token that was created in the wrong time keeps its lifetime.
    pub(in crate::catalog) fn reset_time(&mut self, reset: TimeReset) {
        for (id, token) in self.tokens.clone().iter().filter(|(_, token)| token.created > reset.to) {
            let expires = token.expires.map(|expires| reset.to.after(expires.since(token.created)));
            self.tokens.insert(*id, Token { created: reset.to, expires, ..token.clone() });
            self.settings.revision += 1;
        }
    }

    /// Applies a command. It may leave a part of its changes behind if it fails.
    fn change(&mut self, schema: Schema, command: AccessCommand, now: Timestamp) -> AccessAnswer {
        let token = |hash, identity, lifetime: Option<Nanos>| {
            let expires = lifetime.map(|lifetime| now.after(lifetime));
            Token { hash, identity, created: now, expires, scram: Blob::default() }
        };
        match command {
            AccessCommand::Enable { hash } => {
                if self.is_enabled() && self.token(&hash).is_none() {
                    return Err(AccessError::AlreadyEnabled);
                }
                if !self.is_enabled() && schema.has(Feature::SafeDefaults) {
                    self.dismiss_administrators(&hash);
                }
                self.settings.is_enabled = true;
                let exists = self.identities.get(&String::from(ADMIN)).is_some_and(|known| known.is_admin);
                return self.add_token(token(hash, ADMIN.into(), None), (!exists).then(Identity::admin));
            }
            AccessCommand::Restore(part) => self.restore(schema, part, now)?,
            AccessCommand::Disable => self.settings.is_enabled = false,
            AccessCommand::Recover { hash } => {
                let token = token(hash, ADMIN.into(), None);
                self.revoke_where(|other| other.identity == ADMIN);
                self.identities.insert(ADMIN.into(), Identity::admin());
                self.allot(ADMIN.into(), Allotment::default());
                self.tokens.insert(TokenId::of(&hash), token.clone());
                return Ok(Some(token));
            }
            AccessCommand::SetIdentity { name, identity } => {
                self.set_identity(name.clone(), identity)?;
                self.allot(name, Allotment::default());
            }
            AccessCommand::SetAllottedIdentity { name, identity, allotment } => {
                self.set_identity(name.clone(), identity)?;
                self.allot(name, allotment);
            }
            AccessCommand::DeleteIdentity { name } => self.delete_identity(&name),
            AccessCommand::AddToken { hash, name, identity, lifetime } => {
                return self.add_token(token(hash, name, lifetime), identity);
            }
            AccessCommand::AddAllottedToken { hash, name, identity, allotment, lifetime } => {
                if self.identities.contains_key(&name) && self.allotment(&name) != allotment {
                    return Err(AccessError::IdentityDiffers(name));
                }
                let added = self.add_token(token(hash, name.clone(), lifetime), Some(identity))?;
                self.allot(name, allotment);
                return Ok(added);
            }
            AccessCommand::RevokeToken(id) => return Ok(self.revoke(id)),
            AccessCommand::SetScramKeys(_, keys) if keys.0.len() > 512 => {
                return Err(AccessError::Invalid("SCRAM keys have at most 512 bytes".into()));
            }
            AccessCommand::SetScramKeys(id, keys) => {
                return Ok(self.tokens.get_mut(&id).map(|token| {
                    token.scram = keys;
                    token.clone()
                }));
            }
            AccessCommand::SetJwtIssuer(issuer) => {
                issuer.iter().try_for_each(|issuer| issuer.check(schema))?;
                self.settings.jwt = issuer;
                self.jwt_keys_url = None;
            }
            AccessCommand::FollowJwtKeys { issuer, url, replaces } => {
                issuer.check(schema)?;
                check_url(&url)?;
                if replaces.is_none() || (replaces == self.settings.jwt && self.jwt_keys_url() == Some(&url))
                {
                    self.settings.jwt = Some(issuer);
                    self.jwt_keys_url = Some(url);
                }
            }
        }
        Ok(None)
    }

    /// While checking was off, anybody could have made these. Only the token with the hash `kept` stays.
    fn dismiss_administrators(&mut self, kept: &Hash) {
        for (name, identity) in self.identities.clone().iter() {
            if identity.is_admin && name != ADMIN {
                self.delete_identity(name);
            }
        }
        self.identities.remove(&String::from(ADMIN));
        self.allot(ADMIN.into(), Allotment::default());
        self.revoke_where(|token| token.identity == ADMIN && token.hash != *kept);
    }

    fn delete_identity(&mut self, name: &String) {
        self.identities.remove(name);
        self.allotments.remove(name);
        self.revoke_where(|token| token.identity == *name);
    }

    pub(super) fn allot(&mut self, name: String, allotment: Allotment) {
        if allotment == Allotment::default() {
            self.allotments.remove(&name);
        } else {
            self.allotments.insert(name, allotment);
        }
    }

    /// Never changes or removes what exists, so the cluster's operator keeps every credential.
    fn restore(&mut self, schema: Schema, part: SavedAccess, now: Timestamp) -> Result<(), AccessError> {
        match part {
            SavedAccess::Identity { name, identity, allotment, tokens } => {
                match self.identities.get(&name) {
                    Some(known) if known.is_admin == identity.is_admin && known.rights == identity.rights => {
                    }
                    // The tokens would gain the rights of a namesake.
                    Some(_) => return Ok(()),
                    None => {
                        self.set_identity(name.clone(), identity)?;
                        self.allot(name.clone(), allotment);
                    }
                }
                for token in tokens {
                    let id = TokenId::of(&token.hash);
                    let has_room = self.tokens.len() < TOKENS_MAX && !self.tokens.contains_key(&id);
                    if has_room && !self.may_have_revoked(id) {
                        let keys = AccessCommand::SetScramKeys(id, token.scram.clone());
                        self.tokens.insert(id, Token { identity: name.clone(), ..token });
                        // This checks the size of the keys.
                        self.change(schema, keys, now)?;
                    }
                }
            }
            SavedAccess::Issuer(..) if self.settings.jwt.is_some() => {}
            SavedAccess::Issuer(issuer, url) => {
                issuer.check(schema)?;
                url.as_deref().map_or(Ok(()), check_url)?;
                self.settings.jwt = Some(issuer);
                self.jwt_keys_url = url;
            }
            SavedAccess::Enabled => {
                let is_admin = |name: &String| self.identities.get(name).is_some_and(|known| known.is_admin);
                let is_valid = |token: &Token| is_admin(&token.identity) && !token.has_expired(now);
                // `Recover` lets the operator in, so a locked cluster is better than an open one.
                if !schema.has(Feature::SafeDefaults) && !self.tokens.values().any(is_valid) {
                    return Err(AccessError::Invalid("no administrator has a valid token".into()));
                }
                self.settings.is_enabled = true;
            }
        }
        Ok(())
    }

    fn set_identity(&mut self, name: String, identity: Identity) -> Result<(), AccessError> {
        identity.check(&name)?;
        if self.identities.len() >= IDENTITIES_MAX && !self.identities.contains_key(&name) {
            return Err(AccessError::TooManyIdentities);
        }
        self.identities.insert(name, identity);
        Ok(())
    }

    fn add_token(&mut self, token: Token, identity: Option<Identity>) -> AccessAnswer {
        match (self.identities.get(&token.identity), identity) {
            (None, None) => return Err(AccessError::UnknownIdentity),
            (None, Some(wanted)) => self.set_identity(token.identity.clone(), wanted)?,
            (Some(known), Some(wanted)) if *known != wanted => {
                return Err(AccessError::IdentityDiffers(token.identity));
            }
            (Some(_), _) => {}
        }
        let id = TokenId::of(&token.hash);
        if self.revoked.contains_key(&id) {
            return Err(AccessError::TokenExists);
        }
        if let Some(known) = self.tokens.get(&id) {
            let is_repeated = known.hash == token.hash && known.identity == token.identity;
            return if is_repeated { Ok(Some(known.clone())) } else { Err(AccessError::TokenExists) };
        }
        // Expired tokens stay until their room is needed, so that a refusal can name the cause.
        if self.tokens.len() >= TOKENS_MAX {
            self.revoke_where(|other| other.has_expired(token.created));
        }
        if self.tokens.len() >= TOKENS_MAX {
            return Err(AccessError::TooManyTokens);
        }
        self.tokens.insert(id, token.clone());
        Ok(Some(token))
    }

    fn revoke_where(&mut self, matches: impl Fn(&Token) -> bool) {
        for (id, _) in self.tokens.clone().iter().filter(|(_, token)| matches(token)) {
            self.revoke(*id);
        }
    }

    /// Deletes a token, and remembers its id for at least [`TOKENS_MAX`] further revocations.
    fn revoke(&mut self, id: TokenId) -> Option<Token> {
        let token = self.tokens.remove(&id)?;
        self.settings.revocations += 1;
        self.revoked.insert(id, self.settings.revocations);
        if self.revoked.len() > 2 * TOKENS_MAX {
            let oldest = self.settings.revocations - u64_of(TOKENS_MAX);
            for (id, _) in self.revoked.clone().iter().filter(|(_, number)| **number < oldest) {
                self.revoked.remove(id);
            }
        }
        Some(token)
    }
}

/// The name of the first administrator.
pub const ADMIN: &str = "admin";

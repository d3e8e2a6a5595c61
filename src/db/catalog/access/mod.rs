//! Access state: the identities that may call the cluster, their rights, quotas and tokens.
//!
//! It is part of the catalog from schema 2 on. Brokers copy it and check every call against it; see
//! `docs/operations/security.md`.
//!
//! * Until the first [`AccessCommand`], snapshots are byte for byte those of schema 1.
//! * Every token belongs to an existing identity.
//! * The state holds only hashes of a token.
//! * A delayed retry of a token's creation cannot undo its revocation.

mod commands;
mod error;
mod identity;
mod jwt;
mod saved;
#[cfg(test)]
mod tests;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Bound;

use crate::model::NUMBERS_SKIPPED;
use chronon_core::codec;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::types::{Blob, Hash, Timestamp};
pub use commands::{ADMIN, AccessAnswer, AccessCommand};
pub use error::AccessError;
pub use identity::{Action, Allotment, Identity, Pattern, Quota, Right};
pub use jwt::{JwtAlgorithm, JwtIssuer, JwtKey};
#[doc(hidden)]
pub use saved::SavedAccess;

/// The access state of a cluster. A clone is cheap.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct AccessState {
    settings: Settings,
    /// The source of the issuer's keys, unless an administrator has given them.
    jwt_keys_url: Option<String>,
    identities: PersistentMap<String, Identity>,
    /// The allotments other than the default. Each belongs to an existing identity.
    allotments: PersistentMap<String, Allotment>,
    tokens: PersistentMap<TokenId, Token>,
    /// The most recently revoked tokens, each with the number of its revocation.
    revoked: PersistentMap<TokenId, u64>,
}

#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
struct Settings {
    /// The number of commands that have succeeded.
    revision: u64,
    /// The number of tokens that were ever revoked.
    revocations: u64,
    is_enabled: bool,
    jwt: Option<JwtIssuer>,
}

/// An API token, without its secret.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Token {
    /// The hash of the secret.
    pub hash: Hash,
    /// The name of its identity.
    pub identity: String,
    /// The time of its creation.
    pub created: Timestamp,
    /// The time from which it is refused.
    pub expires: Option<Timestamp>,
    /// The salted keys for SASL SCRAM, as the Kafka front end encodes them. Empty if it has none.
    pub scram: Blob,
}

/// The public name of a token: the first 8 bytes of its hash.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct TokenId(pub u64);

/// A query for one page of the access state. The default asks for the first.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct AccessQuery {
    known_revision: Option<u64>,
    after: Option<Key>,
}

/// The answer to an [`AccessQuery`]. Pages of one revision add up to the state.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct AccessPage {
    /// The revision of the state that answered.
    pub revision: u64,
    /// True if the active schema has access control.
    pub is_active: bool,
    /// The query for the next page, unless this is the last.
    pub next: Option<AccessQuery>,
    rows: Vec<Row>,
}

impl AccessPage {
    /// Leaves the rows after the first `count` to the next page. Returns false if there are none.
    pub fn shorten(&mut self, count: usize) -> bool {
        if self.rows.len() <= count {
            return false;
        }
        self.rows.truncate(count);
        let after = self.rows.last().map(|Row(content)| match content {
            Content::Settings(_) | Content::SettingsWithKeysUrl(..) => Key::Settings,
            Content::Identity(name, _) | Content::AllottedIdentity(name, ..) => Key::Identity(name.clone()),
            Content::Token(token) => Key::Token(TokenId::of(&token.hash)),
            Content::Revoked(id, _) => Key::Revoked(*id),
        });
        self.next = Some(AccessQuery { known_revision: None, after });
        true
    }
}

/// A row of a snapshot or a page.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(super) struct Row(Content);

#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
enum Content {
    Settings(Settings),
    Identity(String, Identity),
    Token(Token),
    Revoked(TokenId, u64),
    SettingsWithKeysUrl(Settings, String),
    AllottedIdentity(String, Identity, Allotment),
}

/// The position of a [`Row`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(super) enum Key {
    Settings,
    Identity(String),
    Token(TokenId),
    Revoked(TokenId),
}

impl AccessState {
    /// Returns a number that grows with every change.
    pub fn revision(&self) -> u64 {
        self.settings.revision
    }

    /// Makes the state newer than any copy of one that a rebuild has lost. A state without commands stays so.
    pub(super) fn skip_lost_revisions(&mut self) {
        if self.settings.revision > 0 {
            self.settings.revision += NUMBERS_SKIPPED;
        }
    }

    /// Returns true if brokers must check calls.
    pub fn is_enabled(&self) -> bool {
        self.settings.is_enabled
    }

    /// Returns the issuer whose JWTs are accepted.
    pub fn jwt_issuer(&self) -> Option<&JwtIssuer> {
        self.settings.jwt.as_ref()
    }

    /// Returns the URL from which the nodes fetch the issuer's keys.
    pub fn jwt_keys_url(&self) -> Option<&str> {
        self.jwt_keys_url.as_deref()
    }

    /// Returns the identities by name.
    pub fn identities(&self) -> &PersistentMap<String, Identity> {
        &self.identities
    }

    /// Returns the allotment of an identity, or the default for an unknown one.
    pub fn allotment(&self, name: &String) -> Allotment {
        self.allotments.get(name).copied().unwrap_or_default()
    }

    /// Returns the tokens by id, including expired ones.
    pub fn tokens(&self) -> &PersistentMap<TokenId, Token> {
        &self.tokens
    }

    /// Returns the token whose secret has this hash, even if it has expired.
    pub fn token(&self, hash: &Hash) -> Option<&Token> {
        self.tokens.get(&TokenId::of(hash)).filter(|token| token.hash == *hash)
    }

    /// Adds a page to a copy that holds the earlier pages of the same revision.
    pub fn load(&mut self, page: &AccessPage) {
        page.rows.iter().cloned().for_each(|row| self.insert(row));
    }

    pub(super) fn page(&self, query: &AccessQuery, is_active: bool) -> AccessPage {
        let mut page = AccessPage { revision: self.revision(), is_active, next: None, rows: Vec::new() };
        if query.known_revision == Some(page.revision) {
            return page;
        }
        let mut bytes = 0;
        for (key, row) in self.rows_after(query.after.as_ref()) {
            bytes += codec::encode(&row).len();
            page.rows.push(row);
            if bytes >= PAGE_BYTES {
                page.next = Some(AccessQuery { known_revision: None, after: Some(key) });
                break;
            }
        }
        page
    }

    /// Returns the rows in order: the settings, the identities, the tokens, the revocations.
    pub(super) fn rows_after<'a>(&'a self, after: Option<&'a Key>) -> impl Iterator<Item = (Key, Row)> + 'a {
        use Bound::{Excluded, Unbounded};
        let (identities_from, tokens_from, revoked_from) = match after {
            None | Some(Key::Settings) => (Some(Unbounded), Some(Unbounded), Unbounded),
            Some(Key::Identity(name)) => (Some(Excluded(name)), Some(Unbounded), Unbounded),
            Some(Key::Token(id)) => (None, Some(Excluded(id)), Unbounded),
            Some(Key::Revoked(id)) => (None, None, Excluded(id)),
        };
        let settings = (after.is_none() && self.revision() > 0).then(|| match self.jwt_keys_url.clone() {
            None => (Key::Settings, Content::Settings(self.settings.clone())),
            Some(url) => (Key::Settings, Content::SettingsWithKeysUrl(self.settings.clone(), url)),
        });
        let identities = identities_from.into_iter().flat_map(|from| self.identities.range(from));
        let identities = identities.map(|(name, identity)| {
            let content = match self.allotments.get(name) {
                None => Content::Identity(name.clone(), identity.clone()),
                Some(allotment) => Content::AllottedIdentity(name.clone(), identity.clone(), *allotment),
            };
            (Key::Identity(name.clone()), content)
        });
        let tokens = tokens_from.into_iter().flat_map(|from| self.tokens.range(from));
        let tokens = tokens.map(|(id, token)| (Key::Token(*id), Content::Token(token.clone())));
        let revoked = self
            .revoked
            .range(revoked_from)
            .map(|(id, number)| (Key::Revoked(*id), Content::Revoked(*id, *number)));
        let all = settings.into_iter().chain(identities).chain(tokens).chain(revoked);
        all.map(|(key, content)| (key, Row(content)))
    }

    pub(super) fn insert(&mut self, Row(content): Row) {
        match content {
            Content::Settings(settings) => self.settings = settings,
            Content::SettingsWithKeysUrl(settings, url) => {
                self.settings = settings;
                self.jwt_keys_url = Some(url);
            }
            Content::Identity(name, identity) => drop(self.identities.insert(name, identity)),
            Content::AllottedIdentity(name, identity, allotment) => {
                self.allotments.insert(name.clone(), allotment);
                self.identities.insert(name, identity);
            }
            Content::Token(token) => drop(self.tokens.insert(TokenId::of(&token.hash), token)),
            Content::Revoked(id, number) => _ = self.revoked.insert(id, number),
        }
    }
}

impl Token {
    /// Returns true if the token is refused at `now`.
    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.expires.is_some_and(|expires| now >= expires)
    }
}

impl TokenId {
    /// Returns the id of the token with this hash.
    pub fn of(hash: &Hash) -> Self {
        Self(hash.as_bytes().iter().take(8).fold(0, |id, byte| id << 8 | u64::from(*byte)))
    }

    /// Parses the 16 hexadecimal digits that `Display` writes.
    pub fn parse(text: &str) -> Option<Self> {
        let is_id = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        u64::from_str_radix(text, 16).ok().filter(|_| is_id).map(Self)
    }
}

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl AccessQuery {
    /// Asks for the first page. It has no rows if the state is still at `revision`.
    pub fn unless_at(revision: u64) -> Self {
        Self { known_revision: Some(revision), after: None }
    }
}

/// The target size of a page. The row that reaches it is the last.
const PAGE_BYTES: usize = 256 << 10;

//! The access state as a backup holds it.

use alloc::string::String;
use alloc::vec::Vec;

use super::error::TOKENS_MAX;
use super::{AccessState, Allotment, Identity, JwtIssuer, Token, TokenId};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::u64_of;

/// Unstable: a part of the access state. Backups and logs hold its encoding, so variants are only appended.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum SavedAccess {
    /// An identity. One with many tokens has several parts.
    Identity {
        /// Its name.
        name: String,
        /// Its rights and quotas.
        identity: Identity,
        /// Its further quotas.
        allotment: Allotment,
        /// Some of its tokens.
        tokens: Vec<Token>,
    },
    /// The issuer of JWTs, and the URL of its keys.
    Issuer(JwtIssuer, Option<String>),
    /// Checking is on.
    Enabled,
}

impl AccessState {
    /// Divides the state into the parts of a backup.
    pub fn saved(&self) -> Vec<SavedAccess> {
        let mut parts = Vec::new();
        let mut by_identity = SortedMap::<&String, Vec<Token>>::new();
        for token in self.tokens.values() {
            by_identity.entry(&token.identity).or_default().push(token.clone());
        }
        for (name, identity) in self.identities.iter() {
            let part = |tokens: &[Token]| SavedAccess::Identity {
                name: name.clone(),
                identity: identity.clone(),
                allotment: self.allotment(name),
                tokens: tokens.to_vec(),
            };
            match by_identity.get(&name) {
                Some(tokens) => parts.extend(tokens.chunks(PART_TOKENS_MAX).map(part)),
                None => parts.push(part(&[])),
            }
        }
        parts.extend(
            self.jwt_issuer().map(|issuer| SavedAccess::Issuer(issuer.clone(), self.jwt_keys_url.clone())),
        );
        parts.extend(self.is_enabled().then_some(SavedAccess::Enabled));
        parts
    }

    /// Returns true unless the state can show that it has never revoked this token.
    pub(super) fn may_have_revoked(&self, id: TokenId) -> bool {
        self.revoked.contains_key(&id) || self.settings.revocations > u64_of(2 * TOKENS_MAX)
    }
}

const PART_TOKENS_MAX: usize = 64;

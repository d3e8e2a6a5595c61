//! Derives and stores the keys with which a token authenticates by SASL SCRAM (RFC 5802).
//!
//! The stored form is StoredKey and ServerKey for SHA-256, and then both for SHA-512. A token has 256
//! random bits, so its salt need not be random. It is a hash of the identity's name, which makes the
//! challenge for an unknown name look like that for a known one.

use std::num::NonZeroU32;

use chronon_core::types::Hash;
use chronon_db::catalog::access::{Token, TokenId};
use ring::{digest, hmac, pbkdf2};
use tokio::task::spawn_blocking;

use chronon_broker::api::{Credential, Refused, SetScramKeys};
use chronon_server::broker::BrokerHandle;

/// The hash function of a SCRAM mechanism.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ScramHash {
    Sha256,
    Sha512,
}

/// The server's keys for one token and mechanism.
pub struct ScramKeys {
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

impl ScramKeys {
    /// Reads a token's keys, if it has any.
    pub fn of(token: &Token, hash: ScramHash) -> Option<Self> {
        Self::read(&token.identity, token.scram.as_slice(), hash)
    }

    /// Returns keys for an unknown user, which no password matches.
    pub fn decoy(user: &str, hash: ScramHash) -> Self {
        Self::read(user, &[0; STORED_BYTES], hash).expect("the length is that of the stored form")
    }

    fn read(identity: &str, stored: &[u8], hash: ScramHash) -> Option<Self> {
        let both = stored.get(if hash == ScramHash::Sha256 { 0..64 } else { 64..STORED_BYTES })?;
        let (stored_key, server_key) = both.split_at(both.len() / 2);
        Some(Self { salt: salt(identity), stored_key: stored_key.to_vec(), server_key: server_key.to_vec() })
    }
}

/// Stores the keys of a new token by the call `set`.
///
/// A failure is only logged. The token exists already, and its creator must not lose the secret.
pub(crate) async fn add_keys<F: Future<Output = Result<Token, Refused>>>(
    token: &Token,
    secret: &str,
    set: impl FnOnce(SetScramKeys) -> F,
) {
    let id = TokenId::of(&token.hash);
    let salt = salt(&token.identity);
    let secret = secret.to_owned();
    let stored = match spawn_blocking(move || derive(&secret, &salt)).await {
        Ok(keys) => set(SetScramKeys { id, keys: keys.into() }).await.map_err(|refused| refused.to_string()),
        Err(error) => Err(error.to_string()),
    };
    if let Err(why) = stored {
        tracing::warn!(token = %id, why, "a new token may not work with SASL SCRAM; for that, create another");
    }
}

/// Like [`add_keys`] for the token that has enabled access control, whose creator has no other.
pub(crate) async fn add_first_keys(broker: &BrokerHandle, token: &Token, secret: &str) {
    add_keys(token, secret, |call| broker.begin(Credential::Token(token.hash), None, call).reply()).await;
}

fn derive(secret: &str, salt: &[u8]) -> Vec<u8> {
    let mut stored = Vec::with_capacity(STORED_BYTES);
    for (stretch, mac) in
        [(pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256), (pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512)]
    {
        let mut salted = vec![0; mac.digest_algorithm().output_len()];
        pbkdf2::derive(stretch, SCRAM_ITERATIONS, salt, secret.as_bytes(), &mut salted);
        let key = hmac::Key::new(mac, &salted);
        let client_key = hmac::sign(&key, b"Client Key");
        stored.extend_from_slice(digest::digest(mac.digest_algorithm(), client_key.as_ref()).as_ref());
        stored.extend_from_slice(hmac::sign(&key, b"Server Key").as_ref());
    }
    stored
}

fn salt(identity: &str) -> Vec<u8> {
    Hash::of(format!("chronon scram {identity}").as_bytes()).as_bytes().to_vec()
}

/// The fewest that Kafka's clients accept. Stored keys depend on it.
pub const SCRAM_ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).unwrap();
const STORED_BYTES: usize = 192;

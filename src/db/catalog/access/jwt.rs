//! The issuer of JSON Web Tokens that a cluster trusts, and its public keys.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::AccessError;
use crate::model::Feature;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::kernel::Schema;

/// An issuer of JWTs.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct JwtIssuer {
    /// The required `iss` claim.
    pub issuer: String,
    /// A value that the `aud` claim must contain.
    pub audience: String,
    /// The keys that may sign.
    pub keys: Vec<JwtKey>,
}

/// A public key of an issuer.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct JwtKey {
    /// The key's `kid`, or empty.
    pub id: String,
    /// The algorithm, with the key's parameters.
    pub algorithm: JwtAlgorithm,
}

/// A signature algorithm of RFC 7518 or RFC 8037, with a public key. Numbers are big-endian.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum JwtAlgorithm {
    /// RSASSA-PKCS1-v1_5 with SHA-256.
    Rs256 {
        /// The modulus.
        n: Vec<u8>,
        /// The exponent.
        e: Vec<u8>,
    },
    /// ECDSA on P-256 with SHA-256.
    Es256 {
        /// The point's x coordinate.
        x: [u8; 32],
        /// The point's y coordinate.
        y: [u8; 32],
    },
    /// Ed25519.
    EdDsa([u8; 32]),
}

impl JwtIssuer {
    /// Validates the issuer. The error texts are replicated, and must never change.
    pub(super) fn check(&self, schema: Schema) -> Result<(), AccessError> {
        let refuse = |why: String| Err(AccessError::Invalid(why));
        if [&self.issuer, &self.audience].iter().any(|text| !(1..=TEXT_BYTES_MAX).contains(&text.len())) {
            return refuse(format!("the issuer and the audience must have 1 to {TEXT_BYTES_MAX} bytes"));
        }
        let keys_max = if schema.has(Feature::SafeDefaults) { KEYS_MAX } else { KEYS_MAX_OF_SCHEMA_3 };
        if !(1..=keys_max).contains(&self.keys.len()) {
            return refuse(format!("a key set must have 1 to {keys_max} keys"));
        }
        for JwtKey { id, algorithm } in &self.keys {
            if id.len() > TEXT_BYTES_MAX {
                return refuse(format!("a key's id must have at most {TEXT_BYTES_MAX} bytes"));
            }
            if let JwtAlgorithm::Rs256 { n, e } = algorithm
                && !((256..=1024).contains(&n.len()) && (1..=5).contains(&e.len()))
            {
                return refuse(
                    "an RSA key must have 2048 to 8192 bits, and an exponent of 1 to 5 bytes".into(),
                );
            }
        }
        Ok(())
    }
}

/// Bounds the URL of a key set. Each node judges its form before a fetch.
pub(super) fn check_url(url: &str) -> Result<(), AccessError> {
    if (1..=TEXT_BYTES_MAX).contains(&url.len()) {
        return Ok(());
    }
    Err(AccessError::Invalid(format!("the URL of a key set must have 1 to {TEXT_BYTES_MAX} bytes")))
}

const TEXT_BYTES_MAX: usize = 512;
/// More than fit into the largest key set that a node reads.
const KEYS_MAX: usize = 1024;
const KEYS_MAX_OF_SCHEMA_3: usize = 16;

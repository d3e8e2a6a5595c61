//! Reads a JSON Web Key Set (RFC 7517).

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use chronon_db::catalog::access::{JwtAlgorithm, JwtKey};
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyAlgorithm};
use serde::Deserialize as _;
use serde_json::Value;

/// The signature keys of a set.
#[derive(Debug, Default)]
pub struct KeySet {
    pub(super) usable: Vec<JwtKey>,
    /// The reason for each key that cannot be used. RFC 7517, 5 has a reader skip those.
    pub skipped: Vec<String>,
}

/// Returns the usable signature keys of a set, and logs the others.
pub(crate) fn read_key_set(text: &str) -> Result<Vec<JwtKey>, String> {
    let KeySet { usable, skipped } = KeySet::parse(text)?;
    if let Some(first) = skipped.first() {
        tracing::warn!(count = skipped.len(), first, "some keys for JWTs are skipped");
    }
    Ok(usable)
}

impl KeySet {
    /// Parses a set.
    ///
    /// # Errors
    /// The set is malformed, has a private key, or has only unusable keys.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > KEY_SET_BYTES_MAX {
            return Err(format!("the key set has {} bytes, and may have {KEY_SET_BYTES_MAX}", text.len()));
        }
        let json: Value =
            serde_json::from_str(text).map_err(|error| format!("the key set is not JSON: {error}"))?;
        let keys = json["keys"].as_array().ok_or("the key set has no array `keys`")?;
        let mut set = Self::default();
        for (number, key) in (1..).zip(keys).filter(|(_, key)| key["use"] != "enc") {
            if key.get("d").is_some() {
                return Err(format!("key {number} of the key set is a private key; give only public keys"));
            }
            match read_key(key) {
                Ok(key) => set.usable.push(key),
                Err(why) => set.skipped.push(format!("key {number} of the key set {why}")),
            }
        }
        match set.skipped.first() {
            Some(first) if set.usable.is_empty() => Err(format!("no key can be used: {first}")),
            _ => Ok(set),
        }
    }
}

fn read_key(key: &Value) -> Result<JwtKey, String> {
    let key = Jwk::deserialize(key).map_err(|_| format!("{UNSUPPORTED}, or is malformed"))?;
    let bytes = |name: &str, text: &str| {
        BASE64_URL_SAFE_NO_PAD.decode(text).map_err(|_| format!("has no `{name}` in base64url"))
    };
    // Some issuers write a sign byte, which the verifier does not take.
    let number =
        |name, text| bytes(name, text).map(|bytes| bytes.into_iter().skip_while(|byte| *byte == 0).collect());
    let coordinate = |name, text| {
        bytes(name, text)?.try_into().map_err(|_| format!("has an `{name}` that is not 32 bytes long"))
    };
    let (name, algorithm) = match &key.algorithm {
        AlgorithmParameters::RSA(rsa) => {
            (KeyAlgorithm::RS256, JwtAlgorithm::Rs256 { n: number("n", &rsa.n)?, e: number("e", &rsa.e)? })
        }
        AlgorithmParameters::EllipticCurve(point) if point.curve == EllipticCurve::P256 => (
            KeyAlgorithm::ES256,
            JwtAlgorithm::Es256 { x: coordinate("x", &point.x)?, y: coordinate("y", &point.y)? },
        ),
        AlgorithmParameters::OctetKeyPair(point) if point.curve == EllipticCurve::Ed25519 => {
            (KeyAlgorithm::EdDSA, JwtAlgorithm::EdDsa(coordinate("x", &point.x)?))
        }
        _ => return Err(UNSUPPORTED.to_owned()),
    };
    if key.common.key_algorithm.is_some_and(|declared| declared != name) {
        return Err(UNSUPPORTED.to_owned());
    }
    // The catalog would refuse the whole set.
    if matches!(&algorithm, JwtAlgorithm::Rs256 { n, .. } if !(256..=1024).contains(&n.len())) {
        return Err("does not have 2048 to 8192 bits".to_owned());
    }
    Ok(JwtKey { id: key.common.key_id.unwrap_or_default(), algorithm })
}

const UNSUPPORTED: &str = "is not for RS256, ES256 or EdDSA with Ed25519";
pub(super) const KEY_SET_BYTES_MAX: usize = 64 << 10;

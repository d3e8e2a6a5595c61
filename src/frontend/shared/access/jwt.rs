//! Verifies the signature, issuer and audience of a JSON Web Token (RFC 7519). The broker checks its
//! times and its subject, at every call.
//!
//! The algorithm is that of the trusted key. The token's header only selects among the keys.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use chronon_core::types::Timestamp;
use chronon_db::catalog::access::{JwtAlgorithm, JwtIssuer, JwtKey};
use ring::error::Unspecified;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ED25519, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents, UnparsedPublicKey,
};
use serde_json::Value;

use chronon_broker::api::Claims;

#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(super) enum JwtError {
    #[error("no key of the cluster's key set has signed the JWT")]
    UnknownKey,
    #[error("{0}")]
    Invalid(&'static str),
}

/// Returns the claims of a token that `trusted` has issued. An error quotes nothing of the token.
pub(super) fn verify(token: &str, trusted: &JwtIssuer) -> Result<Claims, JwtError> {
    let (signed, signature) = token.rsplit_once('.').ok_or(JwtError::Invalid(MALFORMED))?;
    let (header, payload) = signed.split_once('.').ok_or(JwtError::Invalid(MALFORMED))?;
    let header = decode_json(header)?;
    if header.get("crit").is_some() {
        return Err(JwtError::Invalid("the JWT has a `crit` header, and no extension is supported"));
    }
    let signature = decode(signature)?;
    for key in &trusted.keys {
        let is_named = key.id.is_empty() || header.get("kid").is_none_or(|id| *id == key.id);
        if is_named
            && header["alg"] == algorithm_name(&key.algorithm)
            && check_signature(&key.algorithm, signed.as_bytes(), &signature).is_ok()
        {
            return claims(&decode_json(payload)?, key, trusted).map_err(JwtError::Invalid);
        }
    }
    Err(JwtError::UnknownKey)
}

fn decode(part: &str) -> Result<Vec<u8>, JwtError> {
    BASE64_URL_SAFE_NO_PAD.decode(part).map_err(|_| JwtError::Invalid(MALFORMED))
}

fn decode_json(part: &str) -> Result<Value, JwtError> {
    serde_json::from_slice(&decode(part)?).map_err(|_| JwtError::Invalid(MALFORMED))
}

fn algorithm_name(key: &JwtAlgorithm) -> &'static str {
    match key {
        JwtAlgorithm::Rs256 { .. } => "RS256",
        JwtAlgorithm::Es256 { .. } => "ES256",
        JwtAlgorithm::EdDsa(_) => "EdDSA",
    }
}

/// Calls ring directly. `jsonwebtoken` verifies only through a process-wide provider, and a node must not choose that
/// for a program that embeds it.
fn check_signature(key: &JwtAlgorithm, signed: &[u8], signature: &[u8]) -> Result<(), Unspecified> {
    match key {
        JwtAlgorithm::Rs256 { n, e } => {
            RsaPublicKeyComponents { n, e }.verify(&RSA_PKCS1_2048_8192_SHA256, signed, signature)
        }
        JwtAlgorithm::Es256 { x, y } => {
            let point = [&[UNCOMPRESSED_POINT][..], x, y].concat();
            UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point).verify(signed, signature)
        }
        JwtAlgorithm::EdDsa(point) => UnparsedPublicKey::new(&ED25519, point).verify(signed, signature),
    }
}

fn claims(claims: &Value, key: &JwtKey, trusted: &JwtIssuer) -> Result<Claims, &'static str> {
    if claims["iss"] != trusted.issuer {
        return Err("the JWT's `iss` is not the issuer that the cluster trusts");
    }
    let audiences = match &claims["aud"] {
        Value::Array(audiences) => audiences.as_slice(),
        audience => std::slice::from_ref(audience),
    };
    if !audiences.iter().all(Value::is_string) || !audiences.iter().any(|name| *name == trusted.audience) {
        return Err("the JWT's `aud` does not name this cluster's audience");
    }
    Ok(Claims {
        subject: claims["sub"].as_str().ok_or("the JWT has no `sub`")?.to_owned(),
        issuer: trusted.issuer.clone(),
        audience: trusted.audience.clone(),
        key: key.clone(),
        not_before: claims
            .get("nbf")
            .map_or(Some(Timestamp::default()), time)
            .ok_or("the JWT's `nbf` is not a time")?,
        expires: time(&claims["exp"]).ok_or("the JWT has no `exp`, and must expire")?,
    })
}

/// Reads seconds since the Unix epoch. The cast saturates.
fn time(claim: &Value) -> Option<Timestamp> {
    claim.as_f64().map(|seconds| Timestamp::from_nanos((seconds * 1e9) as u64))
}

const MALFORMED: &str = "the token is neither an API token nor a signed JWT";
/// The first byte of an elliptic-curve point in SEC 1.
const UNCOMPRESSED_POINT: u8 = 4;

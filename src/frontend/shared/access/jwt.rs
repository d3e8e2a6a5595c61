//! Verifies the signature, issuer and audience of a JSON Web Token (RFC 7519). The broker checks its
//! times and its subject, at every call.
//!
//! The algorithm is that of the trusted key. The token's header only selects among the keys.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use chronon_core::catalog::access::{JwtAlgorithm, JwtIssuer, JwtKey};
use chronon_core::types::Timestamp;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ED25519, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents, UnparsedPublicKey,
};
use serde_json::Value;

use chronon_broker::api::internal::Claims;

/// Returns the claims of a token that `trusted` has issued. An error quotes nothing of the token.
pub(super) fn verify(token: &str, trusted: &JwtIssuer) -> Result<Claims, &'static str> {
    let (signed, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
    let (header, payload) = signed.split_once('.').ok_or(MALFORMED)?;
    let (header, signature) = (json(header)?, decode(signature)?);
    if header.get("crit").is_some() {
        return Err("the JWT has a `crit` header, and no extension is supported");
    }
    let is_named = |key: &&JwtKey| {
        header["alg"] == name(&key.algorithm)
            && (key.id.is_empty() || header.get("kid").is_none_or(|id| *id == key.id))
    };
    let key = trusted.keys.iter().filter(is_named).find(|key| has_signed(&key.algorithm, signed, &signature));
    let key = key.ok_or("no key of the cluster's key set has signed the JWT")?;

    let claims = json(payload)?;
    if claims["iss"] != trusted.issuer {
        return Err("the JWT's `iss` is not the issuer that the cluster trusts");
    }
    let audiences = claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
    if !audiences.iter().any(|audience| *audience == trusted.audience) {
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

/// Returns the algorithm's name in a header or a key set.
pub(super) fn name(algorithm: &JwtAlgorithm) -> &'static str {
    match algorithm {
        JwtAlgorithm::Rs256 { .. } => "RS256",
        JwtAlgorithm::Es256 { .. } => "ES256",
        JwtAlgorithm::EdDsa(_) => "EdDSA",
    }
}

fn has_signed(algorithm: &JwtAlgorithm, signed: &str, signature: &[u8]) -> bool {
    let message = signed.as_bytes();
    let verified = match algorithm {
        JwtAlgorithm::Rs256 { n, e } => {
            RsaPublicKeyComponents { n, e }.verify(&RSA_PKCS1_2048_8192_SHA256, message, signature)
        }
        JwtAlgorithm::Es256 { x, y } => {
            let point = [&[UNCOMPRESSED_POINT][..], x, y].concat();
            UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point).verify(message, signature)
        }
        JwtAlgorithm::EdDsa(key) => UnparsedPublicKey::new(&ED25519, key).verify(message, signature),
    };
    verified.is_ok()
}

/// Reads seconds since the Unix epoch. The cast saturates.
fn time(claim: &Value) -> Option<Timestamp> {
    claim.as_f64().map(|seconds| Timestamp::from_nanos((seconds * 1e9) as u64))
}

fn json(part: &str) -> Result<Value, &'static str> {
    serde_json::from_slice(&decode(part)?).map_err(|_| MALFORMED)
}

fn decode(part: &str) -> Result<Vec<u8>, &'static str> {
    BASE64_URL_SAFE_NO_PAD.decode(part).map_err(|_| MALFORMED)
}

const MALFORMED: &str = "the token is neither an API token nor a signed JWT";
/// The first byte of an elliptic-curve point in SEC 1.
const UNCOMPRESSED_POINT: u8 = 4;

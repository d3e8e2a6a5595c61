//! Verifies the signature, issuer and audience of a JSON Web Token (RFC 7519). The broker checks its
//! times and its subject, at every call.
//!
//! The algorithm is that of the trusted key. The token's header only selects among the keys.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use chronon_core::catalog::access::{JwtAlgorithm, JwtIssuer, JwtKey};
use chronon_core::types::Timestamp;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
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
    let header = header_of(token).ok_or(JwtError::Invalid(MALFORMED))?;
    if header.get("crit").is_some() {
        return Err(JwtError::Invalid("the JWT has a `crit` header, and no extension is supported"));
    }
    let wanted: Option<Algorithm> = header["alg"].as_str().and_then(|name| name.parse().ok());
    for key in &trusted.keys {
        let (algorithm, public_key) = verifier(&key.algorithm);
        let is_named = key.id.is_empty() || header.get("kid").is_none_or(|id| *id == key.id);
        if wanted != Some(algorithm) || !is_named {
            continue;
        }
        let error = match jsonwebtoken::decode(token, &public_key, &validation(algorithm, trusted)) {
            Ok(decoded) => return claims(&decoded.claims, key, trusted).map_err(JwtError::Invalid),
            Err(error) => error,
        };
        // The library's own texts may quote the token.
        return Err(JwtError::Invalid(match error.kind() {
            ErrorKind::InvalidSignature => continue,
            ErrorKind::InvalidIssuer => OTHER_ISSUER,
            ErrorKind::InvalidAudience | ErrorKind::MissingRequiredClaim(_) => OTHER_AUDIENCE,
            _ => MALFORMED,
        }));
    }
    Err(JwtError::UnknownKey)
}

/// The library's header drops `crit`.
fn header_of(token: &str) -> Option<Value> {
    let (header, _) = token.split_once('.')?;
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(header).ok()?).ok()
}

fn verifier(key: &JwtAlgorithm) -> (Algorithm, DecodingKey) {
    // Despite their names, the two `_der` functions take raw keys.
    match key {
        JwtAlgorithm::Rs256 { n, e } => (Algorithm::RS256, DecodingKey::from_rsa_raw_components(n, e)),
        JwtAlgorithm::Es256 { x, y } => {
            (Algorithm::ES256, DecodingKey::from_ec_der(&[&[UNCOMPRESSED_POINT][..], x, y].concat()))
        }
        JwtAlgorithm::EdDsa(point) => (Algorithm::EdDSA, DecodingKey::from_ed_der(point)),
    }
}

fn validation(algorithm: Algorithm, trusted: &JwtIssuer) -> Validation {
    let mut validation = Validation::new(algorithm);
    // With either check, the library would read this machine's clock.
    validation.validate_exp = false;
    validation.validate_nbf = false;
    validation.set_issuer(&[&trusted.issuer]);
    validation.set_audience(&[&trusted.audience]);
    validation.set_required_spec_claims(&["aud"]);
    validation
}

/// The library skips a claim of the wrong type unless it is required, so each type is checked here.
fn claims(claims: &Value, key: &JwtKey, trusted: &JwtIssuer) -> Result<Claims, &'static str> {
    if !claims["iss"].is_string() {
        return Err(OTHER_ISSUER);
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
const OTHER_ISSUER: &str = "the JWT's `iss` is not the issuer that the cluster trusts";
const OTHER_AUDIENCE: &str = "the JWT's `aud` does not name this cluster's audience";
/// The first byte of an elliptic-curve point in SEC 1.
const UNCOMPRESSED_POINT: u8 = 4;

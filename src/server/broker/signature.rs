//! Signs webhook requests according to the Standard Webhooks specification (standardwebhooks.com,
//! "Signature scheme").

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chronon_broker::api::signing_key;
use ring::hmac;

/// Returns the id, timestamp and signature headers. A receiver that knows one of the secrets can
/// verify that the request is authentic and recent.
pub(super) fn headers(
    secrets: &[String],
    id: &str,
    seconds: u64,
    body: &[u8],
) -> Vec<(&'static str, String)> {
    let mut headers = vec![("webhook-id", id.to_owned()), ("webhook-timestamp", seconds.to_string())];
    let signatures: Vec<String> =
        secrets.iter().filter_map(|secret| sign(secret, id, seconds, body)).collect();
    if !signatures.is_empty() {
        headers.push(("webhook-signature", signatures.join(" ")));
    }
    headers
}

fn sign(secret: &str, id: &str, seconds: u64, body: &[u8]) -> Option<String> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, &signing_key(secret)?);
    let mut context = hmac::Context::with_key(&key);
    context.update(format!("{id}.{seconds}.").as_bytes());
    context.update(body);
    Some(format!("v1,{}", STANDARD.encode(context.sign().as_ref())))
}

#[cfg(test)]
mod tests {
    use super::headers;

    #[test]
    fn a_signature_matches_the_specification() {
        let secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw".to_owned();
        let body = br#"{"test": 2432232314}"#;
        let headers = headers(&[secret], "msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, body);
        let signature = headers.iter().find(|(name, _)| *name == "webhook-signature");
        let value = signature.map(|(_, value)| value.as_str());
        assert_eq!(value, Some("v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="));
    }
}

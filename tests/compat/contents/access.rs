//! Checks the identities and tokens in the data directories of 0.2.0 and later.

use serde_json::{Value, json};

use super::{CENTURY_MS, PARTS};
use crate::programs::{Client, assert_has, stderr, text};

/// `tokens` has the answer that the release gave for each token that it created.
pub fn check(admin: &Client, tokens: &Value) {
    assert_has(&admin.ask("auth status"), &json!({ "enabled": true, "caller": { "name": "admin" } }));
    let shop = |part| {
        json!({
            "name": format!("{part}-shop"), "admin": false, "accepts_jwt": true, "accepts_certificate": false,
            "quota": { "requests_per_s": 1000, "connections": 50 },
            "rights": [
                { "action": "publish", "topics": format!("{part}-order*") },
                { "action": "read", "topics": format!("{part}-log") },
            ],
        })
    };
    assert_has(&admin.ask("identity list"), &json!([{ "admin": true }, shop("journal"), shop("snapshot")]));
    let listed = admin.rows("token list");
    for part in PARTS {
        let token = |state| &tokens[format!("{part}-{state}")];
        let holder = |state| admin.with_token(text(&token(state)["token"]));
        let valid = listed.iter().find(|row| row["id"] == token("valid")["id"]).expect("the token is listed");
        assert_eq!(valid["expires"], valid["created"].as_i64().unwrap() + CENTURY_MS);
        assert_eq!(
            holder("valid").ask("topic list"),
            json!([format!("{part}-log"), format!("{part}-orders")])
        );
        for (state, reason) in [("valid", "manage"), ("revoked", "revoked"), ("expired", "expired")] {
            let refusal = holder(state).output(&format!("topic pause {part}-orders"));
            assert!(!refusal.status.success() && stderr(&refusal).contains(reason), "{state}: {refusal:?}");
        }
    }
}

//! JWTs and client certificates as credentials.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use chronon::client::events::{ConnectOptions, Events, NewEvent, Subscribe, Token, TokenSource};
use chronon::client::proto::cronos_db::AckRequest;
use chronon::client::proto::cronos_db::event_service_client::EventServiceClient;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};

use super::node::{PATIENCE, Secured, assert_refused};
use crate::common::wait::{WAIT_MAX, block_on};

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

/// Returns a JWT with valid claims, apart from `changes`.
fn jwt(header: Value, changes: Value, sign: impl Fn(&[u8]) -> Vec<u8>) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let mut claims = json!({ "iss": "login", "aud": ["other", "chronon"], "sub": "ada", "exp": now + 600 });
    claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    let signed = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
    format!("{signed}.{}", encode(sign(signed.as_bytes())))
}

#[test]
fn a_jwt_needs_a_trusted_key_valid_claims_and_a_willing_identity() {
    let node = Secured::start("auth-jwt", 1);
    let random = SystemRandom::new();
    let [own, foreign] = [1, 2].map(|seed| Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap());
    let pkcs8 = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
    let curve = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, pkcs8.as_ref(), &random).unwrap();
    let (x, y) = curve.public_key().as_ref()[1..].split_at(32);
    let keys = [
        json!({ "kty": "OKP", "crv": "Ed25519", "kid": "ed", "x": encode(own.public_key()) }),
        json!({ "kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y) }),
        json!({ "kty": "RSA", "alg": "RS256", "n": RSA_MODULUS, "e": "AQAB" }),
    ];
    let trust = |keys: &[Value]| {
        fs::write(node.folder.path().join("keys.json"), json!({ "keys": keys }).to_string()).unwrap();
        node.run(&node.admin, "auth jwt --issuer login --audience chronon --keys keys.json")
    };
    let signed_by = |key: &Ed25519KeyPair, changes| {
        jwt(json!({ "alg": "EdDSA", "kid": "ed" }), changes, |text| key.sign(text).as_ref().to_vec())
    };
    let with_header = |header| jwt(header, json!({}), |text| own.sign(text).as_ref().to_vec());
    let valid = signed_by(&own, json!({}));
    assert_refused(node.run(&valid, "auth status"), "accepts none");
    assert_refused(trust(&[json!({ "kty": "oct", "k": "c2VjcmV0" })]), "key 1 of the key set is not for");
    assert!(trust(&keys).status.success());
    node.create_topics(&["t"]);
    node.admin("identity set ada --publish t --jwt");

    let by_curve = jwt(json!({ "alg": "ES256" }), json!({}), |text| {
        curve.sign(&random, text).unwrap().as_ref().to_vec()
    });
    for token in [&*valid, &by_curve, RSA_JWT] {
        assert_eq!(node.json(token, "auth status")["caller"]["name"], "ada");
    }
    assert_refused(node.run(&valid, "publish other x"), "lacks the right");
    for (token, text) in [
        (signed_by(&foreign, json!({})), "no key"),
        (jwt(json!({ "alg": "none" }), json!({}), |_| Vec::new()), "no key"),
        (signed_by(&own, json!({ "iss": "other" })), "`iss`"),
        (signed_by(&own, json!({ "aud": "other" })), "`aud`"),
        (signed_by(&own, json!({ "iss": ["login"] })), "`iss`"),
        (signed_by(&own, json!({ "iss": null })), "`iss`"),
        (signed_by(&own, json!({ "aud": 7 })), "`aud`"),
        (signed_by(&own, json!({ "aud": null })), "`aud`"),
        (signed_by(&own, json!({ "aud": [] })), "`aud`"),
        (signed_by(&own, json!({ "aud": ["other"] })), "`aud`"),
        (signed_by(&own, json!({ "nbf": "99999999999" })), "not a time"),
        (signed_by(&own, json!({ "exp": "99999999999" })), "must expire"),
        (with_header(json!({ "alg": "EdDSA", "crit": ["b64"] })), "`crit`"),
        (with_header(json!({ "alg": "EdDSA", "kid": "other" })), "no key"),
        (with_header(json!({ "alg": "ES256" })), "no key"),
        (signed_by(&own, json!({ "exp": null })), "must expire"),
        (signed_by(&own, json!({ "exp": 1 })), "has expired"),
        (signed_by(&own, json!({ "nbf": 1e10 })), "not valid yet"),
        (signed_by(&own, json!({ "sub": "admin" })), "accepts JWTs"),
        ("not.a.jwt".to_owned(), "neither"),
    ] {
        assert_refused(node.run(&token, "auth status"), text);
    }

    // A connection remembers its JWT, but not beyond the removal of the key.
    block_on(async {
        let client = node.client(&valid).await;
        let event = || NewEvent::new("t", "x");
        client.publish(event()).await.unwrap();
        assert!(trust(&keys[1..]).status.success());
        assert!(client.publish(event()).await.unwrap_err().to_string().contains("no longer trusted"));
    });
}

#[test]
fn a_token_function_keeps_streams_and_held_deliveries_alive() {
    let node = Secured::start("auth-token-function", 1);
    let key = |number: usize| Ed25519KeyPair::from_seed_unchecked(&[number as u8; 32]).unwrap();
    // Replacing the key ends a JWT as its expiry does, but at a moment that the test chooses.
    let trust = |number| {
        let keys = [json!({ "kty": "OKP", "crv": "Ed25519", "x": encode(key(number).public_key()) })];
        fs::write(node.folder.path().join("keys.json"), json!({ "keys": keys }).to_string()).unwrap();
        node.admin("auth jwt --issuer login --audience chronon --keys keys.json");
    };
    trust(0);
    node.create_topics(&["t"]);
    node.admin("identity set ada --admin --jwt");
    let fetches = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&fetches);
    let mut options = ConnectOptions::default();
    options.token_source = Some(TokenSource::function(move || {
        let key = key(counter.fetch_add(1, Ordering::Relaxed));
        let token = jwt(json!({ "alg": "EdDSA" }), json!({}), |text| key.sign(text).as_ref().to_vec());
        std::future::ready(Token::new(&token))
    }));
    block_on(async {
        let url = format!("http://{}", node.cluster.grpc_address(0));
        let client = Events::connect_with([url], options, PATIENCE).await.unwrap();
        let publisher = client.publisher();
        let mut deliveries = client.subscribe(Subscribe::new("t", "g")).unwrap();
        let mut held = Vec::new();
        for (number, payload) in (1..).zip(["a", "b", "c"]) {
            publisher.publish(NewEvent::new("t", payload)).await.unwrap().published().await.unwrap();
            let delivered =
                tokio::time::timeout(PATIENCE, deliveries.next()).await.unwrap().unwrap().unwrap();
            assert_eq!(delivered.payload(), payload.as_bytes());
            held.push(delivered);
            trust(number);
        }
        for delivered in held {
            delivered.extend().await.unwrap();
            delivered.ack().await.unwrap();
        }
        assert_eq!(fetches.load(Ordering::Relaxed), 4);

        trust(200);
        assert!(client.publish(NewEvent::new("t", "d")).await.unwrap_err().to_string().contains("no key"));
    });
}

#[test]
fn enabling_ends_a_stream_whose_jwt_was_never_verified() {
    let mut node = Secured::unsecured("auth-jwt-stream", 1);
    // A node verifies JWTs until its first call has shown that access control is off.
    node.admin("auth status");
    block_on(async {
        let channel = node.client("not.verified.yet").await.channel().await.unwrap();
        let mut acks =
            EventServiceClient::new(channel).ack(tokio_stream::pending::<AckRequest>()).await.unwrap();
        node.enable();
        let ended = tokio::time::timeout(PATIENCE, acks.get_mut().message()).await.unwrap();
        assert_eq!(ended.unwrap_err().code(), tonic::Code::Unavailable);
    });
}

#[test]
fn a_client_certificate_authenticates_the_identity_of_its_common_name() {
    let mut node = Secured::start("auth-certificate", 1);
    node.admin("identity set shop --publish t --certificate");
    let path = |name: &str| node.folder.path().join(name).to_str().unwrap().to_owned();
    let named = |name: &str| {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        (params, KeyPair::generate().unwrap())
    };
    // The authority's name is an identity too, so that reading the issuer would show.
    let (mut params, key) = named("shop");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    fs::write(path("ca.pem"), params.self_signed(&key).unwrap().pem()).unwrap();
    let issuer = Issuer::new(params, key);
    for name in ["node", "shop", "admin"] {
        let (params, key) = named(name);
        fs::write(path(&format!("{name}.pem")), params.signed_by(&key, &issuer).unwrap().pem()).unwrap();
        fs::write(path(&format!("{name}.key")), key.serialize_pem()).unwrap();
    }
    let files =
        [("--grpc-certificate", "node.pem"), ("--grpc-key", "node.key"), ("--grpc-client-ca", "ca.pem")];
    let flags: Vec<String> = files.iter().flat_map(|(flag, file)| [(*flag).to_owned(), path(file)]).collect();
    node.cluster.kill(0);
    node.cluster.add_serve_flags(0, flags);
    // The test reads the status from the requests port, which `--grpc-client-ca` would close.
    node.cluster.add_serve_flags(0, ["--node-tls=off", "--insecure=requests"]);
    node.cluster.start(0).unwrap();
    node.cluster.wait_ready(WAIT_MAX).unwrap();

    let address = node.cluster.grpc_address(0);
    let tls = |name| {
        format!("--server {address} --tls-ca ca.pem --tls-certificate {name}.pem --tls-key {name}.key")
    };
    assert_eq!(node.json("", &format!("auth status {}", tls("shop")))["caller"]["name"], "shop");
    assert_refused(node.run("", &format!("publish other x {}", tls("shop"))), "lacks the right");
    assert_refused(node.run("", &format!("auth status {}", tls("admin"))), "names no identity that accepts");
    assert_eq!(node.admin(&format!("auth status {}", tls("shop")))["caller"]["name"], "admin");
}

/// A key and a token that OpenSSL has made, because `ring` generates no RSA keys.
const RSA_MODULUS: &str = "\
    iWYldbuyvdE6H4jGWaHBoiODrANkTsTn96gmp2SUa3Ukf_0gHKSMzUBsaWhqEo7yNuS7Ywwu-TfwCNARTxlE0hnP47T6e15FyhSd\
    gg8B3IQCLXje0OcQ4V55INbqSq0v-RcwvWMTLChoOXm88hhds_P4dpGIWYbIK0ftiEnhnXgQY0Djqo0og-gHEKvja6uy_4Cl5fsp\
    6unyi09DcWDzuaJIDc5lyrGYSlpQV1b6D4CH6koIJ392UBGTjIBcDJq6SJsQPq9fni_974ByqovktEkMP44r6F0w82_NkcXF5_9P\
    9sz4CnvJCqse5IozssT0jfKV_Fk17zstdzDcGb3y0w";
const RSA_JWT: &str = "\
    eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJsb2dpbiIsImF1ZCI6ImNocm9ub24iLCJzdWIiOiJhZGEiLCJleHAiOjkwMDAwMDAwMDB\
    9.TPO86CtRo4Bf9UPPucwsJIEc6aYjzf-aISwlyi7i1Mv4Gz7oEXmlom8S2Qu_6yPC_5H5ltBazPtMXfh4b0ZFvSn-0ygGy5U80F\
    u1TlKI06lZ0_HMlQOWN8sQqXCUPHKrZZGllZ457xEMgkdr1g0Y02kzVOVmrKqfremY7-P1SyphVT23PcMqFcKgdNs1JbHV4TRQth\
    s5tIJTC03b-8BSX1qHoWdcIAfSlyebAcVK4HgQZY7ExfQcEgL1EiJZWdhJ-kw31QiAls6WwN-kE5J8w4UNBsCnzXqGrS98zkIczi\
    XDqY8Qjs2rMVHGLP8M8yOSABgNg_MKIwyHMU87-KQFuA";

//! Tests of the tagged form of topics.

use alloc::string::ToString;
use alloc::vec::Vec;

use crate::catalog::{Catalog, CatalogCommand, CatalogState, ChangeAnswer, Endpoint, TopicChange};
use crate::events::TopicConfig;
use crate::format::fields::LOG_KEPT_MAX;
use crate::model::{EndpointSecrets, Retention};
use chronon_core::codec;
use chronon_core::kernel::{ChrApplication, Cursor, Schema};
use chronon_core::types::{Nanos, Prng, Timestamp, u64_of, usize_of};

fn changes(headers: &[(&str, &str)]) -> [TopicChange; 2] {
    let config = TopicConfig { retention: Retention::Log, ..TopicConfig::default() };
    let endpoint = Endpoint {
        name: "hook".to_string(),
        target: "https://example.com/".to_string(),
        concurrency: 1,
        timeout: Nanos::from_secs(1),
        is_ordered: false,
        attempts_max: 1,
        rest: Nanos::from_secs(1),
        rest_max: Nanos::from_secs(1),
        secrets: EndpointSecrets {
            signing: alloc::vec!["signing".to_string()],
            headers: headers.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
        },
        rate: 0,
        failures_max: 0,
    };
    [
        CatalogCommand::Create { name: "t".to_string(), partitions: 1, config }.into(),
        CatalogCommand::SetEndpoint { topic: "t".to_string(), endpoint }.into(),
    ]
}

/// Executes the changes. Returns their bodies, their answers and the snapshot, which must all read back.
fn stored(headers: &[(&str, &str)]) -> Vec<u8> {
    let mut state = CatalogState { schema: Schema(3), ..CatalogState::default() };
    let mut bytes = Vec::new();
    for change in changes(headers) {
        let body = change.body();
        assert_eq!(TopicChange::from_body(&body), Some(Ok(change)));
        let answer = state.apply(&body, Timestamp::default()).expect("a valid change");
        let Ok(ChangeAnswer::Changed(entry)) = codec::decode(&answer) else { panic!("an entry") };
        assert_eq!(state.topics.get(&entry.name), Some(&entry.topic));
        bytes.extend([body, answer].concat());
    }
    let mut slice = Vec::new();
    assert!(Catalog.snapshot(&state, Cursor::START, &mut slice).is_none());
    let mut restored = CatalogState::default();
    Catalog.restore(&mut restored, Schema(3), &slice).expect("the catalog restores its own slice");
    assert_eq!(restored.topics, state.topics);
    [bytes, slice].concat()
}

fn has(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

#[test]
fn schema_3_stores_retention_and_headers_in_fields_of_their_own() {
    let bytes = stored(&[("X-Key", "a:b"), ("X-Other", "")]);
    assert!(has(&bytes, b"X-Key"));
    assert!(!has(&bytes, b"header:"));
    assert!(!has(&bytes, &LOG_KEPT_MAX.to_le_bytes()));
}

#[test]
fn whatever_a_damaged_change_decodes_to_can_be_stored_again() {
    let mut random = Prng::from_key([5; 32]);
    for change in core::iter::repeat_n(changes(&[("A", "1")]), 300).flatten() {
        let mut body = change.body();
        let index = usize_of(random.below(u64_of(body.len())));
        assert!(!matches!(TopicChange::from_body(&body[..index]), Some(Ok(_))));
        body[index] ^= 1 << random.below(8);
        if let Some(Ok(change)) = TopicChange::from_body(&body) {
            assert_eq!(TopicChange::from_body(&change.body()), Some(Ok(change)));
        }
    }
}

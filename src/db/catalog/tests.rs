//! Tests of topics and endpoints in the catalog.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::{Catalog, CatalogCommand, CatalogError, CatalogState, Endpoint, Topic};
use crate::events::TopicConfig;
use crate::model::EndpointSecrets;
use chronon_core::kernel::{ChrApplication, Cursor, Schema};
use chronon_core::types::Nanos;

#[test]
fn a_topic_is_created_once_and_keeps_its_partitions() {
    let mut state = CatalogState::default();
    let made = state.create("a".to_string(), 4, TopicConfig::default()).expect("a new topic");
    assert_eq!((made.number, made.config.revision), (1, 1));
    let again = state.create("a".to_string(), 4, TopicConfig { strict: true, ..made.config.clone() });
    assert_eq!(again, Ok(made));
    let other = state.create("a".to_string(), 5, TopicConfig::default());
    assert_eq!(other, Err(CatalogError::Exists { name: "a".to_string(), partitions: 4 }));
    let none = state.create("b".to_string(), 0, TopicConfig::default());
    assert_eq!(none, Err(CatalogError::BadPartitions));
    assert_eq!(state.create(String::new(), 1, TopicConfig::default()), Err(CatalogError::BadName));
}

fn set_endpoint(endpoints: &mut Vec<Endpoint>, endpoint: Endpoint) -> Result<(), CatalogError> {
    super::set_endpoint(endpoints, endpoint, Schema::FIRST)
}

#[test]
fn headers_have_their_own_limits_only_under_schema_2() {
    let with = |count, bytes| {
        let secrets = EndpointSecrets {
            signing: alloc::vec![],
            headers: alloc::vec![("A".into(), "v".repeat(bytes)); count],
        };
        Endpoint { secrets, ..endpoint("a") }
    };
    let is_accepted =
        |endpoint, schema| super::set_endpoint(&mut Vec::new(), endpoint, Schema(schema)).is_ok();
    assert!(is_accepted(with(16, 511), 2) && !is_accepted(with(16, 511), 1));
    assert!(!is_accepted(with(16, 512), 2) && !is_accepted(with(17, 1), 2));
}

fn endpoint(name: &str) -> Endpoint {
    Endpoint {
        name: name.to_string(),
        target: "https://hooks.example.com/in".to_string(),
        concurrency: 4,
        timeout: Nanos::from_secs(10),
        is_ordered: false,
        attempts_max: 5,
        rest: Nanos::from_secs(1),
        rest_max: Nanos::from_secs(60),
        secrets: EndpointSecrets::default(),
        rate: 0,
        failures_max: 5,
    }
}

#[test]
fn an_endpoint_keeps_the_original_options_of_its_consumer_group() {
    let mut endpoints = Vec::new();
    for name in ["b", "a"] {
        assert_eq!(set_endpoint(&mut endpoints, endpoint(name)), Ok(()));
    }
    assert_eq!(endpoints, [endpoint("a"), endpoint("b")]);
    let target = "https://hooks.example.com/other".to_string();
    let moved = Endpoint { target, concurrency: 1, rate: 9, ..endpoint("a") };
    assert_eq!(set_endpoint(&mut endpoints, moved.clone()), Ok(()));
    let moved = Endpoint { attempts_max: 6, ..moved };
    assert_eq!(set_endpoint(&mut endpoints, moved.clone()), Ok(()));
    let in_order = Endpoint { is_ordered: true, ..moved.clone() };
    assert_eq!(set_endpoint(&mut endpoints, in_order), Err(CatalogError::EndpointStays("a".to_string())));
    // A forwarder dead-letters events itself, so its group has other options.
    let onward = Endpoint { target: "topic:other".to_string(), ..moved.clone() };
    assert_eq!(
        set_endpoint(&mut endpoints, onward.clone()),
        Err(CatalogError::EndpointStays("a".to_string()))
    );
    assert_eq!((onward.group_options().attempts_max, moved.group_options().attempts_max), (0, 6));
    let bad = [
        Endpoint { name: String::new(), ..endpoint("c") },
        Endpoint { target: String::new(), ..endpoint("c") },
        Endpoint { concurrency: 0, ..endpoint("c") },
        Endpoint { rate: 1_000_001, ..endpoint("c") },
        Endpoint { failures_max: 1001, ..endpoint("c") },
        Endpoint { timeout: Nanos::from_secs(601), ..endpoint("c") },
        Endpoint {
            secrets: EndpointSecrets { signing: alloc::vec![String::new()], headers: Vec::new() },
            ..endpoint("c")
        },
    ];
    for bad in bad {
        let refused = set_endpoint(&mut endpoints, bad);
        assert!(matches!(refused, Err(CatalogError::BadEndpoint(_))), "{refused:?}");
    }
    assert_eq!(endpoints, [moved, endpoint("b")]);
    for more in 0..14 {
        assert_eq!(set_endpoint(&mut endpoints, endpoint(&format!("m{more}"))), Ok(()));
    }
    let refused = set_endpoint(&mut endpoints, endpoint("z"));
    assert_eq!(refused, Err(CatalogError::TooManyEndpoints { max: 16 }));
}

#[test]
fn deleting_a_topic_removes_its_partitions_and_never_reuses_its_number() {
    let mut state = CatalogState::default();
    let name = "a".to_string();
    let config = TopicConfig::default();
    let made = state.create(name.clone(), 1, config.clone()).expect("a new topic");
    let remove = |number| CatalogCommand::Remove { name: "a".to_string(), number };
    let unknown = Err(CatalogError::UnknownTopic(name.clone()));
    assert_eq!(state.execute(remove(1)), unknown, "the topic is not being deleted");
    let going = Topic { is_going: true, ..made };
    for _ in 0..2 {
        assert_eq!(state.execute(CatalogCommand::Delete { name: name.clone() }), Ok(going.clone()));
    }
    let refused = Err(CatalogError::Going(name.clone()));
    assert_eq!(state.create(name.clone(), 1, config.clone()), refused);
    let pause = CatalogCommand::Pause { name: name.clone(), pauses: true };
    assert_eq!(state.execute(pause.clone()), refused);
    assert_eq!(state.execute(remove(2)), unknown, "another one");
    assert_eq!(state.execute(remove(1)), Ok(going));
    let mut again = state.create(name.clone(), 2, config.clone()).expect("its name is free");
    assert_eq!(again.number, 2);
    (again.config.is_paused, again.config.revision) = (true, 2);
    for _ in 0..2 {
        assert_eq!(state.execute(pause.clone()), Ok(again.clone()), "once");
    }
    let altered = state.execute(CatalogCommand::Alter { name, config }).expect("there");
    assert!(altered.config.is_paused, "only a resume request unpauses the topic");
}

#[test]
fn a_snapshot_in_slices_gives_the_same_state() {
    let mut state = CatalogState::default();
    for number in 0..2000 {
        state.create(format!("topic-{number}"), 1, TopicConfig::default()).expect("a new topic");
    }
    let mut restored = CatalogState::default();
    let mut cursor = Some(Cursor::START);
    let mut slices = 0;
    while let Some(from) = cursor {
        let mut slice = alloc::vec::Vec::new();
        cursor = Catalog.snapshot(&state, from, &mut slice);
        Catalog.restore(&mut restored, Schema::FIRST, &slice).expect("the catalog restores its own slice");
        slices += 1;
    }
    assert!(slices > 1);
    assert_eq!(restored, state);
}

#[test]
fn deleting_a_topic_removes_its_endpoints_at_once() {
    let mut state = CatalogState::default();
    state.create("a".to_string(), 1, TopicConfig::default()).expect("a new topic");
    let set = CatalogCommand::SetEndpoint { topic: "a".to_string(), endpoint: endpoint("hook") };
    assert_eq!(state.execute(set).map(|topic| topic.endpoints.len()), Ok(1));
    let deleted = state.execute(CatalogCommand::Delete { name: "a".to_string() });
    assert_eq!(deleted.map(|topic| topic.endpoints), Ok(Vec::new()));
}

//! The model keeps the bytes of version 0.2.0.

use alloc::string::String;
use alloc::vec;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::builtin::BuiltinQuery;
use crate::catalog::access::AccessCommand;
use crate::catalog::{CatalogQuery, LayoutCommand};
use crate::coordinator::{CoordinatorCommand, CoordinatorQuery};
use crate::events::{Command, EventsCommand, Published, Refusal};
use crate::kernel::Schema;
use crate::model::{EndpointSecrets, Feature, PartitionName, Published, Rejection, Retention};
use crate::placement::MapQuery;
use crate::types::Hash;

#[test]
fn each_outcome_has_its_stored_refusal() {
    let refused = Published::Refused;
    let pairs = [
        (Published::KeyMoved, Refusal::NameTooLong { what: "a key that a split has moved".into(), max: 0 }),
        (refused(Refusal::IdInTransaction), Refusal::TooManyIds { max: u64::MAX }),
        (refused(Refusal::TooManyStaged), Refusal::TooManyPending { max: u64::MAX }),
        (
            refused(Refusal::NameTooLong { what: "id".into(), max: 7 }),
            Refusal::NameTooLong { what: "id".into(), max: 7 },
        ),
        (refused(Refusal::TooManyIds { max: 7 }), Refusal::TooManyIds { max: 7 }),
        (refused(Refusal::TooManyPending { max: 7 }), Refusal::TooManyPending { max: 7 }),
        (refused(Refusal::PayloadTooLong { max: 7 }), Refusal::PayloadTooLong { max: 7 }),
        (refused(Refusal::MetaTooLong { max: 7 }), Refusal::MetaTooLong { max: 7 }),
        (refused(Refusal::NoMessageId), Refusal::NoMessageId),
        (refused(Refusal::ExpiresTooEarly), Refusal::ExpiresTooEarly),
    ];
    for (outcome, refusal) in pairs {
        let published = Published::Refused(refusal);
        assert_eq!(published, outcome);
        assert_eq!(outcome, published);
    }
}

#[test]
fn each_family_keeps_its_tag() {
    let bodies = [
        (EventsCommand::Remember { topic: String::new(), names: vec![] }.body(), 2),
        (EventsCommand::Seal(1).body(), 3),
        (AccessCommand::Enable { hash: Hash::ZERO }.body(), 2),
        (LayoutCommand::EndSplit { name: String::new(), number: 1, from: 1 }.body(), 5),
        (CoordinatorCommand::NewProducer.body(), 6),
    ];
    for (body, tag) in bodies {
        assert_eq!(body[..4], [0, 0, tag, 0]);
    }
    assert_eq!(super::tags::PLACEMENT.to_le_bytes(), [0, 0, 0x50, 0]);
    let queries = [
        (BuiltinQuery::coordinator(&CoordinatorQuery::Summary), b'K'),
        (BuiltinQuery::placement(MapQuery::Full), b'P'),
    ];
    for (query, tag) in queries {
        assert!(matches!(query, BuiltinQuery::Value { key } if key.as_slice()[0] == tag));
    }
}

#[test]
fn a_tagged_command_decodes_only_when_it_is_whole() {
    let body = EventsCommand::Seal(7).body();
    assert!(matches!(Command::decode(&body), Ok(EventsCommand::Seal(7))));
    assert!((0..body.len()).all(|length| Command::decode(&body[..length]).is_err()));
}

#[test]
fn packed_fields_keep_their_form() {
    assert_eq!(Retention::decode(9_007_199_254_740_991), Retention::Log);
    assert_eq!(Retention::decode(u64::MAX), Retention::Queue(u64::MAX));
    assert_eq!(PartitionName { topic: "t", position: Some(12) }.encode(), "t\0partition-12");
    assert_eq!(PartitionName::decode("t\0partition-x").position, None);
    let secrets = EndpointSecrets { signing: vec!["whsec_a"], headers: vec![("A", "b:c")] };
    assert_eq!(secrets.encode(), ["whsec_a", "header:A:b:c"]);
    assert_eq!(super::fields::decode_header("header:A:b:c"), Some(("A", "b:c")));
}

#[test]
fn a_feature_stays_in_later_schemas() {
    let schemas_with = |feature| [1, 2, 3].map(|number| Schema(number).has(feature));
    assert_eq!(schemas_with(Feature::Fates), [false, true, true]);
    assert_eq!(schemas_with(Feature::ScheduleContinuity), [false, false, true]);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_text_survives_as_a_topic_and_as_a_header_value(
        letters in proptest::collection::vec(any::<char>(), 0..20),
        position in 0..1000_u32,
    ) {
        let text = String::from_iter(letters);
        let name = PartitionName { topic: &text, position: Some(position) };
        let encoded = name.encode();
        prop_assert_eq!(PartitionName::decode(&encoded), name);

        let secrets = EndpointSecrets { signing: vec!["whsec_a"], headers: vec![("A", &text)] };
        let entries = secrets.encode();
        let decoded = EndpointSecrets::decode(&entries);
        prop_assert_eq!(decoded.signing, secrets.signing);
        prop_assert_eq!(decoded.headers, secrets.headers);
    }
}

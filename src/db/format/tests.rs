//! The model keeps the bytes of version 0.2.0.

use alloc::string::String;
use alloc::vec;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::builtin::BuiltinQuery;
use crate::catalog::LayoutCommand;
use crate::catalog::access::AccessCommand;
use crate::coordinator::{CoordinatorCommand, CoordinatorQuery};
use crate::events::EventsCommand;
use crate::model::{EndpointSecrets, Feature, PartitionName, Retention};
use crate::placement::MapQuery;
use chronon_core::codec;
use chronon_core::kernel::Schema;
use chronon_core::types::Hash;

#[test]
fn each_family_keeps_its_tag() {
    let bodies = [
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
    let body = EventsCommand::Seal(7).body().as_slice().to_vec();
    assert!(matches!(EventsCommand::decode(&body), Ok(EventsCommand::Seal(7))));
    assert!((0..body.len()).all(|length| EventsCommand::decode(&body[..length]).is_err()));
}

#[test]
fn packed_fields_keep_their_form() {
    assert_eq!(codec::encode(&Retention::Log), codec::encode(&9_007_199_254_740_991_u64));
    assert_eq!(codec::decode(&codec::encode(&u64::MAX)), Ok(Retention::Queue(u64::MAX)));
    let name = PartitionName { topic: "t".into(), position: Some(12) };
    assert_eq!(codec::encode(&name), codec::encode(&"t\0partition-12"));
    assert_eq!(PartitionName::of_text("t\0partition-x".into()).position, None);
    let secrets =
        EndpointSecrets { signing: vec!["whsec_a".into()], headers: vec![("A".into(), "b:c".into())] };
    assert_eq!(codec::encode(&secrets), codec::encode(&vec!["whsec_a", "header:A:b:c"]));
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
        let name = PartitionName { topic: text.clone(), position: Some(position) };
        prop_assert_eq!(codec::decode(&codec::encode(&name)), Ok(name));

        let secrets = EndpointSecrets { signing: vec!["whsec_a".into()], headers: vec![("A".into(), text)] };
        prop_assert_eq!(codec::decode(&codec::encode(&secrets)), Ok(secrets));
    }
}

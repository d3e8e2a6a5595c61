use std::collections::BTreeMap;

use chronon_core::kernel::{ChrApplication, Cursor, Schema};
use chronon_core::types::{ClusterId, GroupId, GroupInit, NodeId};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde::{Deserialize, Serialize};

use crate::replicated::SLICE_BYTES;
use crate::{Application, Applied, ApplyContext, Replicated, decode, encode};

/// An application whose state starts as this many bytes, and is its own snapshot.
#[derive(Clone)]
struct Text(usize);

impl Application for Text {
    type State = Vec<u8>;
    type Event = ();
    type Query = ();
    type Answer = ();

    fn genesis(&self) -> Vec<u8> {
        (0..=250).cycle().take(self.0).collect()
    }

    fn apply(&self, _: &Vec<u8>, (): (), _: &ApplyContext<'_>) -> Applied<Vec<u8>> {
        Err("read-only".to_owned())
    }

    fn query(&self, _: &Vec<u8>, (): ()) {}

    fn snapshot(&self, state: &Vec<u8>) -> Vec<u8> {
        state.clone()
    }

    fn restore(&self, snapshot: &[u8]) -> Result<Vec<u8>, String> {
        Ok(snapshot.to_vec())
    }
}

#[test]
fn a_state_of_any_size_is_restored_from_its_slices() {
    let group = GroupInit {
        cluster: ClusterId::new(1),
        group: GroupId::new(0),
        kind: "text".to_owned(),
        voters: vec![NodeId::new(1)],
        sessions_max: 1,
        archive: None,
    };
    for (bytes, slices) in [(0, 1), (SLICE_BYTES, 1), (SLICE_BYTES + 1, 2), (3 * SLICE_BYTES, 3)] {
        let application = Replicated(Text(bytes));
        let original = application.genesis(&group);
        let mut restored = Replicated(Text(7)).genesis(&group);
        let mut cursor = Some(Cursor::START);
        let mut count = 0;
        while let Some(from) = cursor {
            let mut slice = Vec::new();
            cursor = application.snapshot(&original, from, &mut slice);
            application.restore(&mut restored, Schema::FIRST, &slice).expect("its own slice");
            count += 1;
        }
        assert_eq!((restored.state(), count), (original.state(), slices));
    }
}

#[derive(Debug, Deserialize, PartialEq, Serialize)]
#[serde(untagged)]
enum Tree {
    Leaf { name: String, weight: f64 },
    Branch(Vec<Tree>),
}

#[test]
fn tuple_keys_untagged_enums_and_floats_keep_their_values() {
    let leaf = Tree::Leaf { name: "é".to_owned(), weight: 0.1 + 0.2 };
    let value = BTreeMap::from([((1_u8, u128::MAX), Tree::Branch(vec![leaf]))]);
    assert_eq!(decode(&encode(&value)), Ok(value));
}

#[test]
fn bad_input_gets_its_cause() {
    let cause = |bytes: &[u8]| decode::<Tree>(bytes).expect_err("bad input");
    assert!(cause(&[0x80, 0]).ends_with("more bytes follow it"));
    assert!(cause(&[0x81; 100_000]).ends_with("nested more than 128 levels deep"));
    // An array that claims 2^63 items must not be allocated.
    assert!(cause(&[0x9b, 0x7f, 0, 0, 0, 0, 0, 0, 0]).ends_with("it ends too early"));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_bytes_are_refused_or_decode_to_a_stable_value(bytes in prop::collection::vec(any::<u8>(), 0..6)) {
        if let Ok(value) = decode::<Vec<Option<i64>>>(&bytes) {
            prop_assert_eq!(decode(&encode(&value)), Ok(value));
        }
    }
}

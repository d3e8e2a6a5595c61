//! Compares the sorted collections and the sort with the standard library's.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;
use core::ops::Bound;

use proptest::collection::vec;
use proptest::prelude::*;

use super::{Order as _, SortedMap, SortedSet};

fn bounds(key: u64) -> [Bound<u64>; 3] {
    [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn a_sorted_map_behaves_as_a_b_tree(steps in vec((0..40_u64, 0..600_u64), 0..400)) {
        let mut map = SortedMap::new();
        let mut model = BTreeMap::new();
        for (value, (step, key)) in (0_u64..).zip(steps) {
            match step {
                0 => {
                    let upper = map.split_off(&key);
                    assert_eq!(upper, model.split_off(&key).into_iter().collect());
                }
                1 => {
                    let keeps = |held: &u64, _: &mut u64| held.abs_diff(key) > 70 && !held.is_multiple_of(3);
                    map.retain(keeps);
                    model.retain(keeps);
                }
                2 | 3 => {
                    map.extend((key..key + 150).zip(value..));
                    model.extend((key..key + 150).zip(value..));
                }
                4 => assert_eq!(map.pop_first(), model.pop_first()),
                5 => assert_eq!(map.pop_last(), model.pop_last()),
                6 => map.values_mut().chain(model.values_mut()).for_each(|held| *held += 1),
                7 => {
                    for start in bounds(key) {
                        for end in bounds(key + 1 + value) {
                            assert!(map.range((start, end)).eq(model.range((start, end))));
                            assert!(map.range((start, end)).rev().eq(model.range((start, end)).rev()));
                        }
                    }
                }
                8 => assert!(map.iter_mut_from(&key).eq(model.range_mut(key..))),
                9 => {
                    let matches = |held: &u64, _: &mut u64| held.abs_diff(key) < 40;
                    assert!(map.remove_where(matches).eq(model.extract_if(.., matches)));
                }
                10..16 => assert_eq!(map.remove(&key), model.remove(&key)),
                16..24 => assert_eq!(map.entry(key).or_insert(value), model.entry(key).or_insert(value)),
                _ => assert_eq!(map.insert(key, value), model.insert(key, value)),
            }
            assert_eq!(map.len(), model.len());
            assert_eq!(map.get(&key), model.get(&key));
            assert!(map.iter().eq(&model));
        }
        assert_eq!(format!("{map:?}"), format!("{model:?}"));
        assert!(map.into_iter().eq(model));
    }

    #[test]
    fn a_sorted_set_behaves_as_a_b_tree(left in vec(0..200_u64, 0..9), right in vec(0..200_u64, 0..600)) {
        let sets = [&left, &right].map(|items| items.iter().copied().collect::<SortedSet<u64>>());
        let models = [left, right].map(BTreeSet::from_iter);
        assert_eq!(format!("{sets:?}"), format!("{models:?}"));
        assert!(sets[1].difference(&sets[0]).eq(models[1].difference(&models[0])));
        assert_eq!(sets[0].is_subset(&sets[1]), models[0].is_subset(&models[1]));
    }

    #[test]
    fn ordering_is_a_stable_sort(keys in vec(0..20_u64, 0..200)) {
        let mut items: Vec<(u64, u64)> = keys.into_iter().zip(0..).collect();
        let mut expected = items.clone();
        expected.sort_unstable();
        items.order_by_key(|(key, _)| *key);
        assert_eq!(items, expected);
    }
}

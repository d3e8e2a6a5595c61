//! Property tests that compare each collection with its counterpart in the standard library.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::ops::Bound;

use proptest::prelude::*;

use super::{ChunkedDeque, IntervalSet, Numbered, PersistentMap, RadixMap};
use crate::types::u64_of;

#[derive(Clone, Debug)]
enum Act {
    Insert(u16, u32),
    Remove(u16),
    Change(u16, u32),
    PopFirst,
    /// Takes a clone, which later actions must not change.
    Keep,
}

fn acts() -> impl Strategy<Value = Vec<Act>> {
    let key = || 0_u16..400;
    let act = prop_oneof![
        6 => (key(), any::<u32>()).prop_map(|(key, value)| Act::Insert(key, value)),
        4 => key().prop_map(Act::Remove),
        1 => (key(), any::<u32>()).prop_map(|(key, value)| Act::Change(key, value)),
        1 => Just(Act::PopFirst),
        1 => Just(Act::Keep),
    ];
    prop::collection::vec(act, 0..2000)
}

#[derive(Clone, Debug)]
enum Move {
    Append(u16),
    Prepend(u16),
    /// Removes this many items from the front.
    Drop(u16),
    /// Truncates to this many 255ths of the length.
    Keep(u8),
    Change(u16),
}

fn moves() -> impl Strategy<Value = Vec<Move>> {
    let one = prop_oneof![
        4 => (0_u16..700).prop_map(Move::Append),
        1 => (0_u16..400).prop_map(Move::Prepend),
        3 => (0_u16..700).prop_map(Move::Drop),
        2 => any::<u8>().prop_map(Move::Keep),
        3 => (0_u16..2000).prop_map(Move::Change),
    ];
    prop::collection::vec(one, 0..40)
}

/// Applies the same actions to a map and to a `BTreeMap`, with keys built by `key`. Checks that all
/// results match and that earlier clones are unchanged.
macro_rules! follow_the_model {
    ($map:expr, $acts:expr, $key:expr, $last:expr) => {{
        let mut map = $map;
        let mut model = BTreeMap::new();
        let mut kept = Vec::new();
        for act in $acts {
            match act {
                Act::Insert(key, value) => {
                    let key = $key(key);
                    prop_assert_eq!(map.insert(key, value), model.insert(key, value));
                }
                Act::Remove(key) => {
                    let key = $key(key);
                    prop_assert_eq!(map.remove(&key), model.remove(&key));
                }
                Act::Change(key, value) => {
                    let key = $key(key);
                    prop_assert_eq!(map.get(&key), model.get(&key));
                    if let (Some(here), Some(there)) = (map.get_mut(&key), model.get_mut(&key)) {
                        (*here, *there) = (value, value);
                    }
                }
                Act::PopFirst => {
                    prop_assert_eq!(map.first(), model.first_key_value());
                    prop_assert_eq!($last(&map), model.last_key_value());
                    prop_assert_eq!(map.pop_first(), model.pop_first());
                }
                Act::Keep => kept.push((map.clone(), model.clone())),
            }
        }
        kept.push((map, model));
        for (map, model) in kept {
            prop_assert_eq!(map.len(), model.len());
            prop_assert!(map.iter().eq(model.iter()));
        }
    }};
}

/// A key that varies in both high and low digits and covers the entire `u128` range.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
struct Spread(u128);

impl Spread {
    fn of(key: u16) -> Self {
        let high = u128::from(key / 100);
        let low = u128::from(key % 100);
        Self(if key == 399 { u128::MAX } else { high << 90 | low })
    }
}

impl Numbered for Spread {
    fn number(&self) -> u128 {
        self.0
    }

    fn fingerprint(&self) -> u8 {
        self.0.to_le_bytes()[0] % 3
    }
}

/// Generates a cluster of evenly spaced keys in ascending, descending or scattered order.
fn run() -> impl Strategy<Value = Vec<Spread>> {
    let shift = || prop::sample::select(&[0_u32, 3, 7, 12, 20, 64, 118][..]);
    let stride = prop::sample::select(&[1_u128, 1023, 389][..]);
    (0_u128..1024, shift(), shift(), 1_u128..1024, stride).prop_map(|(base, high, low, count, stride)| {
        (0..count).map(|nth| Spread((base << high) ^ ((nth * stride % 1024) << low))).collect()
    })
}

fn last(map: &RadixMap<Spread, u32>) -> Option<(&Spread, &u32)> {
    map.iter().last()
}

proptest! {
    #[test]
    fn a_persistent_map_matches_its_model_and_clones_are_isolated(acts in acts()) {
        let map = PersistentMap::<u16, u32>::default();
        follow_the_model!(map, acts, |key: u16| key, PersistentMap::last);
    }

    #[test]
    fn a_radix_map_matches_its_model_and_clones_are_isolated(acts in acts()) {
        let map = RadixMap::<Spread, u32>::default();
        follow_the_model!(map, acts, Spread::of, last);
    }

    #[test]
    fn a_radix_map_of_many_levels_grows_and_shrinks_as_its_model(runs in prop::collection::vec(run(), 1..8)) {
        let mut map = RadixMap::default();
        let mut model = BTreeMap::new();
        for (value, run) in runs.iter().enumerate() {
            map.prefetch(run);
            for key in run {
                prop_assert_eq!(map.insert(*key, value), model.insert(*key, value));
            }
            let middle = &run[run.len() / 2];
            prop_assert!(map.behind(Some(middle)).eq(model.range((Bound::Excluded(middle), Bound::Unbounded))));
            // Remove most of an earlier run, so that leaves merge and later runs insert into merged
            // leaves.
            for key in runs[value / 2].chunks(20).flat_map(|keys| &keys[1..]) {
                prop_assert_eq!(map.remove(key), model.remove(key));
                prop_assert_eq!(map.first(), model.first_key_value());
            }
        }
        let before = (map.clone(), model.clone());
        while !map.is_empty() {
            prop_assert_eq!(map.pop_first(), model.pop_first());
        }
        prop_assert!(model.is_empty() && map.first().is_none() && before.0.iter().eq(&before.1));
    }

    #[test]
    fn a_radix_map_answers_range_queries(
        keys in prop::collection::btree_set(0_u16..400, 0..300),
        ends in (0_u16..400, 0_u16..400),
    ) {
        let mut map = RadixMap::default();
        for key in &keys {
            map.add(Spread::of(*key), *key);
        }
        let [from, to] = [ends.0.min(ends.1), ends.0.max(ends.1)];
        let behind = |after: Option<&Spread>| map.behind(after).map(|(_, key)| *key).collect::<Vec<_>>();
        prop_assert_eq!(behind(None), keys.iter().copied().collect::<Vec<_>>());
        prop_assert_eq!(behind(Some(&Spread::of(from))), keys.range(from + 1..).copied().collect::<Vec<_>>());
        prop_assert_eq!(behind(Some(&Spread::of(to))), keys.range(to + 1..).copied().collect::<Vec<_>>());
        let find = |wanted: u16| map.find(&Spread::of(from), &Spread::of(to), |_, key| *key == wanted);
        for key in 0..400 {
            let is_alike = Spread::of(key).fingerprint() == Spread::of(from).fingerprint();
            let is_there = is_alike && keys.contains(&key) && (from..=to).contains(&key);
            prop_assert_eq!(find(key).map(|(_, key)| *key), is_there.then_some(key));
        }
    }

    #[test]
    fn an_interval_set_matches_its_model(
        acts in prop::collection::vec((0_u8..5, 0_u64..60), 0..400),
    ) {
        let mut set = IntervalSet::default();
        let mut model = BTreeSet::new();
        for (act, number) in acts {
            // Also cover the numbers up to `u64::MAX`.
            let number = if number > 55 { u64::MAX - 59 + number } else { number };
            match act {
                0..=2 => prop_assert_eq!(set.insert(number), model.insert(number)),
                3 => prop_assert_eq!(set.remove(number), model.remove(&number)),
                _ => {
                    let begins = model.contains(&number) && !number.checked_sub(1).is_some_and(|below| model.contains(&below));
                    let behind = (number..=u64::MAX).find(|number| !begins || !model.remove(number));
                    prop_assert_eq!(set.remove_from(number), behind.filter(|_| begins));
                }
            }
            prop_assert_eq!(set.contains(number), model.contains(&number));
            prop_assert_eq!((set.first(), set.last()), (model.first().copied(), model.last().copied()));
            prop_assert_eq!((set.len(), set.is_empty()), (u64_of(model.len()), model.is_empty()));
            prop_assert_eq!(set.count_from(number), u64_of(model.range(number..).count()));
            let behind = model.range((Bound::Excluded(number), Bound::Unbounded)).copied();
            prop_assert!(set.behind(Some(number)).eq(behind));
        }
        prop_assert!(set.behind(None).eq(model));
    }

    #[test]
    fn an_interval_set_joins_and_splits_whole_words(
        acts in prop::collection::vec((0_u8..4, 0_u64..500, 1_u64..200), 0..20),
    ) {
        let mut set = IntervalSet::default();
        let mut model = BTreeSet::new();
        for (act, first, count) in acts {
            match act {
                1 if model.range(first..first + count).next().is_none() => {
                    set.insert_range(first..first + count);
                    model.extend(first..first + count);
                }
                0 | 1 => (first..first + count).for_each(|number| assert_eq!(set.insert(number), model.insert(number))),
                2 => (first..first + count / 8).for_each(|number| assert_eq!(set.remove(number), model.remove(&number))),
                _ => if let Some(lowest) = set.first() {
                    prop_assert_eq!(set.remove_from(lowest), (lowest..1000).find(|number| !model.remove(number)));
                }
            }
            prop_assert_eq!(set.len(), u64_of(model.len()));
            prop_assert_eq!(set.ceiling(first), model.range(first..).next().copied());
            let counted = (1..=count).zip(model.range(first..=first + 150).copied());
            prop_assert_eq!(set.measure(first..=first + 150, count), counted.last());
        }
        let mut copy = IntervalSet::default();
        while let Some(stretch) = set.stretches(copy.last()).next() {
            copy.insert_stretch(stretch);
        }
        prop_assert_eq!(&copy, &set);
        set.stretches(None).for_each(|stretch| copy.remove_stretch(stretch));
        prop_assert_eq!(copy, IntervalSet::default());
        prop_assert!(set.behind(None).eq(model));
    }

    #[test]
    fn a_chunked_deque_matches_its_model(acts in moves()) {
        let mut queue = ChunkedDeque::default();
        let mut model = VecDeque::new();
        for act in acts {
            match act {
                Move::Append(count) => (0..count).for_each(|item| {
                    queue.push_back(item);
                    model.push_back(item);
                }),
                Move::Prepend(count) => (0..count).for_each(|item| {
                    queue.push_front(item);
                    model.push_front(item);
                }),
                Move::Drop(count) => {
                    let count = usize::from(count);
                    queue.drop_front(count);
                    model.drain(..count.min(model.len()));
                }
                Move::Keep(share) => {
                    let len = model.len() * usize::from(share) / 255;
                    queue.truncate(len);
                    model.truncate(len);
                }
                Move::Change(place) => {
                    let place = usize::from(place);
                    prop_assert_eq!(queue.get(place), model.get(place));
                    if let (Some(here), Some(there)) = (queue.get_mut(place), model.get_mut(place)) {
                        (*here, *there) = (7, 7);
                    }
                    prop_assert!(queue.from(place).eq(model.iter().skip(place)));
                }
            }
            prop_assert_eq!((queue.len(), queue.is_empty()), (model.len(), model.is_empty()));
            prop_assert_eq!(queue.back(), model.back());
            prop_assert_eq!(queue.back_mut(), model.back_mut());
        }
        prop_assert!(queue.from(0).eq(&model));
    }

    #[test]
    fn a_range_starts_at_its_bound(keys in prop::collection::btree_set(0_u16..300, 0..200), from in 0_u16..300) {
        let mut map = PersistentMap::default();
        for key in &keys {
            map.insert(*key, ());
        }
        let range = |from| map.range(from).map(|(key, ())| *key).collect::<Vec<_>>();
        let model = |from: Bound<u16>| keys.range((from, Bound::Unbounded)).copied().collect::<Vec<_>>();
        prop_assert_eq!(range(Bound::Included(&from)), model(Bound::Included(from)));
        prop_assert_eq!(range(Bound::Excluded(&from)), model(Bound::Excluded(from)));
        prop_assert_eq!(map.ceiling(&from).map(|(key, ())| key), keys.range(from..).next());
        prop_assert_eq!(range(Bound::Unbounded), model(Bound::Unbounded));
    }
}

#[test]
fn order_is_kept_through_heavy_growth_and_shrinkage() {
    let mut map = PersistentMap::default();
    let scattered = |n: u32| n.wrapping_mul(2_654_435_761);
    for n in 0..20_000 {
        assert_eq!(map.insert(scattered(n), n), None);
    }
    assert!(map.iter().zip(map.iter().skip(1)).all(|((a, _), (b, _))| a < b));
    let before = map.clone();
    for n in 0..20_000 {
        assert_eq!(map.remove(&scattered(n)), Some(n));
    }
    assert!(map.is_empty() && map.iter().next().is_none() && before.len() == 20_000);
    assert_eq!(before.values().count(), 20_000);
}

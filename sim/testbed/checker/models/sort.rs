//! The sort of the models' own algorithms. It is compiled once, and its comparisons are direct.

/// Sorts `items` by `key`. Items with equal keys keep their order.
pub(super) fn sort_by_times<T: Copy>(items: &mut [T], key: impl Fn(&T) -> (u64, u64)) {
    if items.is_sorted_by_key(&key) {
        return;
    }
    let mut ranks: Vec<Rank> = items.iter().map(key).enumerate().collect();
    sort_ranks(&mut ranks);
    let unsorted = items.to_vec();
    for (item, (index, _)) in items.iter_mut().zip(ranks) {
        *item = unsorted[index];
    }
}

/// Like [`sort_by_times`], for a key of one number.
pub(super) fn sort_by_time<T: Copy>(items: &mut [T], key: impl Fn(&T) -> u64) {
    sort_by_times(items, |item| (key(item), 0));
}

/// The index and the key of an item.
type Rank = (usize, (u64, u64));

#[inline(never)]
fn sort_ranks(ranks: &mut [Rank]) {
    ranks.sort_by_key(|(_, key)| *key);
}

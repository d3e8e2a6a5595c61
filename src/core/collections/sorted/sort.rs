//! A stable sort whose algorithm is compiled once: it sorts indices, and then moves the items.

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::mem;

/// Sorts a slice as `sort`, `sort_by` and `sort_by_key` do. Each comparison is an indirect call, so a
/// hot loop should use those instead.
pub trait Order<T> {
    fn order_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    fn order_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.order_by(|left, right| key(left).cmp(&key(right)));
    }

    fn order(&mut self)
    where
        T: Ord,
    {
        self.order_by(T::cmp);
    }
}

impl<T> Order<T> for [T] {
    fn order_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        if self.len() > 1 {
            let sources = sorted_indices(self.len(), &mut |left, right| compare(&self[left], &self[right]));
            permute(sources, &mut |left, right| self.swap(left, right));
        }
    }
}

#[inline(never)]
fn sorted_indices(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indices: Vec<usize> = (0..len).collect();
    indices.sort_by(|left, right| compare(*left, *right));
    indices
}

/// Brings the item at `sources[index]` to each `index`, one cycle at a time.
#[inline(never)]
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut index = start;
        loop {
            let source = mem::replace(&mut sources[index], index);
            if source == start {
                break;
            }
            swap(index, source);
            index = source;
        }
    }
}

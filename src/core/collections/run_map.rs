//! A map from numbers to values, which stores a value once for neighbours that share it.
//!
//! Each *page* of 64 numbers has a list of values, with a bit mask of the numbers of each.

use alloc::vec::Vec;
use core::ops::{Bound, Range};
use core::{fmt, iter};

use super::PersistentMap;

/// Cloning it takes constant time. The layout depends on past changes, so maps are compared by their entries.
#[derive(Clone)]
pub struct RunMap<V> {
    /// No page and no mask is empty. The masks of a page are disjoint, and its values differ.
    pages: PersistentMap<u64, Vec<(u64, V)>>,
    len: usize,
}

/// One or more consecutive numbers of one page.
#[derive(Clone, Copy, Debug)]
pub struct NumberRun {
    first: u64,
    len: u64,
}

impl NumberRun {
    pub fn of(first: u64) -> Self {
        Self { first, len: 1 }
    }

    /// Adds a number if it is the next one of the page, and returns true then.
    #[inline]
    pub fn extend(&mut self, number: u64) -> bool {
        let follows = number.checked_sub(self.first) == Some(self.len) && !number.is_multiple_of(PLACES);
        self.len += u64::from(follows);
        follows
    }

    pub fn first(self) -> u64 {
        self.first
    }

    #[expect(clippy::len_without_is_empty, reason = "a run has at least one number")]
    #[inline]
    pub fn len(self) -> usize {
        usize::try_from(self.len).expect("a run lies within one page")
    }

    #[inline]
    pub fn numbers(self) -> Range<u64> {
        self.first..self.first + self.len
    }

    /// Returns the bits of the numbers within their page.
    #[inline]
    pub fn mask(self) -> u64 {
        u64::MAX >> (PLACES - self.len) << (self.first % PLACES)
    }

    fn page(self) -> u64 {
        self.first / PLACES
    }
}

impl<V: Copy + Eq> RunMap<V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn get(&self, number: &u64) -> Option<&V> {
        value_in(self.pages.get(&(number / PLACES))?, *number)
    }

    pub fn contains_key(&self, number: &u64) -> bool {
        self.get(number).is_some()
    }

    pub fn insert(&mut self, number: u64, value: V) -> Option<V> {
        let run = NumberRun::of(number);
        if self.insert_run(run, value) {
            return None;
        }
        let replaced = self.remove(&number);
        self.insert_run(run, value);
        replaced
    }

    pub fn remove(&mut self, number: &u64) -> Option<V> {
        self.remove_run_if(NumberRun::of(*number), |_| true)
    }

    /// Gives all numbers of a run one value. Returns false, and changes nothing, if any has a value.
    pub fn insert_run(&mut self, run: NumberRun, value: V) -> bool {
        match self.pages.get_mut(&run.page()) {
            Some(page) if page.iter().any(|(mask, _)| mask & run.mask() != 0) => return false,
            Some(page) => add(page, run.mask(), value),
            None => _ = self.pages.insert(run.page(), Vec::from([(run.mask(), value)])),
        }
        self.len += run.len();
        true
    }

    /// Removes a run if all its numbers have the same value, and `is_wanted` accepts that.
    pub fn remove_run_if(&mut self, run: NumberRun, is_wanted: impl FnOnce(&V) -> bool) -> Option<V> {
        let page = self.pages.get_mut(&run.page())?;
        let index = page.iter().position(|(mask, _)| mask & run.mask() == run.mask())?;
        let value = Some(page[index].1).filter(is_wanted)?;
        page[index].0 ^= run.mask();
        if page[index].0 == 0 {
            page.swap_remove(index);
        }
        if page.is_empty() {
            self.pages.remove(&run.page());
        }
        self.len -= run.len();
        Some(value)
    }

    pub fn pop_first(&mut self) -> Option<(u64, V)> {
        let (number, _) = self.from(0).next()?;
        Some((number, self.remove(&number)?))
    }

    /// Returns the entries from `first` on, in order.
    pub fn from(&self, first: u64) -> impl Iterator<Item = (u64, V)> + use<'_, V> {
        let pages = self.pages.range(Bound::Included(&(first / PLACES)));
        let entries = pages.flat_map(|(page_number, page)| {
            let present = page.iter().fold(0, |all, (mask, _)| all | mask);
            let masks = iter::successors(Some(present), |mask: &u64| {
                Some(mask & (mask - 1)).filter(|rest| *rest != 0)
            });
            let numbers = masks.map(move |mask| page_number * PLACES + u64::from(mask.trailing_zeros()));
            numbers.filter_map(move |number| Some((number, *value_in(page, number)?)))
        });
        entries.skip_while(move |(number, _)| *number < first)
    }
}

fn bit(number: u64) -> u64 {
    1 << (number % PLACES)
}

fn value_in<V>(page: &[(u64, V)], number: u64) -> Option<&V> {
    page.iter().find(|(mask, _)| mask & bit(number) != 0).map(|(_, value)| value)
}

fn add<V: Eq>(page: &mut Vec<(u64, V)>, bits: u64, value: V) {
    match page.iter_mut().rfind(|(_, other)| *other == value) {
        Some((mask, _)) => *mask |= bits,
        None => page.push((bits, value)),
    }
}

impl<V> Default for RunMap<V> {
    fn default() -> Self {
        Self { pages: PersistentMap::default(), len: 0 }
    }
}

impl<V: Copy + Eq> PartialEq for RunMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.from(0).eq(other.from(0))
    }
}

impl<V: Copy + Eq> Eq for RunMap<V> {}

impl<V: Copy + Eq + fmt::Debug> fmt::Debug for RunMap<V> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self.from(0)).finish()
    }
}

const PLACES: u64 = 64;

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use super::{NumberRun, RunMap};
    use crate::types::Prng;

    #[test]
    fn it_behaves_like_a_tree_map() {
        let mut prng = Prng::from_key([7; 32]);
        let mut map = RunMap::default();
        let mut model = BTreeMap::new();
        for _ in 0..5000 {
            let number = prng.next_u64() % 200;
            match prng.next_u64() % 8 {
                0 => assert_eq!(map.pop_first(), model.pop_first()),
                1..=3 => assert_eq!(map.remove(&number), model.remove(&number)),
                draw => assert_eq!(map.insert(number, draw % 3), model.insert(number, draw % 3)),
            }
            assert_eq!(map.len(), model.len());
            assert!(map.from(number).eq(model.range(number..).map(|(number, value)| (*number, *value))));
        }
    }

    #[test]
    fn a_run_changes_whole_or_not_at_all() {
        let mut run = NumberRun::of(60);
        assert_eq!([62, 61, 62, 63, 64].map(|number| run.extend(number)), [false, true, true, true, false]);
        let mut map = RunMap::default();
        assert!(map.insert_run(run, 'a') && !map.insert_run(run, 'b'));
        map.insert(62, 'b');
        assert_eq!(map.remove_run_if(run, |_| true), None);
        map.insert(62, 'a');
        assert_eq!(map.remove_run_if(run, |_| false), None);
        assert_eq!(map.remove_run_if(run, |_| true), Some('a'));
        assert_eq!(map, RunMap::default());
    }

    #[test]
    fn neighbours_share_one_value() {
        let mut map = RunMap::default();
        (0..128).for_each(|number| _ = map.insert(number, 'a'));
        assert!(map.pages.values().all(|page| *page == [(u64::MAX, 'a')]));
    }
}

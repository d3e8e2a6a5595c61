//! A set of integers that stores runs of consecutive values compactly.

use core::ops::Bound;

use super::PersistentMap;

/// A set of integers stored as runs of consecutive values, such as the positions of events
/// acknowledged in order. Its size depends only on the number of gaps. Cloning takes constant time.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct IntervalSet {
    /// Maps the last number of each interval to its first. Intervals are never adjacent.
    intervals: PersistentMap<u64, u64>,
    len: u64,
}

impl IntervalSet {
    /// Returns the number of elements.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns true if the set is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the lowest number.
    pub fn first(&self) -> Option<u64> {
        self.intervals.first().map(|(_, first)| *first)
    }

    /// Returns the highest number.
    pub fn last(&self) -> Option<u64> {
        self.intervals.last().map(|(last, _)| *last)
    }

    /// Returns true if the set contains `number`.
    pub fn contains(&self, number: u64) -> bool {
        self.reaching(number).is_some_and(|(first, _)| first <= number)
    }

    /// Adds a number. Returns true if it was absent.
    pub fn insert(&mut self, number: u64) -> bool {
        if self.last().is_some_and(|last| number.checked_sub(last) == Some(1)) {
            self.intervals.raise_last_key(number);
            self.len += 1;
            return true;
        }
        let next = self.reaching(number);
        if next.is_some_and(|(first, _)| first <= number) {
            return false;
        }
        // Merge with the adjacent interval on either side, if there is one.
        let before = number.checked_sub(1).and_then(|end| self.intervals.remove(&end));
        let behind = next.filter(|(first, _)| first.checked_sub(1) == Some(number));
        self.intervals.insert(behind.map_or(number, |(_, last)| last), before.unwrap_or(number));
        self.len += 1;
        true
    }

    /// Removes a number. Returns true if it was present.
    pub fn remove(&mut self, number: u64) -> bool {
        let around = self.reaching(number).filter(|(first, _)| *first <= number);
        around.map(|interval| self.cut(interval, number, number)).is_some()
    }

    /// Adds the numbers from `first` to `last`, of which the set has none.
    pub(crate) fn insert_interval(&mut self, first: u64, last: u64) {
        let next = self.reaching(first);
        assert!(
            first <= last && next.is_none_or(|(begin, _)| last < begin),
            "the set has none of the numbers"
        );
        let before = first.checked_sub(1).and_then(|end| self.intervals.remove(&end));
        let behind = next.filter(|(begin, _)| begin - 1 == last);
        self.intervals.insert(behind.map_or(last, |(_, end)| end), before.unwrap_or(first));
        self.len += last - first + 1;
    }

    /// Removes the numbers from `first` to `last`, of which the set has all.
    pub(crate) fn remove_interval(&mut self, first: u64, last: u64) {
        let around = self.reaching(first).filter(|(begin, end)| *begin <= first && last <= *end);
        self.cut(around.expect("the set has all of the numbers"), first, last);
    }

    fn cut(&mut self, (begin, end): (u64, u64), first: u64, last: u64) {
        if last == end {
            self.intervals.remove(&end);
        } else {
            self.intervals.insert(end, last + 1);
        }
        if begin < first {
            self.intervals.insert(first - 1, begin);
        }
        self.len -= last - first + 1;
    }

    /// Removes the interval that starts exactly at `first` and returns the number after its end.
    /// Returns `None` if no interval starts there, or if it ends at `u64::MAX`.
    pub fn remove_from(&mut self, first: u64) -> Option<u64> {
        let (begin, last) = self.reaching(first)?;
        if begin != first {
            return None;
        }
        self.intervals.remove(&last);
        self.len -= last - first + 1;
        last.checked_add(1)
    }

    /// Counts the elements greater than or equal to `number`.
    pub fn count_from(&self, number: u64) -> u64 {
        self.intervals_from(number).map(|(first, last)| last - first + 1).sum()
    }

    /// Iterates in ascending order over the numbers greater than `after`, or over all for `None`.
    pub fn behind(&self, after: Option<u64>) -> impl Iterator<Item = u64> + use<'_> {
        let from = after.map_or(Some(0), |after| after.checked_add(1));
        from.into_iter().flat_map(|from| self.intervals_from(from)).flat_map(|(first, last)| first..=last)
    }

    /// Iterates over the intervals, clipped to start at `number` or later.
    pub(crate) fn intervals_from(&self, number: u64) -> impl Iterator<Item = (u64, u64)> + use<'_> {
        let intervals = self.intervals.range(Bound::Included(&number));
        intervals.map(move |(last, first)| (number.max(*first), *last))
    }

    /// Returns the first interval that ends at or after `number`. No other can contain it.
    fn reaching(&self, number: u64) -> Option<(u64, u64)> {
        self.intervals.ceiling(&number).map(|(last, first)| (*first, *last))
    }
}

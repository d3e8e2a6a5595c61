use core::ops::Bound;

use super::PersistentMap;

/// A set of numbers of which many follow each other, as those of events that were settled in order do: it takes no more than its gaps.
/// Cloning it takes constant time.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct IntervalSet {
    /// By the last number of each interval, its first one. Between two of them something is missing.
    intervals: PersistentMap<u64, u64>,
    len: u64,
}

impl IntervalSet {
    /// How many numbers there are.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The lowest number.
    pub fn first(&self) -> Option<u64> {
        self.intervals.first().map(|(_, first)| *first)
    }

    /// The highest number.
    pub fn last(&self) -> Option<u64> {
        self.intervals.last().map(|(last, _)| *last)
    }

    /// Whether this number is one of them.
    pub fn contains(&self, number: u64) -> bool {
        self.reaching(number).is_some_and(|(first, _)| first <= number)
    }

    /// Adds a number; whether it was missing.
    pub fn insert(&mut self, number: u64) -> bool {
        let next = self.reaching(number);
        if next.is_some_and(|(first, _)| first <= number) {
            return false;
        }
        // It lengthens the interval that ends right before it, the one that begins right behind it, both or neither.
        let before = number.checked_sub(1).and_then(|end| self.intervals.remove(&end));
        let behind = next.filter(|(first, _)| first.checked_sub(1) == Some(number));
        self.intervals.insert(behind.map_or(number, |(_, last)| last), before.unwrap_or(number));
        self.len += 1;
        true
    }

    /// Takes a number out; whether it was there.
    pub fn remove(&mut self, number: u64) -> bool {
        let Some((first, last)) = self.reaching(number).filter(|(first, _)| *first <= number) else {
            return false;
        };
        if number == last {
            self.intervals.remove(&last);
        } else {
            self.intervals.insert(last, number + 1);
        }
        if first < number {
            self.intervals.insert(number - 1, first);
        }
        self.len -= 1;
        true
    }

    /// Takes out `first` and all that follow it without a gap; the number behind them, if `first` was there and nothing before it.
    pub fn remove_from(&mut self, first: u64) -> Option<u64> {
        let (begin, last) = self.reaching(first)?;
        if begin != first {
            return None;
        }
        self.intervals.remove(&last);
        self.len -= last - first + 1;
        last.checked_add(1)
    }

    /// How many are not below this number.
    pub fn count_from(&self, number: u64) -> u64 {
        self.from(number).map(|(first, last)| last - first + 1).sum()
    }

    /// The numbers behind `after`, ascending; all of them when it is none.
    pub fn behind(&self, after: Option<u64>) -> impl Iterator<Item = u64> + use<'_> {
        let from = after.map_or(Some(0), |after| after.checked_add(1));
        from.into_iter().flat_map(|from| self.from(from)).flat_map(|(first, last)| first..=last)
    }

    /// What the intervals have from `number` on.
    fn from(&self, number: u64) -> impl Iterator<Item = (u64, u64)> + use<'_> {
        let intervals = self.intervals.range(Bound::Included(&number));
        intervals.map(move |(last, first)| (number.max(*first), *last))
    }

    /// The first interval that ends with `number` or later: it holds it, or nothing does.
    fn reaching(&self, number: u64) -> Option<(u64, u64)> {
        self.intervals.ceiling(&number).map(|(last, first)| (*first, *last))
    }
}

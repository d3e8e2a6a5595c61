//! A set of integers that stores runs of consecutive values compactly.

use core::iter;
use core::ops::{Bound, Range, RangeInclusive};

use super::PersistentMap;

/// A set of integers, such as the positions of acknowledged events. A run of consecutive values takes constant
/// space, and scattered ones share a bitmap with their neighbours. Cloning takes constant time.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct IntervalSet {
    /// The first word and the bits of each stretch, by its last word. Full stretches are never adjacent.
    stretches: PersistentMap<u64, (u64, u64)>,
    len: u64,
}

/// A part of a set: some of the 64 numbers of one *word*, or all numbers of consecutive words.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Stretch {
    pub first_word: u64,
    pub last_word: u64,
    /// Never zero.
    pub bits: u64,
}

impl IntervalSet {
    /// Returns the number of elements.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns true if the set is empty.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the lowest number.
    #[inline]
    pub fn first(&self) -> Option<u64> {
        self.stretches.first().map(|entry| Stretch::of_entry(entry).first())
    }

    /// Returns the highest number.
    #[inline]
    pub fn last(&self) -> Option<u64> {
        self.stretches.last().map(|entry| Stretch::of_entry(entry).last())
    }

    /// Returns true if the set contains `number`.
    #[inline]
    pub fn contains(&self, number: u64) -> bool {
        self.bits_of(number / WORD) >> (number % WORD) & 1 == 1
    }

    /// Adds a number. Returns true if it was absent.
    #[inline]
    pub fn insert(&mut self, number: u64) -> bool {
        let len = self.len;
        self.change_word(number / WORD, |bits| bits | 1 << (number % WORD));
        self.len > len
    }

    /// Removes a number. Returns true if it was present.
    #[inline]
    pub fn remove(&mut self, number: u64) -> bool {
        let len = self.len;
        if len > 0 {
            self.change_word(number / WORD, |bits| bits & !(1 << (number % WORD)));
        }
        self.len < len
    }

    /// Removes the interval that starts exactly at `first` and returns the number after its end.
    /// Returns `None` if no interval starts there, or if it ends at `u64::MAX`.
    pub fn remove_from(&mut self, first: u64) -> Option<u64> {
        if !self.contains(first) || first.checked_sub(1).is_some_and(|below| self.contains(below)) {
            return None;
        }
        let mut next = first;
        while let Some(stretch) = self.around(next / WORD).filter(|_| self.contains(next)) {
            let bits = lowest_run(stretch.bits & FULL << (next % WORD));
            let removed = Stretch { bits, ..stretch };
            self.remove_stretch(removed);
            next = removed.last().checked_add(1)?;
        }
        Some(next)
    }

    /// Counts the elements greater than or equal to `number`.
    #[inline]
    pub fn count_from(&self, number: u64) -> u64 {
        self.intervals_from(number).map(|(first, last)| last - first + 1).sum()
    }

    /// Iterates in ascending order over the numbers greater than `after`, or over all for `None`.
    #[inline]
    pub fn behind(&self, after: Option<u64>) -> impl Iterator<Item = u64> + use<'_> {
        let from = after.map_or(Some(0), |after| after.checked_add(1));
        from.into_iter().flat_map(|from| self.intervals_from(from)).flat_map(|(first, last)| first..=last)
    }

    /// Returns the lowest number from `number` on.
    #[inline]
    pub fn ceiling(&self, number: u64) -> Option<u64> {
        let word = number / WORD;
        match self.bits_of(word) >> (number % WORD) {
            0 => self.stretches.ceiling(&(word + 1)).map(|entry| Stretch::of_entry(entry).first()),
            bits => Some(number + u64::from(bits.trailing_zeros())),
        }
    }

    /// Looks at the first `most` numbers within a range. Returns their count and the last of them.
    pub fn measure(&self, range: RangeInclusive<u64>, most: u64) -> Option<(u64, u64)> {
        let mut found = None;
        let mut count = 0;
        for (first, last) in self.intervals_from(*range.start()) {
            if count == most || first > *range.end() {
                break;
            }
            let last = last.min(*range.end()).min(first.saturating_add(most - count - 1));
            count += last - first + 1;
            found = Some((count, last));
        }
        found
    }

    /// Iterates over the stretches that follow the one whose last number is `after`.
    #[inline]
    pub fn stretches(&self, after: Option<u64>) -> impl Iterator<Item = Stretch> + use<'_> {
        let from = after.map_or(0, |last| last / WORD + 1);
        self.stretches.range(Bound::Included(&from)).map(Stretch::of_entry)
    }

    /// Adds the numbers of a stretch, of which the set has none.
    pub fn insert_stretch(&mut self, stretch: Stretch) {
        let Stretch { first_word, last_word, bits } = stretch;
        if bits != FULL {
            return self.change_word(first_word, |before| before | bits);
        }
        let next = self.ceiling(stretch.first());
        assert!(next.is_none_or(|next| next > stretch.last()), "the set has none of the numbers");
        let full_around = |word| self.around(word).filter(|neighbour| neighbour.bits == FULL);
        let before = first_word.checked_sub(1).and_then(full_around);
        let behind = full_around(last_word + 1);
        if let Some(before) = before {
            self.stretches.remove(&before.last_word);
        }
        self.stretches
            .insert(behind.unwrap_or(stretch).last_word, (before.unwrap_or(stretch).first_word, FULL));
        self.len += stretch.len();
    }

    /// Adds a range of numbers, of which the set has none.
    pub fn insert_range(&mut self, numbers: Range<u64>) {
        let words = numbers.start.div_ceil(WORD)..numbers.end / WORD;
        if words.is_empty() {
            return numbers.for_each(|number| _ = self.insert(number));
        }
        self.insert_stretch(Stretch { first_word: words.start, last_word: words.end - 1, bits: FULL });
        let edges = (numbers.start..words.start * WORD).chain(words.end * WORD..numbers.end);
        edges.for_each(|number| _ = self.insert(number));
    }

    /// Removes the numbers of a stretch, of which the set has all.
    pub fn remove_stretch(&mut self, stretch: Stretch) {
        let Stretch { first_word, last_word, bits } = stretch;
        if bits != FULL {
            return self.change_word(first_word, |before| before & !bits);
        }
        let around =
            self.around(first_word).filter(|around| around.bits == FULL && around.last_word >= last_word);
        let around = around.expect("the set has all of the numbers");
        if last_word == around.last_word {
            self.stretches.remove(&last_word);
        } else {
            self.stretches.insert(around.last_word, (last_word + 1, FULL));
        }
        if around.first_word < first_word {
            self.stretches.insert(first_word - 1, (around.first_word, FULL));
        }
        self.len -= stretch.len();
    }

    #[inline]
    fn change_word(&mut self, word: u64, change: impl Fn(u64) -> u64) {
        let is_partial = |bits| bits != 0 && bits != FULL;
        if let Some((_, bits)) = self.stretches.get_mut(&word)
            && is_partial(*bits)
            && is_partial(change(*bits))
        {
            self.len -= u64::from(bits.count_ones());
            *bits = change(*bits);
            self.len += u64::from(bits.count_ones());
            return;
        }
        let before = self.bits_of(word);
        if change(before) != before {
            self.replace_word(word, before, change(before));
        }
    }

    fn replace_word(&mut self, word: u64, before: u64, after: u64) {
        let whole = Stretch { first_word: word, last_word: word, bits: FULL };
        if before == FULL {
            self.remove_stretch(whole);
        } else if before != 0 {
            self.stretches.remove(&word);
            self.len -= u64::from(before.count_ones());
        }
        if after == FULL {
            self.insert_stretch(whole);
        } else if after != 0 {
            self.stretches.insert(word, (word, after));
            self.len += u64::from(after.count_ones());
        }
    }

    /// Iterates over intervals that hold the numbers from `number` on. Two of them may be adjacent.
    fn intervals_from(&self, number: u64) -> impl Iterator<Item = (u64, u64)> + use<'_> {
        let stretches = self.stretches.range(Bound::Included(&(number / WORD))).map(Stretch::of_entry);
        let intervals = stretches.flat_map(Stretch::intervals).filter(move |(_, last)| *last >= number);
        intervals.map(move |(first, last)| (number.max(first), last))
    }

    fn bits_of(&self, word: u64) -> u64 {
        self.around(word).map_or(0, |stretch| stretch.bits)
    }

    fn around(&self, word: u64) -> Option<Stretch> {
        self.stretches.ceiling(&word).map(Stretch::of_entry).filter(|stretch| stretch.first_word <= word)
    }
}

impl Stretch {
    fn of_entry((&last_word, &(first_word, bits)): (&u64, &(u64, u64))) -> Self {
        Self { first_word, last_word, bits }
    }

    fn first(self) -> u64 {
        self.first_word * WORD + u64::from(self.bits.trailing_zeros())
    }

    #[inline]
    pub fn last(self) -> u64 {
        self.last_word * WORD + u64::from(self.bits.ilog2())
    }

    fn len(self) -> u64 {
        (self.last_word - self.first_word + 1) * u64::from(self.bits.count_ones())
    }

    fn intervals(self) -> impl Iterator<Item = (u64, u64)> {
        let rests = iter::successors(Some(self.bits), |bits| {
            Some(bits ^ lowest_run(*bits)).filter(|rest| *rest != 0)
        });
        rests.map(move |rest| Self { bits: lowest_run(rest), ..self }).map(|run| (run.first(), run.last()))
    }
}

/// Returns the lowest consecutive bits that are set.
fn lowest_run(bits: u64) -> u64 {
    bits & !bits.wrapping_add(bits.isolate_lowest_one())
}

const WORD: u64 = 64;
const FULL: u64 = u64::MAX;

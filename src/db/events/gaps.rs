//! The long ranges of a ready sequence that no event has. A consumer group passes one in a single step, and does not
//! count it as lag.

use alloc::vec::Vec;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

/// The first number of each range and the number after it, ascending. Ranges are never adjacent.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Gaps(Vec<(u64, u64)>);

impl Gaps {
    pub(in crate::events) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Appends the range from `first` up to but not including `end`.
    pub(in crate::events) fn push(&mut self, first: u64, end: u64) {
        assert!(first < end, "a gap is not empty");
        match self.0.last_mut() {
            Some((_, last_end)) if *last_end == first => *last_end = end,
            last => {
                assert!(last.is_none_or(|(_, last_end)| *last_end < first), "gaps ascend");
                self.0.push((first, end));
            }
        }
    }

    /// Returns the first number from `seq` on that is in no gap.
    pub(in crate::events) fn skip(&self, seq: u64) -> u64 {
        match self.ending_after(seq).first() {
            Some((first, end)) if *first <= seq => *end,
            _ => seq,
        }
    }

    /// Counts the numbers from `seq` on that are in a gap.
    pub(in crate::events) fn count_from(&self, seq: u64) -> u64 {
        self.ending_after(seq).iter().map(|(first, end)| end - seq.max(*first)).sum()
    }

    fn ending_after(&self, seq: u64) -> &[(u64, u64)] {
        &self.0[self.0.partition_point(|(_, end)| *end <= seq)..]
    }
}

/// The length from which a hole is a gap. A consumer group passes a shorter one number by number.
pub(in crate::events) const GAP_MIN: u64 = 1 << 24;

#[cfg(test)]
mod tests {
    use super::Gaps;

    #[test]
    fn adjacent_gaps_are_passed_as_one_and_counted_from_any_number() {
        let mut gaps = Gaps::default();
        gaps.push(3, 5);
        gaps.push(5, 8);
        gaps.push(9, 11);
        assert_eq!([2, 3, 7, 8, 9, 11].map(|seq| gaps.skip(seq)), [2, 8, 8, 8, 11, 11]);
        assert_eq!([0, 3, 7, 8, 10, 11].map(|seq| gaps.count_from(seq)), [7, 7, 3, 2, 1, 0]);
    }
}

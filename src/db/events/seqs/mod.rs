//! Compact collections of sequence numbers, and their snapshot rows.

mod packed;

pub(in crate::events) use packed::{PackedQueue, Page, Queued, merged};

use crate::model::Feature;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::{IntervalSet, Stretch};
use chronon_core::kernel::Schema;

/// The stored form of a [`Stretch`].
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct SavedStretch {
    first_word: u64,
    further_words: u64,
    bits: u64,
}

/// The content of one snapshot row of a set.
#[derive(Clone, Copy, Debug)]
pub(in crate::events) enum SetPart {
    /// Before schema 3, each number has a row.
    One(u64),
    Many(SavedStretch),
}

impl SetPart {
    pub(in crate::events) fn row<R>(self, of_one: fn(u64) -> R, of_many: fn(SavedStretch) -> R) -> R {
        match self {
            Self::One(seq) => of_one(seq),
            Self::Many(seqs) => of_many(seqs),
        }
    }

    pub(in crate::events) fn last(self) -> u64 {
        self.row(|seq| seq, SavedStretch::last)
    }
}

impl SavedStretch {
    pub(in crate::events) fn of(Stretch { first_word, last_word, bits }: Stretch) -> Self {
        Self { first_word, further_words: last_word - first_word, bits }
    }

    pub(in crate::events) fn last(self) -> u64 {
        self.stretch().last()
    }

    pub(in crate::events) fn restore(self, set: &mut IntervalSet) {
        set.insert_stretch(self.stretch());
    }

    fn stretch(self) -> Stretch {
        let Self { first_word, further_words, bits } = self;
        Stretch { first_word, last_word: first_word + further_words, bits }
    }
}

/// Returns the parts of a set that follow the one whose last number is `after`.
pub(in crate::events) fn parts_of(
    set: &IntervalSet,
    after: Option<u64>,
    schema: Schema,
) -> impl Iterator<Item = SetPart> {
    let is_compact = schema.has(Feature::Runs);
    let stretches = is_compact.then(|| set.stretches(after)).into_iter().flatten();
    let numbers = (!is_compact).then(|| set.behind(after)).into_iter().flatten();
    stretches.map(|stretch| SetPart::Many(SavedStretch::of(stretch))).chain(numbers.map(SetPart::One))
}

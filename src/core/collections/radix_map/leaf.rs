//! A leaf: entries in any order, found by a byte of each key (Oukid et al. 2016, "FPTree", section 4.2).
//!
//! A key that is not here is known not to be without reading any entry, as a rule, and one that is here costs one. Entries lie in blocks of
//! one size: none is moved when the leaf grows, and what one leaf gives back fits any other.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::hint::black_box;

use super::Numbered;

#[derive(Clone)]
pub(super) struct Leaf<K, V> {
    len: u8,
    /// Whether the entries descend: then each that is the lowest in its turn is the last one.
    descends: bool,
    lowest: Option<K>,
    fingerprints: [u8; ENTRIES_MAX],
    /// What lies behind the last entry means nothing.
    blocks: [Option<Block<K, V>>; ENTRIES_MAX / BLOCK_ENTRIES],
}

type Block<K, V> = Box<[(K, V); BLOCK_ENTRIES]>;

impl<K, V> Default for Leaf<K, V> {
    fn default() -> Self {
        let (fingerprints, blocks) = ([0; ENTRIES_MAX], Default::default());
        Self { len: 0, descends: true, lowest: None, fingerprints, blocks }
    }
}

impl<K: Numbered, V: Copy> Leaf<K, V> {
    pub(super) fn len(&self) -> usize {
        usize::from(self.len)
    }

    pub(super) fn is_full(&self) -> bool {
        self.len() == ENTRIES_MAX
    }

    /// Reads a little of each cache line that is about to be needed: they come together then, and not one after the other.
    pub(super) fn fetch(&self) {
        let ([first, .., last], [front, .., back]) = (&self.fingerprints, &self.blocks);
        let middle = (self.fingerprints[ENTRIES_MAX / 2], self.blocks[self.blocks.len() / 2].is_some());
        black_box((self.len, *first, *last, front.is_some(), back.is_some(), middle));
    }

    /// The same of the entries that may have this key, and of where entries come and go.
    pub(super) fn fetch_entries(&self, key: &K) {
        for place in [self.len().saturating_sub(1), self.len()] {
            let block = self.blocks.get(place / BLOCK_ENTRIES).and_then(Option::as_ref);
            black_box(block.map(|block| block[place % BLOCK_ENTRIES]));
        }
        self.find(key.fingerprint(), |key, _| {
            black_box(*key);
            false
        });
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &(K, V)> {
        (0..self.len()).map(|place| self.entry(place))
    }

    pub(super) fn entry(&self, place: usize) -> &(K, V) {
        let Some(block) = &self.blocks[place / BLOCK_ENTRIES] else { panic!("no entry is at {place}") };
        &block[place % BLOCK_ENTRIES]
    }

    pub(super) fn value_mut(&mut self, place: usize) -> &mut V {
        let Some(block) = &mut self.blocks[place / BLOCK_ENTRIES] else { panic!("no entry is at {place}") };
        &mut block[place % BLOCK_ENTRIES].1
    }

    pub(super) fn lowest(&self) -> Option<usize> {
        self.place(self.lowest.as_ref()?)
    }

    pub(super) fn place(&self, key: &K) -> Option<usize> {
        self.find(key.fingerprint(), |other, _| other == key)
    }

    /// The place of some entry with this fingerprint that is wanted.
    pub(super) fn find(&self, fingerprint: u8, wanted: impl Fn(&K, &V) -> bool) -> Option<usize> {
        let (words, _) = self.fingerprints.as_chunks::<WORD_BYTES>();
        // From the end: the newest entry is there, or the lowest.
        for (index, word) in words[..self.len().div_ceil(WORD_BYTES)].iter().enumerate().rev() {
            // The compiler makes one comparison of this.
            if !word.iter().fold(false, |is_there, byte| is_there | (*byte == fingerprint)) {
                continue;
            }
            let mut matches = bytes_like(*word, fingerprint);
            while matches != 0 {
                let place = index * WORD_BYTES
                    + usize::try_from(matches.trailing_zeros() / u8::BITS).unwrap_or_default();
                let entry = (place < self.len()).then(|| self.entry(place));
                if entry.is_some_and(|(key, value)| wanted(key, value)) {
                    return Some(place);
                }
                matches &= matches - 1;
            }
        }
        None
    }

    /// Adds an entry, for which there is room.
    pub(super) fn put(&mut self, entry: (K, V)) {
        if self.lowest.is_none_or(|lowest| entry.0.number() < lowest.number()) {
            self.lowest = Some(entry.0);
        } else {
            self.descends = false;
        }
        self.set(self.len(), entry);
        self.len += 1;
    }

    /// Takes an entry away; the last one comes in its place.
    pub(super) fn take(&mut self, place: usize) -> V {
        let last = self.len() - 1;
        let (key, value) = *self.entry(place);
        if place < last {
            self.set(place, *self.entry(last));
            self.descends = false;
        }
        self.len -= 1;
        self.free_blocks();
        if self.lowest == Some(key) {
            // Who takes the lowest comes back for the next.
            self.sort();
            self.lowest = last.checked_sub(1).map(|place| self.entry(place).0);
        }
        value
    }

    /// Takes away the entries that are to go.
    pub(super) fn split_off(&mut self, goes: impl Fn(&K) -> bool) -> Self {
        let (mut other, len) = (Self::default(), self.len());
        (self.len, self.descends, self.lowest) = (0, true, None);
        for place in 0..len {
            let entry = *self.entry(place);
            if goes(&entry.0) { other.put(entry) } else { self.put(entry) }
        }
        self.free_blocks();
        other
    }

    fn sort(&mut self) {
        if !core::mem::replace(&mut self.descends, true) {
            let mut entries: Vec<(K, V)> = self.entries().copied().collect();
            entries.sort_by_cached_key(|(key, _)| Reverse(key.number()));
            entries.into_iter().enumerate().for_each(|(place, entry)| self.set(place, entry));
        }
    }

    fn set(&mut self, place: usize, entry: (K, V)) {
        self.fingerprints[place] = entry.0.fingerprint();
        match &mut self.blocks[place / BLOCK_ENTRIES] {
            Some(block) => block[place % BLOCK_ENTRIES] = entry,
            none => *none = Some(Box::new([entry; BLOCK_ENTRIES])),
        }
    }

    fn free_blocks(&mut self) {
        let used = self.len().div_ceil(BLOCK_ENTRIES);
        self.blocks[used..].iter_mut().map_while(Option::take).for_each(drop);
    }
}

/// The highest bit of each byte that is this one (Warren 2012, "Hacker's Delight", section 6-1).
fn bytes_like(word: [u8; WORD_BYTES], byte: u8) -> u128 {
    const LOW_BITS: u128 = u128::from_le_bytes([0x7f; WORD_BYTES]);
    let differ = u128::from_le_bytes(word) ^ u128::from_le_bytes([byte; WORD_BYTES]);
    !(((differ & LOW_BITS) + LOW_BITS) | differ | LOW_BITS)
}

pub(super) const ENTRIES_MAX: usize = 128;
const BLOCK_ENTRIES: usize = 8;
const WORD_BYTES: usize = 16;

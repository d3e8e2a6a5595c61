//! A radix map's leaf: unsorted entries, indexed by one-byte key fingerprints (Oukid et al. 2016,
//! "FPTree", section 4.2).
//!
//! A miss usually reads no entry, and a hit reads one. Entries are stored in blocks of one size, so
//! growing moves no entry, and any leaf can reuse the memory that another frees.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::hint::black_box;

use super::Numbered;

#[derive(Clone)]
pub(super) struct Leaf<K, V> {
    len: u8,
    /// True if the entries are sorted in descending order, so the lowest can be popped from the
    /// end.
    descends: bool,
    lowest: Option<K>,
    fingerprints: [u8; ENTRIES_MAX],
    /// The entry storage. Slots from `len` on hold meaningless values.
    blocks: [Option<Block<K, V>>; ENTRIES_MAX.div_ceil(BLOCK_ENTRIES)],
}

/// Clones share blocks, so an insertion during a snapshot copies one block and not the whole leaf.
type Block<K, V> = Arc<[(K, V); BLOCK_ENTRIES]>;

impl<K, V> Default for Leaf<K, V> {
    fn default() -> Self {
        let fingerprints = [0; ENTRIES_MAX];
        let blocks = Default::default();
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

    /// Prefetches the leaf's cache lines by touching each, so that the misses overlap.
    pub(super) fn fetch(&self) {
        let [first, .., last] = &self.fingerprints;
        let [front, .., back] = &self.blocks;
        let middle = (self.fingerprints[ENTRIES_MAX / 2], self.blocks[self.blocks.len() / 2].is_some());
        black_box((self.len, *first, *last, front.is_some(), back.is_some(), middle));
    }

    /// Prefetches the entries that may match `key`, and the slots that an insertion or removal
    /// uses.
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
        &mut Arc::make_mut(block)[place % BLOCK_ENTRIES].1
    }

    pub(super) fn lowest(&self) -> Option<usize> {
        self.place(self.lowest.as_ref()?)
    }

    pub(super) fn place(&self, key: &K) -> Option<usize> {
        self.find(key.fingerprint(), |other, _| other == key)
    }

    /// Returns the index of any entry that has this fingerprint and satisfies `wanted`.
    pub(super) fn find(&self, fingerprint: u8, wanted: impl Fn(&K, &V) -> bool) -> Option<usize> {
        let (words, _) = self.fingerprints.as_chunks::<WORD_BYTES>();
        // Search backwards, because the newest or the lowest entry is last.
        for (index, word) in words[..self.len().div_ceil(WORD_BYTES)].iter().enumerate().rev() {
            // The compiler vectorises this into one comparison.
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

    /// Adds an entry. The leaf must not be full.
    pub(super) fn put(&mut self, entry: (K, V)) {
        if self.lowest.is_none_or(|lowest| entry.0.number() < lowest.number()) {
            self.lowest = Some(entry.0);
        } else {
            self.descends = false;
        }
        self.set(self.len(), entry);
        self.len += 1;
    }

    /// Removes an entry and moves the last one into its slot.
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
            // A caller that removes the lowest entry usually removes the next lowest too.
            self.sort();
            self.lowest = last.checked_sub(1).map(|place| self.entry(place).0);
        }
        value
    }

    /// Moves the entries whose keys satisfy the predicate into a new leaf.
    pub(super) fn split_off(&mut self, should_move: impl Fn(&K) -> bool) -> Self {
        let mut other = Self::default();
        let len = self.len();
        (self.len, self.descends, self.lowest) = (0, true, None);
        for place in 0..len {
            let entry = *self.entry(place);
            if should_move(&entry.0) { other.put(entry) } else { self.put(entry) }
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
            Some(block) => Arc::make_mut(block)[place % BLOCK_ENTRIES] = entry,
            none => *none = Some(Arc::new([entry; BLOCK_ENTRIES])),
        }
    }

    fn free_blocks(&mut self) {
        let used = self.len().div_ceil(BLOCK_ENTRIES);
        self.blocks[used..].iter_mut().map_while(Option::take).for_each(drop);
    }
}

/// Returns a mask with the top bit set in each byte of `word` that equals `byte` (Warren 2012,
/// "Hacker's Delight", section 6-1).
fn bytes_like(word: [u8; WORD_BYTES], byte: u8) -> u128 {
    const LOW_BITS: u128 = u128::from_le_bytes([0x7f; WORD_BYTES]);
    let differ = u128::from_le_bytes(word) ^ u128::from_le_bytes([byte; WORD_BYTES]);
    !(((differ & LOW_BITS) + LOW_BITS) | differ | LOW_BITS)
}

pub(super) const ENTRIES_MAX: usize = 128;
/// With the reference counts and the padding for alignment, ten entries of 48 bytes fill one of the allocator's size classes.
const BLOCK_ENTRIES: usize = 10;
const WORD_BYTES: usize = 16;

//! A copy-on-write ordered map for many small entries with integer keys. Clones share structure, as
//! in [`PersistentMap`](super::PersistentMap).
//!
//! It is a trie whose leaves span several digits and split in half (the hybrid buckets of Askitis,
//! Sinha 2007, "HAT-trie"). The branches are small enough to stay in the CPU caches and need no key
//! comparisons. With timestamps as keys, it is a hierarchical timing wheel (Varghese, Lauck 1987)
//! with slots of adaptive width.
//!
//! ```text
//! branch   prefix, shift    all keys share the digits above `shift`
//!          cuts, children   each child holds the keys whose digit is between two cuts
//! leaf     entries          unsorted; an iterator sorts each leaf that it reaches
//! ```

mod leaf;
mod node;

use alloc::vec::{self, Vec};
use core::{fmt, slice};

use super::walk::next_child;
use node::Node;

/// A key that maps to an integer and is ordered by it.
pub trait Numbered: Copy + Eq {
    /// Returns the integer. Different keys must return different integers.
    fn number(&self) -> u128;

    /// Returns a byte that differs between most keys with nearby numbers. It affects only speed.
    fn fingerprint(&self) -> u8;
}

/// An ordered map; cloning it takes constant time.
#[derive(Clone)]
pub struct RadixMap<K, V> {
    root: Node<K, V>,
    len: usize,
}

impl<K, V> Default for RadixMap<K, V> {
    fn default() -> Self {
        Self { root: Node::default(), len: 0 }
    }
}

impl<K: Numbered, V: Copy> RadixMap<K, V> {
    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns true if the map is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the value at `key`.
    pub fn get(&self, key: &K) -> Option<&V> {
        let leaf = self.root.leaf(key.number());
        leaf.fetch();
        leaf.place(key).map(|place| &leaf.entry(place).1)
    }

    /// Returns the value at `key`, mutably.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.root.get_mut(key)
    }

    /// Loads the leaves of `keys` into the CPU caches ahead of a series of lookups. Lookups are
    /// bound by memory latency, and overlapping many cache misses takes about as long as one.
    pub fn prefetch(&self, keys: &[K]) {
        if keys.len() < 2 {
            return;
        }
        let leaves = self.root.leaves(keys);
        leaves.iter().for_each(|leaf| leaf.fetch());
        leaves.iter().zip(keys).for_each(|(leaf, key)| leaf.fetch_entries(key));
    }

    /// Returns the entry with the lowest key.
    pub fn first(&self) -> Option<(&K, &V)> {
        let leaf = self.root.leaf(0);
        leaf.lowest().map(|place| parts(leaf.entry(place)))
    }

    /// Returns any entry in `from..=to` that has the fingerprint of `from` and satisfies `wanted`.
    pub fn find(&self, from: &K, to: &K, wanted: impl Fn(&K, &V) -> bool) -> Option<(&K, &V)> {
        self.root.find(from, to, &wanted).map(parts)
    }

    /// Iterates in key order over the entries greater than `after`, or over all for `None`.
    pub fn behind(&self, after: Option<&K>) -> Iter<'_, K, V> {
        let mut iter = Iter { above: Vec::new(), leaf: Vec::new().into_iter() };
        // No key is greater than `u128::MAX`.
        if let Some(from) = after.map_or(Some(0), |after| after.number().checked_add(1)) {
            iter.descend(&self.root, from);
        }
        iter
    }

    /// Iterates over the entries in key order.
    pub fn iter(&self) -> Iter<'_, K, V> {
        self.behind(None)
    }

    /// Inserts `value` at `key` and returns the previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        if let Some(before) = self.get_mut(&key) {
            return Some(core::mem::replace(before, value));
        }
        self.add(key, value);
        None
    }

    /// Inserts a key that the caller knows to be absent, which saves the lookup.
    pub fn add(&mut self, key: K, value: V) {
        self.root.add(&(key, value));
        self.len += 1;
    }

    /// Removes and returns the value at `key`.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let removed = self.root.remove(key);
        self.len -= usize::from(removed.is_some());
        removed
    }

    /// Removes and returns the entry with the lowest key.
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        let key = *self.first()?.0;
        self.remove(&key).map(|value| (key, value))
    }
}

/// An iterator over a map's entries in key order.
pub struct Iter<'a, K, V> {
    /// The unvisited children of each ancestor of the current leaf.
    above: Vec<slice::Iter<'a, Node<K, V>>>,
    /// The current leaf's remaining entries, each with its key's number.
    leaf: vec::IntoIter<(u128, &'a (K, V))>,
}

impl<'a, K: Numbered, V: Copy> Iter<'a, K, V> {
    /// Descends from `node` to the first leaf that may hold a number of at least `from`.
    fn descend(&mut self, mut node: &'a Node<K, V>, from: u128) {
        loop {
            match node {
                Node::Leaf(leaf) => {
                    let mut entries: Vec<_> = leaf.entries().map(|entry| (entry.0.number(), entry)).collect();
                    entries.retain(|(number, _)| *number >= from);
                    entries.sort_unstable_by_key(|(number, _)| *number);
                    self.leaf = entries.into_iter();
                    return;
                }
                Node::Branch(branch) => {
                    let mut rest = branch.between(from, u128::MAX).iter();
                    let Some(first) = rest.next() else { return };
                    self.above.push(rest);
                    node = first;
                }
            }
        }
    }
}

impl<'a, K: Numbered, V: Copy> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((_, entry)) = self.leaf.next() {
                return Some(parts(entry));
            }
            let next = next_child(&mut self.above)?;
            self.descend(next, 0);
        }
    }
}

impl<K: Numbered, V: Copy + PartialEq> PartialEq for RadixMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: Numbered, V: Copy + Eq> Eq for RadixMap<K, V> {}

impl<K: Numbered + fmt::Debug, V: Copy + fmt::Debug> fmt::Debug for RadixMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

fn parts<K, V>((key, value): &(K, V)) -> (&K, &V) {
    (key, value)
}

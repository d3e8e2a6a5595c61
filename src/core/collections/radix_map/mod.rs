//! An ordered map over keys that are numbers, for many small entries. Its clones share what they have in common, as those of a
//! [`PersistentMap`](super::PersistentMap) do.
//!
//! A trie whose leaves span several digits and split in halves (Askitis, Sinha 2007, "HAT-trie", its hybrid buckets): what a search goes
//! through before a leaf is little and stays in the caches, and nothing is compared there. Over times it is a hierarchical timing wheel
//! (Varghese, Lauck 1987) whose slots are as wide as they have to be.
//!
//! ```text
//! branch   prefix, shift    its keys have all digits above `shift` in common
//!          cuts, children   each child holds those whose digit there lies from one cut up to the next
//! leaf     entries          in any order: who asks for the order sorts a leaf when it comes to it
//! ```

mod leaf;
mod node;

use alloc::vec::{self, Vec};
use core::{fmt, slice};

use super::walk::next_child;
use node::Node;

/// A key that is a number, and ordered as that is.
pub trait Numbered: Copy + Eq {
    /// The number; no other key has it.
    fn number(&self) -> u128;

    /// A byte in which most keys differ whose numbers are near to each other. Nothing but speed depends on that.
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
    /// How many entries there are.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The value at `key`.
    pub fn get(&self, key: &K) -> Option<&V> {
        let leaf = self.root.leaf(key.number());
        leaf.fetch();
        leaf.place(key).map(|place| &leaf.entry(place).1)
    }

    /// The value at `key`, to be changed.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.root.get_mut(key)
    }

    /// Keys that are to be looked up one after the other: the leaves that they belong to are read at once. What a search waits for is
    /// memory that is far away, and that comes for many as soon as for one.
    pub fn prefetch(&self, keys: &[K]) {
        if keys.len() < 2 {
            return;
        }
        let leaves = self.root.leaves(keys);
        leaves.iter().for_each(|leaf| leaf.fetch());
        leaves.iter().zip(keys).for_each(|(leaf, key)| leaf.fetch_entries(key));
    }

    /// The former name of [`Self::prefetch`].
    #[deprecated(note = "renamed to `prefetch`")]
    pub fn foresee(&self, keys: &[K]) {
        self.prefetch(keys)
    }

    /// The entry with the lowest key.
    pub fn first(&self) -> Option<(&K, &V)> {
        let leaf = self.root.leaf(0);
        leaf.lowest().map(|place| parts(leaf.entry(place)))
    }

    /// Some entry that is the wanted one, of those from `from` to `to`, both included, that have the fingerprint of `from`.
    pub fn find(&self, from: &K, to: &K, wanted: impl Fn(&K, &V) -> bool) -> Option<(&K, &V)> {
        self.root.find(from, to, &wanted).map(parts)
    }

    /// The entries behind `after`, ascending; all of them if there is none.
    pub fn behind(&self, after: Option<&K>) -> Iter<'_, K, V> {
        let mut iter = Iter { above: Vec::new(), leaf: Vec::new().into_iter() };
        // Behind the highest number there is nothing.
        if let Some(from) = after.map_or(Some(0), |after| after.number().checked_add(1)) {
            iter.descend(&self.root, from);
        }
        iter
    }

    /// Every entry, ascending.
    pub fn iter(&self) -> Iter<'_, K, V> {
        self.behind(None)
    }

    /// Puts `value` at `key`; what stood there before.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        if let Some(before) = self.get_mut(&key) {
            return Some(core::mem::replace(before, value));
        }
        self.add(key, value);
        None
    }

    /// Puts `value` at `key`, where nothing stands: whoever knows that saves the search for it.
    pub fn add(&mut self, key: K, value: V) {
        self.root.add(&(key, value));
        self.len += 1;
    }

    /// Takes away what is at `key`.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let removed = self.root.remove(key);
        self.len -= usize::from(removed.is_some());
        removed
    }

    /// Takes away the entry with the lowest key.
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        let key = *self.first()?.0;
        self.remove(&key).map(|value| (key, value))
    }
}

/// Entries, ascending.
pub struct Iter<'a, K, V> {
    /// The children that are still to come, of each branch above the leaf.
    above: Vec<slice::Iter<'a, Node<K, V>>>,
    /// What is left of the leaf, with the number of each key.
    leaf: vec::IntoIter<(u128, &'a (K, V))>,
}

impl<'a, K: Numbered, V: Copy> Iter<'a, K, V> {
    /// Goes down from `node` to the first leaf that may have a number from `from` on.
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

//! The radix map's trie nodes: lookup, splitting and merging.

use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Ordering;

use super::Numbered;
use super::leaf::{ENTRIES_MAX, Leaf};

/// A trie node. Only the root of an empty map is an empty leaf.
#[derive(Clone)]
pub(super) enum Node<K, V> {
    Leaf(Arc<Leaf<K, V>>),
    Branch(Arc<Branch<K, V>>),
}

/// An inner node with at least two children. All keys under a child that is itself a branch have
/// the same digit at this level.
#[derive(Clone)]
pub(super) struct Branch<K, V> {
    /// The number of a current or former key of this subtree.
    prefix: u128,
    /// Bit offset of the digit on which this branch splits.
    shift: u32,
    /// Bitmap of the digits at which a new child begins.
    cuts: u64,
    children: Vec<Node<K, V>>,
}

impl<K, V> Default for Node<K, V> {
    fn default() -> Self {
        Self::Leaf(Arc::default())
    }
}

impl<K: Numbered, V: Copy> Node<K, V> {
    /// Returns the leaf that would hold `number`. For 0 that is the first leaf.
    pub(super) fn leaf(&self, number: u128) -> &Leaf<K, V> {
        let mut node = self;
        loop {
            match node {
                Self::Leaf(leaf) => return leaf,
                Self::Branch(branch) => node = &branch.children[branch.place(number)],
            }
        }
    }

    /// Returns the leaf of each key. All keys descend one level at a time, so that their cache
    /// misses overlap.
    pub(super) fn leaves(&self, keys: &[K]) -> Vec<&Leaf<K, V>> {
        let mut nodes = vec![self; keys.len()];
        let is_branch = |node: &&&Self| matches!(node, Self::Branch(_));
        // Use `count` rather than `any`, because visiting every node prefetches it.
        while nodes.iter().filter(is_branch).count() > 0 {
            for (node, key) in nodes.iter_mut().zip(keys) {
                if let Self::Branch(branch) = node {
                    *node = &branch.children[branch.place(key.number())];
                }
            }
        }
        nodes.into_iter().zip(keys).map(|(node, key)| node.leaf(key.number())).collect()
    }

    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        match self {
            Self::Leaf(leaf) => leaf.place(key).map(|place| Arc::make_mut(leaf).value_mut(place)),
            Self::Branch(branch) => {
                let place = branch.place(key.number());
                Arc::make_mut(branch).children[place].get_mut(key)
            }
        }
    }

    pub(super) fn find(&self, from: &K, to: &K, wanted: &impl Fn(&K, &V) -> bool) -> Option<&(K, V)> {
        match self {
            Self::Leaf(leaf) => {
                leaf.fetch();
                let is_within = |key: &K| (from.number()..=to.number()).contains(&key.number());
                let place = leaf.find(from.fingerprint(), |key, value| is_within(key) && wanted(key, value));
                place.map(|place| leaf.entry(place))
            }
            Self::Branch(branch) => branch
                .between(from.number(), to.number())
                .iter()
                .find_map(|child| child.find(from, to, wanted)),
        }
    }

    pub(super) fn add(&mut self, entry: &(K, V)) {
        let number = entry.0.number();
        let differ = match self {
            Self::Leaf(leaf) if !leaf.is_full() => return Arc::make_mut(leaf).put(*entry),
            Self::Leaf(leaf) => leaf.entries().fold(0, |differ, (key, _)| differ | (key.number() ^ number)),
            Self::Branch(branch) if branch.side(number).is_eq() => return Arc::make_mut(branch).add(entry),
            Self::Branch(branch) => branch.prefix ^ number,
        };
        let shift = differ.ilog2() / DIGIT_BITS * DIGIT_BITS;
        let mut above = Branch { prefix: number, shift, cuts: 0, children: vec![core::mem::take(self)] };
        above.add(entry);
        *self = Self::Branch(Arc::new(above));
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        match self {
            Self::Leaf(leaf) => {
                leaf.fetch();
                leaf.fetch_entries(key);
                leaf.place(key).map(|place| Arc::make_mut(leaf).take(place))
            }
            Self::Branch(branch) => {
                let branch = Arc::make_mut(branch);
                let place = branch.place(key.number());
                let removed = branch.children[place].remove(key);
                branch.join(place);
                if let [only] = branch.children.as_slice() {
                    *self = only.clone();
                }
                removed
            }
        }
    }
}

impl<K: Numbered, V: Copy> Branch<K, V> {
    /// Returns the children that may hold a number in `from..=to`.
    pub(super) fn between(&self, from: u128, to: u128) -> &[Node<K, V>] {
        let bound = |number, beyond| match self.side(number) {
            Ordering::Less => 0,
            Ordering::Equal => self.place(number) + beyond,
            Ordering::Greater => self.children.len(),
        };
        self.children.get(bound(from, 0)..bound(to, 1)).unwrap_or_default()
    }

    fn add(&mut self, entry: &(K, V)) {
        let number = entry.0.number();
        let mut place = self.place(number);
        if let Some((cut, upper)) = self.split(place, number) {
            self.cuts |= 1 << cut;
            self.children.insert(place + 1, upper);
            place = self.place(number);
        }
        self.children[place].add(entry);
    }

    /// Splits a child that cannot accept `number`, if a digit at this level separates its keys.
    /// Returns that digit and the upper part.
    fn split(&mut self, place: usize, number: u128) -> Option<(u8, Node<K, V>)> {
        let digit = |number| digit(number, self.shift);
        let new = digit(number);
        let child = &mut self.children[place];
        match child {
            Node::Branch(branch) => match new.cmp(&digit(branch.prefix)) {
                Ordering::Less => Some((digit(branch.prefix), core::mem::take(child))),
                Ordering::Equal => None,
                Ordering::Greater => Some((digit(branch.prefix) + 1, Node::default())),
            },
            Node::Leaf(leaf) => {
                leaf.fetch();
                if !leaf.is_full() {
                    return None;
                }
                let mut digits: Vec<u8> = leaf.entries().map(|(key, _)| digit(key.number())).collect();
                // Start a new leaf when appending, so that ascending keys leave full leaves.
                if digits.iter().all(|digit| *digit < new) {
                    return Some((new, Node::default()));
                }
                digits.sort_unstable();
                let least = digits[0].min(new);
                let cut = digits[ENTRIES_MAX / 2..].iter().copied().find(|digit| *digit > least)?;
                let upper = Arc::make_mut(leaf).split_off(|key| digit(key.number()) >= cut);
                Some((cut, Node::Leaf(Arc::new(upper))))
            }
        }
    }

    /// Merges a small leaf into a neighbouring leaf that is at most half full. An empty leaf gives
    /// its digit range to its neighbour of either kind.
    fn join(&mut self, place: usize) {
        if !matches!(&self.children[place], Node::Leaf(leaf) if leaf.len() <= LEAF_SMALL) {
            return;
        }
        let neighbour = place.checked_sub(1).unwrap_or(1);
        match self.children.get_disjoint_mut([place, neighbour]) {
            Ok([Node::Leaf(small), _]) if small.len() == 0 => {}
            Ok([Node::Leaf(small), Node::Leaf(other)]) if other.len() <= ENTRIES_MAX / 2 => {
                let other = Arc::make_mut(other);
                small.entries().for_each(|entry| other.put(*entry));
            }
            _ => return,
        }
        self.children.remove(place);
        let from_theirs = (0..place.min(neighbour)).fold(self.cuts, |cuts, _| cuts & (cuts - 1));
        self.cuts ^= 1 << from_theirs.trailing_zeros();
    }

    /// Returns the index of the child that would hold `number`.
    fn place(&self, number: u128) -> usize {
        let cuts_up_to = self.cuts << (DIGIT_MAX - digit(number, self.shift));
        usize::try_from(cuts_up_to.count_ones()).unwrap_or_default()
    }

    /// Compares `number` with the range of keys that this branch covers.
    fn side(&self, number: u128) -> Ordering {
        let common = |number: u128| number >> self.shift >> DIGIT_BITS;
        common(number).cmp(&common(self.prefix))
    }
}

#[inline]
fn digit(number: u128, shift: u32) -> u8 {
    (number >> shift).to_le_bytes()[0] & DIGIT_MAX
}

const DIGIT_BITS: u32 = 6;
const DIGIT_MAX: u8 = (1 << DIGIT_BITS) - 1;
const LEAF_SMALL: usize = ENTRIES_MAX / 8;

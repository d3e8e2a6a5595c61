//! A copy-on-write ordered map: a B+-tree with reference-counted nodes.
//!
//! Clones share structure through path copying (Driscoll, Sarnak, Sleator, Tarjan 1989, "Making
//! data structures persistent"). An unshared node is modified in place. A shared node is copied
//! first, along with its ancestors.
//!
//! ```text
//! branch   keys      k1     k2            children[i] holds the keys in keys[i - 1]..keys[i]
//!          children  c0  c1     c2
//! leaf     keys      k  k  k ...          ascending
//!          values    v  v  v ...
//! ```
//!
//! All leaves are at the same depth. Only the root of an empty map is empty. A small node is merged
//! with a neighbour if both fit one node.
//!
//! A leaf allocates only a few spare slots, because random insertions leave leaves two thirds full
//! and memory is the main cost at ten million entries. Keys are stored apart from values: in a map
//! larger than the CPU caches, every cache line that a search touches is a miss.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Bound;

use super::walk::next_child;

/// An ordered map; cloning it takes constant time.
#[derive(Clone)]
pub struct PersistentMap<K, V> {
    root: Arc<Node<K, V>>,
    len: usize,
}

#[derive(Clone)]
enum Node<K, V> {
    Leaf { keys: Vec<K>, values: Vec<V> },
    Branch { keys: Vec<K>, children: Vec<Arc<Node<K, V>>> },
}

/// The result of an insertion: the replaced value, and the separator and upper half of a split.
type Inserted<K, V> = (Option<V>, Option<(K, Arc<Node<K, V>>)>);

impl<K, V> Default for PersistentMap<K, V> {
    fn default() -> Self {
        Self { root: Arc::new(Node::Leaf { keys: Vec::new(), values: Vec::new() }), len: 0 }
    }
}

impl<K, V> PersistentMap<K, V> {
    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns true if the map is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Iterates over the entries in key order.
    pub fn iter(&self) -> Iter<'_, K, V> {
        let mut iter = Iter { above: Vec::new(), leaf: [].iter().zip(&[]) };
        iter.descend(&self.root, |_| 0);
        iter
    }

    /// Iterates over the values in key order.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns the entry with the highest key.
    pub fn last(&self) -> Option<(&K, &V)> {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Leaf { keys, values } => return keys.last().zip(values.last()),
                Node::Branch { children, .. } => node = children.last()?,
            }
        }
    }

    /// Returns the entry with the lowest key.
    pub fn first(&self) -> Option<(&K, &V)> {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Leaf { keys, values } => return keys.first().zip(values.first()),
                Node::Branch { children, .. } => node = children.first()?,
            }
        }
    }
}

impl<K: Ord, V> PersistentMap<K, V> {
    /// Returns the value at `key`.
    pub fn get(&self, key: &K) -> Option<&V> {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Leaf { keys, values } => {
                    return keys.binary_search(key).ok().map(|place| &values[place]);
                }
                Node::Branch { keys, children } => node = &children[child_of(keys, key)],
            }
        }
    }

    /// Returns true if the map contains `key`.
    pub fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    /// Returns the first entry whose key is at least `from`.
    pub fn ceiling(&self, from: &K) -> Option<(&K, &V)> {
        ceiling(&self.root, from)
    }

    /// Iterates in key order, starting at the lower bound `from`.
    pub fn range(&self, from: Bound<&K>) -> Iter<'_, K, V> {
        let mut iter = Iter { above: Vec::new(), leaf: [].iter().zip(&[]) };
        iter.descend(&self.root, |node| match (node, from) {
            (_, Bound::Unbounded) => 0,
            (Node::Branch { keys, .. }, Bound::Included(from) | Bound::Excluded(from)) => {
                child_of(keys, from)
            }
            (Node::Leaf { keys, .. }, Bound::Included(from)) => keys.partition_point(|key| key < from),
            (Node::Leaf { keys, .. }, Bound::Excluded(from)) => keys.partition_point(|key| key <= from),
        });
        iter
    }
}

impl<K: Ord + Clone, V: Clone> PersistentMap<K, V> {
    /// Inserts `value` at `key` and returns the previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (before, upper) = insert(&mut self.root, key, value, true);
        if let Some((at, upper)) = upper {
            let keys = Vec::from([at]);
            let children = Vec::from([Arc::clone(&self.root), upper]);
            self.root = Arc::new(Node::Branch { keys, children });
        }
        self.len += usize::from(before.is_none());
        before
    }

    /// Removes and returns the value at `key`.
    #[inline]
    pub fn remove(&mut self, key: &K) -> Option<V> {
        if self.is_empty() { None } else { self.search_and_remove(key) }
    }

    fn search_and_remove(&mut self, key: &K) -> Option<V> {
        let removed = remove(&mut self.root, key);
        self.len -= usize::from(removed.is_some());
        if self.len == 0 && matches!(*self.root, Node::Branch { .. }) {
            *self = Self::default();
        }
        while let Node::Branch { children, .. } = &*self.root
            && let [only] = children.as_slice()
        {
            self.root = Arc::clone(only);
        }
        removed
    }

    /// Removes and returns the entry with the lowest key.
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        let key = self.first()?.0.clone();
        self.remove(&key).map(|value| (key, value))
    }

    /// Returns the value at `key`, mutably.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let mut node = Arc::make_mut(&mut self.root);
        loop {
            match node {
                Node::Leaf { keys, values } => {
                    return keys.binary_search(key).ok().map(|place| &mut values[place]);
                }
                Node::Branch { keys, children } => {
                    node = Arc::make_mut(&mut children[child_of(keys, key)]);
                }
            }
        }
    }
}

/// Returns the index of the child that would hold `key`.
fn child_of<K: Ord>(keys: &[K], key: &K) -> usize {
    keys.partition_point(|at| at <= key)
}

fn ceiling<'a, K: Ord, V>(node: &'a Node<K, V>, from: &K) -> Option<(&'a K, &'a V)> {
    match node {
        Node::Leaf { keys, values } => {
            let place = keys.partition_point(|key| key < from);
            keys.get(place).zip(values.get(place))
        }
        Node::Branch { keys, children } => {
            children[child_of(keys, from)..].iter().find_map(|child| ceiling(child, from))
        }
    }
}

/// Inserts into a subtree. `is_last` is true if `node` is the rightmost node of its level.
fn insert<K: Ord + Clone, V: Clone>(
    node: &mut Arc<Node<K, V>>,
    key: K,
    value: V,
    is_last: bool,
) -> Inserted<K, V> {
    let is_highest = |keys: &[K]| is_last && keys.last().is_some_and(|last| *last < key);
    let search = |keys: &[K]| if is_highest(keys) { Err(keys.len()) } else { keys.binary_search(&key) };
    match Arc::make_mut(node) {
        Node::Leaf { keys, values } => match search(keys) {
            Ok(place) => (Some(core::mem::replace(&mut values[place], value)), None),
            Err(place) if keys.len() < NODE_MAX => {
                put(keys, place, key);
                put(values, place, value);
                (None, None)
            }
            Err(place) => {
                // Split at the end when appending, so that ascending keys leave full leaves.
                let half = if place == NODE_MAX { NODE_MAX } else { NODE_MAX / 2 };
                let mut upper_keys = keys.split_off(half);
                let mut upper_values = values.split_off(half);
                keys.shrink_to_fit();
                values.shrink_to_fit();
                if is_last && place == NODE_MAX {
                    // The new leaf will probably fill too, so allocate it once.
                    upper_keys.reserve_exact(NODE_MAX);
                    upper_values.reserve_exact(NODE_MAX);
                }
                if place < half {
                    put(keys, place, key);
                    put(values, place, value);
                } else {
                    put(&mut upper_keys, place - half, key);
                    put(&mut upper_values, place - half, value);
                }
                let at = upper_keys[0].clone();
                (None, Some((at, Arc::new(Node::Leaf { keys: upper_keys, values: upper_values }))))
            }
        },
        Node::Branch { keys, children } => {
            let place = if is_highest(keys) { keys.len() } else { child_of(keys, &key) };
            let is_last = is_last && place == keys.len();
            let (before, upper) = insert(&mut children[place], key, value, is_last);
            let Some((at, upper)) = upper else { return (before, None) };
            keys.insert(place, at);
            children.insert(place + 1, upper);
            if children.len() <= NODE_MAX {
                return (before, None);
            }
            let half = split_point(place + 1, children.len());
            let upper = children.split_off(half);
            let mut upper_keys = keys.split_off(half - 1);
            // The separator moves up to the parent.
            let at = upper_keys.remove(0);
            (before, Some((at, Arc::new(Node::Branch { keys: upper_keys, children: upper }))))
        }
    }
}

/// Inserts into a leaf's vector, growing it by a few slots at a time.
fn put<T>(entries: &mut Vec<T>, place: usize, entry: T) {
    if entries.len() == entries.capacity() {
        entries.reserve_exact(CAPACITY_STEP - entries.len() % CAPACITY_STEP);
    }
    entries.insert(place, entry);
}

/// Shrinks a leaf's vector once it is less than half full.
fn shrink<T>(entries: &mut Vec<T>) {
    if entries.capacity() > 2 * entries.len() {
        entries.shrink_to(entries.len().next_multiple_of(CAPACITY_STEP));
    }
}

/// Returns the split point of a branch with `len` children after an insertion at `place`: the end
/// after an append, otherwise the middle.
fn split_point(place: usize, len: usize) -> usize {
    if place + 1 == len { len - 1 } else { len / 2 }
}

fn remove<K: Ord + Clone, V: Clone>(node: &mut Arc<Node<K, V>>, key: &K) -> Option<V> {
    match Arc::make_mut(node) {
        Node::Leaf { keys, values } => {
            let place = keys.binary_search(key).ok()?;
            keys.remove(place);
            let value = values.remove(place);
            // Do not shrink a leaf that is consumed from the front like a queue. It will be freed
            // soon.
            if place > 0 {
                shrink(keys);
                shrink(values);
            }
            Some(value)
        }
        Node::Branch { keys, children } => {
            let place = child_of(keys, key);
            let removed = remove(&mut children[place], key);
            let len = children[place].len();
            if len == 0 {
                children.remove(place);
                if !keys.is_empty() {
                    keys.remove(place.saturating_sub(1));
                }
            } else if len < NODE_SMALL {
                join(keys, children, place);
            }
            removed
        }
    }
}

/// Merges the small child at `place` with a neighbour, if both fit one node.
fn join<K: Clone, V: Clone>(keys: &mut Vec<K>, children: &mut Vec<Arc<Node<K, V>>>, place: usize) {
    let fits = |lower: usize| children[lower].len() + children[lower + 1].len() <= NODE_MAX;
    let with_next = place + 1 < children.len() && fits(place);
    let with_last = place > 0 && fits(place - 1);
    let lower = match (with_next, with_last) {
        (true, _) => place,
        (false, true) => place - 1,
        (false, false) => return,
    };
    let at = keys.remove(lower);
    let upper = children.remove(lower + 1);
    match (Arc::make_mut(&mut children[lower]), Arc::unwrap_or_clone(upper)) {
        (Node::Leaf { keys, values }, Node::Leaf { keys: more, values: others }) => {
            keys.reserve_exact(more.len());
            keys.extend(more);
            values.reserve_exact(others.len());
            values.extend(others);
        }
        (Node::Branch { keys, children }, Node::Branch { keys: more, children: others }) => {
            keys.push(at);
            keys.extend(more);
            children.extend(others);
        }
        _ => panic!("all leaves are equally deep"),
    }
}

impl<K, V> Node<K, V> {
    fn len(&self) -> usize {
        match self {
            Self::Leaf { keys, .. } => keys.len(),
            Self::Branch { children, .. } => children.len(),
        }
    }
}

/// An iterator over a map's entries in key order.
pub struct Iter<'a, K, V> {
    /// The unvisited children of each ancestor of the current leaf.
    above: Vec<core::slice::Iter<'a, Arc<Node<K, V>>>>,
    leaf: core::iter::Zip<core::slice::Iter<'a, K>, core::slice::Iter<'a, V>>,
}

impl<'a, K, V> Iter<'a, K, V> {
    /// Descends from `node` to a leaf, starting in each node at the index that `place` returns.
    fn descend(&mut self, mut node: &'a Node<K, V>, place: impl Fn(&Node<K, V>) -> usize) {
        loop {
            let from = place(node);
            match node {
                Node::Leaf { keys, values } => {
                    self.leaf = keys[from..].iter().zip(&values[from..]);
                    return;
                }
                Node::Branch { children, .. } => {
                    let mut rest = children[from..].iter();
                    let Some(first) = rest.next() else { return };
                    self.above.push(rest);
                    node = first;
                }
            }
        }
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(entry) = self.leaf.next() {
                return Some(entry);
            }
            let next = next_child(&mut self.above)?;
            self.descend(next, |_| 0);
        }
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for PersistentMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for PersistentMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for PersistentMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// Maximum number of entries or children in a node. Copying a node stays cheap, and a million
/// entries need only four levels.
const NODE_MAX: usize = 32;
/// Size below which a node is merged with a neighbour, if possible.
const NODE_SMALL: usize = NODE_MAX / 4;
/// Step by which a leaf's capacity grows. It keeps reallocations rare, and wastes nothing with an
/// allocator that has four size classes per power of two.
const CAPACITY_STEP: usize = 4;

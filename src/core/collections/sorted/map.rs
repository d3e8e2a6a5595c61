//! An ordered map as a list of short sorted vectors. Its methods behave as those of `BTreeMap`.

use alloc::vec::{self, Vec};
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::ops::{Bound, Index, RangeBounds};
use core::{fmt, mem};

use super::iter::{Entries, EntriesMut, Keys, Position, Values};

/// The most entries that an insertion or a removal moves.
const CHUNK_LEN_MAX: usize = 64;

/// An ordered map. A lookup is two binary searches.
#[derive(Clone)]
pub struct SortedMap<K, V> {
    /// The entries in key order. No chunk is empty.
    chunks: Vec<Vec<(K, V)>>,
    len: usize,
}

/// The place of a key, which may have no value yet.
pub struct Entry<'a, K, V> {
    map: &'a mut SortedMap<K, V>,
    key: K,
    found: Result<Position, Position>,
}

impl<K, V> SortedMap<K, V> {
    pub const fn new() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn clear(&mut self) {
        *self = Self::new();
    }

    pub fn iter(&self) -> Entries<'_, K, V> {
        Entries { chunks: &self.chunks, front: Position::default(), back: self.end() }
    }

    pub fn iter_mut(&mut self) -> EntriesMut<'_, K, V> {
        EntriesMut { current: &mut [], later: &mut self.chunks }
    }

    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys(self.iter())
    }

    pub fn values(&self) -> Values<'_, K, V> {
        Values(self.iter())
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.iter_mut().map(|(_, value)| value)
    }

    pub fn into_keys(self) -> impl DoubleEndedIterator<Item = K> {
        self.into_iter().map(|(key, _)| key)
    }

    pub fn into_values(self) -> impl DoubleEndedIterator<Item = V> {
        self.into_iter().map(|(_, value)| value)
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        if self.is_empty() { None } else { Some(self.remove_at(Position::default())) }
    }

    pub fn pop_last(&mut self) -> Option<(K, V)> {
        let index = self.chunks.last()?.len() - 1;
        Some(self.remove_at(Position { chunk: self.chunks.len() - 1, index }))
    }

    pub fn retain(&mut self, mut keeps: impl FnMut(&K, &mut V) -> bool) {
        self.sweep(&mut keeps, &mut drop);
    }

    /// Removes the entries that `matches` accepts, and returns them in order.
    pub fn remove_where(&mut self, mut matches: impl FnMut(&K, &mut V) -> bool) -> vec::IntoIter<(K, V)> {
        let mut removed = Vec::new();
        self.sweep(&mut |key, value| !matches(key, value), &mut |entry| removed.push(entry));
        removed.into_iter()
    }

    fn sweep(&mut self, keeps: &mut dyn FnMut(&K, &mut V) -> bool, removed: &mut dyn FnMut((K, V))) {
        let mut position = Position::default();
        while position.chunk < self.chunks.len() {
            let (key, value) = self.at_mut(position);
            if keeps(key, value) {
                position.index += 1;
            } else {
                removed(self.remove_at(position));
            }
            position = self.normalized(position);
        }
    }

    fn end(&self) -> Position {
        Position { chunk: self.chunks.len(), index: 0 }
    }

    /// Turns the end of a chunk into the start of the next one.
    fn normalized(&self, position: Position) -> Position {
        let chunks = self.chunks.as_slice();
        if position.chunk < chunks.len() && position.index == chunks[position.chunk].len() {
            return Position { chunk: position.chunk + 1, index: 0 };
        }
        position
    }

    fn at_mut(&mut self, position: Position) -> &mut (K, V) {
        &mut self.chunks.as_mut_slice()[position.chunk].as_mut_slice()[position.index]
    }

    /// Inserts an entry where a search has missed its key, and returns its value.
    #[inline(never)]
    fn insert_at(&mut self, mut position: Position, entry: (K, V)) -> &mut V {
        if self.is_empty() {
            self.insert_chunk(0, Vec::new());
        }
        let is_last = position.chunk + 1 == self.chunks.len();
        let chunk = &mut self.chunks.as_mut_slice()[position.chunk];
        if chunk.len() == CHUNK_LEN_MAX {
            // Ascending keys leave full chunks behind.
            let appends = is_last && position.index == CHUNK_LEN_MAX;
            let kept = if appends { CHUNK_LEN_MAX } else { CHUNK_LEN_MAX / 2 };
            let upper = chunk.split_off(kept);
            self.insert_chunk(position.chunk + 1, upper);
            if position.index >= kept {
                position = Position { chunk: position.chunk + 1, index: position.index - kept };
            }
        }
        self.len += 1;
        &mut self.chunks.as_mut_slice()[position.chunk].insert_mut(position.index, entry).1
    }

    #[inline(never)]
    fn insert_chunk(&mut self, index: usize, chunk: Vec<(K, V)>) {
        self.chunks.insert(index, chunk);
    }

    #[inline(never)]
    fn remove_at(&mut self, position: Position) -> (K, V) {
        let chunk = &mut self.chunks.as_mut_slice()[position.chunk];
        let entry = chunk.remove(position.index);
        if chunk.is_empty() {
            self.chunks.remove(position.chunk);
        } else if chunk.len() * 8 <= chunk.capacity() {
            // A few long-lived entries must not hold the memory of their removed neighbours.
            chunk.shrink_to_fit();
        }
        self.len -= 1;
        entry
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let position = self.search(key).ok()?;
        Some(&self.chunks.as_slice()[position.chunk].as_slice()[position.index].1)
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let position = self.search(key).ok()?;
        Some(&mut self.at_mut(position).1)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.search(key).is_ok()
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.search(&key) {
            Ok(position) => Some(mem::replace(&mut self.at_mut(position).1, value)),
            Err(position) => {
                self.insert_at(position, (key, value));
                None
            }
        }
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let position = self.search(key).ok()?;
        Some(self.remove_at(position).1)
    }

    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        Entry { found: self.search(&key), map: self, key }
    }

    /// Returns the entries whose keys are in `range`. A range that ends before it starts is empty.
    pub fn range(&self, range: impl RangeBounds<K>) -> Entries<'_, K, V> {
        let front = match range.start_bound() {
            Bound::Included(key) => self.first_from(key),
            Bound::Excluded(key) => self.first_above(key),
            Bound::Unbounded => Position::default(),
        };
        let back = match range.end_bound() {
            Bound::Included(key) => self.first_above(key),
            Bound::Excluded(key) => self.first_from(key),
            Bound::Unbounded => self.end(),
        };
        Entries { chunks: &self.chunks, front, back: back.max(front) }
    }

    /// Returns the entries from `key` on, with mutable values.
    pub fn iter_mut_from(&mut self, key: &K) -> EntriesMut<'_, K, V> {
        let position = self.first_from(key);
        match &mut self.chunks[position.chunk..] {
            [first, later @ ..] => EntriesMut { current: &mut first[position.index..], later },
            [] => EntriesMut { current: &mut [], later: &mut [] },
        }
    }

    /// Removes the entries from `key` on, and returns them.
    pub fn split_off(&mut self, key: &K) -> Self {
        let position = self.first_from(key);
        let mut upper = Self { chunks: self.chunks.split_off(position.chunk), len: 0 };
        if position.index > 0 {
            let divided = &mut upper.chunks.as_mut_slice()[0];
            let tail = divided.split_off(position.index);
            self.insert_chunk(position.chunk, mem::replace(divided, tail));
        }
        for chunk in &upper.chunks {
            upper.len += chunk.len();
        }
        self.len -= upper.len;
        upper
    }

    fn first_from(&self, key: &K) -> Position {
        let (Ok(position) | Err(position)) = self.search(key);
        self.normalized(position)
    }

    fn first_above(&self, key: &K) -> Position {
        self.normalized(match self.search(key) {
            Ok(position) => Position { index: position.index + 1, ..position },
            Err(position) => position,
        })
    }

    /// Returns the position of `key`, or else the position at which to insert it. The loops are
    /// written out because the library's searches would be instantiated twice for each map.
    #[inline(never)]
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Position, Position>
    where
        K: Borrow<Q>,
    {
        let chunks = self.chunks.as_slice();
        if chunks.is_empty() {
            return Err(Position::default());
        }
        let mut chunk = 0;
        let mut end = chunks.len();
        while chunk + 1 < end {
            let middle = chunk.midpoint(end);
            match key.cmp(chunks[middle].as_slice()[0].0.borrow()) {
                Ordering::Less => end = middle,
                Ordering::Equal | Ordering::Greater => chunk = middle,
            }
        }
        let entries = chunks[chunk].as_slice();
        let mut index = 0;
        let mut end = entries.len();
        while index < end {
            let middle = index.midpoint(end);
            match key.cmp(entries[middle].0.borrow()) {
                Ordering::Less => end = middle,
                Ordering::Equal => return Ok(Position { chunk, index: middle }),
                Ordering::Greater => index = middle + 1,
            }
        }
        Err(Position { chunk, index })
    }
}

impl<'a, K, V> Entry<'a, K, V> {
    pub fn or_insert_with(self, value: impl FnOnce() -> V) -> &'a mut V {
        match self.found {
            Ok(position) => &mut self.map.at_mut(position).1,
            Err(position) => self.map.insert_at(position, (self.key, value())),
        }
    }

    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }

    pub fn and_modify(self, change: impl FnOnce(&mut V)) -> Self {
        if let Ok(position) = self.found {
            change(&mut self.map.at_mut(position).1);
        }
        self
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other)
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: Borrow<Q> + Ord, Q: Ord + ?Sized, V> Index<&Q> for SortedMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has the key")
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SortedMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = vec::IntoIter<(K, V)>;

    fn into_iter(mut self) -> Self::IntoIter {
        let mut entries = Vec::with_capacity(self.len);
        for chunk in &mut self.chunks {
            entries.append(chunk);
        }
        entries.into_iter()
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Entries<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut SortedMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = EntriesMut<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

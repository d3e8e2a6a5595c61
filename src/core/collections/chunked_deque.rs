//! A double-ended queue that allocates and frees memory in fixed-size chunks.

use alloc::collections::VecDeque;

/// A double-ended queue stored in chunks. Growing never copies the entire queue, and shrinking
/// frees memory chunk by chunk.
///
/// Invariant: no chunk is empty, and all but the first and the last are full.
#[derive(Clone, Debug)]
pub struct ChunkedDeque<T> {
    chunks: VecDeque<VecDeque<T>>,
    len: usize,
}

impl<T> Default for ChunkedDeque<T> {
    fn default() -> Self {
        Self { chunks: VecDeque::new(), len: 0 }
    }
}

impl<T> ChunkedDeque<T> {
    /// Returns the number of items.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns true if the queue is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the item at `index`, counted from the front.
    pub fn get(&self, index: usize) -> Option<&T> {
        let (chunk, within) = self.place(index);
        self.chunks.get(chunk)?.get(within)
    }

    /// Returns the item at `index`, mutably.
    pub fn get_mut(&mut self, index: usize) -> Option<&mut T> {
        let (chunk, within) = self.place(index);
        self.chunks.get_mut(chunk)?.get_mut(within)
    }

    /// Returns the last item.
    pub fn back(&self) -> Option<&T> {
        self.chunks.back()?.back()
    }

    /// Returns the last item, mutably.
    pub fn back_mut(&mut self) -> Option<&mut T> {
        self.chunks.back_mut()?.back_mut()
    }

    /// Appends an item.
    pub fn push_back(&mut self, item: T) {
        match self.chunks.back_mut().filter(|last| last.len() < CHUNK) {
            Some(last) => last.push_back(item),
            None => {
                let mut chunk = self.new_chunk();
                chunk.push_back(item);
                self.chunks.push_back(chunk);
            }
        }
        self.len += 1;
    }

    /// Prepends an item.
    pub fn push_front(&mut self, item: T) {
        match self.chunks.front_mut().filter(|first| first.len() < CHUNK) {
            Some(first) => first.push_front(item),
            None => {
                let mut chunk = self.new_chunk();
                chunk.push_front(item);
                self.chunks.push_front(chunk);
            }
        }
        self.len += 1;
    }

    /// Removes the first `count` items, or all if there are fewer.
    pub fn drop_front(&mut self, mut count: usize) {
        while count > 0
            && let Some(first) = self.chunks.front_mut()
        {
            let removed = count.min(first.len());
            first.drain(..removed);
            if first.is_empty() {
                self.chunks.pop_front();
            }
            self.len -= removed;
            count -= removed;
        }
    }

    /// Keeps the first `len` items.
    pub fn truncate(&mut self, len: usize) {
        while self.len > len
            && let Some(last) = self.chunks.back_mut()
        {
            let removed = (self.len - len).min(last.len());
            last.truncate(last.len() - removed);
            if last.is_empty() {
                self.chunks.pop_back();
            }
            self.len -= removed;
        }
    }

    /// Iterates over the items from `index` on.
    pub fn from(&self, index: usize) -> impl Iterator<Item = &T> {
        let (chunk, within) = self.place(index);
        let first = self.chunks.get(chunk).map(|first| first.iter().skip(within));
        first.into_iter().flatten().chain(self.chunks.iter().skip(chunk.saturating_add(1)).flatten())
    }

    /// Maps an index to a chunk and an offset in that chunk.
    fn place(&self, index: usize) -> (usize, usize) {
        let first = self.chunks.front().map_or(0, VecDeque::len);
        match index.checked_sub(first) {
            None => (0, index),
            Some(behind) => (1 + behind / CHUNK, behind % CHUNK),
        }
    }

    /// Allocates a chunk. The first one grows on demand, so that a short queue stays small.
    fn new_chunk(&self) -> VecDeque<T> {
        if self.chunks.is_empty() { VecDeque::new() } else { VecDeque::with_capacity(CHUNK) }
    }
}

/// Number of items in a full chunk.
const CHUNK: usize = 256;

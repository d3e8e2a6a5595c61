//! A bounded cache of chunk maps and index pages.

use alloc::collections::VecDeque;
use alloc::sync::Arc;

use super::index::Row;
use super::layout::{ChunkId, ChunkMap};
use crate::collections::sorted::SortedMap;

/// A chunk, and the number of a page of its index.
pub(super) type PageId = (ChunkId, usize);

/// Maps have their own share, because each serves many pages.
#[derive(Clone, Debug)]
pub(super) struct IndexCache {
    maps: Fifo<ChunkId, Arc<ChunkMap>>,
    pages: Fifo<PageId, Arc<[Row]>>,
}

#[derive(Clone, Debug)]
struct Fifo<K, V> {
    values: SortedMap<K, V>,
    /// Each insertion with its size, oldest first. A value that was removed counts until its turn.
    order: VecDeque<(K, usize)>,
    bytes: usize,
    bytes_max: usize,
}

impl IndexCache {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { maps: Fifo::new(bytes_max / 2), pages: Fifo::new(bytes_max / 2) }
    }

    pub(super) fn map(&self, chunk: ChunkId) -> Option<Arc<ChunkMap>> {
        self.maps.values.get(&chunk).cloned()
    }

    pub(super) fn page(&self, page: PageId) -> Option<Arc<[Row]>> {
        self.pages.values.get(&page).cloned()
    }

    pub(super) fn add_map(&mut self, map: Arc<ChunkMap>) {
        let bytes = size_of::<ChunkMap>() + size_of_val(&map.loans[..]) + size_of_val(&map.pages[..]);
        self.maps.insert(map.id(), map, bytes);
    }

    pub(super) fn add_page(&mut self, page: PageId, rows: Arc<[Row]>) {
        let bytes = size_of_val(&*rows);
        self.pages.insert(page, rows, bytes);
    }

    /// Forgets a file that is being replaced.
    pub(super) fn forget(&mut self, chunk: ChunkId) {
        self.maps.values.remove(&chunk);
        loop {
            let first =
                self.pages.values.range((chunk, 0)..=(chunk, usize::MAX)).next().map(|(page, _)| *page);
            let Some(page) = first else { return };
            self.pages.values.remove(&page);
        }
    }
}

impl<K: Copy + Ord, V> Fifo<K, V> {
    fn new(bytes_max: usize) -> Self {
        Self { values: SortedMap::new(), order: VecDeque::new(), bytes: 0, bytes_max }
    }

    fn insert(&mut self, key: K, value: V, bytes: usize) {
        if self.values.insert(key, value).is_none() {
            self.order.push_back((key, bytes + OVERHEAD_BYTES));
            self.bytes += bytes + OVERHEAD_BYTES;
        }
        while self.bytes > self.bytes_max
            && let Some((oldest, bytes)) = self.order.pop_front()
        {
            self.values.remove(&oldest);
            self.bytes -= bytes;
        }
    }
}

/// The cost of a value beside its content.
const OVERHEAD_BYTES: usize = 128;

//! Reads parts of a chunk: first its map, and then the places that the map gives.
//!
//! A map is valid only for the file that it came from. While a file is being replaced, its reads therefore
//! wait, and then start again.

use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use super::blocks::{BlockReads, Extent, Ticket};
use super::layout::{ChunkId, ChunkMap};
use crate::collections::sorted::SortedMap;
use crate::engine::archive::archive_file;
use crate::engine::disk::{BLOCK_BYTES, DiskDone, DiskOpId};
use crate::types::u64_of;

#[derive(Clone, Debug)]
pub(super) struct ChunkRead {
    pub chunk: ChunkId,
    pub want: Want,
    pub owner: Owner,
}

#[derive(Clone, Debug)]
pub(super) enum Want {
    Map,
    Page(usize),
    /// The result has one part for each range. A single range that is the whole chunk counts as `Whole`.
    Ranges(Vec<Range<u64>>),
    /// The result has two parts: the chunk and its index.
    Whole,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Owner {
    /// The read with this id, which takes the file for a plain one.
    Engine(DiskOpId),
    Census,
    Rewrite,
    /// The request for excerpts with this token.
    Excerpts(u64),
}

/// The result of a read. Only the map is verified.
#[derive(Debug)]
pub(super) struct Parts {
    pub map: Arc<ChunkMap>,
    pub bytes: Vec<Bytes>,
}

/// The reason why a read has no [`Parts`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum MapError {
    /// The device returned an error, which may pass.
    Unreadable,
    Corrupt,
    LacksParts,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ChunkReader {
    pub blocks: BlockReads,
    running: SortedMap<Ticket, (ChunkRead, Stage)>,
    /// The files that are being replaced, with the reads that wait for each.
    suspended: SortedMap<ChunkId, Vec<ChunkRead>>,
}

#[derive(Clone, Debug)]
enum Stage {
    Map(Extent),
    Parts(Arc<ChunkMap>, Vec<Vec<Extent>>),
}

impl ChunkReader {
    /// Starts a read, which takes at least one disk operation. `map` is that of the current file, if it is known.
    pub(super) fn start(&mut self, read: ChunkRead, map: Option<Arc<ChunkMap>>) {
        if let Some(waiting) = self.suspended.get_mut(&read.chunk) {
            return waiting.push(read);
        }
        match map.and_then(|map| self.queue_parts(&read.want, map)) {
            Some((ticket, stage)) => _ = self.running.insert(ticket, (read, stage)),
            None => self.read_map(read, u64_of(BLOCK_BYTES)),
        }
    }

    pub(super) fn suspend(&mut self, chunk: ChunkId) {
        let waiting = self.suspended.entry(chunk).or_default();
        for (ticket, (read, _)) in self.running.remove_where(|_, (read, _)| read.chunk == chunk) {
            self.blocks.cancel(ticket);
            waiting.push(read);
        }
    }

    pub(super) fn resume(&mut self, chunk: ChunkId) {
        self.suspended.remove(&chunk).into_iter().flatten().for_each(|read| self.start(read, None));
    }

    /// Returns true if this operation is a short read of slices. A wrong result of it only causes a lookup.
    pub(super) fn reads_few_slices(&self, id: DiskOpId) -> bool {
        let running = self.blocks.set_of_short(id).and_then(|ticket| self.running.get(&ticket));
        matches!(
            running,
            Some((ChunkRead { want: Want::Ranges(_), owner: Owner::Excerpts(_), .. }, Stage::Parts(..)))
        )
    }

    /// Returns the read that this completion ends.
    pub(super) fn on_done(&mut self, done: &DiskDone) -> Option<(ChunkRead, Result<Parts, MapError>)> {
        let (ticket, blocks) = self.blocks.on_done(done)?;
        let (read, stage) = self.running.remove(&ticket).expect("each set of reads has a purpose");
        let extent = match stage {
            Stage::Map(extent) => extent,
            Stage::Parts(map, parts) => {
                let bytes = parts.iter().map(|extents| blocks.gather(extents)).collect();
                return Some((read, Ok(Parts { map, bytes })));
            }
        };
        let start = blocks.gather(&[extent]);
        let map_bytes = ChunkMap::length(&start);
        if map_bytes > extent.bytes {
            self.read_map(read, map_bytes);
            return None;
        }
        let Some(map) = ChunkMap::read(read.chunk, &start).map(Arc::new) else {
            let error = if blocks.has_failed { MapError::Unreadable } else { MapError::Corrupt };
            return Some((read, Err(error)));
        };
        if let Want::Map = read.want {
            return Some((read, Ok(Parts { map, bytes: Vec::new() })));
        }
        let Some((ticket, stage)) = self.queue_parts(&read.want, map) else {
            return Some((read, Err(MapError::LacksParts)));
        };
        self.running.insert(ticket, (read, stage));
        None
    }

    fn read_map(&mut self, read: ChunkRead, bytes: u64) {
        let extent = Extent { file: archive_file(read.chunk.0, read.chunk.1), offset: 0, bytes };
        let ticket = self.blocks.add([extent].into_iter()).expect("a map has at least one block");
        self.running.insert(ticket, (read, Stage::Map(extent)));
    }

    fn queue_parts(&mut self, want: &Want, map: Arc<ChunkMap>) -> Option<(Ticket, Stage)> {
        let all = 0..map.name.bytes;
        let whole = || vec![map.extents(all.clone()), vec![map.pages_extent(0..map.pages.len())]];
        let parts = match want {
            Want::Whole => whole(),
            Want::Ranges(ranges) if ranges == core::slice::from_ref(&all) => whole(),
            Want::Ranges(ranges) if ranges.iter().all(|range| range.end <= all.end) => {
                let extents = |range: &Range<u64>| {
                    if range.is_empty() { Vec::new() } else { map.extents(range.clone()) }
                };
                ranges.iter().map(extents).collect()
            }
            Want::Page(page) if *page < map.pages.len() => vec![vec![map.pages_extent(*page..page + 1)]],
            Want::Map | Want::Page(_) | Want::Ranges(_) => return None,
        };
        let ticket = self.blocks.add(parts.iter().flatten().copied())?;
        Some((ticket, Stage::Parts(map, parts)))
    }
}

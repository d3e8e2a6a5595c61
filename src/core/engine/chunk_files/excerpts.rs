//! Reads items from an archive in three rounds: chunk maps, index pages, and the slices themselves. Until the census
//! has ended, further rounds may search for the chunks.
//!
//! An item that cannot be read this way is left out. Its reader then asks for the whole entry, and that
//! lookup verifies it, and starts a repair if necessary.

use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use super::cache::{IndexCache, PageId};
use super::index::Row;
use super::layout::{ChunkId, ChunkMap};
use super::reader::Want;
use super::table::FileTable;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::types::GroupId;
use crate::types::slices::{Excerpt, ExcerptRoom, ItemPlace, ItemRun, SLICE_BYTES, Slice, Slicer};

/// One request.
#[derive(Clone, Debug)]
pub(super) struct ExcerptRead {
    group: GroupId,
    slicer: Slicer,
    /// Empty once the slices are being read.
    runs: Vec<ItemRun>,
    room: ExcerptRoom,
    /// The request keeps its maps and pages, so it ends however small the cache is. `None` is unreadable.
    pub maps: SortedMap<ChunkId, Option<Arc<ChunkMap>>>,
    pub pages: SortedMap<PageId, Option<Arc<[Row]>>>,
    /// The chunks that hold its items. It reads the maps of others only to search for these.
    pub holders: SortedSet<ChunkId>,
    pieces: SortedMap<ChunkId, Vec<Piece>>,
    /// The reads of the current round that have not ended.
    pub outstanding: usize,
    pub excerpts: Vec<Excerpt>,
}

/// Consecutive slices for one run.
#[derive(Clone, Debug)]
struct Piece {
    run: ItemRun,
    joined: Slice,
    rows: Vec<Row>,
}

/// The maps and pages that a round lacks.
#[derive(Default)]
struct Lacking {
    maps: SortedSet<ChunkId>,
    pages: SortedSet<PageId>,
}

impl ExcerptRead {
    pub(super) fn new(group: GroupId, slicer: Slicer, runs: Vec<ItemRun>, room: ExcerptRoom) -> Self {
        Self {
            group,
            slicer,
            runs,
            room,
            maps: SortedMap::new(),
            pages: SortedMap::new(),
            holders: SortedSet::new(),
            pieces: SortedMap::new(),
            outstanding: 0,
            excerpts: Vec::new(),
        }
    }

    /// Returns the reads of the next round. If there are none, the request is complete.
    pub(super) fn next_round(&mut self, table: &FileTable, cache: &IndexCache) -> Vec<(ChunkId, Want)> {
        assert!(self.outstanding == 0, "a round begins after the previous one");
        let runs = core::mem::take(&mut self.runs);
        let mut lacking = Lacking::default();
        let mut room = self.room;
        self.pieces.clear();
        for run in &runs {
            if room.is_used_up() {
                break;
            }
            if let Some(chunk) = table.chunk_with(self.group, run.first.op) {
                self.holders.insert(chunk);
                self.plan(*run, chunk, cache, &mut room, &mut lacking);
            } else if let Some(probe) = table.probe_for(self.group, run.first.op)
                // A map that was read and is still unknown ends the search.
                && !self.maps.contains_key(&probe)
            {
                lacking.maps.insert(probe);
                room.take(SLICE_BYTES);
            }
        }
        let maps = lacking.maps.iter().map(|chunk| (*chunk, Want::Map));
        let mut reads: Vec<_> =
            maps.chain(lacking.pages.iter().map(|(chunk, page)| (*chunk, Want::Page(*page)))).collect();
        if reads.is_empty() {
            let ranges = |pieces: &[Piece]| Want::Ranges(pieces.iter().flat_map(Piece::ranges).collect());
            reads.extend(self.pieces.iter().map(|(chunk, pieces)| (*chunk, ranges(pieces))));
        } else {
            self.runs = runs;
        }
        self.outstanding = reads.len();
        reads
    }

    fn plan(
        &mut self,
        run: ItemRun,
        chunk: ChunkId,
        cache: &IndexCache,
        room: &mut ExcerptRoom,
        lacking: &mut Lacking,
    ) {
        let Some(map) = self.maps.get(&chunk).cloned().or_else(|| cache.map(chunk).map(Some)) else {
            lacking.maps.insert(chunk);
            room.take(SLICE_BYTES);
            return;
        };
        self.maps.insert(chunk, map.clone());
        let Some(map) = map else { return };
        let end = ItemPlace { item: run.items().end, ..run.first };
        let first_page = map.pages.partition_point(|first| *first <= run.first).saturating_sub(1);
        for page in
            (first_page..map.pages.partition_point(|first| *first < end)).map(|number| (chunk, number))
        {
            let Some(rows) = self.pages.get(&page).cloned().or_else(|| cache.page(page).map(Some)) else {
                lacking.pages.insert(page);
                room.take(SLICE_BYTES);
                return;
            };
            self.pages.insert(page, rows.clone());
            let Some(rows) = rows else { return };
            let first_row = rows.partition_point(|row| row.place() <= run.first).saturating_sub(1);
            let near = rows[first_row..].iter().take_while(|row| row.place() < end);
            for row in near.filter(|row| row.op == run.first.op && row.slice.overlaps(run)) {
                if !room.take(row.slice.bytes()) {
                    return;
                }
                let pieces = self.pieces.entry(chunk).or_default();
                if let Some(last) = pieces.last_mut().filter(|last| last.run == run)
                    && last.joined.absorb(&row.slice)
                {
                    last.rows.push(row.clone());
                } else {
                    pieces.push(Piece { run, joined: row.slice.clone(), rows: vec![row.clone()] });
                }
            }
        }
    }

    /// Takes the slices of one chunk, and keeps the intact ones.
    pub(super) fn take_slices(&mut self, chunk: ChunkId, bytes: &[Bytes]) {
        let pieces = self.pieces.remove(&chunk).unwrap_or_default();
        for (piece, content) in pieces.iter().zip(bytes.as_chunks::<2>().0) {
            if piece.rows.iter().all(|row| row.is_intact_in(&piece.joined, content)) {
                self.excerpts.push(self.slicer.excerpt(
                    piece.run,
                    piece.rows[0].at,
                    &piece.joined,
                    content.clone(),
                ));
            }
        }
    }
}

impl Piece {
    fn ranges(&self) -> [Range<u64>; 2] {
        [&self.joined.data, &self.joined.side].map(|range| range.start.into()..range.end.into())
    }
}

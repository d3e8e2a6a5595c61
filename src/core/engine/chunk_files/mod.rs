//! The files of archive chunks on this disk.
//!
//! A chunk's bytes are equal on all replicas, but its file is local. A *mapped* file has an index of the
//! chunk's items, and leaves large payloads in the journal segments that already hold them. The rest of
//! the engine reads and writes plain chunks, and this layer translates those operations.

mod blocks;
mod cache;
mod census;
mod excerpts;
mod index;
mod layout;
mod reader;
mod table;

use alloc::sync::Arc;
use alloc::vec::Vec;

use blocks::Blocks;
use bytes::Bytes;
use cache::IndexCache;
use census::Census;
use excerpts::ExcerptRead;
pub(in crate::engine) use layout::{ChunkId, ChunkMap, Loan};
use reader::{ChunkRead, ChunkReader, Owner, Parts, Want};
use table::FileTable;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::engine::archive::{ArchiveMeta, Contents, archive_file};
use crate::engine::disk::{BLOCK_BYTES, DiskDone, DiskOpId, DiskOut, DiskOutcome, FileId};
use crate::types::slices::{Excerpt, ExcerptRoom, ItemRun, Slicer};
use crate::types::{Blob, GroupId};

#[derive(Clone, Debug)]
pub(in crate::engine) struct ChunkFiles {
    pub table: FileTable,
    pub slicers: SortedMap<GroupId, Slicer>,
    /// The chunks in which a reader has found no intact index.
    pub unindexed: SortedSet<ChunkId>,
    /// The complete requests for excerpts, by token.
    pub answers: Vec<(u64, Vec<Excerpt>)>,
    reader: ChunkReader,
    cache: IndexCache,
    requests: SortedMap<u64, ExcerptRead>,
    writes: SortedMap<DiskOpId, ChunkMap>,
    census: Census,
}

/// A read that the layer has completed for its user.
#[derive(Debug)]
pub(in crate::engine) enum Completed {
    /// The result of [`ChunkFiles::read`].
    Read(DiskDone),
    /// The unverified result of [`ChunkFiles::read_whole`], or `None` if the map is corrupt.
    Whole(Option<(Arc<ChunkMap>, Bytes)>),
}

impl ChunkFiles {
    /// Earlier boots may have lent the segments below `inherited_slots` to the chunks of `archives`.
    pub(in crate::engine) fn new(archives: &[ArchiveMeta], inherited_slots: u32, cache_bytes: usize) -> Self {
        Self {
            table: FileTable::new(archives, inherited_slots),
            slicers: SortedMap::new(),
            unindexed: SortedSet::new(),
            answers: Vec::new(),
            reader: ChunkReader::default(),
            cache: IndexCache::new(cache_bytes),
            requests: SortedMap::new(),
            writes: SortedMap::new(),
            census: Census::default(),
        }
    }

    /// Reads a range of a chunk. It uses no cached map, so the scrub sees what a restart would.
    pub(in crate::engine) fn read(&mut self, id: DiskOpId, chunk: ChunkId, offset: u64, bytes: u32) {
        let want = Want::Ranges(core::iter::once(offset..offset.saturating_add(bytes.into())).collect());
        self.reader.start(ChunkRead { chunk, want, owner: Owner::Engine(id) }, None);
    }

    pub(in crate::engine) fn read_whole(&mut self, chunk: ChunkId) {
        self.reader.start(ChunkRead { chunk, want: Want::Whole, owner: Owner::Rewrite }, None);
    }

    /// Starts a request whose result appears in [`Self::answers`].
    pub(in crate::engine) fn read_excerpts(
        &mut self,
        token: u64,
        group: GroupId,
        runs: Vec<ItemRun>,
        room: ExcerptRoom,
    ) {
        match self.slicers.get(&group) {
            Some(slicer) => self.continue_request(token, ExcerptRead::new(group, *slicer, runs, room)),
            None => self.answers.push((token, Vec::new())),
        }
    }

    /// Returns the mapped file that the operation `id` must write for a chunk.
    pub(in crate::engine) fn write_mapped(
        &mut self,
        id: DiskOpId,
        chunk: &Bytes,
        contents: &Contents,
        loans: Vec<Loan>,
    ) -> Blob {
        let (map, file) =
            ChunkMap::build(chunk, contents, loans, self.slicers.get(&contents.head.group).copied());
        self.begin_write(id, map);
        file
    }

    /// Records that the operation `id` writes a plain file.
    pub(in crate::engine) fn write_plain(&mut self, id: DiskOpId, contents: &Contents) {
        self.begin_write(id, ChunkMap::plain(&contents.head));
    }

    fn begin_write(&mut self, id: DiskOpId, map: ChunkMap) {
        self.reader.suspend(map.id());
        self.cache.forget(map.id());
        self.table.begin_write(&map);
        self.writes.insert(id, map);
    }

    /// Returns the chunk whose write this completion ends, if any.
    pub(in crate::engine) fn on_written(&mut self, done: &DiskDone) -> Option<ChunkId> {
        let map = self.writes.remove(&done.id)?;
        self.table.end_write(&map, done.outcome == DiskOutcome::Done);
        self.unindexed.remove(&map.id());
        self.reader.resume(map.id());
        Some(map.id())
    }

    /// Forgets a group's chunks below `first`, once a manifest without them is current.
    pub(in crate::engine) fn drop_below(&mut self, group: GroupId, first: u64) {
        self.table.remove_below(group, first);
        self.unindexed.retain(|(other, number)| *other != group || *number >= first);
    }

    /// Sets the number of maps that the census may read from now on.
    pub(in crate::engine) fn pace_census(&mut self, maps: usize) {
        self.census.allowance = maps;
    }

    /// Lets the census try again the maps that it could not read. Returns the chunks that keep failing.
    pub(in crate::engine) fn repeat_census(&mut self) -> Vec<ChunkId> {
        self.census.repeat(&self.table)
    }

    /// Lets the census end without the maps that stay corrupt, so that a full disk gets its segments back.
    pub(in crate::engine) fn write_off_corrupt_maps(&mut self) {
        self.census.write_off_corrupt(&mut self.table);
    }

    /// Continues the census, and submits the reads that have a turn.
    pub(in crate::engine) fn submit(&mut self, ids: &mut dyn FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        while let Some(chunk) = self.census.next_read(&self.table) {
            self.reader.start(ChunkRead { chunk, want: Want::Map, owner: Owner::Census }, None);
        }
        self.reader.blocks.submit(ids, out);
    }

    pub(in crate::engine) fn awaits_read(&self, id: DiskOpId) -> bool {
        self.reader.blocks.awaits(id)
    }

    pub(in crate::engine) fn is_cacheable(&self, id: DiskOpId) -> bool {
        self.reader.reads_few_slices(id)
    }

    pub(in crate::engine) fn on_read(&mut self, done: &DiskDone) -> Option<Completed> {
        let (read, parts) = self.reader.on_done(done)?;
        match read.owner {
            Owner::Engine(id) => {
                if parts.as_ref().is_ok_and(has_corrupt_page) {
                    self.unindexed.insert(read.chunk);
                }
                let outcome = parts
                    .map_or(DiskOutcome::Failed, |parts| DiskOutcome::Read(Blob(parts.bytes[0].clone())));
                return Some(Completed::Read(DiskDone { id, outcome }));
            }
            Owner::Rewrite => {
                return Some(Completed::Whole(parts.ok().map(|parts| (parts.map, parts.bytes[0].clone()))));
            }
            Owner::Census => {
                let map = parts.as_ref().map(|parts| &*parts.map).map_err(|error| *error);
                self.census.on_read(&mut self.table, read.chunk, map);
            }
            Owner::Excerpts(token) => self.on_request_read(token, &read, parts.ok()),
        }
        None
    }

    fn on_request_read(&mut self, token: u64, read: &ChunkRead, parts: Option<Parts>) {
        let mut request = self.requests.remove(&token).expect("a request waits for all its reads");
        request.outstanding -= 1;
        if let Some(parts) = &parts {
            self.table.learn(&parts.map);
            self.cache.add_map(Arc::clone(&parts.map));
        }
        match read.want {
            Want::Map => _ = request.maps.insert(read.chunk, parts.map(|parts| parts.map)),
            Want::Page(number) => {
                let rows =
                    parts.and_then(|parts| index::read_page(parts.map.name.hash, number, &parts.bytes[0]));
                let rows = rows.map(Arc::from);
                match &rows {
                    Some(rows) => self.cache.add_page((read.chunk, number), Arc::clone(rows)),
                    None => _ = self.unindexed.insert(read.chunk),
                }
                request.pages.insert((read.chunk, number), rows);
            }
            Want::Ranges(_) | Want::Whole => {
                parts.iter().for_each(|parts| request.take_slices(read.chunk, &parts.bytes))
            }
        }
        self.continue_request(token, request);
    }

    fn continue_request(&mut self, token: u64, mut request: ExcerptRead) {
        if request.outstanding == 0 {
            for (chunk, want) in request.next_round(&self.table, &self.cache) {
                self.reader
                    .start(ChunkRead { chunk, want, owner: Owner::Excerpts(token) }, self.cache.map(chunk));
            }
        }
        if request.outstanding > 0 {
            self.requests.insert(token, request);
            return;
        }
        // The cache has only the maps of current files.
        let maps = request.holders.iter().filter_map(|chunk| self.cache.map(*chunk));
        self.unindexed.extend(maps.filter(|map| !map.has_index).map(|map| map.id()));
        self.answers.push((token, request.excerpts));
    }
}

/// Verifies the index that comes with a whole chunk.
fn has_corrupt_page(parts: &Parts) -> bool {
    let mut pages = parts.bytes.iter().skip(1).flat_map(|index| index.chunks(BLOCK_BYTES)).enumerate();
    pages.any(|(number, page)| index::read_page(parts.map.name.hash, number, page).is_none())
}

/// Returns a chunk's unverified bytes, for a caller that reads whole files.
pub(in crate::engine) fn assemble(chunk: ChunkId, read: &mut dyn FnMut(FileId) -> Bytes) -> Bytes {
    let own = archive_file(chunk.0, chunk.1);
    let file = read(own);
    let Some(map) = ChunkMap::read(chunk, &file).filter(|map| !map.is_plain()) else { return file };
    let mut bytes = Vec::new();
    for extent in map.extents(0..map.name.bytes) {
        let mut blocks = Blocks::default();
        blocks.insert(extent.file, 0, if extent.file == own { file.clone() } else { read(extent.file) });
        bytes.extend_from_slice(&blocks.gather(&[extent]));
    }
    bytes.into()
}

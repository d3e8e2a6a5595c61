//! The log archive: long-term storage of each group's committed entries in immutable chunks.
//! Commits do not wait for it.
//!
//! ```text
//! local        entries applied -> chunk sealed -> file written -> listed in the manifest
//! from a peer  pieces arrive -> chunk verified -> written the same way, or replaces a corrupt one
//! to a peer    pieces of the file are read and sent; the receiver verifies the chunk
//! ```
//!
//! The manifest links only to the newest chunk, which links to the earlier ones. Startup waits for no
//! chunk. Chunks are dropped oldest first, once they are unreferenced and the archive is over its
//! limit, or sooner (`release.rs`).
//!
//! Removing a chunk removes all older ones of its group. The manifest says only where an archive begins, so a boot
//! cannot know which files a crash has left below that. It removes the chunk before the first, and the disk driver
//! finds the rest.
//!
//! If a payload is corrupt before sealing, zeros take its place under the right name. Later chunks still match, and
//! a peer repairs this one.

mod chunk;
mod inspection;
mod length;
mod lookup;
mod release;
mod writes;

use alloc::vec::Vec;
use core::ops::Bound;

use bytes::Bytes;
use chunk::names_after;
pub use chunk::{At, ChunkName, LogLookup, Sealed, archived_bytes};
pub(in crate::engine) use chunk::{ChunkHead, Contents, HEAD_BYTES, join_copies, open};
pub(in crate::engine) use inspection::inspect_archives;
pub use inspection::{InspectedChunk, InspectedRun};
pub(in crate::engine) use length::Lengths;
pub use length::Overlong;
pub(in crate::engine) use lookup::Asker;
use lookup::Lookup;
pub use lookup::LookupResult;
use release::Release;
use writes::{ChunkWrites, WritingChunk};

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::engine::EngineEvent;
use crate::engine::disk::{DiskDone, DiskOp, DiskOpId, DiskOut, DiskOutcome, FileId};
use crate::types::{Blob, GroupId, Mark, Marks, NodeId, Op, u64_of};

/// The manifest's record of a group's archive.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::engine) struct ArchiveMeta {
    pub group: GroupId,
    /// The number of the oldest retained chunk.
    pub first: u64,
    pub newest: ChunkName,
}

/// The archive to which a chunk is added.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct ArchiveEnd {
    pub group: GroupId,
    /// The archive after its writes in flight, or `None` if it is empty.
    pub before: Option<ArchiveMeta>,
    pub chunks_max: u32,
}

/// A byte range of a chunk's file, sent between nodes.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct ChunkPiece {
    /// The archive's group.
    pub group: GroupId,
    /// The chunk number.
    pub number: u64,
    /// The offset in the file.
    pub offset: u64,
    /// The raw bytes of the file.
    pub bytes: Blob,
}

notation_struct!("piece" => ChunkPiece { group, number, offset, bytes });

/// The in-memory state of all archives: pending reads and writes, and known corruption.
#[derive(Clone, Debug, Default)]
pub(in crate::engine) struct ArchiveStore {
    /// The links for each group's next chunk, if known.
    names: SortedMap<GroupId, Vec<ChunkName>>,
    /// Head reads in flight to learn those links.
    heads: Vec<HeadRead>,
    writes: ChunkWrites,
    lookups: Vec<Lookup>,
    /// The results of the node's own lookups, by token.
    pub own_results: Vec<(u64, LookupResult)>,
    /// Reads in flight for peers.
    pieces: Vec<PieceRead>,
    /// Corrupt chunks that must be fetched from a peer.
    corrupt: SortedMap<(GroupId, u64), ChunkName>,
    /// The corrupt chunks whose head is unreadable too.
    headless: SortedSet<(GroupId, u64)>,
    pub lengths: Lengths,
    /// Head reads in flight to learn the last ops of chunks, at most one per group.
    end_reads: Vec<(DiskOpId, GroupId, u64)>,
    /// The read that finds the name of an unreadable chunk.
    name_read: Option<(DiskOpId, GroupId, u64)>,
    releases: SortedMap<GroupId, Release>,
}

#[derive(Clone, Copy, Debug)]
struct HeadRead {
    id: DiskOpId,
    group: GroupId,
    name: ChunkName,
    /// True if this is a retry after a failed verification.
    again: bool,
}

#[derive(Clone, Copy, Debug)]
struct PieceRead {
    id: DiskOpId,
    to: NodeId,
    group: GroupId,
    number: u64,
    offset: u64,
}

/// Maximum number of concurrent reads for peers, and of concurrent lookups. Callers retry requests
/// beyond it.
const READS_MAX: usize = 8;

impl ArchiveMeta {
    /// Returns true if all fields are in range.
    pub(in crate::engine) fn is_valid(&self) -> bool {
        self.newest.is_valid() && (1..=self.newest.number).contains(&self.first)
    }

    /// Returns the newest dropped chunk. Removing its file also removes all older ones.
    pub(in crate::engine) fn last_dropped(&self) -> Option<FileId> {
        (self.first > 1).then(|| archive_file(self.group, self.first - 1))
    }

    pub(in crate::engine) fn has(&self, number: u64) -> bool {
        (self.first..=self.newest.number).contains(&number)
    }
}

impl ArchiveStore {
    /// Returns true if a read or a write in flight could change what is known of the group's archive.
    pub(in crate::engine) fn is_busy(&self, group: GroupId) -> bool {
        self.writes.has(group)
            || self.heads.iter().any(|read| read.group == group)
            || self.lookups.iter().any(|lookup| lookup.group == group)
            || self.end_reads.iter().any(|(_, other, _)| *other == group)
    }

    /// Forgets a dropped group.
    pub(in crate::engine) fn forget(&mut self, group: GroupId) {
        self.names.remove(&group);
        self.releases.remove(&group);
        self.corrupt.retain(|(other, _), _| *other != group);
        self.headless.retain(|(other, _)| *other != group);
        self.lengths.forget(group);
    }

    /// Returns true if a chunk write is in flight.
    pub(in crate::engine) fn is_writing(&self) -> bool {
        self.writes.len() > 0
    }

    /// Returns true if a corrupt chunk of `group` is being replaced.
    pub(in crate::engine) fn is_repairing(&self, group: GroupId) -> bool {
        self.writes.is_repairing(group)
    }

    /// Returns the number and total size of the chunk writes in flight.
    pub(in crate::engine) fn in_flight(&self) -> (usize, u64) {
        (self.writes.len(), self.writes.bytes())
    }

    /// Returns the archive of `group` after its writes in flight, if they append to it.
    pub(in crate::engine) fn coming(&self, group: GroupId) -> Option<&ArchiveMeta> {
        self.writes.coming(group)
    }

    /// Returns true if the links for the next chunk are known. Otherwise starts to read them.
    pub(in crate::engine) fn knows_names(
        &mut self,
        group: GroupId,
        meta: Option<&ArchiveMeta>,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> bool {
        let Some(ArchiveMeta { newest, .. }) = meta else { return true };
        let is_known = self.names.get(&group).is_some_and(|names| names.first() == Some(newest));
        let is_lost = self.headless.contains(&(group, newest.number));
        let is_there = self.coming(group).is_none();
        if !is_known && !is_lost && is_there && self.heads.iter().all(|read| read.group != group) {
            self.read_head(HeadRead { id: ids(), group, name: *newest, again: false }, out);
        }
        is_known
    }

    fn read_head(&mut self, read: HeadRead, out: &mut DiskOut<'_>) {
        let HeadRead { id, group, name, .. } = read;
        out.push(head_of(id, group, name.number));
        self.heads.push(read);
    }

    /// Reads a chunk head if retention needs the ends that it lists. A failed read is retried for
    /// the next chunk.
    pub(in crate::engine) fn look_for_ends(
        &mut self,
        meta: Option<&ArchiveMeta>,
        chunks_max: u32,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        let Some(meta) = meta else { return };
        if let Some(number) = self.lengths.next_head_for_ends(meta, chunks_max) {
            self.read_ends(meta.group, number, ids, out);
        }
    }

    /// Marks a chunk as corrupt, once the next chunk's head has given its name.
    pub(in crate::engine) fn mark_unreadable(
        &mut self,
        meta: &ArchiveMeta,
        number: u64,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        if number == meta.newest.number {
            self.mark_corrupt(meta.group, meta.newest);
        } else if !self.is_corrupt((meta.group, number)) && self.name_read.is_none() {
            let id = ids();
            out.push(head_of(id, meta.group, number + 1));
            self.name_read = Some((id, meta.group, number));
        }
    }

    fn read_ends(
        &mut self,
        group: GroupId,
        number: u64,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        if self.end_reads.iter().all(|(_, other, _)| *other != group) {
            let id = ids();
            out.push(head_of(id, group, number));
            self.end_reads.push((id, group, number));
        }
    }

    /// Seals `entries`, which follow the newest chunk of `end`, and starts to write them.
    pub(in crate::engine) fn seal(
        &mut self,
        end: ArchiveEnd,
        entries: &[Sealed],
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        let ArchiveEnd { group, before, chunks_max } = end;
        let before = before.as_ref();
        let names = before.and_then(|_| self.names.get(&group)).cloned().unwrap_or_default();
        assert!(names.first() == before.map(|meta| &meta.newest), "a chunk links to the one before it");
        let (name, file, is_complete) = chunk::seal(group, &names, entries);
        let first_op = entries[0].0.op();
        assert!(first_op > reaches(before), "no op is archived twice");
        assert!(name.last_op.above(first_op) + 1 == u64_of(entries.len()), "a chunk has consecutive ops");
        out.marks.hit(Mark::ChunkSealed);
        if !is_complete {
            out.marks.hit(Mark::ChunkSealedWithHole);
            self.corrupt.insert((group, name.number), name);
        }
        self.lengths.learn(group, &[name]);
        let meta = self.lengths.with(before, group, name, chunks_max);
        self.names.insert(group, names_after(name, &names));
        self.put(WritingChunk { id, group, name, meta: Some(meta), is_fetched: false }, file, out);
    }

    /// Accepts a verified chunk from a peer and returns true if it is used.
    ///
    /// The chunk may replace a corrupt one or be the next one. With `skips` it may be a later one,
    /// because the peers have dropped those in between.
    pub(in crate::engine) fn take(
        &mut self,
        end: ArchiveEnd,
        head: ChunkHead,
        file: Bytes,
        skips: bool,
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> bool {
        let ArchiveEnd { group, before, chunks_max } = end;
        let before = before.as_ref();
        let name = head.name;
        if let Some(before) = before.filter(|before| name.number <= before.newest.number) {
            let is_wanted = before.has(name.number) && self.corrupt.get(&(group, name.number)) == Some(&name);
            if is_wanted {
                self.replace(group, name, file, id, out);
            }
            return is_wanted;
        }
        let follows = head.earlier.first() == before.map(|before| &before.newest);
        if !follows && !skips {
            out.marks.hit(Mark::ChunkRefused);
            return false;
        }
        out.marks.hit(if follows { Mark::ChunkFetched } else { Mark::ChunksSkipped });
        self.lengths.learn(group, &[name]);
        let meta = self.lengths.with(before, group, name, chunks_max);
        self.names.insert(group, names_after(name, &head.earlier));
        self.put(WritingChunk { id, group, name, meta: Some(meta), is_fetched: true }, Blob(file), out);
        true
    }

    pub(in crate::engine) fn is_writing_fetched(&self) -> bool {
        self.writes.has_fetched()
    }

    /// Writes a new file for a chunk that the archive has.
    pub(in crate::engine) fn replace(
        &mut self,
        group: GroupId,
        name: ChunkName,
        chunk: Bytes,
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        self.put(WritingChunk { id, group, name, meta: None, is_fetched: false }, Blob(chunk), out);
    }

    fn put(&mut self, chunk: WritingChunk, data: Blob, out: &mut DiskOut<'_>) {
        let WritingChunk { id, group, name, .. } = chunk;
        out.push(DiskOp::Put { id, file: archive_file(group, name.number), data });
        self.writes.begin(chunk, out.marks);
    }

    /// Forgets the dropped chunks once the current manifest contains `meta`.
    pub(in crate::engine) fn installed(&mut self, meta: &ArchiveMeta) {
        let is_kept = |group: GroupId, number| group != meta.group || number >= meta.first;
        self.corrupt.retain(|(group, number), _| is_kept(*group, *number));
        self.headless.retain(|(group, number)| is_kept(*group, *number));
        self.lengths.forget_below(meta);
    }

    /// Returns the next corrupt chunk after `last`, wrapping around.
    pub(in crate::engine) fn next_corrupt(&self, last: (GroupId, u64)) -> Option<(GroupId, u64)> {
        let behind = self.corrupt.range((Bound::Excluded(last), Bound::Unbounded)).next();
        behind.or_else(|| self.corrupt.first_key_value()).map(|(chunk, _)| *chunk)
    }

    pub(in crate::engine) fn is_corrupt(&self, chunk: (GroupId, u64)) -> bool {
        self.corrupt.contains_key(&chunk)
    }

    /// Returns the archive's first chunk after dropping the unreferenced chunks up to and including
    /// this corrupt one.
    pub(in crate::engine) fn first_after_corrupt(&mut self, meta: &ArchiveMeta, number: u64) -> u64 {
        let Some(name) = self.corrupt.get(&(meta.group, number)) else { return meta.first };
        self.lengths.learn(meta.group, &[*name]);
        self.lengths.free(meta.group, meta.first, number + 1)
    }

    pub(in crate::engine) fn mark_corrupt(&mut self, group: GroupId, name: ChunkName) {
        self.corrupt.insert((group, name.number), name);
    }

    /// Reads a piece of a chunk for a peer.
    pub(in crate::engine) fn read_piece(
        &mut self,
        to: NodeId,
        meta: &ArchiveMeta,
        (number, offset, bytes): (u64, u64, u32),
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        if !meta.has(number) || self.pieces.len() >= READS_MAX {
            return;
        }
        let group = meta.group;
        out.push(DiskOp::Read { id, file: archive_file(group, number), offset, bytes });
        self.pieces.push(PieceRead { id, to, group, number, offset });
    }

    /// Starts a lookup of an entry no newer than the newest chunk. Returns false if too many are in
    /// progress.
    pub(in crate::engine) fn look_up(
        &mut self,
        asker: Asker,
        meta: &ArchiveMeta,
        sought: LogLookup,
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> bool {
        let is_begun = self.lookups.len() < READS_MAX;
        if is_begun {
            self.lookups.push(Lookup::begin(asker, meta, sought, id, out));
        }
        is_begun
    }

    /// Handles a completed or failed read. Returns `None` if the read is not the archive's,
    /// otherwise the resulting event, if any.
    pub(in crate::engine) fn on_read<'a>(
        &mut self,
        done: &DiskDone,
        archive_of: impl Fn(GroupId) -> Option<&'a ArchiveMeta>,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Option<Option<EngineEvent>> {
        let bytes = match &done.outcome {
            DiskOutcome::Read(bytes) => bytes.0.clone(),
            DiskOutcome::Done | DiskOutcome::Missing | DiskOutcome::Full | DiskOutcome::Failed => {
                Bytes::new()
            }
        };
        if let Some(index) = self.pieces.iter().position(|read| read.id == done.id) {
            let PieceRead { to, group, number, offset, .. } = self.pieces.swap_remove(index);
            let piece = ChunkPiece { group, number, offset, bytes: Blob(bytes) };
            let is_read = !piece.bytes.as_slice().is_empty();
            return Some(is_read.then_some(EngineEvent::PieceRead { to, piece }));
        }
        if let Some(index) = self.end_reads.iter().position(|(id, ..)| *id == done.id) {
            let (_, group, number) = self.end_reads.swap_remove(index);
            let head =
                ChunkHead::read(&bytes).filter(|head| (head.group, head.name.number) == (group, number));
            let release = self.releases.entry(group).or_default();
            release.failed_reads = if head.is_some() { 0 } else { release.failed_reads + 1 };
            if let Some(head) = head {
                self.lengths.learn(group, &[head.name]);
                self.lengths.learn(group, &head.earlier);
            }
            return Some(None);
        }
        if let Some((_, group, number)) = self.name_read.take_if(|(id, ..)| *id == done.id) {
            let links = ChunkHead::read(&bytes).filter(|head| head.group == group).map(|head| head.earlier);
            let name = links.into_iter().flatten().find(|name| name.number == number);
            // The archive may have dropped the chunk while the next head was being read.
            if let Some(name) = name
                && archive_of(group).is_some_and(|meta| meta.has(number))
            {
                self.mark_corrupt(group, name);
            }
            return Some(None);
        }
        if let Some(index) = self.heads.iter().position(|read| read.id == done.id) {
            let read = self.heads.swap_remove(index);
            self.take_head(read, &bytes, ids, out);
            return Some(None);
        }
        let index = self.lookups.iter().position(|lookup| lookup.is_reading(done.id))?;
        let mut lookup = self.lookups.swap_remove(index);
        let group = lookup.group;
        let first = archive_of(group).map_or(u64::MAX, |meta| meta.first);
        let Some(found) = lookup.advance(&bytes, first, ids, out) else {
            self.lookups.push(lookup);
            return Some(None);
        };
        if found == LookupResult::Unreadable {
            out.marks.hit(Mark::ChunkRottenFoundByLookup);
            self.mark_corrupt(group, lookup.chunk());
        }
        match lookup.asker {
            Asker::Driver(token) => Some(Some(EngineEvent::Found { token, found })),
            Asker::Node(token) => {
                self.own_results.push((token, found));
                Some(None)
            }
        }
    }

    fn take_head(
        &mut self,
        read: HeadRead,
        bytes: &[u8],
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        let HeadRead { group, name, again, .. } = read;
        match ChunkHead::read(bytes).filter(|head| head.is_of(group, &name)) {
            Some(head) => {
                self.names.insert(group, names_after(name, &head.earlier));
            }
            None if !again => self.read_head(HeadRead { id: ids(), again: true, ..read }, out),
            None => {
                out.marks.hit(Mark::ChunkHeadRotten);
                self.headless.insert((group, name.number));
                self.mark_corrupt(group, name);
            }
        }
    }

    /// Handles a completed write.
    pub(in crate::engine) fn on_done(&mut self, id: DiskOpId, marks: &mut dyn Marks) {
        self.writes.made_durable(id, marks);
    }

    /// Handles an out-of-space error. Returns true if it was for a chunk write, which is then
    /// abandoned.
    pub(in crate::engine) fn finds_no_space(&mut self, id: DiskOpId) -> bool {
        self.writes.found_no_space(id)
    }

    /// Processes finished writes in order, up to the first that appends to an archive. Returns that
    /// archive for the next manifest.
    pub(in crate::engine) fn next_sealed(&mut self, marks: &mut dyn Marks) -> Option<ArchiveMeta> {
        loop {
            let (WritingChunk { group, name, meta, .. }, counts) = self.writes.next_over()?;
            match (meta, counts) {
                (Some(meta), true) => return Some(meta),
                (Some(_), false) => {
                    self.names.remove(&group);
                    self.corrupt.remove(&(group, name.number));
                }
                (None, true) => {
                    if self.corrupt.remove(&(group, name.number)).is_some() {
                        marks.hit(Mark::ChunkRepaired);
                    }
                    self.headless.remove(&(group, name.number));
                }
                (None, false) => {}
            }
        }
    }
}

/// Returns the operation that reads a chunk's head.
fn head_of(id: DiskOpId, group: GroupId, number: u64) -> DiskOp {
    let bytes = u32::try_from(HEAD_BYTES).unwrap_or(u32::MAX);
    DiskOp::Read { id, file: archive_file(group, number), offset: 0, bytes }
}

/// Returns the file of a chunk.
pub(in crate::engine) fn archive_file(group: GroupId, number: u64) -> FileId {
    FileId::Archive { group, number }
}

/// Finds the archive of `group` in `metas`.
pub(in crate::engine) fn meta_of(metas: &[ArchiveMeta], group: GroupId) -> Option<&ArchiveMeta> {
    metas.iter().find(|meta| meta.group == group)
}

/// Returns the last archived op.
pub(in crate::engine) fn reaches(meta: Option<&ArchiveMeta>) -> Op {
    meta.map_or(Op::GENESIS, |meta| meta.newest.last_op)
}

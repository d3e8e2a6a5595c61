//! The mapped form of a chunk's file, which directory format 17 has beside the plain form.
//!
//! ```text
//! 0   magic "CHRNCMAP"   8
//! 8   hash               32   blake3 of the rest of the map, with its padding
//! 40  map length         u64  a multiple of 4096
//! 48  group              u32
//! 52  name               64   number, last op, last time, bytes (u64 each), hash
//! 116 first op           u64
//! 124 loans              u64 count, then 28 each: offset in the chunk u32 | bytes u32 | slot u32 |
//!                             offset in the segment u64 | length of the segment's file u64
//! ..  has an index       u8
//! ..  pages              u64 count, then the first item of each: op u64 | command u32 | item u32
//! ..  zeros up to the map length
//! ..  the pages of the index
//! ..  zeros              8
//! ..  the chunk's bytes without those of the loans; zeros up to the next block
//! ```

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use super::blocks::Extent;
use super::index::{self, PAGE_ROWS, Row};
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::codec::{self, ByteReader, ByteWriter};
use crate::engine::archive::{ChunkHead, ChunkName, Contents, archive_file};
use crate::engine::disk::{BLOCK_BYTES, FileId};
use crate::engine::journal::payloads::PayloadPlace;
use crate::types::slices::{ItemPlace, Slicer};
use crate::types::{Blob, GroupId, Hash, Op, u64_of, usize_of};

/// A group, and the number of a chunk in its archive.
pub(in crate::engine) type ChunkId = (GroupId, u64);

/// A payload that stays in the journal segment to which it was written.
#[derive(Clone, Copy, Debug, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::engine) struct Loan {
    /// The payload's offset in the chunk.
    pub at: u32,
    pub bytes: u32,
    pub place: PayloadPlace,
}

/// The places of a chunk's bytes on this disk.
#[derive(Clone, Debug)]
pub(in crate::engine) struct ChunkMap {
    pub group: GroupId,
    /// The head of a plain file does not give the `last_time`.
    pub name: ChunkName,
    pub first_op: Op,
    /// Ascending and disjoint.
    pub loans: Vec<Loan>,
    pub has_index: bool,
    /// The first item of each page of the index.
    pub pages: Vec<ItemPlace>,
    /// Zero in a plain file.
    map_bytes: u64,
}

impl Loan {
    fn range(&self) -> Range<u64> {
        u64::from(self.at)..u64::from(self.at) + u64::from(self.bytes)
    }
}

impl ChunkMap {
    /// Returns the bytes that [`Self::read`] needs, given the first block of a file.
    pub(super) fn length(block: &[u8]) -> u64 {
        let stated = block.strip_prefix(&MAGIC).and_then(|rest| ByteReader::new(rest.get(32..)?).u64().ok());
        stated.unwrap_or_default().clamp(u64_of(BLOCK_BYTES), u64_of(MAP_BYTES_MAX))
    }

    /// Reads the start of a file in either form. Returns `None` if it is corrupt, or is another chunk's.
    pub(super) fn read(chunk: ChunkId, file: &[u8]) -> Option<Self> {
        let map = match file.starts_with(&MAGIC) {
            true => Self::read_mapped(file)?,
            false => Self::plain(&ChunkHead::read(file)?),
        };
        (map.id() == chunk).then_some(map)
    }

    fn read_mapped(file: &[u8]) -> Option<Self> {
        let map_bytes = Self::length(file);
        let hashed = file.get(HASHED_FROM..usize_of(map_bytes))?;
        if file[MAGIC.len()..HASHED_FROM] != *Hash::of(hashed).as_bytes() {
            return None;
        }
        let fields = codec::take_within::<_, { 2 * MAP_BYTES_MAX }>(&mut &hashed[8..]);
        let (group, name, first_op, loans, has_index, pages) = fields.ok()?;
        let map = Self { group, name, first_op, loans, has_index, pages, map_bytes };
        let is_inside = |loan: &Loan| {
            let end = loan.place.offset.saturating_add(loan.bytes.into());
            loan.range().end <= map.name.bytes && end <= loan.place.file_bytes.min(u64::MAX / 2)
        };
        let are_disjoint = map.loans.is_sorted_by(|loan, next| loan.range().end <= next.range().start);
        (map.name.is_valid() && are_disjoint && map.loans.iter().all(is_inside)).then_some(map)
    }

    pub(super) fn plain(head: &ChunkHead) -> Self {
        let ChunkHead { group, name, first_op, .. } = *head;
        Self { group, name, first_op, loans: Vec::new(), has_index: false, pages: Vec::new(), map_bytes: 0 }
    }

    /// Returns the map and the mapped file of a chunk.
    pub(super) fn build(
        chunk: &Bytes,
        contents: &Contents,
        loans: Vec<Loan>,
        slicer: Option<Slicer>,
    ) -> (Self, Blob) {
        let mut rows: Vec<Row> = Vec::new();
        for (header, offset) in &contents.entries {
            let start = usize_of((*offset).into());
            let payload = chunk.slice(start..start + usize_of(header.payload_bytes().into()));
            rows.extend(
                slicer.map(|slicer| index::rows_of(slicer, header, &payload, *offset)).unwrap_or_default(),
            );
        }
        let pages = rows.chunks(PAGE_ROWS).map(|page| page[0].place()).collect();
        let mut map = Self { loans, has_index: slicer.is_some(), pages, ..Self::plain(&contents.head) };
        let fields =
            codec::encode(&(map.group, map.name, map.first_op, &map.loans, map.has_index, &map.pages));
        let map_bytes = (HASHED_FROM + 8 + fields.len()).next_multiple_of(BLOCK_BYTES);
        if map_bytes > MAP_BYTES_MAX {
            return Self::build(chunk, contents, Vec::new(), slicer.filter(|_| !map.loans.is_empty()));
        }
        map.map_bytes = u64_of(map_bytes);

        let lent_bytes: u64 = map.loans.iter().map(|loan| u64::from(loan.bytes)).sum();
        let file_bytes =
            usize_of(map.own_bytes_at() + map.name.bytes - lent_bytes).next_multiple_of(BLOCK_BYTES);
        let mut file = ByteWriter::aligned(file_bytes, BLOCK_BYTES);
        file.put(&MAGIC).zeros(32).u64(map.map_bytes).put(&fields);
        file.pad_to(BLOCK_BYTES);
        let hash = Hash::of(&file.as_slice()[HASHED_FROM..]);
        file.as_mut_slice()[MAGIC.len()..HASHED_FROM].copy_from_slice(hash.as_bytes());
        for (number, page) in rows.chunks(PAGE_ROWS).enumerate() {
            index::write_page(map.name.hash, number, page, &mut file);
        }
        file.zeros(SHIFT_BYTES);
        let mut copied_to = 0;
        for loan in &map.loans {
            file.put(&chunk[copied_to..usize_of(loan.range().start)]);
            copied_to = usize_of(loan.range().end);
        }
        file.put(&chunk[copied_to..]);
        file.pad_to(BLOCK_BYTES);
        (map, Blob(file.into_bytes()))
    }

    pub(super) fn id(&self) -> ChunkId {
        (self.group, self.name.number)
    }

    pub(in crate::engine) fn is_plain(&self) -> bool {
        self.map_bytes == 0
    }

    /// Returns the places of a range of the chunk, in its order.
    pub(super) fn extents(&self, range: Range<u64>) -> Vec<Extent> {
        let mut extents = Vec::new();
        let mut add = |part: Range<u64>, file: FileId, offset: u64| {
            let start = part.start.max(range.start);
            let end = part.end.min(range.end);
            if start < end {
                extents.push(Extent { file, offset: offset + start - part.start, bytes: end - start });
            }
        };
        let mut own_offset = self.own_bytes_at();
        let mut own_from = 0;
        for loan in &self.loans {
            if own_from >= range.end {
                return extents;
            }
            add(own_from..loan.range().start, self.file(), own_offset);
            add(loan.range(), FileId::Segment(loan.place.slot), loan.place.offset);
            own_offset += loan.range().start - own_from;
            own_from = loan.range().end;
        }
        add(own_from..self.name.bytes, self.file(), own_offset);
        extents
    }

    /// Returns the place of some pages of the index.
    pub(super) fn pages_extent(&self, pages: Range<usize>) -> Extent {
        let offset = self.map_bytes + u64_of(pages.start * BLOCK_BYTES);
        Extent { file: self.file(), offset, bytes: u64_of(pages.len() * BLOCK_BYTES) }
    }

    fn own_bytes_at(&self) -> u64 {
        if self.is_plain() {
            0
        } else {
            self.map_bytes + u64_of(self.pages.len() * BLOCK_BYTES + SHIFT_BYTES)
        }
    }

    fn file(&self) -> FileId {
        archive_file(self.group, self.name.number)
    }
}

const MAGIC: [u8; 8] = *b"CHRNCMAP";
/// The chunk's head must not start a block. A misdirected read of that block would show a plain file without
/// loans, and the census would free the segments that the chunk borrows from.
const SHIFT_BYTES: usize = 8;
const HASHED_FROM: usize = 40;
/// A chunk whose map would be longer gets no loans, and then no index.
const MAP_BYTES_MAX: usize = 4 << 20;

//! The index of a chunk's slices. It consists of pages of one block, each verified alone.
//!
//! ```text
//! page  checksum u32 | row count u64 | row ... | zeros
//! row   op u64 | time u64 | command u32 | items, from and to u32 | kind u8 |
//!       data, from and to u32 | side, from and to u32 | checksum u32
//! ```
//!
//! A row's ranges are offsets in the chunk, so they hold wherever its bytes lie. Both checksums are CRC32C.
//! That of a page also covers the chunk's hash and the page's number.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::codec::{self, ByteWriter};
use crate::engine::disk::BLOCK_BYTES;
use crate::types::slices::{ItemPlace, Slice, Slicer, frame_slices};
use crate::types::{EntryHeader, EntryKind, Hash, Op, Timestamp, u64_of, usize_of};

/// One slice of a chunk.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(super) struct Row {
    pub op: Op,
    pub at: Timestamp,
    pub slice: Slice,
    checksum: u32,
}

impl Row {
    pub(super) fn place(&self) -> ItemPlace {
        ItemPlace { op: self.op, index: self.slice.index, item: self.slice.items.start }
    }

    /// Returns true if this slice is intact within the data and the side of `outer`, which has absorbed it.
    pub(super) fn is_intact_in(&self, outer: &Slice, [data, side]: &[Bytes; 2]) -> bool {
        let data = data.get(relative(&self.slice.data, outer.data.start));
        let side = side.get(relative(&self.slice.side, outer.side.start));
        data.zip(side).is_some_and(|(data, side)| slice_checksum(data, side) == self.checksum)
    }
}

/// Returns the rows of an entry whose payload starts at `offset` in its chunk.
pub(super) fn rows_of(slicer: Slicer, header: &EntryHeader, payload: &Bytes, offset: u32) -> Vec<Row> {
    // Zeros stand for a payload that this replica has lost.
    let has_items = header.kind() == EntryKind::Commands || header.changes_run();
    if !has_items || payload.iter().all(|byte| *byte == 0) {
        return Vec::new();
    }
    let row = |slice: Slice| {
        let checksum = slice_checksum(&payload[relative(&slice.data, 0)], &payload[relative(&slice.side, 0)]);
        let data = offset + slice.data.start..offset + slice.data.end;
        let side = offset + slice.side.start..offset + slice.side.end;
        Row { op: header.op(), at: header.timestamp(), slice: Slice { data, side, ..slice }, checksum }
    };
    let slices =
        if header.changes_run() { frame_slices(payload) } else { (slicer.cut)(payload, 0..u32::MAX) };
    slices.into_iter().map(row).collect()
}

pub(super) fn write_page(chunk: Hash, number: usize, rows: &[Row], file: &mut ByteWriter) {
    let mut body = codec::encode(&rows);
    assert!(body.len() <= PAGE_BODY_BYTES, "the rows of a page fit one block");
    body.resize(PAGE_BODY_BYTES, 0);
    file.u32(page_checksum(chunk, number, &body)).put(&body);
}

/// Returns `None` if the page is corrupt, or is another one.
pub(super) fn read_page(chunk: Hash, number: usize, page: &[u8]) -> Option<Vec<Row>> {
    let (checksum, mut body) = page.split_first_chunk()?;
    if u32::from_le_bytes(*checksum) != page_checksum(chunk, number, body) {
        return None;
    }
    codec::take_within::<_, { 4 * BLOCK_BYTES }>(&mut body).ok()
}

fn page_checksum(chunk: Hash, number: usize, body: &[u8]) -> u32 {
    let seed = crc32c::crc32c_append(crc32c::crc32c(chunk.as_bytes()), &u64_of(number).to_le_bytes());
    crc32c::crc32c_append(seed, body)
}

fn slice_checksum(data: &[u8], side: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(data), side)
}

fn relative(range: &Range<u32>, base: u32) -> Range<usize> {
    usize_of(range.start.saturating_sub(base).into())..usize_of(range.end.saturating_sub(base).into())
}

const ROW_BYTES: usize = 49;
const PAGE_BODY_BYTES: usize = BLOCK_BYTES - 4;
pub(super) const PAGE_ROWS: usize = (PAGE_BODY_BYTES - 8) / ROW_BYTES;

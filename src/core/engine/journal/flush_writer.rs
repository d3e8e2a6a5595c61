//! The bytes of a flush as they are put together: what is short is copied, what is long is written from where it lies.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::codec::ByteWriter;
use crate::engine::disk::BLOCK_BYTES;
use crate::engine::gather::Gather;

/// Takes the body of a flush behind its head.
#[derive(Debug)]
pub(in crate::engine) struct FlushWriter {
    copied: ByteWriter,
    /// Whole blocks that are not copied, each with the place in `copied` before which they belong.
    lent: Vec<(usize, Bytes)>,
    lent_bytes: usize,
    /// The CRC32C so far, of a body that is to have one.
    sum: Option<u32>,
}

impl FlushWriter {
    /// Goes on behind `head`. A checksum goes on from `sum`.
    pub(in crate::engine) fn behind(head: ByteWriter, sum: Option<u32>) -> Self {
        Self { copied: head, lent: Vec::new(), lent_bytes: 0, sum }
    }

    /// Zeros up to this offset in the flush, which is less than a block away.
    pub(in crate::engine) fn pad_up_to(&mut self, offset: usize) {
        self.copy(&ZEROS[..offset - self.lent_bytes - self.copied.as_slice().len()]);
    }

    /// Copies each piece while it lies in the nearest cache from being summed.
    pub(in crate::engine) fn copy(&mut self, bytes: &[u8]) {
        for piece in bytes.chunks(SUMMED_AT_ONCE) {
            self.add_to_sum(piece);
            self.copied.put(piece);
        }
    }

    /// Copies only what lies behind the last whole block of `bytes`, which begin at a block of the flush.
    pub(in crate::engine) fn lend(&mut self, bytes: &Bytes) {
        let at = self.copied.as_slice().len();
        assert!(at.is_multiple_of(BLOCK_BYTES), "a device takes whole blocks of each piece");
        let blocks = bytes.slice(..whole_blocks(bytes.len()));
        let rest = &bytes[blocks.len()..];
        self.add_to_sum(&blocks);
        self.lent_bytes += blocks.len();
        self.lent.push((at, blocks));
        self.copy(rest);
    }

    /// Ends with checksum and padding: all of the flush, and the memory of what was copied.
    pub(in crate::engine) fn finish(mut self) -> (Gather, Bytes) {
        if let Some(sum) = self.sum {
            self.copied.u32(sum);
        }
        self.copied.pad_to(BLOCK_BYTES);
        let copied = self.copied.into_bytes();
        let last = self.lent.last().map_or(0, |(at, _)| *at);
        let mut from = 0;
        let with_what_is_before = |(at, lent)| [copied.slice(core::mem::replace(&mut from, at)..at), lent];
        let pieces = self.lent.into_iter().flat_map(with_what_is_before).chain([copied.slice(last..)]);
        (pieces.collect(), copied)
    }

    fn add_to_sum(&mut self, bytes: &[u8]) {
        self.sum = self.sum.map(|sum| crc32c::crc32c_append(sum, bytes));
    }
}

/// So many of these bytes fill blocks.
pub(in crate::engine) fn whole_blocks(bytes: usize) -> usize {
    bytes - bytes % BLOCK_BYTES
}

/// The checksum goes through three runs of 8 KiB side by side.
const SUMMED_AT_ONCE: usize = 24 << 10;
const ZEROS: &[u8] = &[0; BLOCK_BYTES];

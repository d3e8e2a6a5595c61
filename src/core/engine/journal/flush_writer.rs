//! Assembles a flush as a gather list, copying small records and referencing large payloads in
//! place.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::codec::ByteWriter;
use crate::engine::disk::BLOCK_BYTES;
use crate::engine::gather::Gather;

/// A writer that appends a flush's body to its head.
#[derive(Debug)]
pub(in crate::engine) struct FlushWriter {
    copied: ByteWriter,
    /// Zero-copy runs of full blocks, each with the offset in `copied` at which it is inserted.
    lent: Vec<(usize, Bytes)>,
    lent_bytes: usize,
    /// The running CRC32C, if the body gets a checksum.
    sum: Option<u32>,
}

impl FlushWriter {
    /// Creates a writer that continues after `head`. `sum` seeds the body checksum.
    pub(in crate::engine) fn behind(head: ByteWriter, sum: Option<u32>) -> Self {
        Self { copied: head, lent: Vec::new(), lent_bytes: 0, sum }
    }

    /// Pads with zeros up to this flush offset, which must be less than a block away.
    pub(in crate::engine) fn pad_up_to(&mut self, offset: usize) {
        self.copy(&ZEROS[..offset - self.lent_bytes - self.copied.as_slice().len()]);
    }

    /// Copies `bytes` in pieces, each while it is still in the L1 cache from checksumming.
    pub(in crate::engine) fn copy(&mut self, bytes: &[u8]) {
        for piece in bytes.chunks(SUMMED_AT_ONCE) {
            self.add_to_sum(piece);
            self.copied.put(piece);
        }
    }

    /// Appends `bytes` at a block boundary. Copies only the partial block at their end.
    pub(in crate::engine) fn lend(&mut self, bytes: &Bytes) {
        let at = self.copied.as_slice().len();
        assert!(at.is_multiple_of(BLOCK_BYTES), "each piece of a write must be block-aligned");
        let blocks = bytes.slice(..round_down_to_block(bytes.len()));
        let rest = &bytes[blocks.len()..];
        self.add_to_sum(&blocks);
        self.lent_bytes += blocks.len();
        self.lent.push((at, blocks));
        self.copy(rest);
    }

    /// Appends the checksum and the padding. Returns the flush and the buffer of copied bytes.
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

/// Rounds `bytes` down to a multiple of the block size.
pub(in crate::engine) fn round_down_to_block(bytes: usize) -> usize {
    bytes - bytes % BLOCK_BYTES
}

/// Size of each piece. The CRC implementation processes three 8 KiB streams in parallel.
const SUMMED_AT_ONCE: usize = 24 << 10;
const ZEROS: &[u8] = &[0; BLOCK_BYTES];

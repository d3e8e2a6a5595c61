//! The encoding of a block: consecutive rows, each key as its difference from the previous one.
//!
//! ```text
//! row  position, increase | id, zigzag difference | value length | value
//! ```
//!
//! The three integers are varints. A block starts from the key (0, 0), so it can be read alone.

use alloc::vec::Vec;

use bytes::Bytes;

use super::row::RowKey;
use super::varint;
use crate::types::{u64_of, usize_of};

/// The rows of a block that have not been read yet.
#[derive(Clone, Debug)]
pub(super) struct BlockRows {
    block: Bytes,
    offset: usize,
    /// The key of the last row that was read.
    pub key: RowKey,
    value_start: usize,
}

pub(super) fn put_row(block: &mut Vec<u8>, previous: RowKey, key: RowKey, value: &[u8]) {
    let difference = key.id.wrapping_sub(previous.id).cast_signed();
    varint::put(block, key.position - previous.position);
    varint::put(block, (difference << 1 ^ difference >> 63).cast_unsigned());
    varint::put(block, u64_of(value.len()));
    block.extend_from_slice(value);
}

impl BlockRows {
    pub(super) fn new(block: Bytes) -> Self {
        Self { block, offset: 0, key: RowKey::FIRST, value_start: 0 }
    }

    /// Moves to the next row. Returns false at the end.
    ///
    /// # Panics
    /// If the block is malformed. Its checksum was verified, so that is a bug in its writer.
    #[inline]
    pub(super) fn advance(&mut self) -> bool {
        let mut rest = &self.block[self.offset..];
        if rest.is_empty() {
            return false;
        }
        let mut next_integer = || varint::take(&mut rest).expect("a block consists of whole rows");
        self.key.position += next_integer();
        let zigzag = next_integer();
        self.key.id = self.key.id.wrapping_add(zigzag >> 1 ^ (zigzag & 1).wrapping_neg());
        let length = usize_of(next_integer());
        self.value_start = self.block.len() - rest.len();
        self.offset = self.value_start + length;
        true
    }

    #[inline]
    pub(super) fn value(&self) -> &[u8] {
        &self.block[self.value_start..self.offset]
    }

    pub(super) fn shared_value(&self) -> Bytes {
        self.block.slice(self.value_start..self.offset)
    }
}

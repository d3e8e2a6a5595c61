//! Block-aligned buffers, as `O_DIRECT` requires.

use bytes::Bytes;
use chronon_core::engine::{BLOCK_BYTES, Gather};

/// A fixed-length buffer aligned to [`BLOCK_BYTES`].
#[derive(Debug)]
pub struct AlignedBuffer {
    room: Vec<u8>,
    start: usize,
    bytes: usize,
}

impl AlignedBuffer {
    /// Allocates `bytes` zeros.
    pub fn new(bytes: usize) -> Self {
        let room = vec![0; bytes + BLOCK_BYTES];
        let start = room.as_ptr().align_offset(BLOCK_BYTES);
        Self { room, start, bytes }
    }

    /// Copies `data`, without zeroing its place first.
    pub(crate) fn copy_of(data: &[u8]) -> Self {
        let mut room = Vec::<u8>::with_capacity(data.len() + BLOCK_BYTES);
        let start = room.as_ptr().align_offset(BLOCK_BYTES);
        room.resize(start, 0);
        room.extend_from_slice(data);
        Self { room, start, bytes: data.len() }
    }

    pub fn as_slice(&self) -> &[u8] {
        &self.room[self.start..self.start + self.bytes]
    }

    pub fn as_mut_slice(&mut self) -> &mut [u8] {
        &mut self.room[self.start..self.start + self.bytes]
    }

    /// Converts the buffer without copying.
    pub(crate) fn into_bytes(self) -> Bytes {
        Bytes::from(self.room).slice(self.start..self.start + self.bytes)
    }
}

/// Returns true if `bytes` starts at a block-aligned address.
pub(crate) fn is_aligned(bytes: &[u8]) -> bool {
    bytes.as_ptr().addr().is_multiple_of(BLOCK_BYTES)
}

/// Aligns every piece of a multi-piece write, by copying those that are unaligned. The `chronon`
/// binary's allocator aligns large allocations to a block, but other allocators may not.
pub fn align_pieces(data: Gather) -> Gather {
    let aligned = |piece: &Bytes| {
        if is_aligned(piece) {
            return piece.clone();
        }
        AlignedBuffer::copy_of(piece).into_bytes()
    };
    if data.whole().is_some() { data } else { data.pieces().map(aligned).collect() }
}

#[cfg(test)]
mod tests {
    use chronon_core::engine::BLOCK_BYTES;

    use super::AlignedBuffer;

    #[test]
    fn a_buffer_begins_at_a_block_and_keeps_its_bytes() {
        for bytes in [1, BLOCK_BYTES, 3 * BLOCK_BYTES] {
            let mut buffer = AlignedBuffer::new(bytes);
            assert_eq!(buffer.as_slice().as_ptr() as usize % BLOCK_BYTES, 0);
            buffer.as_mut_slice().fill(7);
            assert_eq!(buffer.into_bytes(), vec![7; bytes]);
        }
    }
}

//! A copy-on-write image of a disk: files of 4 KiB blocks.
//!
//! ```text
//! image -> Arc<file> -> Arc<chunk of 64 blocks> -> Arc<block>
//! ```
//!
//! A clone copies one pointer per file. A write to a clone copies one file table, one chunk table
//! and the written blocks. Most flushes are short, so blocks are stored without their trailing
//! zeros, and an all-zero block takes no memory.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use chronon_core::collections::sorted::SortedMap;
use chronon_core::engine::{BLOCK_BYTES, FileId};

use super::buffers::ReadBuffer;

/// A block without its trailing zeros.
type Block = Arc<[u8]>;

/// Number of blocks per chunk.
const CHUNK_BLOCKS: usize = 64;

/// The contents of a disk. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct DiskImage {
    files: SortedMap<FileId, Arc<File>>,
}

#[derive(Clone, Debug)]
struct File {
    bytes: u64,
    chunks: Vec<Option<Arc<Chunk>>>,
}

#[derive(Clone, Debug)]
struct Chunk([Option<Block>; CHUNK_BLOCKS]);

impl DiskImage {
    /// Returns the files in ascending order, with their lengths.
    pub fn files(&self) -> impl Iterator<Item = (FileId, u64)> + '_ {
        self.files.iter().map(|(id, file)| (*id, file.bytes))
    }

    /// Returns the total length of all files.
    pub fn bytes(&self) -> u64 {
        self.files.values().map(|file| file.bytes).sum()
    }

    /// Returns the length of `file`, or `None` if it does not exist.
    pub fn length(&self, file: FileId) -> Option<u64> {
        self.files.get(&file).map(|file| file.bytes)
    }

    /// Returns a hash that is equal for disks with equal contents.
    pub fn fingerprint(&self) -> u128 {
        self.fingerprint_beside(&Self::default(), 0)
    }

    /// Computes the fingerprint from `others`, the fingerprint of `other`. Reads only the files
    /// that the two images do not share.
    pub fn fingerprint_beside(&self, other: &Self, others: u128) -> u128 {
        let of_file = |(id, file): (&FileId, &Arc<File>)| {
            let own = fingerprint_of(*id, u64::MAX, &file.bytes.to_le_bytes());
            file.blocks().fold(own, |sum, (at, block)| sum.wrapping_add(fingerprint_of(*id, at, block)))
        };
        let alone = |one: &Self, other: &Self| {
            let is_shared = |id: &FileId, file: &Arc<File>| {
                other.files.get(id).is_some_and(|same| Arc::ptr_eq(same, file))
            };
            let files = one.files.iter().filter(|(id, file)| !is_shared(id, file));
            files.map(of_file).fold(0, u128::wrapping_add)
        };
        others.wrapping_sub(alone(other, self)).wrapping_add(alone(self, other))
    }

    /// Reads `bytes` bytes of `file` at `offset`. Returns `None` if the file does not exist or is
    /// too short.
    pub fn read(&self, file: FileId, offset: u64, bytes: usize) -> Option<Bytes> {
        self.read_into_buffer(file, offset, bytes).map(ReadBuffer::finish)
    }

    /// Reads like [`Self::read`], into a buffer that the caller can still modify.
    pub(super) fn read_into_buffer(&self, file: FileId, offset: u64, bytes: usize) -> Option<ReadBuffer> {
        let file = self.files.get(&file)?;
        let end = offset.checked_add(bytes as u64)?;
        if end > file.bytes {
            return None;
        }
        let mut out = ReadBuffer::zeroed(bytes);
        let mut at = offset;
        while at < end {
            let block = (at / BLOCK_BYTES as u64) as usize;
            let within = (at % BLOCK_BYTES as u64) as usize;
            let take = (BLOCK_BYTES - within).min((end - at) as usize);
            if let Some(data) = file.block(block).and_then(|block| block.get(within..)) {
                let start = (at - offset) as usize;
                let held = take.min(data.len());
                out.write(start, &data[..held]);
            }
            at += take as u64;
        }
        Some(out)
    }

    /// Creates `file` with `bytes` zeros, replacing any previous contents.
    pub fn allocate(&mut self, file: FileId, bytes: u64) {
        let chunks = (bytes as usize).div_ceil(BLOCK_BYTES * CHUNK_BLOCKS);
        self.files.insert(file, Arc::new(File { bytes, chunks: vec![None; chunks] }));
    }

    /// Deletes `file`.
    pub fn remove(&mut self, file: FileId) {
        self.files.remove(&file);
    }

    /// Deletes all files in the range.
    pub(super) fn remove_all(&mut self, files: RangeInclusive<FileId>) {
        self.files.retain(|file, _| !files.contains(file));
    }

    /// Returns true if a write of `bytes` bytes at `offset` is block-aligned and lies within
    /// `file`.
    pub(super) fn takes(&self, file: FileId, offset: u64, bytes: usize) -> bool {
        let whole = bytes.is_multiple_of(BLOCK_BYTES) && offset.is_multiple_of(BLOCK_BYTES as u64);
        let end = offset.checked_add(bytes as u64);
        whole && self.length(file).zip(end).is_some_and(|(length, end)| end <= length)
    }

    /// Writes `data` to `file` at `offset`. Returns false and does nothing if the write is
    /// unaligned or out of range.
    pub(crate) fn put(&mut self, file: FileId, offset: u64, data: &[u8]) -> bool {
        if !self.takes(file, offset, data.len()) {
            return false;
        }
        let Some(file) = self.files.get_mut(&file).map(Arc::make_mut) else { return false };
        let first = (offset / BLOCK_BYTES as u64) as usize;
        for (index, block) in (first..).zip(data.as_chunks::<BLOCK_BYTES>().0) {
            *file.slot(index) = Some(trimmed(block));
        }
        true
    }

    /// Writes `data` to any part of one block. Returns false and does nothing if the file does not
    /// exist, is too short, or the data crosses a block boundary.
    pub(super) fn write_within_block(&mut self, file: FileId, offset: u64, data: &[u8]) -> bool {
        let Some(file) = self.files.get_mut(&file) else { return false };
        let within = (offset % BLOCK_BYTES as u64) as usize;
        let end = offset.checked_add(data.len() as u64);
        if end.is_none_or(|end| end > file.bytes) || within + data.len() > BLOCK_BYTES {
            return false;
        }
        let slot = Arc::make_mut(file).slot((offset / BLOCK_BYTES as u64) as usize);
        let mut whole = [0; BLOCK_BYTES];
        if let Some(before) = slot {
            whole[..before.len()].copy_from_slice(before);
        }
        whole[within..within + data.len()].copy_from_slice(data);
        *slot = Some(trimmed(&whole));
        true
    }
}

/// Hashes one block of a file. A disk's fingerprint is the sum of these, so their order does not
/// matter.
fn fingerprint_of(file: FileId, block: u64, data: &[u8]) -> u128 {
    let mut hasher = blake3::Hasher::new();
    let [kind, of] = file_words(file);
    hasher.update([kind, of, block].map(u64::to_le_bytes).as_flattened());
    hasher.update(data);
    let hash = *hasher.finalize().as_bytes();
    u128::from_le_bytes(std::array::from_fn(|at| hash[at]))
}

/// Encodes a file id as two numbers.
pub(super) fn file_words(file: FileId) -> [u64; 2] {
    match file {
        FileId::Manifest => [0, 0],
        FileId::Segment(slot) => [1, u64::from(slot)],
        FileId::Snapshot(slot) => [2, u64::from(slot)],
        FileId::Archive { group, number } => [3 + u64::from(group.get()), number],
        FileId::Reserve => [0, 1],
    }
}

fn trimmed(block: &[u8]) -> Block {
    Arc::from(without_zeros(block))
}

/// Returns `bytes` without its trailing zeros.
pub(crate) fn without_zeros(bytes: &[u8]) -> &[u8] {
    // Strip long runs first, because most of a block is zeros.
    let within = without_pieces::<1024>(bytes);
    let within = without_pieces::<256>(within);
    let within = without_pieces::<64>(within);
    let within = without_pieces::<8>(within);
    without_pieces::<1>(within)
}

/// Strips trailing runs of `N` zeros.
fn without_pieces<const N: usize>(mut bytes: &[u8]) -> &[u8] {
    while let Some(before) = bytes.strip_suffix(const { &[0; N] }) {
        bytes = before;
    }
    bytes
}

impl File {
    fn block(&self, block: usize) -> Option<&[u8]> {
        let chunk = self.chunks.get(block / CHUNK_BLOCKS)?.as_ref()?;
        chunk.0[block % CHUNK_BLOCKS].as_deref()
    }

    /// Returns the blocks that are not all zeros, with their indexes.
    fn blocks(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let chunks = self.chunks.iter().enumerate();
        let blocks = chunks.flat_map(|(at, chunk)| {
            let blocks = chunk.iter().flat_map(|chunk| chunk.0.iter().enumerate());
            blocks.map(move |(place, block)| ((at * CHUNK_BLOCKS + place) as u64, block))
        });
        blocks.filter_map(|(at, block)| Some((at, block.as_deref().filter(|block| !block.is_empty())?)))
    }

    fn slot(&mut self, block: usize) -> &mut Option<Block> {
        let empty = || Arc::new(Chunk([const { None }; CHUNK_BLOCKS]));
        let chunk = self.chunks[block / CHUNK_BLOCKS].get_or_insert_with(empty);
        &mut Arc::make_mut(chunk).0[block % CHUNK_BLOCKS]
    }
}

#[cfg(test)]
mod tests {
    use chronon_core::engine::{BLOCK_BYTES, FileId};

    use super::{DiskImage, without_zeros};

    const FILE: FileId = FileId::Segment(3);

    fn image(blocks: usize) -> DiskImage {
        let mut image = DiskImage::default();
        image.allocate(FILE, (BLOCK_BYTES * blocks) as u64);
        image
    }

    #[test]
    fn blocks_are_read_back_across_chunks() {
        let mut image = image(130);
        let mut data: Vec<u8> = (0..BLOCK_BYTES * 3).map(|i| (i % 251) as u8).collect();
        // The second block ends in zeros, and the third is all zeros.
        data[BLOCK_BYTES + 1001..].fill(0);
        let offset = (BLOCK_BYTES * 63) as u64;
        assert!(image.put(FILE, offset, &data));
        assert_eq!(image.read(FILE, offset, data.len()).as_deref(), Some(&data[..]));
        let middle = BLOCK_BYTES - 100..BLOCK_BYTES + 1100;
        assert_eq!(
            image.read(FILE, offset + middle.start as u64, middle.len()).as_deref(),
            Some(&data[middle])
        );
        assert_eq!(image.read(FILE, 0, 16).as_deref(), Some(&[0; 16][..]));
    }

    #[test]
    fn trailing_zeros_are_trimmed_at_any_offset() {
        for length in [0, 1, 7, 8, 63, 65, 1023, 1025, 4095, 4096] {
            let mut bytes = vec![0; 4096];
            bytes[..length].fill(5);
            bytes[..length / 2].fill(0);
            assert_eq!(without_zeros(&bytes), &bytes[..length], "{length} bytes before the zeros");
        }
    }

    #[test]
    fn a_part_of_a_block_is_written_over_what_was_there() {
        let mut image = image(1);
        assert!(image.put(FILE, 0, &[1; BLOCK_BYTES]));
        assert!(image.write_within_block(FILE, 512, &[0; 512]));
        assert!(image.write_within_block(FILE, 3584, &[2; 512]));
        let mut expected = vec![1; BLOCK_BYTES];
        expected[512..1024].fill(0);
        expected[3584..].fill(2);
        assert_eq!(image.read(FILE, 0, BLOCK_BYTES).as_deref(), Some(&expected[..]));
    }

    #[test]
    fn a_clone_keeps_what_the_original_overwrites() {
        let mut image = image(1);
        assert!(image.write_within_block(FILE, 0, &[1; 512]));
        let before = image.clone();
        assert!(image.write_within_block(FILE, 0, &[2; 512]));
        assert_eq!(before.read(FILE, 0, 512).as_deref(), Some(&[1; 512][..]));
        assert_eq!(image.read(FILE, 0, 512).as_deref(), Some(&[2; 512][..]));
    }

    #[test]
    fn nothing_lies_beyond_the_end_of_a_file_or_in_a_file_that_is_not_there() {
        let block = [1; BLOCK_BYTES];
        let mut away = DiskImage::default();
        assert!(!away.put(FILE, 0, &block));
        assert!(!away.write_within_block(FILE, 0, &[1; 512]));
        assert_eq!(away.read(FILE, 0, 1), None);
        let mut image = image(1);
        assert!(!image.put(FILE, BLOCK_BYTES as u64, &block));
        assert!(!image.put(FILE, 512, &block), "blocks lie on multiples of the block");
        assert!(!image.write_within_block(FILE, BLOCK_BYTES as u64 - 1, &[1; 2]));
        assert_eq!(image.read(FILE, BLOCK_BYTES as u64, 1), None);
        assert!(!image.put(FILE, 0, &[1; 100]), "data must be a multiple of the block size");
    }
}

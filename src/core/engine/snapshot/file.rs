//! The snapshot file format: a sequence of self-describing chunks that are verified independently.
//!
//! A node can therefore fetch each chunk from any peer, and resume a transfer after a crash without
//! recording its progress.
//!
//! ```text
//! each chunk starts at index * chunk_bytes; the last one ends with its payload's last block
//! 0    magic "CHRNSNAP"        8
//! 8    snapshot                32   blake3 of all payloads
//! 40   op                      u64
//! 48   group                   u32
//! 52   index                   u32
//! 56   payload length          u32
//! 60   zeros                   36
//! 96   hash                    32   blake3 of bytes 0..96 and the payload
//! 128  payload
//! ..   zeros
//! ```

use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::codec::{ByteReader, ByteWriter};
use crate::engine::disk::{BLOCK_BYTES, FileId};
use crate::types::{Blob, GroupId, Hash, Op, u64_of, usize_of};

const MAGIC: [u8; 8] = *b"CHRNSNAP";
const HASHED_HEAD_BYTES: usize = 96;
const HEAD_BYTES: usize = 128;

/// The identity of a group's snapshot. It is the same on every node that stores the snapshot.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct SnapshotName {
    /// The last op that the snapshot includes.
    pub op: Op,
    /// The length of the content, excluding chunk headers.
    pub bytes: u64,
    /// The size of each chunk in the file except the last. A multiple of the block size.
    pub chunk_bytes: u32,
    /// BLAKE3 hash of the content.
    pub hash: Hash,
}

notation_struct!("snapshot-name" => SnapshotName { op, bytes, chunk_bytes, hash });

/// The manifest's record of a snapshot.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::engine) struct SnapshotMeta {
    pub group: GroupId,
    /// The slot of its file.
    pub slot: u32,
    pub name: SnapshotName,
}

impl SnapshotMeta {
    pub(in crate::engine) fn file(&self) -> FileId {
        FileId::Snapshot(self.slot)
    }
}

impl SnapshotName {
    /// Returns true if all fields are in range. Check this before using a name from a peer.
    pub(in crate::engine) fn is_valid(&self) -> bool {
        let chunk = usize_of(u64::from(self.chunk_bytes));
        chunk >= BLOCK_BYTES
            && chunk.is_multiple_of(BLOCK_BYTES)
            && u64::from(self.chunk_bytes) <= CHUNK_BYTES_MAX
            && self.bytes.div_ceil(u64_of(self.payload_bytes_max())) <= u64::from(CHUNKS_MAX)
    }

    fn payload_bytes_max(&self) -> usize {
        payload_bytes_of(self.chunk_bytes)
    }

    /// Returns the number of chunks, which is at least 1.
    pub fn chunks(&self) -> u32 {
        let chunks = self.bytes.div_ceil(u64_of(self.payload_bytes_max())).max(1);
        u32::try_from(chunks).unwrap_or(u32::MAX)
    }

    /// Returns the range of a chunk's payload in the content.
    fn payload(&self, index: u32) -> core::ops::Range<usize> {
        let most = self.payload_bytes_max();
        let bytes = usize_of(self.bytes);
        let from = (usize_of(u64::from(index)) * most).min(bytes);
        from..(from + most).min(bytes)
    }

    /// Returns a chunk's offset in the file.
    pub(in crate::engine) fn offset(&self, index: u32) -> u64 {
        u64::from(index) * u64::from(self.chunk_bytes)
    }

    /// Returns a chunk's length in the file.
    pub(in crate::engine) fn length(&self, index: u32) -> u32 {
        let meant = HEAD_BYTES + self.payload(index).len();
        u32::try_from(meant.next_multiple_of(BLOCK_BYTES)).unwrap_or(self.chunk_bytes)
    }

    /// Returns the length of the file.
    pub(in crate::engine) fn file_bytes(&self) -> u64 {
        let last = self.chunks() - 1;
        self.offset(last) + u64::from(self.length(last))
    }

    /// Encodes one chunk of the snapshot's whole `content`. Returns `None` if there is no such chunk.
    pub fn chunk_of(&self, group: GroupId, index: u32, content: &[u8]) -> Option<Blob> {
        let place = (self.is_valid() && index < self.chunks()).then(|| self.payload(index))?;
        Some(self.seal(group, index, content.get(place)?))
    }

    /// Encodes a chunk with this payload.
    pub(in crate::engine) fn seal(&self, group: GroupId, index: u32, payload: &[u8]) -> Blob {
        let mut head = ByteWriter::with_capacity(HASHED_HEAD_BYTES);
        head.put(&MAGIC).put(self.hash.as_bytes()).u64(self.op.get()).u32(group.get()).u32(index);
        head.u32(u32::try_from(payload.len()).unwrap_or(u32::MAX));
        head.pad_to(HASHED_HEAD_BYTES);
        let hash = Hash::of_pieces(&[head.as_slice(), payload]);
        let length = usize_of(u64::from(self.length(index)));
        let mut chunk = ByteWriter::aligned(length, BLOCK_BYTES);
        chunk.put(head.as_slice()).put(hash.as_bytes()).put(payload).pad_to(BLOCK_BYTES);
        Blob(chunk.into_bytes())
    }

    /// Returns a chunk's payload if the chunk is intact and belongs to this snapshot, group and
    /// index.
    pub fn open(&self, group: GroupId, index: u32, chunk: &Bytes) -> Option<Bytes> {
        if index >= self.chunks() {
            return None;
        }
        let place = self.payload(index);
        let payload = chunk.get(HEAD_BYTES..HEAD_BYTES + place.len())?;
        let mut reader = ByteReader::new(chunk);
        let head = reader.take(HASHED_HEAD_BYTES).ok()?;
        let hash = Hash::from_bytes(reader.array().ok()?);
        let mut reader = ByteReader::new(head);
        let is_its_own = reader.array().ok()? == MAGIC
            && Hash::from_bytes(reader.array().ok()?) == self.hash
            && reader.u64().ok()? == self.op.get()
            && reader.u32().ok()? == group.get()
            && reader.u32().ok()? == index
            && usize_of(u64::from(reader.u32().ok()?)) == payload.len();
        let is_intact = is_its_own && Hash::of_pieces(&[head, payload]) == hash;
        is_intact.then(|| chunk.slice(HEAD_BYTES..HEAD_BYTES + payload.len()))
    }

    /// Concatenates the payloads of all chunks. Returns `None` if the result does not match the
    /// snapshot's length and hash.
    pub fn join(&self, payloads: Vec<Bytes>) -> Option<Bytes> {
        let body = match <[Bytes; 1]>::try_from(payloads) {
            Ok([only]) => only,
            Err(payloads) => {
                let mut body = BytesMut::with_capacity(usize_of(self.bytes));
                payloads.iter().for_each(|payload| body.extend_from_slice(payload));
                body.freeze()
            }
        };
        (u64_of(body.len()) == self.bytes && Hash::of(&body) == self.hash).then_some(body)
    }
}

/// Returns the payload capacity of a chunk of `chunk_bytes` bytes.
pub(in crate::engine) fn payload_bytes_of(chunk_bytes: u32) -> usize {
    usize_of(u64::from(chunk_bytes)) - HEAD_BYTES
}

/// Maximum size of a chunk, which must fit one message between nodes.
pub(in crate::engine) const CHUNK_BYTES_MAX: u64 = 1 << 20;
/// Maximum number of chunks in a snapshot.
const CHUNKS_MAX: u32 = 1 << 20;

//! The file format of an archive chunk: an immutable run of a group's committed log entries.
//!
//! A chunk's content depends only on the log, so it is byte-identical on every replica. Its
//! [`ChunkName`] identifies those bytes: the hash covers the head, the head covers the index and
//! the last entry's hash, and the entries form a hash chain. Entry headers are enough to compute
//! the name, so a replica can name a chunk whose payloads it has lost.
//!
//! ```text
//! 0     magic "CHRNARCH"      8
//! 8     hash                 32   blake3 of bytes 40..4096; identifies the chunk
//! 40    group                u32
//! 44    entries              u32
//! 48    number               u64  from 1
//! 56    first op             u64
//! 64    parent               32   hash of the entry before the first
//! 96    last                 32   hash of the last entry
//! 128   index                32   blake3 of the index
//! 160   bytes                u64  length of the file
//! 168   earlier chunks       u32  number of names that follow
//! 172   zeros                4
//! 176   names                64 each: number, last op, last time, bytes (u64 each), hash;
//!                                 newest first
//! 4096  index                16 per entry: timestamp and file offset, u64 each
//! ..    entries              header and payload of each; zeros up to the next block
//! ```
//!
//! Chunk n links to chunk n - 1 and to each number obtained from n - 1 by clearing its lowest set
//! bits one at a time, as in a Fenwick tree (Fenwick 1994). Finding any earlier chunk takes at most
//! one head read per bit of the number, and no separate list of chunks is needed.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::codec::{ByteReader, ByteWriter, Truncated};
use crate::engine::disk::BLOCK_BYTES;
use crate::types::{
    Blob, ENTRY_HEADER_BYTES, Entry, EntryHeader, GroupId, Hash, Op, Timestamp, u64_of, usize_of,
};

const MAGIC: [u8; 8] = *b"CHRNARCH";
/// Size of a chunk's head: one block.
pub(in crate::engine) const HEAD_BYTES: usize = BLOCK_BYTES;
const HASHED_FROM: usize = 40;
const INDEX_LINE_BYTES: usize = 16;
/// Maximum number of links in a head, one per bit of a chunk number.
const NAMES_MAX: usize = 60;
/// Upper limit for ops and chunk numbers.
const COUNT_MAX: u64 = 1 << 62;
/// Upper limit for a chunk's file size. The configured chunk size is far lower, but the last entry
/// may overshoot it.
pub(in crate::engine) const CHUNK_FILE_BYTES_MAX: u64 = 1 << 30;

/// The identity of an archive chunk. It is the same on every replica.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct ChunkName {
    /// The chunk's sequence number, from 1.
    pub number: u64,
    /// The op of the last entry.
    pub last_op: Op,
    /// The consensus time of the last entry.
    pub last_time: Timestamp,
    /// Length of the file.
    pub bytes: u64,
    /// BLAKE3 hash of the head.
    pub hash: Hash,
}

notation_struct!("chunk-name" => ChunkName { number, last_op, last_time, bytes, hash });

/// A position in a group's log, given by op or by time.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum At {
    /// The entry with this op.
    Op(Op),
    /// The first entry at or after this consensus time.
    Time(Timestamp),
}

notation_enum!(At { "op" => Op(op), "time" => Time(time) });

/// A request to read entries from a group's log.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct LogLookup {
    /// The first entry to return.
    pub at: At,
    /// Read-ahead budget in bytes. Later entries are also returned while they fit, because most
    /// readers are sequential.
    pub room: u32,
}

notation_struct!("sought" => LogLookup { at, room });

impl From<At> for LogLookup {
    /// Requests one entry, without read-ahead.
    fn from(at: At) -> Self {
        Self { at, room: 0 }
    }
}

/// The decoded head of a chunk.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::engine) struct ChunkHead {
    pub group: GroupId,
    pub name: ChunkName,
    pub first_op: Op,
    /// Hash of the entry before the first.
    pub parent: Hash,
    last: Hash,
    index: Hash,
    entries: u32,
    /// Links to earlier chunks, newest first.
    pub earlier: Vec<ChunkName>,
}

/// An entry to archive: its header, and its payload if this replica has it.
pub type Sealed = (EntryHeader, Option<Bytes>);

/// Returns the size of an entry in a chunk. The chunk size limit is measured this way.
pub fn archived_bytes(header: &EntryHeader) -> u64 {
    u64_of(ENTRY_HEADER_BYTES) + u64::from(header.payload_bytes())
}

impl At {
    pub(in crate::engine) fn is_within(self, name: &ChunkName) -> bool {
        match self {
            Self::Op(op) => op <= name.last_op,
            Self::Time(time) => time <= name.last_time,
        }
    }
}

impl ChunkName {
    /// Returns true if all fields are in range. Check this before using a name from disk or from a
    /// peer.
    pub(in crate::engine) fn is_valid(&self) -> bool {
        let bytes = HEAD_BYTES + BLOCK_BYTES;
        (1..=COUNT_MAX).contains(&self.number)
            && self.last_op.get() <= COUNT_MAX
            && (u64_of(bytes)..=CHUNK_FILE_BYTES_MAX).contains(&self.bytes)
            && self.bytes.is_multiple_of(u64_of(BLOCK_BYTES))
    }

    fn put(&self, writer: &mut ByteWriter) {
        writer.u64(self.number).u64(self.last_op.get()).u64(self.last_time.as_nanos()).u64(self.bytes);
        writer.put(self.hash.as_bytes());
    }

    fn take(reader: &mut ByteReader<'_>) -> Result<Self, Truncated> {
        Ok(Self {
            number: reader.u64()?,
            last_op: Op::new(reader.u64()?),
            last_time: Timestamp::from_nanos(reader.u64()?),
            bytes: reader.u64()?,
            hash: Hash::from_bytes(reader.array()?),
        })
    }
}

/// Builds the next chunk, with the links `earlier`. Returns its name, its file, and true if no
/// payload was missing. Missing payloads are written as zeros.
///
/// # Panics
/// If `entries` is empty.
pub(in crate::engine) fn seal(
    group: GroupId,
    earlier: &[ChunkName],
    entries: &[Sealed],
) -> (ChunkName, Blob, bool) {
    let (Some((first, _)), Some((last, _))) = (entries.first(), entries.last()) else {
        panic!("a chunk has entries");
    };
    let index_bytes = entries.len() * INDEX_LINE_BYTES;
    let mut at = HEAD_BYTES + index_bytes;
    let mut index = ByteWriter::with_capacity(index_bytes);
    for (header, _) in entries {
        index.u64(header.timestamp().as_nanos()).u64(u64_of(at));
        at += usize_of(archived_bytes(header));
    }
    let bytes = at.next_multiple_of(BLOCK_BYTES);

    let mut head = ByteWriter::with_capacity(HEAD_BYTES);
    let number = earlier.first().map_or(1, |before| before.number + 1);
    head.u32(group.get()).u32(u32::try_from(entries.len()).unwrap_or(u32::MAX)).u64(number);
    head.u64(first.op().get()).put(first.parent().as_bytes()).put(last.hash().as_bytes());
    head.put(Hash::of(index.as_slice()).as_bytes()).u64(u64_of(bytes));
    head.u32(u32::try_from(earlier.len()).unwrap_or(u32::MAX)).zeros(4);
    earlier.iter().for_each(|name| name.put(&mut head));
    head.zeros(HEAD_BYTES - HASHED_FROM - head.as_slice().len());
    let hash = Hash::of(head.as_slice());

    let mut file = ByteWriter::aligned(bytes, BLOCK_BYTES);
    file.put(&MAGIC).put(hash.as_bytes()).put(head.as_slice()).put(index.as_slice());
    let mut is_complete = true;
    for (header, payload) in entries {
        file.put(&header.to_layout());
        match payload {
            Some(payload) => file.put(payload),
            None => {
                is_complete = false;
                file.zeros(usize_of(u64::from(header.payload_bytes())))
            }
        };
    }
    file.pad_to(BLOCK_BYTES);
    let name =
        ChunkName { number, last_op: last.op(), last_time: last.timestamp(), bytes: u64_of(bytes), hash };
    (name, Blob(file.into_bytes()), is_complete)
}

/// Returns the links for the chunk after `own`, given that `own` has the links `earlier`. They are
/// `own` and its Fenwick-tree ancestors.
pub(in crate::engine) fn names_after(own: ChunkName, earlier: &[ChunkName]) -> Vec<ChunkName> {
    let mut names = Vec::from([own]);
    let mut number = own.number & own.number.saturating_sub(1);
    while let Some(name) = earlier.iter().find(|name| name.number == number) {
        names.push(*name);
        number &= number - 1;
    }
    names
}

impl ChunkHead {
    /// Parses and verifies only the head of a chunk. Returns `None` if it is corrupt.
    pub(in crate::engine) fn read(file: &[u8]) -> Option<Self> {
        let head = file.get(..HEAD_BYTES)?;
        let mut reader = ByteReader::new(head);
        if reader.array().ok()? != MAGIC {
            return None;
        }
        let hash = Hash::from_bytes(reader.array().ok()?);
        if Hash::of(reader.rest()) != hash {
            return None;
        }
        let head = Self::fields(&mut reader, hash).ok()?;
        let names = &head.earlier;
        let descends = names.is_sorted_by(|above, below| above.number > below.number);
        let are_valid = head.name.is_valid() && names.iter().all(ChunkName::is_valid);
        let before = names.first().map_or(0, |before| before.number);
        (are_valid && descends && before == head.name.number - 1).then_some(head)
    }

    /// Parses the head's fields. The last entry's time stays unset, because only the index holds
    /// it.
    fn fields(reader: &mut ByteReader<'_>, hash: Hash) -> Result<Self, Truncated> {
        let group = GroupId::new(reader.u32()?);
        let entries = reader.u32()?;
        let number = reader.u64()?;
        let first_op = Op::new(reader.u64()?);
        let parent = Hash::from_bytes(reader.array()?);
        let last = Hash::from_bytes(reader.array()?);
        let index = Hash::from_bytes(reader.array()?);
        let bytes = reader.u64()?;
        let names = reader.u32()?;
        reader.take(4)?;
        let names = usize_of(u64::from(names)).min(NAMES_MAX);
        let earlier = (0..names).map(|_| ChunkName::take(reader)).collect::<Result<_, _>>()?;
        let last_op = Op::new(first_op.get().saturating_add(u64::from(entries)).saturating_sub(1));
        let name = ChunkName { number, last_op, last_time: Timestamp::default(), bytes, hash };
        Ok(Self { group, name, first_op, parent, last, index, entries, earlier })
    }

    /// Returns true if this is the head of the named chunk.
    pub(in crate::engine) fn is_of(&self, group: GroupId, name: &ChunkName) -> bool {
        self.group == group && self.name.hash == name.hash && self.name.number == name.number
    }

    /// Returns the oldest linked chunk that ends at or after `at`. That chunk contains `at` or
    /// leads to it.
    pub(in crate::engine) fn earlier_with(&self, at: At) -> Option<ChunkName> {
        self.earlier.iter().rev().find(|name| at.is_within(name)).copied()
    }

    /// Returns the combined size of the head and the index.
    pub(in crate::engine) fn index_end(&self) -> usize {
        HEAD_BYTES + usize_of(u64::from(self.entries)) * INDEX_LINE_BYTES
    }

    /// Returns the op of the requested entry, and the byte ranges of that entry and its read-ahead.
    /// `file` must start with the head and the index. Returns `None` if the index is corrupt.
    pub(in crate::engine) fn find(&self, sought: LogLookup, file: &[u8]) -> Option<(Op, Vec<Range<u64>>)> {
        let LogLookup { at, room } = sought;
        let lines = self.lines(file)?;
        let index = match at {
            At::Op(op) => usize_of(op.get().checked_sub(self.first_op.get())?),
            // A time reset leaves the times unsorted.
            At::Time(time) => lines.iter().position(|(stamp, _)| *stamp >= time)?,
        };
        let ends = lines.iter().skip(1).map(|(_, from)| *from).chain([self.name.bytes]);
        let mut places = lines.iter().map(|(_, from)| *from).zip(ends).map(|(from, to)| from..to).skip(index);
        let first = places.next()?;
        let end = first.end.saturating_add(u64::from(room));
        let mut found = Vec::from([first]);
        found.extend(places.take_while(|place| place.end <= end));
        let op = Op::new(self.first_op.get() + u64_of(index));
        let are_valid = found.iter().all(|place| place.start < place.end && place.end <= self.name.bytes);
        are_valid.then_some((op, found))
    }

    fn lines(&self, file: &[u8]) -> Option<Vec<(Timestamp, u64)>> {
        let index = file.get(HEAD_BYTES..self.index_end())?;
        if Hash::of(index) != self.index {
            return None;
        }
        let mut reader = ByteReader::new(index);
        let mut line = || Some((Timestamp::from_nanos(reader.u64().ok()?), reader.u64().ok()?));
        (0..self.entries).map(|_| line()).collect()
    }
}

/// Parses and verifies the entry at the file range `place`. `read` holds the file's bytes from
/// offset `from`. Returns `None` if the entry is corrupt.
pub(in crate::engine) fn entry_in(
    read: &Bytes,
    from: u64,
    place: &Range<u64>,
    group: GroupId,
    op: Op,
) -> Option<Entry> {
    let start = usize_of(place.start.checked_sub(from)?);
    let end = usize_of(place.end.checked_sub(from)?);
    let bytes = read.get(start..end.min(read.len()))?;
    let header = EntryHeader::from_layout(bytes).ok()?;
    let length = usize_of(archived_bytes(&header));
    let payload = bytes.get(ENTRY_HEADER_BYTES..length)?;
    let is_the_one = header.group() == group && header.op() == op;
    Entry::verified(header, read.slice_ref(payload)).ok().filter(|_| is_the_one)
}

/// Verifies every byte of a chunk, and returns its head with a complete name if it is intact.
pub(in crate::engine) fn open(group: GroupId, file: &Bytes) -> Option<ChunkHead> {
    let mut head = ChunkHead::read(file)?;
    let lines = head.lines(file)?;
    let mut parent = head.parent;
    let mut at = u64_of(head.index_end());
    let is_its_own = head.group == group && head.name.bytes == u64_of(file.len()) && !lines.is_empty();
    if !is_its_own {
        return None;
    }
    for (op, (time, from)) in (head.first_op.get()..).map(Op::new).zip(&lines) {
        let entry = entry_in(file, 0, &(*from..head.name.bytes), group, op)?;
        let header = entry.header();
        if *from != at || header.parent() != parent || header.timestamp() != *time {
            return None;
        }
        (parent, at) = (header.hash(), at + archived_bytes(header));
        head.name.last_time = *time;
    }
    let padding = file.get(usize_of(at)..)?;
    (parent == head.last && padding.len() < BLOCK_BYTES && padding.iter().all(|byte| *byte == 0))
        .then_some(head)
}

/// The head of a chunk with its complete name, and each entry's header with the offset of its payload.
#[derive(Debug)]
pub(in crate::engine) struct Contents {
    pub head: ChunkHead,
    pub entries: Vec<(EntryHeader, u32)>,
}

impl Contents {
    /// Verifies all but the payloads.
    pub(in crate::engine) fn of(chunk: &[u8]) -> Option<Self> {
        let mut head = ChunkHead::read(chunk)?;
        let lines = head.lines(chunk)?;
        head.name.last_time = lines.last()?.0;
        let entry = |(_, from): &(Timestamp, u64)| {
            let header = EntryHeader::from_layout(chunk.get(usize_of(*from)..)?).ok()?;
            Some((header, u32::try_from(usize_of(*from) + ENTRY_HEADER_BYTES).ok()?))
        };
        Some(Self { head, entries: lines.iter().map(entry).collect::<Option<_>>()? })
    }
}

/// Joins two damaged copies of a chunk. The result has each entry that is intact in either.
pub(in crate::engine) fn join_copies(first: &Bytes, second: &Bytes) -> Bytes {
    let filled = |base: &Bytes, other: &Bytes| {
        let head = ChunkHead::read(base)?;
        let mut joined = base.to_vec();
        let mut end = None;
        for (op, (_, from)) in (head.first_op.get()..).map(Op::new).zip(head.lines(base)?) {
            end = [base, other].into_iter().find_map(|copy| {
                let entry = entry_in(copy, 0, &(from..head.name.bytes), head.group, op)?;
                let place = usize_of(from)..usize_of(from + archived_bytes(entry.header()));
                joined.get_mut(place.clone())?.copy_from_slice(&copy[place.clone()]);
                Some(place.end)
            });
        }
        end.into_iter().for_each(|end| joined[end..].fill(0));
        Some(Bytes::from(joined))
    };
    filled(first, second).or_else(|| filled(second, first)).unwrap_or_else(|| first.clone())
}

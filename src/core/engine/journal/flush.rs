//! The on-disk format of a flush: one batch of journal records, written and recovered as a unit.
//!
//! A flush starts at a fresh 4 KiB block of its segment, and no written block is ever rewritten.
//! All integers are little-endian.
//!
//! ```text
//! head
//! 0    magic "CHRNFLSH"    8
//! 8    generation          u64  of the segment; outside the hash
//! 16   hash                32   blake3 of bytes 48..112; identifies the flush
//! 48   generation          u64  repeated under the hash
//! 56   number              u64  node-wide, from 1, without gaps
//! 64   previous            32   hash of the previous flush; zero for number 1
//! 96   barrier             u64  all flushes up to this number were durable when this was built
//! 104  place               u32  offset in the segment, in blocks; detects misdirected writes
//! 108  head checksum       u32  CRC32C of bytes 112..head length
//! 112  flush length        u32  head, body and padding: a multiple of 4096
//! 116  head length         u32
//! 120  body length         u32
//! 124  commits             u32  count
//! 128  records             u32  count
//! 132  previous records    u32  count
//! 136  commits             16 each: group u32 | zero u32 | commit u64 (0 for none, else op + 1);
//!                               a lower bound
//! ..   directory           one line per copy of a record, in body order
//! ..   previous directory  the previous flush's directory; identifies its records if it is lost
//! body
//! ..   the records' bytes; a large payload is aligned to a multiple of 4096 with zeros
//! ..   the second copies of hard states, starting at the next multiple of 4096
//! padding
//! ..   body checksum       u32  CRC32C of the body, seeded with the head checksum; present for a
//!                               large body if its last block has space or a large payload ends it
//! ..   zeros up to the next multiple of 4096
//!
//! directory line
//! 0    kind                u32  1 entry, 2 truncation, 3 hard state, 4 faulty entry
//! 4    group               u32
//! 8    ordinal             u64  the same for both copies of a hard state
//! 16   offset              u32  of the record's bytes, from the start of the body
//! 20   length              u32  of those bytes: an entry's payload; 0 for kinds 2 and 4
//! 24   for an entry        176  its header, which thus survives a corrupt payload
//!      for a truncation    u64  the last op retained
//!      for a hard state    32   blake3 of its bytes
//! ```
//!
//! The hash distinguishes a flush from any other that could occupy its offset. It covers the
//! flush's identity and predecessor in one BLAKE3 block, and the rest of the head through a
//! checksum. The head holds the hash of every record in the body.
//!
//! The body checksum is only an optimisation: it saves recovery from hashing the payloads, which is
//! slower than reading them. If it is wrong or absent, the hashes decide.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use crate::codec::{ByteReader, ByteWriter, Truncated};
use crate::engine::disk::BLOCK_BYTES;
use crate::engine::gather::Gather;
use crate::engine::journal::flush_writer::{FlushWriter, round_down_to_block};
use crate::engine::journal::record::{Record, RecordKind};
use crate::types::{
    CommitIndex, ENTRY_HEADER_BYTES, Entry, EntryHeader, GroupId, Hash, Op, Ordinal, u64_of, usize_of,
};

/// Size of the fixed part of a flush's head.
pub(in crate::engine) const HEAD_FIXED_BYTES: usize = 136;
pub(in crate::engine) const COMMIT_BYTES: usize = 16;
/// Size of the fixed part of a directory line.
const LINE_FIXED_BYTES: usize = 24;
const HASH_BYTES: usize = 32;
/// The bytes that the hash covers. They end with the head checksum.
const HASHED: Range<usize> = 48..112;
const CHECKSUM: Range<usize> = 108..112;
/// Minimum body size for a body checksum. Hashing a smaller body is faster than reading its block.
const SUMMED_BYTES_MIN: usize = 512;
const MAGIC: [u8; 8] = *b"CHRNFLSH";

/// A directory line: the identity of a record and the location of its bytes.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::engine) struct DirectoryLine {
    pub ordinal: Ordinal,
    pub offset: u32,
    pub length: u32,
    pub named: Named,
}

/// The part of a record that is stored in the directory: everything except its bytes in the body.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::engine) enum Named {
    Entry(EntryHeader),
    FaultyEntry(EntryHeader),
    Truncation { group: GroupId, above: Op },
    HardState { group: GroupId, hash: Hash },
}

/// Returns the size of a directory line for this kind of record.
pub(in crate::engine) const fn line_bytes(kind: RecordKind) -> usize {
    LINE_FIXED_BYTES
        + match kind {
            RecordKind::Entry | RecordKind::FaultyEntry => ENTRY_HEADER_BYTES,
            RecordKind::Truncation => 8,
            RecordKind::HardState => HASH_BYTES,
        }
}

/// Returns the encoded size of a directory.
pub(in crate::engine) fn directory_bytes(directory: &[DirectoryLine]) -> usize {
    directory.iter().map(|line| line_bytes(line.kind())).sum()
}

/// An encoded directory.
#[derive(Clone, Debug, Default)]
pub(in crate::engine) struct Directory {
    lines: usize,
    bytes: Vec<u8>,
}

impl Directory {
    /// Encodes `lines`, whose total size is `bytes`.
    pub(in crate::engine) fn of(lines: impl Iterator<Item = DirectoryLine>, bytes: usize) -> Self {
        let mut writer = ByteWriter::with_capacity(bytes);
        let lines = lines.map(|line| line.put(&mut writer)).count();
        Self { lines, bytes: writer.finish() }
    }

    /// Returns the encoded size.
    pub(in crate::engine) fn bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// The inputs for building a flush.
#[derive(Debug)]
pub(in crate::engine) struct FlushPlan<'a> {
    pub generation: u64,
    /// Its offset in the segment.
    pub at: u64,
    pub number: u64,
    pub previous: Hash,
    pub barrier: u64,
    pub commits: &'a [(GroupId, CommitIndex)],
    pub records: &'a [(Ordinal, Record)],
    pub previous_directory: &'a Directory,
    /// Size from which a payload is block-aligned and written without copying.
    pub long_payload_bytes: usize,
}

/// A flush ready to be written.
#[derive(Debug)]
pub(in crate::engine) struct BuiltFlush {
    pub data: Gather,
    /// The buffer that holds everything except the large payloads. It is block-aligned in memory.
    pub copied: Bytes,
    pub hash: Hash,
    pub directory: Directory,
    /// The offset of the body.
    pub head_bytes: usize,
}

/// Returns an upper bound on the size of a flush.
///
/// `lines` is the size of the directories, `body` that of the first copies with their padding, and
/// `doubled` that of the second copies. One extra block covers the padding before the second copies
/// or, if there are none, the checksum.
pub(in crate::engine) fn flush_bytes_bound(
    commits: usize,
    lines: usize,
    body: usize,
    doubled: usize,
) -> usize {
    let head = HEAD_FIXED_BYTES + commits * COMMIT_BYTES + lines;
    (head + body + doubled + BLOCK_BYTES).next_multiple_of(BLOCK_BYTES)
}

/// Builds a flush in the empty `buffer`, which grows as needed.
pub(in crate::engine) fn build(plan: &FlushPlan<'_>, buffer: Vec<u8>) -> BuiltFlush {
    let copies = |record: &Record| if record.kind() == RecordKind::HardState { 2 } else { 1 };
    let lines = plan.records.iter().map(|(_, record)| copies(record) * line_bytes(record.kind())).sum();
    let head_bytes =
        HEAD_FIXED_BYTES + plan.commits.len() * COMMIT_BYTES + lines + plan.previous_directory.bytes();
    let placed = || placed(plan, head_bytes);
    let directory = Directory::of(placed().map(DirectoryLine::of), lines);
    let last = placed().last();
    let body_bytes = last.map_or(0, |(offset, _, record)| offset + record.body_bytes());
    // A large payload often fills its last block, and benefits most from the checksum.
    let ends_long = last.is_some_and(|(_, _, record)| plan.long_payload(record).is_some());
    let checksum_bytes = if ends_long { CHECKSUM.len() } else { 0 };
    let flush_bytes = (head_bytes + body_bytes + checksum_bytes).next_multiple_of(BLOCK_BYTES);
    let long = plan.records.iter().filter_map(|(_, record)| plan.long_payload(record));
    let lent_bytes: usize = long.map(|payload| round_down_to_block(payload.len())).sum();

    let mut writer = ByteWriter::aligned_in(buffer, flush_bytes - lent_bytes, BLOCK_BYTES);
    put_head(plan, [flush_bytes, head_bytes, body_bytes], &directory, &mut writer);
    let head = &mut writer.as_mut_slice()[..head_bytes];
    let checksum = crc32c::crc32c(&head[HASHED.end..]);
    head[CHECKSUM].copy_from_slice(&checksum.to_le_bytes());
    let hash = Hash::of(&head[HASHED]);
    head[16..HASHED.start].copy_from_slice(hash.as_bytes());

    let has_room = flush_bytes - head_bytes - body_bytes >= CHECKSUM.len();
    let mut writer =
        FlushWriter::behind(writer, (has_room && body_bytes >= SUMMED_BYTES_MIN).then_some(checksum));
    for (offset, _, record) in placed() {
        writer.pad_up_to(head_bytes + offset);
        match plan.long_payload(record) {
            Some(payload) => writer.lend(payload),
            None => writer.copy(record.body()),
        }
    }
    let (data, copied) = writer.finish();
    BuiltFlush { data, copied, hash, directory, head_bytes }
}

impl FlushPlan<'_> {
    fn long_payload<'a>(&self, record: &'a Record) -> Option<&'a Bytes> {
        record.long_payload(self.long_payload_bytes)
    }
}

/// Yields each copy of a record with its offset in the body. The second copies of hard states come
/// last, in separate blocks.
pub(super) fn placed<'a>(
    plan: &'a FlushPlan<'_>,
    head_bytes: usize,
) -> impl Iterator<Item = (usize, Ordinal, &'a Record)> {
    let records = plan.records;
    let hard_states = records.iter().filter(|(_, record)| record.kind() == RecordKind::HardState);
    let second = hard_states.enumerate().map(|(index, record)| (record, index == 0));
    let mut end = 0;
    records.iter().map(|record| (record, false)).chain(second).map(move |((ordinal, record), parts)| {
        if parts || plan.long_payload(record).is_some() {
            end = (head_bytes + end).next_multiple_of(BLOCK_BYTES) - head_bytes;
        }
        let offset = end;
        end += record.body_bytes();
        (offset, *ordinal, record)
    })
}

/// Writes the head, with zeros for its hash and checksum.
fn put_head(plan: &FlushPlan<'_>, lengths: [usize; 3], directory: &Directory, head: &mut ByteWriter) {
    head.put(&MAGIC).u64(plan.generation).put(Hash::ZERO.as_bytes());
    head.u64(plan.generation).u64(plan.number).put(plan.previous.as_bytes()).u64(plan.barrier);
    head.u32(place(plan.at)).u32(0);
    let counts = [plan.commits.len(), directory.lines, plan.previous_directory.lines];
    for field in lengths.into_iter().chain(counts) {
        head.u32(length(field));
    }
    for (group, commit) in plan.commits {
        head.u32(group.get()).u32(0).u64(commit.to_layout());
    }
    head.put(&directory.bytes).put(&plan.previous_directory.bytes);
}

pub(in crate::engine) fn length(bytes: usize) -> u32 {
    match u32::try_from(bytes) {
        Ok(length) => length,
        Err(_) => panic!("a flush is bounded far below 4 GiB"),
    }
}

/// Converts a flush's byte offset to the block number stored in its head.
fn place(at: u64) -> u32 {
    match u32::try_from(at / u64_of(BLOCK_BYTES)) {
        Ok(place) => place,
        Err(_) => panic!("a segment is bounded far below 16 TiB"),
    }
}

/// The verified head of a flush.
#[derive(Clone, Debug)]
pub(in crate::engine) struct FlushHead {
    pub hash: Hash,
    pub number: u64,
    pub previous: Hash,
    pub barrier: u64,
    pub flush_bytes: usize,
    pub commits: Vec<(GroupId, CommitIndex)>,
    pub directory: Vec<DirectoryLine>,
    /// The offset and line count of the previous flush's directory.
    previous_directory: (usize, usize),
    body_at: usize,
    body_bytes: usize,
    checksum: u32,
}

/// The error for bytes that do not start with a valid head of the expected generation.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::engine) struct NoHead;

impl From<Truncated> for NoHead {
    fn from(_: Truncated) -> Self {
        Self
    }
}

/// Returns true if `bytes` start with the flush magic and `generation`.
pub(in crate::engine) fn begins_flush(bytes: &[u8], generation: u64) -> bool {
    let mut reader = ByteReader::new(bytes);
    reader.array() == Ok(MAGIC) && reader.u64() == Ok(generation)
}

/// Parses and verifies the head at the start of `bytes`. It must belong to `generation` and to
/// offset `at`.
///
/// # Errors
/// [`NoHead`] if there is no such head.
pub(in crate::engine) fn read_head(bytes: &[u8], generation: u64, at: u64) -> Result<FlushHead, NoHead> {
    let mut reader = ByteReader::new(bytes);
    if reader.array()? != MAGIC || reader.u64()? != generation {
        return Err(NoHead);
    }
    let hash = Hash::from_bytes(reader.array()?);
    let generation_hashed = reader.u64()?;
    let number = reader.u64()?;
    let previous = Hash::from_bytes(reader.array()?);
    let barrier = reader.u64()?;
    let found_place = reader.u32()?;
    let head_checksum = reader.u32()?;
    let mut next = || reader.u32().map(|field| usize_of(u64::from(field)));
    let flush_bytes = next()?;
    let head_bytes = next()?;
    let body_bytes = next()?;
    let commits = next()?;
    let records = next()?;
    let previous_records = next()?;
    let checked = bytes.get(HASHED.end..head_bytes).ok_or(NoHead)?;
    let whole = head_bytes >= HEAD_FIXED_BYTES
        && generation_hashed == generation
        && found_place == place(at)
        && flush_bytes.is_multiple_of(BLOCK_BYTES)
        && head_bytes.checked_add(body_bytes).is_some_and(|end| end <= flush_bytes)
        && Hash::of(&bytes[HASHED]) == hash
        && crc32c::crc32c(checked) == head_checksum;
    if !whole {
        return Err(NoHead);
    }
    let mut reader = ByteReader::new(&bytes[HEAD_FIXED_BYTES..head_bytes]);
    let commits = (0..commits).map(|_| read_commit(&mut reader)).collect::<Result<_, _>>()?;
    let directory = (0..records).map(|_| read_line(&mut reader)).collect::<Result<_, _>>()?;
    Ok(FlushHead {
        hash,
        number,
        previous,
        barrier,
        flush_bytes,
        commits,
        directory,
        previous_directory: (head_bytes - reader.rest().len(), previous_records),
        body_at: head_bytes,
        body_bytes,
        checksum: head_checksum,
    })
}

fn read_commit(reader: &mut ByteReader<'_>) -> Result<(GroupId, CommitIndex), NoHead> {
    let group = GroupId::new(reader.u32()?);
    let _zero = reader.u32()?;
    Ok((group, CommitIndex::from_layout(reader.u64()?)))
}

fn read_line(reader: &mut ByteReader<'_>) -> Result<DirectoryLine, NoHead> {
    let kind = RecordKind::from_code(reader.u32()?).ok_or(NoHead)?;
    let group = GroupId::new(reader.u32()?);
    let ordinal = Ordinal::new(reader.u64()?);
    let offset = reader.u32()?;
    let length = reader.u32()?;
    let named = match kind {
        RecordKind::Entry => Named::Entry(read_header(reader)?),
        RecordKind::FaultyEntry => Named::FaultyEntry(read_header(reader)?),
        RecordKind::Truncation => Named::Truncation { group, above: Op::new(reader.u64()?) },
        RecordKind::HardState => Named::HardState { group, hash: Hash::from_bytes(reader.array()?) },
    };
    Ok(DirectoryLine { ordinal, offset, length, named })
}

fn read_header(reader: &mut ByteReader<'_>) -> Result<EntryHeader, NoHead> {
    EntryHeader::from_layout(reader.take(ENTRY_HEADER_BYTES)?).map_err(|_| NoHead)
}

/// The result of reading a record. A truncation has no body, so it cannot be lost.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::engine) enum Found {
    Whole(Record),
    /// The payload is corrupt. The header comes from the directory.
    FaultyEntry(EntryHeader),
    /// Both copies of a hard state are corrupt.
    LostHardState(GroupId),
}

impl Found {
    pub(in crate::engine) fn is_intact(&self) -> bool {
        matches!(self, Self::Whole(_))
    }
}

/// The decoded body of a flush.
#[derive(Clone, Debug)]
pub(in crate::engine) struct Body {
    /// The records in ordinal order, with each hard state listed once.
    pub records: Vec<(Ordinal, Found)>,
    /// True if every copy of every record is intact.
    pub is_intact: bool,
}

impl FlushHead {
    /// Parses the previous flush's directory. `bytes` must start with this flush.
    pub(in crate::engine) fn previous_directory(&self, bytes: &[u8]) -> Result<Vec<DirectoryLine>, NoHead> {
        let (at, lines) = self.previous_directory;
        let mut reader = ByteReader::new(bytes.get(at..self.body_at).ok_or(NoHead)?);
        (0..lines).map(|_| read_line(&mut reader)).collect()
    }

    /// Reads the body and verifies each record's hash. `bytes` must start with this flush.
    pub(in crate::engine) fn body(&self, bytes: &Bytes) -> Body {
        Body::read(&self.directory, bytes, self.body_at)
    }

    /// Reads the body without hashing payloads. Returns `None` if the body checksum is absent or
    /// wrong.
    pub(in crate::engine) fn summed_body(&self, bytes: &Bytes) -> Option<Body> {
        let (body, padding) = bytes.get(self.body_at..self.flush_bytes)?.split_at_checked(self.body_bytes)?;
        let checksum = padding.first_chunk().filter(|_| self.body_bytes >= SUMMED_BYTES_MIN)?;
        if crc32c::crc32c_append(self.checksum, body) != u32::from_le_bytes(*checksum) {
            return None;
        }
        let body = bytes.slice_ref(body);
        Some(Body::of(&self.directory, |line| match (&line.named, line.bytes(&body, 0)) {
            (Named::Entry(header), payload) if length(payload.len()) == header.payload_bytes() => {
                Found::Whole(Record::Entry(Entry::trusted(*header, payload)))
            }
            _ => line.find(&body, 0),
        }))
    }
}

impl Body {
    /// Reads the records in `directory`. `bytes` start with the flush, and its body starts at
    /// `body_at`.
    pub(in crate::engine) fn read(directory: &[DirectoryLine], bytes: &Bytes, body_at: usize) -> Self {
        Self::of(directory, |line| line.find(bytes, body_at))
    }

    fn of(directory: &[DirectoryLine], find: impl Fn(&DirectoryLine) -> Found) -> Self {
        let mut records: Vec<(Ordinal, Found)> = Vec::with_capacity(directory.len());
        let mut is_intact = true;
        for line in directory {
            let found = find(line);
            is_intact &= found.is_intact();
            // The directory lists first copies before second ones.
            let is_copied = line.kind() == RecordKind::HardState;
            let mut before = records.iter_mut().filter(|_| is_copied);
            match before.find(|(ordinal, _)| *ordinal == line.ordinal) {
                Some((_, first)) if !first.is_intact() => *first = found,
                Some(_) => {}
                None => records.push((line.ordinal, found)),
            }
        }
        Self { records, is_intact }
    }
}

/// Returns the body offset of the second copies of hard states, if there are any.
pub(in crate::engine) fn second_copies(directory: &[DirectoryLine]) -> Option<usize> {
    let is_second = |(place, line): &(usize, &DirectoryLine)| {
        line.kind() == RecordKind::HardState
            && directory[..*place].iter().any(|before| before.ordinal == line.ordinal)
    };
    let (_, second) = directory.iter().enumerate().find(is_second)?;
    Some(usize_of(u64::from(second.offset)))
}

impl DirectoryLine {
    /// Builds the line for a copy of a record at this body offset.
    fn of((offset, ordinal, record): (usize, Ordinal, &Record)) -> Self {
        let named = match record {
            Record::Entry(entry) => Named::Entry(*entry.header()),
            Record::FaultyEntry(header) => Named::FaultyEntry(*header),
            Record::Truncation { group, above } => Named::Truncation { group: *group, above: *above },
            Record::HardState { group, state } => Named::HardState { group: *group, hash: Hash::of(state) },
        };
        Self { ordinal, offset: length(offset), length: length(record.body_bytes()), named }
    }

    fn put(&self, writer: &mut ByteWriter) {
        writer.u32(self.kind().code()).u32(self.group().get()).u64(self.ordinal.get());
        writer.u32(self.offset).u32(self.length);
        match &self.named {
            Named::Entry(header) | Named::FaultyEntry(header) => writer.put(&header.to_layout()),
            Named::Truncation { above, .. } => writer.u64(above.get()),
            Named::HardState { hash, .. } => writer.put(hash.as_bytes()),
        };
    }

    pub(in crate::engine) fn kind(&self) -> RecordKind {
        match self.named {
            Named::Entry(_) => RecordKind::Entry,
            Named::FaultyEntry(_) => RecordKind::FaultyEntry,
            Named::Truncation { .. } => RecordKind::Truncation,
            Named::HardState { .. } => RecordKind::HardState,
        }
    }

    fn group(&self) -> GroupId {
        self.named.group()
    }

    fn find(&self, flush: &Bytes, body_at: usize) -> Found {
        let bytes = self.bytes(flush, body_at);
        match &self.named {
            Named::Entry(header) => match Entry::verified(*header, bytes) {
                Ok(entry) => Found::Whole(Record::Entry(entry)),
                Err(_) => Found::FaultyEntry(*header),
            },
            Named::FaultyEntry(header) => Found::Whole(Record::FaultyEntry(*header)),
            Named::Truncation { group, above } => {
                Found::Whole(Record::Truncation { group: *group, above: *above })
            }
            Named::HardState { group, hash } if Hash::of(&bytes) == *hash => {
                Found::Whole(Record::HardState { group: *group, state: bytes })
            }
            Named::HardState { group, .. } => Found::LostHardState(*group),
        }
    }

    /// Returns the record's bytes, or nothing if they extend past the end of `flush`.
    fn bytes(&self, flush: &Bytes, body_at: usize) -> Bytes {
        let from = body_at.saturating_add(usize_of(u64::from(self.offset)));
        let to = from.saturating_add(usize_of(u64::from(self.length)));
        if to <= flush.len() { flush.slice(from..to) } else { Bytes::new() }
    }
}

impl Named {
    pub(in crate::engine) fn group(&self) -> GroupId {
        match self {
            Self::Entry(header) | Self::FaultyEntry(header) => header.group(),
            Self::Truncation { group, .. } | Self::HardState { group, .. } => *group,
        }
    }
}

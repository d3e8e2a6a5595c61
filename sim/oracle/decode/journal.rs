//! An independent decoder of the journal and of snapshot headers.
//!
//! It follows the layouts documented in `src/core/engine/journal/flush.rs` and
//! `src/core/engine/snapshot/file.rs` and shares no code with the engine. The engine's output is
//! thus checked against its documentation.

use std::ops::Range;

use bytes::Bytes;
use chronon_core::engine::FileId;
use chronon_core::types::{GroupId, Hash, NodeId, Op, Protocol};

use crate::env::disk::DiskImage;
use crate::oracle::decode::fields::Fields;

/// A decoded flush.
#[derive(Clone, Debug)]
pub(crate) struct Flush {
    pub generation: u64,
    /// Length of the header.
    pub head: usize,
    /// Length of the header and body. The rest is padding, whose loss does not damage the flush.
    pub used_bytes: usize,
    /// The zero padding before long payloads and before second copies of records, in ascending
    /// order. It carries no information either.
    pub between: Vec<Range<usize>>,
    pub number: u64,
    pub hash: Hash,
    pub previous: Hash,
    /// Every flush up to this number was durable when this one was built.
    pub barrier: u64,
    /// The records in directory order, without the second copy of a hard state.
    pub records: Vec<Record>,
}

/// A record of a group.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    pub group: GroupId,
    pub ordinal: u64,
    pub kind: RecordKind,
}

#[derive(Clone, Debug)]
pub(crate) enum RecordKind {
    Entry(EntryRecord),
    /// A placeholder for an entry whose payload is lost.
    FaultyEntry {
        op: u64,
        hash: Hash,
        parent: Hash,
    },
    /// Removes every entry after this op from the log.
    Truncation(u64),
    /// A hard state, whose layout depends on the protocol: see [`hard_state`].
    HardState(Bytes),
}

#[derive(Clone, Debug)]
pub(crate) struct EntryRecord {
    pub op: u64,
    /// The view in which the entry was created.
    pub view: u64,
    pub hash: Hash,
    pub parent: Hash,
    pub payload: Payload,
    /// Offset of the payload in the flush.
    pub at: usize,
}

/// The payload of an entry.
#[derive(Clone, Debug)]
pub(crate) struct Payload {
    /// True if the payload is a batch of commands.
    pub is_commands: bool,
    pub bytes: Bytes,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct HardState {
    pub view: u64,
    pub log_view: u64,
}

/// A cache of entries whose hashes were verified. Every replica writes the same bytes, so each
/// entry needs hashing only once.
#[derive(Clone, Debug)]
pub(crate) struct VerifiedEntries(Vec<VerifiedEntry>);

#[derive(Clone, Debug, Default)]
struct VerifiedEntry {
    header: Bytes,
    payload: Bytes,
}

impl VerifiedEntry {
    fn is(&self, header: &[u8], payload: &[u8]) -> bool {
        self.header == header && self.payload == payload
    }
}

/// Size of the cache. It can be small because replicas write an entry at about the same time.
const VERIFIED_MAX: usize = 64;

impl Default for VerifiedEntries {
    fn default() -> Self {
        Self(vec![VerifiedEntry::default(); VERIFIED_MAX])
    }
}

impl VerifiedEntries {
    /// Returns the cache slot for `hash`.
    fn place(&mut self, hash: Hash) -> &mut VerifiedEntry {
        &mut self.0[usize::from(hash.as_bytes()[0]) % VERIFIED_MAX]
    }
}

impl Flush {
    /// Returns true if `found` equals `data`, the bytes written for this flush, apart from padding.
    pub(crate) fn is_in(&self, found: &[u8], data: &[u8]) -> bool {
        let starts = std::iter::once(0).chain(self.between.iter().map(|zeros| zeros.end));
        let ends = self.between.iter().map(|zeros| zeros.start).chain([self.used_bytes]);
        starts.zip(ends).all(|(start, end)| found[start..end] == data[start..end])
    }
}

/// Returns the generation of a flush or segment footer without verifying it, or zero if `data` is
/// too short.
pub(crate) fn generation(data: &[u8]) -> u64 {
    data.get(8..16).and_then(|bytes| bytes.try_into().ok()).map_or(0, u64::from_le_bytes)
}

/// Decodes the data written to a segment at `offset`. Returns `None` for the footer of a sealed
/// segment.
///
/// # Errors
/// A description of how the data violates the layout.
pub(crate) fn read(
    data: &Bytes,
    offset: u64,
    verified: &mut VerifiedEntries,
) -> Result<Option<Flush>, String> {
    let head = Fields(data);
    match head.array::<8>(0)? {
        b"CHRNSEAL" => return Ok(None),
        b"CHRNFLSH" => {}
        other => {
            return Err(format!(
                "the flush starts with the unknown magic {:?}",
                String::from_utf8_lossy(other)
            ));
        }
    }
    let generation = head.u64(8)?;
    let hash = head.hash(16)?;
    let length = head.usize(112)?;
    let head_bytes = head.usize(116)?;
    let body_bytes = head.usize(120)?;
    if length != data.len() || !length.is_multiple_of(BLOCK) {
        return Err(format!("the flush's length field is {length} and its size is {} bytes", data.len()));
    }
    if !(FIXED..=length).contains(&head_bytes) || body_bytes > length - head_bytes {
        return Err(format!(
            "a header of {head_bytes} bytes and a body of {body_bytes} do not fit in a flush of \
             {length} bytes"
        ));
    }
    verify_head(data)?;
    if head.u64(48)? != generation {
        return Err("the two copies of the segment generation number in the flush differ".to_owned());
    }
    let body = head_bytes..head_bytes + body_bytes;
    let commits = head.usize(124)?;
    let records = head.usize(128)?;
    if head.usize(104)? as u64 * BLOCK as u64 != offset {
        return Err(format!("the flush's header places it at another block, {}", head.usize(104)?));
    }
    let mut line = FIXED + commits * COMMIT;
    let mut flush = Flush {
        generation,
        head: head_bytes,
        used_bytes: head_bytes + body_bytes,
        between: Vec::new(),
        number: head.u64(56)?,
        hash,
        previous: head.hash(64)?,
        barrier: head.u64(96)?,
        records: Vec::with_capacity(records),
    };
    let mut said_to = body.start;
    for _ in 0..records {
        let (record, bytes) = read_line(data, line, &body, &flush.records, verified)?;
        let begins = body.start + head.usize(line + 16)?;
        if data.get(said_to..begins).is_some_and(|between| between.iter().any(|byte| *byte != 0)) {
            return Err(format!("the flush's padding before byte {begins} is not zero"));
        }
        if said_to < begins {
            flush.between.push(said_to..begins);
        }
        said_to = begins + head.usize(line + 20)?;
        flush.records.extend(record);
        line += bytes;
    }
    Ok(Some(flush))
}

fn verify_head(data: &[u8]) -> Result<(), String> {
    let head = Fields(data);
    let summed = data.get(CHECKED_FROM..head.usize(116)?).ok_or("the flush's header has a wrong length")?;
    if blake3::hash(&data[48..CHECKED_FROM]).as_bytes() != head.hash(16)?.as_bytes() {
        return Err("the flush does not match its hash".to_owned());
    }
    if crc32c::crc32c(summed) != head.u32(108)? {
        return Err("the flush's header checksum is wrong".to_owned());
    }
    Ok(())
}

/// Decodes the directory line at `at`. Returns its record, or `None` for a second copy, and the
/// length of the line.
fn read_line(
    data: &Bytes,
    at: usize,
    body: &Range<usize>,
    before: &[Record],
    verified: &mut VerifiedEntries,
) -> Result<(Option<Record>, usize), String> {
    let head = Fields(data);
    let group = GroupId::new(head.u32(at + 4)?);
    let ordinal = head.u64(at + 8)?;
    let offset = head.usize(at + 16)?;
    let length = head.usize(at + 20)?;
    if offset.checked_add(length).is_none_or(|end| end > body.len()) {
        return Err(format!("the record with ordinal {ordinal} lies outside the flush's body"));
    }
    let place = body.start + offset..body.start + offset + length;
    let rest = at + LINE;
    let (kind, line) = match head.u32(at)? {
        1 => {
            let entry = read_entry(data, rest, place, verified)?;
            if head.u32(rest + 152)? != group.get() {
                return Err(format!(
                    "the flush's record directory wrongly assigns op {} to group {group}",
                    entry.op
                ));
            }
            (RecordKind::Entry(entry), LINE + ENTRY_HEADER)
        }
        2 => (RecordKind::Truncation(head.u64(rest)?), LINE + 8),
        3 => {
            let bytes = &data[place];
            let line = LINE + 32;
            if blake3::hash(bytes).as_bytes() != head.hash(rest)?.as_bytes() {
                return Err(format!("the hard state with ordinal {ordinal} does not match its hash"));
            }
            if before.iter().any(|record| record.ordinal == ordinal) {
                return Ok((None, line));
            }
            (RecordKind::HardState(data.slice_ref(bytes)), line)
        }
        4 => {
            let header = data.get(rest..rest + ENTRY_HEADER);
            let header = header.ok_or_else(|| {
                format!("the journal record is truncated: the data ends before byte {}", rest + ENTRY_HEADER)
            })?;
            let fields = Fields(header);
            let hash = Fields(header).hash(0)?;
            if blake3::hash(&header[32..]).as_bytes() != hash.as_bytes() {
                return Err(format!("the lost-entry record with ordinal {ordinal} does not match its hash"));
            }
            let op = fields.u64(136)?;
            let parent = fields.hash(32)?;
            (RecordKind::FaultyEntry { op, hash, parent }, LINE + ENTRY_HEADER)
        }
        other => return Err(format!("the journal record with ordinal {ordinal} has unknown kind {other}")),
    };
    Ok((Some(Record { group, ordinal, kind }), line))
}

/// Decodes a hard state. Also returns Raft's vote, and the highest op then known to be committed.
///
/// # Errors
/// A description of how the bytes violate the layout.
pub(crate) fn hard_state(
    bytes: &[u8],
    protocol: Protocol,
) -> Result<(HardState, Option<NodeId>, u64), String> {
    let state = Fields(bytes);
    let view = state.u64(0)?;
    if protocol == Protocol::Vsr {
        return Ok((HardState { view, log_view: state.u64(8)? }, None, state.u64(16)?));
    }
    let (vote, commit) = match state.array(8)? {
        [0] => (None, state.u64(9)?),
        [1] => (Some(NodeId::new(state.u64(9)?)), state.u64(17)?),
        [tag] => return Err(format!("its vote has the unknown tag {tag}")),
    };
    Ok((HardState { view, log_view: view }, vote, commit))
}

/// Decodes an entry, whose 176-byte header is in the directory and whose payload is in the body.
fn read_entry(
    data: &Bytes,
    at: usize,
    place: Range<usize>,
    verified: &mut VerifiedEntries,
) -> Result<EntryRecord, String> {
    let bytes = data.get(at..at + ENTRY_HEADER).ok_or_else(|| {
        format!("the journal record is truncated: the data ends before byte {}", at + ENTRY_HEADER)
    })?;
    let header = Fields(bytes);
    let hash = header.hash(0)?;
    let parent = header.hash(32)?;
    let payload_hash = header.hash(64)?;
    let op = header.u64(136)?;
    let payload_bytes = header.usize(156)?;
    let is_commands = header.array::<1>(160)? == &[COMMANDS];
    if place.len() != payload_bytes {
        return Err(format!("op {op} declares {payload_bytes} payload bytes and has {}", place.len()));
    }
    let at_in_flush = place.start;
    let payload = data.slice(place);
    let known = verified.place(hash);
    if !known.is(bytes, &payload) {
        if blake3::hash(&bytes[32..]).as_bytes() != hash.as_bytes()
            || blake3::hash(&payload).as_bytes() != payload_hash.as_bytes()
        {
            return Err(format!("the journal entry for op {op} does not match its hash"));
        }
        *known = VerifiedEntry { header: data.slice(at..at + ENTRY_HEADER), payload: payload.clone() };
    }
    let payload = Payload { is_commands, bytes: payload };
    Ok(EntryRecord { op, view: header.u64(128)?, hash, parent, payload, at: at_in_flush })
}

/// A flush found on a disk. Only its header has been decoded.
#[derive(Clone, Debug)]
pub(crate) struct LocatedFlush {
    pub file: FileId,
    pub offset: u64,
    pub generation: u64,
    pub number: u64,
    pub barrier: u64,
    /// The bytes of the entire flush.
    pub data: Bytes,
}

impl LocatedFlush {
    /// Returns true if the head matches its hash and its checksum. The body may still be torn.
    pub(crate) fn has_intact_head(&self) -> bool {
        verify_head(&self.data).is_ok()
    }
}

/// Returns the flushes of the latest generation of each segment on a disk.
pub(crate) fn on_disk(disk: &DiskImage) -> Vec<LocatedFlush> {
    let segments = disk.files().filter(|(file, _)| matches!(file, FileId::Segment(_)));
    segments.flat_map(|(file, length)| in_file(file, disk.read(file, 0, length as usize))).collect()
}

fn in_file(file: FileId, bytes: Option<Bytes>) -> Vec<LocatedFlush> {
    let bytes = bytes.unwrap_or_default();
    let flush_at = |offset: usize| {
        let head = Fields(bytes.get(offset..)?);
        let is_flush = head.array::<8>(0).ok()? == b"CHRNFLSH";
        let data = bytes.get(offset..offset.checked_add(head.usize(112).ok()?)?).filter(|_| is_flush)?;
        // The generation is stored twice. Take the lower copy: if corruption raised one, all later
        // flushes would look stale.
        let generation = head.u64(8).ok()?.min(head.u64(48).ok()?);
        let number = head.u64(56).ok()?;
        let barrier = head.u64(96).ok()?;
        let offset = offset as u64;
        let data = bytes.slice_ref(data);
        Some(LocatedFlush { file, offset, generation, number, barrier, data })
    };
    let mut flushes: Vec<LocatedFlush> = (0..bytes.len()).step_by(BLOCK).filter_map(flush_at).collect();
    // A new generation either appends to the previous one or restarts at the beginning of the file.
    // So a flush that follows one of a higher generation is stale.
    let mut newest = 0;
    flushes.retain(|flush| {
        newest = newest.max(flush.generation);
        flush.generation == newest
    });
    flushes
}

/// Returns the group and the last op of the snapshot whose chunk starts with `bytes`.
pub(crate) fn snapshot_named(bytes: &[u8]) -> Option<(GroupId, Op)> {
    let head = Fields(bytes);
    let is_chunk = head.array::<8>(0).ok()? == b"CHRNSNAP";
    let named = (GroupId::new(head.u32(48).ok()?), Op::new(head.u64(40).ok()?));
    is_chunk.then_some(named)
}

/// Returns the hash of the entire snapshot whose chunk starts with `bytes`.
pub(crate) fn snapshot_hash(bytes: &[u8]) -> Option<[u8; 32]> {
    Fields(bytes).array(8).ok().copied()
}

/// Returns the sequence number of the manifest that starts with `bytes`.
pub(crate) fn manifest_sequence(bytes: &[u8]) -> Option<u64> {
    let head = Fields(bytes);
    head.u64(16).ok().filter(|_| bytes.starts_with(b"CHRNMANI"))
}

/// The identity of a command in a batch.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct CommandId {
    pub client: u128,
    pub session: u64,
    pub number: u64,
}

/// Returns the commands of a payload in order, or `None` if it is not a batch.
pub(crate) fn commands(payload: &[u8]) -> Option<Vec<CommandId>> {
    let batch = Fields(payload);
    let mut commands = Vec::new();
    let mut at = 0;
    while at < payload.len() {
        let client = u128::from_le_bytes(*batch.array(at).ok()?);
        let session = batch.u64(at + 16).ok()?;
        let number = batch.u64(at + 24).ok()?;
        commands.push(CommandId { client, session, number });
        at += COMMAND + batch.usize(at + 32).ok()?;
    }
    (at == payload.len()).then_some(commands)
}

const BLOCK: usize = 4096;
const FIXED: usize = 136;
/// Offset at which the hashed part of the header ends and the checksummed part begins.
const CHECKED_FROM: usize = 112;
const COMMIT: usize = 16;
/// Length of the part of a directory line that all record kinds share.
const LINE: usize = 24;
const ENTRY_HEADER: usize = 176;
const COMMAND: usize = 36;
/// The entry kind of a batch of commands.
const COMMANDS: u8 = 1;

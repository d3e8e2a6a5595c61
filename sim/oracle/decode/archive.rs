//! An independent decoder of archive chunks.
//!
//! It follows the layout documented in `src/core/engine/archive/chunk.rs` and shares no code with
//! the engine.

use chronon_core::types::{GroupId, Hash};

use crate::oracle::decode::fields::Fields;

/// A decoded archive chunk.
#[derive(Clone, Debug)]
pub(crate) struct Chunk {
    pub hash: Hash,
    pub group: GroupId,
    pub number: u64,
    /// Hash of the entry before the chunk's first.
    pub parent: Hash,
    pub entries: Vec<Archived>,
    /// Numbers and hashes of earlier chunks.
    pub earlier: Vec<(u64, Hash)>,
}

/// An entry of a chunk.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Archived {
    pub op: u64,
    pub hash: Hash,
    pub time: u64,
    /// Bytes of header and payload.
    pub bytes: u64,
}

/// Returns the last op of a chunk, according to its header.
///
/// # Errors
/// If the file is too short to hold a header.
pub(crate) fn last_op(file: &[u8]) -> Result<u64, String> {
    let head = Fields(file);
    Ok(head.u64(56)? + u64::from(head.u32(44)?) - 1)
}

/// Decodes and verifies a chunk. A lost payload may be replaced by zeros.
///
/// # Errors
/// A description of how the file violates the layout.
pub(crate) fn read(file: &[u8]) -> Result<Chunk, String> {
    let head = Fields(file);
    if head.array::<8>(0)? != MAGIC {
        return Err("the archive chunk file does not start with CHRNARCH".to_owned());
    }
    let hash = head.hash(8)?;
    let hashed = file.get(40..BLOCK).ok_or("the archive chunk file is too short for a header")?;
    if blake3::hash(hashed).as_bytes() != hash.as_bytes() {
        return Err("the archive chunk's header does not match its hash".to_owned());
    }
    let group = GroupId::new(head.u32(40)?);
    let count = head.usize(44)?;
    let number = head.u64(48)?;
    let first = head.u64(56)?;
    let parent = head.hash(64)?;
    let last = head.hash(96)?;
    let index_hash = head.hash(128)?;
    let names = head.usize(168)?;
    let name = |at: usize| Ok::<_, String>((head.u64(at)?, head.hash(at + 32)?));
    let earlier = (0..names).map(|nth| name(176 + 64 * nth)).collect::<Result<_, _>>()?;
    let index_end = BLOCK + 16 * count;
    let index =
        file.get(BLOCK..index_end).ok_or("the archive chunk's index runs past the end of the file")?;
    if blake3::hash(index).as_bytes() != index_hash.as_bytes() {
        return Err("the archive chunk's index does not match the hash in the header".to_owned());
    }

    let mut at = index_end;
    let mut below = parent;
    let mut entries = Vec::with_capacity(count);
    for nth in 0..count {
        let op = first + nth as u64;
        let time = head.u64(BLOCK + 16 * nth)?;
        let from = head.u64(BLOCK + 16 * nth + 8)?;
        let layout =
            file.get(at..at + HEADER).ok_or("an entry header runs past the end of the archive chunk file")?;
        let header = Fields(layout);
        let hash = header.hash(0)?;
        let payload_bytes = header.usize(156)?;
        let payload = file
            .get(at + HEADER..at + HEADER + payload_bytes)
            .ok_or("a payload runs past the end of the archive chunk file")?;
        let is_intact = blake3::hash(&layout[32..]).as_bytes() == hash.as_bytes();
        let is_there = blake3::hash(payload).as_bytes() == header.hash(64)?.as_bytes();
        let is_hole = payload.iter().all(|byte| *byte == 0);
        let is_next = (header.u64(136)?, header.u64(144)?, header.hash(32)?) == (op, time, below);
        if !(is_intact && is_next && from == at as u64 && (is_there || is_hole)) {
            return Err(format!("the archived entry for op {op} is corrupt, misplaced or out of sequence"));
        }
        let bytes = (HEADER + payload_bytes) as u64;
        entries.push(Archived { op, hash, time, bytes });
        (at, below) = (at + bytes as usize, hash);
    }
    if below != last || at.next_multiple_of(BLOCK) != file.len() || file[at..].iter().any(|byte| *byte != 0) {
        return Err(
            "the archive chunk file does not end with the last entry that its header names".to_owned()
        );
    }
    Ok(Chunk { hash, group, number, parent, entries, earlier })
}

const MAGIC: &[u8; 8] = b"CHRNARCH";
const BLOCK: usize = 4096;
const HEADER: usize = 176;

//! An independent decoder of mapped chunk files, after the layout in `src/core/engine/chunk_files/layout.rs`.

use chronon_core::engine::FileId;

use super::fields::Fields;
use crate::env::disk::DiskImage;

/// The bytes of a chunk, with zeros for each borrowed payload that does not match its header.
#[derive(Debug, Default)]
pub(crate) struct Assembled {
    pub bytes: Vec<u8>,
    pub lost_payloads: usize,
}

struct Map {
    chunk_bytes: usize,
    loans: Vec<Loan>,
    /// The offset of the bytes that the file holds itself.
    own_at: usize,
}

struct Loan {
    at: usize,
    bytes: usize,
    slot: u32,
    offset: u64,
}

pub(crate) fn is_mapped(file: &[u8]) -> bool {
    file.starts_with(b"CHRNCMAP")
}

/// Joins a chunk's file with the payloads that it borrows. Returns `None` if its map is corrupt.
pub(crate) fn assemble(file: &[u8], disk: &DiskImage) -> Option<Assembled> {
    if !is_mapped(file) {
        return Some(Assembled { bytes: file.to_vec(), lost_payloads: 0 });
    }
    let map = read_map(file).ok()?;
    let mut own = file.get(map.own_at..)?;
    let mut chunk = Assembled::default();
    for loan in &map.loans {
        chunk.bytes.extend(own.split_off(..loan.at.checked_sub(chunk.bytes.len())?)?);
        let expected = &chunk.bytes[loan.at.checked_sub(HEADER)?..][64..96];
        let payload = disk.read(FileId::Segment(loan.slot), loan.offset, loan.bytes);
        match payload.filter(|payload| blake3::hash(payload).as_bytes() == expected) {
            Some(payload) => chunk.bytes.extend_from_slice(&payload),
            None => {
                chunk.lost_payloads += 1;
                chunk.bytes.resize(loan.at + loan.bytes, 0);
            }
        }
    }
    chunk.bytes.extend(own.get(..map.chunk_bytes.checked_sub(chunk.bytes.len())?)?);
    Some(chunk)
}

/// Returns true for a chunk's file that has an intact map with a loan from the segment.
pub(crate) fn borrows_from(disk: &DiskImage, file: FileId, slot: u32) -> bool {
    let lending_map = || {
        let FileId::Archive { group, number } = file else { return None };
        let start = disk.read(file, 0, 60).filter(|start| is_mapped(start))?;
        let fields = Fields(&start);
        let is_own = fields.u32(48) == Ok(group.get()) && fields.u64(52) == Ok(number);
        let loan_count = Fields(&disk.read(file, 124, 8).filter(|_| is_own)?).usize(0).ok()?;
        let loans = disk.read(file, 132, loan_count.checked_mul(LOAN)?)?;
        // Few files name the segment, and the hash of a whole map takes long.
        loans.chunks(LOAN).find(|loan| Fields(loan).u32(8) == Ok(slot))?;
        read_map(&disk.read(file, 0, fields.usize(40).ok()?)?).ok()
    };
    lending_map().is_some()
}

fn read_map(file: &[u8]) -> Result<Map, String> {
    let fields = Fields(file);
    let map_bytes = fields.usize(40)?;
    if blake3::hash(file.get(40..map_bytes).unwrap_or_default()).as_bytes() != fields.hash(8)?.as_bytes() {
        return Err("the chunk's map does not match its hash".to_owned());
    }
    let loans_end = 132 + LOAN * fields.usize(124)?;
    let loan = |at: usize| -> Result<Loan, String> {
        Ok(Loan {
            at: fields.usize(at)?,
            bytes: fields.usize(at + 4)?,
            slot: fields.u32(at + 8)?,
            offset: fields.u64(at + 12)?,
        })
    };
    let loans = (132..loans_end).step_by(LOAN).map(loan).collect::<Result<_, _>>()?;
    Ok(Map {
        chunk_bytes: fields.usize(76)?,
        loans,
        own_at: map_bytes + BLOCK * fields.usize(loans_end + 1)? + 8,
    })
}

const BLOCK: usize = 4096;
const HEADER: usize = 176;
const LOAN: usize = 28;

//! Helpers that write and read snapshot slices for applications whose state is a sequence of rows.
//!
//! ```text
//! length u64 | encoded row     repeated until the slice reaches 64 KiB
//! ```

use alloc::vec::Vec;
use core::ops::ControlFlow;

use crate::codec::wire::{Decode, Encode};
use crate::codec::{self, ByteReader};
use crate::kernel::application::{Chunk, Cursor};
use crate::types::{u64_of, usize_of};

/// The error for a slice that is not a valid sequence of rows.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct NoRows;

/// Appends rows from an iterator of `(key, row)` pairs until the slice is full. Returns a cursor
/// with the last key written, or `None` if no rows remain.
pub fn write_rows<P: Encode, R: Encode>(
    mut rows: impl Iterator<Item = (P, R)>,
    out: &mut Chunk,
) -> Option<Cursor> {
    let begin = out.len();
    // Internal iteration is faster here: a long `chain` would check each of its parts on every
    // `next`.
    let rest = rows.try_for_each(|(place, row)| {
        // Reserve the length prefix, and fill it in after encoding the row.
        let length_at = out.len();
        out.extend_from_slice(&[0; LENGTH_BYTES]);
        codec::encode_to(&row, out);
        let length = u64_of(out.len() - length_at - LENGTH_BYTES);
        out[length_at..length_at + LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
        if out.len() - begin < SLICE_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(place) }
    });
    rest.break_value().filter(|_| rows.next().is_some()).map(|last| Cursor::after(&last))
}

/// Decodes the rows of a slice that [`write_rows`] wrote.
///
/// # Errors
/// [`NoRows`] if the slice is truncated or a row does not decode.
pub fn read_rows<R: Decode<()>>(slice: &[u8]) -> Result<Vec<R>, NoRows> {
    let mut reader = ByteReader::new(slice);
    let mut rows = Vec::new();
    while !reader.rest().is_empty() {
        let length = reader.u64().map_err(|_| NoRows)?;
        let row = reader.take(usize_of(length)).map_err(|_| NoRows)?;
        rows.push(codec::decode(row).map_err(|_| NoRows)?);
    }
    Ok(rows)
}

const LENGTH_BYTES: usize = size_of::<u64>();
/// Target size of a slice. The row that reaches it is the last.
const SLICE_BYTES: usize = 64 << 10;

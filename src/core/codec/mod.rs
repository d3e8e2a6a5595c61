//! Binary serialisation and framing. No other module depends on the serialisation library.
//!
//! * [`wire`] re-exports the derives. Every message, request and stored body uses them through this
//!   module.
//! * [`encode`] and [`decode`] never panic on input: any bytes decode to a value or a
//!   [`CodecError`]. A value must consume all of its bytes.
//! * [`frame`] wraps a body in a length, a kind and two checksums, so that a byte stream can be
//!   split into messages.
//!
//! Integers are fixed-width and little-endian. Hashes are always computed over the bytes received,
//! never over a re-encoding.
//!
//! # Values
//!
//! The encoding has no field names, type tags, padding or version, so a reader has to know the type. The bytes are
//! part of the stored format, and `tests/compat/encoding.rs` checks the code against this table.
//!
//! | Type | Bytes | Example |
//! |---|---|---|
//! | `()` | None | |
//! | `bool` | One byte, 0 or 1 | `true`: `01` |
//! | `u8` to `u128`, `i8` to `i128` | Full width, little-endian, two's complement | `0x0102_u16`: `02 01` |
//! | `usize`, `isize` | As `u64`, `i64` | |
//! | `f32`, `f64` | IEEE 754 bits, little-endian | `1.0_f32`: `00 00 80 3f` |
//! | `char` | UTF-8, one to four bytes | `'é'`: `c3 a9` |
//! | `String`, `&str` | Length in bytes as `u64`, then UTF-8 | `"hi"`: `02 00 00 00 00 00 00 00 68 69` |
//! | `Vec`, `VecDeque`, slice, `Blob` | Count as `u64`, then the items | |
//! | `BTreeSet`, `BTreeMap` | Count as `u64`, then the items in ascending order, each key before its value | |
//! | Array `[T; N]` | The items, without a count | `[1_u16, 2]`: `01 00 02 00` |
//! | Tuple, struct | The fields in the order of their declaration | |
//! | `Box<T>`, ids such as `NodeId` | As the value inside | `GroupId::new(1)`: `01 00 00 00` |
//! | `Option` | `00`, or `01` and the value | `Some(7_u16)`: `01 07 00` |
//! | Enum | The variant's position as `u32`, from 0, then its fields. Explicit discriminants are ignored. | |
//! | `Result` | As an enum: `Ok` is 0, `Err` is 1 | `Err(8_u8)`: `01 00 00 00 08` |
//!
//! Old bytes still decode after a rename, or after a variant is appended to an enum. An old build cannot read that
//! variant, so write it only under a new schema or protocol version. After any other change, old bytes fail to
//! decode, or decode to another value.
//!
//! # Deriving
//!
//! Other crates take the traits and derives from this module, and need no dependency on bincode:
//!
//! ```text
//! use chronon_core::codec::wire::{DecodeDerive, EncodeDerive};
//!
//! #[derive(EncodeDerive, DecodeDerive)]
//! #[bincode(crate = "chronon_core::codec::wire")]
//! struct Seat {
//!     row: u16,
//! }
//! ```
//!
//! The library is pinned, and is no longer maintained (RUSTSEC-2025-0141). Any implementation that passes the
//! golden vectors can replace it without a migration of data.

#[doc(hidden)]
pub mod fields;
pub mod frame;
#[doc(hidden)]
pub mod tags;
#[cfg(test)]
mod tests;
mod view;

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bincode::config::{Configuration, Fixint, Limit, LittleEndian};
use bincode::enc::write::SizeWriter;
pub use view::{ByteReader, ByteWriter, Truncated};

/// Re-exports of the serialisation library's derives and traits.
pub mod wire {
    pub use bincode::de::read::Reader;
    pub use bincode::de::{BorrowDecode, BorrowDecoder, Decode, Decoder};
    pub use bincode::enc::write::Writer;
    pub use bincode::enc::{Encode, Encoder};
    pub use bincode::{BorrowDecode as BorrowDecodeDerive, Decode as DecodeDerive, Encode as EncodeDerive};
    pub use bincode::{de, enc, error, impl_borrow_decode};
}

/// Maximum size of a decoded body, from the network or from disk, in bytes.
pub const BODY_BYTES_MAX: usize = 16 << 20;

/// A decoding error.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum CodecError {
    /// The bytes end early, name an unknown variant, or hold a value out of range.
    #[error("malformed body: {0}")]
    Malformed(String),
    /// Bytes remain after the value.
    #[error("{left} bytes left over after the value")]
    LeftOver {
        /// Bytes not used by the value.
        left: usize,
    },
    /// The body is longer than [`BODY_BYTES_MAX`].
    #[error("body of {bytes} bytes; at most {BODY_BYTES_MAX} are allowed")]
    TooLong {
        /// Length of the body.
        bytes: usize,
    },
}

const CONFIG: Configuration<LittleEndian, Fixint, Limit<BODY_BYTES_MAX>> =
    bincode::config::standard().with_little_endian().with_fixed_int_encoding().with_limit();

/// Encodes `value`.
///
/// # Panics
/// If the type's encoder fails, which none in this crate does.
pub fn encode<T: wire::Encode>(value: &T) -> Vec<u8> {
    // `bincode::encode_to_vec` does the same, but its own writer would instantiate each encoder again.
    let mut counter = wire::enc::EncoderImpl::new(SizeWriter::default(), CONFIG);
    if let Err(error) = value.encode(&mut counter) {
        panic!("the value cannot be encoded: {error}");
    }
    let mut bytes = Vec::with_capacity(counter.into_writer().bytes_written);
    encode_to(value, &mut bytes);
    bytes
}

/// Appends the encoding of `value` to `out`.
///
/// # Panics
/// As [`encode`].
pub fn encode_to<T: wire::Encode>(value: &T, out: &mut Vec<u8>) {
    if let Err(error) = bincode::encode_into_writer(value, Appender(out), CONFIG) {
        panic!("the value cannot be encoded: {error}");
    }
}

/// Passes the encoding of `value` to `writer`, piece by piece.
///
/// # Panics
/// If the type's encoder or the writer fails.
pub fn encode_with<T: wire::Encode>(value: &T, writer: impl wire::Writer) {
    if let Err(error) = bincode::encode_into_writer(value, writer, CONFIG) {
        panic!("the value cannot be encoded: {error}");
    }
}

struct Appender<'a>(&'a mut Vec<u8>);

impl wire::Writer for Appender<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), wire::error::EncodeError> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

/// Decodes a value that occupies all of `bytes`.
///
/// # Errors
/// [`CodecError`] if the input is too long, is malformed or has trailing bytes.
pub fn decode<T: wire::Decode<()>>(bytes: &[u8]) -> Result<T, CodecError> {
    decode_exact(bytes, |bytes| bincode::decode_from_slice(bytes, CONFIG))
}

/// Decodes like [`decode`], but borrows strings and byte slices from the input.
///
/// # Errors
/// As [`decode`].
pub fn decode_in_place<'a, T: wire::BorrowDecode<'a, ()>>(bytes: &'a [u8]) -> Result<T, CodecError> {
    decode_exact(bytes, |bytes| bincode::borrow_decode_from_slice(bytes, CONFIG))
}

/// Decodes a borrowed value from the front of `bytes` and advances `bytes` past it.
///
/// # Errors
/// [`CodecError::Malformed`].
pub fn take_in_place<'a, T: wire::BorrowDecode<'a, ()>>(bytes: &mut &'a [u8]) -> Result<T, CodecError> {
    let read = bincode::borrow_decode_from_slice(bytes, CONFIG);
    let (value, used) = read.map_err(|error| CodecError::Malformed(error.to_string()))?;
    *bytes = &bytes[used..];
    Ok(value)
}

/// Decodes a value from the front of `bytes` and advances `bytes` past it. The value may take
/// `BYTES_MAX` bytes instead of [`BODY_BYTES_MAX`].
///
/// # Errors
/// [`CodecError::Malformed`].
pub fn take_within<T: wire::Decode<()>, const BYTES_MAX: usize>(bytes: &mut &[u8]) -> Result<T, CodecError> {
    let read = bincode::decode_from_slice(bytes, CONFIG.with_limit::<BYTES_MAX>());
    let (value, used) = read.map_err(|error| CodecError::Malformed(error.to_string()))?;
    *bytes = &bytes[used..];
    Ok(value)
}

fn decode_exact<'a, T>(
    bytes: &'a [u8],
    read: impl Fn(&'a [u8]) -> Result<(T, usize), wire::error::DecodeError>,
) -> Result<T, CodecError> {
    if bytes.len() > BODY_BYTES_MAX {
        return Err(CodecError::TooLong { bytes: bytes.len() });
    }
    match read(bytes) {
        Ok((value, used)) if used == bytes.len() => Ok(value),
        Ok((_, used)) => Err(CodecError::LeftOver { left: bytes.len() - used }),
        Err(error) => Err(CodecError::Malformed(error.to_string())),
    }
}

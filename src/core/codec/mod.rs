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

#[doc(hidden)]
pub mod fields;
pub mod frame;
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

//! Compression and bounded decompression of a batch's records.

use std::io::Read;

use bytes::Bytes;

use super::{BatchError, EXPANDED_BYTES_MAX};
use crate::units::{u64_of, usize_of};

pub(super) fn expand(codec: i16, body: Bytes) -> Result<Bytes, BatchError> {
    let expanded = match codec {
        0 => return Ok(body),
        GZIP => read_bounded(flate2::bufread::MultiGzDecoder::new(&body[..])),
        2 => snappy(&body),
        3 => read_bounded(lz4_flex::frame::FrameDecoder::new(&body[..])),
        // The library refuses a window above 128 MiB, and touches no more of it than it has output.
        4 => zstd::Decoder::with_buffer(&body[..]).and_then(read_bounded),
        _ => return Err(BatchError::UnknownCodec),
    };
    let expanded = expanded
        .map_err(|error| BatchError::Invalid(format!("the records cannot be decompressed: {error}")))?;
    expanded.map(|bytes| bytes.into_boxed_slice().into()).ok_or_else(too_large)
}

pub(super) fn too_large() -> BatchError {
    BatchError::TooLarge(format!("a batch has at most {EXPANDED_BYTES_MAX} bytes after decompression"))
}

pub(super) fn gzip(body: &[u8]) -> Vec<u8> {
    let mut compressed = Vec::new();
    let mut encoder = flate2::bufread::GzEncoder::new(body, flate2::Compression::default());
    encoder.read_to_end(&mut compressed).expect("reading from memory cannot fail");
    compressed
}

/// Returns `None` if the output exceeds the limit.
fn read_bounded(decoder: impl Read) -> std::io::Result<Option<Vec<u8>>> {
    let mut out = Vec::new();
    decoder.take(u64_of(EXPANDED_BYTES_MAX + 1)).read_to_end(&mut out)?;
    Ok((out.len() <= EXPANDED_BYTES_MAX).then_some(out))
}

/// Reads one raw block, or the framing of snappy-java: a header, and blocks with their lengths.
fn snappy(mut body: &[u8]) -> std::io::Result<Option<Vec<u8>>> {
    let is_framed = body.starts_with(b"\x82SNAPPY\0") && body.split_off(..16).is_some();
    let mut out = Vec::new();
    while !body.is_empty() {
        let mut length = body.len();
        if is_framed {
            let mut prefix = [0; 4];
            body.read_exact(&mut prefix)?;
            length = usize_of(u32::from_be_bytes(prefix));
        }
        let block = body.split_off(..length).ok_or(std::io::ErrorKind::UnexpectedEof)?;
        let start = out.len();
        let more = snap::raw::decompress_len(block)?;
        if more > EXPANDED_BYTES_MAX - start {
            return Ok(None);
        }
        out.resize(start + more, 0);
        snap::raw::Decoder::new().decompress(block, &mut out[start..])?;
    }
    Ok(Some(out))
}

pub(super) const GZIP: i16 = 1;

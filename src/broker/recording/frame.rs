//! The preamble of a file and the header of a frame.

use twox_hash::XxHash3_64;

pub const FRAME_HEADER_BYTES: usize = 16;

/// Returns the bytes with which every file begins.
pub fn preamble() -> Vec<u8> {
    [&MAGIC[..], &VERSION.to_le_bytes()].concat()
}

/// Returns the header of a file's frame number `index`, counted from 0.
///
/// # Panics
/// If `body` is longer than any that a [`super::Batch`] yields.
pub fn frame_header(index: u64, body: &[u8]) -> [u8; FRAME_HEADER_BYTES] {
    let length = u32::try_from(body.len()).expect("a batch bounds the length of its frames");
    let mut header = [0; FRAME_HEADER_BYTES];
    header[..8].copy_from_slice(&checked_length(index, length));
    header[8..].copy_from_slice(&XxHash3_64::oneshot_with_seed(index, body).to_le_bytes());
    header
}

/// Returns the length of a frame's body, or `None` if it fails its checksum or exceeds the limit.
pub(super) fn body_bytes(index: u64, header: &[u8; FRAME_HEADER_BYTES]) -> Option<usize> {
    let length = u32::from_le_bytes(*header.first_chunk()?);
    let is_intact = header[..8] == checked_length(index, length);
    usize::try_from(length).ok().filter(|length| is_intact && *length <= FRAME_BYTES_MAX)
}

/// Returns the first half of a frame's header.
pub(super) fn checked_length(index: u64, length: u32) -> [u8; 8] {
    let checksum = XxHash3_64::oneshot_with_seed(index, &length.to_le_bytes());
    (checksum << 32 | u64::from(length)).to_le_bytes()
}

pub(super) const MAGIC: [u8; 8] = *b"CHRONREC";
pub(super) const VERSION: u32 = 1;
/// The longest body of a frame. The longest input is a read of a journal segment of 128 MiB.
pub(super) const FRAME_BYTES_MAX: usize = 160 << 20;

//! Reads into uninitialized memory, which is the same on all platforms.

use std::io;
use std::os::fd::AsFd;

use bytes::BytesMut;

/// Appends at most `bytes_max` bytes from `source` to `buffer`, and returns their number.
#[expect(unsafe_code, reason = "the kernel initializes the bytes")]
pub(crate) fn read_appending(
    source: impl AsFd,
    buffer: &mut BytesMut,
    bytes_max: usize,
) -> io::Result<usize> {
    buffer.reserve(bytes_max);
    let (filled, _) = rustix::io::read(source, &mut buffer.spare_capacity_mut()[..bytes_max])?;
    let count = filled.len();
    // SAFETY: the read has initialized this many bytes of the spare capacity.
    unsafe { buffer.set_len(buffer.len() + count) };
    Ok(count)
}

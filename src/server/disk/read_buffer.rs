//! Uninitialized, aligned buffers for direct reads, backed by huge pages where the system has them.

#![expect(unsafe_code, reason = "the kernel initializes the buffers")]

use std::fs::File;
use std::mem::MaybeUninit;
use std::{io, slice};

use bytes::Bytes;
use chronon_core::engine::BLOCK_BYTES;
use rustix::io::Errno;

use crate::platform::{collapse_pages, request_huge_pages};

/// An aligned, uninitialized buffer for the kernel to read into.
#[derive(Debug)]
pub struct Room {
    /// An empty vector whose spare capacity holds the buffer.
    memory: Vec<u8>,
    start: usize,
    bytes: usize,
    /// The number of initialized bytes.
    filled: usize,
}

impl Room {
    /// Allocates an uninitialized buffer of `bytes` bytes.
    pub fn new(bytes: usize) -> Self {
        let is_long = bytes >= HUGE_PAGE_BYTES;
        let align = if is_long { HUGE_PAGE_BYTES } else { BLOCK_BYTES };
        let memory: Vec<u8> = Vec::with_capacity(bytes + align);
        let start = memory.as_ptr().align_offset(align);
        let mut room = Self { memory, start, bytes, filled: 0 };
        if is_long {
            request_huge_pages(&mut room.spare()[..bytes - bytes % HUGE_PAGE_BYTES]);
        }
        room
    }

    /// Returns the whole buffer. Callers must not de-initialize the part that is filled.
    pub(super) fn spare(&mut self) -> &mut [MaybeUninit<u8>] {
        &mut self.memory.spare_capacity_mut()[self.start..self.start + self.bytes]
    }

    /// Fills the buffer from `file`, starting at `offset`.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error, or if the file ends early.
    pub fn fill(&mut self, file: &File, offset: u64) -> io::Result<()> {
        while self.filled < self.bytes {
            let from = offset + self.filled as u64;
            let left = self.filled..self.bytes;
            match rustix::io::pread(file, &mut self.spare()[left], from) {
                Ok(([], _)) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok((read, _)) => self.filled += read.len(),
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Returns the bytes read, without copying them.
    pub fn into_bytes(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

#[cfg(all(feature = "io_uring", target_os = "linux"))]
impl Room {
    /// Returns the size of the buffer in bytes.
    pub(super) fn capacity(&self) -> usize {
        self.bytes
    }

    /// Records that a read has filled the first `bytes` bytes.
    ///
    /// # Safety
    ///
    /// These bytes of [`Room::spare`] must be initialized.
    pub(super) unsafe fn set_filled(&mut self, bytes: usize) {
        self.filled = bytes;
    }
}

impl AsRef<[u8]> for Room {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: the kernel has initialized the first `filled` bytes, and nothing writes to them
        // any more.
        unsafe { slice::from_raw_parts(self.memory.as_ptr().add(self.start), self.filled) }
    }
}

/// Asks the kernel to back `bytes` with huge pages, so that the device needs fewer segments to
/// write them. Their address does not change.
pub fn lay_together(bytes: &[u8]) {
    let start = bytes.as_ptr().map_addr(|address| address - address % HUGE_PAGE_BYTES);
    let length = (bytes.as_ptr_range().end.addr() - start.addr()).next_multiple_of(HUGE_PAGE_BYTES);
    collapse_pages(start, length);
}

/// The size of a huge page.
pub(crate) const HUGE_PAGE_BYTES: usize = 2 << 20;

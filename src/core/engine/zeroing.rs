//! Decides which new files a disk fills with zeros, and which it only reserves.
//!
//! The first write to a reserved block also updates the file's metadata. That slows a small flush by two
//! thirds, while a large one gains more from not writing each block twice.

use super::disk::{DiskOp, FileId};
use crate::types::u64_of;

/// Unstable: follows the sizes of a disk's recent flushes.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default)]
pub struct Zeroing {
    /// The recent journal bytes in large flushes and in small ones. Both fade.
    large_bytes: u64,
    small_bytes: u64,
}

impl Zeroing {
    /// Takes note of an operation that is submitted.
    pub fn observe(&mut self, op: &DiskOp) {
        let DiskOp::Write { file: FileId::Segment(_), data, .. } = op else { return };
        let bytes = u64_of(data.bytes());
        // The zeros before a frontier are no flush.
        if bytes >= LARGE_FLUSH_BYTES && data.pieces().flatten().next() == Some(&0) {
            return;
        }
        *if bytes >= LARGE_FLUSH_BYTES { &mut self.large_bytes } else { &mut self.small_bytes } += bytes;
        if self.large_bytes + self.small_bytes > WINDOW_BYTES {
            self.large_bytes /= 2;
            self.small_bytes /= 2;
        }
    }

    /// Returns true if this file, allocated now, should be written with zeros.
    pub fn fills(self, file: FileId) -> bool {
        match file {
            FileId::Reserve | FileId::Snapshot(_) => false,
            FileId::Segment(_) => self.small_bytes >= self.large_bytes,
            FileId::Manifest | FileId::Archive { .. } => true,
        }
    }
}

const LARGE_FLUSH_BYTES: u64 = 12 << 10;
const WINDOW_BYTES: u64 = 16 << 20;

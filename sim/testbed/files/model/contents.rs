//! The bytes of one file, in sectors that copies share.

use std::ops::Range;
use std::sync::Arc;

pub(super) type Sector = Arc<[u8; SECTOR_BYTES]>;

/// A sparse file. A missing sector holds zeros.
#[derive(Clone, Debug, Default)]
pub(super) struct Contents {
    pub(super) len: u64,
    sectors: Vec<Option<Sector>>,
}

impl Contents {
    pub(super) fn sector(&self, index: usize) -> &[u8; SECTOR_BYTES] {
        match self.sectors.get(index) {
            Some(Some(sector)) => sector,
            _ => &[0; SECTOR_BYTES],
        }
    }

    /// Replaces a sector, and leaves the length alone.
    pub(super) fn put(&mut self, index: usize, sector: Sector) {
        if self.sectors.len() <= index {
            self.sectors.resize(index + 1, None);
        }
        self.sectors[index] = Some(sector);
    }

    /// Fills `buffer` up to the end of the file, and returns the number of bytes read.
    pub(super) fn read(&self, offset: u64, buffer: &mut [u8]) -> usize {
        let count = self.len.saturating_sub(offset).min(buffer.len() as u64) as usize;
        for piece in pieces(offset.min(self.len), count) {
            buffer[piece.in_buffer].copy_from_slice(&self.sector(piece.sector)[piece.in_sector]);
        }
        count
    }

    pub(super) fn set_len(&mut self, len: u64) {
        let shrinks = len < self.len;
        self.len = len;
        if shrinks {
            self.trim();
        }
    }

    /// Zeroes everything past the end, so that old bytes do not return when the file grows.
    pub(super) fn trim(&mut self) {
        let len = self.len as usize;
        self.sectors.truncate(len.div_ceil(SECTOR_BYTES));
        self.sectors.shrink_to_fit();
        if let Some(Some(sector)) = self.sectors.get_mut(len / SECTOR_BYTES) {
            Arc::make_mut(sector)[len % SECTOR_BYTES..].fill(0);
        }
    }
}

/// The part of a read or write that falls into one sector.
pub(super) struct Piece {
    pub(super) sector: usize,
    pub(super) in_sector: Range<usize>,
    pub(super) in_buffer: Range<usize>,
}

/// Splits a range of a file at the boundaries of sectors.
pub(super) fn pieces(offset: u64, count: usize) -> impl Iterator<Item = Piece> {
    let start = offset as usize;
    let end = start + count;
    (start / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES)).map(move |sector| {
        let base = sector * SECTOR_BYTES;
        let first = start.max(base);
        let last = end.min(base + SECTOR_BYTES);
        Piece { sector, in_sector: first - base..last - base, in_buffer: first - start..last - start }
    })
}

/// The unit that a disk writes atomically.
pub(crate) const SECTOR_BYTES: usize = 512;

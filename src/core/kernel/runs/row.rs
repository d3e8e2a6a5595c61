//! The rows of a table, as an application and the runs exchange them.

use alloc::vec::Vec;
use core::ops::Range;

use super::tuning::Tuning;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::u64_of;

/// The place of a row in its lane. Rows are sorted by position, and then by id.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct RowKey {
    /// The order of the lane, such as a due time.
    pub position: u64,
    /// No two rows of a table have the same id at a time. A counter takes the least memory.
    pub id: u64,
}

/// A row of a table.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Row<'a> {
    /// Its lane, below [`LANES`].
    pub lane: u8,
    /// Its place in that lane.
    pub key: RowKey,
    /// Its content, in an encoding that the application chooses.
    pub value: &'a [u8],
}

/// The hot rows that [`Tiered::list`](super::Tiered::list) offers for a run.
#[derive(Debug)]
pub struct RowBatch {
    pub(super) rows: Vec<ListedRow>,
    pub(super) values: Vec<u8>,
    /// The last row that was added or skipped.
    pub(super) last: Option<RowKey>,
    room: usize,
    visited: usize,
    value_bytes_max: usize,
}

#[derive(Debug)]
pub(super) struct ListedRow {
    pub key: RowKey,
    pub tags: [Option<u64>; 2],
    pub value: Range<usize>,
    /// The hot rows that it stands for.
    pub weight: usize,
}

/// A batch of larger rows has fewer.
const MEAN_VALUE_BYTES_MAX: usize = 256;

impl RowKey {
    pub(super) const FIRST: Self = Self { position: 0, id: 0 };
    pub(super) const LAST: Self = Self { position: u64::MAX, id: u64::MAX };

    pub(super) fn next(self) -> Option<Self> {
        match self.id.checked_add(1) {
            Some(id) => Some(Self { id, ..self }),
            None => Some(Self { position: self.position.checked_add(1)?, id: 0 }),
        }
    }
}

impl RowBatch {
    pub(super) fn after(last: Option<RowKey>, tuning: &Tuning) -> Self {
        Self {
            rows: Vec::new(),
            values: Vec::new(),
            last,
            room: tuning.listed_rows,
            visited: 0,
            value_bytes_max: VALUE_BYTES_MAX.max(tuning.piece_bytes / PIECE_SHARE).min(tuning.fitting_bytes),
        }
    }

    pub(super) fn listed(&self) -> u64 {
        self.rows.iter().map(|row| u64_of(row.weight)).sum()
    }

    pub(super) fn skipped(&self) -> u64 {
        u64_of(self.visited) - self.listed()
    }

    /// Returns true once the listing must stop. A later call continues it.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.visited >= self.room || self.values.len() >= self.room.saturating_mul(MEAN_VALUE_BYTES_MAX)
    }

    /// Adds the next row. [`Needs::tagged`](super::Needs::tagged) will find it by each of its tags, which are
    /// typically hashes of its names. A value above [`VALUE_BYTES_MAX`] may stay in memory.
    ///
    /// # Panics
    /// If the keys do not ascend.
    pub fn push(&mut self, key: RowKey, tags: [Option<u64>; 2], value: &[u8]) {
        self.push_joined(key, tags, value, 1);
    }

    /// Like [`Self::push`], for a row that joins `weight` hot ones.
    pub fn push_joined(&mut self, key: RowKey, tags: [Option<u64>; 2], value: &[u8], weight: usize) {
        self.skip(key);
        self.visited += weight - 1;
        if value.len() <= self.value_bytes_max {
            let start = self.values.len();
            self.values.extend_from_slice(value);
            self.rows.push(ListedRow { key, tags, value: start..self.values.len(), weight });
        }
    }

    /// Passes over a row that must stay in memory.
    ///
    /// # Panics
    /// If the keys do not ascend.
    #[inline]
    pub fn skip(&mut self, key: RowKey) {
        assert!(self.last < Some(key), "a lane lists its rows in ascending order");
        self.last = Some(key);
        self.visited += 1;
    }
}

/// The lanes of a table. Each is a sorted sequence of rows.
pub const LANES: u8 = 6;
/// The largest value that moves to disk on every node whose log entries may have 5 KiB. With the default size of pieces, values of up to 32 KiB do.
pub const VALUE_BYTES_MAX: usize = 2048;
/// A larger value may take the size of a piece divided by this.
const PIECE_SHARE: usize = 16;

//! A piece: the part of a run that one log entry holds. It has consecutive rows of one section.
//!
//! ```text
//! frame 0    the change that the entry makes, with the piece's shape
//! frame 1    the directory: the last key of each block, as two u64
//! then       the pages of the filter, if the section is the index
//! then       the blocks
//! ```
//!
//! The archive has a checksum for each frame, and reads it alone.
//!
//! A frame is a length as `u32`, and its content. Frame 0 is an encoded value, which begins with the table's id. A
//! change without a piece has only that frame. `block.rs` has the layout of a block.

use alloc::vec::Vec;

use super::block::put_row;
use super::row::RowKey;
use super::tuning::Tuning;
use super::{filter, varint};
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::Op;
use crate::types::slices::put_frame;

/// A sorted sequence of rows in a run. A run is written in this order.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(super) enum Section {
    /// A row's position is a stored tag, and its value is a [`Link`].
    Index,
    Lane(u8),
}

/// The place of a row in a run. A piece is known by that of its last row.
pub(super) type Place = (Section, RowKey);

/// The lane and the position of the row with an index row's id.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub(super) struct Link {
    pub lane: u8,
    pub position: u64,
}

/// The facts about a piece that a reader needs before it reads.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(super) struct Shape {
    pub section: Section,
    pub first: RowKey,
    pub last: RowKey,
    pub id_min: u64,
    pub id_max: u64,
    pub rows: u32,
    pub filter_pages: u32,
    pub blocks: u32,
}

/// A piece in the log.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(super) struct Piece {
    pub op: Op,
    pub bytes: u32,
    pub shape: Shape,
}

/// A piece that is not in the log yet.
#[derive(Clone, Debug)]
pub(super) struct NewPiece {
    pub shape: Shape,
    /// All frames but the first.
    pub frames: Vec<u8>,
}

#[derive(Clone, Debug)]
pub(super) struct PieceWriter {
    pub section: Section,
    block_bytes: usize,
    piece_bytes: usize,
    /// `None` until the first row.
    shape: Option<Shape>,
    directory: Vec<u8>,
    full_blocks: Vec<u8>,
    block: Vec<u8>,
    tags: Vec<u64>,
}

impl Link {
    pub(super) fn put(self, out: &mut Vec<u8>) {
        out.push(self.lane);
        varint::put(out, self.position);
    }

    pub(super) fn of(mut value: &[u8]) -> Self {
        let lane = value.split_off_first().copied();
        let (lane, position) = lane.zip(varint::take(&mut value)).expect("an index row holds a link");
        Self { lane, position }
    }
}

impl Shape {
    pub(super) fn place(&self) -> Place {
        (self.section, self.last)
    }

    pub(super) fn first_block_frame(&self) -> u32 {
        FIRST_FILTER_FRAME + self.filter_pages
    }

    pub(super) fn frame_count(&self) -> u32 {
        self.first_block_frame() + self.blocks
    }

    /// Returns the frame of the first block that has a row from `key` on.
    pub(super) fn block_frame(&self, directory: &[u8], key: RowKey) -> u32 {
        let last_keys = directory.as_chunks::<8>().0.as_chunks::<2>().0;
        let earlier = last_keys.partition_point(|[position, id]| {
            RowKey { position: u64::from_le_bytes(*position), id: u64::from_le_bytes(*id) } < key
        });
        self.first_block_frame() + u32::try_from(earlier).expect("a piece has few blocks")
    }
}

impl PieceWriter {
    pub(super) fn new(section: Section, tuning: &Tuning) -> Self {
        Self {
            section,
            block_bytes: tuning.block_bytes,
            piece_bytes: tuning.piece_bytes,
            shape: None,
            directory: Vec::new(),
            full_blocks: Vec::new(),
            block: Vec::new(),
            tags: Vec::new(),
        }
    }

    pub(super) fn is_full(&self) -> bool {
        let filter_bytes = self.tags.len() * filter::TAG_BYTES_IN_FILTER;
        self.directory.len() + self.full_blocks.len() + self.block.len() + filter_bytes >= self.piece_bytes
    }

    pub(super) fn push(&mut self, key: RowKey, value: &[u8]) {
        if !self.block.is_empty() && self.block.len() + value.len() + ROW_HEAD_BYTES > self.block_bytes {
            self.end_block();
        }
        let shape = self.shape.get_or_insert(Shape {
            section: self.section,
            first: key,
            last: key,
            id_min: key.id,
            id_max: key.id,
            rows: 0,
            filter_pages: 0,
            blocks: 0,
        });
        assert!(shape.rows == 0 || shape.last < key, "the rows of a section ascend");
        let previous = if self.block.is_empty() { RowKey::FIRST } else { shape.last };
        put_row(&mut self.block, previous, key, value);
        shape.last = key;
        shape.id_min = shape.id_min.min(key.id);
        shape.id_max = shape.id_max.max(key.id);
        shape.rows += 1;
        if self.section == Section::Index {
            self.tags.push(key.position);
        }
    }

    /// Returns the rows so far as a piece, if there are any, and begins the next one.
    pub(super) fn take(&mut self) -> Option<NewPiece> {
        self.end_block();
        let mut shape = self.shape.take()?;
        let pages = filter::build(&self.tags, self.block_bytes);
        shape.filter_pages = u32::try_from(pages.len()).expect("a piece has few pages");
        let mut frames = Vec::new();
        put_frame(&mut frames, &self.directory);
        pages.iter().for_each(|page| put_frame(&mut frames, page));
        frames.extend_from_slice(&self.full_blocks);
        self.directory.clear();
        self.full_blocks.clear();
        self.tags.clear();
        Some(NewPiece { shape, frames })
    }

    fn end_block(&mut self) {
        let Some(shape) = &mut self.shape else { return };
        shape.blocks += 1;
        self.directory.extend(shape.last.position.to_le_bytes());
        self.directory.extend(shape.last.id.to_le_bytes());
        put_frame(&mut self.full_blocks, &self.block);
        self.block.clear();
    }
}

pub(super) const DIRECTORY_FRAME: u32 = 1;
pub(super) const FIRST_FILTER_FRAME: u32 = 2;
/// The most that a row and its frame take beside the value.
const ROW_HEAD_BYTES: usize = 26;

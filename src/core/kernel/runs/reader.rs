//! Gets the blocks of runs from memory, and lists those that the node must read from its archive.
//!
//! A reader keeps the blocks that were read for it, so it ends however small the cache is.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use super::cache::BlockCache;
use super::piece::Piece;
use crate::types::slices::{EXCERPT_RUNS_MAX, ItemPlace, ItemRun, frame_contents};
use crate::types::{Op, usize_of};

/// The places in memory that may have a block.
pub(crate) struct Source<'a> {
    pub cache: &'a mut BlockCache,
    /// Returns the payload of a committed entry that is in memory.
    pub log: &'a dyn Fn(Op) -> Option<Bytes>,
}

/// The reads of one search, merge or move.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reads {
    /// The blocks that have arrived, by op and frame.
    held: BTreeMap<(Op, u32), Bytes>,
    held_bytes: usize,
    /// The owner waits while there are any.
    missing: Vec<ItemRun>,
    request: Request,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum Request {
    #[default]
    Unsent,
    /// The node's token for the read.
    Sent(u64),
    Failed,
}

/// A block is not in memory. The [`Reads`] list it, unless they have enough for this round.
#[derive(Clone, Copy, Debug)]
pub(super) struct Missing;

pub(super) struct Reader<'a, 'b> {
    pub source: &'a mut Source<'b>,
    pub reads: &'a mut Reads,
}

impl Reads {
    pub(crate) fn is_waiting(&self) -> bool {
        !self.missing.is_empty()
    }

    pub(crate) fn is_unsent(&self) -> bool {
        self.is_waiting() && self.request == Request::Unsent
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.request == Request::Failed
    }

    pub(crate) fn awaits(&self, token: u64) -> bool {
        self.request == Request::Sent(token)
    }

    pub(crate) fn missing(&self) -> &[ItemRun] {
        &self.missing
    }

    pub(crate) fn send(&mut self, token: u64) {
        assert!(self.is_unsent(), "a round has one request");
        self.request = Request::Sent(token);
        // A row takes at most five rounds, which read less than this. So each gets its blocks between two purges.
        if self.held_bytes > HELD_BYTES_MAX {
            self.held.clear();
            self.held_bytes = 0;
        }
    }

    /// Takes consecutive frames of a piece.
    pub(crate) fn take(&mut self, op: Op, first: u32, frames: &Bytes, mut cache: Option<&mut BlockCache>) {
        for (frame, block) in (first..).zip(frame_contents(frames)) {
            cache.iter_mut().for_each(|cache| cache.insert(op, frame, &block));
            self.held_bytes += block.len();
            self.held.insert((op, frame), block);
        }
    }

    pub(crate) fn fail(&mut self) {
        self.request = Request::Failed;
    }

    /// Lets the owner go on. It asks again for the blocks that it still lacks.
    pub(crate) fn end_round(&mut self) {
        self.missing.clear();
        self.request = Request::Unsent;
    }

    pub(super) fn has_enough(&self) -> bool {
        self.missing.len() >= EXCERPT_RUNS_MAX
    }
}

impl Reader<'_, '_> {
    /// Returns a frame of a piece. If it must be read, up to `frames_max` are read with it.
    pub(super) fn block(&mut self, piece: &Piece, frame: u32, frames_max: u32) -> Result<Bytes, Missing> {
        let op = piece.op;
        if let Some(block) =
            self.source.cache.get(op, frame).or_else(|| self.reads.held.get(&(op, frame)).cloned())
        {
            return Ok(block);
        }
        if let Some(payload) = (self.source.log)(op) {
            let block = frame_contents(&payload).nth(usize_of(frame.into())).expect("a piece has its frames");
            self.source.cache.insert(op, frame, &block);
            return Ok(block);
        }
        let first = ItemPlace { op, index: 0, item: frame };
        if !self.reads.has_enough() && !self.reads.missing.iter().any(|wanted| wanted.contains(first)) {
            self.reads
                .missing
                .push(ItemRun { first, count: frames_max.min(piece.shape.frame_count() - frame) });
        }
        Err(Missing)
    }
}

const HELD_BYTES_MAX: usize = 12 << 20;

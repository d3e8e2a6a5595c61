//! The blocks of runs that a replica keeps in memory. The clock algorithm chooses those that go.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::types::{Op, usize_of};

#[derive(Clone, Debug, Default)]
pub(crate) struct BlockCache {
    /// By the op of their piece, and then by frame. Filters are among the first frames, so most lists are short.
    pieces: BTreeMap<Op, Vec<Option<Cached>>>,
    /// The next to go is first.
    clock: VecDeque<(Op, u32)>,
    bytes: usize,
    bytes_max: usize,
}

#[derive(Clone, Debug)]
struct Cached {
    block: Bytes,
    is_used: bool,
}

impl BlockCache {
    pub(crate) fn resize(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
        self.make_room(0);
    }

    pub(super) fn get(&mut self, op: Op, frame: u32) -> Option<Bytes> {
        let cached = self.slot(op, frame)?.as_mut()?;
        cached.is_used = true;
        Some(cached.block.clone())
    }

    /// Keeps a copy, because a slice would keep its whole entry or read in memory.
    pub(super) fn insert(&mut self, op: Op, frame: u32, block: &[u8]) {
        let is_cached = self.slot(op, frame).is_some_and(|slot| slot.is_some());
        if is_cached || cost(block) > self.bytes_max {
            return;
        }
        self.make_room(cost(block));
        let frames = self.pieces.entry(op).or_default();
        let index = usize_of(frame.into());
        frames.resize(frames.len().max(index + 1), None);
        frames[index] = Some(Cached { block: Bytes::copy_from_slice(block), is_used: false });
        self.clock.push_back((op, frame));
        self.bytes += cost(block);
        assert!(self.bytes <= self.bytes_max, "the cache stays within its size");
    }

    pub(crate) fn retain(&mut self, is_wanted: impl Fn(Op) -> bool) {
        self.pieces.retain(|op, _| is_wanted(*op));
        self.clock.retain(|(op, _)| self.pieces.contains_key(op));
        self.bytes = self.pieces.values().flatten().flatten().map(|cached| cost(&cached.block)).sum();
    }

    fn make_room(&mut self, bytes: usize) {
        while self.bytes + bytes > self.bytes_max {
            let (op, frame) = self.clock.pop_front().expect("a cache that is too large has a block");
            let slot = self.slot(op, frame).expect("the clock lists the cached blocks");
            match slot.take_if(|cached| !core::mem::take(&mut cached.is_used)) {
                Some(cached) => {
                    self.bytes -= cost(&cached.block);
                    self.trim(op);
                }
                None => self.clock.push_back((op, frame)),
            }
        }
    }

    fn trim(&mut self, op: Op) {
        let frames = self.pieces.get_mut(&op).expect("the piece has just had a block");
        while frames.pop_if(|last| last.is_none()).is_some() {}
        frames.shrink_to(2 * frames.len());
        if frames.is_empty() {
            self.pieces.remove(&op);
        }
    }

    fn slot(&mut self, op: Op, frame: u32) -> Option<&mut Option<Cached>> {
        self.pieces.get_mut(&op)?.get_mut(usize_of(frame.into()))
    }
}

fn cost(block: &[u8]) -> usize {
    block.len() + OVERHEAD_BYTES
}

/// A block's slot, its place in the clock, and its allocation.
const OVERHEAD_BYTES: usize = 128;

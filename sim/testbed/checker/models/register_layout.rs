//! Builds a linearization of a register history: orders its blocks (groups of operations) in time,
//! and finds gaps for failed compare-and-sets.
//!
//! [`super::register_zones`] defines blocks and argues why this order is a linearization.

use super::operations::{Held, RegisterOp, UNSET};
use super::sort::sort_by_times;
use crate::checker::model::Timed;

/// The reason why no order was found.
pub enum Stop {
    /// These operations are not linearizable.
    Conflict(Vec<usize>),
    /// The algorithm cannot decide: a value is written twice, or a failed compare-and-set fits no
    /// gap.
    Undecided,
}

/// A chain of values that the register holds without interruption.
pub struct Block {
    /// The first value of the chain.
    pub value: Held,
    /// Its operations, in order.
    pub order: Vec<usize>,
    /// The earliest response of its operations, or 0 for the unset register.
    pub first_end: u64,
    /// The latest invocation of its operations.
    pub last_begin: u64,
    /// A subset of its operations that shows when the register must hold it.
    pub core: Vec<usize>,
}

/// The placement of all blocks in time.
pub struct Layout {
    /// Blocks that must be held throughout an interval, in order.
    held: Vec<Block>,
    /// Blocks that need only an instant, each with that instant and a flag that [`Self::make_room`]
    /// chose it.
    moments: Vec<(Block, (u64, u8), bool)>,
}

impl Layout {
    /// Places the blocks. Returns a conflict if two of them must be held at once.
    pub fn new(blocks: Vec<Block>) -> Result<Self, Stop> {
        let conflict = |one: &Block, other: &Block| {
            Stop::Conflict(one.core.iter().chain(&other.core).copied().collect())
        };
        let (mut held, single): (Vec<Block>, Vec<Block>) =
            blocks.into_iter().partition(|block| block.first_end <= block.last_begin);
        held.sort_by_key(|block| (block.first_end, block.last_begin));
        if let Some(pair) = held.windows(2).find(|pair| pair[1].first_end <= pair[0].last_begin) {
            return Err(conflict(&pair[0], &pair[1]));
        }
        let mut layout = Self { held, moments: Vec::with_capacity(single.len()) };
        for block in single {
            // Use the block's latest instant, or the instant before the interval that covers it.
            let moment = match layout.held_at(block.first_end) {
                Some(piece) if piece.first_end <= block.last_begin => return Err(conflict(piece, &block)),
                Some(piece) => (piece.first_end, 0),
                None => (block.first_end, 0),
            };
            layout.moments.push((block, moment, false));
        }
        layout.moments.sort_by_key(|(block, _, _)| block.last_begin);
        Ok(layout)
    }

    /// Returns the block that must be held at `time`.
    fn held_at(&self, time: u64) -> Option<&Block> {
        let after = self.held.partition_point(|piece| piece.first_end <= time);
        after.checked_sub(1).map(|at| &self.held[at]).filter(|piece| time <= piece.last_begin)
    }

    /// Returns the operations of all blocks, in order.
    pub fn order(&self) -> Vec<usize> {
        let moments = self.moments.iter().map(|(block, moment, _)| (*moment, block));
        let held = self.held.iter().map(|block| ((block.first_end, 1), block));
        let mut placed: Vec<((u64, u8), &Block)> = moments.chain(held).collect();
        // Blocks at the same instant may come in any order.
        sort_by_times(&mut placed, |((at, rank), _)| (*at, u64::from(*rank)));
        placed.into_iter().flat_map(|(_, block)| block.order.iter().copied()).collect()
    }

    /// Tries to move a block of another value into the interval of each unplaced operation. Returns
    /// true if any block moved.
    pub fn make_room(&mut self, operations: &[Timed<RegisterOp>], unplaced: &[(usize, Held)]) -> bool {
        let mut has_moved = false;
        for &(index, value) in unplaced {
            let begin = operations[index].invoked;
            let end = end(operations, index);
            let open = self.moments.partition_point(|(block, _, _)| block.last_begin < end);
            let found =
                self.moments[..open].iter().enumerate().rev().take(MOVABLE_MAX).find_map(|(at, moved)| {
                    let (block, _, is_chosen) = moved;
                    if *is_chosen || block.value == value {
                        return None;
                    }
                    let earliest = begin.max(block.last_begin);
                    let moment = self.held_at(earliest).map_or(earliest, |piece| piece.last_begin);
                    (moment < end.min(block.first_end)).then_some((at, moment))
                });
            if let Some((at, moment)) = found {
                self.moments[at].1 = (moment, 2);
                self.moments[at].2 = true;
                has_moved = true;
            }
        }
        has_moved
    }
}

/// The gaps of an order: one before its first operation, and one after each operation.
pub struct Gaps {
    /// The register's value in each gap.
    values: Vec<Held>,
    /// For each gap, the next gap with a different value.
    changes: Vec<usize>,
    /// The earliest start of each gap. `ends` has the latest end.
    begins: Vec<u64>,
    ends: Vec<u64>,
}

impl Gaps {
    /// Computes the gaps of `order`, a list of indexes into `operations`.
    pub fn new(operations: &[Timed<RegisterOp>], order: &[usize]) -> Self {
        let mut values = vec![UNSET];
        let mut begins = vec![0];
        for &index in order {
            let value = match operations[index].op {
                RegisterOp::Write(value) | RegisterOp::Swap(_, value) => value,
                _ => values[values.len() - 1],
            };
            values.push(value);
            begins.push(operations[index].invoked.max(begins[begins.len() - 1]));
        }
        let mut ends = vec![u64::MAX; values.len()];
        let mut changes = vec![values.len(); values.len()];
        for at in (0..order.len()).rev() {
            ends[at] = end(operations, order[at]).min(ends[at + 1]);
            changes[at] = if values[at] == values[at + 1] { changes[at + 1] } else { at + 1 };
        }
        Self { values, changes, begins, ends }
    }

    /// Returns the first gap from `least` on that overlaps `begin..end` and does not hold `value`.
    pub fn find(&self, least: usize, begin: u64, end: u64, value: Held) -> Option<usize> {
        let mut gap = least.max(self.ends.partition_point(|latest| *latest <= begin));
        if self.values.get(gap) == Some(&value) {
            gap = self.changes[gap];
        }
        (gap < self.values.len() && self.begins[gap] < end).then_some(gap)
    }
}

fn end(operations: &[Timed<RegisterOp>], index: usize) -> u64 {
    operations[index].returned.unwrap_or(u64::MAX)
}

/// Maximum number of blocks examined to make room for one operation.
const MOVABLE_MAX: usize = 2000;

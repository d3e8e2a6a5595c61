//! The commit index: the highest op of a log that is known to be committed.

use core::fmt;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::Op;
use crate::types::notation::{Notation, NotationError, Scanner};

/// The highest op known to be committed.
///
/// `None` means that nothing is known, not even that the group exists. `At(0)` means that the
/// genesis is committed and nothing later is known to be.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum CommitIndex {
    /// Nothing is known.
    #[default]
    None,
    /// Every op up to and including this one is committed.
    At(Op),
}

impl CommitIndex {
    /// Returns true if `op` is known to be committed.
    pub fn covers(self, op: Op) -> bool {
        self >= Self::At(op)
    }

    /// Returns the op, or the genesis if nothing is known. The genesis is committed by definition.
    pub fn op_or_genesis(self) -> Op {
        match self {
            Self::None => Op::GENESIS,
            Self::At(op) => op,
        }
    }

    /// Encodes the index for fixed binary layouts: 0 for `None`, otherwise the op plus one.
    pub fn to_layout(self) -> u64 {
        match self {
            Self::None => 0,
            Self::At(op) => op.get() + 1,
        }
    }

    /// Decodes a value from [`CommitIndex::to_layout`].
    pub fn from_layout(layout: u64) -> Self {
        match layout.checked_sub(1) {
            None => Self::None,
            Some(op) => Self::At(Op::new(op)),
        }
    }
}

impl Notation for CommitIndex {
    fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("-"),
            Self::At(op) => op.show(f),
        }
    }
    fn scan(scanner: &mut Scanner<'_>) -> Result<Self, NotationError> {
        Ok(match Option::<Op>::scan(scanner)? {
            None => Self::None,
            Some(op) => Self::At(op),
        })
    }
}

notation_text!(CommitIndex);

//! The folded form of a partition's decisions, which old answers and snapshots hold.
//!
//! Its enums could not gain a variant, so each later outcome is a refusal that no other cause produces.

use alloc::vec::Vec;

use crate::events::api::answer::Published;
use crate::events::api::error::Refusal;
use chronon_core::codec::wire::error::EncodeError;
use chronon_core::codec::wire::{Encode, Encoder};

pub(super) struct Folded<'a>(pub &'a Published);

impl<'a> Folded<'a> {
    pub(super) fn all(results: &'a [Published]) -> Vec<Self> {
        results.iter().map(Self).collect()
    }
}

impl Encode for Folded<'_> {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let refusal = match self.0 {
            Published::Accepted { .. } | Published::Duplicate { .. } => return self.0.encode(encoder),
            Published::KeyMoved => Refusal::NameTooLong { what: MOVED.into(), max: 0 },
            Published::Refused(refusal) => refusal.clone().folded(),
        };
        (REFUSED, refusal).encode(encoder)
    }
}

impl Refusal {
    /// Returns the refusal that stands for this one in the folded form.
    pub(in crate::events) fn folded(self) -> Self {
        match self {
            Self::IdInTransaction => Self::TooManyIds { max: u64::MAX },
            Self::TooManyStaged => Self::TooManyPending { max: u64::MAX },
            other => other,
        }
    }

    /// Reverses [`Self::folded`].
    pub(in crate::events) fn unfolded(self) -> Self {
        match self {
            Self::TooManyIds { max: u64::MAX } => Self::IdInTransaction,
            Self::TooManyPending { max: u64::MAX } => Self::TooManyStaged,
            other => other,
        }
    }
}

/// The meta key under which schema 2 keeps the exact key, headers and timestamp of a Kafka record.
pub const RECORD_META_KEY: &str = "\0chronon-record";
/// Under schema 2, this many bytes of that pair's value do not count against the limit of the meta.
pub(super) const RECORD_META_BYTES_MAX: usize = 700 << 10;

/// The index of a refusal.
const REFUSED: u32 = 2;
const MOVED: &str = "a key that a split has moved";

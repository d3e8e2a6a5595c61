//! The fault plan: the kind, target, time and duration of each fault, fixed as plain data before
//! the run.

pub(crate) mod draw;
pub(crate) mod kind;

use chronon_core::engine::{BLOCK_BYTES, DiskOp, FileId};

pub use draw::PlanShape;

pub use crate::env::disk::Misread;

/// The way in which stored data is corrupted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Damage {
    /// One bit is flipped.
    Bit,
    /// A 512-byte sector is overwritten.
    Sector,
    /// A 4096-byte block is overwritten.
    Block,
    /// A lost write: the disk acknowledged the data but never stored it.
    Lost,
    /// A misdirected write: other data of the same kind replaces it.
    Stray,
    /// One block is unreadable.
    Unreadable,
}

impl Damage {
    /// Every variant with its name in scenarios.
    pub const WORDS: [(Self, &'static str); 6] = [
        (Self::Bit, "bit"),
        (Self::Sector, "sector"),
        (Self::Block, "block"),
        (Self::Lost, "lost"),
        (Self::Stray, "stray"),
        (Self::Unreadable, "unreadable"),
    ];

    /// Returns true if the damage is confined to one block.
    pub fn leaves_a_block(self) -> bool {
        !matches!(self, Self::Lost | Self::Stray)
    }

    /// Returns the size in bytes of the unit that the damage affects.
    pub fn piece_bytes(self) -> usize {
        match self {
            Self::Bit => 1,
            Self::Sector => 512,
            Self::Block | Self::Unreadable | Self::Lost | Self::Stray => BLOCK_BYTES,
        }
    }

    /// Returns the name used in scenarios.
    pub fn word(self) -> &'static str {
        let known = Self::WORDS.into_iter().find(|(damage, _)| *damage == self);
        known.expect("every variant of this enum must be listed in its table of names").1
    }
}

/// A filter for the disk operations that a fault counts. Most operations are on the journal, so a
/// fault must target other files to hit them.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Aim {
    /// All operations.
    Any,
    /// Operations on the manifest.
    Manifest,
    /// Operations on snapshot files.
    Snapshot,
    /// Operations on journal segments.
    Segment,
    /// Operations on archive chunks.
    Archive,
}

impl Aim {
    /// Every variant except `Any`, with its name in scenarios.
    pub const WORDS: [(Self, &'static str); 4] = [
        (Self::Manifest, "manifest"),
        (Self::Snapshot, "snapshot"),
        (Self::Segment, "segment"),
        (Self::Archive, "archive"),
    ];

    /// Returns true if `op` matches the filter.
    pub fn takes(self, op: &DiskOp) -> bool {
        let file = match op {
            DiskOp::Allocate { file, .. }
            | DiskOp::Put { file, .. }
            | DiskOp::Write { file, .. }
            | DiskOp::Read { file, .. } => Some(file),
            DiskOp::Barrier { .. } => None,
        };
        match self {
            Self::Any => true,
            Self::Manifest => matches!(file, Some(FileId::Manifest)),
            Self::Snapshot => matches!(file, Some(FileId::Snapshot(_))),
            Self::Segment => matches!(file, Some(FileId::Segment(_))),
            Self::Archive => matches!(file, Some(FileId::Archive { .. })),
        }
    }

    /// Returns the name used in scenarios, or `None` for `Any`.
    pub fn word(self) -> Option<&'static str> {
        Self::WORDS.into_iter().find(|(aim, _)| *aim == self).map(|(_, word)| word)
    }
}

#[cfg(test)]
mod tests {
    use chronon_core::engine::{DiskOp, DiskOpId, FileId};
    use chronon_core::types::GroupId;

    use super::Aim;

    #[test]
    fn a_fault_target_matches_the_operations_on_its_file() {
        let id = DiskOpId(1);
        let chunk = FileId::Archive { group: GroupId::new(1), number: 3 };
        let ops = [FileId::Manifest, FileId::Snapshot(3), FileId::Segment(3), chunk].map(|file| {
            let data = Vec::new().into();
            DiskOp::Write { id, file, offset: 0, data }
        });
        let taken = |aim: Aim| ops.each_ref().map(|op| aim.takes(op));
        assert_eq!(taken(Aim::Any), [true, true, true, true]);
        assert_eq!(taken(Aim::Manifest), [true, false, false, false]);
        assert_eq!(taken(Aim::Snapshot), [false, true, false, false]);
        assert_eq!(taken(Aim::Segment), [false, false, true, false]);
        assert_eq!(taken(Aim::Archive), [false, false, false, true]);
        assert!(Aim::Any.takes(&DiskOp::Barrier { id }) && !Aim::Manifest.takes(&DiskOp::Barrier { id }));
    }
}

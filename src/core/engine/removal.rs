//! A [`Removal`] as an operation of the disk: an allocation of 0 bytes, in which the highest chunk
//! number stands for a whole archive.

use core::ops::RangeInclusive;

use super::disk::{DiskOp, DiskOpId, FileId, Removal};
use crate::types::GroupId;

impl Removal {
    /// Returns the removal that a [`DiskOp::Allocate`] with these fields stands for, if any.
    pub fn of_allocation(file: FileId, bytes: u64) -> Option<Self> {
        (bytes == 0).then(|| Self::of(file))
    }

    /// Returns the removal that frees `file`.
    pub(super) fn of(file: FileId) -> Self {
        match file {
            FileId::Archive { group, .. } if file == FileId::whole_archive(group) => Self::Archive(group),
            FileId::Archive { group, number } => Self::Chunks { group, last: number },
            FileId::Manifest | FileId::Segment(_) | FileId::Snapshot(_) | FileId::Reserve => Self::File(file),
        }
    }

    pub(super) fn into_op(self, id: DiskOpId) -> DiskOp {
        let file = match self {
            Self::File(file) => file,
            Self::Chunks { group, last } => FileId::Archive { group, number: last },
            Self::Archive(group) => FileId::whole_archive(group),
        };
        DiskOp::Allocate { id, file, bytes: 0 }
    }
}

impl FileId {
    /// Returns the chunk whose removal removes the whole archive of a dropped group. That removal is
    /// durable once it completes, and the group's chunks may be created again after it.
    pub const fn whole_archive(group: GroupId) -> Self {
        Self::Archive { group, number: u64::MAX }
    }

    /// Returns the files that allocating this one with `bytes` bytes replaces. Removing an archive
    /// chunk also removes all older chunks of its group.
    pub fn replaced_with(self, bytes: u64) -> RangeInclusive<Self> {
        match self {
            Self::Archive { group, .. } if bytes == 0 => Self::Archive { group, number: 0 }..=self,
            _ => self..=self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{DiskOp, DiskOpId, FileId, GroupId, Removal};

    #[test]
    fn each_removal_is_the_allocation_that_disks_expect() {
        let group = GroupId::new(4);
        let id = DiskOpId(1);
        for (removal, file) in [
            (Removal::File(FileId::Segment(2)), FileId::Segment(2)),
            (Removal::Chunks { group, last: 7 }, FileId::Archive { group, number: 7 }),
            (Removal::Archive(group), FileId::Archive { group, number: u64::MAX }),
        ] {
            assert_eq!(removal.into_op(id), DiskOp::Allocate { id, file, bytes: 0 });
            assert_eq!(Removal::of_allocation(file, 0), Some(removal));
            assert_eq!(Removal::of_allocation(file, 4096), None);
        }
    }
}

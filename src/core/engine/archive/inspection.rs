//! Offline verification of every chunk in a group's archive.

use alloc::vec::Vec;

use super::{ArchiveMeta, archive_file, open};
use crate::engine::disk::FileId;
use crate::engine::disk::ReadFile;
use crate::types::{GroupId, Op, Timestamp};

/// A chunk that the archive should contain.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct InspectedChunk {
    /// The archive's group.
    pub group: GroupId,
    /// The chunk number.
    pub number: u64,
    /// The chunk's contents, or `None` if it is missing or corrupt.
    pub holds: Option<InspectedRun>,
}

/// The range of entries in an intact chunk.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct InspectedRun {
    /// The op of the first entry.
    pub first: Op,
    /// The op of the last entry.
    pub last: Op,
    /// The consensus time of the last entry.
    pub last_time: Timestamp,
    /// Length of the file.
    pub bytes: u64,
}

/// Verifies an archive's chunks, newest first, each against the link in a later chunk. A chunk that
/// no readable chunk links to counts as lost.
pub(in crate::engine) fn inspect_archive(
    meta: &ArchiveMeta,
    read: &mut impl FnMut(FileId) -> Option<ReadFile>,
) -> Vec<InspectedChunk> {
    let group = meta.group;
    let mut names = Vec::from([meta.newest]);
    let mut chunks = Vec::new();
    for number in (meta.first..=meta.newest.number).rev() {
        names.retain(|name| name.number <= number);
        let name = names.first().copied().filter(|name| name.number == number);
        let file = read(archive_file(group, number)).unwrap_or_default();
        let head = open(group, &file.bytes).filter(|head| Some(head.name) == name);
        let holds = head.as_ref().map(|head| InspectedRun {
            first: head.first_op,
            last: head.name.last_op,
            last_time: head.name.last_time,
            bytes: head.name.bytes,
        });
        chunks.push(InspectedChunk { group, number, holds });
        if let Some(head) = head {
            names = head.earlier;
        }
    }
    chunks
}

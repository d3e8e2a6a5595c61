//! Offline verification of every chunk in a group's archive.

use alloc::vec::Vec;
use core::ops::RangeInclusive;

use bytes::Bytes;

use super::{ArchiveMeta, ChunkName, open};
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

/// The verification of one archive.
struct Walk {
    group: GroupId,
    numbers: RangeInclusive<u64>,
    /// The names that the last intact chunk links to, newest first.
    names: Vec<ChunkName>,
    chunks: Vec<InspectedChunk>,
}

/// Verifies each archive's chunks, newest first, each against the link in a later chunk. A chunk that
/// no readable chunk links to counts as lost.
///
/// All archives go back in time together, because chunks of the same age borrow from the same segments.
pub(in crate::engine) fn inspect_archives(
    metas: &[ArchiveMeta],
    read: &mut impl FnMut((GroupId, u64)) -> Bytes,
) -> Vec<InspectedChunk> {
    let walk = |meta: &ArchiveMeta| Walk {
        group: meta.group,
        numbers: meta.first..=meta.newest.number,
        names: Vec::from([meta.newest]),
        chunks: Vec::new(),
    };
    let mut walks: Vec<Walk> = metas.iter().map(walk).collect();
    let next_time = |walk: &&mut Walk| walk.names.first().map(|name| name.last_time);
    while let Some(walk) = walks.iter_mut().filter(|walk| !walk.numbers.is_empty()).max_by_key(next_time)
        && let Some(number) = walk.numbers.next_back()
    {
        walk.verify(number, &read((walk.group, number)));
    }
    walks.into_iter().flat_map(|walk| walk.chunks).collect()
}

impl Walk {
    fn verify(&mut self, number: u64, chunk: &Bytes) {
        self.names.retain(|name| name.number <= number);
        let name = self.names.first().copied().filter(|name| name.number == number);
        let head = open(self.group, chunk).filter(|head| Some(head.name) == name);
        let holds = head.as_ref().map(|head| InspectedRun {
            first: head.first_op,
            last: head.name.last_op,
            last_time: head.name.last_time,
            bytes: head.name.bytes,
        });
        self.chunks.push(InspectedChunk { group: self.group, number, holds });
        if let Some(head) = head {
            self.names = head.earlier;
        }
    }
}

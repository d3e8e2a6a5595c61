//! How long an archive is: so many chunks, and more while the application refers to what the oldest of them hold.

use alloc::collections::BTreeMap;

use super::{ArchiveMeta, ChunkName};
use crate::types::{GroupId, Op};

/// An archive that is longer than it was to be.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Overlong {
    /// What it has too much lies below this op, and the application refers to some of it.
    pub below: Op,
    /// So many chunks.
    pub chunks: u64,
}

/// What tells the length of each archive.
#[derive(Clone, Debug, Default)]
pub(in crate::engine) struct Lengths {
    /// The first op that the application of a group refers to.
    needed: BTreeMap<GroupId, Op>,
    /// With which op a chunk ends, as far as that is known.
    ends: BTreeMap<(GroupId, u64), Op>,
}

/// Chunks that go when one comes: so an archive that was overlong grows shorter.
const DROPPED_FOR_EACH: u64 = 2;

impl Lengths {
    /// From here on the application needs the log of `group`; `None` when it needs nothing of it.
    pub(in crate::engine) fn need(&mut self, group: GroupId, from: Option<Op>) {
        match from {
            Some(from) => self.needed.insert(group, from),
            None => self.needed.remove(&group),
        };
    }

    /// Chunks have these names.
    pub(super) fn learn(&mut self, group: GroupId, names: &[ChunkName]) {
        self.ends.extend(names.iter().map(|name| ((group, name.number), name.last_op)));
    }

    /// The last op of a chunk, if it is known.
    pub(super) fn end(&self, group: GroupId, number: u64) -> Option<Op> {
        self.ends.get(&(group, number)).copied()
    }

    /// The number and last op of each chunk of `meta` whose end is known, oldest first.
    pub(super) fn known_ends(&self, meta: &ArchiveMeta) -> impl Iterator<Item = (u64, Op)> {
        let ends = self.ends.range((meta.group, meta.first)..=(meta.group, meta.newest.number));
        ends.map(|((_, number), end)| (*number, *end))
    }

    /// What is older than the first chunk of `meta` is not kept.
    pub(super) fn forget_below(&mut self, meta: &ArchiveMeta) {
        self.ends.retain(|(group, number), _| *group != meta.group || *number >= meta.first);
    }

    /// The same archive with one chunk more.
    pub(super) fn with(
        &self,
        before: Option<&ArchiveMeta>,
        group: GroupId,
        newest: ChunkName,
        chunks_max: u32,
    ) -> ArchiveMeta {
        let follows = before.filter(|before| before.newest.number + 1 == newest.number);
        let first = follows.map_or(newest.number, |before| before.first);
        let least = least(newest.number, chunks_max);
        let free = self.free(group, first, least).min(first + DROPPED_FOR_EACH);
        ArchiveMeta { group, first: first.max(free), newest }
    }

    /// What an archive has too much of.
    pub(in crate::engine) fn overlong(&self, meta: &ArchiveMeta, chunks_max: u32) -> Option<Overlong> {
        let least = least(meta.newest.number, chunks_max);
        let last = *self.ends.get(&(meta.group, least.checked_sub(1)?))?;
        let is_needed = self.needed.get(&meta.group).is_some_and(|needed| *needed <= last);
        let chunks = least.checked_sub(meta.first).filter(|chunks| *chunks > 0 && is_needed)?;
        Some(Overlong { below: last.next(), chunks })
    }

    /// A chunk whose head tells where others end that are too many once there is one more, if that is not known: where the last of
    /// them ends, and then the first.
    pub(super) fn tells_ends(&self, meta: &ArchiveMeta, chunks_max: u32) -> Option<u64> {
        let least = least(meta.newest.number + 1, chunks_max);
        let is_told = |behind: &u64| {
            *behind > meta.first
                && *behind <= meta.newest.number
                && !self.ends.contains_key(&(meta.group, behind - 1))
        };
        [least, (meta.first + 1).min(least)].into_iter().find(is_told)
    }

    /// The first chunk from `first` on, and below `least`, behind which something is needed.
    pub(super) fn free(&self, group: GroupId, first: u64, least: u64) -> u64 {
        let Some(needed) = self.needed.get(&group) else { return least };
        if first >= least {
            return first;
        }
        let mut ends = self.ends.range((group, first)..(group, least)).rev();
        ends.find(|(_, end)| **end < *needed).map_or(first, |((_, number), _)| number + 1)
    }
}

/// The first chunk of an archive of so many, which ends with `newest`.
fn least(newest: u64, chunks_max: u32) -> u64 {
    (newest + 1).saturating_sub(u64::from(chunks_max)).max(1)
}

//! Archive retention by length. An archive retains a configured number of chunks, plus any older
//! ones that the application still refers to.
//!
//! The length is `CHUNKS` of `format --archive CHUNK_BYTES:CHUNKS`. An application whose `keeps_history` is false,
//! such as the event database, keeps only the chunks from its `oldest_referenced_op` on. For it, the length only
//! says when compaction copies more to free chunks. It ends no event's retention.

use super::{ArchiveMeta, ChunkName};
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::sorted::SortedMap;
use crate::types::{GroupId, Op};

/// The excess of an archive that is over its length limit.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Overlong {
    /// All excess entries are below this op. The application refers to some of them.
    pub below: Op,
    /// Number of excess chunks.
    pub chunks: u64,
}

/// The data that determines each archive's oldest retained chunk.
#[derive(Clone, Debug, Default)]
pub(in crate::engine) struct Lengths {
    /// The oldest op that each group's application refers to.
    needed: SortedMap<GroupId, Op>,
    /// The last op of each chunk, for the chunks where it is known.
    ends: SortedMap<(GroupId, u64), Op>,
}

/// Maximum number of chunks dropped per chunk added. It is above 1, so that an excess shrinks.
const DROPPED_FOR_EACH: u64 = 2;

impl Lengths {
    /// Records the oldest op that the application of `group` needs, or `None` if it needs none.
    pub(in crate::engine) fn need(&mut self, group: GroupId, from: Option<Op>) {
        match from {
            Some(from) => self.needed.insert(group, from),
            None => self.needed.remove(&group),
        };
    }

    pub(super) fn forget(&mut self, group: GroupId) {
        self.needed.remove(&group);
        self.ends.retain(|(of, _), _| *of != group);
    }

    /// Records the last ops of these chunks.
    pub(super) fn learn(&mut self, group: GroupId, names: &[ChunkName]) {
        self.ends.extend(names.iter().map(|name| ((group, name.number), name.last_op)));
    }

    /// Returns the last op of a chunk, if it is known.
    pub(super) fn end(&self, group: GroupId, number: u64) -> Option<Op> {
        self.ends.get(&(group, number)).copied()
    }

    /// Returns the number and last op of each chunk of `meta` whose end is known, oldest first.
    pub(super) fn known_ends(&self, meta: &ArchiveMeta) -> impl Iterator<Item = (u64, Op)> {
        let ends = self.ends.range((meta.group, meta.first)..=(meta.group, meta.newest.number));
        ends.map(|((_, number), end)| (*number, *end))
    }

    /// Forgets the chunks older than the first chunk of `meta`.
    pub(super) fn forget_below(&mut self, meta: &ArchiveMeta) {
        self.ends.retain(|(group, number), _| *group != meta.group || *number >= meta.first);
    }

    /// Returns the archive after appending `newest` and applying retention.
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

    /// Returns the archive's excess, if references keep it over its limit.
    pub(in crate::engine) fn overlong(&self, meta: &ArchiveMeta, chunks_max: u32) -> Option<Overlong> {
        let least = least(meta.newest.number, chunks_max);
        let last = *self.ends.get(&(meta.group, least.checked_sub(1)?))?;
        let is_needed = self.needed.get(&meta.group).is_some_and(|needed| *needed <= last);
        let chunks = least.checked_sub(meta.first).filter(|chunks| *chunks > 0 && is_needed)?;
        Some(Overlong { below: last.next(), chunks })
    }

    /// Returns the chunk whose head to read next, to learn the ends of the chunks that one more
    /// append would put over the limit. Looks for the end of the newest such chunk first, then of
    /// the oldest.
    pub(super) fn next_head_for_ends(&self, meta: &ArchiveMeta, chunks_max: u32) -> Option<u64> {
        let least = least(meta.newest.number + 1, chunks_max);
        let is_told = |behind: &u64| {
            *behind > meta.first
                && *behind <= meta.newest.number
                && !self.ends.contains_key(&(meta.group, behind - 1))
        };
        [least, (meta.first + 1).min(least)].into_iter().find(is_told)
    }

    /// Returns the oldest chunk to retain, between `first` and `least`. All earlier chunks are
    /// known to be unreferenced.
    pub(super) fn free(&self, group: GroupId, first: u64, least: u64) -> u64 {
        let Some(needed) = self.needed.get(&group) else { return least };
        if first >= least {
            return first;
        }
        let mut ends = self.ends.range((group, first)..(group, least)).rev();
        ends.find(|(_, end)| **end < *needed).map_or(first, |((_, number), _)| number + 1)
    }
}

/// Returns the first chunk of an archive of `chunks_max` chunks that ends with `newest`.
fn least(newest: u64, chunks_max: u32) -> u64 {
    (newest + 1).saturating_sub(u64::from(chunks_max)).max(1)
}

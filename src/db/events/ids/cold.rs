//! The names of a table that are on disk. They count like the others, but only an admitted name can be found.

use core::ops::Bound;

use super::{Ids, Named};
use crate::events::name::NameHash;
use chronon_core::types::{u64_of, usize_of};

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct ColdIds {
    pub names: u64,
    /// The names of finished events among them.
    pub finished: u64,
    /// The first of those by offset.
    pub oldest: Option<Named>,
}

impl Ids {
    /// Returns the finished events in memory after an offset, each with the name that it holds.
    pub(in crate::events) fn hot_finished(
        &self,
        after: Option<u64>,
    ) -> impl Iterator<Item = (u64, NameHash)> {
        let from = after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        self.ended.range(from).map(|(offset, name)| (*offset, *name))
    }

    pub(in crate::events) fn hot_finished_count(&self) -> u64 {
        u64_of(self.ended.len())
    }

    /// Returns the number of names that must come from disk, so that the first `count` finished ones are in memory.
    pub(in crate::events) fn lacking_finished(&self, count: u64) -> u64 {
        let Some(cold) = self.cold.oldest else { return 0 };
        let before = self.hot_finished(None).take_while(|(offset, _)| *offset < cold.offset);
        count - u64_of(before.take(usize_of(count)).count())
    }

    /// Removes a name from memory, without forgetting it.
    pub(in crate::events) fn evict(&mut self, name: NameHash) {
        let named = self.names.remove(&name).expect("only a name in memory is evicted");
        self.cold.names += 1;
        if named.fate.is_end() {
            self.ended.remove(&named.offset);
            self.cold.finished += 1;
        }
    }

    /// Reverses [`Self::evict`].
    pub(in crate::events) fn admit(&mut self, name: NameHash, named: Named) {
        self.cold.names -= 1;
        self.cold.finished -= u64::from(named.fate.is_end());
        self.note_end(name, &named);
        let other = self.names.insert(name, named);
        assert!(other.is_none(), "a name is either in memory or on disk");
    }

    /// Returns the first finished event, if it is on disk.
    pub(super) fn oldest_if_cold(&self) -> Option<&Named> {
        self.cold
            .oldest
            .as_ref()
            .filter(|cold| self.ended.first().is_none_or(|(offset, _)| cold.offset < *offset))
    }
}

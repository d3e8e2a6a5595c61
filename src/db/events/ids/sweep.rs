//! Forgets the names whose window has passed, behind one whose window has not.
//!
//! The table forgets finished names in the order of their offsets. An event that was scheduled far ahead ends late, and so
//! would hold back the names of all later events. A *sweep* walks past such names, a few steps for each publish.

use alloc::vec::Vec;

use super::{Ids, Named};
use crate::events::name::NameHash;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Nanos, TimeReset, Timestamp};

#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum Sweep {
    /// The next one begins half a window after this time.
    Ended(Timestamp),
    /// It goes on after this offset.
    After(u64),
}

impl Default for Sweep {
    fn default() -> Self {
        Self::Ended(Timestamp::default())
    }
}

impl Sweep {
    pub(in crate::events) fn reset_time(&mut self, reset: TimeReset) {
        if let Self::Ended(at) = self {
            reset.clamp(at);
        }
    }

    pub(in crate::events) fn may_begin(self, now: Timestamp, window: Nanos) -> bool {
        matches!(self, Self::Ended(at) if now.since(at).as_nanos() > window.as_nanos() / 2)
    }
}

impl Ids {
    /// Looks at up to `most` further names. A sweep ends at the first one that was accepted within the window.
    pub(in crate::events) fn sweep_further(&mut self, now: Timestamp, window: Nanos, most: usize) {
        let after = match self.sweep {
            Sweep::After(offset) => Some(offset),
            Sweep::Ended(_) if self.sweep.may_begin(now, window) => None,
            Sweep::Ended(_) => return,
        };
        let mut visited = self.finished_after(after, most);
        let old_count =
            visited.iter().take_while(|(_, named)| now.since(named.accepted_at) >= window).count();
        visited.truncate(old_count);
        if old_count < most {
            self.sweep = Sweep::Ended(now);
        } else if let Some((_, last)) = visited.last() {
            self.sweep = Sweep::After(last.offset);
        }
        for (name, _) in visited.iter().filter(|(_, named)| named.is_over(now, window)) {
            self.free(*name);
        }
    }

    /// Returns the names whose window has passed, among the first `scanned_max` finished ones.
    pub(in crate::events) fn over_among_first(
        &self,
        now: Timestamp,
        window: Nanos,
        scanned_max: usize,
    ) -> impl Iterator<Item = NameHash> + use<> {
        let first = self.finished_after(None, scanned_max).into_iter();
        first.filter(move |(_, named)| named.is_over(now, window)).map(|(name, _)| name)
    }

    /// The entry must have admitted these names.
    fn finished_after(&self, after: Option<u64>, count: usize) -> Vec<(NameHash, Named)> {
        let entry = |(_, name)| (name, *self.get(name).expect("a finished name is in the table"));
        self.hot_finished(after).take(count).map(entry).collect()
    }
}

//! The notices of failures that wait for a broker to publish them.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::PersistentMap;
use crate::events::api::job_calls::Notice;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Notices {
    pub(super) counts: NoticeCounts,
    pub(super) by_number: PersistentMap<u64, Notice>,
    /// The failure topic and the number of each. A topic that takes no events must not hold up the others.
    by_target: PersistentMap<(String, u64), ()>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::events) struct NoticeCounts {
    /// No number is used twice, because it is part of the notice's message id.
    next_number: u64,
    /// The notices that found no room since the last one that did.
    dropped: u64,
}

impl Notices {
    pub(in crate::events) fn is_empty(&self) -> bool {
        self.by_number.is_empty()
    }

    /// Queues a notice. If too many wait, the next one that fits reports the loss.
    pub(in crate::events) fn push(&mut self, mut notice: Notice) {
        if self.by_number.len() >= NOTICES_MAX {
            self.counts.dropped += 1;
            return;
        }
        notice.dropped_before = core::mem::take(&mut self.counts.dropped);
        self.restore(self.counts.next_number, notice);
        self.counts.next_number += 1;
    }

    pub(in crate::events) fn remove(&mut self, number: u64) {
        if let Some(notice) = self.by_number.remove(&number) {
            self.by_target.remove(&(notice.target, number));
        }
    }

    /// Returns the oldest notices for each failure topic, with their numbers.
    pub(in crate::events) fn oldest(&self) -> Vec<(u64, &Notice)> {
        let mut oldest = Vec::new();
        let mut from = (String::new(), 0);
        while oldest.len() < PAGE_MAX
            && let Some(((target, _), ())) = self.by_target.ceiling(&from)
        {
            let keys = self.by_target.range(Bound::Included(&from)).map(|(key, ())| key);
            let numbers = keys.take_while(|key| key.0 == *target).take(TARGET_PAGE_MAX).map(|key| key.1);
            oldest.extend(numbers.filter_map(|number| Some((number, self.by_number.get(&number)?))));
            from = (target.clone(), u64::MAX);
        }
        oldest
    }

    pub(super) fn restore(&mut self, number: u64, notice: Notice) {
        self.by_target.insert((notice.target.clone(), number), ());
        self.by_number.insert(number, notice);
    }

    pub(super) fn forget_any(&mut self) -> bool {
        let first = self.by_number.first().map(|(number, _)| *number);
        first.inspect(|number| self.remove(*number)).is_some()
    }
}

/// As many as a consumer group keeps dead letters by default.
const NOTICES_MAX: usize = 100_000;
const TARGET_PAGE_MAX: usize = 64;
/// With the longest texts, a page has less than 3 MiB.
const PAGE_MAX: usize = 2048;

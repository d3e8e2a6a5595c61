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
    /// The number of notices for each failure topic that has any.
    target_counts: PersistentMap<String, usize>,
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
        if self.by_number.len() >= NOTICES_MAX && !self.make_room_for(&notice.target) {
            self.counts.dropped += 1;
            return;
        }
        notice.dropped_before = core::mem::take(&mut self.counts.dropped);
        self.restore(self.counts.next_number, notice);
        self.counts.next_number += 1;
    }

    /// Drops a notice of the failure topic that has the most, unless `target` has its share. Returns true if it has dropped one.
    fn make_room_for(&mut self, target: &String) -> bool {
        let own_count = self.target_counts.get(target).copied().unwrap_or(0);
        if own_count >= NOTICES_MAX / self.target_counts.len() {
            return false;
        }
        let (fullest, _) = self.target_counts.iter().max_by_key(|(_, count)| **count).expect("notices wait");
        let (&(_, number), ()) = self.by_target.ceiling(&(fullest.clone(), 0)).expect("it has a notice");
        let earlier = self.by_number.get(&number).map_or(0, |notice| notice.dropped_before);
        self.counts.dropped += earlier + 1;
        self.remove(number);
        true
    }

    pub(in crate::events) fn remove(&mut self, number: u64) {
        let Some(Notice { target, .. }) = self.by_number.remove(&number) else { return };
        let count = self.target_counts.get_mut(&target).expect("each notice is counted");
        *count -= 1;
        if *count == 0 {
            self.target_counts.remove(&target);
        }
        self.by_target.remove(&(target, number));
    }

    /// Returns the oldest notices for each failure topic, with their numbers.
    pub(in crate::events) fn oldest(&self) -> Vec<(u64, &Notice)> {
        let mut oldest = Vec::new();
        let mut from = (String::new(), 0);
        let share = (PAGE_MAX / self.target_counts.len().max(1)).max(TARGET_PAGE_MIN);
        while oldest.len() < PAGE_MAX
            && let Some(((target, _), ())) = self.by_target.ceiling(&from)
        {
            let keys = self.by_target.range(Bound::Included(&from)).map(|(key, ())| key);
            let numbers = keys.take_while(|key| key.0 == *target).take(share).map(|key| key.1);
            oldest.extend(numbers.filter_map(|number| Some((number, self.by_number.get(&number)?))));
            from = (target.clone(), u64::MAX);
        }
        oldest
    }

    pub(super) fn restore(&mut self, number: u64, notice: Notice) {
        let count = self.target_counts.get(&notice.target).copied().unwrap_or(0);
        self.target_counts.insert(notice.target.clone(), count + 1);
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
const TARGET_PAGE_MIN: usize = 64;
/// With the longest texts, a page has less than 3 MiB.
const PAGE_MAX: usize = 2048;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::api::job_calls::NoticeSubject;
    use crate::types::Timestamp;

    fn notice(target: &str) -> Notice {
        Notice {
            target: target.into(),
            group: String::new(),
            at: Timestamp::default(),
            why: String::new(),
            subject: NoticeSubject::PausedEndpoint,
            dropped_before: 0,
        }
    }

    #[test]
    fn a_failure_topic_that_takes_nothing_leaves_room_for_the_others() {
        let mut notices = Notices::default();
        (0..NOTICES_MAX + 5).for_each(|_| notices.push(notice("missing")));
        assert_eq!(notices.oldest().len(), PAGE_MAX);
        (0..3).for_each(|_| notices.push(notice("working")));
        let page = notices.oldest();
        let own = page.iter().filter(|(_, notice)| notice.target == "working");
        assert_eq!(Vec::from_iter(own.map(|(_, notice)| notice.dropped_before)), [6, 1, 1]);
        assert_eq!(notices.by_number.len(), NOTICES_MAX);
    }
}

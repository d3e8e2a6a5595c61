//! The notices of failures that wait for a broker to publish them.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;

use crate::events::api::job_values::{Notice, NoticeSubject, WrittenNotice};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::types::Timestamp;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Notices {
    pub(super) counts: NoticeCounts,
    pub(super) by_number: PersistentMap<u64, Notice>,
    /// The failure topic and the number of each. A topic that takes no events must not hold up the others.
    by_target: PersistentMap<(String, u64), ()>,
    /// The number of notices for each failure topic that has any.
    target_counts: PersistentMap<String, usize>,
    /// The message ids of the notices that come from a backup. A resumed restore brings them again.
    restored_ids: PersistentMap<String, ()>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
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
        if written(&notice).is_none() {
            notice.dropped_before = core::mem::take(&mut self.counts.dropped);
        }
        self.restore(self.counts.next_number, notice);
        self.counts.next_number += 1;
    }

    /// Queues a notice from a backup, unless it already waits.
    pub(in crate::events) fn push_restored(&mut self, written: WrittenNotice, now: Timestamp) {
        if !self.restored_ids.contains_key(&written.message_id) {
            self.push(Notice {
                target: written.target.clone(),
                group: String::new(),
                at: now,
                why: String::new(),
                subject: NoticeSubject::Restored(written.into()),
                dropped_before: 0,
            });
        }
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
        let Some(notice) = self.by_number.remove(&number) else { return };
        if let Some(written) = written(&notice) {
            self.restored_ids.remove(&written.message_id);
        }
        let target = notice.target;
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
        let mut page_weight = 0;
        while page_weight < PAGE_MAX
            && let Some(((target, _), ())) = self.by_target.ceiling(&from)
        {
            let keys = self.by_target.range(Bound::Included(&from)).map(|(key, ())| key);
            let numbers = keys.take_while(|key| key.0 == *target).map(|key| key.1);
            let own =
                leading(numbers.filter_map(|number| Some((number, self.by_number.get(&number)?))), share);
            page_weight += own.iter().map(|(_, notice)| weight(notice)).sum::<usize>();
            oldest.extend(own);
            from = (target.clone(), u64::MAX);
        }
        oldest
    }

    /// Returns a page of notices from this number on.
    pub(in crate::events) fn page_from(&self, number: u64) -> Vec<(u64, &Notice)> {
        let later = self.by_number.range(Bound::Included(&number));
        leading(later.map(|(number, notice)| (*number, notice)), PAGE_MAX)
    }

    pub(super) fn restore(&mut self, number: u64, notice: Notice) {
        let count = self.target_counts.get(&notice.target).copied().unwrap_or(0);
        self.target_counts.insert(notice.target.clone(), count + 1);
        self.by_target.insert((notice.target.clone(), number), ());
        if let Some(written) = written(&notice) {
            self.restored_ids.insert(written.message_id.clone(), ());
        }
        self.by_number.insert(number, notice);
    }

    pub(super) fn forget_any(&mut self) -> bool {
        let first = self.by_number.first().map(|(number, _)| *number);
        first.inspect(|number| self.remove(*number)).is_some()
    }
}

fn written(notice: &Notice) -> Option<&WrittenNotice> {
    if let NoticeSubject::Restored(written) = &notice.subject { Some(written) } else { None }
}

/// Returns the number of ordinary notices whose room in a page this one takes.
fn weight(notice: &Notice) -> usize {
    1 + written(notice).map_or(0, |written| written.body.len() / WEIGHT_BYTES)
}

/// Returns the first notices, until their weights reach `most`.
fn leading<'a>(rows: impl Iterator<Item = (u64, &'a Notice)>, most: usize) -> Vec<(u64, &'a Notice)> {
    let mut total = 0;
    let has_room = |(_, notice): &(u64, &Notice)| {
        let has_room = total < most;
        total += weight(notice);
        has_room
    };
    rows.take_while(has_room).collect()
}

/// They stay in memory. The dead letter of a dropped notice is kept, and the next notice reports the gap.
const NOTICES_MAX: usize = 100_000;
const TARGET_PAGE_MIN: usize = 64;
/// With the longest texts, a page has less than 3 MiB.
const PAGE_MAX: usize = 2048;
const WEIGHT_BYTES: usize = 512;

#[cfg(test)]
mod tests {
    use super::*;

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

    #[test]
    fn a_restored_notice_waits_once_and_long_ones_shorten_a_page() {
        let mut notices = Notices::default();
        for number in (0..1000).chain(0..1000) {
            let written = WrittenNotice {
                target: "failures".into(),
                message_id: alloc::format!("{number}"),
                kind: String::new(),
                body: "x".repeat(7 * WEIGHT_BYTES),
            };
            notices.push_restored(written, Timestamp::default());
        }
        assert_eq!(notices.by_number.len(), 1000);
        assert_eq!(notices.oldest().len(), PAGE_MAX / 8);
        assert_eq!([0, 900, 1000].map(|number| notices.page_from(number).len()), [PAGE_MAX / 8, 100, 0]);
        while notices.forget_any() {}
        assert!(notices.restored_ids.is_empty());
    }
}

//! The order of events that wait on disk, in a few bytes of memory each.
//!
//! A page stores each entry as its difference from the one before:
//!
//! ```text
//! short  form and step of the sequence number | step of the order, unless the form implies it
//! long   form | step of the sequence number | step of the order | step of the name
//! ```
//!
//! A snapshot keeps the pages as they are, so their bounds are equal on all replicas.

use alloc::vec::Vec;
use core::iter;
use core::ops::Bound;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::kernel::runs::varint;
use chronon_core::types::Timestamp;

/// A sorted set of entries. Cloning it takes constant time.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct PackedQueue {
    /// By their last entries. `None` while the queue is empty, so that it allocates nothing.
    pages: Option<PersistentMap<Queued, Page>>,
    len: usize,
}

/// The place of an event in a queue.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Queued {
    /// The ordering key or the flow, in a queue that has a part for each.
    pub name: u64,
    /// A time or a position that ranks before the sequence number.
    pub order: u64,
    pub seq: u64,
}

#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Page(Vec<u8>);

#[derive(Clone, Copy)]
struct Entries<'a> {
    previous: Queued,
    rest: &'a [u8],
}

impl Queued {
    pub(in crate::events) fn by_seq(seq: u64) -> Self {
        Self::by_name(0, seq)
    }

    pub(in crate::events) fn by_name(name: u64, seq: u64) -> Self {
        Self { name, order: 0, seq }
    }

    pub(in crate::events) fn by_time(at: Timestamp, seq: u64) -> Self {
        Self { name: 0, order: at.as_nanos(), seq }
    }

    pub(in crate::events) fn time(self) -> Timestamp {
        Timestamp::from_nanos(self.order)
    }
}

impl PackedQueue {
    #[inline]
    pub(in crate::events) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(in crate::events) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(in crate::events) fn first(&self) -> Option<Queued> {
        self.pages.as_ref()?.first()?.1.entries().next()
    }

    #[inline]
    pub(in crate::events) fn first_of(&self, name: u64) -> Option<Queued> {
        self.ceiling(Queued::by_name(name, 0)).filter(|entry| entry.name == name)
    }

    pub(in crate::events) fn contains(&self, entry: Queued) -> bool {
        self.ceiling(entry) == Some(entry)
    }

    pub(in crate::events) fn iter(&self) -> impl Iterator<Item = Queued> {
        self.from(Queued::default())
    }

    pub(in crate::events) fn from(&self, from: Queued) -> impl Iterator<Item = Queued> {
        let pages = self.pages.iter().flat_map(move |pages| pages.range(Bound::Included(&from)));
        pages.flat_map(|(_, page)| page.entries()).skip_while(move |entry| *entry < from)
    }

    /// # Panics
    /// If the queue has the entry.
    pub(in crate::events) fn insert(&mut self, entry: Queued) {
        let pages = self.pages.get_or_insert_default();
        let last = pages.ceiling(&entry).or_else(|| pages.last()).map_or(entry, |(last, _)| *last);
        let mut page = pages.remove(&last).unwrap_or_default();
        page.insert(entry);
        if page.0.len() > PAGE_BYTES_MAX {
            let entries: Vec<Queued> = page.entries().collect();
            let (lower, upper) = entries.split_at(entries.len() / 2);
            pages.insert(lower[lower.len() - 1], Page::of(lower.iter().copied()));
            page = Page::of(upper.iter().copied());
        }
        pages.insert(last.max(entry), page);
        self.len += 1;
    }

    /// # Panics
    /// If the queue lacks the entry.
    pub(in crate::events) fn remove(&mut self, entry: Queued) {
        let pages = self.pages.as_mut().expect(IS_QUEUED);
        let last = *pages.ceiling(&entry).expect(IS_QUEUED).0;
        let page = pages.get_mut(&last).expect("the page was just found");
        page.remove(entry);
        if entry == last || page.0.len() < PAGE_BYTES_MIN {
            let mut page = pages.remove(&last).expect("the page was just found");
            let next = pages.ceiling(&last).filter(|(_, next)| page.0.len() + next.0.len() <= PAGE_BYTES_MAX);
            if let Some((_, next)) = next {
                page = Page::of(page.entries().chain(next.entries()));
            }
            if let Some(last) = page.last() {
                pages.insert(last, page);
            }
        }
        self.len -= 1;
        if self.is_empty() {
            self.pages = None;
        }
    }

    /// Returns the pages that follow the one whose last entry is `after`.
    pub(in crate::events) fn saved(&self, after: Option<Queued>) -> impl Iterator<Item = Page> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.pages.iter().flat_map(move |pages| pages.range(from.as_ref())).map(|(_, page)| page.clone())
    }

    pub(in crate::events) fn restore(&mut self, page: Page) {
        let Some(last) = page.last() else { return };
        let pages = self.pages.get_or_insert_default();
        let end = pages.last().map(|(end, _)| *end);
        if end.into_iter().chain(page.entries()).is_sorted() {
            self.len += page.entries().count();
            pages.insert(last, page);
        } else {
            // A reset of the time has made some times equal.
            page.entries().for_each(|entry| self.insert(entry));
        }
    }

    #[inline]
    fn ceiling(&self, from: Queued) -> Option<Queued> {
        self.pages.as_ref()?.ceiling(&from)?.1.entries().find(|entry| *entry >= from)
    }
}

impl Page {
    pub(in crate::events) fn last(&self) -> Option<Queued> {
        self.entries().last()
    }

    /// Changes the times in a saved page of a queue that is ordered by time.
    pub(in crate::events) fn change_times(&mut self, change: impl Fn(&mut Timestamp)) {
        *self = Self::of(self.entries().map(|entry| {
            let mut at = entry.time();
            change(&mut at);
            Queued::by_time(at, entry.seq)
        }));
    }

    fn of(entries: impl Iterator<Item = Queued>) -> Self {
        let mut bytes = encode(Queued::default(), entries);
        bytes.shrink_to_fit();
        Self(bytes)
    }

    fn entries(&self) -> Entries<'_> {
        Entries { previous: Queued::default(), rest: &self.0 }
    }

    fn insert(&mut self, entry: Queued) {
        let before = self.seek(entry);
        let mut after = before;
        let next = after.next();
        assert!(next != Some(entry), "event {} has one place in a queue", entry.seq);
        *self = self.spliced(before, iter::once(entry).chain(next), after);
    }

    fn remove(&mut self, entry: Queued) {
        let before = self.seek(entry);
        let mut after = before;
        assert!(after.next() == Some(entry), "{IS_QUEUED}");
        let next = after.next();
        *self = self.spliced(before, next.into_iter(), after);
    }

    /// Returns the entries from `from` on.
    fn seek(&self, from: Queued) -> Entries<'_> {
        let mut entries = self.entries();
        let mut ahead = entries;
        while ahead.next().is_some_and(|entry| entry < from) {
            entries = ahead;
        }
        entries
    }

    /// Returns the page with other entries between two positions. The last entry before `after` must stay.
    fn spliced(
        &self,
        before: Entries<'_>,
        entries: impl Iterator<Item = Queued>,
        after: Entries<'_>,
    ) -> Self {
        let start = &self.0[..self.0.len() - before.rest.len()];
        Self([start, &encode(before.previous, entries), after.rest].concat())
    }
}

impl Iterator for Entries<'_> {
    type Item = Queued;

    #[inline]
    fn next(&mut self) -> Option<Queued> {
        let head = varint::take(&mut self.rest)?;
        let form = head % FORMS;
        let seq_step = unfold(if form == LONG { varint::take(&mut self.rest)? } else { head / FORMS });
        let order_step = match form {
            SAME_ORDER => 0,
            ORDER_IN_STEP => seq_step,
            _ => unfold(varint::take(&mut self.rest)?),
        };
        let name_step = if form == LONG { varint::take(&mut self.rest)? } else { 0 };
        let Queued { name, order, seq } = self.previous;
        self.previous = Queued {
            name: name.wrapping_add(name_step),
            order: order.wrapping_add(order_step),
            seq: seq.wrapping_add(seq_step),
        };
        Some(self.previous)
    }
}

/// Returns the sequence numbers of two sorted parts of a queue, in the order of the whole.
pub(in crate::events) fn merged(
    hot: impl Iterator<Item = Queued>,
    cold: impl Iterator<Item = Queued>,
) -> impl Iterator<Item = u64> {
    let mut hot = hot.peekable();
    let mut cold = cold.peekable();
    let entries = iter::from_fn(move || match (hot.peek(), cold.peek()) {
        (Some(next_hot), Some(next_cold)) if next_cold < next_hot => cold.next(),
        (Some(_), _) => hot.next(),
        (None, _) => cold.next(),
    });
    entries.map(|entry| entry.seq)
}

fn encode(mut previous: Queued, entries: impl Iterator<Item = Queued>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for entry in entries {
        let seq_step = entry.seq.wrapping_sub(previous.seq);
        let order_step = entry.order.wrapping_sub(previous.order);
        let form = match order_step {
            _ if entry.name != previous.name || fold(seq_step) > u64::MAX / FORMS => LONG,
            0 => SAME_ORDER,
            _ if order_step == seq_step => ORDER_IN_STEP,
            _ => NEW_ORDER,
        };
        if form == LONG {
            varint::put(&mut bytes, form);
            varint::put(&mut bytes, fold(seq_step));
        } else {
            varint::put(&mut bytes, fold(seq_step) * FORMS + form);
        }
        if form >= NEW_ORDER {
            varint::put(&mut bytes, fold(order_step));
        }
        if form == LONG {
            varint::put(&mut bytes, entry.name.wrapping_sub(previous.name));
        }
        previous = entry;
    }
    bytes
}

/// Zigzag encoding: a small step in either direction becomes a small number.
fn fold(step: u64) -> u64 {
    step << 1 ^ (step >> 63).wrapping_neg()
}

fn unfold(folded: u64) -> u64 {
    folded >> 1 ^ (folded & 1).wrapping_neg()
}

const SAME_ORDER: u64 = 0;
const ORDER_IN_STEP: u64 = 1;
const NEW_ORDER: u64 = 2;
const LONG: u64 = 3;
const FORMS: u64 = 4;
const PAGE_BYTES_MAX: usize = 256;
/// A smaller page joins the next one, if both fit.
const PAGE_BYTES_MIN: usize = 48;
const IS_QUEUED: &str = "an event that waits on disk has its place in a queue";

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use proptest::prelude::*;

    use super::{PackedQueue, Queued, Timestamp};

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(40))]
        #[test]
        fn a_packed_queue_matches_its_model(
            toggles in prop::collection::vec((0_u64..3, 0_usize..4, 0_u64..60), 0..900),
        ) {
            let mut queue = PackedQueue::default();
            let mut model = BTreeSet::new();
            for (name, form, number) in toggles {
                let seq = number << number | (number % 7).wrapping_neg() << 61;
                let entry = Queued { name: name.wrapping_neg(), order: [0, seq, 5 << 40, u64::MAX][form], seq };
                if model.remove(&entry) {
                    queue.remove(entry);
                } else {
                    model.insert(entry);
                    queue.insert(entry);
                }
                prop_assert_eq!((queue.len(), queue.first()), (model.len(), model.first().copied()));
                prop_assert_eq!(queue.contains(entry), model.contains(&entry));
                prop_assert!(queue.from(entry).take(3).eq(model.range(entry..).take(3).copied()));
            }
            let mut restored = PackedQueue::default();
            queue.saved(None).for_each(|page| restored.restore(page));
            prop_assert_eq!(&restored, &queue);
            prop_assert!(queue.iter().eq(model.iter().copied()));
            model.into_iter().for_each(|entry| queue.remove(entry));
            prop_assert_eq!(queue, PackedQueue::default());
        }
    }

    #[test]
    fn times_that_become_equal_are_sorted_again() {
        let mut queue = PackedQueue::default();
        (0..500).for_each(|seq| queue.insert(Queued::by_time(Timestamp::from_nanos(9000 - 7 * seq), seq)));
        let mut restored = PackedQueue::default();
        for mut page in queue.saved(None) {
            page.change_times(|at| *at = Timestamp::default());
            restored.restore(page);
        }
        assert!(restored.iter().eq((0..500).map(Queued::by_seq)));
    }
}

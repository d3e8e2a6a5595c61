//! A compact map from sequence numbers to ready events.
//!
//! Events that were published together have the same log entry and times, and consecutive offsets.
//! The map stores those once for each *run* of such events, which leaves 24 bytes an event. Runs lie
//! within *pages* of 64 sequence numbers, and a page's bit masks locate an event without a search.
//!
//! The layout depends on the order of past changes, so maps are compared by their events.

use alloc::vec::Vec;
use core::ops::{Bound, Range};
use core::{fmt, iter};

use super::Ready;
use crate::events::api::values::Stored;
use crate::events::name::NameTag;
use crate::events::schedule::Record;
use chronon_core::collections::PersistentMap;
use chronon_core::types::{Timestamp, u64_of, usize_of};

/// Ready events by sequence number. Cloning it takes constant time.
#[derive(Clone, Default)]
pub(super) struct ReadyMap {
    /// No page is empty.
    pages: PersistentMap<u64, Page>,
    len: u64,
}

/// Each mask has one bit for each place, and only the bits of present events are set.
#[derive(Clone, Default)]
struct Page {
    present: u64,
    /// The first event of each run.
    starts: u64,
    ended: u64,
    expired: u64,
    runs: Vec<Run>,
    rows: Vec<Row>,
}

/// The fields that neighbouring events share. The offset and the item are those of place 0, and may
/// have wrapped.
#[derive(Clone, Copy, Eq, PartialEq)]
struct Run {
    offset: u64,
    stored: Stored,
    due_ms: i64,
    at: Timestamp,
    expires: Option<Timestamp>,
}

/// The fields that each event has for itself.
#[derive(Clone, Copy)]
struct Row {
    name: NameTag,
    key: u64,
    bytes: u32,
    settled_by: u32,
}

impl ReadyMap {
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    pub(super) fn get(&self, seq: u64) -> Option<Ready> {
        self.pages.get(&(seq / PLACES))?.get(place_of(seq))
    }

    pub(super) fn first(&self) -> Option<(u64, Ready)> {
        let (number, page) = self.pages.first()?;
        page.events(*number, 0).next()
    }

    /// Returns the events from `seq` on, in order.
    pub(super) fn from(&self, seq: u64) -> impl Iterator<Item = (u64, Ready)> {
        let first = seq / PLACES;
        self.pages.range(Bound::Included(&first)).flat_map(move |(number, page)| {
            page.events(*number, if *number == first { place_of(seq) } else { 0 })
        })
    }

    /// Returns false if none of the first `count` events from `from` on has expired. It looks at whole pages.
    pub(super) fn may_have_expired(&self, from: u64, count: u64) -> bool {
        let mut found = 0;
        for (number, page) in self.pages.range(Bound::Included(&(from / PLACES))) {
            if found >= count {
                break;
            }
            let ahead = page.present & u64::MAX << from.saturating_sub(number * PLACES);
            if ahead & page.expired != 0 {
                return true;
            }
            found += u64::from(ahead.count_ones());
        }
        false
    }

    /// Returns true if the range has `count` events or more.
    pub(super) fn has_at_least(&self, count: u64, seqs: Range<u64>) -> bool {
        let pages = self.pages.range(Bound::Included(&(seqs.start / PLACES)));
        let mut found = 0;
        for (number, page) in pages.take_while(|(number, _)| **number * PLACES < seqs.end) {
            if found >= count {
                break;
            }
            let below = |seq: u64| match seq.saturating_sub(number * PLACES) {
                PLACES.. => page.rows.len(),
                place => rank(page.present, place_of(place)),
            };
            found += u64_of(below(seqs.end) - below(seqs.start));
        }
        found >= count
    }

    /// Adds an event, or replaces the one with this sequence number.
    pub(super) fn insert(&mut self, seq: u64, ready: Ready) {
        let number = seq / PLACES;
        let place = place_of(seq);
        if let Some(page) = self.pages.get_mut(&number) {
            self.len += u64::from(page.remove(place).is_none());
            return page.insert(place, ready);
        }
        let mut page = Page::default();
        page.insert(place, ready);
        self.pages.insert(number, page);
        self.len += 1;
    }

    /// Changes an event, if it is there.
    pub(super) fn update<T>(&mut self, seq: u64, change: impl FnOnce(&mut Ready) -> T) -> Option<T> {
        let page = self.pages.get_mut(&(seq / PLACES))?;
        let place = place_of(seq);
        let before = page.get(place)?;
        let mut ready = before;
        let result = change(&mut ready);
        if Run::of(&ready, place) == Run::of(&before, place) {
            page.rows[rank(page.present, place)] = Row::of(&ready);
            page.set_flags(place, ready.ended, ready.expired);
        } else {
            page.remove(place);
            page.insert(place, ready);
        }
        Some(result)
    }

    /// Like [`Self::update`], for a change of only `settled_by` and `ended`.
    pub(super) fn update_settlement<T>(
        &mut self,
        seq: u64,
        change: impl FnOnce(&mut Ready) -> T,
    ) -> Option<T> {
        let page = self.pages.get_mut(&(seq / PLACES))?;
        let place = place_of(seq);
        let mut ready = page.get(place)?;
        let result = change(&mut ready);
        page.rows[rank(page.present, place)].settled_by = ready.settled_by;
        page.set_flags(place, ready.ended, ready.expired);
        Some(result)
    }

    pub(super) fn remove(&mut self, seq: u64) -> Option<Ready> {
        let number = seq / PLACES;
        let page = self.pages.get_mut(&number)?;
        let ready = page.remove(place_of(seq))?;
        if page.present == 0 {
            self.pages.remove(&number);
        } else if page.rows.capacity() > 4 * page.rows.len() {
            // A dead letter may keep its page for a long time.
            page.rows.shrink_to_fit();
            page.runs.shrink_to_fit();
        }
        self.len -= 1;
        Some(ready)
    }
}

impl Page {
    #[inline]
    fn get(&self, place: u32) -> Option<Ready> {
        if !has(self.present, place) {
            return None;
        }
        let Run { offset, stored, due_ms, at, expires } = self.runs[self.run_index(place)];
        let Row { name, key, bytes, settled_by } = self.rows[rank(self.present, place)];
        let offset = offset.wrapping_add(u64::from(place));
        let stored = Stored { item: stored.item.wrapping_add(place), ..stored };
        let record = Record { offset, due_ms, stored, name, key, bytes };
        let ended = has(self.ended, place);
        let expired = has(self.expired, place);
        Some(Ready { record, settled_by, ended, at, expires, expired })
    }

    /// Returns the events of the page with this number, from a place on.
    fn events(&self, number: u64, from: u32) -> impl Iterator<Item = (u64, Ready)> {
        let places = iter::successors(self.next_place(from), |place| self.next_place(place + 1));
        places.filter_map(move |place| Some((number * PLACES + u64::from(place), self.get(place)?)))
    }

    /// Adds an event at a free place.
    fn insert(&mut self, place: u32, ready: Ready) {
        let run = Run::of(&ready, place);
        let index = rank(self.starts, place);
        let earlier = index.checked_sub(1).map(|index| self.runs[index]);
        if earlier != Some(run) {
            // The event divides the run around it.
            let next = self.next_place(place).filter(|next| !has(self.starts, *next));
            if let Some((next, earlier)) = next.zip(earlier) {
                self.runs.insert(index, earlier);
                self.starts |= 1 << next;
            }
            // Most pages have one run.
            self.runs.reserve_exact(usize::from(self.runs.is_empty()));
            self.runs.insert(index, run);
            self.starts |= 1 << place;
        }
        self.rows.insert(rank(self.present, place), Row::of(&ready));
        self.present |= 1 << place;
        self.set_flags(place, ready.ended, ready.expired);
    }

    fn remove(&mut self, place: u32) -> Option<Ready> {
        let ready = self.get(place)?;
        self.rows.remove(rank(self.present, place));
        self.present ^= 1 << place;
        self.set_flags(place, false, false);
        if has(self.starts, place) {
            self.starts ^= 1 << place;
            match self.next_place(place).filter(|next| !has(self.starts, *next)) {
                Some(next) => self.starts |= 1 << next,
                None => _ = self.runs.remove(rank(self.starts, place)),
            }
        }
        Some(ready)
    }

    fn set_flags(&mut self, place: u32, ended: bool, expired: bool) {
        self.ended = self.ended & !(1 << place) | u64::from(ended) << place;
        self.expired = self.expired & !(1 << place) | u64::from(expired) << place;
    }

    /// Returns the index of a present event's run.
    fn run_index(&self, place: u32) -> usize {
        rank(self.starts, place) - usize::from(!has(self.starts, place))
    }

    /// Returns the first place from `from` on that has an event.
    fn next_place(&self, from: u32) -> Option<u32> {
        self.present.checked_shr(from).filter(|rest| *rest != 0).map(|rest| from + rest.trailing_zeros())
    }
}

impl Run {
    fn of(&Ready { record, at, expires, .. }: &Ready, place: u32) -> Self {
        let stored = Stored { item: record.stored.item.wrapping_sub(place), ..record.stored };
        Self {
            offset: record.offset.wrapping_sub(u64::from(place)),
            stored,
            due_ms: record.due_ms,
            at,
            expires,
        }
    }
}

impl Row {
    fn of(&Ready { record: Record { name, key, bytes, .. }, settled_by, .. }: &Ready) -> Self {
        Self { name, key, bytes, settled_by }
    }
}

impl PartialEq for ReadyMap {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.from(0).eq(other.from(0))
    }
}

impl Eq for ReadyMap {}

impl fmt::Debug for ReadyMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.from(0)).finish()
    }
}

fn place_of(seq: u64) -> u32 {
    u32::try_from(seq % PLACES).unwrap_or_default()
}

fn has(mask: u64, place: u32) -> bool {
    mask >> place & 1 == 1
}

/// Counts the bits below `place`.
fn rank(mask: u64, place: u32) -> usize {
    usize_of(u64::from((mask & !(u64::MAX << place)).count_ones()))
}

/// The places of a page: one for each bit of a `u64`.
const PLACES: u64 = 64;

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use proptest::prelude::*;

    use super::{NameTag, Ready, ReadyMap, Record, Stored, Timestamp};
    use chronon_core::types::Op;

    /// Returns an event of the batch with this op, which begins at sequence number 0.
    fn ready(seq: u64, op: u64) -> Ready {
        let stored = Stored { op: Op::new(op), index: 0, item: u32::try_from(seq).unwrap() };
        let record =
            Record { offset: seq / op, due_ms: 7, stored, name: NameTag::default(), key: seq, bytes: 9 };
        let at = Timestamp::from_nanos(op);
        Ready { record, settled_by: 0, ended: false, at, expires: None, expired: false }
    }

    #[test]
    fn a_batch_stays_one_run_for_each_page_while_its_events_change_in_order() {
        let mut map = ReadyMap::default();
        (0..640).for_each(|seq| map.insert(seq, ready(seq, 1)));
        for seq in 0..640 {
            map.update(seq, |ready| ready.expires = Some(Timestamp::from_nanos(5)));
        }
        assert_eq!(map.pages.values().map(|page| page.runs.len()).sum::<usize>(), 10);
        assert_eq!(size_of::<super::Row>(), 24);
    }

    proptest! {
        #[test]
        fn it_behaves_like_an_ordered_map(
            changes in prop::collection::vec((0_u8..6, 0_u64..140, 1_u64..4), 0..500),
            from in 0_u64..150,
        ) {
            let mut map = ReadyMap::default();
            let mut model = BTreeMap::new();
            for (kind, seq, op) in changes {
                let change = |ready: &mut Ready| match kind {
                    3 => ready.record.stored.op = Op::new(op),
                    _ => (ready.settled_by, ready.ended, ready.expired) = (ready.settled_by + 1, op > 1, op > 2),
                };
                match kind {
                    0 | 1 => {
                        let ready = ready(seq, if kind == 0 { 1 } else { op });
                        map.insert(seq, ready);
                        model.insert(seq, ready);
                    }
                    2 => prop_assert_eq!(map.remove(seq), model.remove(&seq)),
                    _ => prop_assert_eq!(map.update(seq, change), model.get_mut(&seq).map(change)),
                }
                prop_assert_eq!(map.get(seq), model.get(&seq).copied());
            }
            prop_assert!(map.from(from).eq(model.range(from..).map(|(seq, ready)| (*seq, *ready))));
            let count = u64::try_from(model.range(from..from + 70).count()).unwrap();
            prop_assert!(map.has_at_least(count, from..from + 70) && !map.has_at_least(count + 1, from..from + 70));
            prop_assert_eq!(map.first(), model.first_key_value().map(|(seq, ready)| (*seq, *ready)));
            prop_assert_eq!(usize::try_from(map.len()).unwrap(), model.len());
        }
    }
}

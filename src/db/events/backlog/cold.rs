//! The retained events that are on disk. Memory keeps their sequence numbers, the order of their expiry, and one time of
//! readiness for each page.

use core::ops::{Bound, RangeInclusive};

use super::{Backlog, Ready};
use crate::events::seqs::{PackedQueue, Page, Queued, SavedStretch};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::{IntervalSet, PersistentMap};
use chronon_core::types::{TimeReset, Timestamp, usize_of};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct ColdEvents {
    /// By [`Stage`].
    seqs: [IntervalSet; 2],
    /// Those that have expired. A grant passes over them.
    expired: IntervalSet,
    /// The first event of each stage.
    firsts: [Option<(u64, Ready)>; 2],
    bytes: u64,
    /// For each page with an event on disk, the time at which some event of that page became ready.
    marks: PersistentMap<u64, Timestamp>,
    /// The partition changes it, together with the agenda.
    pub expiries: PackedQueue,
}

/// Retention takes the oldest event of either stage, so each is a lane of its own.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum Stage {
    Unended,
    Ended,
}

/// A snapshot row.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum ColdPart {
    Events { stage: Stage, seqs: SavedStretch },
    Mark { page: u64, at: Timestamp },
    Expiries(Page),
    Bytes(u64),
    Expired(SavedStretch),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum ColdPartKey {
    Events { stage: Stage, last: u64 },
    Mark(u64),
    Expiries(Option<Queued>),
    Bytes,
    Expired(u64),
}

impl Stage {
    pub(in crate::events) const ALL: [Self; 2] = [Self::Unended, Self::Ended];

    pub(in crate::events) fn of(ready: &Ready) -> Self {
        if ready.ended { Self::Ended } else { Self::Unended }
    }

    fn index(self) -> usize {
        usize::from(self == Self::Ended)
    }
}

impl ColdPart {
    pub(in crate::events) fn reset_time(&mut self, reset: TimeReset) {
        match self {
            Self::Mark { at, .. } => reset.clamp(at),
            Self::Expiries(page) => page.change_times(|at| Ready::reset_expiry(at, reset)),
            Self::Events { .. } | Self::Bytes(_) | Self::Expired(_) => {}
        }
    }

    fn key(&self) -> ColdPartKey {
        match self {
            Self::Events { stage, seqs } => ColdPartKey::Events { stage: *stage, last: seqs.last() },
            Self::Mark { page, .. } => ColdPartKey::Mark(*page),
            Self::Expiries(page) => ColdPartKey::Expiries(page.last()),
            Self::Bytes(_) => ColdPartKey::Bytes,
            Self::Expired(seqs) => ColdPartKey::Expired(seqs.last()),
        }
    }
}

impl ColdEvents {
    pub(in crate::events) fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }

    pub(in crate::events) fn has_expired(&self) -> bool {
        !self.expired.is_empty()
    }

    pub(super) fn len(&self) -> u64 {
        self.seqs.iter().map(IntervalSet::len).sum()
    }

    #[inline]
    pub(in crate::events) fn contains(&self, seq: u64) -> bool {
        !self.is_empty() && self.seqs.iter().any(|seqs| seqs.contains(seq))
    }

    pub(in crate::events) fn first_of(&self, stage: Stage) -> Option<(u64, Ready)> {
        self.firsts[stage.index()]
    }

    /// Returns the first event of a stage from `from` on.
    pub(in crate::events) fn next_of(&self, stage: Stage, from: u64) -> Option<u64> {
        self.seqs[stage.index()].ceiling(from)
    }

    /// Looks at the first `most` events of a stage in a range. Returns their number and the last of them.
    pub(in crate::events) fn measure(
        &self,
        stage: Stage,
        seqs: RangeInclusive<u64>,
        most: u64,
    ) -> Option<(u64, u64)> {
        self.seqs[stage.index()].measure(seqs, most)
    }

    /// Returns the first event from `from` on.
    pub(in crate::events) fn next(&self, from: u64) -> Option<u64> {
        if self.is_empty() {
            return None;
        }
        Stage::ALL.into_iter().filter_map(|stage| self.next_of(stage, from)).min()
    }

    /// Returns the last page that may have an event from before `at`, and the next one. Their marks do not tell which
    /// of their events are that old.
    pub(in crate::events) fn pages_around(&self, at: Timestamp) -> [Option<RangeInclusive<u64>>; 2] {
        let mut before = None;
        let mut least = 0;
        let mut most = self.marks.last().map_or(0, |(page, _)| page + 1);
        while least < most {
            let middle = least + (most - least) / 2;
            match self.marks.ceiling(&middle) {
                Some((page, mark)) if *mark < at => {
                    before = Some(*page);
                    least = page + 1;
                }
                _ => most = middle,
            }
        }
        let after = self.marks.ceiling(&least).map(|(page, _)| *page);
        [before, after].map(|page| page.map(seqs_of))
    }

    /// Returns the last event from before `at`, once the pages around that time are in memory.
    pub(super) fn last_before(&self, at: Timestamp) -> Option<u64> {
        let [page, _] = self.pages_around(at);
        let page = page?;
        self.seqs
            .iter()
            .filter_map(|seqs| seqs.measure(page.clone(), PAGE_EVENTS))
            .map(|(_, last)| last)
            .max()
    }

    /// Returns the snapshot rows after `after`, in ascending order.
    pub(in crate::events) fn saved(
        &self,
        after: Option<ColdPartKey>,
    ) -> impl Iterator<Item = (ColdPartKey, ColdPart)> {
        // Returns the last number that a section has written, or `None` if the section has ended.
        let resume = move |key_of: &dyn Fn(u64) -> ColdPartKey| match after {
            Some(key) if key >= key_of(u64::MAX) => None,
            Some(
                key @ (ColdPartKey::Events { last: number, .. }
                | ColdPartKey::Mark(number)
                | ColdPartKey::Expired(number)),
            ) => Some((key == key_of(number)).then_some(number)),
            _ => Some(None),
        };
        let events = Stage::ALL.into_iter().flat_map(move |stage| {
            let last = resume(&|last| ColdPartKey::Events { stage, last });
            let stretches = last.into_iter().flat_map(move |last| self.seqs[stage.index()].stretches(last));
            stretches.map(move |stretch| ColdPart::Events { stage, seqs: SavedStretch::of(stretch) })
        });
        let marks = resume(&ColdPartKey::Mark).into_iter();
        let marks =
            marks.flat_map(|last| self.marks.range(last.as_ref().map_or(Bound::Unbounded, Bound::Excluded)));
        let last_expiry = if let Some(ColdPartKey::Expiries(last)) = after { last } else { None };
        let has_bytes = !self.is_empty() && after < Some(ColdPartKey::Bytes);
        let expiries = has_bytes.then(|| self.expiries.saved(last_expiry)).into_iter().flatten();
        let expired = resume(&ColdPartKey::Expired).into_iter().flat_map(|last| self.expired.stretches(last));
        events
            .chain(marks.map(|(page, at)| ColdPart::Mark { page: *page, at: *at }))
            .chain(expiries.map(ColdPart::Expiries))
            .chain(has_bytes.then_some(ColdPart::Bytes(self.bytes)))
            .chain(expired.map(|stretch| ColdPart::Expired(SavedStretch::of(stretch))))
            .map(|part| (part.key(), part))
    }
}

impl Backlog {
    /// Removes an event from memory, without forgetting it.
    pub(in crate::events) fn evict(&mut self, seq: u64) {
        let ready = self.events.remove(seq).expect("only an event in memory is evicted");
        let cold = &mut self.cold;
        cold.seqs[Stage::of(&ready).index()].insert(seq);
        if ready.expired {
            cold.expired.insert(seq);
        }
        cold.bytes += u64::from(ready.record.bytes);
        if !cold.marks.contains_key(&(seq / PAGE_EVENTS)) {
            cold.marks.insert(seq / PAGE_EVENTS, ready.at);
        }
    }

    /// Reverses [`Self::evict`].
    pub(in crate::events) fn admit(&mut self, seq: u64, ready: Ready) {
        let cold = &mut self.cold;
        let was_cold = cold.seqs[Stage::of(&ready).index()].remove(seq);
        assert!(was_cold, "event {seq} is either in memory or on disk");
        if ready.expired {
            cold.expired.remove(seq);
        }
        cold.bytes -= u64::from(ready.record.bytes);
        let page = seqs_of(seq / PAGE_EVENTS);
        if cold.next(*page.start()).is_none_or(|next| !page.contains(&next)) {
            cold.marks.remove(&(seq / PAGE_EVENTS));
        }
        self.events.insert(seq, ready);
    }

    /// Notes the first row of a stage in the runs.
    pub(in crate::events) fn follow_first_cold(&mut self, stage: Stage, first: Option<(u64, Ready)>) {
        assert!(first.map(|(seq, _)| seq) == self.cold.next_of(stage, 0), "runs hold the cold events");
        self.cold.firsts[stage.index()] = first;
    }

    /// Returns true if one of the first `count` events from `from` on may be on disk in this stage.
    pub(in crate::events) fn lacks(&self, stage: Stage, from: u64, count: u64) -> bool {
        let Some(cold) = self.cold.next_of(stage, from) else { return false };
        !self.events.has_at_least(count, from..cold)
    }

    /// Returns the events that a walk from `from` passes, if it takes `count` and passes over up to `most` expired ones.
    /// The result does not depend on which are on disk, or a freeze would evict what the next entry admits.
    pub(in crate::events) fn with_expired(&self, from: u64, count: u64, most: u64) -> u64 {
        if self.cold.expired.ceiling(from).is_none() && !self.events.may_have_expired(from, count) {
            return count;
        }
        let mut expired_count = 0;
        let mut other_count = 0;
        for seq in self.retained_from(from) {
            if other_count == count || expired_count == most {
                break;
            }
            if self.is_expired(seq) {
                expired_count += 1;
            } else {
                other_count += 1;
            }
        }
        count + expired_count
    }

    pub(in crate::events) fn is_expired(&self, seq: u64) -> bool {
        self.events.get(seq).map_or_else(|| self.cold.expired.contains(seq), |ready| ready.expired)
    }

    /// Returns true if an event is retained, in memory or on disk, and has not expired.
    pub(in crate::events) fn is_deliverable(&self, seq: u64) -> bool {
        let is_on_disk = || self.cold.contains(seq) && !self.cold.expired.contains(seq);
        self.events.get(seq).map_or_else(is_on_disk, |ready| !ready.expired)
    }

    /// Lists the events from `from` on, in memory or on disk.
    fn retained_from(&self, from: u64) -> impl Iterator<Item = u64> {
        core::iter::successors(self.next_retained(from), |seq| self.next_retained(seq + 1))
    }

    /// Returns the sequence number that follows the first `count` events in memory from `from` on.
    pub(in crate::events) fn end_of_first(&self, count: u64, from: u64) -> u64 {
        self.events.from(from).nth(usize_of(count)).map_or(u64::MAX, |(seq, _)| seq)
    }

    /// Returns the last of the first `count` events from `from` on, in memory or on disk.
    pub(in crate::events) fn last_of_first(&self, count: u64, from: u64) -> Option<u64> {
        self.retained_from(from).take(usize_of(count)).last()
    }

    /// Returns true if one of the first `count` ended events is on disk.
    pub(in crate::events) fn lacks_ended(&self, count: u64) -> bool {
        let Some((cold, _)) = self.cold.first_of(Stage::Ended) else { return false };
        self.ended.behind(None).nth(usize_of(count)).is_none_or(|seq| cold < seq)
    }

    /// Forgets the events on disk of a deleted topic.
    pub(in crate::events) fn forget_cold(&mut self) {
        let ColdEvents { seqs: [_, ended], bytes, .. } = core::mem::take(&mut self.cold);
        ended.stretches(None).for_each(|stretch| self.ended.remove_stretch(stretch));
        self.bytes -= bytes;
    }

    /// Restores a snapshot row, after the events in memory.
    pub(in crate::events) fn restore_cold(&mut self, part: ColdPart) {
        match part {
            ColdPart::Events { stage, seqs } => {
                seqs.restore(&mut self.cold.seqs[stage.index()]);
                if stage == Stage::Ended {
                    seqs.restore(&mut self.ended);
                }
            }
            ColdPart::Mark { page, at } => _ = self.cold.marks.insert(page, at),
            ColdPart::Expired(seqs) => seqs.restore(&mut self.cold.expired),
            ColdPart::Expiries(page) => self.cold.expiries.restore(page),
            ColdPart::Bytes(bytes) => {
                self.cold.bytes = bytes;
                self.bytes += bytes;
            }
        }
    }
}

fn seqs_of(page: u64) -> RangeInclusive<u64> {
    page * PAGE_EVENTS..=page * PAGE_EVENTS + (PAGE_EVENTS - 1)
}

/// A search by time reads two pages.
pub(in crate::events) const PAGE_EVENTS: u64 = 1024;

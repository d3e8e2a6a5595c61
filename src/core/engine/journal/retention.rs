//! Tracks the contents of each journal segment, to decide when the segment can be freed.
//!
//! A sealed segment can be freed once everything in it is stored elsewhere. Its entries must be in
//! a current snapshot, and on every peer that may still request them. Its hard states must be
//! superseded by a later durable record. Segments are freed oldest first.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::engine::holdings::Holdings;
use crate::engine::journal::findings::RecordName;
use crate::engine::manifest::SegmentMeta;
use crate::types::{GroupId, Op, Ordinal, u64_of};

/// A summary of a segment's contents.
#[derive(Clone, Debug)]
pub(in crate::engine) struct SegmentContents {
    pub meta: SegmentMeta,
    /// The flushes in order. Their numbers are consecutive.
    pub flushes: Vec<FlushPlace>,
    /// The number of the last flush, or of the preceding flush while the segment is empty.
    pub last_number: u64,
    /// The records of the last flush.
    pub last_records: Vec<RecordName>,
    last_ordinal: Ordinal,
    /// True if any flush is corrupt. Cached, because every disk completion checks it and flushes
    /// are many.
    is_corrupt: bool,
    /// The highest op of each group's entries.
    entries: BTreeMap<GroupId, Op>,
    promises: BTreeSet<GroupId>,
}

/// The byte range and status of a flush.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct FlushPlace {
    pub from: u64,
    pub to: u64,
    /// True if the flush was found to be corrupt.
    pub is_corrupt: bool,
    /// The ordinal of the last record in or before this flush. [`SegmentContents::note`] sets it.
    pub last_ordinal: Ordinal,
}

/// The groups that prevent the oldest segment from being freed.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Pins {
    /// Groups with entries that no snapshot covers.
    pub snapshots: Vec<GroupId>,
    /// Groups whose newest hard state is in the segment and must be rewritten.
    pub promises: Vec<GroupId>,
}

impl SegmentContents {
    /// Creates an empty segment that follows flush `last_number`.
    pub(in crate::engine) fn behind(last_number: u64, meta: SegmentMeta) -> Self {
        Self {
            meta,
            flushes: Vec::new(),
            last_number,
            last_records: Vec::new(),
            last_ordinal: Ordinal::default(),
            is_corrupt: false,
            entries: BTreeMap::new(),
            promises: BTreeSet::new(),
        }
    }

    /// Adds the segment's next flush. Lost records pin the segment just as intact ones do.
    pub(in crate::engine) fn note(
        &mut self,
        number: u64,
        place: FlushPlace,
        records: impl Iterator<Item = (Ordinal, RecordName)>,
        holdings: &Holdings,
    ) {
        self.last_number = number;
        self.is_corrupt |= place.is_corrupt;
        self.flushes.push(place);
        self.last_records.clear();
        for (ordinal, record) in records {
            self.last_records.push(record);
            self.last_ordinal = self.last_ordinal.max(ordinal);
            match record {
                RecordName::Entry(group, _) | RecordName::Promise(group)
                    if !holdings.owns(group, ordinal) => {}
                RecordName::Entry(group, op) => {
                    let highest = self.entries.entry(group).or_default();
                    *highest = (*highest).max(op);
                }
                RecordName::Promise(group) => {
                    self.promises.insert(group);
                }
                RecordName::Truncation(..) => {}
            }
        }
        if let Some(place) = self.flushes.last_mut() {
            place.last_ordinal = self.last_ordinal;
        }
    }

    /// Returns the total size of the flushes.
    pub(in crate::engine) fn written_bytes(&self) -> u64 {
        self.flushes.last().map_or(0, |last| last.to - self.meta.from)
    }

    /// Ends the pins of a dropped group.
    pub(in crate::engine) fn forget(&mut self, group: GroupId) {
        self.entries.remove(&group);
        self.promises.remove(&group);
    }

    /// Returns the ordinal range of the flush at `index`, as (exclusive start, inclusive end).
    pub(in crate::engine) fn ordinals_of(&self, index: usize) -> (Ordinal, Ordinal) {
        let last = |index: usize| self.flushes.get(index).map(|place| place.last_ordinal).unwrap_or_default();
        (index.checked_sub(1).map(last).unwrap_or_default(), last(index))
    }

    /// Returns the highest op of each group's entries.
    pub(in crate::engine) fn entries(&self) -> impl Iterator<Item = (GroupId, Op)> {
        self.entries.iter().map(|(group, op)| (*group, *op))
    }

    /// Returns the ordinal of the last record.
    pub(in crate::engine) fn last_ordinal(&self) -> Ordinal {
        self.last_ordinal
    }

    /// Marks the flushes that satisfy the predicate as corrupt.
    pub(in crate::engine) fn mark_corrupt(&mut self, is_corrupt: impl Fn(&FlushPlace) -> bool) {
        for flush in &mut self.flushes {
            flush.is_corrupt |= is_corrupt(flush);
            self.is_corrupt |= flush.is_corrupt;
        }
    }

    /// Returns true if any flush is corrupt. Such a segment is freed as soon as nothing needs it.
    pub(in crate::engine) fn is_corrupt(&self) -> bool {
        self.is_corrupt
    }

    /// Returns the number of the flush at `index` in [`SegmentContents::flushes`].
    pub(in crate::engine) fn number_of(&self, index: usize) -> u64 {
        (self.last_number + 1 + u64_of(index)).saturating_sub(u64_of(self.flushes.len()))
    }

    /// Returns true if every hard state in the segment is superseded. `promised` holds the ordinal
    /// of each group's newest durable one.
    pub(in crate::engine) fn hard_states_superseded(&self, promised: &BTreeMap<GroupId, Ordinal>) -> bool {
        self.promises.iter().all(|group| !self.holds_newest(*group, promised))
    }

    /// Returns the groups that pin the segment. `saved` returns the op of a group's current
    /// snapshot.
    pub(in crate::engine) fn pins(
        &self,
        saved: impl Fn(GroupId) -> Op,
        promised: &BTreeMap<GroupId, Ordinal>,
    ) -> Pins {
        let uncovered = self.entries.iter().filter(|(group, op)| saved(**group) < **op);
        let promises = self.promises.iter().filter(|group| self.holds_newest(**group, promised));
        Pins {
            snapshots: uncovered.map(|(group, _)| *group).collect(),
            promises: promises.copied().collect(),
        }
    }

    fn holds_newest(&self, group: GroupId, promised: &BTreeMap<GroupId, Ordinal>) -> bool {
        promised.get(&group).is_none_or(|newest| *newest <= self.last_ordinal)
    }
}

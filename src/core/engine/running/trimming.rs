//! Shortens what a restart reads of a resting journal: first its start, and then its end.
//!
//! A boot reads every listed segment whole. A node with runs therefore *trims* a journal that is nearly idle:
//!
//! 1. It *cuts* the open segment. The flushes so far count as a sealed segment, and all sealed ones are freed by
//!    the usual rules. The manifest then lists the open segment from the cut on.
//! 2. It zeroes the next blocks, the *window*, and records their end as the frontier (`journal/frontier.rs`). The
//!    next flushes are likely to be small, and those are slow in blocks that are only reserved.
//!
//! The frontier is lifted once half of the window is used, so only a flush that is larger than the rest waits.

use super::Running;
use crate::engine::disk::{BLOCK_BYTES, DiskOpId, DiskOut};
use crate::engine::journal::idle::Calm;
use crate::engine::journal::retention::SegmentContents;
use crate::types::{Monotonic, Nanos, u64_of};

/// The window before a frontier is a segment divided by this.
const WINDOW_SHARE: u64 = 8;
/// A cut must free at least a segment divided by this.
const GAIN_SHARE: u64 = 32;
/// The least gain in blocks. It exceeds the hard states and barrier marks that a cut causes.
const GAIN_BLOCKS_MIN: u64 = 12;

#[derive(Clone, Debug, Default)]
pub(in crate::engine) struct Trimming {
    /// The time for which the journal must be nearly idle. `None` turns trimming off.
    pub after: Option<Nanos>,
    calm: Calm,
    /// The last cut, until all before it has been freed.
    cut: Option<Cut>,
    /// The size of the entries that were copied across the last cut.
    copied_bytes: u64,
}

#[derive(Clone, Copy, Debug)]
struct Cut {
    /// The number of the last flush before it.
    flush: u64,
    made_at: Monotonic,
}

impl Running {
    /// Call it at each heartbeat.
    pub(super) fn trim_journal(
        &mut self,
        now: Monotonic,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        if self.segments_before_cut() == 0 {
            self.trimming.cut = None;
        }
        let Some(after) = self.trimming.after else { return };
        self.trimming.calm.observe(now, self.journal.written(), self.config.segment_bytes, after);
        let is_idle = self.trimming.calm.is_on() && self.writer.is_empty() && self.journal.is_idle();
        // The format of a released version has no frontier.
        let may_trim = self.maps_chunks() && !self.space.is_scarce();
        // The copies for a cut would use up a window. But an absent peer can delay them without end.
        let awaits_copies = self.trimming.cut.is_some_and(|cut| now.since(cut.made_at) <= after);
        if !is_idle || !may_trim || awaits_copies {
            return;
        }
        if self.trimming.cut.is_none() && self.is_cut_worthwhile() {
            self.trimming.cut = Some(Cut { flush: self.journal.cut(), made_at: now });
            self.trimming.copied_bytes = 0;
        } else {
            let window_bytes =
                (self.config.segment_bytes / WINDOW_SHARE).next_multiple_of(u64_of(BLOCK_BYTES));
            self.journal.set_frontier(now, window_bytes, ids, out);
        }
    }

    /// A cut costs snapshots and copies. The journal must have grown by as much, so that trimming comes to rest.
    fn is_cut_worthwhile(&self) -> bool {
        let length: u64 = self.journal.segments().map(SegmentContents::written_bytes).sum();
        let snapshot_bytes: u64 = self.manifest.body().snapshots.iter().map(|meta| meta.name.bytes).sum();
        let gain_min = (self.config.segment_bytes / GAIN_SHARE).max(GAIN_BLOCKS_MIN * u64_of(BLOCK_BYTES));
        length >= 2 * self.trimming.copied_bytes + snapshot_bytes + gain_min
    }

    /// Counts the segments that are still to be freed for the last cut.
    pub(super) fn segments_before_cut(&self) -> usize {
        let Some(cut) = self.trimming.cut else { return 0 };
        self.journal.sealed().iter().take_while(|segment| segment.last_number <= cut.flush).count()
    }

    /// Returns true if `segment` lies before the cut, and recovery could still take its replacements for torn. A cut
    /// moves all hard states to one flush, so a single corrupt block would otherwise erase them unnoticed.
    pub(super) fn awaits_confirmation(&self, segment: &SegmentContents) -> bool {
        let is_before_cut = self.trimming.cut.is_some_and(|cut| segment.last_number <= cut.flush);
        let copies = self.copied.map(|(_, through)| through);
        let replacements = self.journal.promised().values().copied().chain(copies);
        // A full disk may have no room for another flush.
        is_before_cut
            && !self.space.is_full()
            && replacements.fold(segment.last_ordinal().next(), Ord::max) > self.journal.confirmed()
    }

    /// Records that the staged records include copies of the oldest segment's entries.
    pub(super) fn count_copies(&mut self) {
        if self.trimming.cut.is_some() {
            let staged = self.writer.measure(usize::MAX, self.config.long_payload_bytes());
            self.trimming.copied_bytes += u64_of(staged.body + 2 * staged.lines);
        }
    }
}

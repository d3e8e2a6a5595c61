//! Decides when an archive is compacted, and up to where. See docs/internals/storage.md.

use std::time::Duration;

use chronon_core::engine::Overlong;
use chronon_core::types::{Archiving, Op};

use crate::report::CompactionReason as Reason;

/// A sparse prefix is compacted once it has this many chunks.
const SPARSE_CHUNKS_MIN: u64 = 8;
/// A prefix is sparse if its events take no more than its length divided by this.
const SPARSE_SHARE: u64 = 8;
/// Bytes that one compaction of a sparse prefix moves at most.
const SPARSE_BYTES_MAX: u64 = 32 << 20;
/// The same on a full disk, where the copies must fit the journal's remaining room.
const FULL_BYTES_MAX: u64 = 8 << 20;
/// A full disk gets this many rounds to recover before settled events are dropped.
const LOSSLESS_ROUNDS: u32 = 2;
/// The estimated cost of an event beside its payload.
const EVENT_OVERHEAD_BYTES: u64 = 256;
/// An archive that has not changed is surveyed this often: its events may have ended.
const SURVEY_AGAIN_AFTER: Duration = Duration::from_secs(30);

/// The compaction schedule of one group.
#[derive(Clone, Debug)]
pub(super) struct Planner {
    archiving: Archiving,
    /// The end of the last prefix that was compacted. The node drops it within seconds.
    free_below: Op,
    full_rounds: u32,
    /// The excess at the last compaction of an overlong archive, if its copies took more than half of that.
    futile_chunks: u64,
    /// The time and the longest prefix of the last survey for a sparse one.
    surveyed: Option<(Duration, Overlong)>,
}

/// Counts the events in each candidate prefix, and rules out those that hold too much.
#[derive(Clone, Debug)]
pub(super) struct Survey {
    pub reason: Reason,
    /// Each prefix with the bytes that it may still hold, shortest first.
    candidates: Vec<(Overlong, u64)>,
    /// The preferred length in chunks.
    aim: u64,
}

impl Reason {
    /// Returns true if settled events that are kept for replay are dropped instead of moved.
    pub(super) fn drops_settled(self) -> bool {
        matches!(self, Self::Overlong | Self::DiskStillFull)
    }
}

impl Planner {
    pub(super) fn new(archiving: Archiving) -> Self {
        Self { archiving, free_below: Op::GENESIS, full_rounds: 0, futile_chunks: 0, surveyed: None }
    }

    /// Returns the survey for this round, if one is due. `cuts` are ordered shortest first.
    pub(super) fn plan(
        &mut self,
        now: Duration,
        overlong: Option<Overlong>,
        cuts: &[Overlong],
        lacks_space: bool,
    ) -> Option<Survey> {
        self.full_rounds = if lacks_space { self.full_rounds.saturating_add(1) } else { 0 };
        if lacks_space {
            let longest = cuts.last()?.chunks;
            return if self.full_rounds > LOSSLESS_ROUNDS {
                // History goes a quarter at a time, so that no more is lost than it takes.
                self.survey(Reason::DiskStillFull, cuts, longest.div_ceil(4))
            } else {
                self.survey(Reason::DiskFull, cuts, longest)
            };
        }
        if overlong.is_none() {
            self.futile_chunks = 0;
        }
        let least = u64::from(self.archiving.chunks_max / 16).max(1).max(2 * self.futile_chunks);
        let overlong = overlong.filter(|overlong| overlong.chunks >= least);
        if let Some(survey) = overlong.and_then(|cut| self.survey(Reason::Overlong, &[cut], cut.chunks)) {
            return Some(survey);
        }
        let longest = *cuts.last()?;
        if self.surveyed.is_some_and(|(at, cut)| cut == longest && now < at + SURVEY_AGAIN_AFTER) {
            return None;
        }
        self.surveyed = Some((now, longest));
        let short = cuts.partition_point(|cut| cut.chunks < SPARSE_CHUNKS_MIN);
        self.survey(Reason::Sparse, &cuts[short..], longest.chunks)
    }

    /// Notes that nothing refers to the log below `below` any more.
    pub(super) fn compacted(&mut self, reason: Reason, below: Op) {
        self.free_below = self.free_below.max(below);
        if reason == Reason::DiskStillFull {
            self.full_rounds = 0;
        }
    }

    /// Notes the size of the copies from the excess of an overlong archive. A survey counts only payloads, so
    /// they may take as much as was freed. The excess must then double first, or they would be moved without end.
    pub(super) fn copied(&mut self, excess: Overlong, events: u64, bytes: u64) {
        let is_futile =
            bytes + events * EVENT_OVERHEAD_BYTES > excess.chunks * u64::from(self.archiving.chunk_bytes) / 2;
        self.futile_chunks = if is_futile { excess.chunks } else { 0 };
    }

    fn survey(&self, reason: Reason, cuts: &[Overlong], aim: u64) -> Option<Survey> {
        let budget = |cut: &Overlong| {
            let bytes = cut.chunks * u64::from(self.archiving.chunk_bytes);
            match reason {
                Reason::Overlong => bytes / 2,
                Reason::Sparse => SPARSE_BYTES_MAX.min(bytes / SPARSE_SHARE),
                Reason::DiskFull | Reason::DiskStillFull => FULL_BYTES_MAX.min(bytes / 2),
            }
        };
        let pinned = cuts.iter().filter(|cut| cut.below > self.free_below);
        let candidates: Vec<_> = pinned.map(|cut| (*cut, budget(cut))).collect();
        (!candidates.is_empty()).then_some(Survey { reason, candidates, aim })
    }
}

impl Survey {
    /// The end of the longest remaining candidate. Later events need not be counted.
    pub(super) fn below(&self) -> Option<Op> {
        self.candidates.last().map(|(cut, _)| cut.below)
    }

    /// Counts an event whose payload of `bytes` lies at `op`.
    pub(super) fn count(&mut self, op: Op, bytes: u32, is_settled: bool) {
        if is_settled && self.reason.drops_settled() {
            return;
        }
        // An overlong archive has to shrink even if its events are many and short.
        let overhead = if self.reason == Reason::Overlong { 0 } else { EVENT_OVERHEAD_BYTES };
        let cost = u64::from(bytes) + overhead;
        self.candidates.retain(|(cut, left)| op >= cut.below || cost <= *left);
        for (_, left) in self.candidates.iter_mut().filter(|(cut, _)| op < cut.below) {
            *left -= cost;
        }
    }

    /// The end of the prefix to compact, once all events have been counted.
    pub(super) fn choice(&self) -> Option<Op> {
        self.candidates.iter().min_by_key(|(cut, _)| cut.chunks.abs_diff(self.aim)).map(|(cut, _)| cut.below)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u32 = 1 << 20;

    fn planner() -> Planner {
        Planner::new(Archiving { chunk_bytes: MIB, chunks_max: 256 })
    }

    /// A prefix of chunks that hold ten ops each.
    fn cut(chunks: u64) -> Overlong {
        Overlong { below: Op::new(10 * chunks + 1), chunks }
    }

    #[test]
    fn a_sparse_prefix_is_compacted_up_to_the_backlog() {
        let cuts = [4, 8, 12, 16].map(cut);
        let mut survey = planner().plan(Duration::ZERO, None, &cuts, false).unwrap();
        survey.count(Op::new(1), 100, false);
        assert_eq!(survey.choice(), Some(cut(16).below));
        survey.count(Op::new(130), 3 * MIB, false);
        assert_eq!((survey.below(), survey.choice()), (Some(cut(12).below), Some(cut(12).below)));
        survey.count(Op::new(2), 2 * MIB, true);
        assert_eq!(survey.choice(), None, "settled events are moved too, and four chunks are too few");
    }

    #[test]
    fn an_unchanged_archive_is_surveyed_rarely() {
        let (mut planner, now) = (planner(), Duration::ZERO);
        assert!(planner.plan(now, None, &[cut(8)], false).is_some());
        assert!(planner.plan(now + SURVEY_AGAIN_AFTER / 2, None, &[cut(8)], false).is_none());
        assert!(planner.plan(now + SURVEY_AGAIN_AFTER, None, &[cut(8)], false).is_some());
        planner.compacted(Reason::Sparse, cut(9).below);
        assert!(planner.plan(now + SURVEY_AGAIN_AFTER, None, &[cut(9)], false).is_none());
    }

    #[test]
    fn copies_that_free_nothing_are_not_moved_again_until_the_excess_doubles() {
        let mut planner = planner();
        let mut plans = |chunks| {
            let survey = planner.plan(Duration::ZERO, Some(cut(chunks)), &[], false);
            survey.inspect(|_| planner.copied(cut(chunks), 1 << 15, 8 << 20)).is_some()
        };
        assert_eq!([16, 16, 31, 32, 16].map(&mut plans), [true, false, false, true, true]);
    }

    #[test]
    fn a_disk_that_stays_full_loses_a_quarter_of_its_settled_events() {
        let (mut planner, cuts) = (planner(), [2, 4, 8, 16].map(cut));
        let round = |planner: &mut Planner| {
            let mut survey = planner.plan(Duration::ZERO, Some(cut(16)), &cuts, true).unwrap();
            (1..=160).for_each(|op| survey.count(Op::new(op), MIB / 10, true));
            (survey.reason, survey.choice())
        };
        for _ in 0..LOSSLESS_ROUNDS {
            assert_eq!(round(&mut planner), (Reason::DiskFull, None));
        }
        assert_eq!(round(&mut planner), (Reason::DiskStillFull, Some(cut(4).below)));
        planner.compacted(Reason::DiskStillFull, cut(4).below);
        assert_eq!(round(&mut planner), (Reason::DiskFull, None), "the node gets time to recover");
    }

    #[test]
    fn unsettled_events_are_never_moved_in_bulk_on_a_full_disk() {
        let mut planner = planner();
        for _ in 0..2 * LOSSLESS_ROUNDS {
            let mut survey = planner.plan(Duration::ZERO, None, &[cut(100)], true).unwrap();
            survey.count(Op::new(1), 9 * MIB, false);
            assert_eq!(survey.choice(), None);
        }
    }
}

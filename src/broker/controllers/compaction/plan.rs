//! Decides when an archive is compacted, and up to where.
//!
//! Compaction comes to rest because the copies take less than the prefix that they free.
//!
//! | Condition | Live share of the oldest chunks, at most |
//! |---|---|
//! | 8 chunks or more are pinned. | A quarter |
//! | The archive's configured length is pinned. | Half |
//! | The disk is full. | Seven eighths |
//!
//! If the disk stays full, the primary drops settled events of topics that have no retention setting of their own,
//! the oldest first. It drops none while object storage works. Nothing else is ever dropped for space.

use std::time::Duration;

use chronon_core::engine::Overlong;
use chronon_core::types::{Archiving, Op};
use chronon_db::events::Payloads;

use crate::report::CompactionReason as Reason;

/// Within the archive's configured length, a prefix is compacted once it has this many chunks.
const SPARSE_CHUNKS_MIN: u64 = 8;
/// A full disk gets this many fruitless rounds before settled events are dropped.
const LOSSLESS_ROUNDS: u32 = 2;
/// The least estimate of the stored size of an event beside its payload and meta.
const EVENT_OVERHEAD_BYTES: u64 = 128;
/// The most bytes of runs that one copy accounts for. A large merge may fall into the time of a few copies.
const ROW_OVERHEAD_BYTES_MAX: u64 = 8192;
/// An archive that has not changed is surveyed this often: its events may have ended.
const SURVEY_AGAIN_AFTER: Duration = Duration::from_secs(30);
/// A survey reads much of the state, so one that finds nothing is followed by a pause this many times as long.
const REST_TIMES: u32 = 100;
/// A survey that waited for an unavailable cluster must not delay the next one for long.
const REST_MAX: Duration = Duration::from_secs(300);

/// The compaction schedule of one group.
#[derive(Clone, Debug)]
pub(super) struct Planner {
    archiving: Archiving,
    /// The end of the last prefix that was compacted. The node drops it within seconds.
    free_below: Op,
    full_rounds: u32,
    last_copies: Overhead,
    /// The bytes of runs that followed from the last copies, or `None` until the round after them.
    last_rows: Option<u64>,
    /// The node's count of the bytes of runs, at the start of this round.
    run_bytes: u64,
    /// The time and the longest prefix of the last survey while there was space.
    surveyed: Option<(Duration, Overlong)>,
    rests_until: Duration,
}

/// The stored size of some events beside their payloads and meta. The state does not have the sizes of ids,
/// keys and templates, so a survey expects as many events like the last copies.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Overhead {
    pub events: u64,
    pub bytes: u64,
}

/// A prefix that may be worth compacting.
#[derive(Clone, Copy, Debug)]
struct Candidate {
    cut: Overlong,
    events: u64,
    /// The further bytes that it may hold.
    room: u64,
}

/// Counts the events in each candidate prefix, and rules out those that hold too much.
#[derive(Clone, Debug)]
pub(super) struct Survey {
    pub reason: Reason,
    /// Shortest first.
    candidates: Vec<Candidate>,
    last_copies: Overhead,
    /// The length of the longest prefix, in chunks.
    pinned_chunks: u64,
}

impl Reason {
    /// Returns true if settled events are dropped, where their topic has no retention settings.
    pub(super) fn drops_settled(self) -> bool {
        self == Self::DiskStillFull
    }

    /// Returns the largest share of a prefix that may be live, in eighths.
    fn live_eighths_max(self) -> u64 {
        match self {
            Self::Sparse => 2,
            Self::Overlong => 4,
            Self::DiskFull | Self::DiskStillFull => 7,
        }
    }
}

impl Planner {
    pub(super) fn new(archiving: Archiving) -> Self {
        Self {
            archiving,
            free_below: Op::GENESIS,
            full_rounds: 0,
            last_copies: Overhead::default(),
            last_rows: None,
            run_bytes: 0,
            surveyed: None,
            rests_until: Duration::ZERO,
        }
    }

    /// Begins a round. A copy changes its event's row, which is then written to a run and merged again. That leaves
    /// garbage between the copies, for which they must not be copied once more.
    pub(super) fn follow_runs(&mut self, run_bytes: u64) {
        let written = run_bytes.saturating_sub(self.run_bytes);
        self.last_rows.get_or_insert(written.min(self.last_copies.events * ROW_OVERHEAD_BYTES_MAX));
        self.run_bytes = run_bytes;
    }

    /// Keeps this round from dropping settled events.
    pub(super) fn spare_settled(&mut self) {
        self.full_rounds = 0;
    }

    /// Returns the survey for this round, if one is due. `cuts` are ordered shortest first.
    pub(super) fn plan(&mut self, now: Duration, cuts: &[Overlong], lacks_space: bool) -> Option<Survey> {
        self.full_rounds = if lacks_space { self.full_rounds.saturating_add(1) } else { 0 };
        let longest = *cuts.last()?;
        if lacks_space {
            let is_lasting = self.full_rounds > LOSSLESS_ROUNDS;
            return self.survey(if is_lasting { Reason::DiskStillFull } else { Reason::DiskFull }, cuts);
        }
        let is_unchanged =
            self.surveyed.is_some_and(|(at, cut)| cut == longest && now < at + SURVEY_AGAIN_AFTER);
        if is_unchanged || now < self.rests_until {
            return None;
        }
        self.surveyed = Some((now, longest));
        if longest.chunks >= u64::from(self.archiving.chunks_max) {
            return self.survey(Reason::Overlong, cuts);
        }
        self.survey(Reason::Sparse, &cuts[cuts.partition_point(|cut| cut.chunks < SPARSE_CHUNKS_MIN)..])
    }

    /// Notes that nothing refers to the log below `below` any more, and the overhead of the copies.
    pub(super) fn compacted(&mut self, below: Op, copies: Overhead) {
        self.free_below = self.free_below.max(below);
        self.full_rounds = 0;
        self.last_copies = copies;
        self.last_rows = None;
    }

    /// Notes that a survey has found nothing to do.
    pub(super) fn rest(&mut self, now: Duration, took: Duration) {
        self.rests_until = now + (took * REST_TIMES).min(REST_MAX);
    }

    fn survey(&self, reason: Reason, cuts: &[Overlong]) -> Option<Survey> {
        let budget = |cut: &Overlong| {
            cut.chunks * u64::from(self.archiving.chunk_bytes) * reason.live_eighths_max() / 8
        };
        let pinned = cuts.iter().filter(|cut| cut.below > self.free_below);
        let candidates: Vec<_> =
            pinned.map(|cut| Candidate { cut: *cut, events: 0, room: budget(cut) }).collect();
        let pinned_chunks = candidates.last()?.cut.chunks;
        let row_bytes = match reason {
            Reason::Sparse | Reason::Overlong => self.last_rows.unwrap_or_default(),
            // A full disk gets no new runs.
            Reason::DiskFull | Reason::DiskStillFull => 0,
        };
        let last_copies = Overhead { bytes: self.last_copies.bytes + row_bytes, ..self.last_copies };
        Some(Survey { reason, candidates, last_copies, pinned_chunks })
    }
}

impl Survey {
    /// The end of the longest remaining candidate. Later events need not be counted.
    pub(super) fn below(&self) -> Option<Op> {
        self.candidates.last().map(|longest| longest.cut.below)
    }

    pub(super) fn prefix_ends(&self) -> Vec<Op> {
        self.candidates.iter().map(|prefix| prefix.cut.below).collect()
    }

    /// Drops the prefixes that certainly hold too much. `payloads` has some of the events of each.
    pub(super) fn rule_out(&mut self, payloads: &[Payloads]) {
        let mut least_bytes = payloads.iter().map(|known| known.bytes + known.events * EVENT_OVERHEAD_BYTES);
        self.candidates.retain(|prefix| least_bytes.next().is_none_or(|bytes| bytes <= prefix.room));
    }

    /// Counts an event whose payload of `bytes` lies at `op`.
    pub(super) fn count(&mut self, op: Op, bytes: u32, is_expendable: bool) {
        if is_expendable && self.reason.drops_settled() {
            return;
        }
        let copies = self.last_copies;
        self.candidates.retain_mut(|prefix| {
            if op >= prefix.cut.below {
                return true;
            }
            let learned = if prefix.events < copies.events { copies.bytes / copies.events } else { 0 };
            prefix.events += 1;
            let room = prefix.room.checked_sub(u64::from(bytes) + learned.max(EVENT_OVERHEAD_BYTES));
            prefix.room = room.unwrap_or_default();
            room.is_some()
        });
    }

    /// The end of the prefix to compact, once all events have been counted.
    pub(super) fn choice(&self) -> Option<Op> {
        let chosen = if self.reason.drops_settled() {
            // History goes a quarter at a time, so that no more is lost than it takes.
            self.candidates
                .iter()
                .min_by_key(|prefix| prefix.cut.chunks.abs_diff(self.pinned_chunks.div_ceil(4)))
        } else {
            self.candidates.iter().max_by_key(|prefix| prefix.room)
        };
        chosen.map(|prefix| prefix.cut.below)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u32 = 1 << 20;

    fn planner(chunks_max: u32) -> Planner {
        Planner::new(Archiving { chunk_bytes: MIB, chunks_max })
    }

    /// A prefix of chunks that hold ten ops each.
    fn cut(chunks: u64) -> Overlong {
        Overlong { below: Op::new(10 * chunks + 1), chunks }
    }

    /// Surveys 16 chunks with settled events, each given by its op and size. Returns the chunks to compact.
    fn chosen(planner: &mut Planner, lacks_space: bool, events: &[(u64, u32)]) -> Option<u64> {
        let mut survey = planner.plan(Duration::ZERO, &[4, 8, 12, 16].map(cut), lacks_space)?;
        events.iter().for_each(|(op, bytes)| survey.count(Op::new(*op), *bytes, true));
        survey.choice().map(|below| below.get() / 10)
    }

    #[test]
    fn a_sparse_prefix_is_compacted_up_to_the_backlog() {
        assert_eq!(chosen(&mut planner(256), false, &[(1, 100)]), Some(16));
        assert_eq!(chosen(&mut planner(256), false, &[(1, 100), (130, 2 * MIB)]), Some(12));
        assert_eq!(chosen(&mut planner(256), false, &[(1, 100), (50, 4 * MIB)]), None);
    }

    #[test]
    fn the_counts_of_events_on_disk_rule_out_only_the_prefixes_that_they_fill() {
        let mut survey = planner(256).plan(Duration::ZERO, &[8, 12, 16].map(cut), false).unwrap();
        let payloads = |bytes: u32| Payloads { events: 1, bytes: bytes.into() };
        survey.rule_out(&[payloads(MIB), payloads(3 * MIB), payloads(3 * MIB)]);
        assert_eq!(survey.prefix_ends(), [cut(8).below, cut(16).below]);
    }

    #[test]
    fn an_overlong_archive_moves_settled_events_if_half_of_it_is_dead() {
        assert_eq!(chosen(&mut planner(16), false, &[(1, 7 * MIB)]), Some(16));
        assert_eq!(chosen(&mut planner(16), false, &[(1, 9 * MIB)]), None);
    }

    #[test]
    fn a_full_disk_moves_much_older_data_to_free_what_was_deleted() {
        assert_eq!(chosen(&mut planner(256), true, &[(1, 13 * MIB)]), Some(16));
    }

    #[test]
    fn a_disk_that_stays_full_drops_a_quarter_of_the_history() {
        let mut planner = planner(256);
        let rounds = [(); 3].map(|()| chosen(&mut planner, true, &[(1, 16 * MIB)]));
        assert_eq!(rounds, [None, None, Some(4)]);
        planner.compacted(cut(4).below, Overhead::default());
        assert_eq!(chosen(&mut planner, true, &[(1, 16 * MIB)]), None);
    }

    #[test]
    fn events_with_long_keys_are_copied_once() {
        let events = [(1, 1); 8000];
        let mut planner = planner(256);
        assert_eq!(chosen(&mut planner, true, &events), Some(16));
        planner.compacted(Op::GENESIS, Overhead { events: 8000, bytes: 8000 * 2000 });
        assert_eq!(chosen(&mut planner, true, &events), None);
    }

    #[test]
    fn the_runs_of_the_last_copies_do_not_cause_the_next() {
        let events = [(1, 1); 8000];
        let mut planner = planner(256);
        planner.follow_runs(1 << 30);
        planner.compacted(Op::GENESIS, Overhead { events: 8000, bytes: 8000 * 100 });
        let mut without_runs = planner.clone();
        without_runs.follow_runs(1 << 30);
        assert_eq!(chosen(&mut without_runs, false, &events), Some(16));

        planner.follow_runs((1 << 30) + 8000 * 2000);
        assert_eq!(chosen(&mut planner, false, &events), None);
        assert_eq!(chosen(&mut planner, true, &events), Some(16));
    }

    #[test]
    fn one_large_template_does_not_make_every_event_look_large() {
        let mut planner = planner(256);
        planner.compacted(Op::GENESIS, Overhead { events: 1, bytes: 100_000 });
        assert_eq!(chosen(&mut planner, false, &[(1, 1); 8000]), Some(16));
    }

    #[test]
    fn only_a_full_disk_ends_the_rest_after_a_survey() {
        let mut planner = planner(256);
        let cuts = [cut(8)];
        assert!(planner.plan(Duration::ZERO, &cuts, false).is_some());
        assert!(planner.plan(Duration::from_secs(29), &cuts, false).is_none());
        planner.rest(Duration::ZERO, Duration::from_secs(1));
        assert!(planner.plan(Duration::from_secs(99), &cuts, false).is_none());
        assert!(planner.plan(Duration::from_secs(99), &cuts, true).is_some());
        assert!(planner.plan(Duration::from_secs(100), &cuts, false).is_some());
    }
}

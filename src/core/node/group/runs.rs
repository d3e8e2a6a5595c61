//! A group's part in sorted runs: it applies entries once their rows are read, builds runs while it leads, and holds
//! the archive that its snapshot needs.
//!
//! Invariant: the archive keeps every piece that a replay from the current snapshot would read.

use alloc::collections::VecDeque;

use super::Group;
use crate::consensus::Context;
use crate::kernel::runs::{BlockCache, Builder, Reads, Source, Space, Tuning};
use crate::kernel::{Applied, Applier, ChrApplication, Halt};
use crate::types::{CommitIndex, Entry, Marks, Monotonic, Nanos, Op, Timestamp};

#[derive(Clone, Debug, Default)]
pub(in crate::node) struct GroupRuns {
    pub cache: BlockCache,
    tuning: Tuning,
    applier: Applier,
    builder: Builder,
    /// The applied op of the builder's last survey, while nothing else calls for one.
    surveyed_at: Option<Op>,
    unsurveyed_bytes: u64,
    /// The op of the last change that this replica has proposed.
    proposed: Op,
    /// The op of the last change that it has applied.
    changed: Op,
    /// The size of all changes that it has applied since it started.
    pub written_bytes: u64,
    /// The size of all entries that it has applied since it started.
    applied_bytes: u64,
    /// The number by which recent changes have outnumbered the other entries, up to twice [`LEAD_MAX`].
    lead: u32,
    /// States that have been or may become the current snapshot, oldest first.
    snapshots: VecDeque<SnapshotState>,
    /// On a full disk, moves wait for a snapshot once the changes since the last one have this size.
    unsaved_bytes_max: u64,
    /// At the last review, a move or a snapshot was about to free chunks.
    pub is_leaving_chunks: bool,
    /// The hot rows at the last review.
    pub hot_rows: u64,
    stall: Option<Stall>,
    /// True if an entry that changes no run was applied since the last heartbeat.
    has_served: bool,
    busy_until: Monotonic,
    next_review: Monotonic,
    /// The time from which slowed timers may have another wake-up, until a heartbeat has seen it pass.
    timers_resume_at: Option<Monotonic>,
}

#[derive(Clone, Copy, Debug)]
struct SnapshotState {
    op: Op,
    oldest_piece: Option<Op>,
    written_bytes: u64,
    applied_bytes: u64,
}

/// The rows for the entry after `applied` could not be read.
#[derive(Clone, Copy, Debug)]
struct Stall {
    applied: Op,
    since: Monotonic,
    is_lasting: bool,
}

impl GroupRuns {
    /// Returns the op from which the archive must stay for runs.
    pub(in crate::node) fn hold(&self) -> Option<Op> {
        // The oldest piece of a state never gets older, and a first one lies after the state.
        let hold =
            |state: &SnapshotState| state.oldest_piece.or((self.changed > state.op).then(|| state.op.next()));
        self.snapshots.iter().filter_map(hold).min()
    }

    pub(in crate::node) fn follow_snapshot(&mut self, saved: Op) {
        while self.snapshots.get(1).is_some_and(|state| state.op <= saved) {
            self.snapshots.pop_front();
        }
    }

    pub(in crate::node) fn set_tuning(&mut self, tuning: Tuning) {
        self.tuning = tuning;
        self.cache.resize(tuning.cache_bytes);
    }

    pub(in crate::node) fn set_space(&mut self, space: Space, unsaved_bytes_max: u64) {
        self.builder.space = space;
        self.unsaved_bytes_max = unsaved_bytes_max;
        self.limit_moves();
    }

    /// A move frees nothing before the next snapshot, so moves must not take the space for that.
    pub(in crate::node) fn awaits_snapshot(&self) -> bool {
        let saved_bytes = self.snapshots.front().map_or(0, |state| state.written_bytes);
        self.builder.space != Space::Enough && self.written_bytes - saved_bytes > self.unsaved_bytes_max
    }

    pub(in crate::node) fn set_resting(&mut self, is_resting: bool) {
        if core::mem::replace(&mut self.builder.is_resting, is_resting) != is_resting {
            self.surveyed_at = None;
        }
    }

    /// Returns true if a resting group should replace a snapshot of this size. A restart would replay the later log, and
    /// each new name in it reads a filter of every run. So that costs more the larger the state is.
    pub(in crate::node) fn has_long_replay(&self, snapshot_bytes: u64) -> bool {
        let saved_bytes = self.snapshots.back().map_or(0, |state| state.applied_bytes);
        self.builder.is_resting
            && !self.builder.has_work()
            && self.applied_bytes - saved_bytes > snapshot_bytes / REPLAYED_SHARE
    }

    fn limit_moves(&mut self) {
        if self.awaits_snapshot() {
            self.builder.space = Space::Nothing;
        }
    }

    pub(in crate::node) fn set_move_below(&mut self, op: Op) {
        if core::mem::replace(&mut self.builder.move_below, op) != op {
            self.surveyed_at = None;
        }
    }

    /// Returns true about once a second while there are runs. A review visits all their pieces.
    pub(in crate::node) fn is_review_due(&mut self, now: Monotonic) -> bool {
        let is_due = self.hold().is_some() && self.next_review <= now;
        if is_due {
            self.next_review = now.after(REVIEW_EVERY);
            self.builder.ration.renew(&self.tuning);
        }
        is_due
    }

    /// Call it at each heartbeat. Returns true if the group has had commands or timers within about a second.
    pub(in crate::node) fn follow_load(&mut self, now: Monotonic) -> bool {
        self.timers_resume_at.take_if(|at| *at <= now);
        if core::mem::take(&mut self.has_served) {
            self.busy_until = now.after(QUIET_AFTER);
        }
        now < self.busy_until
    }

    pub(in crate::node) fn ration_merges(&mut self, is_in_force: bool) {
        self.builder.ration.is_in_force = is_in_force;
    }

    pub(super) fn has_work(&self) -> bool {
        self.builder.has_work()
    }

    pub(super) fn holds_commands(&self) -> bool {
        self.builder.holds_commands()
    }

    pub(super) fn holds_timers(&self) -> bool {
        self.builder.holds_timers() || (self.builder.slows_timers() && self.timers_resume_at.is_some())
    }

    pub(super) fn note_commands(&mut self) {
        self.builder.note_commands();
    }

    pub(super) fn stop_building(&mut self) {
        let space = self.builder.space;
        self.builder = Builder::default();
        self.builder.space = space;
        self.surveyed_at = None;
    }

    /// Lets more rows stay hot while changes fill most of the log, or the journal is over its quota. With a share below the
    /// rows that its entries use, a group would otherwise write those again after each entry, and have no room for its commands.
    fn damped_tuning(&self, is_over_quota: bool) -> Tuning {
        let spared_rows = if is_over_quota || self.lead > LEAD_MAX { SPARED_ROWS } else { 0 };
        Tuning {
            hot_rows_max: self.tuning.hot_rows_max.map(|rows| rows.saturating_add(spared_rows)),
            ..self.tuning
        }
    }

    /// Drops all that belongs to a state which has been replaced.
    pub(super) fn forget_state(&mut self) {
        self.stop_building();
        self.applier = Applier::default();
        self.stall = None;
    }
}

impl<A: ChrApplication> Group<A> {
    pub(in crate::node) fn may_have_runs(&self) -> bool {
        self.replica.init().archive.is_some() && self.executor.tiered().is_some()
    }

    /// Records that the present state may become the current snapshot.
    pub(in crate::node) fn note_snapshot_state(&mut self) {
        let state = SnapshotState {
            op: self.executor.applied(),
            oldest_piece: self.executor.oldest_piece(),
            written_bytes: self.runs.written_bytes,
            applied_bytes: self.runs.applied_bytes,
        };
        if self.runs.snapshots.len() >= SNAPSHOTS_MAX {
            self.runs.snapshots.pop_back();
        }
        self.runs.snapshots.push_back(state);
    }

    /// Returns true while the next entry waits for rows that this node cannot read.
    pub(super) fn lacks_rows(&self) -> bool {
        self.runs.stall.is_some_and(|stall| stall.applied == self.replica.applied())
    }

    /// Returns the applied op, if committed entries after it may need rows that this node lacks. Its peers may have dropped
    /// those pieces, so it must not become the only voter before it has applied these entries or fetched a later snapshot.
    pub(super) fn last_with_rows(&self) -> Option<Op> {
        let applied = self.replica.applied();
        let is_behind = matches!(self.replica.commit(), CommitIndex::At(commit) if commit > applied);
        (is_behind && self.runs.hold().is_some()).then_some(applied)
    }

    /// Returns true if no repair has ended that in time. A later snapshot may not need those rows.
    pub(in crate::node) fn is_stranded(&self) -> bool {
        self.lacks_rows() && self.runs.stall.is_some_and(|stall| stall.is_lasting)
    }

    pub(in crate::node) fn has_unsent_reads(&mut self) -> bool {
        let mut has_unsent = false;
        self.for_each_reads(|reads, _| has_unsent |= reads.is_unsent());
        has_unsent
    }

    /// Visits the reads of all readers, each with the cache that its blocks go to.
    pub(in crate::node) fn for_each_reads(
        &mut self,
        mut visit: impl FnMut(&mut Reads, Option<&mut BlockCache>),
    ) {
        let GroupRuns { cache, applier, builder, .. } = &mut self.runs;
        let replaying = self.replay.as_mut().and_then(|replay| replay.applier.reads());
        for reads in applier.reads().into_iter().chain(replaying).chain(self.queries.reading.reads()) {
            visit(reads, Some(cache));
        }
        builder.reads().for_each(|reads| visit(reads, None));
    }

    /// Lets the readers whose reads have failed go on. Returns true if there were any.
    pub(in crate::node) fn retry_reads(&mut self, now: Monotonic, patience: Nanos) -> bool {
        let applier = self.replay.as_mut().map_or(&mut self.runs.applier, |replay| &mut replay.applier);
        if applier.reads().is_some_and(|reads| reads.has_failed()) {
            let applied = self.replica.applied();
            let since =
                self.runs.stall.filter(|stall| stall.applied == applied).map_or(now, |stall| stall.since);
            self.runs.stall = Some(Stall { applied, since, is_lasting: now.since(since) >= patience });
        }
        let mut has_failed = false;
        self.for_each_reads(|reads, _| {
            if reads.has_failed() {
                has_failed = true;
                reads.end_round();
            }
        });
        has_failed
    }

    /// Records that a wake-up has been proposed for `time`. Timers fire in order, so a deletion needs all earlier ones.
    pub(super) fn note_wakeup(&mut self, now: Monotonic, time: Timestamp) {
        let is_slow = self.runs.builder.slows_timers()
            && self.executor.tiered().is_some_and(|state| !state.is_deletion_due(time));
        self.runs.timers_resume_at = is_slow.then(|| now.after(SLOW_WAKEUP_EVERY));
    }

    /// Call it at each heartbeat, before the survey.
    pub(in crate::node) fn recount_pinned_rows(&mut self) {
        if let Some(state) = self.executor.tiered().filter(|_| self.replica.leads() && self.halted.is_none())
            && self.runs.builder.recount_pins(state, self.executor.applied(), &self.runs.tuning)
        {
            self.runs.surveyed_at = None;
        }
    }

    /// Lets the builder look for work, unless nothing has changed.
    pub(in crate::node) fn survey_runs(&mut self) {
        let applied = Some(self.executor.applied());
        let may_build =
            self.replica.leads() && self.halted.is_none() && self.replica.init().archive.is_some();
        if let Some(state) = self.executor.tiered().filter(|_| may_build && self.runs.surveyed_at != applied)
        {
            let tuning = self.runs.damped_tuning(self.keeps_too_much);
            self.runs.builder.survey(state, &tuning);
            self.runs.surveyed_at = applied;
            self.runs.unsurveyed_bytes = 0;
        }
    }

    pub(super) fn apply(&mut self, entry: &Entry, marks: &mut dyn Marks) -> Result<Applied, Halt> {
        let source =
            &mut Source { cache: &mut self.runs.cache, log: &|op| self.replica.committed_payload(op) };
        let applied =
            self.runs.applier.apply(&mut self.executor, entry, source, &mut self.executed, marks)?;
        if applied == Applied::Now {
            self.runs.applied_bytes += u64::from(entry.header().payload_bytes());
        }
        if entry.header().changes_run() {
            self.runs.changed = entry.op();
            self.runs.written_bytes += u64::from(entry.header().payload_bytes());
            self.runs.lead = (self.runs.lead + 1).min(2 * LEAD_MAX);
            self.runs.limit_moves();
        } else if applied == Applied::Now {
            self.runs.has_served = true;
            self.runs.builder.note_applied(entry.header().payload_bytes().into());
            self.runs.lead = self.runs.lead.saturating_sub(1);
            self.runs.unsurveyed_bytes =
                self.runs.unsurveyed_bytes.saturating_add(entry.header().payload_bytes().into());
        }
        Ok(applied)
    }

    /// Surveys between heartbeats: after the builder's own entry, and after enough commands to exceed the budget.
    pub(super) fn follow_builder(&mut self) {
        let bytes_max = self.runs.tuning.hot_rows_max.map(|rows| rows.saturating_mul(SURVEY_BYTES_FOR_A_ROW));
        let is_overdue = bytes_max.is_some_and(|bytes_max| self.runs.unsurveyed_bytes > bytes_max);
        if self.runs.builder.follow(self.executor.applied()) || is_overdue {
            self.survey_runs();
        }
    }

    /// Lets the builder take a step. Returns true if it has prepared an entry.
    pub(super) fn propose_run_change(&mut self, ctx: &mut Context<'_>, time: Timestamp) -> bool {
        // Commands and changes take turns, even in a pipeline of one entry.
        let is_turn_of_commands = self.may_take_batch() && self.replica.head() == self.runs.proposed;
        let Some(state) = self.executor.tiered().filter(|_| self.runs.has_work() && !is_turn_of_commands)
        else {
            return false;
        };
        let log = &|op| self.replica.committed_payload(op);
        let Some(payload) = self.runs.builder.step(state, log, &self.runs.tuning) else {
            // A task that has ended without an entry may have left other work.
            self.runs.surveyed_at = None;
            return false;
        };
        self.runs.proposed = self.replica.propose_run_change(ctx, time, payload);
        self.runs.builder.proposed(self.runs.proposed);
        true
    }
}

const LEAD_MAX: u32 = 32;
const SPARED_ROWS: u64 = 1024;
const QUIET_AFTER: Nanos = Nanos::from_secs(1);
const SLOW_WAKEUP_EVERY: Nanos = Nanos::from_secs(1);
const REVIEW_EVERY: Nanos = Nanos::from_secs(1);
/// A command adds a row with no fewer bytes than about twice this.
const SURVEY_BYTES_FOR_A_ROW: u64 = 16;
/// At rest, the log after a snapshot may have its size divided by this.
const REPLAYED_SHARE: u64 = 4;
/// One is current, one is being written, and one may have come from a peer.
const SNAPSHOTS_MAX: usize = 4;

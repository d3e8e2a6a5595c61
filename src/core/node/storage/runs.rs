//! The periodic care of the groups' runs: their shares of memory, their failed reads, and the archive that they pin.

use alloc::vec::Vec;

use crate::engine::{Engine, Overlong};
use crate::kernel::ChrApplication;
use crate::kernel::runs::{self, Space};
use crate::node::group::Group;
use crate::node::io::NodeEffects;
use crate::node::{Lifecycle, Node};
use crate::types::{Archiving, Marks, Op, u64_of};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Call it at each heartbeat.
    pub(in crate::node) fn tend_runs(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let group_count = running.groups.iter().filter(|group| group.may_have_runs()).count();
        let tuning = self.run_tuning.share(group_count, self.config.limits.batch_bytes_max);
        let unsaved_bytes_max = self.engine.reserve_bytes() / (RESERVE_TIMES * u64_of(group_count.max(1)));
        let now = self.now.monotonic;
        let mut is_busy = false;
        for group in running.groups.iter_mut() {
            is_busy |= group.runs.follow_load(now);
        }
        let mut retrying = Vec::new();
        let mut outdated = Vec::new();
        for index in 0..running.groups.len() {
            let lacks_space = running.lacks_space(&running.groups[index], self.config.node, &self.engine);
            let group = &mut running.groups[index];
            let id = group.id();
            group.runs.follow_snapshot(self.engine.saved(id));
            if group.retry_reads(now, self.config.timeouts.abdicate) {
                retrying.push(id);
            }
            if !group.may_have_runs() {
                continue;
            }
            group.runs.set_tuning(tuning);
            // An unfinished merge holds its rows twice.
            group.runs.ration_merges(is_busy && !self.engine.is_scarce());
            let has_room = self.engine.journal_room() >= ROOM_TIMES * u64_of(tuning.piece_bytes);
            let space = match (lacks_space, has_room) {
                (false, _) => Space::Enough,
                (true, true) => Space::ForMoves,
                (true, false) => Space::Nothing,
            };
            group.runs.set_space(space, unsaved_bytes_max);
            let is_reviewed = group.runs.is_review_due(now);
            let is_outdated = is_reviewed && review(group, &self.engine, lacks_space);
            let has_long_replay = is_reviewed && group.runs.has_long_replay(self.engine.snapshot_bytes(id));
            if is_outdated || has_long_replay || group.runs.awaits_snapshot() {
                outdated.push(id);
            }
            group
                .runs
                .set_resting(self.engine.is_calm() && !is_busy && !lacks_space && !self.engine.is_scarce());
            group.recount_pinned_rows();
            group.survey_runs();
        }
        let with_runs = running.groups.iter().filter(|group| group.runs.hold().is_some());
        let snapshot_bytes = with_runs.map(|group| group.runs.hot_rows * SAVED_ROW_BYTES).max();
        self.engine.reserve_for_runs(snapshot_bytes);
        self.engine.trim_after(snapshot_bytes.map(|_| tuning.trim_after));
        outdated.into_iter().for_each(|id| self.save_snapshot(id));
        retrying.into_iter().for_each(|id| self.with_group(id, effects, |_, _| {}));
    }
}

/// Plans the moves of a group. Returns true if it should take a snapshot. A busy node with space soon does so anyway.
fn review<A: ChrApplication>(group: &mut Group<A>, engine: &Engine, lacks_space: bool) -> bool {
    let below = prefix_to_leave(group, engine, lacks_space);
    let is_outdated = (lacks_space || engine.is_calm()) && does_snapshot_pin_chunks(group, engine);
    let tables = group.executor().tiered().map(|state| state.tables()).unwrap_or_default();
    group.runs.hot_rows = tables.iter().map(|(_, rows)| rows).sum();
    group.runs.is_leaving_chunks = below.is_some() || is_outdated;
    group.runs.set_move_below(below.unwrap_or_default());
    is_outdated
}

/// Returns the end of a prefix of the archive that only pieces keep, and that is mostly garbage.
///
/// The copies take less than the prefix, so this comes to rest.
fn prefix_to_leave<A: ChrApplication>(group: &Group<A>, engine: &Engine, lacks_space: bool) -> Option<Op> {
    let state = group.executor().tiered().filter(|_| group.replica.leads())?;
    let Archiving { chunk_bytes, chunks_max } = group.replica.init().archive?;
    let needed = group.releases_payloads_below()?;
    let oldest = runs::oldest_piece(state).filter(|oldest| *oldest < needed)?;
    let pieces: Vec<(Op, u32)> = runs::pieces(state).collect();
    let room = |cut: &Overlong| {
        let live_eighths_max = match cut.chunks {
            _ if lacks_space => 7,
            chunks if chunks >= u64::from(chunks_max) => 4,
            chunks if chunks >= SPARSE_CHUNKS_MIN && engine.is_scarce() => 4,
            chunks if chunks >= SPARSE_CHUNKS_MIN => 2,
            _ => return None,
        };
        let within = pieces.iter().filter(|(op, _)| *op < cut.below);
        let live_bytes = within.map(|(_, bytes)| u64::from(*bytes) + ENTRY_OVERHEAD_BYTES).sum();
        (cut.chunks * u64::from(chunk_bytes) * live_eighths_max / 8).checked_sub(live_bytes)
    };
    let cuts = engine.archive_cuts(group.id(), oldest).into_iter().filter(|cut| cut.below <= needed);
    cuts.filter_map(|cut| Some((room(&cut)?, cut.below))).max().map(|(_, below)| below)
}

/// Returns true if chunks stay only for the runs of the current snapshot.
fn does_snapshot_pin_chunks<A: ChrApplication>(group: &Group<A>, engine: &Engine) -> bool {
    let Some(hold) = group.runs.hold() else { return false };
    let Some(needed) = group.releases_payloads_below() else { return false };
    let needed = group.executor().oldest_piece().map_or(needed, |oldest| oldest.min(needed));
    hold < needed && engine.archive_cuts(group.id(), hold).first().is_some_and(|cut| cut.below <= needed)
}

/// On a full disk, a copy takes at most the journal's room divided by this.
const ROOM_TIMES: u64 = 4;
/// The moves between two snapshots then take at most the released reserve divided by this, in the journal and in the archive.
const RESERVE_TIMES: u64 = 8;
/// An estimate of a hot row's size in a snapshot.
const SAVED_ROW_BYTES: u64 = 128;
const SPARSE_CHUNKS_MIN: u64 = 8;
/// An entry's header and its place in a chunk's index.
const ENTRY_OVERHEAD_BYTES: u64 = 256;

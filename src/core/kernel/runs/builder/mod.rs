//! Decides on the primary which runs to write, and builds their entries, one at a time.
//!
//! None of this is replicated. A new primary seals the freeze of the old one, and continues its merge.

mod pins;

use alloc::vec::Vec;

use bytes::Bytes;

use self::pins::Pins;
use super::cache::BlockCache;
use super::changes::{Change, End};
use super::freezing::Freezing;
use super::piece::{DIRECTORY_FRAME, NewPiece, Piece, PieceWriter, Section};
use super::ration::Ration;
use super::reader::{Missing, Reader, Reads, Source};
use super::row::{LANES, RowKey};
use super::run::{Role, Run};
use super::scan::{Limits, Scan};
use super::table::ColdTable;
use super::tiered::Tiered;
use super::tuning::Tuning;
use crate::collections::sorted::Order as _;
use crate::types::Op;
use crate::types::slices::put_frame;

#[derive(Clone, Debug, Default)]
pub(crate) struct Builder {
    /// A change without a piece, and its table.
    order: Option<(u64, Change)>,
    freezing: Option<Freezing>,
    merging: Option<Merging>,
    moving: Option<Moving>,
    /// The entry that is proposed and not applied yet.
    in_flight: Option<Op>,
    is_freeze_next: bool,
    pins: Pins,
    /// The pieces below this op keep much garbage in the archive.
    pub move_below: Op,
    pub space: Space,
    pub ration: Ration,
    /// True if the node is nearly idle and has space. It then has time to write rows that a restart would read.
    pub is_resting: bool,
    /// The bytes of commands that no freeze at rest has used up. Each entry of a trickle may admit the same rows again.
    unspent_bytes: u64,
    /// True if some table has so many runs that merges ignore the ration.
    is_crowded: bool,
    pressure: Pressure,
    /// The hot rows beyond those at which commands wait.
    excess_rows: u64,
    /// True if the hot rows take about half of the memory, and timers may admit more.
    is_swamped: bool,
    /// The pieces of merges since the last entry of commands.
    merged_pieces: u32,
}

/// The entries that the disks can take.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) enum Space {
    #[default]
    Enough,
    /// Only moves, which free space.
    ForMoves,
    Nothing,
}

/// A reason for commands to wait for the builder.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum Pressure {
    #[default]
    Low,
    TooManyHotRows,
    TooManyRuns,
}

#[derive(Clone, Debug)]
struct Merging {
    table: u64,
    end: End,
    scan: Scan,
    writer: PieceWriter,
    reads: Reads,
}

#[derive(Clone, Debug)]
struct Moving {
    table: u64,
    run: Op,
    piece: Piece,
    reads: Reads,
}

impl Builder {
    /// Looks for work. It visits every table.
    pub(crate) fn survey(&mut self, state: &dyn Tiered, tuning: &Tuning) {
        let mut tables = state.tables();
        self.pins.subtract(state, &mut tables);
        let hot_rows: u64 = tables.iter().map(|(_, rows)| rows).sum();
        self.ration.follow_rows(hot_rows, tuning);
        self.is_crowded = false;
        let hot_rows_max = tuning.hot_rows_max.unwrap_or(u64::MAX);
        self.excess_rows =
            hot_rows.saturating_sub(hot_rows_max.saturating_mul(2).saturating_add(tuning.slack_rows));
        self.is_swamped = state.has_runs()
            && hot_rows > hot_rows_max.saturating_mul(SWAMPED_TIMES).saturating_add(EXCESS_ROWS_MAX);
        self.pressure = if self.excess_rows > 0 { Pressure::TooManyHotRows } else { Pressure::Low };
        self.unspent_bytes = self.unspent_bytes.min(hot_rows_max.saturating_mul(2 * BYTES_FOR_A_RESTING_ROW));
        if self.in_flight.is_none() && self.freezing.is_none() {
            let table = if hot_rows > hot_rows_max {
                tables.iter().max_by_key(|(_, rows)| *rows).map(|(id, _)| *id)
            } else {
                self.table_to_rest(state, &tables, hot_rows_max)
            };
            self.freezing = table.map(|id| Freezing::new(id, tuning));
        }
        if state.has_runs() {
            let tables = tables.iter().filter_map(|(id, _)| Some((*id, state.table(*id)?)));
            tables.for_each(|(id, table)| self.survey_table(id, table, tuning));
        }
    }

    /// Call it at each heartbeat. Returns true if a survey is due, because rows are no longer pinned.
    pub(crate) fn recount_pins(&mut self, state: &dyn Tiered, applied: Op, tuning: &Tuning) -> bool {
        let share = if self.is_resting { RESTING_SHARE } else { NEGLIGIBLE_SHARE };
        let negligible_rows = tuning.hot_rows_max.map_or(u64::MAX, |rows| rows / share);
        self.freezing.is_none() && self.pins.recount(state, applied, negligible_rows, tuning)
    }

    /// Records that an entry of this size was applied, which changes no run.
    pub(crate) fn note_applied(&mut self, bytes: u64) {
        self.unspent_bytes = self.unspent_bytes.saturating_add(bytes);
    }

    /// Returns true if [`Self::step`] can make progress.
    pub(crate) fn has_work(&self) -> bool {
        let can_move = self.moving.as_ref().is_some_and(|moving| !moving.reads.is_waiting());
        self.in_flight.is_none()
            && match self.space {
                Space::Enough => {
                    can_move || self.can_merge() || self.order.is_some() || self.freezing.is_some()
                }
                Space::ForMoves => can_move,
                Space::Nothing => false,
            }
    }

    /// Returns true if commands must wait, because they add rows faster than runs take them.
    pub(crate) fn holds_commands(&self) -> bool {
        // A large merge takes minutes, and acknowledgements cannot wait for its end.
        let awaits_merge = self.pressure == Pressure::TooManyRuns && self.merged_pieces < PIECES_FOR_A_TURN;
        (self.excess_rows > 0 || awaits_merge) && (self.in_flight.is_some() || self.has_work())
    }

    pub(crate) fn note_commands(&mut self) {
        self.merged_pieces = 0;
    }

    /// Returns true if timers must wait too. They admit rows, as when millions of events fall due at once.
    pub(crate) fn holds_timers(&self) -> bool {
        self.excess_rows > EXCESS_ROWS_MAX && self.holds_commands()
    }

    /// Returns true if timers must fire slowly, because a full disk takes none of the rows that they admit. They cannot
    /// stop, because consumers need them to free space.
    pub(crate) fn slows_timers(&self) -> bool {
        self.is_swamped && self.space != Space::Enough
    }

    /// Does a bounded amount of work. Returns the payload of the next entry, if that is complete. The caller must
    /// then propose it, and call [`Self::proposed`].
    pub(crate) fn step(
        &mut self,
        state: &dyn Tiered,
        log: &dyn Fn(Op) -> Option<Bytes>,
        tuning: &Tuning,
    ) -> Option<Bytes> {
        assert!(self.in_flight.is_none(), "each entry builds on the state after the previous one");
        // Merges and moves read each block once, so they bypass the cache.
        let source = &mut Source { cache: &mut BlockCache::default(), log };
        if self.space != Space::Enough {
            return self.step_move(state, source);
        }
        if let Some((table, change)) = self.order.take() {
            return Some(change.payload(table, None));
        }
        if self.pressure == Pressure::TooManyRuns
            && let Some(payload) = self.step_merge(state, source, tuning)
        {
            return Some(payload);
        }
        // Commands are waiting for this freeze.
        if self.pressure == Pressure::TooManyHotRows && self.freezing.is_some() {
            return self.step_freeze(state, tuning);
        }
        self.step_freeze(state, tuning)
            .or_else(|| self.step_merge(state, source, tuning))
            .or_else(|| self.step_move(state, source))
    }

    pub(crate) fn proposed(&mut self, op: Op) {
        assert!(self.in_flight.is_none(), "one change of a run is in flight at a time");
        self.in_flight = Some(op);
        if core::mem::take(&mut self.is_freeze_next) {
            self.freezing.iter_mut().for_each(|freezing| freezing.proposed(op));
        }
    }

    /// Returns true if the entry in flight has just been applied. A survey is then due.
    pub(crate) fn follow(&mut self, applied: Op) -> bool {
        self.in_flight.take_if(|op| *op <= applied).is_some()
    }

    pub(crate) fn reads(&mut self) -> impl Iterator<Item = &mut Reads> {
        let merging = self.merging.iter_mut().map(|merging| &mut merging.reads);
        merging.chain(self.moving.iter_mut().map(|moving| &mut moving.reads))
    }

    /// Returns the table that a resting node freezes next, and charges its rows.
    fn table_to_rest(&mut self, state: &dyn Tiered, tables: &[(u64, u64)], hot_rows_max: u64) -> Option<u64> {
        let row_counts = hot_rows_max / RESTING_SHARE + 1..=self.unspent_bytes / BYTES_FOR_A_RESTING_ROW;
        let has_runs = |id| state.table(id).is_some_and(|table| !table.is_empty());
        let worthy =
            tables.iter().filter(|(id, rows)| self.is_resting && row_counts.contains(rows) && has_runs(*id));
        let &(id, rows) = worthy.max_by_key(|(_, rows)| *rows)?;
        self.unspent_bytes -= rows * BYTES_FOR_A_RESTING_ROW;
        Some(id)
    }

    fn can_merge(&self) -> bool {
        self.merging.as_ref().is_some_and(|merging| !merging.reads.is_waiting())
            && (self.is_crowded || self.ration.has_room())
    }

    fn survey_table(&mut self, id: u64, table: &ColdTable, tuning: &Tuning) {
        self.is_crowded |= table.runs.len() > RATIONED_RUNS_MAX;
        if table.runs.len() > RUNS_MAX {
            self.pressure = Pressure::TooManyRuns;
        }
        if self.in_flight.is_some() {
            return;
        }
        let own_run = self.freezing.as_ref().and_then(Freezing::end).map(|end| end.run);
        if table.runs_as(Role::Open).any(|run| Some(run.number) != own_run) {
            self.order.get_or_insert((id, Change::Seal));
        }
        if self.merging.is_none() {
            if let Some(output) = table.runs_as(Role::Output).next() {
                self.merging = Some(Merging::resume(id, table, output, tuning));
            } else if self.order.is_none() {
                self.order = runs_to_merge(table, tuning).map(|inputs| (id, Change::BeginMerge { inputs }));
            }
        }
        // The oldest piece goes first, so that its chunks make room for the next ones.
        let limit = self.moving.as_ref().map_or(self.move_below, |moving| moving.piece.op);
        let oldest = table.runs.iter().filter_map(|run| Some((run.oldest?, run))).min_by_key(|(op, _)| *op);
        if let Some((op, run)) = oldest.filter(|(op, _)| *op < limit) {
            let piece =
                *run.pieces.values().find(|piece| piece.op == op).expect("a run has its oldest piece");
            self.moving = Some(Moving { table: id, run: run.number, piece, reads: Reads::default() });
        }
    }

    fn step_freeze(&mut self, state: &dyn Tiered, tuning: &Tuning) -> Option<Bytes> {
        let mut freezing = self.freezing.take()?;
        let table = state.table(freezing.table)?;
        if freezing.end().is_some_and(|end| !end.is_of(table, Role::Open)) {
            return None;
        }
        freezing.list_further(state, tuning);
        let piece = if freezing.is_listing() { None } else { freezing.next_piece(tuning) };
        let payload = piece.map(|(change, piece)| change.payload(freezing.table, Some(&piece)));
        self.is_freeze_next = payload.is_some();
        if freezing.is_done() {
            // A table that lists nothing would otherwise be chosen again and again.
            let pinned = if payload.is_some() { freezing.skipped_rows } else { u64::MAX };
            self.pins.set(freezing.table, pinned);
        } else {
            self.freezing = Some(freezing);
        }
        payload
    }

    fn step_merge(&mut self, state: &dyn Tiered, source: &mut Source<'_>, tuning: &Tuning) -> Option<Bytes> {
        if !self.can_merge() {
            return None;
        }
        let mut merging = self.merging.take()?;
        let id = merging.table;
        let after = merging.end;
        let table = state.table(id).filter(|table| after.is_of(table, Role::Output))?;
        let payload = match merging.next_piece(table, source, tuning) {
            Ok(None) => return Some(Change::FinishMerge { after }.payload(id, None)),
            Ok(Some(piece)) => {
                assert!(after.place < Some(piece.shape.place()), "the pieces of a run ascend");
                self.ration.spend(piece.frames.len());
                self.merged_pieces = self.merged_pieces.saturating_add(1);
                merging.end.place = Some(piece.shape.place());
                Some(Change::Merged { after, shape: piece.shape }.payload(id, Some(&piece)))
            }
            Err(Missing) => None,
        };
        self.merging = Some(merging);
        payload
    }

    fn step_move(&mut self, state: &dyn Tiered, source: &mut Source<'_>) -> Option<Bytes> {
        let mut moving = self.moving.take_if(|moving| !moving.reads.is_waiting())?;
        let Moving { table, run, piece, .. } = moving;
        // A merge may have replaced the piece, or the heads may have passed it, since the survey.
        state.table(table)?.run(run)?.pieces.get(&piece.shape.place()).filter(|listed| **listed == piece)?;
        let mut reader = Reader { source, reads: &mut moving.reads };
        let mut frames = Vec::new();
        for frame in DIRECTORY_FRAME..piece.shape.frame_count() {
            let Ok(block) = reader.block(&piece, frame, u32::MAX) else {
                self.moving = Some(moving);
                return None;
            };
            put_frame(&mut frames, &block);
        }
        let copy = NewPiece { shape: piece.shape, frames };
        Some(Change::Move { run, from: piece.op, shape: piece.shape }.payload(table, Some(&copy)))
    }
}

impl Merging {
    fn resume(id: u64, table: &ColdTable, output: &Run, tuning: &Tuning) -> Self {
        let end = End { run: output.number, place: output.end() };
        let section = end.place.map_or(Section::Index, |(section, _)| section);
        let from = end.place.map_or(Some(RowKey::FIRST), |(_, key)| key.next());
        let writer = PieceWriter::new(section, tuning);
        Self { table: id, end, scan: scan_inputs(table, section, from), writer, reads: Reads::default() }
    }

    /// Returns `None` after the last piece.
    fn next_piece(
        &mut self,
        table: &ColdTable,
        source: &mut Source<'_>,
        tuning: &Tuning,
    ) -> Result<Option<NewPiece>, Missing> {
        let reader = &mut Reader { source, reads: &mut self.reads };
        loop {
            while !self.writer.is_full()
                && let Some((_, row)) = self.scan.next(table, reader)?
            {
                self.writer.push(row.key, row.value());
            }
            if let Some(piece) = self.writer.take() {
                return Ok(Some(piece));
            }
            let lane = match self.writer.section {
                Section::Index => 0,
                Section::Lane(lane) => lane + 1,
            };
            if lane == LANES {
                return Ok(None);
            }
            self.writer = PieceWriter::new(Section::Lane(lane), tuning);
            self.scan = scan_inputs(table, Section::Lane(lane), Some(RowKey::FIRST));
        }
    }
}

/// Without `from`, the scan has no rows.
fn scan_inputs(table: &ColdTable, section: Section, from: Option<RowKey>) -> Scan {
    let limits =
        Limits { section, from: from.unwrap_or(RowKey::LAST), until: RowKey::LAST, read_ahead: u32::MAX };
    Scan::new(table.runs_as(Role::Input).filter(|_| from.is_some()), limits)
}

/// Returns the smallest runs of similar size if there are enough of them, or else a run that is mostly dead.
fn runs_to_merge(table: &ColdTable, tuning: &Tuning) -> Option<Vec<Op>> {
    let mut runs: Vec<&Run> = table.runs_as(Role::Sealed).collect();
    runs.order_by_key(|run| run.bytes());
    let is_crowded = runs.len() > RUNS_MAX / 2;
    let are_similar =
        |runs: &&[&Run]| is_crowded || runs[runs.len() - 1].bytes() <= SIMILAR_TIMES * runs[0].bytes();
    let similar = runs.windows(tuning.merge_runs.max(2)).find(are_similar);
    let chosen = similar.or_else(|| runs.chunks(1).find(|run| run[0].is_sparse()))?;
    Some(chosen.iter().map(|run| run.number).collect())
}

/// Each new tag is tested against every run of its table. Beyond this many, commands wait for merges.
const RUNS_MAX: usize = 64;
const RATIONED_RUNS_MAX: usize = 56;
/// Commands that wait for merges get one entry after this many pieces.
const PIECES_FOR_A_TURN: u32 = 64;
/// At rest, a table with runs keeps the group's budget divided by this.
const RESTING_SHARE: u64 = 64;
const BYTES_FOR_A_RESTING_ROW: u64 = 32;
/// Pinned rows of up to the budget divided by this are not worth a recount while the node is busy.
const NEGLIGIBLE_SHARE: u64 = 4;
const SWAMPED_TIMES: u64 = 8;
const SIMILAR_TIMES: u64 = 4;
/// The rows of a few wake-ups, so that timers wait only in a flood.
const EXCESS_ROWS_MAX: u64 = 16_384;

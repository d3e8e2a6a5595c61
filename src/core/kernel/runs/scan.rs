//! Reads the live rows of one section in order, from several runs. A scan can stop at any missing block, and goes on
//! from there.

use alloc::vec::Vec;

use super::block::BlockRows;
use super::piece::{DIRECTORY_FRAME, Section};
use super::reader::{Missing, Reader};
use super::row::RowKey;
use super::run::Run;
use super::table::ColdTable;
use crate::types::Op;

#[derive(Clone, Debug)]
pub(super) struct Scan {
    limits: Limits,
    cursors: Vec<Cursor>,
    /// The cursor whose row was returned last.
    taken: Option<usize>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub section: Section,
    pub from: RowKey,
    /// Inclusive.
    pub until: RowKey,
    /// The frames of one read.
    pub read_ahead: u32,
}

#[derive(Clone, Debug)]
struct Cursor {
    run: Op,
    /// All earlier rows have been passed.
    from: RowKey,
    state: State,
}

#[derive(Clone, Debug)]
enum State {
    BetweenBlocks,
    /// The block's current row has been passed.
    Passed(BlockRows),
    /// The block's current row is live, and is the next of its run.
    Ready(BlockRows),
    Ended,
}

impl Scan {
    pub(super) fn new<'a>(runs: impl Iterator<Item = &'a Run>, limits: Limits) -> Self {
        let cursor = |run: &Run| {
            let from = match limits.section {
                Section::Index => limits.from,
                Section::Lane(lane) => run.head(lane)?.key.max(limits.from),
            };
            (from <= limits.until).then_some(Cursor { run: run.number, from, state: State::BetweenBlocks })
        };
        Self { limits, cursors: runs.filter_map(cursor).collect(), taken: None }
    }

    /// Returns the next row as the current row of its block, with the number of its run.
    pub(super) fn next(
        &mut self,
        table: &ColdTable,
        reader: &mut Reader<'_, '_>,
    ) -> Result<Option<(Op, &BlockRows)>, Missing> {
        if let Some(cursor) = self.taken.take().map(|index| &mut self.cursors[index])
            && let State::Ready(rows) = core::mem::replace(&mut cursor.state, State::Ended)
        {
            cursor.state = State::Passed(rows);
        }
        // All cursors ask for their blocks in the same round.
        let mut readiness = Ok(());
        for cursor in &mut self.cursors {
            if matches!(cursor.state, State::BetweenBlocks | State::Passed(_)) {
                let run = table.run(cursor.run).expect("a scan ends before its runs do");
                readiness = cursor.advance(run, self.limits, reader).and(readiness);
            }
        }
        readiness?;
        let ready = self.cursors.iter().enumerate().filter_map(|(index, cursor)| match &cursor.state {
            State::Ready(rows) => Some((index, cursor.run, rows)),
            State::BetweenBlocks | State::Passed(_) | State::Ended => None,
        });
        let first = ready.min_by_key(|(_, _, rows)| rows.key);
        self.taken = first.map(|(index, ..)| index);
        Ok(first.map(|(_, run, rows)| (run, rows)))
    }
}

impl Cursor {
    fn advance(&mut self, run: &Run, limits: Limits, reader: &mut Reader<'_, '_>) -> Result<(), Missing> {
        loop {
            self.state = match core::mem::replace(&mut self.state, State::BetweenBlocks) {
                State::BetweenBlocks => self.open_block(run, limits, reader)?,
                State::Passed(rows) => self.find_in(rows, run, limits),
                state @ (State::Ready(_) | State::Ended) => {
                    self.state = state;
                    return Ok(());
                }
            };
        }
    }

    fn open_block(&self, run: &Run, limits: Limits, reader: &mut Reader<'_, '_>) -> Result<State, Missing> {
        let piece = run.piece_from(limits.section, self.from);
        let Some(piece) = piece.filter(|piece| piece.shape.first.max(self.from) <= limits.until) else {
            return Ok(State::Ended);
        };
        let directory = reader.block(piece, DIRECTORY_FRAME, limits.read_ahead)?;
        let block = reader.block(piece, piece.shape.block_frame(&directory, self.from), limits.read_ahead)?;
        Ok(State::Passed(BlockRows::new(block)))
    }

    fn find_in(&mut self, mut rows: BlockRows, run: &Run, limits: Limits) -> State {
        while rows.advance() {
            if rows.key > limits.until {
                return State::Ended;
            }
            if rows.key >= self.from && run.holds(limits.section, rows.key, rows.value()) {
                return State::Ready(rows);
            }
        }
        let Some(from) = rows.key.next() else { return State::Ended };
        self.from = from;
        State::BetweenBlocks
    }
}

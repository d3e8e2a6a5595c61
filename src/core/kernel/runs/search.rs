//! Finds the rows that an entry or a query needs, over as many rounds of reads as that takes.
//!
//! The state must not change from the first round until the rows are admitted.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;

use super::cache::BlockCache;
use super::filter;
use super::needs::{Need, Needs};
use super::piece::{FIRST_FILTER_FRAME, Link, Section};
use super::reader::{Missing, Reader, Reads, Source};
use super::row::{LANES, Row, RowKey};
use super::run::{Head, Run};
use super::scan::{Limits, Scan};
use super::table::ColdTable;
use super::tiered::Tiered;
use crate::types::Op;

#[derive(Clone, Debug)]
pub(crate) struct Search {
    pub reads: Reads,
    stage: Stage,
    /// Each with the id of its table.
    tasks: Vec<(u64, Task)>,
    findings: Findings,
}

#[derive(Clone, Debug)]
enum Stage {
    Declared { needs: Vec<(u64, Need)>, moves_heads: bool },
    Rows { moves_heads: bool },
    Companions { moves_heads: bool },
    Heads,
    Done,
}

#[derive(Clone, Debug, Default)]
struct Findings {
    /// The run and the value of each row, by table, lane and key.
    rows: BTreeMap<(u64, u8, RowKey), (Op, Bytes)>,
    /// The heads that follow the rows that were found, by table, run and lane.
    heads: Vec<((u64, Op, u8), Option<Head>)>,
}

#[derive(Clone, Debug)]
enum Task {
    Filter { run: Op, tag: u64, count: u64 },
    Index { scan: Scan, left: u64 },
    Rows { lane: u8, scan: Scan, left: u64 },
    Head { run: Op, lane: u8, scan: Scan },
}

/// The context of the tasks of one table.
struct Round<'a, 'b, 'c> {
    id: u64,
    table: &'a ColdTable,
    reader: &'a mut Reader<'b, 'c>,
    findings: &'a mut Findings,
    new_tasks: &'a mut Vec<(u64, Task)>,
}

impl Search {
    /// Returns the search whose rows leave their runs, or `None` if there are no needs.
    pub(crate) fn for_entry(needs: Needs) -> Option<Self> {
        Self::new(needs, true)
    }

    /// Returns the search whose rows go into a copy of the state, and leave its runs as they are.
    pub(crate) fn for_query(needs: Needs) -> Option<Self> {
        Self::new(needs, false)
    }

    fn new(needs: Needs, moves_heads: bool) -> Option<Self> {
        (!needs.list.is_empty()).then(|| Self {
            reads: Reads::default(),
            stage: Stage::Declared { needs: needs.list, moves_heads },
            tasks: Vec::new(),
            findings: Findings::default(),
        })
    }

    /// Does all that needs no read. Returns true once the search is complete.
    pub(crate) fn advance(&mut self, state: &dyn Tiered, source: &mut Source<'_>) -> bool {
        while !self.reads.is_waiting() {
            if !self.tasks.is_empty() {
                self.run_tasks(state, source);
                continue;
            }
            self.stage = match core::mem::replace(&mut self.stage, Stage::Done) {
                Stage::Declared { needs, moves_heads } => {
                    self.plan_rows(&needs, state, source);
                    Stage::Rows { moves_heads }
                }
                Stage::Rows { moves_heads } => {
                    self.plan_companions(state, source);
                    Stage::Companions { moves_heads }
                }
                Stage::Companions { moves_heads: true } => {
                    self.plan_heads(state);
                    Stage::Heads
                }
                Stage::Companions { moves_heads: false } | Stage::Heads | Stage::Done => return true,
            };
        }
        false
    }

    /// Puts the rows of a complete search into memory, and removes them from their runs.
    pub(crate) fn admit(mut self, state: &mut dyn Tiered) {
        let lost = "a search finds rows in the tables of its state";
        for ((id, run, lane), head) in core::mem::take(&mut self.findings.heads) {
            let run = state.table_mut(id).and_then(|table| table.run_mut(run)).expect(lost);
            run.heads[usize::from(lane)] = head;
        }
        let mut tables = BTreeSet::new();
        for (&(id, lane, key), (run, _)) in &self.findings.rows {
            state.table_mut(id).expect(lost).remove_row(*run, lane, key);
            tables.insert(id);
        }
        self.admit_to_copy(state);
        for id in tables {
            state.table_mut(id).expect(lost).tidy();
            state.follow_table(id);
        }
    }

    /// Puts the rows of a complete search into a state that serves one query.
    pub(crate) fn admit_to_copy(self, state: &mut dyn Tiered) {
        assert!(matches!(self.stage, Stage::Done), "only a complete search has all rows");
        for (&(id, lane, key), (_, value)) in &self.findings.rows {
            state.admit(id, Row { lane, key, value });
        }
    }

    fn plan_rows(&mut self, needs: &[(u64, Need)], state: &dyn Tiered, source: &mut Source<'_>) {
        let reader = &mut Reader { source, reads: &mut self.reads };
        for needs in needs.chunk_by(|one, next| one.0 == next.0) {
            let id = needs[0].0;
            let Some(table) = state.table(id) else { continue };
            for run in table.runs.iter().filter(|run| run.has_live_rows()) {
                let tasks = needs.iter().filter_map(|(_, need)| match *need {
                    // Most tags are absent, and get no task.
                    Need::Tagged { stored_tag: tag, count } => may_have(run, tag, reader)
                        .unwrap_or(true)
                        .then_some(Task::Filter { run: run.number, tag, count }),
                    Need::Row { lane, key } => row_task(run, lane, key),
                    Need::Range { .. } => None,
                });
                self.tasks.extend(tasks.map(|task| (id, task)));
            }
            for (_, need) in needs {
                let Need::Range { lane, from, until, count } = *need else { continue };
                let read_ahead = if count > FEW_ROWS { READ_AHEAD } else { 1 };
                let limits = Limits { section: Section::Lane(lane), from, until, read_ahead };
                self.tasks
                    .push((id, Task::Rows { lane, scan: Scan::new(table.runs.iter(), limits), left: count }));
            }
        }
    }

    fn plan_companions(&mut self, state: &dyn Tiered, source: &mut Source<'_>) {
        let mut needs = Needs::default();
        for (&(id, lane, key), (_, value)) in &self.findings.rows {
            state.declare_companions(id, Row { lane, key, value }, &mut needs);
        }
        self.plan_rows(&needs.list, state, source);
    }

    fn plan_heads(&mut self, state: &dyn Tiered) {
        let lanes: BTreeSet<_> =
            self.findings.rows.iter().map(|((id, lane, _), (run, _))| (*id, *run, *lane)).collect();
        for (id, number, lane) in lanes {
            let run = state.table(id).and_then(|table| table.run(number)).expect("the run has had a row");
            let from = run.head(lane).expect("a lane with a live row has a head").key;
            if self.findings.rows.contains_key(&(id, lane, from)) {
                let limits = Limits {
                    section: Section::Lane(lane),
                    from,
                    until: RowKey::LAST,
                    read_ahead: READ_AHEAD,
                };
                let scan = Scan::new(core::iter::once(run), limits);
                self.tasks.push((id, Task::Head { run: number, lane, scan }));
            }
        }
    }

    fn run_tasks(&mut self, state: &dyn Tiered, source: &mut Source<'_>) {
        let reader = &mut Reader { source, reads: &mut self.reads };
        let mut new_tasks = Vec::new();
        self.tasks.retain_mut(|(id, task)| {
            if reader.reads.has_enough() {
                return true;
            }
            let table = state.table(*id).expect("a task belongs to a table of the state");
            let mut round =
                Round { id: *id, table, reader, findings: &mut self.findings, new_tasks: &mut new_tasks };
            round.run(task).is_err()
        });
        self.tasks.append(&mut new_tasks);
    }
}

impl Round<'_, '_, '_> {
    fn run(&mut self, task: &mut Task) -> Result<(), Missing> {
        let id = self.id;
        let table = self.table;
        let run_of = |number| table.run(number).expect("a task belongs to a run of the state");
        match task {
            &mut Task::Filter { run, tag, count } => {
                if may_have(run_of(run), tag, self.reader)? {
                    let from = RowKey { position: tag, id: 0 };
                    let until = RowKey { position: tag, id: u64::MAX };
                    let limits = Limits { section: Section::Index, from, until, read_ahead: 1 };
                    *task =
                        Task::Index { scan: Scan::new(core::iter::once(run_of(run)), limits), left: count };
                    return self.run(task);
                }
            }
            Task::Index { scan, left } => {
                while *left > 0
                    && let Some((run, row)) = scan.next(table, self.reader)?
                {
                    let Link { lane, position } = Link::of(row.value());
                    let task = row_task(run_of(run), lane, RowKey { position, id: row.key.id });
                    self.new_tasks.extend(task.map(|task| (id, task)));
                    *left -= 1;
                }
            }
            Task::Rows { lane, scan, left } => {
                while *left > 0
                    && let Some((run, row)) = scan.next(table, self.reader)?
                {
                    self.findings.rows.insert((id, *lane, row.key), (run, row.shared_value()));
                    *left -= 1;
                }
            }
            Task::Head { run, lane, scan } => {
                let head = loop {
                    match scan.next(table, self.reader)? {
                        Some((_, row)) if self.findings.rows.contains_key(&(id, *lane, row.key)) => {}
                        next => break next.map(|(_, row)| Head::new(row.key, row.value())),
                    }
                };
                self.findings.heads.push(((id, *run, *lane), head));
            }
        }
        Ok(())
    }
}

/// Returns false if no row of the run has this stored tag.
fn may_have(run: &Run, tag: u64, reader: &mut Reader<'_, '_>) -> Result<bool, Missing> {
    let piece = run.piece_from(Section::Index, RowKey { position: tag, id: 0 });
    let Some(piece) = piece.filter(|piece| piece.shape.first.position <= tag) else { return Ok(false) };
    let page = filter::page_of(tag, piece.shape.filter_pages.into());
    let page = u32::try_from(page).expect("it is below the number of pages");
    Ok(filter::may_contain(&reader.block(piece, FIRST_FILTER_FRAME + page, 1)?, tag))
}

/// Returns `None` if the run certainly has no such live row.
fn row_task(run: &Run, lane: u8, key: RowKey) -> Option<Task> {
    let section = Section::Lane(lane);
    let shape = run.piece_from(section, key)?.shape;
    let may_have_row = (shape.id_min..=shape.id_max).contains(&key.id) && run.is_live(lane, key);
    let limits = Limits { section, from: key, until: key, read_ahead: 1 };
    may_have_row.then(|| Task::Rows { lane, scan: Scan::new(core::iter::once(run), limits), left: 1 })
}

/// Unstable: puts all rows back into memory, and deletes the runs. `log` returns the payload of an entry.
///
/// # Panics
/// If `log` lacks an entry that holds a part of a run.
pub fn admit_all(state: &mut dyn Tiered, log: &dyn Fn(Op) -> Option<Bytes>) {
    let mut tables: Vec<u64> = state.tables().into_iter().map(|(id, _)| id).collect();
    tables.retain(|id| state.table(*id).is_some_and(|table| !table.is_empty()));
    let mut needs = Needs::default();
    for id in &tables {
        (0..LANES).for_each(|lane| needs.range(*id, lane, None, u64::MAX, u64::MAX));
    }
    let Some(mut search) = Search::for_query(needs) else { return };
    let is_complete = search.advance(state, &mut Source { cache: &mut BlockCache::default(), log });
    assert!(is_complete, "the log has all pieces");
    search.admit_to_copy(state);
    for id in tables {
        *state.table_mut(id).expect("the table was just listed") = ColdTable::default();
        state.follow_table(id);
    }
}

/// The frames of one read, for rows that are admitted in order.
const READ_AHEAD: u32 = 8;
/// So few rows mostly lie in one block.
const FEW_ROWS: u64 = 16;

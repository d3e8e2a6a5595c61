//! Answers requests for items of the log, from memory and from the archive.

use alloc::vec::Vec;
use core::ops::Range;

use crate::collections::sorted::SortedMap;
use crate::engine::{DiskOpId, DiskOut};
use crate::kernel::{ANSWER_BYTES_MAX, ChrApplication};
use crate::node::io::{NodeEffect, NodeEffects, Query, QueryAnswer, Route};
use crate::node::{Lifecycle, Node};
use crate::types::slices::{EXCERPT_RUNS_MAX, Excerpt, ExcerptRequest, ExcerptRoom, ItemRun, Slice, Slicer};
use crate::types::{Entry, EntryKind, Marks, Op, u64_of, usize_of};

/// The requests that wait for the disk, by token.
#[derive(Clone, Default)]
pub(in crate::node) struct ExcerptQueries {
    last_token: u64,
    waiting: SortedMap<u64, Waiting>,
}

#[derive(Clone)]
struct Waiting {
    route: Route,
    number: u64,
    applied: Op,
    from_memory: Vec<Excerpt>,
}

/// Collects excerpts of entries that are in memory.
struct Resident {
    slicer: Slicer,
    room: ExcerptRoom,
    /// The slices of the entries so far.
    slices: SortedMap<Op, Vec<Slice>>,
    excerpts: Vec<Excerpt>,
}

impl ExcerptQueries {
    /// Returns a token that no other request for excerpts has.
    pub(super) fn next_token(&mut self) -> u64 {
        self.last_token += 1;
        self.last_token
    }
}

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Returns true if this read may go to [`VirtualDisk::submit_cached`](crate::engine::VirtualDisk).
    pub fn is_cacheable(&self, read: DiskOpId) -> bool {
        self.engine.is_cacheable(read)
    }

    /// Tells the engine of the groups whose chunks can have an index.
    pub(in crate::node) fn register_slicers(&mut self) {
        let Lifecycle::Running(running) = &self.lifecycle else { return };
        for group in &running.groups {
            group.slicer().into_iter().for_each(|slicer| self.engine.set_slicer(group.id(), slicer));
        }
    }

    /// Starts to read the items, or returns the answer as `Err` if it needs no disk.
    pub(in crate::node) fn read_excerpts(
        &mut self,
        route: Route,
        query: &Query,
        request: &ExcerptRequest,
        effects: &mut NodeEffects,
    ) -> Result<(), QueryAnswer> {
        let group = self.group(query.group).ok_or(QueryAnswer::UnknownGroup)?;
        let applied = group.replica.applied();
        let slicer = group.slicer().ok_or_else(|| answer(applied, &[]))?;
        let room = ExcerptRoom::new(request.bytes_max);
        let mut resident = Resident { slicer, room, slices: SortedMap::new(), excerpts: Vec::new() };
        let mut archived = Vec::new();
        let runs = &request.runs[..request.runs.len().min(EXCERPT_RUNS_MAX)];
        for run in runs.iter().take_while(|run| run.first.op <= applied) {
            if resident.room.is_used_up() {
                break;
            }
            match group.replica.committed_entry(run.first.op) {
                Some(entry) => resident.add(*run, &entry, runs),
                None => archived.push(*run),
            }
        }
        if archived.is_empty() {
            return Err(answer(applied, &resident.excerpts));
        }
        let queries = &mut self.excerpt_queries;
        if queries.waiting.len() >= WAITING_MAX {
            return Err(QueryAnswer::Busy);
        }
        let token = queries.next_token();
        let waiting = Waiting { route, number: query.number, applied, from_memory: resident.excerpts };
        queries.waiting.insert(token, waiting);
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        self.engine.read_excerpts(token, query.group, archived, room, out);
        self.emit_disk_ops(effects);
        self.answer_excerpts(effects);
        Ok(())
    }

    /// Answers the requests whose reads have ended.
    pub(in crate::node) fn answer_excerpts(&mut self, effects: &mut NodeEffects) {
        while let Some((token, mut excerpts)) = self.engine.take_excerpts() {
            let Some(Waiting { route, number, applied, from_memory }) =
                self.excerpt_queries.waiting.remove(&token)
            else {
                self.on_blocks(token, excerpts, effects);
                continue;
            };
            excerpts.extend(from_memory);
            effects.push(NodeEffect::Answer { route, number, answer: answer(applied, &excerpts) });
        }
        self.take_own_lookups(effects);
    }
}

impl Resident {
    /// Adds `run`, which is one of the request's `runs` and lies in `entry`.
    fn add(&mut self, run: ItemRun, entry: &Entry, runs: &[ItemRun]) {
        if entry.header().kind() != EntryKind::Commands {
            return;
        }
        let slices = self.slices.entry(entry.op()).or_insert_with(|| {
            let indexes =
                runs.iter().filter(|other| other.first.op == entry.op()).map(|other| other.first.index);
            let first = indexes.clone().min().unwrap_or_default();
            (self.slicer.cut)(entry.payload(), first..indexes.max().unwrap_or_default().saturating_add(1))
        });
        let first = slices
            .partition_point(|slice| (slice.index, slice.items.end) <= (run.first.index, run.first.item));
        let mut pieces: Vec<Slice> = Vec::new();
        for slice in
            slices[first..].iter().take_while(|slice| slice.overlaps(run) && self.room.take(slice.bytes()))
        {
            if !pieces.last_mut().is_some_and(|last| last.absorb(slice)) {
                pieces.push(slice.clone());
            }
        }
        let bytes = |range: &Range<u32>| {
            entry.payload().slice(usize_of(range.start.into())..usize_of(range.end.into()))
        };
        for piece in &pieces {
            let content = [bytes(&piece.data), bytes(&piece.side)];
            self.excerpts.push(self.slicer.excerpt(run, entry.header().timestamp(), piece, content));
        }
    }
}

fn answer(op: Op, excerpts: &[Excerpt]) -> QueryAnswer {
    let body = Excerpt::answer_body(excerpts);
    if u64_of(body.len()) > u64::from(ANSWER_BYTES_MAX) {
        return QueryAnswer::TooLong { max: ANSWER_BYTES_MAX };
    }
    QueryAnswer::State { op, body: body.into() }
}

const WAITING_MAX: usize = 32;

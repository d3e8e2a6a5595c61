//! Decides whether a history of a log is linearizable, in O(n log n), without a search.
//!
//! Results carry offsets, so the order of all answered appends is known. Unanswered appends fill
//! the remaining offsets. An offset that was read takes the latest append of that value that is
//! early enough, which leaves the earlier ones for other offsets. An offset that was never read
//! takes any remaining append.
//!
//! Append n takes effect no earlier than its invocation, append n - 1, and any read that saw the
//! log end at or before n. It takes effect no later than its own response and the response of any
//! read of offset n. Each append is placed as early as possible, and a linearization exists if and
//! only if that is early enough.
//!
//! A conflict is a pair of operations. Either they disagree on the value at an offset, or the first
//! (or an append that must precede it) is too late for the second. The pair is reported against
//! [`SharedLog`], which allows unseen appends. Every subset of a linearizable log history is
//! linearizable for that model.

use std::collections::{BTreeMap, BTreeSet};

use super::operations::LogOp;
use super::sort::sort_by_time;
use crate::checker::display::Shown;
use crate::checker::model::{Model, Quick, Timed};

/// Decides the history, if this algorithm can.
pub fn quick(operations: &[Timed<LogOp>]) -> Quick {
    match Offsets::read(operations).and_then(|offsets| offsets.order()) {
        Ok(order) => Quick::Order(order),
        Err(few) if few.is_empty() => Quick::Unknown,
        Err(few) => Quick::Conflict(few),
    }
}

/// The indexes of the operations that concern one offset.
#[derive(Clone, Debug, Default)]
struct Offset {
    append: Option<usize>,
    reads: Vec<usize>,
    beyond: Vec<usize>,
}

struct Offsets<'a> {
    operations: &'a [Timed<LogOp>],
    /// The offsets from 0 to the last one that was appended or read.
    filled: Vec<Offset>,
    /// Reads past the end at offsets after all of `filled`.
    behind: Vec<usize>,
    /// Unanswered appends by value, in invocation order.
    lost: BTreeMap<u32, Vec<usize>>,
}

/// The operations of a conflict. Empty if the history is undecided.
type Few = Vec<usize>;

impl<'a> Offsets<'a> {
    fn read(operations: &'a [Timed<LogOp>]) -> Result<Self, Few> {
        let mut by_offset: BTreeMap<u64, Offset> = BTreeMap::new();
        let mut lost: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
        for (index, timed) in operations.iter().enumerate() {
            match timed.op {
                LogOp::Append(offset, _) => {
                    if let Some(other) = by_offset.entry(offset).or_default().append.replace(index) {
                        return Err(vec![other, index]);
                    }
                }
                // An unanswered read constrains nothing.
                LogOp::Read(..) | LogOp::Beyond(_) if timed.returned.is_none() => {}
                LogOp::AppendAny(value) => lost.entry(value).or_default().push(index),
                LogOp::Read(offset, _) => by_offset.entry(offset).or_default().reads.push(index),
                LogOp::Beyond(offset) => by_offset.entry(offset).or_default().beyond.push(index),
            }
        }
        for appends in lost.values_mut() {
            sort_by_time(appends, |index| operations[*index].invoked);
        }
        let last =
            by_offset.iter().rev().find(|(_, known)| known.append.is_some() || !known.reads.is_empty());
        let length = last.map_or(0, |(offset, _)| offset.saturating_add(1));
        // Every offset needs an append of its own.
        if length > operations.len() as u64 {
            return Err(Vec::new());
        }
        let mut filled = vec![Offset::default(); length as usize];
        let mut behind = Vec::new();
        for (offset, known) in by_offset {
            match filled.get_mut(offset as usize).filter(|_| offset < length) {
                Some(place) => *place = known,
                None => behind.extend(known.beyond),
            }
        }
        Ok(Self { operations, filled, behind, lost })
    }

    fn begin(&self, index: usize) -> u64 {
        self.operations[index].invoked
    }

    fn end(&self, index: usize) -> u64 {
        self.operations[index].returned.unwrap_or(u64::MAX)
    }

    fn value(&self, index: usize) -> u32 {
        match self.operations[index].op {
            LogOp::Append(_, value) | LogOp::AppendAny(value) | LogOp::Read(_, value) => value,
            LogOp::Beyond(_) => 0,
        }
    }

    fn order(mut self) -> Result<Vec<usize>, Few> {
        for offset in &self.filled {
            let mut tell = offset.append.iter().chain(&offset.reads);
            if let Some(first) = tell.next()
                && let Some(other) = tell.find(|other| self.value(**other) != self.value(*first))
            {
                return Err(vec![*first, *other]);
            }
        }
        self.too_late()?;
        self.fill()?;
        Ok(self.effects())
    }

    /// Looks for an operation that returned before a necessary predecessor was invoked. Such a
    /// conflict does not depend on the unanswered appends.
    fn too_late(&self) -> Result<(), Few> {
        let mut latest: Option<usize> = None;
        for offset in &self.filled {
            // A read that saw the end here precedes this offset's append, and a read of the value
            // follows it.
            for &index in offset.beyond.iter().chain(&offset.append) {
                if latest.is_none_or(|latest| self.begin(latest) < self.begin(index)) {
                    latest = Some(index);
                }
            }
            let Some(latest) = latest else { continue };
            for &index in offset.append.iter().chain(&offset.reads) {
                if self.end(index) <= self.begin(latest) {
                    return Err(vec![latest, index]);
                }
            }
        }
        Ok(())
    }

    /// Assigns an unanswered append to every offset without an answered one.
    fn fill(&mut self) -> Result<(), Few> {
        let mut left = std::mem::take(&mut self.lost);
        let deadlines = self.deadlines();
        for (offset, deadline) in self.filled.iter_mut().zip(deadlines) {
            let Some(&read) = offset.reads.first().filter(|_| offset.append.is_none()) else { continue };
            let LogOp::Read(_, value) = self.operations[read].op else { continue };
            let appends = left.entry(value).or_default();
            let early = appends.partition_point(|index| self.operations[*index].invoked < deadline);
            // If no append can have written the value, the read alone is the conflict.
            let latest = early.checked_sub(1).ok_or_else(|| vec![read])?;
            offset.append = Some(appends.remove(latest));
        }
        let mut rest: Vec<usize> = left.into_values().flatten().collect();
        sort_by_time(&mut rest, |index| self.begin(*index));
        let mut rest = rest.into_iter();
        for offset in self.filled.iter_mut().filter(|offset| offset.append.is_none()) {
            offset.append = Some(rest.next().ok_or_else(Vec::new)?);
        }
        Ok(())
    }

    /// Returns the time by which each offset must be filled.
    fn deadlines(&self) -> Vec<u64> {
        let mut deadlines = vec![u64::MAX; self.filled.len()];
        let mut deadline = u64::MAX;
        for (at, offset) in self.filled.iter().enumerate().rev() {
            let ends = offset.append.iter().chain(&offset.reads).map(|index| self.end(*index));
            deadline = ends.fold(deadline, u64::min);
            deadlines[at] = deadline;
        }
        deadlines
    }

    /// Orders the operations, each as early as possible. Unanswered appends past the end are
    /// omitted.
    fn effects(&self) -> Vec<usize> {
        let mut effects: Vec<(u64, u8, usize, usize)> = Vec::new();
        let mut now = 0;
        for (at, offset) in self.filled.iter().enumerate() {
            for &index in &offset.beyond {
                now = self.begin(index).max(now);
                effects.push((self.begin(index), 0, at, index));
            }
            if let Some(index) = offset.append {
                now = self.begin(index).max(now);
                effects.push((now, 1, at, index));
            }
            effects.extend(offset.reads.iter().map(|index| (self.begin(*index).max(now), 2, at, *index)));
        }
        effects.extend(self.behind.iter().map(|index| (self.begin(*index), 0, self.filled.len(), *index)));
        effects.sort_unstable();
        effects.into_iter().map(|(_, _, _, index)| index).collect()
    }
}

/// A log that also receives unseen appends at any time. They stand for the operations removed from
/// a history.
#[derive(Clone, Debug)]
pub struct SharedLog {
    /// Pairs of offset and value that no operation of the full history can have written.
    nobodys: BTreeSet<(u64, u32)>,
}

impl SharedLog {
    /// Creates the model for subsets of `operations`.
    pub fn of(operations: &[Timed<LogOp>]) -> Self {
        let mut put = BTreeSet::new();
        let mut lost: BTreeMap<u32, u64> = BTreeMap::new();
        for timed in operations {
            match timed.op {
                LogOp::Append(offset, value) => drop(put.insert((offset, value))),
                LogOp::AppendAny(value) => {
                    let first = lost.entry(value).or_insert(timed.invoked);
                    *first = timed.invoked.min(*first);
                }
                LogOp::Read(..) | LogOp::Beyond(_) => {}
            }
        }
        let nobodys = operations.iter().filter_map(|timed| match timed.op {
            LogOp::Read(offset, value) if !put.contains(&(offset, value)) => {
                let end = timed.returned.unwrap_or(u64::MAX);
                lost.get(&value).is_none_or(|first| *first >= end).then_some((offset, value))
            }
            _ => None,
        });
        Self { nobodys: nobodys.collect() }
    }
}

impl Model for SharedLog {
    /// The minimum length of the log, and its known values by offset.
    type State = (u64, BTreeMap<u64, u32>);
    type Op = LogOp;

    fn initial(&self) -> Self::State {
        (0, BTreeMap::new())
    }

    fn step(&self, (length, known): &Self::State, op: &LogOp) -> Option<Self::State> {
        let with = |length: u64, offset: u64, value: u32| {
            let mut known = known.clone();
            known.insert(offset, value);
            Some((length, known))
        };
        match *op {
            LogOp::Append(offset, value) if offset >= *length => {
                with(offset.saturating_add(1), offset, value)
            }
            LogOp::AppendAny(_) => Some((length.saturating_add(1), known.clone())),
            LogOp::Read(offset, value)
                if !self.nobodys.contains(&(offset, value))
                    && known.get(&offset).is_none_or(|held| *held == value) =>
            {
                with(offset.saturating_add(1).max(*length), offset, value)
            }
            LogOp::Beyond(offset) if offset >= *length => Some((*length, known.clone())),
            LogOp::Append(..) | LogOp::Read(..) | LogOp::Beyond(_) => None,
        }
    }

    /// Shows only the values that appends and reads have revealed.
    fn show(&self, (length, known): &Self::State) -> Shown {
        let told =
            known.iter().map(|(offset, value)| Shown::text(format!("{offset}: ")).then(Shown::value(*value)));
        Shown::listed("{", told, &format!("}}, at least {length} long"))
    }

    fn is_pure(&self, op: &LogOp) -> bool {
        matches!(op, LogOp::Beyond(_))
    }

    fn is_needless(&self, _op: &LogOp) -> bool {
        true
    }
}

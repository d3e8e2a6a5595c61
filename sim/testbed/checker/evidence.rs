//! Minimizes a linearizability violation to the few operations that demonstrate it.
//!
//! A removal is sound only if it keeps every linearizable history linearizable, because then a
//! failing remainder proves that the whole history fails. Delta debugging applies four such
//! removals, within a work limit:
//!
//! * an operation that does not change the state;
//! * an operation whose effect no other operation can depend on ([`Model::wants`]);
//! * all operations on a family of values ([`Model::family`]);
//! * everything before some point, if the state at that point is treated as unknown ([`Tail`]).

use std::collections::{BTreeMap, BTreeSet};

use super::display::Shown;
use super::model::{Model, Timed, Wants};
use super::search::sweep::Effort;
use super::search::tail::{Tail, since};
use super::search::unanswered::LastUses;
use super::search::{Outcome, search};

/// A small witness that a history is not linearizable.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Evidence {
    /// The ascending indexes of operations that are not linearizable on their own. Those that
    /// returned after [`Evidence::failed`] count as unanswered.
    pub operations: Vec<usize>,
    /// The operation whose response no linearization explains.
    pub failed: usize,
    /// The states that were possible just before that response.
    pub states: Vec<Shown>,
    /// The event position at which the state is treated as unknown, if any. Operations that
    /// returned earlier are not needed, and those in progress count as unanswered.
    pub since: Option<u64>,
    /// True if the minimization ran out of sound removals, and false if its work limit ended it. A
    /// smaller witness may exist in either case.
    pub is_smallest: bool,
}

/// Minimizes `few`, which a model claims to be a conflict. Returns `None` if a search does not
/// confirm the claim.
pub fn of_few<M: Model>(model: &M, operations: &[Timed<M::Op>], few: Vec<usize>) -> Option<Evidence> {
    let mut shrink =
        Shrink { tail: Tail::whole(model), operations, end: u64::MAX, since: None, work: 0, found: None };
    let mut kept = few;
    kept.sort();
    kept.dedup();
    let (failed, _) = shrink.run(&kept)?;
    shrink.end = operations[failed].returned.unwrap_or(u64::MAX);
    shrink.still_fails(&kept).then(|| shrink.finish(kept))
}

/// Minimizes a history in which a search could not explain the operation `failed`.
pub fn of_search<M: Model>(
    model: &M,
    operations: &[Timed<M::Op>],
    failed: usize,
    states: &[Option<M::State>],
) -> Evidence {
    let end = operations[failed].returned.unwrap_or(u64::MAX);
    let uses = LastUses::new(model, operations);
    let counts = |index: &usize| {
        let timed = &operations[*index];
        timed.invoked < end && (timed.returned.is_some() || uses.want(model, timed))
    };
    let kept: Vec<usize> = (0..operations.len()).filter(counts).collect();
    if let Some(evidence) = of_tail(model, operations, &kept, end) {
        return evidence;
    }
    let found = (failed, states.iter().map(|state| Tail::whole(model).show(state)).collect());
    Shrink { tail: Tail::whole(model), operations, end, since: None, work: 0, found: Some(found) }
        .finish(kept)
}

/// Looks for a witness among only the last operations before `end`.
fn of_tail<M: Model>(model: &M, operations: &[Timed<M::Op>], kept: &[usize], end: u64) -> Option<Evidence> {
    let mut ends: Vec<u64> = kept.iter().filter_map(|index| operations[*index].returned).collect();
    ends.retain(|at| *at <= end);
    ends.sort();
    for length in TAILS.into_iter().filter(|length| *length < ends.len()) {
        let begin = ends[ends.len() - 1 - length];
        let late = |index: &usize| operations[*index].returned.is_none_or(|at| at > begin);
        let kept: Vec<usize> = kept.iter().copied().filter(late).collect();
        let mut shrink =
            Shrink { tail: Tail::unknown(model), operations, end, since: Some(begin), work: 0, found: None };
        if shrink.still_fails(&kept) {
            return Some(shrink.finish(kept));
        }
    }
    None
}

struct Shrink<'a, M: Model> {
    tail: Tail<'a, M>,
    operations: &'a [Timed<M::Op>],
    end: u64,
    since: Option<u64>,
    /// Total number of operations searched so far.
    work: usize,
    /// The unexplained operation of the last failing search, and the states just before it.
    found: Option<(usize, Vec<Shown>)>,
}

impl<M: Model> Shrink<'_, M> {
    /// Removes operations from `kept` as long as the rest still fails.
    fn finish(mut self, mut kept: Vec<usize>) -> Evidence {
        loop {
            let before = kept.len();
            let alone =
                self.one_by_one(&kept, &|op| self.tail.is_needless(op) && self.tail.family(op).is_none());
            self.leave_out(&mut kept, alone);
            let families = self.families(&kept);
            self.leave_out(&mut kept, families);
            let needless = self.one_by_one(&kept, &|op| self.tail.is_needless(op));
            self.leave_out(&mut kept, needless);
            let unwanted = self.unwanted(&kept);
            self.leave_out(&mut kept, unwanted);
            if kept.len() == before || self.work >= WORK_MAX {
                break;
            }
        }
        let is_smallest = self.work < WORK_MAX;
        let (failed, states) = self.found.unwrap_or_default();
        Evidence { operations: kept, failed, states, since: self.since, is_smallest }
    }

    /// Returns one single-operation group for each operation of `kept` that `wanted` accepts.
    fn one_by_one(&self, kept: &[usize], wanted: &dyn Fn(&M::Op) -> bool) -> Vec<Vec<usize>> {
        kept.iter()
            .copied()
            .filter(|index| wanted(&self.operations[*index].op))
            .map(|index| vec![index])
            .collect()
    }

    /// Returns one group for each operation of `kept` whose effect no other can depend on. Any
    /// valid linearization can move such an operation to the end without changing the other
    /// results.
    fn unwanted(&self, kept: &[usize]) -> Vec<Vec<usize>> {
        // The dependencies are those of the inner model, which a tail may hide.
        let model = self.tail.model;
        let mut wanted = BTreeSet::new();
        for index in kept {
            match model.wants(&self.operations[*index].op) {
                Wants::Nothing => {}
                Wants::Value(value) => drop(wanted.insert(value)),
                Wants::Anything => return Vec::new(),
            }
        }
        self.one_by_one(kept, &|op| model.leaves(op).is_some_and(|left| !wanted.contains(&left)))
    }

    /// Groups `kept` by family of values. Returns no groups if an operation has no family, because
    /// it may depend on any of them.
    fn families(&self, kept: &[usize]) -> Vec<Vec<usize>> {
        let tied = |index: &usize| self.tail.family(&self.operations[*index].op);
        if kept.iter().any(|index| tied(index).is_none()) {
            return Vec::new();
        }
        let mut parent: BTreeMap<u32, u32> = BTreeMap::new();
        for [one, other] in kept.iter().filter_map(tied) {
            let one = root(&parent, one);
            let other = root(&parent, other);
            parent.insert(one.max(other), one.min(other));
        }
        let mut families: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
        for &index in kept {
            if let Some([value, _]) = tied(&index) {
                families.entry(root(&parent, value)).or_default().push(index);
            }
        }
        families.into_values().collect()
    }

    /// Removes groups from `kept` as long as it still fails, first many at a time and then fewer.
    fn leave_out(&mut self, kept: &mut Vec<usize>, groups: Vec<Vec<usize>>) {
        let mut groups = groups;
        let mut size = groups.len().div_ceil(2);
        while size > 0 {
            let mut at = 0;
            while at < groups.len() && self.work < WORK_MAX {
                let end = (at + size).min(groups.len());
                let mut dropped: Vec<usize> = groups[at..end].iter().flatten().copied().collect();
                dropped.sort();
                let fewer: Vec<usize> =
                    kept.iter().copied().filter(|index| dropped.binary_search(index).is_err()).collect();
                if fewer.len() < kept.len() && self.still_fails(&fewer) {
                    *kept = fewer;
                    groups.drain(at..end);
                } else {
                    at = end;
                }
            }
            size /= 2;
        }
    }

    fn still_fails(&mut self, kept: &[usize]) -> bool {
        self.work += kept.len();
        let Some(found) = self.run(kept) else { return false };
        self.found = Some(found);
        true
    }

    /// Searches `kept`, and returns the unexplained operation and the states just before it.
    /// Returns `None` if `kept` is linearizable or the search gives up.
    fn run(&self, kept: &[usize]) -> Option<(usize, Vec<Shown>)> {
        let cut = |index: &usize| {
            let timed = &self.operations[*index];
            Timed { returned: timed.returned.filter(|at| *at <= self.end), ..timed.clone() }
        };
        let mut history: Vec<Timed<M::Op>> = kept.iter().map(cut).collect();
        if let Some(begin) = self.since {
            // All kept operations end after `begin`, so the indexes stay valid.
            history = since(&history, begin);
        }
        match search(&self.tail, &history, EFFORT) {
            Outcome::Stuck { operation, states } => {
                Some((kept[operation], states.iter().map(|state| self.tail.show(state)).collect()))
            }
            Outcome::Linearizable | Outcome::GaveUp(_) => None,
        }
    }
}

fn root(parent: &BTreeMap<u32, u32>, value: u32) -> u32 {
    let mut value = value;
    while let Some(up) = parent.get(&value).filter(|up| **up != value) {
        value = *up;
    }
    value
}

/// The limit on operations searched during one minimization. `EFFORT` limits each single search.
const WORK_MAX: usize = 300_000;
const EFFORT: Effort = Effort { width: 4096, spare: None, loose: false, rough: false, steps_max: 200_000 };

/// The suffix lengths that `of_tail` tries.
const TAILS: [usize; 6] = [4, 8, 16, 32, 64, 256];

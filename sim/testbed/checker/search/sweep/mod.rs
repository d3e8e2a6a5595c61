//! Runs one pass of the linearizability search: updates the candidate orders of operations (the
//! frontier) at each event of a history.

mod guess;

use std::collections::BTreeMap;

use super::bits::Bits;
use super::frontier::{Frontier, Marks};
use super::movers::{Choice, Mover, choices};
use super::timeline::Timeline;
use super::unanswered::{Event, EventKind};
use crate::checker::model::Model;

/// The limits and approximations of a sweep.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Effort {
    /// Maximum number of configurations retained.
    pub width: usize,
    /// Number of lost operations, beyond the fewest possible, that may explain one response. `None`
    /// is unlimited.
    pub spare: Option<u32>,
    /// True if a lost operation may take effect any number of times.
    pub loose: bool,
    /// True if all kinds of lost operations count as equal. The sweep then drops more, and cannot
    /// refute a history.
    pub rough: bool,
    /// Maximum total number of model steps.
    pub steps_max: u64,
}

/// The result of processing one event.
pub enum Passed<S> {
    /// Some configuration remains.
    On,
    /// No configuration remains. These states were possible just before.
    Unexplained(Vec<S>),
    /// The step limit was reached.
    StepLimit,
}

/// The state of a sweep between two events.
#[derive(Clone)]
pub struct SweepState<S> {
    frontier: Frontier<S>,
    /// The open operation of each slot.
    pub slots: Vec<Option<usize>>,
    /// Slots of open operations that may take effect unobserved: reads and blind operations.
    quiet: Vec<usize>,
    blind: Bits,
    /// For each kind, the number of lost operations invoked so far that may still matter.
    asked: Vec<u32>,
    /// Kinds of which some configuration has an unused operation.
    pub live: Vec<u32>,
}

impl<S: Clone + Ord> SweepState<S> {
    /// Returns the number of configurations.
    pub fn width(&self) -> usize {
        self.frontier.count()
    }
}

/// A sweep through a history.
pub struct Sweep<'a, M: Model> {
    timeline: &'a Timeline<'a, M>,
    /// The current limits.
    pub effort: Effort,
    /// The current state.
    pub position: SweepState<M::State>,
    /// Number of model steps so far.
    pub steps: u64,
    /// True if no viable configuration has been dropped.
    complete: bool,
    /// True if a lost operation took effect in a loose search.
    reused: bool,
}

/// A configuration to expand in order to explain a response.
struct Task<S> {
    state: S,
    marks: Marks,
    /// The [`Model::hint`] of the state that the expansion started from.
    hint: u64,
    /// True once the open operations were tried, so that only the lost ones remain.
    has_moved: bool,
}

/// The tasks for one response, ordered by lost operations used and then by operations owed.
struct Tasks<S>(BTreeMap<(u32, u32), Vec<Task<S>>>);

impl<S> Tasks<S> {
    fn push(&mut self, task: Task<S>) {
        let used = task.marks.used.total() + u32::from(task.has_moved);
        self.0.entry((used, task.marks.owed.count())).or_default().push(task);
    }

    /// Removes the cheapest task. Also returns the number of lost operations that it has used or is
    /// about to use.
    fn pop(&mut self) -> Option<(u32, Task<S>)> {
        let (&(used, _), level) = self.0.iter_mut().next()?;
        let task = level.pop();
        if level.is_empty() {
            self.0.pop_first();
        }
        task.map(|task| (used, task))
    }
}

impl<'a, M: Model> Sweep<'a, M> {
    /// Creates a sweep at the start of the history.
    pub fn new(timeline: &'a Timeline<'a, M>, effort: Effort) -> Self {
        let mut frontier = Frontier::empty(effort.rough);
        frontier.add(timeline.model.initial(), Marks::default());
        let position = SweepState {
            frontier,
            slots: Vec::new(),
            quiet: Vec::new(),
            blind: Bits::default(),
            asked: vec![0; timeline.kinds.count()],
            live: Vec::new(),
        };
        Self { timeline, effort, position, steps: 0, complete: !effort.rough, reused: false }
    }

    /// Returns true if no viable configuration has been dropped.
    pub fn is_complete(&self) -> bool {
        self.complete
    }

    /// Returns true if a lost operation took effect in a loose search, possibly more than once.
    pub fn has_reused(&self) -> bool {
        self.reused
    }

    /// Processes the next event.
    pub fn pass(&mut self, event: &Event) -> Passed<M::State> {
        match event.kind {
            EventKind::Invoked => self.open(event.operation),
            EventKind::Lost => self.lose(event.operation),
            EventKind::Forgotten => self.forget(event.operation),
            EventKind::Returned => return self.answer(event.operation),
        }
        Passed::On
    }

    fn op(&self, operation: usize) -> &'a M::Op {
        &self.timeline.operations[operation].op
    }

    fn take_frontier(&mut self) -> Frontier<M::State> {
        std::mem::replace(&mut self.position.frontier, Frontier::empty(self.effort.rough))
    }

    fn open(&mut self, operation: usize) {
        let op = self.op(operation);
        let slot = self.free_slot();
        self.position.slots[slot] = Some(operation);
        let looks = self.timeline.model.looks(op);
        let blind = self.timeline.model.is_blind(op);
        if looks || blind {
            self.position.quiet.push(slot);
        }
        if blind {
            self.position.blind.add(slot);
        }
        let frontier = self.take_frontier();
        self.position.frontier = frontier.changed(|state, marks| {
            marks.available.add(slot);
            marks.owed.add(slot);
            if looks || blind {
                self.settle_one(slot, state, marks);
            }
        });
    }

    fn free_slot(&mut self) -> usize {
        let slots = &mut self.position.slots;
        match slots.iter().position(Option::is_none) {
            Some(slot) => slot,
            None => {
                slots.push(None);
                slots.len() - 1
            }
        }
    }

    fn lose(&mut self, operation: usize) {
        if let Some(kind) = self.timeline.kinds.of(self.op(operation)) {
            self.position.asked[kind as usize] += 1;
            if !self.position.live.contains(&kind) {
                self.position.live.push(kind);
            }
        }
    }

    /// Retires the kind of `operation`, which nothing can depend on any more.
    fn forget(&mut self, operation: usize) {
        if let Some(kind) = self.timeline.kinds.of(self.op(operation)) {
            self.retire(kind);
        }
    }

    fn retire(&mut self, kind: u32) {
        if std::mem::take(&mut self.position.asked[kind as usize]) == 0 {
            return;
        }
        self.position.live.retain(|live| *live != kind);
        self.position.frontier = self.take_frontier().changed(|_, marks| marks.used.forget(kind));
    }

    /// Retires the kinds that every configuration has used up.
    fn retire_used_up(&mut self) {
        let SweepState { frontier, asked, live, .. } = &self.position;
        let Some((_, first)) = frontier.iter().next() else { return };
        let used_up = |marks: &Marks, kind: u32| marks.used.of(kind) >= asked[kind as usize];
        let mut kinds: Vec<u32> = live.iter().copied().filter(|kind| used_up(first, *kind)).collect();
        kinds.retain(|kind| frontier.iter().all(|(_, marks)| used_up(marks, *kind)));
        for kind in kinds {
            self.retire(kind);
        }
    }

    fn answer(&mut self, operation: usize) -> Passed<M::State> {
        let slot = self.position.slots.iter().position(|open| *open == Some(operation));
        let slot = slot.expect("an operation must be in progress when its response arrives");
        let before = self.take_frontier();
        let timed = &self.timeline.operations[operation];
        let wanted =
            timed.returned.is_none_or(|at| self.timeline.uses.of(self.timeline.model, &timed.op) > at);
        let mut after = Frontier::empty(self.effort.rough);
        let mut seen = Frontier::empty(self.effort.rough);
        let mut tasks = Tasks(BTreeMap::new());
        for (state, marks) in before.iter() {
            let owed = marks.owed.has(slot);
            if !owed {
                let mut marks = marks.clone();
                marks.available.remove(slot);
                after.add(state.clone(), marks);
            }
            if owed || (marks.available.has(slot) && wanted) {
                let (state, marks, hint) = (state.clone(), marks.clone(), self.hint(state));
                if seen.add(state.clone(), marks.clone()) {
                    tasks.push(Task { state, marks, hint, has_moved: false });
                }
            }
        }
        let guessed = self.guess(slot, &tasks, &mut after);
        let lost_used = match guessed {
            Some(lost_used) if after.count() > 0 => lost_used,
            _ => match self.explain(slot, tasks, seen, &mut after) {
                Some(lost_used) => lost_used,
                None => return Passed::StepLimit,
            },
        };
        self.position.slots[slot] = None;
        self.position.quiet.retain(|quiet| *quiet != slot);
        self.position.blind.remove(slot);
        self.complete &= after.cut(self.effort.width);
        self.position.frontier = after;
        if self.position.frontier.count() == 0 {
            return Passed::Unexplained(before.into_states());
        }
        if lost_used {
            self.retire_used_up();
        }
        Passed::On
    }

    fn hint(&self, state: &M::State) -> u64 {
        if self.effort.loose {
            return self.timeline.model.hint(state, None);
        }
        let open = self.position.slots.iter().flatten().map(|operation| self.op(*operation));
        let lost = self.position.live.iter().flat_map(|kind| {
            std::iter::repeat_n(self.timeline.kinds.op(*kind), self.position.asked[*kind as usize] as usize)
        });
        self.timeline.model.hint(state, Some(&mut open.chain(lost)))
    }

    /// Adds to `after` every configuration that ends with `slot`. Returns true if a lost operation
    /// took effect, or `None` at the step limit.
    fn explain(
        &mut self,
        slot: usize,
        mut tasks: Tasks<M::State>,
        mut seen: Frontier<M::State>,
        after: &mut Frontier<M::State>,
    ) -> Option<bool> {
        let mut by_hint = BTreeMap::new();
        // The fewest lost operations that have explained the response so far.
        let mut fewest = after.iter().map(|(_, marks)| marks.used.total()).min();
        let mut lost_used = false;
        while let Some((used, task)) = tasks.pop() {
            let Effort { width, spare, steps_max, .. } = self.effort;
            let too_many = fewest.zip(spare).is_some_and(|(fewest, spare)| used > fewest + spare);
            if too_many || after.count() >= width.saturating_mul(2) || seen.count() > width.saturating_mul(8)
            {
                self.complete = false;
                break;
            }
            if self.steps > steps_max {
                return None;
            }
            let choices = by_hint.entry(task.hint).or_insert_with(|| {
                choices(self.timeline, &self.position.slots, &self.position.live, slot, task.hint)
            });
            for choice in if task.has_moved { &choices.lost } else { &choices.open } {
                let Some((state, marks)) = self.moved(choice, &task.state, &task.marks) else { continue };
                lost_used |= task.has_moved;
                if !marks.available.has(slot) {
                    fewest = Some(fewest.unwrap_or(u32::MAX).min(marks.used.total()));
                    after.add(state, marks);
                    continue;
                }
                if !marks.owed.has(slot) {
                    // The operation may have taken effect unobserved, before an overwrite.
                    let mut unseen = marks.clone();
                    unseen.available.remove(slot);
                    fewest = Some(fewest.unwrap_or(u32::MAX).min(unseen.used.total()));
                    after.add(state.clone(), unseen);
                }
                if seen.add(state.clone(), marks.clone()) {
                    tasks.push(Task { state, marks, hint: task.hint, has_moved: false });
                }
            }
            if !task.has_moved && !choices.lost.is_empty() {
                tasks.push(Task { has_moved: true, ..task });
            }
        }
        Some(lost_used)
    }

    /// Returns the configuration after `choice`, or `None` if it is illegal or another choice
    /// dominates it.
    fn moved(
        &mut self,
        choice: &Choice<'_, M::Op>,
        state: &M::State,
        marks: &Marks,
    ) -> Option<(M::State, Marks)> {
        let serves_better = match choice.mover {
            Mover::Slot(slot) if !marks.available.has(slot) => return None,
            Mover::Slot(slot) if marks.owed.has(slot) => {
                choice.earlier.members().any(|twin| marks.available.has(twin) && marks.owed.has(twin))
            }
            Mover::Slot(_) => choice.earlier.meets(&marks.available),
            Mover::Lost(kind) => {
                let used_up = !self.effort.loose && marks.used.of(kind) >= self.position.asked[kind as usize];
                used_up || choice.earlier.meets(&marks.available)
            }
        };
        if serves_better {
            return None;
        }
        self.steps += 1;
        let model = self.timeline.model;
        let next = model.step(state, choice.op)?;
        let hides = model.overwrites(choice.op) && marks.owed.meets(&self.position.blind);
        let mut marks = marks.clone();
        match choice.mover {
            Mover::Slot(slot) => {
                marks.available.remove(slot);
                marks.owed.remove(slot);
            }
            // A lost operation is useful only if it changes the state or hides blind operations.
            Mover::Lost(_) if model.is_hopeless(&next) => return None,
            Mover::Lost(_) if next == *state && !hides => return None,
            Mover::Lost(_) if self.effort.loose => self.reused = true,
            Mover::Lost(kind) => marks.used.add(kind),
        }
        if hides {
            marks.owed.remove_all(&self.position.blind);
        }
        for &slot in &self.position.quiet {
            self.settle_one(slot, &next, &mut marks);
        }
        Some((next, marks))
    }

    /// Linearizes the open operation in `slot` if it is legal and leaves the state unchanged.
    fn settle_one(&self, slot: usize, state: &M::State, marks: &mut Marks) {
        let Some(operation) = self.position.slots[slot].filter(|_| marks.owed.has(slot)) else { return };
        let op = self.op(operation);
        if self.timeline.model.step(state, op).is_some_and(|next| next == *state) {
            marks.owed.remove(slot);
            if self.timeline.model.looks(op) {
                marks.available.remove(slot);
            }
        }
    }
}

//! Checks whether a suffix of a history is linearizable on its own, starting from an unknown state.

use crate::checker::display::Shown;
use crate::checker::model::{Bounds, Model, Timed, Wants, Ways};

/// A model for a suffix of a history. From an unknown state, it allows at least all that the inner
/// model allows from any state.
///
/// A whole history is searched through this type too, so that the search is compiled once for a model.
#[derive(Clone, Copy, Debug)]
pub struct Tail<'m, M> {
    /// The inner model.
    pub model: &'m M,
    is_whole: bool,
}

impl<'m, M> Tail<'m, M> {
    /// Starts from an unknown state.
    pub fn unknown(model: &'m M) -> Self {
        Self { model, is_whole: false }
    }

    /// Starts from the initial state, and is searched exactly like `model`.
    pub fn whole(model: &'m M) -> Self {
        Self { model, is_whole: true }
    }

    /// Returns the inner model's state if its pruning hooks apply.
    fn pruned<'s, S>(&self, state: &'s Option<S>) -> Option<&'s S> {
        state.as_ref().filter(|_| self.is_whole)
    }
}

impl<M: Model> Model for Tail<'_, M> {
    /// `None` stands for any state.
    type State = Option<M::State>;
    type Op = M::Op;

    fn initial(&self) -> Option<M::State> {
        self.is_whole.then(|| self.model.initial())
    }

    fn step(&self, state: &Option<M::State>, op: &M::Op) -> Option<Option<M::State>> {
        match state {
            None => Some(self.model.after_anything(op)),
            Some(state) => self.model.step(state, op).map(Some),
        }
    }

    // From an unknown state the hooks prune nothing. Even a read is not pure then, because it makes
    // the state known.
    fn is_pure(&self, op: &M::Op) -> bool {
        self.is_whole && self.model.is_pure(op)
    }

    fn looks(&self, op: &M::Op) -> bool {
        self.is_whole && self.model.looks(op)
    }

    fn is_blind(&self, op: &M::Op) -> bool {
        self.is_whole && self.model.is_blind(op)
    }

    fn overwrites(&self, op: &M::Op) -> bool {
        self.is_whole && self.model.overwrites(op)
    }

    fn guesses(&self, state: &Self::State) -> bool {
        self.pruned(state).is_some_and(|state| self.model.guesses(state))
    }

    fn is_hopeless(&self, state: &Self::State) -> bool {
        self.pruned(state).is_some_and(|state| self.model.is_hopeless(state))
    }

    fn is_pure_here(&self, op: &M::Op, hint: u64) -> bool {
        self.is_whole && self.model.is_pure_here(op, hint)
    }

    fn matters_before(&self, first: &M::Op, owed: bool, then: &M::Op, hint: u64) -> bool {
        !self.is_whole || self.model.matters_before(first, owed, then, hint)
    }

    fn hint(&self, state: &Self::State, open: Option<&mut dyn Iterator<Item = &M::Op>>) -> u64 {
        self.pruned(state).map_or(0, |state| self.model.hint(state, open))
    }

    fn ways(
        &self,
        state: &Self::State,
        op: &M::Op,
        open: &[&M::Op],
        lost: &[(&M::Op, u32)],
        bounds: Bounds,
    ) -> Ways {
        self.pruned(state).map_or_else(Ways::default, |state| self.model.ways(state, op, open, lost, bounds))
    }

    fn leaves(&self, op: &M::Op) -> Option<u32> {
        self.model.leaves(op).filter(|_| self.is_whole)
    }

    fn wants(&self, op: &M::Op) -> Wants {
        if self.is_whole { self.model.wants(op) } else { Wants::Anything }
    }

    fn show(&self, state: &Option<M::State>) -> Shown {
        state.as_ref().map_or_else(|| Shown::text("any"), |state| self.model.show(state))
    }

    fn is_needless(&self, op: &M::Op) -> bool {
        self.model.is_needless(op)
    }

    fn family(&self, op: &M::Op) -> Option<[u32; 2]> {
        self.model.family(op)
    }
}

/// Returns the operations that were in progress at `begin` or later. One that spans `begin` may
/// have taken effect on either side, so it counts as unanswered.
pub fn since<O: Clone>(operations: &[Timed<O>], begin: u64) -> Vec<Timed<O>> {
    let late = operations.iter().filter(|timed| timed.returned.is_none_or(|at| at > begin));
    late.map(|timed| Timed { returned: timed.returned.filter(|_| timed.invoked >= begin), ..timed.clone() })
        .collect()
}

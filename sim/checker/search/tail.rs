//! Checks whether a suffix of a history is linearizable on its own, starting from an unknown state.

use crate::checker::display::Shown;
use crate::checker::model::{Model, Timed};

/// A model whose initial state is unknown. It allows at least all that the inner model allows from
/// any state.
#[derive(Clone, Copy, Debug)]
pub struct Tail<'m, M>(pub &'m M);

impl<M: Model> Model for Tail<'_, M> {
    /// `None` stands for any state.
    type State = Option<M::State>;
    type Op = M::Op;

    fn initial(&self) -> Option<M::State> {
        None
    }

    fn step(&self, state: &Option<M::State>, op: &M::Op) -> Option<Option<M::State>> {
        match state {
            None => Some(self.0.after_anything(op)),
            Some(state) => self.0.step(state, op).map(Some),
        }
    }

    // The pruning hooks keep their defaults. Even a read is not pure here, because it makes the
    // state known.
    fn is_pure(&self, _op: &M::Op) -> bool {
        false
    }

    fn show(&self, state: &Option<M::State>) -> Shown {
        state.as_ref().map_or_else(|| Shown::text("any"), |state| self.0.show(state))
    }

    fn is_needless(&self, op: &M::Op) -> bool {
        self.0.is_needless(op)
    }

    fn family(&self, op: &M::Op) -> Option<[u32; 2]> {
        self.0.family(op)
    }
}

/// Returns the operations that were in progress at `begin` or later. One that spans `begin` may
/// have taken effect on either side, so it counts as unanswered.
pub fn since<O: Clone>(operations: &[Timed<O>], begin: u64) -> Vec<Timed<O>> {
    let late = operations.iter().filter(|timed| timed.returned.is_none_or(|at| at > begin));
    late.map(|timed| Timed { returned: timed.returned.filter(|_| timed.invoked >= begin), ..timed.clone() })
        .collect()
}
